//! The similarity check: compares each submission with the reference solution, and with the other submissions.

mod fingerprints;
mod reference;
#[cfg(test)]
mod tests;
pub mod winnowing;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use labs::manifest::Course;
use labs::stamp::MARK;
use labs::stamp::tree::{self, Content, Files};
use labs::submission::Rules;
use labs::submission::scan::check_text;

pub(crate) use self::fingerprints::Fingerprints;
use self::reference::Reference;
use self::winnowing::{Prints, SimilarPair, Source};
use crate::submission::build_dir::BuildDir;
use crate::submission::{intake, prepare, release};

/// The code of one submission. The default has none.
#[derive(Clone, Default)]
pub(crate) struct Code {
    /// The files that students edit.
    files: Files,
    /// The contents of `labs/stamped.toml`, if the submission has that file.
    mark: Option<Vec<u8>>,
}

impl Code {
    /// Reads the submission at `path`. An unreadable one has no code.
    pub fn read(path: &Path, rules: &Rules) -> Code {
        let Ok((sources, _)) = intake::open(path, rules) else { return Code::default() };
        // The part that is graded may not compile a file that is unsafe to parse.
        let is_compared = |(file, bytes): &(&Path, &[u8])| {
            rules.is_students(file) && file.to_str().is_some() && check_text(bytes).is_ok()
        };
        let files =
            sources.iter().filter(is_compared).map(|(file, bytes)| (file.into(), Content::new(bytes)));
        Code { files: files.collect(), mark: sources.get(MARK).map(<[u8]>::to_vec) }
    }

    pub fn prints(&self) -> Prints {
        winnowing::function_prints(&self.files)
    }
}

/// The similarity check of one run of `grade-all`.
pub(crate) struct Check {
    pub fingerprints: Fingerprints,
    course: Course,
    /// The solution of each graded part, by its id. Empty if this copy of the course has no solutions.
    references: Vec<(String, Reference)>,
    /// The fingerprints of the course's code, which does not make two submissions similar. It includes the reference
    /// solution, because trees that start at a later part have some of it.
    given_code: Prints,
    /// The matches with the reference solution, for each submission of this run.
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
        let reference = |id: &String| Some((id.clone(), Reference::new(build_dir.solutions().get(id)?)));
        let references = parts.iter().filter_map(|part| reference(&part.id)).collect();
        let mut solved =
            if prepare::has_solutions(root) { tree::of_course(root, &[])? } else { Files::new() };
        solved.retain(|file, _| build_dir.preparer.rules.is_students(file));
        let mut given_code = Prints::new();
        for files in [solved, build_dir.handed_out()] {
            // Earlier releases stored the fingerprints of whole files.
            given_code
                .extend(winnowing::function_prints(&files).into_iter().chain(winnowing::prints(&files)));
        }
        Ok(Check { fingerprints, course: course.clone(), references, given_code, matches: BTreeMap::new() })
    }

    /// Returns whether submissions are compared with the reference solution.
    pub(crate) fn has_references(&self) -> bool {
        !self.references.is_empty()
    }

    /// Adds the submission `name`, in place of an earlier one with that name.
    pub fn add(&mut self, name: &str, code: &Code) {
        self.fingerprints.own.insert(name.to_owned(), code.prints());
        if !self.has_references() {
            return;
        }
        let sequences = reference::sequences(&code.files);
        let solved = code.mark.as_ref().map_or(Vec::new(), |mark| release::solved_parts(mark, &self.course));
        let matches = self.references.iter().filter_map(|(part, reference)| {
            let (percent, places) = reference.find_in(&sequences)?;
            let source =
                if solved.contains(&&**part) { winnowing::SOLVED_TREE } else { winnowing::REFERENCE };
            Some(SimilarPair { names: [name.to_owned(), format!("{source}{part}")], percent, places })
        });
        self.matches.insert(name.to_owned(), matches.collect());
    }

    /// Updates `pairs`, the stored results of earlier runs.
    pub fn update(&self, pairs: &mut Vec<SimilarPair>) {
        pairs
            .retain(|pair| pair.source() == Source::Submission || !self.matches.contains_key(&pair.names[0]));
        pairs.extend(self.matches.values().flatten().cloned());
        self.fingerprints.compare(&self.given_code, pairs);
    }
}
