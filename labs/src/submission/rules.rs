//! The facts about one version of the course that the submission rules need: its files, and which of them
//! students write.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use course::handout::{self, Mark};
use course::manifest::{Course, Part, suite_manifest};
use course::syntax::crate_folders;
use course::tree::{Files, MARK};

use super::seals::Sealable;
use super::sources::Sources;

/// The submission rules of one version of the course.
#[derive(Clone)]
pub struct Rules {
    pub(super) files: Files,
    /// The course's complete files, for grading at the harder ("open") difficulty level. The starter code of
    /// that level omits unused items, and these files still have them. Empty at the easier level, or if the
    /// complete files are not available.
    pub(super) untrimmed_files: Files,
    course: Course,
    /// The source folder of each crate that students edit, by crate name.
    folders: BTreeMap<String, PathBuf>,
    /// The source files that the course provides complete, as opposed to those that students write.
    pub(super) given_files: BTreeSet<PathBuf>,
    pub(super) sealable: Sealable,
}

/// The tree that a student received. Comparing with it separates the student's changes from the course's.
pub struct Base<'a> {
    /// The files as they were handed out.
    pub files: &'a Files,
    /// Whether `files` is exactly the starter code that the student received. If `false`, it is a guess: the
    /// starter code of the current release.
    pub is_exact: bool,
}

impl Base<'_> {
    /// Returns a message which says that `subject`, such as a function's name, differs between the submission
    /// and the course.
    ///
    /// The message says "You changed" only if the grader has the very starter code that the student received.
    /// Otherwise the wording is neutral, because the course itself may have made the change.
    pub(super) fn describe_change(&self, subject: &str) -> String {
        match self.is_exact {
            true => format!("You changed {subject}"),
            false => format!("The course's version of {subject} differs from yours"),
        }
    }
}

impl Rules {
    /// Derives the rules from the files of an untouched student tree.
    ///
    /// # Errors
    /// The files are not a student tree.
    pub fn new(mut files: Files) -> Result<Rules> {
        files.remove(Path::new(handout::FILE));
        let course =
            Course::new(manifests(files.iter().map(|(file, content)| (&**file, &*content.bytes))).collect())?;
        let mut folders = crate_folders(&|file| read_toml(&files, file))?;
        folders.retain(|name, _| course.student_crates().contains(name.as_str()));
        let given_files = given_files_of(&files);
        let mut sealable = Sealable::default();
        course.parts.iter().for_each(|part| sealable.add(part));
        if let Some(manifest) = files.get_mut(Path::new("Cargo.toml")) {
            manifest.bytes = manifest_for_grading(std::str::from_utf8(&manifest.bytes)?).into_bytes();
        }
        Ok(Rules { files, untrimmed_files: Files::new(), course, folders, given_files, sealable })
    }

    /// Allows a submission to contain hex-encoded solutions for all functions that `course` lists, including
    /// the solutions' helper functions. Students receive such encoded code for parts that are handed out
    /// solved.
    ///
    /// Call this for the harder ("open") difficulty level. That level's own lists omit some functions that
    /// students may receive encoded, and by default only listed functions are allowed.
    pub fn with_seals_of(mut self, course: &Course) -> Rules {
        course.parts.iter().for_each(|part| self.sealable.add(part));
        self
    }

    /// Gives these rules, which are for the harder ("open") difficulty level, a complete copy of the course's
    /// files. The copy comes from `guided`, the rules for the easier level.
    ///
    /// The harder level strips unused helper functions from its files. The complete copy lets the grader tell
    /// a stripped helper from one that the course has moved or deleted.
    pub fn trimmed_from(mut self, guided: &Rules) -> Rules {
        self.untrimmed_files = guided.files.clone();
        self
    }

    /// Returns the rules for a tree that was handed a file complete which has since gained a hole, if `submitted` is
    /// such a tree. That file stays given, in the version that `guided`, the rules of the guided level, have.
    ///
    /// The tree is recognised by a public function that its file has never had, and that the course's code calls.
    pub fn keeping_given_files(&self, submitted: &Sources, base: &Base<'_>, guided: &Rules) -> Option<Rules> {
        let mut rules = None;
        for (file, current) in self.files.iter().filter(|(file, _)| self.is_students(file)) {
            let text = |bytes| String::from_utf8_lossy(bytes);
            let handed_out = base.files.get(file).filter(|_| base.is_exact).map(|content| &*content.bytes);
            let (Some(own), Some(complete)) = (handed_out.or(submitted.get(file)), guided.files.get(file))
            else {
                continue;
            };
            let (own, current) = (text(own), text(&current.bytes));
            let mut functions = current.split("pub fn ").skip(1).filter_map(|rest| rest.split_once('('));
            let has_holes = ["todo!(", ": yours"].iter().any(|mark| text(&complete.bytes).contains(mark));
            if !has_holes && functions.any(|(name, _)| !own.contains(&format!("fn {name}("))) {
                let rules: &mut Rules = rules.get_or_insert_with(|| self.clone());
                rules.files.insert(file.clone(), complete.clone());
                rules.given_files.insert(file.clone());
            }
        }
        rules
    }

    /// Returns the course's files.
    pub fn files(&self) -> &Files {
        &self.files
    }

    /// Returns the parts of this version of the course.
    pub fn course(&self) -> &Course {
        &self.course
    }

    /// Returns the release and the options with which the course's student files were generated, from
    /// `labs/stamped.toml`.
    pub fn mark(&self) -> Mark {
        self.files.get(Path::new(MARK)).and_then(|mark| Mark::parse(&mark.bytes)).unwrap_or_default()
    }

    /// Returns the source folders of the crates that students edit.
    pub fn folders(&self) -> impl Iterator<Item = &Path> {
        self.folders.values().map(PathBuf::as_path)
    }

    /// Returns the source folder of the crate `name`, if students edit it.
    pub(crate) fn folder_of(&self, name: &str) -> Option<&Path> {
        self.folders.get(name).map(PathBuf::as_path)
    }

    /// Returns whether `file` is Rust source in a crate that students edit.
    pub fn is_source(&self, file: &Path) -> bool {
        file.extension().is_some_and(|extension| extension == "rs")
            && self.folders().any(|folder| file.starts_with(folder))
    }

    /// Returns whether `file` is a source file that students write, so that the grader uses the student's
    /// version unchanged.
    pub fn is_students(&self, file: &Path) -> bool {
        self.is_source(file) && !self.given_files.contains(file)
    }

    /// Returns the source folders of the students' crates that the tests of `suite` compile.
    ///
    /// # Errors
    /// The suite does not exist.
    pub fn folders_of(&self, suite: &str) -> Result<Vec<&Path>> {
        let manifest = read_toml(&self.files, &suite_manifest(suite))?;
        let is_used = |name: &str| manifest.get("dependencies").is_some_and(|used| used.get(name).is_some());
        Ok(self
            .folders
            .iter()
            .filter(|(name, _)| is_used(name))
            .map(|(_, folder)| folder.as_path())
            .collect())
    }
}

/// Returns the source files that the student tree `files` provides complete.
pub fn given_files_of(files: &Files) -> BTreeSet<PathBuf> {
    let parts = manifests(files.iter().map(|(file, content)| (&**file, &*content.bytes)));
    parts.flat_map(|part| part.restore).map(PathBuf::from).collect()
}

/// Parses those of `files` that are in `labs/parts`, each of which describes one part of the course.
pub(super) fn manifests<'a>(files: impl Iterator<Item = (&'a Path, &'a [u8])>) -> impl Iterator<Item = Part> {
    files
        .filter(|(file, _)| file.starts_with("labs/parts"))
        .filter_map(|(_, bytes)| toml::from_slice(bytes).ok())
}

fn read_toml(files: &Files, file: &Path) -> Result<toml::Table> {
    let content = files.get(file).with_context(|| format!("the course has no file {}", file.display()))?;
    toml::from_slice(&content.bytes).with_context(|| format!("in {}", file.display()))
}

/// Adapts the workspace manifest to grading. Denied lints are turned off, because style costs no points;
/// unsafe code stays forbidden.
fn manifest_for_grading(manifest: &str) -> String {
    manifest.replace("= \"deny\"", "= \"allow\"")
}
