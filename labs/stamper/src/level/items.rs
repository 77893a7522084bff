//! Splits a source file into items, such as functions and fields, that can be kept or removed individually
//! when a student tree is generated.

use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use syn::spanned::Spanned;

use super::names::Names;

/// How much of a source file the student writes, which determines what is removed from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    /// The student writes the file from scratch. The starter code has none of its function bodies. It keeps
    /// the declarations that the configuration file `labs/levels/open.toml` lists, and a few that other
    /// starter code needs, such as types.
    Whole,
    /// The student writes some function bodies in the file. The reference solution's bodies are removed,
    /// along with any helper that nothing else uses.
    Holes,
    /// The student writes nothing in the file. Only dead code is removed from it: private items that just the
    /// reference solution used.
    Given,
}

/// The kind of a declaration in Rust source code, such as a module-level function or a struct field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A module-level function, type or constant.
    Free,
    /// An associated function or constant of a type.
    Member,
    /// A field of a struct.
    Field,
    /// A trait implementation, with all of its members.
    Implementation,
}

/// An item of a source file that can be kept or removed on its own.
#[derive(Clone, Debug)]
pub struct Item {
    /// The file that contains the item.
    pub file: PathBuf,
    /// The full Rust path of this function, type or other item, such as `raft::log::RaftLog::term`.
    pub path: String,
    /// The name of this function, type or other item without its module or type, such as `term`.
    pub name: String,
    /// The type that the item belongs to; empty for a module-level item.
    pub owner: String,
    /// The kind of the item.
    pub kind: Kind,
    /// Whether the item is visible to other crates.
    pub public: bool,
    /// How much the student must write in the source file that contains this item: all of it, some function
    /// bodies, or nothing.
    pub share: Share,
    /// The item's byte range in its file, including its doc comment.
    pub range: Range<usize>,
    /// The identifiers that this item refers to. Those in function bodies that the student must write are not
    /// included, because these bodies are removed.
    pub names: Names,
    /// The item's generic lifetime and type parameters.
    pub parameters: Vec<String>,
    /// The functions that this Rust item defines. Each entry holds a function's full path, such as
    /// `raft::log::RaftLog::term`, and the byte range of its body in the source file.
    pub functions: Vec<(String, Range<usize>)>,
}

/// Splits the Rust source `text` into items, such as functions and fields. Imports and module declarations do
/// not count as items.
///
/// `file` and `module` are the file path and the module path of the source. `share` says how much of the file
/// the student must write, and is stored in each item.
pub fn read(file: &Path, module: &str, text: &str, share: Share) -> Result<Vec<Item>> {
    let parsed = syn::parse_file(text).with_context(|| format!("cannot parse {}", file.display()))?;
    let mut reader = Reader { file, module, text, share, items: Vec::new() };
    parsed.items.iter().for_each(|item| reader.add_item(item));
    Ok(reader.items)
}

struct Reader<'a> {
    file: &'a Path,
    module: &'a str,
    text: &'a str,
    share: Share,
    items: Vec<Item>,
}

impl Reader<'_> {
    fn add_item(&mut self, item: &syn::Item) {
        use syn::Item::*;
        let range = item.span().byte_range();
        let (name, vis) = match item {
            Use(_) | ExternCrate(_) => return,
            Mod(i) if i.content.is_none() => return,
            Struct(i) => return self.add_struct(i, range),
            Impl(i) => return self.add_impl(i, range),
            Fn(i) => {
                let names = self.names_of_function(range.clone(), &i.block);
                self.push(Kind::Free, ("", &i.sig.ident.to_string()), is_public(&i.vis), range, names);
                return self.add_function(&i.sig.ident, &i.block);
            }
            Mod(i) => (&i.ident, &i.vis),
            Enum(i) => (&i.ident, &i.vis),
            Trait(i) => (&i.ident, &i.vis),
            Type(i) => (&i.ident, &i.vis),
            Const(i) => (&i.ident, &i.vis),
            Static(i) => (&i.ident, &i.vis),
            // Macros and other rare items are not analysed; they are treated like trait implementations.
            _ => return self.push(Kind::Implementation, ("", ""), true, range.clone(), self.names_in(range)),
        };
        self.push(Kind::Free, ("", &name.to_string()), is_public(vis), range.clone(), self.names_in(range));
    }

    fn add_struct(&mut self, item: &syn::ItemStruct, range: Range<usize>) {
        let owner = item.ident.to_string();
        let public = is_public(&item.vis);
        let syn::Fields::Named(fields) = &item.fields else {
            return self.push(Kind::Free, ("", &owner), public, range.clone(), self.names_in(range));
        };
        let head = range.start..fields.brace_token.span.open().byte_range().start;
        self.push(Kind::Free, ("", &owner), public, range, self.names_in(head));
        if let Some(last) = self.items.last_mut() {
            last.parameters = generic_parameters(&item.generics);
        }
        for field in &fields.named {
            let name = field.ident.as_ref().map(ToString::to_string).unwrap_or_default();
            let names = self.names_in(field.ty.span().byte_range());
            self.push(Kind::Field, (&owner, &name), is_public(&field.vis), field.span().byte_range(), names);
        }
    }

    fn add_impl(&mut self, item: &syn::ItemImpl, range: Range<usize>) {
        let owner = match &*item.self_ty {
            syn::Type::Path(self_type) => {
                self_type.path.segments.last().map(|s| s.ident.to_string()).unwrap_or_default()
            }
            _ => String::new(),
        };
        if item.trait_.is_some() {
            let mut names = self.names_in(range.start..item.brace_token.span.open().byte_range().start);
            item.items.iter().for_each(|member| names.add(&self.names_of_member(member)));
            self.push(Kind::Implementation, (&owner, ""), true, range, names);
            return item.items.iter().for_each(|member| self.function_of(member));
        }
        for member in &item.items {
            let (name, vis) = match member {
                syn::ImplItem::Fn(function) => (function.sig.ident.to_string(), &function.vis),
                syn::ImplItem::Const(constant) => (constant.ident.to_string(), &constant.vis),
                _ => continue,
            };
            let names = self.names_of_member(member);
            self.push(Kind::Member, (&owner, &name), is_public(vis), member.span().byte_range(), names);
            self.function_of(member);
        }
    }

    fn names_in(&self, range: Range<usize>) -> Names {
        Names::of(&self.text[range])
    }

    fn names_of_member(&self, member: &syn::ImplItem) -> Names {
        let range = member.span().byte_range();
        match member {
            syn::ImplItem::Fn(function) => self.names_of_function(range, &function.block),
            _ => self.names_in(range),
        }
    }

    fn names_of_function(&self, range: Range<usize>, body: &syn::Block) -> Names {
        let signature = range.start..body.span().byte_range().start;
        self.names_in(if self.share == Share::Whole { signature } else { range })
    }

    fn function_of(&mut self, member: &syn::ImplItem) {
        if let syn::ImplItem::Fn(function) = member {
            self.add_function(&function.sig.ident, &function.block);
        }
    }

    /// Adds the function `name` to the last entry of `self.items`, which is the Rust item that defines it.
    /// Records the function's full path and the byte range of its `body`.
    fn add_function(&mut self, name: &syn::Ident, body: &syn::Block) {
        let Some(item) = self.items.last_mut() else { return };
        let owner = if item.owner.is_empty() { String::new() } else { format!("{}::", item.owner) };
        item.functions.push((format!("{}::{owner}{name}", self.module), body.span().byte_range()));
    }

    fn push(
        &mut self,
        kind: Kind,
        (owner, name): (&str, &str),
        public: bool,
        range: Range<usize>,
        names: Names,
    ) {
        let owner_prefix = match kind {
            Kind::Free => String::new(),
            Kind::Field => format!("{owner}."),
            Kind::Member | Kind::Implementation => format!("{owner}::"),
        };
        self.items.push(Item {
            file: self.file.into(),
            path: format!("{}::{owner_prefix}{name}", self.module),
            name: name.into(),
            owner: owner.into(),
            kind,
            public,
            share: self.share,
            range,
            names,
            parameters: Vec::new(),
            functions: Vec::new(),
        });
    }
}

fn generic_parameters(generics: &syn::Generics) -> Vec<String> {
    let name = |parameter: &syn::GenericParam| match parameter {
        syn::GenericParam::Lifetime(declaration) => Some(declaration.lifetime.ident.to_string()),
        syn::GenericParam::Type(declaration) => Some(declaration.ident.to_string()),
        syn::GenericParam::Const(_) => None,
    };
    generics.params.iter().filter_map(name).collect()
}

fn is_public(visibility: &syn::Visibility) -> bool {
    matches!(visibility, syn::Visibility::Public(_))
}
