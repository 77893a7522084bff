//! Edits of source text by byte range.

use std::ops::Range;

use anyhow::{Result, ensure};
use syn::spanned::Spanned;

/// A replacement of one byte range in a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    /// The byte range to replace in the original text.
    pub range: Range<usize>,
    /// The replacement text.
    pub text: String,
}

impl Edit {
    /// Returns an edit that removes an item with its indentation, its line break and one adjacent blank line.
    /// The comma after a field is removed too.
    pub fn removal(text: &str, mut item: Range<usize>) -> Edit {
        item.end += usize::from(text[item.end..].starts_with(','));
        let line_start = text[..item.start].rfind('\n').map_or(0, |at| at + 1);
        let starts_line = text[line_start..item.start].trim().is_empty();
        let mut start = if starts_line { line_start } else { item.start };
        let rest = &text[item.end..];
        let mut end =
            item.end + rest.find('\n').filter(|&at| rest[..at].trim().is_empty()).map_or(0, |at| at + 1);
        let blank_before = text[..start].ends_with("\n\n");
        if text[end..].starts_with('\n') && (blank_before || start == 0 || text[..start].ends_with("{\n")) {
            end += 1;
        } else if blank_before && (text[end..].trim_start().starts_with('}') || text[end..].trim().is_empty())
        {
            start -= 1;
        }
        Edit { range: start..end, text: String::new() }
    }
}

/// Returns `text` with all `edits` applied.
pub fn apply(text: &str, edits: &[Edit]) -> Result<String> {
    let mut edits: Vec<&Edit> = edits.iter().collect();
    edits.sort_by_key(|edit| edit.range.start);
    let mut result = String::with_capacity(text.len());
    let mut at = 0;
    for edit in edits {
        ensure!(
            edit.range.start >= at,
            "two edits overlap in the source text: check whether labs/parts lists an item that is inside \
             another listed item ({:?})",
            text[edit.range.clone()].lines().next().unwrap_or_default()
        );
        result.push_str(&text[at..edit.range.start]);
        result.push_str(&edit.text);
        at = edit.range.end;
    }
    result.push_str(&text[at..]);
    Ok(result)
}

/// Does what [`apply`] does, and also removes the white space that rustfmt would remove where adjacent items were
/// deleted: a second blank line, and the line break in a block that is now empty.
pub fn apply_formatted(text: &str, edits: &[Edit]) -> Result<String> {
    /// Marks the place of a deletion. Rust source does not contain this character.
    const GAP: char = '\0';
    let mark = |edit: &Edit| match edit.text.is_empty() {
        true => Edit { text: GAP.into(), ..edit.clone() },
        false => edit.clone(),
    };
    let marked = apply(text, &edits.iter().map(mark).collect::<Vec<_>>())?;
    let mut result = String::with_capacity(marked.len());
    for mut segment in marked.split(GAP) {
        if result.ends_with("\n\n") || result.ends_with("{\n") {
            segment = segment.trim_start_matches('\n');
        }
        if result.ends_with("{\n") && segment.trim_start().starts_with('}') {
            result.pop();
            segment = segment.trim_start();
        } else if result.ends_with("\n\n") && segment.trim_start().starts_with('}') {
            result.pop();
        }
        result.push_str(segment);
    }
    Ok(result)
}

/// Returns the block `{ inside }`, indented as rustfmt would indent it. `body` is the byte range in `text` of
/// the function body that the block will replace.
pub fn block(text: &str, body: &Range<usize>, contents: &str) -> String {
    let line_start = text[..body.end].rfind('\n').map_or(0, |at| at + 1);
    let line = &text[line_start..];
    let indent = &line[..line.len() - line.trim_start().len()];
    let mut result = String::from("{\n");
    for line in contents.lines().filter(|line| !line.trim().is_empty()) {
        result.push_str(&format!("{indent}    {line}\n"));
    }
    if contents.trim().is_empty() {
        return "{}".into();
    }
    result.push_str(indent);
    result.push('}');
    result
}

/// Removes the `#[cfg(test)]` items from a source file, and makes their `#[cfg(not(test))]` counterparts
/// unconditional. Returns the remaining text, and the names of the removed modules that have their own files.
pub fn without_tests(text: &str) -> Result<(String, Vec<String>)> {
    let file = syn::parse_file(text)?;
    let (mut edits, mut modules) = (Vec::new(), Vec::new());
    for item in &file.items {
        let attributes = match item {
            syn::Item::Mod(i) => &i.attrs,
            syn::Item::Fn(i) => &i.attrs,
            syn::Item::Impl(i) => &i.attrs,
            syn::Item::Use(i) => &i.attrs,
            syn::Item::Macro(i) => &i.attrs,
            _ => continue,
        };
        if let Some(attribute) = find_cfg(attributes, "not(test)") {
            edits.push(Edit::removal(text, attribute.span().byte_range()));
        }
        if find_cfg(attributes, "test").is_none() {
            continue;
        }
        edits.push(Edit::removal(text, item.span().byte_range()));
        if let syn::Item::Mod(module) = item
            && module.content.is_none()
        {
            modules.push(module.ident.to_string());
        }
    }
    Ok((apply_formatted(text, &edits)?, modules))
}

/// Returns the attribute `#[cfg(condition)]`. `condition` has no spaces.
fn find_cfg<'a>(attributes: &'a [syn::Attribute], condition: &str) -> Option<&'a syn::Attribute> {
    attributes.iter().find(|attribute| match &attribute.meta {
        syn::Meta::List(list) => {
            list.path.is_ident("cfg") && list.tokens.to_string().replace(' ', "") == condition
        }
        _ => false,
    })
}

/// Returns `text` with the examples in its doc comments marked `ignore`, because they may call unwritten functions.
pub fn ignore_doc_tests(text: &str) -> String {
    let mut is_inside = false;
    let mark = |line: &str| {
        let comment = ["//!", "///"].iter().find_map(|start| line.trim().strip_prefix(start));
        let language = comment.and_then(|comment| comment.trim().strip_prefix("```"));
        is_inside ^= language.is_some();
        if is_inside && language == Some("") { line.replace("```", "```ignore") } else { line.to_owned() }
    };
    text.split_inclusive('\n').map(mark).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remove(text: &str, item: &str) -> String {
        let start = text.find(item).unwrap();
        apply(text, &[Edit::removal(text, start..start + item.len())]).unwrap()
    }

    #[test]
    fn a_removed_item_leaves_one_blank_line() {
        assert_eq!(remove("fn a() {}\n\nfn b() {}\n\nfn c() {}\n", "fn b() {}"), "fn a() {}\n\nfn c() {}\n");
        assert_eq!(remove("fn a() {}\n\nfn b() {}\n", "fn b() {}"), "fn a() {}\n");
        assert_eq!(remove("fn a() {}\n\nfn b() {}\n", "fn a() {}"), "fn b() {}\n");
        let block = "impl A {\n    fn a() {}\n\n    fn b() {}\n}\n";
        assert_eq!(remove(block, "fn b() {}"), "impl A {\n    fn a() {}\n}\n");
        assert_eq!(remove(block, "fn a() {}"), "impl A {\n    fn b() {}\n}\n");
        assert_eq!(remove("struct A {\n    a: u8,\n    b: u8,\n}\n", "a: u8"), "struct A {\n    b: u8,\n}\n");
    }

    #[test]
    fn only_test_items_are_removed() {
        let text = "//! Hi.\n\nfn é() {}\n\n#[cfg(test)]\nmod tests {\n    use super::*;\n}\n";
        assert_eq!(without_tests(text).unwrap(), ("//! Hi.\n\nfn é() {}\n".into(), vec![]));
        let text = "mod a;\n#[cfg(test)]\nmod more;\n";
        assert_eq!(without_tests(text).unwrap(), ("mod a;\n".into(), vec!["more".into()]));
    }

    #[test]
    fn a_cfg_not_test_item_becomes_unconditional() {
        let text = "fn a() {}\n\n#[cfg(test)]\nfn b() {}\n\n#[cfg(not(test))]\nconst fn b() {}\n";
        assert_eq!(without_tests(text).unwrap().0, "fn a() {}\n\nconst fn b() {}\n");
    }

    #[test]
    fn overlapping_edits_are_rejected() {
        let edits = [Edit { range: 0..4, text: String::new() }, Edit { range: 2..3, text: String::new() }];
        assert!(apply("fn a() {}", &edits).is_err());
    }
}
