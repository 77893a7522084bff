//! Parses the modules of a crate, and resolves the paths in their code to the files that define the items.

use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::{Spacing, TokenStream, TokenTree};
use quote::ToTokens;
use syn::parse::{ParseStream, Parser};
use syn::visit::{self, Visit};
use syn::{Attribute, Ident, Item, UseTree, Visibility};

/// The modules of one crate. A module is identified by its index, and the root is the first.
pub struct Crate(Vec<Module>);

/// A use of an item that another file defines.
pub struct Use<'a> {
    /// The location of the use in the module tree, as a list of files. It starts with the crate root, and
    /// ends with the file that uses the item.
    pub from: Vec<&'a str>,
    /// The chain of module files from the crate root down to the file that defines the imported item. An
    /// example is `src/lib.rs`, `src/a/mod.rs`, `src/a/b.rs`.
    pub to: Vec<&'a str>,
    /// The number of the source line that refers to the item, in the file that uses it.
    pub line: usize,
    /// The name of the function, type or other Rust item that the code refers to.
    pub item: String,
}

type Path = Vec<String>;

#[derive(Default)]
struct Module {
    /// The file that contains the module. An inline module shares it with its parent.
    file: String,
    parent: Option<usize>,
    children: BTreeMap<String, usize>,
    items: BTreeSet<String>,
    /// The imported names with their paths. The name of a glob import is `*`.
    imports: Vec<(String, Path)>,
    /// The paths in the code, each with its line and whether it is a re-export.
    paths: Vec<(Path, usize, bool)>,
    /// The names of local variables. They may hide an item of the same name.
    locals: BTreeSet<String>,
    /// The paths of the types for which the module has `impl` blocks.
    impl_types: Vec<Path>,
}

/// The module or item to which a Rust path, such as `crate::a::B`, resolves.
enum Target {
    Module(usize),
    Item(usize, String),
}

/// The name lookups that are in progress, each as a module and a name. Glob imports can be cyclic, so a
/// lookup that is already in this list is not started again.
type Lookups = Vec<(usize, String)>;

impl Crate {
    /// Parses the crate whose root is the file `root`. `read` returns the text of a file.
    pub fn load<'a>(root: &str, read: &dyn Fn(&str) -> Option<&'a str>) -> Crate {
        let mut krate = Crate(Vec::new());
        krate.add_file(None, root, folder_of(root), read);
        krate
    }

    /// Returns every place where a file refers to an item that another file defines. Two cases are left out:
    /// a parent module's re-export of a child's item, and a child's use of its parent's items if the child
    /// has an `impl` block for one of the parent's types.
    pub fn uses(&self) -> Vec<Use<'_>> {
        let mut uses = Vec::new();
        for (id, module) in self.0.iter().enumerate() {
            let resolve = |path: &Path| self.resolve(id, path, false, &mut Lookups::new());
            let extends = |owner: usize| {
                let mut types = module.impl_types.iter().filter_map(resolve);
                types.any(|target| matches!(target, Target::Item(defined_in, _) if defined_in == owner))
            };
            for (path, line, is_reexport) in &module.paths {
                if matches!(&path[..], [name] if module.locals.contains(name)) {
                    continue;
                }
                let Some(Target::Item(owner, item)) = resolve(path) else { continue };
                let (from, to) = (self.files_to(id), self.files_to(owner));
                let is_exempt = from == to
                    || *is_reexport && to.starts_with(&from)
                    || from.starts_with(&to) && extends(owner);
                uses.extend((!is_exempt).then_some(Use { from, to, line: *line, item }));
            }
        }
        uses
    }

    /// Returns the files from the crate root down to the one that contains the module `id`.
    fn files_to(&self, id: usize) -> Vec<&str> {
        let mut files = self.0[id].parent.map_or_else(Vec::new, |parent| self.files_to(parent));
        files.push(&self.0[id].file);
        files.dedup();
        files
    }

    /// Resolves the Rust path `path`, as written in the module `id`, to a module or item. Returns `None` if
    /// it names a local variable or an item of another crate. `is_prefix` means that more segments follow
    /// `path`. `lookups` holds the lookups in progress, to stop at cyclic glob imports.
    fn resolve(&self, id: usize, path: &[String], is_prefix: bool, lookups: &mut Lookups) -> Option<Target> {
        let mut at = id;
        for (n, name) in path.iter().enumerate() {
            let target = match name.as_str() {
                "crate" => Target::Module(0),
                "self" => Target::Module(at),
                "super" => Target::Module(self.0[at].parent?),
                _ => match self.look_up(at, name, is_prefix || n + 1 < path.len(), lookups) {
                    Some(target) => target,
                    None if n == 0 => return None,
                    // The module imports the item from another crate, or else a macro defines it.
                    None if self.0[at].imports.iter().any(|(import, _)| import == name) => return None,
                    None => Target::Item(at, name.clone()),
                },
            };
            match target {
                Target::Module(module) => at = module,
                item => return Some(item),
            }
        }
        Some(Target::Module(at))
    }

    /// Resolves `name` in the module `id`. If a function and a module share the name, the module is chosen
    /// when `is_prefix` is set, which means that more path segments follow.
    fn look_up(&self, id: usize, name: &str, is_prefix: bool, lookups: &mut Lookups) -> Option<Target> {
        if lookups.contains(&(id, name.to_owned())) {
            return None;
        }
        lookups.push((id, name.to_owned()));
        let module = &self.0[id];
        let mut found = Vec::from_iter(module.children.get(name).copied().map(Target::Module));
        found.extend(module.items.contains(name).then(|| Target::Item(id, name.to_owned())));
        let imports = |name| module.imports.iter().filter(move |(import, _)| import == name);
        found.extend(imports(name).filter_map(|(_, path)| self.resolve(id, path, is_prefix, lookups)));
        if found.is_empty() && imports(name).next().is_none() {
            found.extend(imports("*").find_map(|(_, path)| match self.resolve(id, path, true, lookups)? {
                Target::Module(other) => self.look_up(other, name, is_prefix, lookups),
                Target::Item(..) => None,
            }));
        }
        lookups.pop();
        found.into_iter().min_by_key(|target| matches!(target, Target::Module(_)) != is_prefix)
    }

    /// Parses `file`, adds its module to the crate as a child of `parent`, and returns the module's index.
    /// The files of its submodules are in `folder`, and `read` returns the text of a file.
    fn add_file<'a>(
        &mut self,
        parent: Option<usize>,
        file: &str,
        folder: &str,
        read: &dyn Fn(&str) -> Option<&'a str>,
    ) -> usize {
        let text = read(file).unwrap_or_else(|| panic!("cannot read {file}"));
        let syntax = syn::parse_file(text).unwrap_or_else(|error| panic!("cannot parse {file}: {error}"));
        let items = if is_test_only(&syntax.attrs) { &[] } else { &syntax.items[..] };
        self.add_module(Module { file: file.to_owned(), parent, ..Module::default() }, items, folder, read)
    }

    fn add_module<'a>(
        &mut self,
        mut module: Module,
        items: &[Item],
        folder: &str,
        read: &dyn Fn(&str) -> Option<&'a str>,
    ) -> usize {
        for item in items {
            module.items.extend(defined_name(item).map(Ident::to_string));
            module.visit_item(item);
        }
        let (id, file) = (self.0.len(), module.file.clone());
        self.0.push(module);
        for item in items {
            let Item::Mod(child) = item else { continue };
            if is_test_only(&child.attrs) {
                continue;
            }
            let child_folder = format!("{folder}/{}", child.ident);
            let child_id = if let Some((_, items)) = &child.content {
                let inline = Module { file: file.clone(), parent: Some(id), ..Module::default() };
                self.add_module(inline, items, &child_folder, read)
            } else if let Some(path) = path_attribute(&child.attrs, &file) {
                self.add_file(Some(id), &path, folder_of(&path), read)
            } else {
                let flat = Some(format!("{child_folder}.rs")).filter(|flat| read(flat).is_some());
                self.add_file(
                    Some(id),
                    &flat.unwrap_or(format!("{child_folder}/mod.rs")),
                    &child_folder,
                    read,
                )
            };
            self.0[id].children.insert(child.ident.to_string(), child_id);
        }
        id
    }
}

impl Module {
    /// Returns each name that the `use` tree `tree` imports, with its full path and its line number. `prefix`
    /// holds the path segments that precede `tree`.
    fn flatten(prefix: &[String], tree: &UseTree) -> Vec<(String, Path, usize)> {
        let extend_prefix = |ident: &Ident| match ident == "self" && !prefix.is_empty() {
            true => prefix.to_vec(),
            false => [prefix, &[ident.to_string()]].concat(),
        };
        match tree {
            UseTree::Path(path) => Module::flatten(&extend_prefix(&path.ident), &path.tree),
            UseTree::Group(group) => {
                group.items.iter().flat_map(|tree| Module::flatten(prefix, tree)).collect()
            }
            UseTree::Glob(_) => vec![("*".to_owned(), prefix.to_vec(), 0)],
            UseTree::Rename(to) => vec![(to.rename.to_string(), extend_prefix(&to.ident), line(&to.ident))],
            UseTree::Name(name) => {
                let path = extend_prefix(&name.ident);
                vec![(path[path.len() - 1].clone(), path, line(&name.ident))]
            }
        }
    }

    /// Records everything that looks like a Rust path in `tokens`, the arguments of a macro call. It scans
    /// tokens because such arguments need not be valid Rust.
    fn scan(&mut self, tokens: TokenStream) {
        let tokens: Vec<TokenTree> = tokens.into_iter().collect();
        let is_punct =
            |token: &TokenTree, sign| matches!(token, TokenTree::Punct(punct) if punct.as_char() == sign);
        let is_colon = |token: &TokenTree| matches!(token, TokenTree::Punct(p) if p.as_char() == ':' && p.spacing() == Spacing::Alone);
        for (n, token) in tokens.iter().enumerate() {
            let mut path = match (&tokens[..n], token) {
                (_, TokenTree::Group(group)) => {
                    self.scan(group.stream());
                    continue;
                }
                ([.., first, second], _) if is_punct(first, ':') && is_punct(second, ':') => continue,
                ([.., dot], _) if is_punct(dot, '.') && !(n > 1 && is_punct(&tokens[n - 2], '.')) => continue,
                (_, TokenTree::Ident(_)) if !tokens.get(n + 1).is_some_and(is_colon) => {
                    vec![token.to_string()]
                }
                _ => continue,
            };
            let mut rest = &tokens[n + 1..];
            while let [first, second, TokenTree::Ident(name), tail @ ..] = rest
                && is_punct(first, ':')
                && is_punct(second, ':')
            {
                path.push(name.to_string());
                rest = tail;
            }
            self.paths.push((path, token.span().start().line, false));
        }
    }
}

impl<'ast> Visit<'ast> for Module {
    fn visit_item(&mut self, item: &'ast Item) {
        if !is_test_only(&attributes(item)) && !matches!(item, Item::Mod(_)) {
            visit::visit_item(self, item);
        }
    }

    fn visit_impl_item(&mut self, item: &'ast syn::ImplItem) {
        if !is_test_only(&attributes(item)) {
            visit::visit_impl_item(self, item);
        }
    }

    fn visit_stmt(&mut self, statement: &'ast syn::Stmt) {
        let attributes: &[Attribute] = match statement {
            syn::Stmt::Local(local) => &local.attrs,
            syn::Stmt::Macro(call) => &call.attrs,
            syn::Stmt::Item(_) | syn::Stmt::Expr(..) => &[],
        };
        if !is_test_only(attributes) {
            visit::visit_stmt(self, statement);
        }
    }

    fn visit_item_use(&mut self, item: &'ast syn::ItemUse) {
        let is_reexport = !matches!(item.vis, Visibility::Inherited);
        // A leading `::` names another crate, even if a local module has the same name.
        let prefix = Vec::from_iter(item.leading_colon.map(|_| "::".to_owned()));
        for (name, path, line) in Module::flatten(&prefix, &item.tree) {
            if name != "*" {
                self.paths.push((path.clone(), line, is_reexport));
            }
            self.imports.push((name, path));
        }
    }

    fn visit_item_impl(&mut self, block: &'ast syn::ItemImpl) {
        if let syn::Type::Path(self_type) = &*block.self_ty {
            self.impl_types.push(names(&self_type.path));
        }
        visit::visit_item_impl(self, block);
    }

    fn visit_pat_ident(&mut self, pattern: &'ast syn::PatIdent) {
        self.locals.insert(pattern.ident.to_string());
        visit::visit_pat_ident(self, pattern);
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        if let (None, Some(first)) = (path.leading_colon, path.segments.first()) {
            self.paths.push((names(path), line(&first.ident), false));
        }
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &'ast syn::Macro) {
        self.visit_path(&call.path);
        self.scan(call.tokens.clone());
    }

    fn visit_attribute(&mut self, _: &'ast Attribute) {}
}

fn names(path: &syn::Path) -> Path {
    path.segments.iter().map(|segment| segment.ident.to_string()).collect()
}

fn line(ident: &Ident) -> usize {
    ident.span().start().line
}

fn folder_of(file: &str) -> &str {
    file.rsplit_once('/').map_or("", |(folder, _)| folder)
}

fn defined_name(item: &Item) -> Option<&Ident> {
    match item {
        Item::Const(item) => Some(&item.ident),
        Item::Enum(item) => Some(&item.ident),
        Item::Fn(item) => Some(&item.sig.ident),
        Item::Macro(item) => item.ident.as_ref(),
        Item::Static(item) => Some(&item.ident),
        Item::Struct(item) => Some(&item.ident),
        Item::Trait(item) => Some(&item.ident),
        Item::Type(item) => Some(&item.ident),
        _ => None,
    }
}

/// Returns the attributes that precede any kind of syntax node.
fn attributes(node: &impl ToTokens) -> Vec<Attribute> {
    let leading =
        |input: ParseStream<'_>| Ok((Attribute::parse_outer(input)?, input.parse::<TokenStream>()?).0);
    leading.parse2(node.to_token_stream()).unwrap_or_default()
}

/// Returns whether one of `attributes` starts with `text`, ignoring spaces.
fn has_attribute(attributes: &[Attribute], text: &str) -> bool {
    attributes
        .iter()
        .any(|attribute| attribute.meta.to_token_stream().to_string().replace(' ', "").starts_with(text))
}

fn is_test_only(attributes: &[Attribute]) -> bool {
    has_attribute(attributes, "cfg(test)") || has_attribute(attributes, "cfg(all(test,")
}

/// Returns the file that a `#[path]` attribute in `file` names.
fn path_attribute(attributes: &[Attribute], file: &str) -> Option<String> {
    let attribute = attributes.iter().find(|attribute| attribute.path().is_ident("path"))?;
    let relative = attribute.meta.require_name_value().ok()?.value.to_token_stream().to_string();
    Some(crate::links::resolve(file, relative.trim_matches('"')).display().to_string())
}
