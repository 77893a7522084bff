//! Detects which functions the student has edited, and maps them to the sections of the book that explain
//! them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use course::manifest::{Course, Part};
use course::syntax::{Crates, is_rust};
use syn::spanned::Spanned;
use syn::visit::{self, Visit};

/// The source files of the crates in which students write, as they were when last read.
pub struct Sources {
    root: PathBuf,
    crates: Crates,
    files: BTreeMap<PathBuf, String>,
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

    /// Returns whether no file has been changed, added or deleted since it was read. This compares contents,
    /// because all files from an archive may have the same date.
    pub fn are_current(&self) -> bool {
        self.read_files() == self.files
    }

    /// Reads the files again, and returns the changes in them.
    pub fn update(&mut self) -> Vec<Edit> {
        let current = self.read_files();
        let edit = |(file, text): (&PathBuf, &String)| {
            let old = self.files.get(file).map_or("", String::as_str);
            (old != text).then(|| Edit {
                functions: functions_in_range(text, &changed_range(old, text)),
                module: self.crates.module_of(file).unwrap_or_default(),
                file: file.clone(),
            })
        };
        let edits = current.iter().filter_map(edit).collect();
        self.files = current;
        edits
    }

    fn read_files(&self) -> BTreeMap<PathBuf, String> {
        let mut files = BTreeMap::new();
        let mut folders: Vec<PathBuf> = self.crates.folders().map(Path::to_owned).collect();
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(self.root.join(&folder)).into_iter().flatten().flatten() {
                // Editors create lock and backup files with the same extension beside the source file.
                let name = entry.file_name();
                if [".", "flycheck_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
                    continue;
                }
                let path = folder.join(name);
                let Ok(metadata) = entry.metadata() else { continue };
                if metadata.is_dir() {
                    folders.push(path);
                } else if is_rust(&path) {
                    // If an editor is still writing the file, it will change again and be read again.
                    files.insert(path, std::fs::read_to_string(entry.path()).unwrap_or_default());
                }
            }
        }
        files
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
        let module_holes =
            holes.filter_map(|hole| Some((hole, hole.path.strip_prefix(&edit.module)?.strip_prefix("::")?)));
        let (edited, others): (Vec<_>, Vec<_>) = module_holes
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
    fn an_edit_selects_the_book_section_of_its_function() {
        let edited = edit(&OLD.replace("a();", "b();"));
        assert_eq!(edited.functions, ["tick"]);
        assert_eq!(relevant_sections(&[edited], &[&part()]), ["t.md#timers"]);
    }

    #[test]
    fn an_edit_outside_functions_selects_all_book_sections_of_its_file() {
        let edited = edit(&format!("use x::y;\n{OLD}"));
        assert_eq!(relevant_sections(&[edited], &[&part()]), ["t.md#timers", "t.md#votes"]);
        assert_eq!(
            relevant_sections(&[edit("impl Raft {")], &[&part()]),
            ["t.md#timers", "t.md#votes"],
            "not Rust yet"
        );
    }

    #[test]
    fn an_edit_that_keeps_the_modification_time_and_size_is_detected() {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let file = root.path().join(name);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(&file, text).unwrap();
            std::fs::File::open(file).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        };
        write("Cargo.toml", "[workspace]\nmembers = ['raft']");
        write("raft/Cargo.toml", "[package]\nname = 'raft'");
        write("raft/src/lib.rs", "mod election;");
        write("raft/src/election.rs", OLD);
        let mut sources = Sources::read(root.path(), &Course::new(vec![part()]).unwrap()).unwrap();
        assert!(sources.are_current());
        let new = OLD.replace("a();", "b();");
        write("raft/src/election.rs", &new);
        assert!(!sources.are_current());
        assert_eq!(sources.update(), [edit(&new)]);
    }

    #[test]
    fn the_changed_range_is_minimal() {
        assert_eq!(changed_range("abcabc", "abcabcabc"), 6..9);
        assert_eq!(changed_range("abc", "abc"), 3..3);
        assert_eq!(changed_range("abcd", "ad"), 1..1);
    }
}
