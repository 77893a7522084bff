//! Prints Rust source that compiles only if every public item of some crates still exists. `api.sh` runs it
//! on the sources of a release, and compiles the output against today's crates.
//!
//! Each argument is `PATH=FILE`: a crate or public module, and its source file. Each output line checks one
//! thing, and ends with a comment that names it:
//!
//! | comment | the line checks that |
//! |---|---|
//! | `// a::B` | the item can be imported, the field can be read, or the function takes as many arguments as before |
//! | `// a::B {..}` | the struct has no further fields, or the enum has no further variants, unless the release marks it `#[non_exhaustive]` |
//!
//! Generic items are only imported, and the types of arguments are not checked. The release's own tests cover
//! those.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use quote::ToTokens;
use syn::{Attribute, Fields, Generics, ImplItem, Item, ItemImpl, Signature, Type, UseTree, Visibility};

/// The API of a release: the functions, types and other items found in the source of its crates. Each is
/// stored under its full Rust path, which starts with the crate's name.
#[derive(Default)]
struct Api {
    /// The modules that users can import from.
    public_modules: BTreeSet<String>,
    /// Maps the path of each `pub` item, even in a private module, to the path that it refers to. The two paths
    /// differ for a re-export, and are the same otherwise.
    exports: BTreeMap<String, String>,
    /// The module that contains each `pub use a::*`, and the path of `a`.
    globs: Vec<(String, String)>,
    /// Every `pub` definition, by the path at which it is defined.
    definitions: BTreeMap<String, Item>,
    /// The path of every definition, private ones too.
    paths: BTreeSet<String>,
    /// Every inherent `impl` block, with its module.
    impls: Vec<(String, ItemImpl)>,
}

fn main() -> Result<()> {
    let mut api = Api::default();
    for argument in std::env::args().skip(1) {
        let (module, file) = argument.split_once('=').context("usage: api-checks PATH=FILE...")?;
        api.public_modules.insert(module.to_owned());
        api.exports.insert(module.to_owned(), module.to_owned());
        api.read_file(module, Path::new(file))?;
    }
    api.expand_globs()?;
    let impls: Vec<_> = api.impls.iter().map(|(module, block)| (api.owner(module, block), block)).collect();
    let public = api.exports.iter().filter(|(path, _)| api.is_public(path));
    let checks = public.flat_map(|(path, source)| api.compile_checks(path, source, &impls));
    for (n, (name, code)) in checks.enumerate() {
        println!("fn check_{n}() {{ {code} }} // {name}");
    }
    Ok(())
}

impl Api {
    fn read_file(&mut self, module: &str, file: &Path) -> Result<()> {
        let text =
            std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
        let items = syn::parse_file(&text).with_context(|| format!("cannot parse {}", file.display()))?.items;
        let is_in_own_folder = file.ends_with("lib.rs") || file.ends_with("mod.rs");
        let folder = if is_in_own_folder { file.with_file_name("") } else { file.with_extension("") };
        items.into_iter().try_for_each(|item| self.read_item(module, &folder, item))
    }

    fn read_item(&mut self, module: &str, folder: &Path, item: Item) -> Result<()> {
        let (name, visibility, attributes) = match &item {
            Item::Use(item) if is_exported(&item.vis, &item.attrs) => {
                self.read_use(module, module.to_owned(), &item.tree);
                return Ok(());
            }
            Item::Impl(item) if item.trait_.is_none() && !is_conditional(&item.attrs) => {
                self.impls.push((module.to_owned(), item.clone()));
                return Ok(());
            }
            Item::Const(item) => (&item.ident, &item.vis, &item.attrs),
            Item::Enum(item) => (&item.ident, &item.vis, &item.attrs),
            Item::Fn(item) => (&item.sig.ident, &item.vis, &item.attrs),
            Item::Mod(item) => (&item.ident, &item.vis, &item.attrs),
            Item::Static(item) => (&item.ident, &item.vis, &item.attrs),
            Item::Struct(item) => (&item.ident, &item.vis, &item.attrs),
            Item::Trait(item) => (&item.ident, &item.vis, &item.attrs),
            Item::Type(item) => (&item.ident, &item.vis, &item.attrs),
            _ => return Ok(()),
        };
        let (path, folder) = (format!("{module}::{name}"), folder.join(name.to_string()));
        self.paths.insert(path.clone());
        let is_exported = is_exported(visibility, attributes);
        if is_exported {
            self.exports.insert(path.clone(), path.clone());
            if matches!(item, Item::Mod(_)) && self.is_public(&path) {
                self.public_modules.insert(path.clone());
            }
        }
        match item {
            Item::Mod(child) if is_conditional(&child.attrs) => {}
            Item::Mod(syn::ItemMod { content: Some((_, items)), .. }) => {
                items.into_iter().try_for_each(|item| self.read_item(&path, &folder, item))?;
            }
            Item::Mod(_) => {
                let file = Some(folder.join("mod.rs")).filter(|file| file.exists());
                self.read_file(&path, &file.unwrap_or_else(|| folder.with_extension("rs")))?;
            }
            item if is_exported => drop(self.definitions.insert(path, item)),
            _ => {}
        }
        Ok(())
    }

    /// Records the re-exports in the `use` tree `tree` of `module`. The paths in `tree` are relative to the
    /// path `from`.
    fn read_use(&mut self, module: &str, from: String, tree: &UseTree) {
        let mut export =
            |name, source| self.exports.insert(format!("{module}::{name}"), format!("{from}::{source}"));
        match tree {
            UseTree::Name(item) => drop(export(&item.ident, &item.ident)),
            UseTree::Rename(item) => drop(export(&item.rename, &item.ident)),
            UseTree::Group(group) => {
                group.items.iter().for_each(|tree| self.read_use(module, from.clone(), tree))
            }
            UseTree::Path(path) => {
                let from = match path.ident.to_string().as_str() {
                    "crate" => from.split("::").next().unwrap_or_default().to_owned(),
                    "super" => from.rsplit_once("::").unwrap_or_default().0.to_owned(),
                    "self" => from,
                    name => format!("{from}::{name}"),
                };
                self.read_use(module, from, &path.tree);
            }
            UseTree::Glob(_) => self.globs.push((module.to_owned(), from)),
        }
    }

    /// Records the items that each `pub use a::*` re-exports. Fails if it finds none, because their removal would
    /// go unnoticed.
    fn expand_globs(&mut self) -> Result<()> {
        for (module, from) in &self.globs {
            let reexport = |(path, source): (&String, &String)| {
                let (parent, name) = path.rsplit_once("::")?;
                (parent == from).then(|| (format!("{module}::{name}"), source.clone()))
            };
            let items: Vec<_> = self.exports.iter().filter_map(reexport).collect();
            ensure!(!items.is_empty(), "cannot list the items that `pub use {from}::*` re-exports");
            self.exports.extend(items);
        }
        Ok(())
    }

    /// Returns whether users can import the `pub` item at `path`.
    fn is_public(&self, path: &str) -> bool {
        self.public_modules.contains(path)
            || path.rsplit_once("::").is_some_and(|(parent, _)| self.public_modules.contains(parent))
    }

    /// Generates lines of Rust that stop compiling if a released public item is removed or changed. `path` is
    /// the path under which users import the item, and `source` is the path of its definition. `impls`
    /// has every inherent `impl` block with the path of its type.
    ///
    /// Returns one (label, line) pair per check. The label names what the line checks, such as a field or a
    /// method.
    fn compile_checks(
        &self,
        path: &str,
        source: &str,
        impls: &[(Option<&str>, &ItemImpl)],
    ) -> Vec<(String, String)> {
        let mut checks = vec![(path.to_owned(), format!("use {path} as _;"))];
        let member = |name: &syn::Ident| format!("{path}::{name}");
        let check_name = format!("{path} {{..}}");
        match self.definitions.get(source) {
            Some(Item::Fn(item)) => checks.extend(call_check(path.to_owned(), &item.sig)),
            Some(Item::Struct(item)) if !is_generic(&item.generics) => {
                let fields = item.fields.iter().filter(|field| is_exported(&field.vis, &field.attrs));
                let names: Vec<&syn::Ident> = fields.filter_map(|field| field.ident.as_ref()).collect();
                checks.extend(
                    names.iter().map(|name| (member(name), format!("let _ = &any::<{path}>().{name};"))),
                );
                let is_all_public =
                    matches!(&item.fields, Fields::Named(all) if all.named.len() == names.len());
                if is_all_public && is_exhaustive(&item.attrs) {
                    let fields: String = names.iter().map(|name| format!("{name}: any(), ")).collect();
                    checks.push((check_name, format!("let _ = {path} {{ {fields}}};")));
                }
            }
            Some(Item::Enum(item)) if !is_generic(&item.generics) => {
                let variants = || item.variants.iter().map(|variant| member(&variant.ident));
                checks.extend(variants().map(|variant| (variant.clone(), format!("use {variant} as _;"))));
                if is_exhaustive(&item.attrs) {
                    let arms: String =
                        variants().map(|variant| format!("{variant} {{ .. }} => {{}} ")).collect();
                    checks.push((check_name, format!("match any::<{path}>() {{ {arms}}}")));
                }
            }
            _ => return checks,
        }
        let impls = impls.iter().filter(|(owner, _)| *owner == Some(source));
        for item in impls.flat_map(|(_, block)| &block.items) {
            match item {
                ImplItem::Fn(item) if is_exported(&item.vis, &item.attrs) => {
                    checks.extend(call_check(member(&item.sig.ident), &item.sig));
                }
                ImplItem::Const(item) if is_exported(&item.vis, &item.attrs) => {
                    checks.push((member(&item.ident), format!("let _ = {};", member(&item.ident))));
                }
                _ => {}
            }
        }
        checks
    }

    /// Returns the path of the type that the `impl` block `block` in `module` belongs to. Among types of the
    /// same name, it picks the one whose path shares the longest prefix with `module`.
    fn owner(&self, module: &str, block: &ItemImpl) -> Option<&str> {
        let Type::Path(self_type) = &*block.self_ty else { return None };
        let ending = format!("::{}", self_type.path.segments.last()?.ident);
        let shared =
            |path: &str| path.split("::").zip(module.split("::")).take_while(|(a, b)| a == b).count();
        let named = self.paths.iter().filter(|path| path.ends_with(&ending));
        named.map(String::as_str).max_by_key(|path| shared(path)).filter(|path| shared(path) > 0)
    }
}

/// Returns a name and a line of Rust that calls the function `path`, to check that it still compiles. Returns
/// `None` for a generic function, because the compiler could not infer its type parameters.
fn call_check(path: String, signature: &Signature) -> Option<(String, String)> {
    let has_impl_argument = signature.inputs.to_token_stream().to_string().contains("impl ");
    let code = format!("let _result = {path}({});", "any(), ".repeat(signature.inputs.len()));
    (!is_generic(&signature.generics) && !has_impl_argument).then_some((path, code))
}

fn is_generic(generics: &Generics) -> bool {
    generics.params.len() > generics.lifetimes().count()
}

fn is_exported(visibility: &Visibility, attributes: &[Attribute]) -> bool {
    matches!(visibility, Visibility::Public(_)) && !is_conditional(attributes)
}

/// Returns whether a type with these attributes promises not to gain fields or variants.
fn is_exhaustive(attributes: &[Attribute]) -> bool {
    !attributes.iter().any(|attribute| attribute.path().is_ident("non_exhaustive"))
}

/// Returns whether an item with these attributes may be missing from a normal build. All features but
/// `shuttle` count as enabled.
fn is_conditional(attributes: &[Attribute]) -> bool {
    let mut conditions = attributes.iter().filter(|attribute| attribute.path().is_ident("cfg"));
    conditions.any(|condition| {
        let text = condition.to_token_stream().to_string();
        !text.contains("feature") || text.contains("not (") || text.contains("shuttle")
    })
}
