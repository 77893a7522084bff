//! The similarity check: compares each submission with the course's solutions, and with the other submissions.

mod cores;
mod fingerprints;
mod reference;
#[cfg(test)]
mod tests;
pub mod winnowing;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Result;
use course::manifest::Course;
use course::tree::{self, Content, Files, MARK};
use labs::submission::Rules;
use labs::submission::scan::check_text;

use self::cores::Core;
pub(crate) use self::fingerprints::Fingerprints;
use self::reference::Reference;
use self::winnowing::{Prints, SimilarPair, Source};
use crate::submission::build_dir::BuildDir;
use crate::submission::prepare::{self, Prepared};
use crate::submission::{intake, release};

/// The code of one submission. The default has none.
#[derive(Clone, Default)]
pub(crate) struct Code {
    /// The files that students edit.
    files: Files,
    /// The parts whose readable solutions came with the submitted tree.
    solved_parts: Vec<String>,
}

impl Code {
    pub fn of(prepared: &Prepared) -> Code {
        Code { files: prepared.written.clone(), solved_parts: prepared.solved_parts.clone() }
    }

    /// Reads the submission at `path`. An unreadable one has no code.
    pub fn read(path: &Path, rules: &Rules) -> Code {
        let Ok((sources, _)) = intake::open(path, rules) else { return Code::default() };
        let files = sources.iter().filter(|(file, _)| rules.is_students(file));
        let solved_parts = release::solved_parts(sources.get(MARK).unwrap_or_default(), rules.course());
        Code {
            files: files.map(|(file, bytes)| (file.into(), Content::new(bytes))).collect(),
            solved_parts: solved_parts.into_iter().map(str::to_owned).collect(),
        }
    }
}

/// The similarity check of one run of `grade-all`.
pub(crate) struct Check {
    pub fingerprints: Fingerprints,
    /// The files that students edit, as the course hands them out.
    handed_out: Files,
    /// The solution of each graded part, by its id. Empty if this copy of the course has no solutions.
    references: Vec<(String, Reference)>,
    /// The other solutions of those parts.
    cores: Vec<Core>,
    /// The token sequences of the course's code, which do not make a submission similar to one of those.
    given_sequences: Prints,
    /// The fingerprints of the course's code, which does not make two submissions similar. It includes the reference
    /// solution, because trees that start at a later part have some of it.
    given_code: Prints,
    /// The matches with the solutions, for each submission of this run.
    matches: BTreeMap<String, Vec<SimilarPair>>,
}

impl Check {
    /// Starts a check of `target`, which also covers the stored `fingerprints`.
    pub fn new(
        build_dir: &BuildDir,
        course: &Course,
        target: &str,
        fingerprints: Fingerprints,
    ) -> Result<Check> {
        let (root, parts) = (build_dir.root(), course.target(target)?.1);
        let solutions =
            Vec::from_iter(parts.iter().filter_map(|part| build_dir.solutions().get_key_value(&part.id)));
        let rules = build_dir.preparer.default_rules()?;
        let mut open_level = rules.files().clone();
        open_level.retain(|file, _| rules.is_students(file));
        let given = reference::sequences(&open_level);
        let references =
            solutions.iter().map(|(id, files)| ((*id).clone(), Reference::new(files, &given))).collect();
        let mut solved =
            if prepare::has_solutions(root) { tree::of_course(root, &[])? } else { Files::new() };
        solved.retain(|file, _| build_dir.preparer.rules.is_students(file));
        let (mut given_code, mut given_sequences, handed_out) =
            (Prints::new(), Prints::new(), build_dir.handed_out());
        for files in [&solved, &handed_out] {
            // Earlier releases stored the fingerprints of whole files.
            given_code.extend(winnowing::function_prints(files).into_iter().chain(winnowing::prints(files)));
            given_sequences.extend(reference::sequences(files));
        }
        let cores = Core::read_all(root, &solutions, &given_sequences)?;
        Ok(Check {
            fingerprints,
            handed_out,
            references,
            cores,
            given_sequences,
            given_code,
            matches: BTreeMap::new(),
        })
    }

    /// Returns whether submissions are compared with the reference solution.
    pub(crate) fn has_references(&self) -> bool {
        !self.references.is_empty()
    }

    /// Applies `hash` to the files of `code` that the student has changed.
    fn hash_changed_files<T: Send>(&self, code: &Code, hash: impl FnOnce(&Files) -> T + Send) -> T {
        // The part that is graded may not compile a file that is unsafe to parse.
        let is_compared = |(file, content): &(&PathBuf, &Content)| {
            self.handed_out.get(*file).is_none_or(|given| given.bytes != content.bytes)
                && file.to_str().is_some()
                && check_text(&content.bytes).is_ok()
        };
        let changed =
            || code.files.iter().filter(is_compared).map(|(file, content)| (file.clone(), content.clone()));
        // The tokenizer keeps every text until its thread ends.
        let hashed = std::thread::scope(|scope| scope.spawn(|| hash(&changed().collect())).join());
        hashed.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Returns the fingerprints of `files`, except those of the course's code.
    fn own_prints(&self, files: &Files) -> Prints {
        let mut prints = winnowing::function_prints(files);
        prints.retain(|print, _| !self.given_code.contains_key(print));
        prints
    }

    /// Returns the fingerprints of a submission of another class.
    pub fn prints(&self, code: &Code) -> Prints {
        self.hash_changed_files(code, |files| self.own_prints(files))
    }

    /// Adds the submission `name`, in place of an earlier one with that name.
    pub fn add(&mut self, name: &str, code: &Code) {
        let (prints, mut sequences) =
            self.hash_changed_files(code, |files| (self.own_prints(files), reference::sequences(files)));
        self.fingerprints.own.insert(name.to_owned(), prints);
        if !self.has_references() {
            return;
        }
        let matches = self.references.iter().filter_map(|(part, reference)| {
            let (percent, places) = reference.find_in(&sequences)?;
            let source =
                if code.solved_parts.contains(part) { winnowing::SOLVED_TREE } else { winnowing::REFERENCE };
            Some(SimilarPair { names: [name.to_owned(), format!("{source}{part}")], percent, places })
        });
        let mut matches = Vec::from_iter(matches);
        sequences.retain(|hash, _| !self.given_sequences.contains_key(hash));
        matches.extend(self.cores.iter().filter_map(|core| {
            let ((percent, places), source) = (core.find_in(&sequences)?, winnowing::OTHER_SOLUTION);
            Some(SimilarPair { names: [name.to_owned(), format!("{source}{}", core.name)], percent, places })
        }));
        self.matches.insert(name.to_owned(), matches);
    }

    /// Updates `pairs`, the stored results of earlier runs.
    pub fn update(&self, pairs: &mut Vec<SimilarPair>) {
        pairs
            .retain(|pair| pair.source() == Source::Submission || !self.matches.contains_key(&pair.names[0]));
        pairs.extend(self.matches.values().flatten().cloned());
        self.fingerprints.compare(&self.given_code, pairs);
    }
}
