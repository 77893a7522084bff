//! Checks whether a failure report shows a difference, and leads to the faulty function.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use course::manifest::{Course, Hole};
use course::tasks::Tasks;
use labs::grade::TestResult;
use labs::report::explain::reading_list;
use serde::Serialize;
use stamper::Stamper;

use crate::text::promises::section;

/// The assessment of the first report of one planted bug.
#[derive(Default, Serialize)]
pub struct Review {
    pub bug: String,
    /// The elapsed time of the tests up to the report, which ran one at a time.
    pub seconds: f64,
    test: String,
    seen: String,
    read: String,
    pub shows_difference: bool,
    /// The students' functions that the bug changes. A bug in given code has none.
    pub planted_in: Vec<String>,
    /// The students' functions that the report cites, or that its sections contain or name outside the hints.
    pub candidates: Vec<String>,
}

impl Review {
    pub fn is_useful(&self) -> bool {
        self.shows_difference && self.planted_in.iter().any(|path| self.candidates.contains(path))
    }
}

/// The pages of the book by their file names, with the generated tables of functions.
pub struct Book<'a> {
    course: &'a Course,
    pages: BTreeMap<String, String>,
}

impl<'a> Book<'a> {
    pub fn read(root: &Path, stamper: &'a Stamper) -> Result<Book<'a>> {
        let (course, mut pages) = (stamper.course(), BTreeMap::new());
        for entry in std::fs::read_dir(root.join("docs/src"))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.ends_with(".md") {
                let mut page = course::read_text(entry.path())?;
                for part in &course.parts {
                    page = stamper::holes::expand(root, stamper.crates(), part, &page)?;
                }
                pages.insert(name, page);
            }
        }
        Ok(Book { course, pages })
    }

    /// Assesses the `first` failure of `bug`, which changes the functions at the paths `changed`.
    pub fn review(&self, bug: &str, changed: &[String], first: Option<&TestResult>) -> Review {
        let planted_in = changed.iter().filter(|path| self.course.hole(path).is_some()).cloned().collect();
        let test = first.map(|test| test.info.name.clone()).unwrap_or_default();
        let review = Review { bug: bug.to_owned(), test, planted_in, ..Review::default() };
        let finding = first.and_then(|test| test.failure.as_ref()?.findings.first());
        let Some((test, finding)) = first.zip(finding) else { return review };
        let read = reading_list(&finding.section, &test.info.handout);
        let text_of = |reference: &str| {
            let (page, anchor) = reference.split_once('#')?;
            section(self.pages.get(page)?, anchor)
        };
        let text: String = read.split(", ").filter_map(text_of).collect();
        let functions_of = |reference: &str| {
            let (page, anchor) = reference.split_once('#')?;
            let part = self.course.parts.iter().find(|part| part.handout == page)?;
            Some(Vec::from_iter(
                Tasks::of(part).ok()?.functions_of_section(part, anchor).into_iter().map(str::to_owned),
            ))
        };
        let named = Vec::from_iter(read.split(", ").filter_map(functions_of).flatten());
        let is_candidate = |hole: &&Hole| {
            named.iter().any(|name| name == hole.name())
                || read.split(", ").any(|reference| reference == hole.handout || hole.implements(reference))
                || text.split('`').skip(1).step_by(2).any(|name| self.is_only_name_of(name, hole))
        };
        let candidates = self.holes().filter(is_candidate).map(|hole| hole.path.clone()).collect();
        let shows_difference = finding.seen != finding.promised && shows_difference(&finding.seen);
        Review { seen: finding.seen.clone(), read, shows_difference, candidates, ..review }
    }

    fn holes(&self) -> impl Iterator<Item = &Hole> {
        self.course.parts.iter().flat_map(|part| &part.holes)
    }

    /// Returns whether `name` means `hole` and no other function that students write.
    fn is_only_name_of(&self, name: &str, hole: &Hole) -> bool {
        let is_named = |hole: &&Hole| {
            hole.path.strip_suffix(name.trim_end_matches("()")).is_some_and(|rest| rest.ends_with("::"))
        };
        is_named(&hole) && self.holes().filter(is_named).count() == 1
    }
}

/// Returns false if `observed` is empty or contrasts a value with itself. It is prose, so this
/// recognizes only `3 instead of 3` and the like, and a last list or struct that repeats an earlier one.
fn shows_difference(observed: &str) -> bool {
    let word = |word: Option<&str>| word.unwrap_or_default().trim_matches([',', '.', ';', ':']).to_owned();
    let contrasts_equals =
        [" instead of ", ", not ", " expected ", " but should be "].iter().any(|contrast| {
            observed
                .split_once(contrast)
                .is_some_and(|(left, right)| word(left.rsplit(' ').next()) == word(right.split(' ').next()))
        });
    let names_expectation = ["instead of", "expected", "should"].iter().any(|word| observed.contains(word));
    let repeats = bracketed(observed).split_last().is_some_and(|(last, earlier)| match names_expectation {
        true => earlier.last() == Some(last),
        false => earlier.contains(last),
    });
    !(observed.trim().is_empty() || contrasts_equals || repeats)
}

/// Returns the outermost lists and structs in `text`.
fn bracketed(text: &str) -> Vec<&str> {
    let (mut values, mut starts) = (Vec::new(), Vec::new());
    for (at, bracket) in text.match_indices(['[', '{', ']', '}']) {
        if matches!(bracket, "[" | "{") {
            starts.push(at);
        } else if let Some(start) = starts.pop().filter(|_| starts.is_empty()) {
            values.push(&text[start..=at]);
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_with_equal_actual_and_expected_values_shows_no_difference() {
        assert!(!shows_difference("the log [1@1 2@1] received [1@1]; now it is [1@1 2@1]"));
        assert!(!shows_difference("the log is [1@1 2@1], but should be [1@1 2@1]"));
        assert!(!shows_difference("the term is 3 instead of 3."));
        assert!(shows_difference("the log [1@1 2@1] is now [1@1] instead of [1@1 2@1]"));
        assert!(shows_difference("the term is 3 instead of 4."));
    }
}
