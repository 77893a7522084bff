//! Checks the *seals* in a submission. A seal is a hex-encoded function body. Students receive seals for
//! course parts that are handed out solved, so that they do not read the solution by accident.
//!
//! A student could encode any code in the same way. Each seal is therefore decoded and scanned for forbidden
//! constructs, like other code. It is not compared with the current solution, so seals from older releases
//! stay valid.
//!
//! Each seal is labelled with a course part, and the student earns no points for that part. The label must
//! name the part that the function belongs to. Otherwise, a student could change the label and earn points
//! with the reference solution.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use course::manifest::Part;
use course::seal;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};

use super::scan::{self, MutableTypes};

const MISPLACED: &str = "This obfuscated function body (an encoded reference solution) is damaged, or it \
     does not belong to this function. Copy the function from the tree that you were given, or write it \
     yourself.";

/// The functions whose bodies may be hex-encoded in a submission: a set of function names for each course
/// part id.
///
/// When a part is handed out solved, its solution is hex-encoded ("sealed"), so that students do not read it
/// by accident.
#[derive(Clone, Debug, Default)]
pub struct Sealable(BTreeMap<String, BTreeSet<String>>);

impl Sealable {
    /// Allows the functions of the course part `part` to have hex-encoded bodies in a submission. This
    /// includes the helper functions of the part's solution. Students receive such bodies when a part is
    /// handed out solved.
    pub fn add(&mut self, part: &Part) {
        let paths =
            part.holes.iter().map(|hole| &hole.path).chain(part.drops.iter().map(|helper| &helper.path));
        let names = paths.filter_map(|path| path.rsplit("::").next()).map(str::to_owned);
        self.0.entry(part.id.clone()).or_default().extend(names);
    }

    /// Decodes and checks each obfuscated function body in the source `text`. Returns the line and the reason
    /// for each that is rejected, because it is misplaced or contains forbidden code.
    pub fn check(&self, text: &str, mutable_types: &MutableTypes<'_>) -> Vec<(usize, &'static str)> {
        let seals = seal::find(text);
        // A file that does not parse is left to the compiler.
        let Some(file) = seals.first().and_then(|_| syn::parse_file(text).ok()) else { return Vec::new() };
        let mut functions = Functions(Vec::new());
        functions.visit_file(&file);
        let check = |line: usize, name: Option<String>| {
            let (part, body) = name.as_deref().and_then(seal::open).ok_or(MISPLACED)?;
            let function = functions.0.iter().rfind(|(lines, _)| lines.contains(&line)).ok_or(MISPLACED)?;
            let belongs_to_part = self.0.get(&part).is_some_and(|names| names.contains(&function.1));
            let body =
                scan::check_text(&body).ok().filter(|body| belongs_to_part && seal::find(body).is_empty());
            let tokens = body.and_then(|body| body.parse().ok()).ok_or(MISPLACED)?;
            scan::scan(tokens, mutable_types)
                .first()
                .map_or(Ok(()), |(_, construct)| Err(construct.message()))
        };
        seals.into_iter().filter_map(|(line, name)| Some((line, check(line, name).err()?))).collect()
    }
}

/// A syntax visitor that collects each function's line range and name. An outer function comes before the
/// functions nested in it.
struct Functions(Vec<(RangeInclusive<usize>, String)>);

impl Functions {
    fn add(&mut self, signature: &syn::Signature, body: &syn::Block) {
        let span = body.brace_token.span.span();
        self.0.push((span.start().line..=span.end().line, signature.ident.to_string()));
    }
}

impl<'ast> Visit<'ast> for Functions {
    fn visit_item_fn(&mut self, function: &'ast syn::ItemFn) {
        self.add(&function.sig, &function.block);
        visit::visit_item_fn(self, function);
    }

    fn visit_impl_item_fn(&mut self, function: &'ast syn::ImplItemFn) {
        self.add(&function.sig, &function.block);
        visit::visit_impl_item_fn(self, function);
    }

    fn visit_trait_item_fn(&mut self, function: &'ast syn::TraitItemFn) {
        function.default.iter().for_each(|body| self.add(&function.sig, body));
        visit::visit_trait_item_fn(self, function);
    }
}
