//! Finds the byte range of an item in the source text, given the item's path.
//!
//! A path is `crate::module::function`, `crate::module::Type::function` or `crate::module::Type.field`, where
//! the module is the one that contains the `impl` block. If a name is ambiguous because several traits define
//! it, write `crate::module::<Type as Trait>::name`.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use syn::spanned::Spanned;

/// The crates of a workspace, by the name that Rust code uses.
#[derive(Clone, Debug)]
pub struct Crates {
    root: PathBuf,
    /// Maps each crate's name to the folder that holds its `lib.rs`, relative to the root.
    folders: BTreeMap<String, PathBuf>,
}

/// The text of a source file, and its parsed items.
type Parsed = (String, Rc<[syn::Item]>);

thread_local! {
    /// Cache of parsed files, most of which are looked up repeatedly. It is thread-local because syn's syntax
    /// trees cannot be shared between threads.
    static PARSED: RefCell<BTreeMap<PathBuf, Parsed>> = RefCell::default();
}

/// The location of an item in the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The source file that defines the item, relative to the repository's top folder.
    pub file: PathBuf,
    /// The byte range of the whole item, including its doc comment and attributes.
    pub item: Range<usize>,
    /// The byte range of the body, including its braces, if the item is a function that has one.
    pub body: Option<Range<usize>>,
    /// The trait that the item implements, if any. The item then needs no doc comment, because the trait's
    /// documentation specifies it.
    pub of_trait: Option<String>,
    /// If the body cannot be replaced with `todo!()`, as in a `const fn`: the reason, and how to fix it.
    pub refusal: Option<&'static str>,
}

impl Crates {
    /// Finds the crates of the workspace at `root`.
    pub fn find(root: &Path) -> Result<Crates> {
        Ok(Crates { root: root.into(), folders: crate_folders(&|file| read_toml(&root.join(file)))? })
    }

    /// Returns only the crates `names`.
    pub fn only(&self, names: &BTreeSet<&str>) -> Crates {
        let mut crates = self.clone();
        crates.folders.retain(|name, _| names.contains(name.as_str()));
        crates
    }

    /// Returns the module path of `file`, such as `raft::log`, if it is in the source folder of a crate.
    pub fn module_of(&self, file: &Path) -> Option<String> {
        let (name, folder) = self.folders.iter().find(|(_, folder)| file.starts_with(folder))?;
        let relative = file.strip_prefix(folder).ok()?.with_extension("");
        let modules =
            relative.iter().filter_map(|part| part.to_str()).filter(|part| !["lib", "mod"].contains(part));
        Some([name.as_str()].into_iter().chain(modules).collect::<Vec<_>>().join("::"))
    }

    /// Returns the file and the line at which the body of the function `path` starts.
    ///
    /// # Errors
    /// The function cannot be found.
    pub fn line_of(&self, path: &str) -> Result<(PathBuf, usize)> {
        let Place { file, item, body, .. } = self.locate(path)?;
        let text = crate::read_text(self.root.join(&file))?;
        let before = text.get(..body.unwrap_or(item).start).unwrap_or_default();
        Ok((file, before.matches('\n').count() + 1))
    }

    /// Returns the source folder of the crate `name`, relative to the root, such as `raft/src`.
    pub fn folder(&self, name: &str) -> Option<&Path> {
        self.folders.get(name).map(PathBuf::as_path)
    }

    /// Returns the source folders of all crates.
    pub fn folders(&self) -> impl Iterator<Item = &Path> {
        self.folders.values().map(PathBuf::as_path)
    }

    /// Finds an item by its path.
    pub fn locate(&self, path: &str) -> Result<Place> {
        self.search(path).with_context(|| format!("`{path}`"))
    }

    /// Returns the body of the function at `path`.
    pub fn body(&self, path: &str) -> Result<String> {
        let place = self.locate(path)?;
        let text = crate::read_text(self.root.join(&place.file))?;
        Ok(text[place.body.with_context(|| format!("`{path}` is not a function with a body"))?].to_owned())
    }

    fn search(&self, path: &str) -> Result<Place> {
        let segments = split_item_path(path)?;
        let folder = self.folders.get(&segments[0]).with_context(|| {
            let known: Vec<_> = self.folders.keys().map(String::as_str).collect();
            format!("no crate of the workspace is called `{}` (there are {})", segments[0], known.join(", "))
        })?;
        let mut file = folder.join("lib.rs");
        let mut module_folder = folder.clone();
        let mut items = self.parse(&file)?;
        let mut rest = &segments[1..];
        while let [module, tail @ ..] = rest {
            let Some(found) = items.iter().find_map(|item| match item {
                syn::Item::Mod(m) if m.ident == module => Some(m.clone()),
                _ => None,
            }) else {
                break;
            };
            if tail.is_empty() {
                let item = found.span().byte_range();
                return Ok(Place {
                    file,
                    item,
                    body: None,
                    of_trait: None,
                    refusal: Some("the path names a module, not a function"),
                });
            }
            rest = tail;
            module_folder.push(module);
            items = match found.content {
                Some((_, items)) => items.into(),
                None => {
                    file = [module_folder.with_extension("rs"), module_folder.join("mod.rs")]
                        .into_iter()
                        .find(|f| self.root.join(f).exists())
                        .with_context(|| {
                            format!(
                                "module `{module}` has no file: cannot find its `.rs` file or its `mod.rs`"
                            )
                        })?;
                    self.parse(&file)?
                }
            };
        }
        let mut found = Vec::new();
        for item in items.iter() {
            collect_matches(item, rest, &file, &mut found);
        }
        match found.len() {
            1 => Ok(found.remove(0)),
            0 => bail!(
                "the file {} has no such item (function, type or field): correct the item's Rust path, or \
                 remove it from the .toml file that lists it if the item was deleted",
                file.display()
            ),
            n => bail!(
                "the Rust path is ambiguous, because the file {} has {n} items of this name: write \
                 `<Type as Trait>::name` to select one",
                file.display()
            ),
        }
    }

    fn parse(&self, file: &Path) -> Result<Rc<[syn::Item]>> {
        let path = self.root.join(file);
        let text =
            std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", file.display()))?;
        let cached = PARSED.with_borrow(|parsed| {
            parsed.get(&path).filter(|(cached, _)| *cached == text).map(|(_, items)| items.clone())
        });
        if let Some(items) = cached {
            return Ok(items);
        }
        let parsed = syn::parse_file(&text).with_context(|| format!("cannot parse {}", file.display()))?;
        let items: Rc<[syn::Item]> = parsed.items.into();
        PARSED.with_borrow_mut(|parsed| parsed.insert(path, (text, items.clone())));
        Ok(items)
    }
}

/// Returns whether `file` has the extension of Rust source.
pub fn is_rust(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "rs")
}

/// Returns the folder that holds the submodules of the module in `file`.
pub fn submodule_folder(file: &Path) -> PathBuf {
    let owns_folder = file.ends_with("lib.rs") || file.ends_with("mod.rs");
    if owns_folder { file.parent().unwrap_or(file).to_owned() } else { file.with_extension("") }
}

/// Returns the source folder of each crate of a workspace, by crate name. `read` parses a manifest of the
/// workspace.
pub fn crate_folders(read: &dyn Fn(&Path) -> Result<toml::Table>) -> Result<BTreeMap<String, PathBuf>> {
    let manifest = read(Path::new("Cargo.toml"))?;
    let members = manifest
        .get("workspace")
        .and_then(|w| w.get("members"))
        .and_then(|m| m.as_array())
        .context("Cargo.toml has no workspace members")?;
    let mut folders = BTreeMap::new();
    for member in members.iter().filter_map(|m| m.as_str()) {
        let package = read(&Path::new(member).join("Cargo.toml"))?;
        let name = |table: &str| package.get(table)?.get("name")?.as_str();
        let name = name("lib").or(name("package")).context("a Cargo.toml has no package name")?;
        folders.insert(name.replace('-', "_"), Path::new(member).join("src"));
    }
    Ok(folders)
}

fn read_toml(file: &Path) -> Result<toml::Table> {
    let text = std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
    text.parse().with_context(|| format!("in {}", file.display()))
}

/// Splits an item path into its segments at each `::`, except inside `<…>`.
fn split_item_path(path: &str) -> Result<Vec<String>> {
    let mut segments = vec![String::new()];
    let mut depth = 0;
    let mut chars = path.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '<' => depth += 1,
            '>' => depth -= 1,
            ':' if depth == 0 => {
                ensure!(chars.next() == Some(':'), "separate the segments of an item path with `::`");
                segments.push(String::new());
                continue;
            }
            _ => {}
        }
        segments.last_mut().expect("never empty").push(c);
    }
    let is_valid = segments.len() >= 2 && segments.iter().all(|s| !s.is_empty()) && depth == 0;
    ensure!(is_valid, "not an item path: write crate::module::function or crate::module::Type::function");
    Ok(segments)
}

/// Adds to `found` the locations in `item` that match `names`, which is one item name, or a type and a
/// member.
fn collect_matches(item: &syn::Item, names: &[String], file: &Path, found: &mut Vec<Place>) {
    match (item, names) {
        (syn::Item::Fn(function), [name]) if function.sig.ident == name => {
            let body = function.block.span().byte_range();
            found.push(place(file, item.span().byte_range(), Some(body), why_not_a_hole(&function.sig)));
        }
        (syn::Item::Impl(block), [owner, name]) if is_impl_of(block, owner) => {
            for member in &block.items {
                match member {
                    syn::ImplItem::Fn(function) if function.sig.ident == name => {
                        let (item, body) = (member.span().byte_range(), function.block.span().byte_range());
                        let trait_path =
                            block.trait_.as_ref().and_then(|(trait_path, _)| trait_path.segments.last());
                        let of_trait = trait_path.map(|trait_path| trait_path.ident.to_string());
                        found.push(Place {
                            of_trait,
                            ..place(file, item, Some(body), why_not_a_hole(&function.sig))
                        });
                    }
                    syn::ImplItem::Const(constant) if constant.ident == name => {
                        found.push(place(file, member.span().byte_range(), None, Some(NOT_A_FUNCTION)));
                    }
                    _ => {}
                }
            }
        }
        (syn::Item::Trait(definition), [owner, name]) if definition.ident == owner => {
            for member in &definition.items {
                let syn::TraitItem::Fn(function) = member else { continue };
                if function.sig.ident == name {
                    let body = function.default.as_ref().map(|block| block.span().byte_range());
                    found.push(place(file, member.span().byte_range(), body, why_not_a_hole(&function.sig)));
                }
            }
        }
        (syn::Item::Struct(structure), [name]) if name.contains('.') => {
            let is_named = |field: &&syn::Field| {
                field.ident.as_ref().is_some_and(|ident| format!("{}.{ident}", structure.ident) == *name)
            };
            let fields = structure.fields.iter().filter(is_named);
            found.extend(
                fields.map(|field| place(file, field.span().byte_range(), None, Some(NOT_A_FUNCTION))),
            );
        }
        (other, [name]) if item_name(other).is_some_and(|ident| ident == name) => {
            found.push(place(file, other.span().byte_range(), None, Some(NOT_A_FUNCTION)));
        }
        _ => {}
    }
}

const NOT_A_FUNCTION: &str = "the item is not a function";

fn place(
    file: &Path,
    item: Range<usize>,
    body: Option<Range<usize>>,
    refusal: Option<&'static str>,
) -> Place {
    let refusal = refusal.or(body.is_none().then_some("the function has no body"));
    Place { file: file.into(), item, body, of_trait: None, refusal }
}

fn item_name(item: &syn::Item) -> Option<&syn::Ident> {
    match item {
        syn::Item::Struct(i) => Some(&i.ident),
        syn::Item::Enum(i) => Some(&i.ident),
        syn::Item::Trait(i) => Some(&i.ident),
        syn::Item::Type(i) => Some(&i.ident),
        syn::Item::Const(i) => Some(&i.ident),
        syn::Item::Static(i) => Some(&i.ident),
        _ => None,
    }
}

/// Returns whether the `impl` block belongs to `owner`, which is `Type` or `<Type as Trait>`.
fn is_impl_of(block: &syn::ItemImpl, owner: &str) -> bool {
    let last = |path: &syn::Path| path.segments.last().map(|s| s.ident.to_string()).unwrap_or_default();
    let syn::Type::Path(self_type) = &*block.self_ty else { return false };
    match owner.strip_prefix('<').and_then(|o| o.strip_suffix('>')) {
        None => last(&self_type.path) == owner,
        Some(pair) => match (pair.split_once(" as "), &block.trait_) {
            (Some((name, wanted)), Some((implemented, _))) => {
                last(&self_type.path) == name.trim() && last(implemented) == wanted.trim()
            }
            _ => false,
        },
    }
}

/// Returns the reason why a function with this signature cannot have the body `todo!()` without an error or a
/// warning, or `None` if it can.
fn why_not_a_hole(signature: &syn::Signature) -> Option<&'static str> {
    if signature.constness.is_some() {
        return Some(
            "the function is a `const fn`, which callers may need at compile time, so its body cannot \
             become `todo!()`: drop the `const`, or choose another function",
        );
    }
    struct Opaque(bool);
    impl<'ast> syn::visit::Visit<'ast> for Opaque {
        fn visit_type_impl_trait(&mut self, _: &'ast syn::TypeImplTrait) {
            self.0 = true;
        }
    }
    let mut opaque = Opaque(false);
    syn::visit::Visit::visit_return_type(&mut opaque, &signature.output);
    opaque.0.then_some(
        "the function returns `impl Trait`, and the compiler cannot infer that type from a body of \
         `todo!()`: return a named type or a `Vec`, or choose another function",
    )
}
