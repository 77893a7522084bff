//! Applies the submission rules to a student's own tree, so that the student learns before submitting what
//! the grader would reject or replace.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use course::handout;
use course::manifest::Part;
use course::tree::{self, Files, MARK};

use crate::grade::build::{self, CompileError, CompileErrors};
use crate::later_parts;
use crate::report::screen;
use crate::report::text::say;
use crate::submission::sources::Sources;
use crate::submission::{Assembly, Base, Effect, Note, Rules, additions, unused};

/// The folder in which the student's code is compiled the way that the grader would compile it.
const BUILD_FOLDER: &str = "target/submission";
/// The maximum number of compile errors to show when a student's code compiles locally, but would not compile
/// in the grader. This can happen because the grader undoes edits to course-provided code.
const ERRORS_MAX: usize = 3;

/// A student's tree, together with the original files that the student received (the handout).
pub struct StudentTree {
    root: PathBuf,
    handout: Files,
    /// The submission rules of the course release from which this tree was generated.
    pub rules: Rules,
    /// The source files in the student's working directory, including the student's edits.
    pub sources: Sources,
}

impl StudentTree {
    /// Reads the student's repository at `root`, including the *handout*: an archive of the starter code as
    /// the student received it. Returns `None` if `root` is the instructor's repository, which has no
    /// handout.
    ///
    /// # Errors
    /// The handout is missing or damaged, or the tree cannot be read.
    pub fn open(root: &Path) -> Result<Option<StudentTree>> {
        let file = root.join(handout::FILE);
        if !file.exists() && !root.join(MARK).exists() {
            return Ok(None);
        }
        let handout =
            std::fs::read(file).map_err(anyhow::Error::from).and_then(|bytes| handout::unpack(&bytes));
        let handout = handout.with_context(|| {
            format!(
                "cannot read {}: restore it from git, or from the tree that you were given",
                handout::FILE
            )
        })?;
        let (rules, mut sources) = (Rules::new(handout.clone())?, Sources::read(root)?);
        unused::add_finished_files_of_handin(root, &mut sources)?;
        Ok(Some(StudentTree { root: root.to_owned(), handout, rules, sources }))
    }

    /// Returns whether a source file below `folder` differs from the version that the student received.
    pub(crate) fn has_changes_in(&self, folder: &Path) -> bool {
        let mut files = self.sources.iter().filter(|(file, _)| file.starts_with(folder));
        files.any(|(file, bytes)| self.handout.get(file).is_none_or(|original| original.bytes != bytes))
    }

    /// Returns the source tree that the grader would build for the test suites `suites`, by applying the
    /// submission rules. Compiles nothing.
    ///
    /// # Errors
    /// A suite does not exist.
    pub fn assemble(&self, suites: &[&str]) -> Result<Assembly> {
        self.rules.assemble(&self.sources, &Base { files: &self.handout, is_exact: true }, suites)
    }

    /// Returns messages for the student about everything that the grader would reject, replace or ignore when
    /// it runs the test suites `suites`.
    ///
    /// The grader undoes some changes, such as edits to course-provided functions. That can break the build.
    /// If there is such a risk, this function also compiles a copy of the code with those changes undone.
    ///
    /// Pass `false` for `compiles` if the student's code already fails to compile as it is. The extra build
    /// is then skipped.
    ///
    /// # Errors
    /// A suite does not exist, or the compiler cannot be run.
    pub fn check(&self, suites: &[&str], compiles: bool) -> Result<Vec<Note>> {
        let assembly = self.assemble(suites)?;
        if !compiles || !assembly.may_break_build || assembly.is_rejected() {
            return Ok(assembly.notes);
        }
        say("Checking that your code compiles with the grader's versions of the given files.");
        screen::expect_progress();
        let folder = self.root.join(BUILD_FOLDER);
        tree::write(&assembly.files, &folder, true)?;
        for suite in suites {
            let Some(compile_errors) = build::check(&folder, suite)? else { continue };
            let rejections = compile_errors.errors.iter().take(ERRORS_MAX).map(|error| {
                let message = format!(
                    "This does not compile in the grader ({}), because it depends on a change that the \
                     grader discards. Undo that change, which is listed below. The grader's version of your \
                     code is in {BUILD_FOLDER}.",
                    error.message
                );
                Note::new(Effect::Rejected, Path::new(&error.at), None, message)
            });
            return Ok(rejections.chain(assembly.notes).collect());
        }
        Ok(assembly.notes)
    }

    /// Writes the tree that the grader would build for `parts` after the student's code has failed with
    /// `errors`, in which the files of later parts are as they were handed out, or the course's code is
    /// completed for added fields and variants. Returns its folder and the grader's notes, or `None` if the
    /// grader has no such tree that compiles.
    ///
    /// # Errors
    /// The tree cannot be written, or the compiler cannot be run.
    pub fn without_later_parts(
        &self,
        parts: &[&Part],
        errors: &CompileErrors,
    ) -> Result<Option<(PathBuf, Vec<Note>)>> {
        let suites = Part::suites(parts);
        let assembly = self.assemble(&suites)?;
        let last = parts.last().filter(|_| !assembly.is_rejected());
        let Some(last) = last else { return Ok(None) };
        let is_in_student_file = |error: &CompileError| {
            let file = Path::new(error.at.split(':').next().unwrap_or_default());
            self.rules.is_students(file) && assembly.own.contains_key(file)
        };
        let assembly = if let Some(assembly) = later_parts::set_aside(&self.rules, &assembly, last, errors) {
            say(
                "The file of a later part does not compile. Compiling a copy of your code without that part.",
            );
            assembly
        } else if assembly.notes.iter().any(additions::is_completion_note)
            && !errors.errors.iter().any(is_in_student_file)
        {
            say("The course's code lacks a field or variant that you added. Compiling a completed copy.");
            assembly
        } else {
            return Ok(None);
        };
        let folder = self.root.join(BUILD_FOLDER);
        tree::write(&assembly.files, &folder, true)?;
        for suite in suites {
            if build::check(&folder, suite)?.is_some() {
                return Ok(None);
            }
        }
        Ok(Some((folder, assembly.notes)))
    }
}

/// Calls [`StudentTree::without_later_parts`] for the tree at `root`. Returns `None` if that fails, or if
/// `root` is the course's own repository; the caller then reports `errors`.
pub fn without_later_parts(
    root: &Path,
    parts: &[&Part],
    errors: &CompileErrors,
) -> Option<(PathBuf, Vec<Note>)> {
    StudentTree::open(root).ok()??.without_later_parts(parts, errors).ok()?
}

/// Returns messages for the student about what the grader would reject, replace or ignore in the code at
/// `root` (see [`StudentTree::check`]). Returns none if `root` is the course's own repository.
///
/// If the check itself fails, the result is one message with the reason. This is not treated as a rejection,
/// because the problem may be local, and the instructor's grader may still accept the code.
pub fn check(root: &Path, suites: &[&str], compiles: bool) -> Vec<Note> {
    let notes =
        StudentTree::open(root).and_then(|tree| tree.map(|tree| tree.check(suites, compiles)).transpose());
    let failure_note = |error| {
        vec![Note::general(Effect::Assumed, format!("The submission rules could not be checked: {error:#}."))]
    };
    notes.map_or_else(failure_note, Option::unwrap_or_default)
}
