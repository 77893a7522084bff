//! Assembles the source code that the grader compiles and tests, by combining the course's own files with the
//! files that a student submitted.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use course::manifest::Part;
use course::seal;
use course::tree::{Content, Files};

use super::merge::{AddedFields, Versions};
use super::rules::{Base, Rules, manifests};
use super::scan::{self, MutableTypes};
use super::sources::Sources;
use super::{Effect, Note, additions, modules, others, unused};

/// Maximum number of notes about one submission.
const NOTES_MAX: usize = 50;
/// A `compile_error!` that is appended to a file that cannot be scanned for forbidden constructs, so that no
/// unscanned file ever compiles.
const UNSCANNABLE_FILE_ERROR: &str = "\ncompile_error!(\"the submission rules cannot read this file\");\n";

/// The source tree to compile for a submission, with notes on what the submission rules rejected, replaced or
/// ignored.
#[derive(Debug, Default)]
pub struct Assembly {
    /// The whole tree to build.
    pub files: Files,
    /// The student's versions, exactly as submitted, of the source files that go into the graded build,
    /// whether whole or merged with the course's version.
    pub own: Files,
    /// The notes on what the grader rejected, replaced or ignored in the submission, most serious first.
    pub notes: Vec<Note>,
    /// Whether one of the student's changes, such as an edit to course-provided code, was undone for grading.
    /// The student's code may then no longer compile.
    pub may_break_build: bool,
    /// The parts as the student's tree was handed out with them. An older tree may have other holes than `files`.
    pub handed_out_parts: Vec<Part>,
}

impl Assembly {
    /// Returns whether the submission is rejected.
    pub fn is_rejected(&self) -> bool {
        self.notes.iter().any(Note::is_rejection)
    }
}

impl Rules {
    /// Builds the source tree to grade, by combining the student's `submitted` files with the course's own
    /// files. A submitted file is used only if it is compiled for one of the test suites in `suites`.
    ///
    /// # Errors
    /// A suite does not exist.
    pub fn assemble(&self, submitted: &Sources, base: &Base<'_>, suites: &[&str]) -> Result<Assembly> {
        let mut roots = BTreeSet::new();
        for suite in suites {
            roots.extend(self.folders_of(suite)?);
        }
        let assemble = || {
            let (notes, may_break_build) = others::ignored_file_notes(self, base, submitted);
            let handed_out_parts =
                manifests(base.files.iter().map(|(file, content)| (&**file, &*content.bytes))).collect();
            let (files, own) = (self.files.clone(), Files::new());
            let assembly = Assembly { files, own, notes, may_break_build, handed_out_parts };
            let (added_fields, code_to_scan) = Default::default();
            let is_open_level = self.mark().is_open_level();
            Assembler { rules: self, base, submitted, is_open_level, added_fields, code_to_scan, assembly }
                .run(&roots)
        };
        std::thread::scope(|scope| {
            let thread = scan::parser_thread().spawn_scoped(scope, assemble);
            let thread = thread.context("cannot start a thread: free some memory, or raise `ulimit -v`")?;
            thread.join().map_err(|_| anyhow!("internal error: checking the submission panicked"))
        })
    }
}

/// The working state of one call to [`Rules::assemble`], which combines a student's files with the course's
/// into the source tree to grade.
struct Assembler<'a> {
    rules: &'a Rules,
    base: &'a Base<'a>,
    submitted: &'a Sources,
    /// Whether the student works at the harder ("open") difficulty level. At that level, unused helper
    /// functions are stripped from the course-provided files.
    ///
    /// The grader's own copy has no part solved, so it lacks the helpers that only solutions use. A student
    /// who received some parts already solved needs those helpers. The grader therefore copies them from the
    /// submission.
    is_open_level: bool,
    added_fields: AddedFields,
    /// The student's code to scan for forbidden constructs: each file with its text, and the line ranges that
    /// go into the graded tree.
    code_to_scan: Vec<(PathBuf, &'a str, Vec<RangeInclusive<usize>>)>,
    assembly: Assembly,
}

impl<'a> Assembler<'a> {
    fn run(mut self, roots: &BTreeSet<&Path>) -> Assembly {
        self.find_added_fields(roots);
        // Each entry is the folder of a module's children, and the files that may hold the module.
        let mut pending: Vec<_> =
            roots.iter().map(|root| (root.to_path_buf(), vec![root.join("lib.rs")])).collect();
        let (mut seen, mut texts) = (BTreeSet::new(), Vec::new());
        while let Some((folder, files)) = pending.pop() {
            let Some(text) = self.add_module(&files) else { continue };
            // Parsing is slow, and most files declare no module.
            let may_declare = text.split_whitespace().any(|word| word.ends_with("mod"));
            let tokens = may_declare.then(|| modules::compiled_tokens(&text)).flatten();
            let modules = modules::declared_modules(tokens.unwrap_or_default(), &folder);
            texts.push(text);
            for module in modules.into_iter().filter(|module| seen.insert(module.clone())) {
                let files = vec![module.with_extension("rs"), module.join("mod.rs")];
                pending.push((module, files));
            }
        }
        self.scan(&texts);
        self.report_removed_files(roots);
        let Assembly { files, own, notes, .. } = &mut self.assembly;
        notes.extend(additions::complete_course_code(self.rules, files, own, roots));
        notes.extend(unused::notes(self.rules, self.submitted, [files, self.base.files], roots));
        notes.sort();
        notes.dedup();
        if notes.len() > NOTES_MAX {
            let overflow_note = Note::general(
                notes[NOTES_MAX].effect,
                format!("{} more problems are not shown.", notes.len() - NOTES_MAX),
            );
            notes.splice(NOTES_MAX.., [overflow_note]);
        }
        self.assembly
    }

    /// Records the added fields and variants of all files, because a type and the given functions that use it
    /// may be in different files.
    fn find_added_fields(&mut self, roots: &BTreeSet<&Path>) {
        let mut files: Vec<_> = self.submitted.iter().collect();
        files.retain(|(file, _)| roots.iter().any(|root| file.starts_with(root)));
        if !files.iter().any(|(file, bytes)| self.is_changed_given(file, bytes)) {
            return;
        }
        for (file, bytes) in files {
            let has_other_types = |text| !additions::has_same_types(text, &String::from_utf8_lossy(bytes));
            let is_changed = self.is_changed_given(file, bytes)
                || self.base.is_exact && self.current_text(file).is_some_and(has_other_types);
            let student = is_changed.then(|| scan::check_text(bytes).ok()).flatten();
            if let Some(versions) = student.and_then(|student| self.versions(file, student)) {
                versions.find_added_fields(&mut self.added_fields);
            }
        }
    }

    /// Adds a Rust module to the code that the grader will compile, and returns the module's source. `files`
    /// lists the paths at which the module may be stored, such as `x.rs` and `x/mod.rs`.
    fn add_module(&mut self, files: &[PathBuf]) -> Option<String> {
        let (rules, submitted) = (self.rules, self.submitted);
        // On macOS and Windows, `mod helpers` also finds `Helpers.rs`.
        let find = |file: &PathBuf| {
            let mut same_ignoring_case =
                submitted.files.iter().filter(|(name, _)| name.as_os_str().eq_ignore_ascii_case(file));
            submitted.files.get(file).or_else(|| Some(same_ignoring_case.next()?.1))
        };
        let present: Vec<_> = files.iter().filter_map(|file| Some((file, find(file)?))).collect();
        let given =
            files.iter().find(|file| rules.given_files.contains(*file) && rules.files.contains_key(*file));
        let (file, content) = match present[..] {
            [] => return self.add_missing_module(files, given.is_some()),
            [only] => only,
            [(file, _), (other, _), ..] => {
                let message =
                    format!("The same module is also in {}. Remove one of the files.", other.display());
                return self.reject(file, &message);
            }
        };
        if let Some(text) = self.current_text(file).filter(|text| content.as_deref() == Ok(text.as_bytes())) {
            return Some(text.to_owned());
        }
        let text = match content.as_deref().map_err(String::as_str).and_then(|bytes| scan::check_text(bytes))
        {
            Ok(text) => text,
            Err(message) => return self.reject(file, message),
        };
        match given {
            Some(given) if self.is_changed_given(given, text.as_bytes()) => {
                self.add_given_file(given, file, text)
            }
            Some(given) => self.current_text(given).map(str::to_owned),
            None => Some(self.add_student_file(files, file, text)),
        }
    }

    /// Supplies a module that is missing from the submission, and returns its source text. `files` lists the
    /// paths at which the module may be stored. `is_given` says whether the course provides the file
    /// complete.
    ///
    /// Normally uses the file that the student originally received, because it may contain solutions of
    /// earlier parts. Uses the grader's current file instead in two cases:
    ///
    /// - The grader cannot tell exactly which files the student received.
    /// - `is_given` is true, and the student does not work at the harder ("open") difficulty level.
    fn add_missing_module(&mut self, files: &[PathBuf], is_given: bool) -> Option<String> {
        let is_link = |folder: &&Path| self.submitted.files.contains_key(*folder);
        if let Some(link) = files.iter().flat_map(|file| file.ancestors()).find(is_link) {
            return self.reject(link, "This folder is a link. Put a regular folder in its place.");
        }
        // The handout has the student's own starting point, in which earlier parts may be solved.
        let base = self.base.files;
        let handed_out =
            files.iter().find_map(|file| Some((file, scan::check_text(&base.get(file)?.bytes).ok()?)));
        if let Some((file, text)) = handed_out.filter(|_| self.base.is_exact && !is_given) {
            return Some(self.add_student_file(files, file, text));
        }
        if let Some((file, text)) = handed_out.filter(|_| self.base.is_exact && self.is_open_level) {
            return self.add_given_file(file, file, text);
        }
        let Some(text) = files.iter().find_map(|file| self.current_text(file)) else {
            self.assembly.may_break_build = true;
            return None;
        };
        if !is_given {
            let message = "Some files with holes (functions for you to write) were not submitted, so their \
                 unsolved versions were used. `make handin` writes a complete archive.";
            self.assembly.notes.push(Note::general(Effect::Assumed, message));
        }
        Some(text.to_owned())
    }

    /// Adds the student's source `text`, under the path `file`, to the code that the grader will compile.
    /// Returns the text. First removes the course's version of the same module, which may be at any of the
    /// paths `files`.
    fn add_student_file(&mut self, files: &[PathBuf], file: &Path, text: &'a str) -> String {
        files.iter().for_each(|file| drop(self.assembly.files.remove(file)));
        // Seals are located in the syntax tree, so a file with seals must also parse.
        let is_readable = text.parse::<proc_macro2::TokenStream>().is_ok()
            && (seal::find(text).is_empty() || syn::parse_file(text).is_ok());
        let guard = if is_readable { "" } else { UNSCANNABLE_FILE_ERROR };
        self.assembly.files.insert(file.to_owned(), Content::new(format!("{text}{guard}")));
        self.assembly.own.insert(file.to_owned(), Content::new(text));
        let all_lines = 1..=usize::MAX;
        self.code_to_scan.push((file.to_owned(), text, vec![all_lines]));
        text.to_owned()
    }

    /// Adds a course-provided file to the code that the grader will compile, and returns the resulting
    /// source. The student's additions to the file are kept. The student's other changes are discarded, each
    /// with a note.
    ///
    /// `given` is the file's path in the course. `file` and `text` are its path and contents in the
    /// submission.
    fn add_given_file(&mut self, given: &Path, file: &Path, text: &'a str) -> Option<String> {
        // Without the guided version of the file, every item of the student's may have been trimmed.
        let guided =
            self.rules.untrimmed_files.get(given).and_then(|file| std::str::from_utf8(&file.bytes).ok());
        let untrimmed = self.is_open_level.then(|| guided.unwrap_or(text));
        let merged = self.versions(given, text).map(|versions| versions.merge(&self.added_fields, untrimmed));
        let dropped = merged
            .as_ref()
            .map_or_else(|| vec![(1, "this file".to_owned())], |merged| merged.dropped_changes.clone());
        for (line, item) in dropped {
            let message = format!(
                "{}, which is given code. The grader uses the course's version. Additions to this file are kept: \
                 put your change into a new function, or undo it.",
                self.base.describe_change(&item)
            );
            self.assembly.notes.push(Note::new(Effect::Replaced, file, Some(line), message));
            self.assembly.may_break_build = true;
        }
        let Some(merged) = merged else { return self.current_text(given).map(str::to_owned) };
        self.assembly.files.insert(given.to_owned(), Content::new(merged.text.clone()));
        self.assembly.own.insert(given.to_owned(), Content::new(text));
        self.code_to_scan.push((file.to_owned(), text, merged.kept_lines));
        Some(merged.text)
    }

    /// Reports the student's changes to files that the course has removed.
    fn report_removed_files(&mut self, roots: &BTreeSet<&Path>) {
        for (file, bytes) in self.submitted.iter() {
            let is_changed = self.base.files.get(file).is_some_and(|original| original.bytes != bytes);
            let is_removed = !self.rules.files.contains_key(file) && !self.assembly.files.contains_key(file);
            if is_changed
                && is_removed
                && !self.is_open_level
                && roots.iter().any(|root| file.starts_with(root))
            {
                let message = "The course no longer has this file, so your changes to it are not used. \
                               Run `make update`, and move them to another file.";
                self.assembly.notes.push(Note::new(Effect::Replaced, file, Some(1), message));
                self.assembly.may_break_build = true;
            }
        }
    }

    /// Scans the student's code, and rejects the submission if it uses forbidden constructs such as `unsafe`.
    /// Also checks the hex-encoded solutions that were handed out for solved parts, since a student could
    /// alter or move them. `modules` holds the source of every compiled module.
    fn scan(&mut self, modules: &[String]) {
        let mutable_types = MutableTypes::new(modules);
        let mut sealable = self.rules.sealable.clone();
        // A function may have been renamed since the tree was sealed.
        manifests(self.submitted.iter()).for_each(|part| sealable.add(&part));
        for (file, text, lines) in &self.code_to_scan {
            let found = scan::scan_file(text, &mutable_types);
            let found = found.into_iter().map(|(line, construct)| (line, construct.message()));
            let found = found.chain(sealable.check(text, &mutable_types));
            let used = found.filter(|(line, _)| lines.iter().any(|lines| lines.contains(line)));
            self.assembly
                .notes
                .extend(used.map(|(line, reason)| Note::new(Effect::Rejected, file, Some(line), reason)));
        }
    }

    fn is_changed_given(&self, file: &Path, bytes: &[u8]) -> bool {
        let differs_from = |files: &Files| files.get(file).is_none_or(|content| content.bytes != bytes);
        self.rules.given_files.contains(file)
            && differs_from(&self.rules.files)
            && (self.is_open_level || differs_from(self.base.files))
    }

    fn versions(&self, file: &Path, student: &'a str) -> Option<Versions<'a>> {
        let current = self.current_text(file)?;
        let base = self.base.files.get(file).and_then(|content| scan::check_text(&content.bytes).ok());
        Versions::parse(base.unwrap_or(current), student, current)
    }

    fn current_text(&self, file: &Path) -> Option<&'a str> {
        std::str::from_utf8(&self.rules.files.get(file)?.bytes).ok()
    }

    fn reject(&mut self, file: &Path, message: &str) -> Option<String> {
        self.assembly.notes.push(Note::new(Effect::Rejected, file, Some(1), message));
        None
    }
}
