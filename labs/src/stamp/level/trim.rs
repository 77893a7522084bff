//! Removes items, imports and module declarations from source files, for student trees in which students
//! design the internals themselves.

use std::ops::Range;

use anyhow::Result;
use syn::spanned::Spanned;

use super::items::{Item, Kind, Share};
use super::names::Names;
use crate::stamp::edit::{self, Edit};

/// Deletes the items (functions, types, fields and so on) that students do not receive from the source file
/// `text`, and returns the new source. `of_file` lists the file's items, each with `true` if it stays.
///
/// If the student designs this file from scratch, the remaining functions lose their bodies. The callback
/// `body` maps the path of such a function to its placeholder body.
pub fn remove_items(text: &str, of_file: &[(&Item, bool)], body: &dyn Fn(&str) -> String) -> Result<String> {
    let mut changes: Vec<(Range<usize>, Change)> = Vec::new();
    let parsed = syn::parse_file(text)?;
    let stays = |range: &Range<usize>| of_file.iter().any(|(item, stays)| *stays && item.range == *range);
    for item in &parsed.items {
        let range = item.span().byte_range();
        match item {
            syn::Item::Impl(block) if block.trait_.is_none() => {
                let members: Vec<_> = block.items.iter().map(|member| member.span().byte_range()).collect();
                if members.iter().any(&stays) {
                    changes.extend(
                        members.into_iter().filter(|member| !stays(member)).map(|m| (m, Change::Remove)),
                    );
                } else {
                    changes.push((range, Change::Remove));
                }
            }
            syn::Item::Use(_) | syn::Item::ExternCrate(_) => {}
            syn::Item::Mod(module) if module.content.is_none() => {}
            _ if !stays(&range) => changes.push((range, Change::Remove)),
            syn::Item::Struct(structure) => changes.extend(remove_fields(text, structure, of_file)),
            _ => {}
        }
    }
    let written = of_file.iter().filter(|(item, stays)| *stays && item.share == Share::Whole);
    for (path, range) in written.flat_map(|(item, _)| &item.functions) {
        changes.push((range.clone(), Change::Replace(edit::block(text, range, &body(path)))));
    }
    // Apply the changes from the end, so that the remaining byte ranges stay valid.
    changes.sort_by_key(|(range, _)| std::cmp::Reverse(range.start));
    let mut text = text.to_owned();
    for (range, change) in changes {
        let edit = match change {
            Change::Remove => Edit::removal(&text, with_comment(&text, range)),
            Change::Replace(by) => Edit { range, text: by },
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
    of_file: &[(&Item, bool)],
) -> Vec<(Range<usize>, Change)> {
    let syn::Fields::Named(named) = &item.fields else { return Vec::new() };
    let owner = item.ident.to_string();
    let all = || of_file.iter().filter(|(field, _)| field.kind == Kind::Field && field.owner == owner);
    if all().all(|(_, stays)| *stays) {
        return Vec::new();
    }
    let kept: Vec<_> = all()
        .filter(|(_, stays)| *stays)
        .map(|(field, _)| format!("    {},\n", &text[field.range.clone()]))
        .collect();
    let inside = if kept.is_empty() { String::new() } else { format!("\n{}", kept.concat()) };
    let mut changes =
        vec![(named.brace_token.span.join().byte_range(), Change::Replace(format!("{{{inside}}}")))];
    let docs: Vec<_> = item.attrs.iter().filter(|attribute| attribute.path().is_ident("doc")).collect();
    let line = |attribute: &&syn::Attribute| {
        text[attribute.span().byte_range()].trim_start_matches('/').trim().is_empty()
    };
    if let Some(end) = docs.iter().position(line) {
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
        let Some(above) = line.checked_sub(1).map(|end| text[..end].rfind('\n').map_or(0, |at| at + 1))
        else {
            break;
        };
        let comment = text[above..line].trim();
        if !comment.starts_with("//") || comment.starts_with("///") || comment.starts_with("//!") {
            break;
        }
        start = above + (text[above..].len() - text[above..].trim_start().len());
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
        let own = match &import.tree {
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
            keep(&Import { alias, name, parent_segment: from, is_same_crate: own, public }, &names)
        };
        let range = item.span().byte_range();
        let tree = import.tree.span().byte_range();
        let edit = match filter_use_tree(&import.tree, "", &keep) {
            None => Edit::removal(&text, range),
            Some(left) if without_whitespace(&left) == without_whitespace(&text[tree.clone()]) => continue,
            Some(left) => {
                let head = text[range.start..tree.start].to_owned();
                Edit { range, text: wrap_import(&format!("{head}{left};")) }
            }
        };
        text = edit::apply(&text, &[edit])?;
    }
    Ok(text)
}

/// Filters the imports in `tree`, a part of a `use` declaration. Returns the source text of those that
/// remain, or `None` if none does. `above` is the path segment before `tree`.
///
/// An import remains if `keep` returns `true` for its local name, its original name and the path segment
/// before it.
fn filter_use_tree(
    tree: &syn::UseTree,
    above: &str,
    keep: &dyn Fn(&str, &str, &str) -> bool,
) -> Option<String> {
    match tree {
        syn::UseTree::Path(path) => {
            let name = path.ident.to_string();
            let inside = filter_use_tree(&path.tree, &name, keep)?;
            Some(if inside == "self" { name } else { format!("{name}::{inside}") })
        }
        syn::UseTree::Name(name) => {
            let name = name.ident.to_string();
            let meant = if name == "self" { above } else { &name };
            keep(meant, meant, above).then_some(name)
        }
        syn::UseTree::Rename(renamed) => {
            let (name, alias) = (renamed.ident.to_string(), renamed.rename.to_string());
            keep(&alias, &name, above).then(|| format!("{name} as {alias}"))
        }
        syn::UseTree::Glob(_) => Some("*".into()),
        syn::UseTree::Group(group) => {
            let mut inside: Vec<String> =
                group.items.iter().filter_map(|tree| filter_use_tree(tree, above, keep)).collect();
            match inside.len() {
                0 | 1 => inside.pop(),
                _ => Some(format!("{{{}}}", inside.join(", "))),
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

/// Returns `text` without the declarations of the modules in `gone`.
pub fn remove_module_declarations(text: &str, gone: &[String]) -> Result<String> {
    let parsed = syn::parse_file(text)?;
    let mut text = text.to_owned();
    for item in parsed.items.iter().rev() {
        if let syn::Item::Mod(module) = item
            && module.content.is_none()
            && gone.contains(&module.ident.to_string())
        {
            text = edit::apply(&text, &[Edit::removal(&text, item.span().byte_range())])?;
        }
    }
    Ok(text)
}
