//! Parses links in Markdown, and finds the source items that they name. This module does no I/O.

use std::path::{Component, Path, PathBuf};

/// A link in a Markdown text, outside code.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Link {
    /// The link's line number, starting at 1.
    pub line: usize,
    /// Byte offset in the Markdown text at which the link's URL or path starts.
    pub start: usize,
    /// The link's target: the text between the parentheses.
    pub target: String,
    /// Whether the link is an image: `![...](...)`.
    pub is_image: bool,
}

impl Link {
    /// Splits the link's URL or path at `#`. For example, `page.md#heading` gives
    /// `("page.md", Some("heading"))`.
    pub fn split(&self) -> (&str, Option<&str>) {
        match self.target.split_once('#') {
            Some((path, fragment)) => (path, Some(fragment)),
            None => (&self.target, None),
        }
    }

    /// Returns whether the link points outside this repository. Such links are not checked, since that needs
    /// a network.
    pub fn is_external(&self) -> bool {
        self.target.contains("://") || self.target.starts_with("mailto:")
    }
}

/// Returns the path that the relative link `target` in the file `from` leads to, without `.` and `..`.
pub fn resolve(from: impl AsRef<Path>, target: &str) -> PathBuf {
    let mut path = from.as_ref().with_file_name("");
    for part in Path::new(target).components() {
        match part {
            Component::ParentDir => drop(path.pop()),
            Component::CurDir => {}
            part => path.push(part),
        }
    }
    path
}

/// Returns all inline links in `markdown`, in order. Code blocks and code spans are skipped, and link texts
/// are not parsed.
pub fn links(markdown: &str) -> Vec<Link> {
    let mut found = Vec::new();
    let mut fence: Option<&str> = None;
    let mut offset = 0;
    for (number, line) in markdown.split_inclusive('\n').enumerate() {
        let trimmed = line.trim_start();
        let marker = ["```", "~~~"].into_iter().find(|marker| trimmed.starts_with(marker));
        match (fence, marker) {
            (None, Some(marker)) => fence = Some(marker),
            (Some(open), Some(marker)) if open == marker => fence = None,
            (None, None) => links_of_line(line, number + 1, offset, &mut found),
            _ => {}
        }
        offset += line.len();
    }
    found
}

fn links_of_line(line: &str, number: usize, offset: usize, found: &mut Vec<Link>) {
    let masked_line = hide_code_spans(line);
    let mut from = 0;
    while let Some(at) = masked_line[from..].find("](") {
        let start = from + at + 2;
        let Some(length) = masked_line[start..].find(')') else { break };
        let open = masked_line[..start].rfind('[').unwrap_or(0);
        let is_image = open > 0 && masked_line.as_bytes()[open - 1] == b'!';
        let target = line[start..start + length].trim().to_owned();
        found.push(Link { line: number, start: offset + start, target, is_image });
        from = start + length;
    }
}

/// Replaces every byte inside a code span with a space, which preserves the byte positions in `line`.
fn hide_code_spans(line: &str) -> String {
    let mut in_code_span = false;
    let mask = |c: char| {
        if c == '`' {
            in_code_span = !in_code_span;
        }
        if in_code_span { " ".repeat(c.len_utf8()) } else { c.to_string() }
    };
    line.chars().map(mask).collect()
}

/// Returns the line number (from 1) at which `source` defines `name`: a Rust item, a protobuf message, a
/// make target or a group in an SVG picture. `Type::name` means the function `name` in an `impl` block of `Type`.
pub fn definition_line(source: &str, name: &str) -> Option<usize> {
    let (wanted_owner, name) = match name.rsplit_once("::") {
        Some((owner, name)) => (Some(owner), name),
        None => (None, name),
    };
    let mut owner = "";
    for (number, line) in source.lines().enumerate() {
        if line.starts_with("impl") || line.starts_with("pub trait") {
            owner = line;
        }
        let owner_matches = wanted_owner.is_none_or(|wanted| has_word(owner, wanted));
        if owner_matches && defines(line, name) {
            return Some(number + 1);
        }
    }
    None
}

fn defines(line: &str, name: &str) -> bool {
    const KINDS: [&str; 10] =
        ["fn", "struct", "enum", "trait", "const", "static", "type", "mod", "message", "macro_rules!"];
    let code = line.trim_start();
    if code.starts_with("//") {
        return false;
    }
    if line.strip_prefix(name).is_some_and(|rest| rest.starts_with(':')) {
        return true;
    }
    if let Some(id) = code.strip_prefix("<g id=\"") {
        return id.split('"').next() == Some(name);
    }
    let mut words =
        code.split(|c: char| !(c.is_alphanumeric() || c == '_' || c == '!')).filter(|word| !word.is_empty());
    let modifiers = ["pub", "crate", "super", "in", "const", "unsafe", "async"];
    while let Some(word) = words.next() {
        if KINDS.contains(&word) {
            // In `const fn name`, the word after `const` is another keyword, which the next iteration
            // handles.
            let Some(next) = words.clone().next() else { return false };
            if next == name {
                return true;
            }
            if !KINDS.contains(&next) {
                return false;
            }
        } else if !modifiers.contains(&word) {
            return false;
        }
    }
    false
}

fn has_word(text: &str, word: &str) -> bool {
    text.split(|c: char| !(c.is_alphanumeric() || c == '_')).any(|part| part == word)
}
