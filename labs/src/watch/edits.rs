//! Detects which functions the student has edited, and maps them to the sections of the book that explain
//! them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use course::manifest::{Course, Part};
use course::syntax::{Crates, is_rust};
use syn::spanned::Spanned;
use syn::visit::{self, Visit};

/// The coarsest resolution of a file system's timestamps. Two writes within it may leave the same [`Stamp`].
const TIMESTAMP_RESOLUTION: Duration = Duration::from_secs(2);

/// The source files of the crates in which students write, as they were when last read.
pub struct Sources {
    root: PathBuf,
    crates: Crates,
    files: BTreeMap<PathBuf, String>,
    stamps: Mutex<Stamps>,
}

/// The inode, size, modification time and status change time of a file or folder, if it exists. Unpacking an
/// archive can preserve the modification time, but not the status change time.
type Stamp = Option<(u64, u64, [i64; 4])>;

fn stamp(path: &Path) -> Stamp {
    let file = std::fs::metadata(path).ok()?;
    Some((file.ino(), file.len(), [file.mtime(), file.mtime_nsec(), file.ctime(), file.ctime_nsec()]))
}

/// The stamps of the source files and their folders, which save reading the files while nothing changes.
struct Stamps {
    of_paths: Vec<(PathBuf, Stamp)>,
    /// When they were first seen.
    since: Instant,
    /// Whether the files were current when these stamps were so old that any further write changes one.
    are_trusted: bool,
}

impl Stamps {
    fn new(of_paths: Vec<(PathBuf, Stamp)>) -> Stamps {
        Stamps { of_paths, since: Instant::now(), are_trusted: false }
    }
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
        let stamps = Mutex::new(Stamps::new(Vec::new()));
        let mut sources = Sources { root: root.into(), crates, files: BTreeMap::new(), stamps };
        sources.update();
        ensure!(!sources.files.is_empty(), "found no source folders to watch");
        Ok(sources)
    }

    /// Returns whether no file has been changed, added or deleted since it was read.
    pub fn are_current(&self) -> bool {
        let mut stamps = self.stamps.lock().unwrap_or_else(PoisonError::into_inner);
        if stamps.are_trusted && stamps.of_paths.iter().all(|(path, old)| stamp(path) == *old) {
            return true;
        }
        let is_old = stamps.since.elapsed() > TIMESTAMP_RESOLUTION;
        let (files, of_paths) = self.read_files();
        let are_current = files == self.files;
        if of_paths == stamps.of_paths {
            stamps.are_trusted = are_current && is_old;
        } else {
            *stamps = Stamps::new(of_paths);
        }
        are_current
    }

    /// Reads the files again, and returns the changes in them.
    pub fn update(&mut self) -> Vec<Edit> {
        let (current, _) = self.read_files();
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

    /// Returns the text of each file, and the stamp that each file and folder had before it was read.
    fn read_files(&self) -> (BTreeMap<PathBuf, String>, Vec<(PathBuf, Stamp)>) {
        let (mut files, mut stamps) = (BTreeMap::new(), Vec::new());
        let mut folders: Vec<PathBuf> = self.crates.folders().map(Path::to_owned).collect();
        while let Some(folder) = folders.pop() {
            let full_path = self.root.join(&folder);
            stamps.push((full_path.clone(), stamp(&full_path)));
            for entry in std::fs::read_dir(full_path).into_iter().flatten().flatten() {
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
                    stamps.push((entry.path(), stamp(&entry.path())));
                    // If an editor is still writing the file, it will change again and be read again.
                    files.insert(path, std::fs::read_to_string(entry.path()).unwrap_or_default());
                }
            }
        }
        (files, stamps)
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

    fn write(root: &Path, name: &str, text: &str) {
        let file = root.join(name);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(&file, text).unwrap();
        std::fs::File::open(file).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    }

    fn sources_in(root: &Path) -> Sources {
        write(root, "Cargo.toml", "[workspace]\nmembers = ['raft']");
        write(root, "raft/Cargo.toml", "[package]\nname = 'raft'");
        write(root, "raft/src/lib.rs", "mod election;");
        write(root, "raft/src/election.rs", OLD);
        let sources = Sources::read(root, &Course::new(vec![part()]).unwrap()).unwrap();
        assert!(sources.are_current());
        sources
    }

    #[test]
    fn an_edit_that_keeps_the_modification_time_and_size_is_detected() {
        let root = tempfile::tempdir().unwrap();
        let mut sources = sources_in(root.path());
        let new = OLD.replace("a();", "b();");
        write(root.path(), "raft/src/election.rs", &new);
        assert!(!sources.are_current());
        assert_eq!(sources.update(), [edit(&new)]);
    }

    #[test]
    fn idle_files_are_not_read_but_their_next_change_is_detected() {
        let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let all_sources = roots.each_ref().map(|root| sources_in(root.path()));
        std::thread::sleep(TIMESTAMP_RESOLUTION + Duration::from_millis(10));
        for (mut sources, file) in all_sources.into_iter().zip(["raft/src/election.rs", "raft/src/new.rs"]) {
            assert!(sources.are_current());
            let files = std::mem::take(&mut sources.files);
            assert!(sources.are_current(), "the contents must not be compared");
            sources.files = files;
            write(&sources.root, file, &OLD.replace("a();", "b();"));
            assert!(!sources.are_current() && !sources.are_current(), "{file}");
        }
    }

    #[test]
    fn the_changed_range_is_minimal() {
        assert_eq!(changed_range("abcabc", "abcabcabc"), 6..9);
        assert_eq!(changed_range("abc", "abc"), 3..3);
        assert_eq!(changed_range("abcd", "ad"), 1..1);
    }
}
