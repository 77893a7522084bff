//! Code patterns that the compiler accepts although they are unsound. With them, safe code can extend a
//! lifetime or reinterpret a value, and so reach any memory of its process.
//!
//! | pattern | known as |
//! |---|---|
//! | a function pointer with explicit lifetimes or inferred parameters | rust-lang/rust 25860 |
//! | a trait object or a supertrait that fixes an associated type of a custom trait | rust-lang/rust 57893 |
//! | a `'static` bound on a type whose associated type is not `'static` | rust-lang/rust 84366 |
//! | a generic trait with a custom supertrait | rust-lang/rust 84591 |
//!
//! A submission could use them to forge its test results in memory. The grader rejects them only in
//! submissions that are based on the course release 03cb27d. In later releases, a separate process without
//! student code verifies the results ([`labs::grade::Options::judges`]), and these patterns cannot reach that
//! process's memory.

use std::collections::BTreeMap;

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};

/// The standard library traits that are safe in a trait object with an associated type, such as
/// `dyn Iterator<Item = u8>`. The grader flags a trait object of this form for any other trait, because it
/// can exploit a soundness bug in rustc.
const SAFE_OBJECT_TRAITS: [&str; 6] =
    ["Iterator", "DoubleEndedIterator", "ExactSizeIterator", "Fn", "FnMut", "FnOnce"];
/// The standard library traits that a submission may use as supertraits of a generic trait. The grader flags
/// a generic trait whose supertrait is neither here nor in `SAFE_OBJECT_TRAITS`, because it can exploit a
/// soundness bug in rustc.
const ALLOWED_SUPERTRAITS: [&str; 14] = [
    "Clone",
    "Copy",
    "Debug",
    "Display",
    "Default",
    "Eq",
    "Error",
    "Hash",
    "Ord",
    "PartialEq",
    "PartialOrd",
    "Send",
    "Sized",
    "Sync",
];

const OBJECT: &str = "a trait object that fixes an associated type";
const SHADOWED_STANDARD_TRAIT: &str = "a trait with the name of a standard trait";
const CUSTOM_SUPERTRAIT: &str = "a generic trait with a custom supertrait";
const STATIC_BOUND: &str = "a `'static` bound on a type that is not a callback";
const FUNCTION_POINTER: &str = "a function pointer with explicit lifetimes or inferred parameters";

/// A place in a student's source that uses a known soundness bug of the Rust compiler.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shape {
    /// The line of the student's source file on which the suspicious code starts, counted from 1.
    pub line: usize,
    /// A description of the kind of suspicious code, such as "a generic trait with a custom supertrait".
    pub what: &'static str,
    /// The student's code that could exploit the compiler bug, with white space normalized.
    pub text: String,
}

/// Finds code in the source file `text` that could exploit known soundness bugs in rustc to break memory
/// safety without `unsafe`. Returns an empty list if the file does not parse, because the compiler will
/// report that.
pub fn find(text: &str) -> Vec<Shape> {
    let Ok(file) = syn::parse_file(text) else { return Vec::new() };
    let mut finder = Finder::default();
    finder.visit_file(&file);
    finder.shapes
}

#[derive(Default)]
struct Finder<'ast> {
    shapes: Vec<Shape>,
    /// The generic bounds of the `impl` block that encloses the function being visited.
    impl_bounds: Vec<TypeBounds<'ast>>,
}

/// One generic constraint in a submission, such as `T: Clone + 'static`. The first element is the constrained
/// type as text (`T`), and the second lists its bounds.
type TypeBounds<'ast> = (String, Vec<&'ast syn::TypeParamBound>);

impl Finder<'_> {
    /// Flags `name` if the submission uses it to shadow a standard trait such as `Iterator`. The scan for
    /// compiler exploits trusts those traits and recognizes them only by name, so a custom trait with the
    /// same name could bypass it.
    fn check_shadowed_name(&mut self, name: &syn::Ident) {
        if SAFE_OBJECT_TRAITS.iter().any(|standard_trait| name == standard_trait) {
            self.record_shape(SHADOWED_STANDARD_TRAIT, name);
        }
    }

    fn record_shape(&mut self, description: &'static str, node: &(impl ToTokens + Spanned)) {
        let (line, text) = (node.span().start().line, node.to_token_stream().to_string());
        self.shapes.push(Shape { line, what: description, text });
    }
}

impl<'ast> Visit<'ast> for Finder<'ast> {
    fn visit_item_trait(&mut self, block: &'ast syn::ItemTrait) {
        let self_bounds = where_bounds(&block.generics)
            .filter(|(bounded_type, _)| bounded_type == "Self")
            .flat_map(|(_, bounds)| bounds);
        let supertraits: Vec<&syn::TypeParamBound> = block.supertraits.iter().chain(self_bounds).collect();
        let is_standard = |bound: &&syn::TypeParamBound| {
            trait_name(bound).is_none_or(|name| {
                SAFE_OBJECT_TRAITS
                    .iter()
                    .chain(&ALLOWED_SUPERTRAITS)
                    .any(|standard_trait| name == *standard_trait)
            })
        };
        if has_static_bound(supertraits.iter().copied()) {
            self.record_shape(STATIC_BOUND, &block.supertraits);
        }
        if supertraits.iter().any(|bound| fixes_associated_type(bound)) {
            self.record_shape(OBJECT, &block.supertraits);
        }
        if !block.generics.params.is_empty() && !supertraits.iter().all(is_standard) {
            self.record_shape(CUSTOM_SUPERTRAIT, &block.ident);
        }
        self.check_shadowed_name(&block.ident);
        visit::visit_item_trait(self, block);
    }

    fn visit_type_fn_ptr(&mut self, pointer: &'ast syn::TypeFnPtr) {
        let text = pointer.to_token_stream().to_string();
        let has_inferred = pointer.inputs.iter().any(|input| matches!(input.ty, syn::Type::Infer(_)));
        if has_inferred || text.contains('\'') {
            self.record_shape(FUNCTION_POINTER, pointer);
        }
        visit::visit_type_fn_ptr(self, pointer);
    }

    fn visit_use_rename(&mut self, import: &'ast syn::UseRename) {
        self.check_shadowed_name(&import.rename);
    }

    fn visit_type_trait_object(&mut self, object: &'ast syn::TypeTraitObject) {
        if object.bounds.iter().any(fixes_associated_type) {
            self.record_shape(OBJECT, object);
        }
        visit::visit_type_trait_object(self, object);
    }

    fn visit_item_impl(&mut self, block: &'ast syn::ItemImpl) {
        self.impl_bounds = bounds_of(&block.generics);
        visit::visit_item_impl(self, block);
        self.impl_bounds.clear();
    }

    fn visit_generics(&mut self, generics: &'ast syn::Generics) {
        // The bounds of one type may be spread over several clauses.
        let mut bounds_by_type: BTreeMap<String, Vec<&syn::TypeParamBound>> = BTreeMap::new();
        for (bounded_type, bounds) in self.impl_bounds.iter().cloned().chain(bounds_of(generics)) {
            bounds_by_type.entry(bounded_type).or_default().extend(bounds);
        }
        if bounds_by_type.into_values().any(|bounds| has_static_bound(bounds.into_iter())) {
            self.record_shape(STATIC_BOUND, generics);
        }
        visit::visit_generics(self, generics);
    }

    fn visit_type_impl_trait(&mut self, impl_trait: &'ast syn::TypeImplTrait) {
        if has_static_bound(impl_trait.bounds.iter()) {
            self.record_shape(STATIC_BOUND, impl_trait);
        }
        visit::visit_type_impl_trait(self, impl_trait);
    }

    /// Flags a macro that contains a trait object with a specified associated type, such as
    /// `dyn Trait<Item = T>`, which can exploit a soundness bug in rustc. This is the only check that is
    /// applied inside macros, because their tokens cannot be parsed before expansion.
    fn visit_macro(&mut self, invocation: &'ast syn::Macro) {
        if has_trait_object(invocation.tokens.clone()) {
            self.record_shape(OBJECT, invocation);
        }
    }
}

/// Returns the bounds in the `where` clause of `generics`.
fn where_bounds(generics: &syn::Generics) -> impl Iterator<Item = TypeBounds<'_>> {
    let predicates = generics.where_clause.iter().flat_map(|clause| &clause.predicates);
    predicates.filter_map(|predicate| match predicate {
        syn::WherePredicate::Type(type_predicate) => Some((
            type_predicate.bounded_ty.to_token_stream().to_string(),
            type_predicate.bounds.iter().collect(),
        )),
        _ => None,
    })
}

fn bounds_of(generics: &syn::Generics) -> Vec<TypeBounds<'_>> {
    let parameters = generics
        .type_params()
        .map(|parameter| (parameter.ident.to_string(), parameter.bounds.iter().collect()));
    parameters.chain(where_bounds(generics)).collect()
}

/// Returns the name of the trait in `bound`, or `None` if it is not a trait bound.
fn trait_name(bound: &syn::TypeParamBound) -> Option<String> {
    let syn::TypeParamBound::Trait(bound) = bound else { return None };
    bound.path.segments.last().map(|last| last.ident.to_string())
}

/// Returns whether `bound` specifies an associated type, as in `Trait<Item = T>`, for a trait that is not a
/// known standard trait.
fn fixes_associated_type(bound: &syn::TypeParamBound) -> bool {
    let syn::TypeParamBound::Trait(bound) = bound else { return false };
    let Some(last) = bound.path.segments.last() else { return false };
    let syn::PathArguments::AngleBracketed(arguments) = &last.arguments else { return false };
    let is_fixed = |argument: &syn::GenericArgument| {
        matches!(argument, syn::GenericArgument::AssocType(_) | syn::GenericArgument::Constraint(_))
    };
    arguments.args.iter().any(is_fixed) && !SAFE_OBJECT_TRAITS.iter().any(|name| last.ident == name)
}

/// Returns whether `bounds` include a `'static` bound that the grader must flag, because it could exploit a
/// soundness bug in rustc.
///
/// Ordinary callbacks need `'static`, so they are exempt. A callback has an `Fn`, `FnMut` or `FnOnce` bound,
/// and no other traits than `Send` and `Sync`.
fn has_static_bound<'a>(bounds: impl Iterator<Item = &'a syn::TypeParamBound> + Clone) -> bool {
    let is_static = |bound: &syn::TypeParamBound| matches!(bound, syn::TypeParamBound::Lifetime(lifetime) if lifetime.ident == "static");
    let names: Vec<String> = bounds.clone().filter_map(trait_name).collect();
    let is_callback = names.iter().any(|name| name.starts_with("Fn"));
    let has_only_callback_bounds =
        names.iter().all(|name| ["Fn", "FnMut", "FnOnce", "Send", "Sync"].contains(&&**name));
    bounds.clone().any(is_static) && !(is_callback && has_only_callback_bounds)
}

/// Returns whether `tokens` appear to contain a trait object that specifies an associated type, such as
/// `dyn Trait<Item = T>`. Macro tokens cannot be parsed, so this only looks for a `dyn` that is followed by a
/// `=`.
fn has_trait_object(tokens: TokenStream) -> bool {
    let mut after_dyn = false;
    for token in tokens {
        match token {
            TokenTree::Group(group) if has_trait_object(group.stream()) => return true,
            TokenTree::Ident(word) if word == "dyn" => after_dyn = true,
            TokenTree::Punct(punct) if after_dyn && punct.as_char() == '=' => return true,
            TokenTree::Punct(punct) if punct.as_char() == ';' => after_dyn = false,
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn borrow_checker_soundness_holes_are_detected() {
        for text in [
            "fn other<T, U>(value: T) -> U { same::<dyn Object<U, Output = T>, U>(value) }",
            "m! { type Other<T> = dyn Object<Output = T>; }",
            "fn keep<F: Made + 'static>(_: &F, value: F::Of) -> Box<dyn Text> where F::Of: Text { Box::new(value) }",
            "fn keep<F: Made>(_: &F, value: F::Of) -> Box<dyn Text> where F: 'static { Box::new(value) }",
            "fn keep(of: impl Made + 'static) {}",
            "trait Made: 'static { type Of; }",
            "trait Fixed<T, U>: Same<U, Output = T> {}",
            "trait Sub<'a, 'b, R>: Super<'a, 'b> {}",
            "trait Sub<'a, 'b, R> where Self: Super<'a, 'b> {}",
            "fn f() { let g: for<'x> fn(_, &'x u8) -> &'static u8 = h; }",
            "trait Fn { type Of; }",
            "use own::Made as Iterator;",
            "fn keep<R, F: Fn() -> R + 'static>(_: &F) where F: Made {}",
            "impl<F: Made> Keeps<F> { fn keep(_: &F) where F: 'static {} }",
            "impl<R, F: Fn() -> R + 'static> Keeps<F> { fn keep(_: &F) where F: Made {} }",
        ] {
            assert!(!find(text).is_empty(), "{text}");
        }
        for harmless in [
            "impl<'a, 'b> Writer<'a, 'b> { fn new(txn: &'a mut Txn<'b>) -> Self { Writer(txn) } }",
            "fn reply(done: impl FnOnce(u64) + Send + 'static) {}",
            "fn first<'a>(of: &'a [u8], _: &u8) -> &'a u8 { &of[0] }",
            "fn apply(step: fn(&mut Raft, u64)) {}",
            "fn name() -> &'static str { \"me\" }",
            "trait Log<T>: Clone + Send { fn last(&self) -> T; }",
            "trait Storage: Log { fn first(&self) -> u64; }",
            "impl Peer { fn a<F: FnOnce() + 'static>(_: F) {} fn b<F: Made>(_: F) {} }",
            "fn call(of: Box<dyn FnOnce() + Send + 'static>) {}",
            "fn all(of: Box<dyn Iterator<Item = u8> + '_>) {}",
            "fn f() { 'one: loop { 'two: while true { break 'one; } } }",
            "impl<'a> Iterator for All<'a> { type Item = &'a u8; fn next(&mut self) -> Option<&'a u8> { None } }",
        ] {
            assert_eq!(find(harmless), [], "{harmless}");
        }
    }
}
