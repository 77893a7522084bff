//! Applies the course's renames to a submission that is based on an older release.
//!
//! A student may have added a method to a given type, and the course may since have renamed that type, or a
//! field that the method uses. The grader then renames them in the student's file too, before it merges.
//!
//! No list of renames is kept. A name counts as renamed if it has disappeared from a file, and a new name now
//! stands between the same tokens.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::rules::{Base, Rules};
use super::sources::Sources;
use crate::stamp::tree::{Content, Files};

/// The numbers of tokens on each side of a name that are compared. Each width that matches is one vote.
const CONTEXT_WIDTHS: [usize; 3] = [2, 4, 8];

/// The new name for each old name.
type Renames<'a> = BTreeMap<&'a str, &'a str>;

/// Returns the submission and the files that the student received, with today's names in the given files that
/// the student has changed. Line numbers stay the same.
pub(super) fn apply_to(rules: &Rules, submitted: &Sources, base: &Base<'_>) -> (Sources, Files) {
    let (mut submitted_now, mut base_now) = (submitted.clone(), base.files.clone());
    let mut exported = Renames::new();
    let is_open_level = rules.mark().is_open_level();
    let defined: LazyCell<BTreeSet<&str>, _> = LazyCell::new(|| {
        let texts = rules.given_files.iter().filter_map(|file| text_of(base.files, file));
        texts.flat_map(defined_names).collect()
    });
    for (file, bytes) in submitted.iter().filter(|(file, _)| rules.given_files.contains(*file)) {
        let (Some(old), Some(current), Ok(student)) =
            (text_of(base.files, file), text_of(&rules.files, file), std::str::from_utf8(bytes))
        else {
            continue;
        };
        // At the open level, even an unchanged file is merged.
        if old == current || old == student && !is_open_level {
            continue;
        }
        let mut renames = infer(old, text_of(&rules.untrimmed_files, file).unwrap_or(current));
        // A name from a library may disappear from a file, but the course cannot have renamed it.
        renames.retain(|name, _| is_own_member(name) || is_distinctive(name) && defined.contains(name));
        base_now.insert(file.to_owned(), Content::new(rename(old, &renames)));
        submitted_now.files.insert(file.to_owned(), Ok(rename(student, &renames).into_bytes()));
        // If the student has made a given item public, the student's own files use it.
        let old_lines: BTreeSet<&str> = old.lines().collect();
        let made_public =
            student.lines().filter(|line| line.trim_start().starts_with("pub") && !old_lines.contains(line));
        let names = made_public.flat_map(tokens).filter(|name| is_distinctive(name));
        exported.extend(names.filter_map(|name| renames.get_key_value(name)));
    }
    for (file, bytes) in submitted.iter().filter(|(file, _)| !exported.is_empty() && rules.is_students(file))
    {
        if let Ok(text) = std::str::from_utf8(bytes) {
            submitted_now.files.insert(file.to_owned(), Ok(rename(text, &exported).into_bytes()));
        }
    }
    (submitted_now, base_now)
}

fn text_of<'a>(files: &'a Files, file: &Path) -> Option<&'a str> {
    std::str::from_utf8(&files.get(file)?.bytes).ok()
}

/// Returns the renames between two versions of a source file.
fn infer<'a>(old: &'a str, new: &'a str) -> Renames<'a> {
    let (old, new) = (code_tokens(old), code_tokens(new));
    let (old_names, new_names) = (names(&old), names(&new));
    let removed: BTreeSet<&str> = old_names.difference(&new_names).copied().collect();
    let added: BTreeSet<&str> = new_names.difference(&old_names).copied().collect();
    // Neighboring names may have been renamed too, so they match any name.
    let mask = |code: &[&'a str]| -> Vec<&'a str> {
        code.iter().map(|it| if removed.contains(it) || added.contains(it) { "_" } else { *it }).collect()
    };
    let (old_masked, new_masked) = (mask(&old), mask(&new));
    let mut votes: BTreeMap<&str, BTreeMap<&str, usize>> = BTreeMap::new();
    for width in CONTEXT_WIDTHS {
        let context = |at: usize, code: &[&str]| at.saturating_sub(width)..code.len().min(at + width + 1);
        let mut candidates: BTreeMap<&[&str], BTreeSet<&str>> = BTreeMap::new();
        for (at, name) in new.iter().enumerate().filter(|(_, name)| added.contains(*name)) {
            candidates.entry(&new_masked[context(at, &new)]).or_default().insert(name);
        }
        for (at, name) in old.iter().enumerate().filter(|(_, name)| removed.contains(*name)) {
            let only = candidates.get(&old_masked[context(at, &old)]).filter(|names| names.len() == 1);
            for new_name in only.into_iter().flatten().filter(|new_name| is_same_kind(name, new_name)) {
                *votes.entry(name).or_default().entry(new_name).or_default() += 1;
            }
        }
    }
    let winner = |votes: BTreeMap<&'a str, usize>| Some(votes.into_iter().max_by_key(|(_, count)| *count)?.0);
    votes.into_iter().filter_map(|(name, votes)| Some((name, winner(votes)?))).collect()
}

fn rename(text: &str, renames: &Renames<'_>) -> String {
    tokens(text).map(|token| renames.get(token).copied().unwrap_or(token)).collect()
}

/// Splits a text into names and single other characters. `self.name` and `Self::name` are one token each.
fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let member = text.strip_prefix("self.").or_else(|| text.strip_prefix("Self::")).unwrap_or(text);
        let rest = member.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
        let token;
        (token, text) = text.split_at((text.len() - rest.len()).max(text.chars().next()?.len_utf8()));
        Some(token)
    })
}

/// Returns the tokens of `text`, without comments and without what rustfmt adds when it wraps a line.
fn code_tokens(text: &str) -> Vec<&str> {
    let code = text.lines().map(|line| line.split_once("//").map_or(line, |(code, _)| code));
    code.flat_map(tokens).filter(|token| !token.trim().is_empty() && *token != ",").collect()
}

/// Returns the names in `code`. The name after `as` does not count, because an old name may remain as an alias.
fn names<'a>(code: &[&'a str]) -> BTreeSet<&'a str> {
    let names = code.windows(2).filter(|pair| pair[0] != "as").map(|pair| pair[1]);
    names.filter(|name| name.starts_with(char::is_alphabetic)).collect()
}

fn is_own_member(token: &str) -> bool {
    token.contains(['.', ':'])
}

/// Returns whether `name` is unlikely to mean something else in the student's code, as `take` or `count` might.
fn is_distinctive(name: &str) -> bool {
    name.contains(|c: char| c.is_uppercase() || c == '_')
}

fn is_same_kind(one: &str, other: &str) -> bool {
    let kind = |name: &str| (is_own_member(name), name.starts_with(char::is_uppercase));
    kind(one) == kind(other)
}

/// Returns the names of the items and fields that `text` defines.
fn defined_names(text: &str) -> Vec<&str> {
    let code = code_tokens(text);
    let names = code.windows(3).filter_map(|code| match *code {
        ["fn" | "struct" | "enum" | "trait" | "type" | "const", item, _] => Some(item),
        [field, ":", next] if next != ":" => Some(field),
        _ => None,
    });
    names.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renames_are_found_although_lines_were_wrapped_and_an_alias_remains() {
        let old =
            "struct Heirs { n: u8 } impl Heirs { fn was_asked(&self, id: u8) -> bool { self.n == id } }";
        let new = "pub use self::Targets as Heirs; // was_asked\n struct Targets { tried: u8, }\n\
                   impl Targets { fn was_tried(\n&self,\nid: u8,\n) -> bool { self.tried == id } }";
        let renamed =
            rename("impl Heirs { fn größe(&self) { self.n + x.n + x.was_asked() } }", &infer(old, new));
        assert_eq!(renamed, "impl Targets { fn größe(&self) { self.tried + x.tried + x.was_tried() } }");
    }
}
