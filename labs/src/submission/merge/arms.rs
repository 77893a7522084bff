//! Recognizes an edit to a given function that only handles enum variants which the student has added.

use std::ops::Range;

use course::edit::{self, Edit};
use syn::spanned::Spanned;
use syn::visit::{self, Visit};

use super::outline::{variants_in_pattern, without_layout};

/// Returns whether the source text `function` equals the normalized code `original`, apart from `match` arms
/// and alternatives that only an added variant can reach. `is_added` takes the names of an enum and a
/// variant.
pub fn only_adds_arms(function: &str, original: &str, is_added: &dyn Fn(&str, &str) -> bool) -> bool {
    let Ok(syntax) = syn::parse_str::<syn::ImplItemFn>(function) else { return false };
    let mut finder = AddedArmFinder { is_added, additions: Vec::new(), wildcards: Vec::new() };
    finder.visit_impl_item_fn(&syntax);
    let is_original_without = |wildcard: Option<&Range<usize>>| {
        let removed = finder.additions.iter().chain(wildcard);
        let edits: Vec<Edit> =
            removed.map(|range| Edit { range: range.clone(), text: String::new() }).collect();
        let rest = edit::apply(function, &edits).ok().and_then(|rest| rest.parse().ok());
        rest.is_some_and(|rest| without_layout(rest) == original)
    };
    is_original_without(None) || finder.wildcards.iter().map(Some).any(is_original_without)
}

struct AddedArmFinder<'a> {
    is_added: &'a dyn Fn(&str, &str) -> bool,
    /// The byte ranges of the arms and alternatives for added variants.
    additions: Vec<Range<usize>>,
    /// The byte ranges of the wildcard arms that end a `match`. After arms that were exhaustive, only an
    /// added variant reaches such an arm.
    wildcards: Vec<Range<usize>>,
}

impl AddedArmFinder<'_> {
    /// Returns whether `pattern` matches only values that contain an added variant.
    fn needs_added_variant(&self, pattern: &syn::Pat) -> bool {
        match pattern {
            syn::Pat::Or(or) => or.cases.iter().all(|case| self.needs_added_variant(case)),
            syn::Pat::Guard(guarded) => self.needs_added_variant(&guarded.pat),
            syn::Pat::Reference(reference) => self.needs_added_variant(&reference.pat),
            syn::Pat::Tuple(tuple) => tuple.elems.iter().any(|element| self.needs_added_variant(element)),
            syn::Pat::TupleStruct(tuple)
                if tuple.elems.iter().any(|element| self.needs_added_variant(element)) =>
            {
                true
            }
            syn::Pat::Ident(binding) => {
                binding.subpat.as_ref().is_some_and(|(_, inner)| self.needs_added_variant(inner))
            }
            syn::Pat::Path(_) | syn::Pat::Struct(_) | syn::Pat::TupleStruct(_) => {
                variants_in_pattern(pattern)
                    .first()
                    .is_some_and(|(enum_name, variant)| (self.is_added)(enum_name, variant))
            }
            _ => false,
        }
    }
}

impl<'ast> Visit<'ast> for AddedArmFinder<'_> {
    fn visit_expr_match(&mut self, match_expr: &'ast syn::ExprMatch) {
        let wildcard = match_expr.arms.last().filter(|arm| matches!(arm.pat, syn::Pat::Wild(_)));
        self.wildcards.extend(wildcard.map(|arm| arm.span().byte_range()));
        visit::visit_expr_match(self, match_expr);
    }

    fn visit_arm(&mut self, arm: &'ast syn::Arm) {
        match self.needs_added_variant(&arm.pat) {
            true => self.additions.push(arm.span().byte_range()),
            false => visit::visit_arm(self, arm),
        }
    }

    fn visit_pat_or(&mut self, alternatives: &'ast syn::PatOr) {
        let ranges: Vec<_> = alternatives.cases.iter().map(|case| case.span().byte_range()).collect();
        let Some(first_old) = alternatives.cases.iter().position(|case| !self.needs_added_variant(case))
        else {
            return;
        };
        // Each alternative is removed together with one `|`.
        self.additions.push(ranges[0].start..ranges[first_old].start);
        for (n, case) in alternatives.cases.iter().enumerate().skip(first_old + 1) {
            self.additions.extend(self.needs_added_variant(case).then(|| ranges[n - 1].end..ranges[n].end));
        }
    }
}
