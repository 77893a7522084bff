//! Decides whether a `static` has interior mutability, judging by the names in its type.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::Tokens;
use crate::submission::modules::compiled_tokens;

/// The names of standard library types with interior mutability, which would make a `static` in student code
/// mutable. Atomic types count too, but are detected separately. `dyn` is listed because a trait object could
/// contain any of these types. `OnceLock` and `LazyLock` are not listed, because they are written only once.
const MUTABLE: [&str; 11] = [
    "Mutex",
    "RwLock",
    "Condvar",
    "Barrier",
    "Cell",
    "RefCell",
    "Sender",
    "SyncSender",
    "Receiver",
    "Weak",
    "dyn",
];

/// An index that tells which types in the graded crates have interior mutability. It is used to detect
/// mutable `static` variables in student code.
#[derive(Debug, Default)]
pub struct MutableTypes<'a> {
    modules: &'a [String],
    /// The type definitions of all compiled modules. They are collected when the first `static` is found,
    /// because most submissions have none.
    definitions: OnceCell<Definitions>,
}

impl<'a> MutableTypes<'a> {
    /// Creates an index that tells which types have interior mutability. It looks up type definitions in
    /// `modules`, the source text of every compiled module.
    pub fn new(modules: &'a [String]) -> MutableTypes<'a> {
        MutableTypes { modules, definitions: OnceCell::new() }
    }

    /// Returns whether the `static` keyword at token index `n` declares an immutable value: it is not
    /// `static mut`, and its type has no interior mutability. A type that contains a macro call counts as
    /// mutable.
    pub(super) fn is_immutable_static(&self, tokens: &Tokens, n: usize) -> bool {
        // In `static mut NAME`, the colon comes one token later.
        if !tokens.is(n + 2, ":") {
            return false;
        }
        let end = (n + 2..tokens.0.len()).find(|n| tokens.is(*n, "=")).unwrap_or(tokens.0.len());
        let has_macro = (n..end).any(|n| tokens.is(n, "!"));
        let definitions = self.definitions.get_or_init(|| {
            let mut definitions = Definitions::default();
            self.modules
                .iter()
                .filter_map(|text| compiled_tokens(text))
                .for_each(|tokens| definitions.add(tokens));
            definitions
        });
        !has_macro && !definitions.reaches_mutable_type(identifiers(&tokens.0[n + 2..end]))
    }
}

/// Maps the name of each struct, enum and type alias to the identifiers in its definition, such as the types
/// of its fields. An import `use Old as New` counts as a definition of `New`. Names do not include the
/// module.
#[derive(Debug, Default)]
struct Definitions(BTreeMap<String, BTreeSet<String>>);

impl Definitions {
    /// Records the type definitions in `tokens`.
    fn add(&mut self, tokens: TokenStream) {
        let tokens = Tokens::new(tokens);
        let mut in_use = false;
        for (n, token) in tokens.0.iter().enumerate() {
            match tokens.name(n).as_str() {
                "struct" | "enum" | "type" => {
                    let is_end = |n: &usize| {
                        tokens.is(*n, ";")
                            || tokens.group(*n).is_some_and(|g| g.delimiter() == Delimiter::Brace)
                    };
                    let end = (n..tokens.0.len()).find(is_end).unwrap_or(n);
                    self.define(tokens.name(n + 1), identifiers(&tokens.0[n..=end]));
                }
                "use" => in_use = true,
                _ if tokens.is(n, ";") => in_use = false,
                _ => {}
            }
            match token {
                _ if in_use => self.add_renames(&tokens, n),
                TokenTree::Group(group) => self.add(group.stream()),
                _ => {}
            }
        }
    }

    /// Records the renaming imports (`Old as New`) at token index `n` of a `use` declaration. If that token
    /// is a group in braces, records those inside it.
    fn add_renames(&mut self, tokens: &Tokens, n: usize) {
        if tokens.name(n + 1) == "as" {
            self.define(tokens.name(n + 2), vec![tokens.name(n)]);
        }
        if let Some(list) = tokens.group(n).map(|list| Tokens::new(list.stream())) {
            (0..list.0.len()).for_each(|n| self.add_renames(&list, n));
        }
    }

    fn define(&mut self, name: String, parts: Vec<String>) {
        self.0.entry(name).or_default().extend(parts);
    }

    fn reaches_mutable_type(&self, mut names: Vec<String>) -> bool {
        let mut seen = BTreeSet::new();
        while let Some(name) = names.pop() {
            if MUTABLE.contains(&name.as_str()) || name.starts_with("Atomic") {
                return true;
            }
            if let Some(parts) = self.0.get(&name).filter(|_| seen.insert(name.clone())) {
                names.extend(parts.iter().cloned());
            }
        }
        false
    }
}

/// Returns all identifiers in `tokens`, at any depth.
fn identifiers(tokens: &[TokenTree]) -> Vec<String> {
    let mut names = Vec::new();
    for (n, token) in tokens.iter().enumerate() {
        match token {
            TokenTree::Ident(name) => names.push(name.to_string().trim_start_matches("r#").to_owned()),
            // A function pointer holds no data, whatever its parameters are.
            TokenTree::Group(_)
                if n > 0 && matches!(&tokens[n - 1], TokenTree::Ident(name) if name == "fn") => {}
            TokenTree::Group(group) => names.extend(identifiers(&Tokens::new(group.stream()).0)),
            TokenTree::Punct(_) | TokenTree::Literal(_) => {}
        }
    }
    names
}
