//! Applies the course's renames to a submission that is based on an older release.
//!
//! A student may have added a method to a given type, and the course may since have renamed that type, or a
//! field that the method uses. The grader then renames them in the student's file too, before it merges.
//!
//! Only the names in `renames.toml` are changed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use super::rules::{Base, Rules};
use super::sources::Sources;
use crate::stamp::tree::{Content, Files};

/// The renames in each file.
static LIST: LazyLock<BTreeMap<PathBuf, BTreeMap<String, String>>> =
    LazyLock::new(|| toml::from_str(include_str!("renames.toml")).expect("renames.toml is valid"));

/// The new name for each old name.
type Renames<'a> = BTreeMap<&'a str, &'a str>;

/// Returns the submission and the files that the student received, with today's names in the given files that
/// the student has changed. Line numbers stay the same.
pub(super) fn apply_to(rules: &Rules, submitted: &Sources, base: &Base<'_>) -> (Sources, Files) {
    let (mut renamed_submission, mut renamed_base) = (submitted.clone(), base.files.clone());
    let mut exported = Renames::new();
    let is_open_level = rules.mark().is_open_level();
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
        let renames = listed(file, old, text_of(&rules.untrimmed_files, file).unwrap_or(current));
        renamed_base.insert(file.to_owned(), Content::new(rename(old, &renames)));
        renamed_submission.files.insert(file.to_owned(), Ok(rename(student, &renames).into_bytes()));
        // If the student has made a given item public, the student's own files use it.
        let old_lines: BTreeSet<&str> = old.lines().collect();
        let made_public =
            student.lines().filter(|line| line.trim_start().starts_with("pub") && !old_lines.contains(line));
        let names = made_public.flat_map(tokens).filter(|name| !name.contains(['.', ':']));
        exported.extend(names.filter_map(|name| renames.get_key_value(name)));
    }
    for (file, bytes) in submitted.iter().filter(|(file, _)| !exported.is_empty() && rules.is_students(file))
    {
        if let Ok(text) = std::str::from_utf8(bytes) {
            renamed_submission.files.insert(file.to_owned(), Ok(rename(text, &exported).into_bytes()));
        }
    }
    (renamed_submission, renamed_base)
}

fn text_of<'a>(files: &'a Files, file: &Path) -> Option<&'a str> {
    std::str::from_utf8(&files.get(file)?.bytes).ok()
}

/// Returns the listed renames between two versions of `file`. A name that was already gone from the `old`
/// version is the student's own.
fn listed(file: &Path, old: &str, new: &str) -> Renames<'static> {
    let (old, new) = (names(old), names(new));
    let all = LIST.get(file).into_iter().flatten().map(|(from, to)| (from.as_str(), to.as_str()));
    all.filter(|(from, to)| old.contains(from) && !new.contains(from) && new.contains(to)).collect()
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

/// Returns the tokens in the code of `text`. The one after `as` does not count, because an old name may
/// remain as an alias.
fn names(text: &str) -> BTreeSet<&str> {
    let lines = text.lines().map(|line| line.split_once("//").map_or(line, |(code, _)| code));
    let code = Vec::from_iter(lines.flat_map(tokens).filter(|token| !token.trim().is_empty()));
    code.windows(2).filter(|pair| pair[0] != "as").map(|pair| pair[1]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_names_of_the_students_release_are_renamed() {
        let old = "struct Heirs; const KEYS_MAX: u8;";
        let new = "pub use self::TransferTargets as Heirs; const LIMIT: u8; fn was_tried() {}";
        let renames = listed(Path::new("kv/src/raftstore/heirs.rs"), old, new);
        assert_eq!(
            rename("impl Heirs { fn größe() { was_asked(KEYS_MAX) } }", &renames),
            "impl TransferTargets { fn größe() { was_asked(KEYS_MAX) } }"
        );
    }
}
