//! Decides which functions are mutated for each part: those that students write in it, and the helpers that
//! only those functions call. Files that the course provides complete are excluded, because a student cannot
//! change their code.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};
use course::syntax::is_rust;
use course::{edit, tree};
use proc_macro2::{Ident, TokenStream, TokenTree};
use stamper::Stamper;
use syn::visit::Visit;

/// A function in the source, with the names that its body mentions.
struct Function {
    file: String,
    path: String,
    name: String,
    /// Whether the function is a trait method. Its callers cannot be found by name.
    is_trait_method: bool,
    mentioned_names: BTreeSet<String>,
}

/// Selects the functions for mutation testing. Returns a map from each function's Rust path to the id of its
/// course part. A helper function is assigned to the earliest part in which students write one of its
/// callers.
pub fn owned(root: &Path, stamper: &Stamper) -> Result<BTreeMap<String, String>> {
    let functions = functions(root, stamper)?;
    let parts = &stamper.course().parts;
    let order = |part: &String| parts.iter().position(|candidate| candidate.id == *part);
    let holes =
        parts.iter().flat_map(|part| part.holes.iter().map(|hole| (hole.path.clone(), part.id.clone())));
    let mut owned: BTreeMap<String, String> = holes.collect();
    let files_with_holes: BTreeSet<&String> =
        functions.iter().filter(|f| owned.contains_key(&f.path)).map(|f| &f.file).collect();
    let is_given = |file: &String| parts.iter().any(|part| part.restore.contains(file));
    // Calls are matched by name alone, so a helper counts only if its name is unique.
    let is_unique = |name: &str| functions.iter().filter(|f| f.name == name).count() == 1;
    let mut callers: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for function in &functions {
        for name in function.mentioned_names.iter().filter(|name| **name != function.name) {
            callers.entry(name).or_default().push(&function.path);
        }
    }
    let is_student_helper = |f: &&Function| {
        !f.is_trait_method
            && files_with_holes.contains(&f.file)
            && !is_given(&f.file)
            && callers.contains_key(&*f.name)
    };
    let candidates: Vec<&Function> =
        functions.iter().filter(is_student_helper).filter(|f| is_unique(&f.name)).collect();
    loop {
        let mut newly_owned = BTreeMap::new();
        for function in candidates.iter().filter(|f| !owned.contains_key(&f.path)) {
            let parts: Option<Vec<&String>> =
                callers[&*function.name].iter().map(|path| owned.get(*path)).collect();
            if let Some(first) = parts.and_then(|parts| parts.into_iter().min_by_key(|part| order(part))) {
                newly_owned.insert(function.path.clone(), first.clone());
            }
        }
        if newly_owned.is_empty() {
            return Ok(owned);
        }
        owned.extend(newly_owned);
    }
}

/// Returns every function in the `src` folders of the repository, except for unit tests and the code in
/// `tests`, `labs` and `docs`.
fn functions(root: &Path, stamper: &Stamper) -> Result<Vec<Function>> {
    let (mut found, student_crates) = (Vec::new(), stamper.student_crates());
    for file in tree::names(root, &["tests/".into(), "labs/".into(), "docs/".into()])? {
        let is_source = file.components().any(|part| part.as_os_str() == "src");
        if !is_source || !is_rust(&file) {
            continue;
        }
        let text = edit::without_tests(&stamper.read(&file)?)?.0;
        let items = syn::parse_file(&text).with_context(|| file.display().to_string())?.items;
        let name = file.display().to_string();
        // In a crate in which students write nothing, the file's path takes the place of the module path.
        collect(&items, &name, student_crates.module_of(&file).as_ref().unwrap_or(&name), &mut found);
    }
    Ok(found)
}

fn collect(items: &[syn::Item], file: &str, module: &str, found: &mut Vec<Function>) {
    let mut add = |owner: &str, is_trait_method, name: &syn::Ident, body: &syn::Block| {
        let mut mentions = Names::default();
        mentions.visit_block(body);
        let path = format!("{module}::{owner}{name}");
        found.push(Function {
            file: file.into(),
            path,
            name: name.to_string(),
            is_trait_method,
            mentioned_names: mentions.0,
        });
    };
    for item in items {
        match item {
            syn::Item::Fn(function) => add("", false, &function.sig.ident, &function.block),
            syn::Item::Impl(block) => {
                let owner = match &*block.self_ty {
                    syn::Type::Path(self_type) => {
                        self_type.path.segments.last().map(|last| format!("{}::", last.ident))
                    }
                    _ => None,
                };
                for member in &block.items {
                    if let syn::ImplItem::Fn(function) = member {
                        let owner = owner.as_deref().unwrap_or_default();
                        add(owner, block.trait_.is_some(), &function.sig.ident, &function.block);
                    }
                }
            }
            syn::Item::Trait(definition) => {
                for member in &definition.items {
                    if let syn::TraitItem::Fn(function) = member
                        && let Some(body) = &function.default
                    {
                        add(&format!("{}::", definition.ident), true, &function.sig.ident, body);
                    }
                }
            }
            _ => {}
        }
    }
}

/// Collects every identifier in a piece of code, including macro arguments.
#[derive(Default)]
struct Names(BTreeSet<String>);

impl Names {
    fn add(&mut self, tokens: TokenStream) {
        for token in tokens {
            match token {
                TokenTree::Ident(name) => drop(self.0.insert(name.to_string())),
                TokenTree::Group(group) => self.add(group.stream()),
                TokenTree::Punct(_) | TokenTree::Literal(_) => {}
            }
        }
    }
}

impl<'ast> Visit<'ast> for Names {
    fn visit_ident(&mut self, name: &'ast Ident) {
        self.0.insert(name.to_string());
    }

    fn visit_macro(&mut self, call: &'ast syn::Macro) {
        self.add(call.tokens.clone());
    }
}
