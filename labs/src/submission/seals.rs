//! Checks the obfuscated function bodies (*seals*) in a submission. When students receive a course part
//! already solved, seals keep them from reading its reference solution.
//!
//! Anyone can create a seal, because it is only an encoding. Each seal is therefore decoded and scanned for
//! forbidden constructs, like other code. It is not compared with the current solution, so seals from older
//! releases stay valid.
//!
//! Each seal names a course part, and that part earns no points. The named part must be the one that the
//! function belongs to, or a student could earn points with the reference solution.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use syn::spanned::Spanned;
use syn::visit::{self, Visit};

use super::scan::{self, MutableTypes};
use crate::manifest::Part;
use crate::stamp::seal;

const MISPLACED: &str = "This obfuscated function body (an encoded reference solution) is damaged, or it \
     does not belong to this function. Copy the function from the tree that you were given, or write it \
     yourself.";

/// For each course part id, the names of the functions that may have an obfuscated body in a submission. An
/// obfuscated body is the reference solution in an unreadable encoding, which students receive for parts that
/// are handed out solved.
#[derive(Clone, Debug, Default)]
pub struct Sealable(BTreeMap<String, BTreeSet<String>>);

impl Sealable {
    /// Allows a submission to contain the reference solution of `part` in the unreadable encoding in which
    /// solved parts are handed out. This covers the functions that students would write in `part`, and the
    /// solution's helper functions.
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
            let belongs = self.0.get(&part).is_some_and(|names| names.contains(&function.1));
            let body = scan::check_text(&body).ok().filter(|body| belongs && seal::find(body).is_empty());
            let tokens = body.and_then(|body| body.parse().ok()).ok_or(MISPLACED)?;
            scan::scan(tokens, mutable_types).first().map_or(Ok(()), |(_, what)| Err(what.message()))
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
