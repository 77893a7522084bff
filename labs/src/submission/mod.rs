//! The rules that decide which of a student's code is graded. The student's local tools and the instructor's
//! grader apply the same rules.
//!
//! [`Rules::assemble`] turns the files of a student into the source tree that is graded:
//!
//! | file | what the graded tree contains |
//! |---|---|
//! | a source file with functions for students to write, or one that the student added | the student's file |
//! | a source file that the course provides complete | the course's file plus the student's additions |
//! | a source file that the graded part does not compile | nothing of the student's |
//! | any other file | the course's file |
//!
//! The course's code is completed where the student's fields or variants would keep it from compiling.
//!
//! The files that the course provides complete are listed under `restore` in `labs/parts/*.toml`.
//!
//! The student's code is then checked for the few forbidden constructs ([`scan`]). Everything that is
//! rejected, replaced or ignored is reported as a [`Note`].
//!
//! `make project2aa` applies these rules on the student's machine ([`crate::home`]). There, the course's
//! files come from an archive of the starter code that the student received (the [`course::handout`]). The
//! instructor's grader uses the latest version of the course's files instead.

pub(crate) mod additions;
mod assemble;
mod merge;
mod modules;
mod others;
mod rules;
pub mod scan;
mod seals;
pub mod sources;
pub mod unused;

use std::fmt;
use std::path::Path;

pub use assemble::Assembly;
pub use rules::{Base, Rules, given_files_of};
use serde::Serialize;

/// The consequence that a [`Note`] about a submission has for grading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Effect {
    /// The submission is not graded and gets no points.
    Rejected,
    /// The student edited code that the course provides. The grader ignores the edit and compiles the
    /// course's version instead.
    Replaced,
    /// The grader does not use a file that the student added or changed.
    Ignored,
    /// The submission is incomplete or unusually packed, so the grader had to guess how to read it. The note
    /// states the guess.
    Assumed,
    /// The instructor should look at the submission.
    Review,
}

/// One finding about a submission.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Note {
    /// The consequence for grading, such as a rejection or an ignored file.
    pub effect: Effect,
    /// The file, followed by a colon and the line if there is one. Empty for the whole submission.
    pub at: String,
    /// The text for the student: what the check of the submission found, and what to do about it.
    pub message: String,
}

impl Note {
    /// Creates a note about a file. Control characters are replaced, because students choose the file names.
    pub fn new(effect: Effect, file: &Path, line: Option<usize>, message: impl AsRef<str>) -> Note {
        let printable = |text: &str| text.replace(|c: char| c.is_control(), "\u{fffd}");
        let line = line.map_or_else(String::new, |line| format!(":{line}"));
        let at = printable(&format!("{}{line}", file.display()));
        Note { effect, at, message: printable(message.as_ref()) }
    }

    /// Creates a note about the whole submission.
    pub fn general(effect: Effect, message: impl AsRef<str>) -> Note {
        Note::new(effect, Path::new(""), None, message)
    }

    /// Returns whether this note reports a problem that makes the grader reject the whole submission.
    pub fn is_rejection(&self) -> bool {
        self.effect == Effect::Rejected
    }
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Effect::Rejected => "rejected",
            Effect::Replaced => "replaced",
            Effect::Ignored => "ignored",
            Effect::Assumed => "assumed",
            Effect::Review => "review",
        })
    }
}
