//! Detects which functions the student has edited, and maps them to the sections of the book that explain
//! them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Result, ensure};
use syn::spanned::Spanned;
use syn::visit::{self, Visit};

use crate::manifest::{Course, Part};
use crate::syntax::{Crates, is_rust};

/// The source files of the crates in which students write, as they were when last read.
pub struct Sources {
    root: PathBuf,
    crates: Crates,
    files: BTreeMap<PathBuf, (Option<SystemTime>, String)>,
}

/// The changes to one file.
#[derive(Debug, PartialEq, Eq)]
pub struct Edit {
    /// The source file that the student edited, relative to the repository's top folder.
    pub file: PathBuf,
    /// The file's module path, as in `raft::election`.
    module: String,
    /// The names of the functions that the student changed in this file since it was last read.
    functions: Vec<String>,
}

impl Sources {
    /// Reads the source files of the crates in which students write code, in the tree at `root`.
    pub fn read(root: &Path, course: &Course) -> Result<Sources> {
        let crates = Crates::find(root)?.only(&course.student_crates());
        let mut sources = Sources { root: root.into(), crates, files: BTreeMap::new() };
        sources.update();
        ensure!(!sources.files.is_empty(), "found no source folders to watch");
        Ok(sources)
    }

    /// Returns whether this in-memory copy of the student's source files is up to date: no file has been
    /// saved, added or deleted since it was read.
    pub fn are_current(&self) -> bool {
        let now = self.modification_times();
        now.len() == self.files.len()
            && now.iter().all(|(file, time)| self.files.get(file).is_some_and(|old| old.0 == *time))
    }

    /// Rereads the files that have been saved since they were last read, and returns the changes in them.
    pub fn update(&mut self) -> Vec<Edit> {
        let mut edits = Vec::new();
        let now = self.modification_times();
        self.files.retain(|file, _| now.contains_key(file));
        for (file, time) in now {
            let old = self.files.get(&file);
            if old.is_some_and(|old| old.0 == time) {
                continue;
            }
            // If an editor is still writing the file, it will change again and be read again.
            let text = std::fs::read_to_string(self.root.join(&file)).unwrap_or_default();
            let old = old.map_or("", |old| &old.1);
            edits.push(Edit {
                functions: functions_in_range(&text, &changed_range(old, &text)),
                module: self.crates.module_of(&file).unwrap_or_default(),
                file: file.clone(),
            });
            self.files.insert(file, (time, text));
        }
        edits
    }

    fn modification_times(&self) -> BTreeMap<PathBuf, Option<SystemTime>> {
        let mut times = BTreeMap::new();
        let mut folders: Vec<PathBuf> = self.crates.folders().map(Path::to_owned).collect();
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(self.root.join(&folder)).into_iter().flatten().flatten() {
                // Editors create lock and backup files with the same extension beside the source file.
                let name = entry.file_name();
                if [".", "flycheck_"].iter().any(|own| name.to_string_lossy().starts_with(own)) {
                    continue;
                }
                let path = folder.join(name);
                let Ok(about) = entry.metadata() else { continue };
                if about.is_dir() {
                    folders.push(path);
                } else if is_rust(&path) {
                    times.insert(path, about.modified().ok());
                }
            }
        }
        times
    }
}

/// Returns the book's sections that are relevant to a student's `edits`.
///
/// Each function that students must write has a section that explains it. For each edited file, returns the
/// sections of the edited functions. If the student edited only other code in a file, returns the sections of
/// all functions that students must write in that file.
pub fn relevant_sections(edits: &[Edit], parts: &[&Part]) -> Vec<String> {
    let mut topics = Vec::new();
    for edit in edits {
        let holes = parts.iter().flat_map(|part| &part.holes);
        let here =
            holes.filter_map(|hole| Some((hole, hole.path.strip_prefix(&edit.module)?.strip_prefix("::")?)));
        let (edited, others): (Vec<_>, Vec<_>) = here
            .partition(|(_, rest)| edit.functions.iter().any(|name| rest.rsplit("::").next() == Some(name)));
        for (hole, _) in if edited.is_empty() { others } else { edited } {
            if !hole.handout.is_empty() && !topics.contains(&hole.handout) {
                topics.push(hole.handout.clone());
            }
        }
    }
    topics
}

/// Returns the byte range of `new` from the first to the last byte that differs from `old`.
fn changed_range(old: &str, new: &str) -> Range<usize> {
    let (old, new) = (old.as_bytes(), new.as_bytes());
    let start = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let rest = old.len().min(new.len()) - start;
    let end = old.iter().rev().zip(new.iter().rev()).take(rest).take_while(|(a, b)| a == b).count();
    start..new.len() - end
}

/// Returns the names of the functions that overlap `range`, or nothing if `text` does not currently parse.
fn functions_in_range(text: &str, range: &Range<usize>) -> Vec<String> {
    struct Finder<'a>(&'a Range<usize>, Vec<String>);
    impl Finder<'_> {
        fn record_if_overlapping(&mut self, name: &syn::Ident, item: Range<usize>) {
            if item.start <= self.0.end && self.0.start <= item.end {
                self.1.push(name.to_string());
            }
        }
    }
    impl<'ast> Visit<'ast> for Finder<'_> {
        fn visit_item_fn(&mut self, item: &'ast syn::ItemFn) {
            self.record_if_overlapping(&item.sig.ident, item.span().byte_range());
        }

        fn visit_impl_item_fn(&mut self, item: &'ast syn::ImplItemFn) {
            self.record_if_overlapping(&item.sig.ident, item.span().byte_range());
        }
    }
    let mut finder = Finder(range, Vec::new());
    if let Ok(file) = syn::parse_file(text) {
        visit::visit_file(&mut finder, &file);
    }
    finder.1
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str =
        "impl Raft {\n    fn tick(&mut self) {\n        a();\n    }\n\n    fn vote(&self) {}\n}\n";

    fn edit(new: &str) -> Edit {
        let functions = functions_in_range(new, &changed_range(OLD, new));
        Edit { file: "raft/src/election.rs".into(), module: "raft::election".into(), functions }
    }

    fn part() -> Part {
        toml::from_str(
            "id = 't'\ntitle = 't'\nhandout = 't.md'\npoints = 1\norder = 1\n\
             [[hole]]\npath = 'raft::election::Raft::tick'\nhandout = 't.md#timers'\n\
             [[hole]]\npath = 'raft::election::Raft::vote'\nhandout = 't.md#votes'\n\
             [[hole]]\npath = 'raft::log::Log::term'\nhandout = 't.md#log'",
        )
        .expect("the part is valid")
    }

    #[test]
    fn an_edit_concerns_the_section_of_its_function() {
        let edited = edit(&OLD.replace("a();", "b();"));
        assert_eq!(edited.functions, ["tick"]);
        assert_eq!(relevant_sections(&[edited], &[&part()]), ["t.md#timers"]);
    }

    #[test]
    fn an_edit_elsewhere_concerns_all_sections_of_its_file() {
        let edited = edit(&format!("use x::y;\n{OLD}"));
        assert_eq!(relevant_sections(&[edited], &[&part()]), ["t.md#timers", "t.md#votes"]);
        assert_eq!(
            relevant_sections(&[edit("impl Raft {")], &[&part()]),
            ["t.md#timers", "t.md#votes"],
            "not Rust yet"
        );
    }

    #[test]
    fn a_difference_is_as_short_as_can_be() {
        assert_eq!(changed_range("abcabc", "abcabcabc"), 6..9);
        assert_eq!(changed_range("abc", "abc"), 3..3);
        assert_eq!(changed_range("abcd", "ad"), 1..1);
    }
}
