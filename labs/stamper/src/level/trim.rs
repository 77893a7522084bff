//! Removes items, imports and module declarations from source files, for student trees in which students
//! design the internals themselves.

use std::ops::Range;

use anyhow::Result;
use course::edit::{self, Edit};
use syn::spanned::Spanned;

use super::items::{Item, Kind, Share};
use super::names::Names;

/// Deletes the items (functions, types, fields and so on) that students do not receive from the source file
/// `text`, and returns the new source. `file_items` lists the file's items, each with `true` if it stays.
///
/// If the student designs this file from scratch, the remaining functions lose their bodies. The callback
/// `body` maps the path of such a function to its placeholder body.
pub fn remove_items(
    text: &str,
    file_items: &[(&Item, bool)],
    body: &dyn Fn(&str) -> String,
) -> Result<String> {
    let mut changes: Vec<(Range<usize>, Change)> = Vec::new();
    let parsed = syn::parse_file(text)?;
    let is_kept =
        |range: &Range<usize>| file_items.iter().any(|(item, is_kept)| *is_kept && item.range == *range);
    for item in &parsed.items {
        let range = item.span().byte_range();
        match item {
            syn::Item::Impl(block) if block.trait_.is_none() => {
                let members: Vec<_> = block.items.iter().map(|member| member.span().byte_range()).collect();
                if members.iter().any(&is_kept) {
                    changes.extend(
                        members.into_iter().filter(|member| !is_kept(member)).map(|m| (m, Change::Remove)),
                    );
                } else {
                    changes.push((range, Change::Remove));
                }
            }
            syn::Item::Use(_) | syn::Item::ExternCrate(_) => {}
            syn::Item::Mod(module) if module.content.is_none() => {}
            _ if !is_kept(&range) => changes.push((range, Change::Remove)),
            syn::Item::Struct(structure) => changes.extend(remove_fields(text, structure, file_items)),
            _ => {}
        }
    }
    let student_items = file_items.iter().filter(|(item, is_kept)| *is_kept && item.share == Share::Whole);
    for (path, range) in student_items.flat_map(|(item, _)| &item.functions) {
        changes.push((range.clone(), Change::Replace(edit::block(text, range, &body(path)))));
    }
    // Apply the changes from the end, so that the remaining byte ranges stay valid.
    changes.sort_by_key(|(range, _)| std::cmp::Reverse(range.start));
    let mut text = text.to_owned();
    for (range, change) in changes {
        let edit = match change {
            Change::Remove => Edit::removal(&text, with_comment(&text, range)),
            Change::Replace(replacement) => Edit { range, text: replacement },
        };
        text = edit::apply(&text, &[edit])?;
    }
    Ok(text)
}

enum Change {
    Remove,
    Replace(String),
}

/// Returns the text edits for a struct that stays in the student tree but loses some of its fields. The edits
/// also shorten its doc comment to the first paragraph, because later paragraphs describe the reference
/// implementation.
fn remove_fields(
    text: &str,
    item: &syn::ItemStruct,
    file_items: &[(&Item, bool)],
) -> Vec<(Range<usize>, Change)> {
    let syn::Fields::Named(named) = &item.fields else { return Vec::new() };
    let owner = item.ident.to_string();
    let fields = || file_items.iter().filter(|(field, _)| field.kind == Kind::Field && field.owner == owner);
    if fields().all(|(_, is_kept)| *is_kept) {
        return Vec::new();
    }
    let kept: Vec<_> = fields()
        .filter(|(_, is_kept)| *is_kept)
        .map(|(field, _)| format!("    {},\n", &text[field.range.clone()]))
        .collect();
    let body = if kept.is_empty() { String::new() } else { format!("\n{}", kept.concat()) };
    let mut changes =
        vec![(named.brace_token.span.join().byte_range(), Change::Replace(format!("{{{body}}}")))];
    let docs: Vec<_> = item.attrs.iter().filter(|attribute| attribute.path().is_ident("doc")).collect();
    let is_blank = |attribute: &&syn::Attribute| {
        text[attribute.span().byte_range()].trim_start_matches('/').trim().is_empty()
    };
    if let Some(end) = docs.iter().position(is_blank) {
        let (first, last) = (docs[end].span().byte_range(), docs[docs.len() - 1].span().byte_range());
        changes.push((first.start..last.end + 1, Change::Replace(String::new())));
    }
    changes
}

/// Extends `range` to include the `//` comment lines directly above it.
fn with_comment(text: &str, range: Range<usize>) -> Range<usize> {
    let mut start = range.start;
    loop {
        let line = text[..start].rfind('\n').map_or(0, |at| at + 1);
        let Some(previous_line) =
            line.checked_sub(1).map(|end| text[..end].rfind('\n').map_or(0, |at| at + 1))
        else {
            break;
        };
        let comment = text[previous_line..line].trim();
        if !comment.starts_with("//") || comment.starts_with("///") || comment.starts_with("//!") {
            break;
        }
        start = previous_line + (text[previous_line..].len() - text[previous_line..].trim_start().len());
    }
    start..range.end
}

/// A name that a file imports.
pub struct Import<'a> {
    /// The local name in the importing file; `_` for an anonymous import.
    pub alias: &'a str,
    /// The item's name in the module that it is imported from.
    pub name: &'a str,
    /// The path segment just before the imported name, such as `b` in `use a::b::C`. Empty if there is none.
    pub parent_segment: &'a str,
    /// Whether the item is imported from the same crate.
    pub is_same_crate: bool,
    /// Whether the import is a re-export.
    pub public: bool,
}

/// Returns `text` without the imports for which `keep` returns false. `keep` also receives the names that the
/// rest of the file uses.
pub fn filter_imports(text: &str, keep: &dyn Fn(&Import<'_>, &Names) -> bool) -> Result<String> {
    let parsed = syn::parse_file(text)?;
    let names = Names::of(text);
    let mut text = text.to_owned();
    for item in parsed.items.iter().rev() {
        let syn::Item::Use(import) = item else { continue };
        let is_same_crate = match &import.tree {
            syn::UseTree::Path(path) => {
                let declares =
                    |item: &syn::Item| matches!(item, syn::Item::Mod(module) if module.ident == path.ident);
                ["crate", "self", "super"].iter().any(|word| path.ident == word)
                    || parsed.items.iter().any(declares)
            }
            _ => false,
        };
        let public = !matches!(import.vis, syn::Visibility::Inherited);
        let keep = |alias: &str, name: &str, from: &str| {
            keep(&Import { alias, name, parent_segment: from, is_same_crate, public }, &names)
        };
        let range = item.span().byte_range();
        let tree = import.tree.span().byte_range();
        let edit = match filter_use_tree(&import.tree, "", &keep) {
            None => Edit::removal(&text, range),
            Some(remaining) if without_whitespace(&remaining) == without_whitespace(&text[tree.clone()]) => {
                continue;
            }
            Some(remaining) => {
                let head = text[range.start..tree.start].to_owned();
                Edit { range, text: wrap_import(&format!("{head}{remaining};")) }
            }
        };
        text = edit::apply(&text, &[edit])?;
    }
    Ok(text)
}

/// Filters the imports in `tree`, a part of a `use` declaration. Returns the source text of those that
/// remain, or `None` if none does. `parent` is the path segment before `tree`.
///
/// An import remains if `keep` returns `true` for its local name, its original name and the path segment
/// before it.
fn filter_use_tree(
    tree: &syn::UseTree,
    parent: &str,
    keep: &dyn Fn(&str, &str, &str) -> bool,
) -> Option<String> {
    match tree {
        syn::UseTree::Path(path) => {
            let name = path.ident.to_string();
            let filtered = filter_use_tree(&path.tree, &name, keep)?;
            Some(if filtered == "self" { name } else { format!("{name}::{filtered}") })
        }
        syn::UseTree::Name(name) => {
            let name = name.ident.to_string();
            let imported = if name == "self" { parent } else { &name };
            keep(imported, imported, parent).then_some(name)
        }
        syn::UseTree::Rename(renamed) => {
            let (name, alias) = (renamed.ident.to_string(), renamed.rename.to_string());
            keep(&alias, &name, parent).then(|| format!("{name} as {alias}"))
        }
        syn::UseTree::Glob(_) => Some("*".into()),
        syn::UseTree::Group(group) => {
            let mut filtered: Vec<String> =
                group.items.iter().filter_map(|tree| filter_use_tree(tree, parent, keep)).collect();
            match filtered.len() {
                0 | 1 => filtered.pop(),
                _ => Some(format!("{{{}}}", filtered.join(", "))),
            }
        }
    }
}

fn without_whitespace(text: &str) -> String {
    // Ignore whitespace and trailing commas.
    text.split_whitespace().collect::<String>().replace(",}", "}")
}

/// Formats an import that ends in one braced list as rustfmt would.
fn wrap_import(import: &str) -> String {
    const WIDTH: usize = 110;
    let Some((head, list)) = import.split_once('{').filter(|_| import.len() > WIDTH) else {
        return import.into();
    };
    let mut lines = vec![String::from("   ")];
    for name in list.trim_end_matches("};").split(", ") {
        if lines.last().is_some_and(|line| line.len() + name.len() + 2 > WIDTH) {
            lines.push(String::from("   "));
        }
        if let Some(line) = lines.last_mut() {
            line.push_str(&format!(" {name},"));
        }
    }
    format!("{head}{{\n{}\n}};", lines.join("\n"))
}

/// Returns `text` without the declarations of the modules in `removed`.
pub fn remove_module_declarations(text: &str, removed: &[String]) -> Result<String> {
    let parsed = syn::parse_file(text)?;
    let mut text = text.to_owned();
    for item in parsed.items.iter().rev() {
        if let syn::Item::Mod(module) = item
            && module.content.is_none()
            && removed.contains(&module.ident.to_string())
        {
            text = edit::apply(&text, &[Edit::removal(&text, item.span().byte_range())])?;
        }
    }
    Ok(text)
}
