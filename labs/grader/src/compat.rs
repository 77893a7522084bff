//! Functions and types that the grader no longer uses. They are kept so that programs written for release
//! 50af263 of this library still compile. New code uses [`labs::submission`] and [`crate::intake::open`].

#![allow(missing_docs)]

use std::path::Path;

use labs::stamp::tree::Files;
use labs::submission::Note;

use crate::Rejection;

/// Converts the findings from checking a submission (`notes`) into rejection reasons. Findings that do not
/// reject the submission are dropped.
pub fn objections(notes: &[Note]) -> Vec<Rejection> {
    notes
        .iter()
        .filter(|note| note.is_rejection())
        .map(|note| Rejection::new(&note.at, &note.message))
        .collect()
}

pub mod intake {
    use std::collections::BTreeMap;
    use std::path::{Path, PathBuf};

    use anyhow::Result;

    use crate::Rejection;
    use crate::releases::Releases;

    #[derive(Debug, Default, PartialEq, Eq)]
    pub struct Submission {
        pub files: BTreeMap<PathBuf, Vec<u8>>,
        pub objections: Vec<Rejection>,
    }

    /// Reads the submission at `path`, and returns the files for which `is_wanted` returns `true`. The
    /// submission is expected to contain the directory `raft/src`.
    pub fn read(path: &Path, is_wanted: &dyn Fn(&Path) -> bool) -> Result<Submission> {
        let (sources, _) = crate::intake::open(path, &Releases::load()?.first)?;
        let mut submission = Submission::default();
        for (file, content) in sources.files.into_iter().filter(|(file, _)| is_wanted(file)) {
            match content {
                Ok(bytes) => drop(submission.files.insert(file, bytes)),
                Err(reason) => submission.objections.push(Rejection::new(file.display().to_string(), reason)),
            }
        }
        Ok(submission)
    }
}

pub mod rules {
    use labs::manifest::Course;
    use labs::stamp::tree;
    use labs::submission::sources;

    use super::{Files, Path, Rejection};

    pub struct Rules(labs::submission::Rules);

    impl Rules {
        pub fn new(root: &Path, _: &Course) -> anyhow::Result<Rules> {
            labs::submission::Rules::new(tree::of_course(root, &[])?).map(Rules)
        }

        pub fn is_students(&self, file: &Path) -> bool {
            self.0.is_students(file) && sources::is_relevant(file)
        }

        pub fn is_wanted(&self, file: &Path) -> bool {
            self.is_students(file)
        }

        /// Filters the `submitted` files, and returns those that students may edit.
        ///
        /// The second return value exists only for compatibility with an earlier release, which listed
        /// rejected files in it. It is now always empty, because the grader ignores the other files.
        pub fn sort(&self, submitted: &Files, _: &Files) -> (Files, Vec<Rejection>) {
            let mut student_files = submitted.clone();
            student_files.retain(|file, _| self.is_students(file));
            (student_files, Vec::new())
        }
    }
}

pub mod scan {
    use labs::submission::scan::{self, MutableTypes};

    use super::{Files, Path, Rejection};

    pub fn scan(file: &Path, text: &[u8]) -> Vec<Rejection> {
        let modules = match scan::check_text(text) {
            Ok(text) => [text.to_owned()],
            Err(reason) => return vec![Rejection::new(file.display().to_string(), reason)],
        };
        let violations = scan::scan_file(&modules[0], &MutableTypes::new(&modules)).into_iter();
        violations
            .map(|(line, violation)| {
                Rejection::new(format!("{}:{line}", file.display()), violation.message())
            })
            .collect()
    }

    pub fn changed(files: &Files, clean: &Files) -> Vec<Rejection> {
        let changed = files.iter().filter(|(file, content)| clean.get(*file) != Some(*content));
        changed.flat_map(|(file, content)| scan(file, &content.bytes)).collect()
    }

    /// Returns an empty list. This function exists only so that callers written for an earlier release still
    /// compile.
    ///
    /// It used to reject submitted files that the grader could not scan for forbidden code. Such files now
    /// cause a compile error instead.
    pub fn unread(_: &Files, _: &Files) -> Vec<Rejection> {
        Vec::new()
    }
}
