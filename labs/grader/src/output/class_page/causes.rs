//! Groups failures by cause: submissions that violate the same rule belong together, whichever test detected
//! it.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};

use super::links::{cause_id, row_id};
use crate::class::entry::Entry;
use crate::results::report::{Status, Test, cut};

/// Maximum number of distinct descriptions of wrong behaviour that the report shows for one cause of failure.
const OBSERVATIONS_MAX: usize = 3;

/// The length at which a description is cut.
const TEXT_MAX: usize = 300;

/// A cause of failure, and the submissions that have it.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Cause {
    /// The string by which the class report groups failed tests. Tests for which [`key`] returns the same
    /// string count as failing for the same reason.
    pub key: String,
    /// The cause's short title.
    pub title: String,
    /// A description of the behaviour that the failed tests expected from the student's code. Empty if the
    /// tests gave none.
    pub promised: String,
    /// The sections of the course's book that explain the behaviour which the failed tests require. May be
    /// empty.
    pub section: String,
    /// The names of the failed tests that the class report groups under this `Cause`.
    pub tests: BTreeSet<String>,
    /// The names of the submissions with this cause.
    pub by: BTreeSet<String>,
    /// The description and the count of each wrong behaviour. The key has no numbers, so that similar ones are counted
    /// together.
    observation_counts: BTreeMap<String, (String, usize)>,
}

impl Cause {
    /// Returns the most common descriptions of what the students' code did wrong, among the test failures
    /// that are grouped under this `Cause`. Each description comes with the number of times that it occurred.
    pub(crate) fn most_seen(&self) -> Vec<(&str, usize)> {
        let mut observations: Vec<_> = self
            .observation_counts
            .values()
            .map(|(observation, count)| (observation.as_str(), *count))
            .collect();
        observations.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        observations.truncate(OBSERVATIONS_MAX);
        observations
    }
}

/// Returns the identifier of the cause for which `test` failed. Tests with the same identifier share one
/// cause.
pub fn key(test: &Test) -> Option<String> {
    let finding = test.failure.as_ref().and_then(|failure| failure.findings.first());
    match (test.status, finding) {
        (Status::Passed, _) => None,
        (Status::NotImplemented, _) => {
            Some(test.missing.as_ref().map_or(String::new(), |hole| hole.path.clone()))
        }
        (_, Some(finding)) if finding.rule == test.name => Some(finding.promised.clone()),
        (_, Some(finding)) => Some(format!("{} {}", finding.rule, finding.title)),
        (..) => Some(mask_numbers(test.died.as_deref().unwrap_or_default())),
    }
}

/// Returns all causes of failure, with those that affect the most submissions first.
pub fn causes(entries: &[Entry]) -> Vec<Cause> {
    let mut causes: BTreeMap<String, Cause> = BTreeMap::new();
    for entry in entries {
        let Some((_, report)) = entry.grade() else { continue };
        for error in &report.errors {
            let cause = causes.entry(mask_numbers(&error.message)).or_default();
            merge(&mut cause.title, &format!("not graded: {}", error.message));
            cause.add_occurrence(&entry.name, &error.at);
        }
        for test in &report.tests {
            let Some(key) = key(test) else { continue };
            let cause = causes.entry(key).or_default();
            cause.tests.insert(test.name.clone());
            cause.add_occurrence(&entry.name, &test.reason_for_instructor());
            cause.describe(test);
        }
    }
    let mut causes: Vec<Cause> = causes.into_iter().map(|(key, cause)| Cause { key, ..cause }).collect();
    causes
        .sort_by(|left, right| right.by.len().cmp(&left.by.len()).then_with(|| left.title.cmp(&right.title)));
    causes
}

impl Cause {
    fn add_occurrence(&mut self, name: &str, observation: &str) {
        self.by.insert(name.to_owned());
        let (description, count) = self.observation_counts.entry(mask_numbers(observation)).or_default();
        merge(description, observation);
        *count += 1;
    }

    fn describe(&mut self, test: &Test) {
        let finding = test.failure.as_ref().and_then(|failure| failure.findings.first());
        // The first test is that of the earliest task.
        if self.section.is_empty() {
            let handout = test.missing.as_ref().map_or(&test.handout, |function| &function.handout);
            self.section = finding.map_or(handout, |finding| &finding.section).clone();
        }
        match finding {
            // Several unit tests can fail for the same requirement.
            Some(finding) if finding.rule == test.name => self.title.clone_from(&finding.promised),
            Some(finding) => (self.title, self.promised) = (finding.title.clone(), finding.promised.clone()),
            None => merge(&mut self.title, &test.reason_for_instructor()),
        }
    }
}

/// Makes `description` cover `text` too. It keeps its numbers as long as all texts are equal.
fn merge(description: &mut String, text: &str) {
    let text = cut(text, TEXT_MAX).to_string();
    *description = if description.is_empty() || *description == text { text } else { mask_numbers(&text) };
}

/// Masks the numbers in `text`, so that messages that differ only in numbers become equal.
fn mask_numbers(text: &str) -> String {
    let mut masked = String::new();
    for c in cut(text, TEXT_MAX).chars() {
        match c {
            '0'..='9' if masked.ends_with('#') => {}
            '0'..='9' => masked.push('#'),
            c => masked.push(c),
        }
    }
    masked
}

/// Renders the report's section on the causes of test failures, most frequent first. `submission_count` is
/// the total number of submissions.
pub(super) fn render(causes: &[Cause], submission_count: usize) -> Html {
    html! {
        section {
            h2 { "What went wrong" }
            @if causes.is_empty() { p.fine { "Nothing went wrong: every submission has full points." } }
            @else { p.legend { "The number counts submissions. # stands for a number that varies." } }
            @for (n, cause) in causes.iter().enumerate() {
                details.cause {
                    summary {
                        span.share style=(format!("--share: {}%", cause.by.len() * 100 / submission_count.max(1))) { (cause.by.len()) }
                        span.title { (cause.title) }
                        @if !cause.section.is_empty() { span.faint { (cause.section) } }
                    }
                    // A browser opens the `details` around the target of a link.
                    dl id=(cause_id(n)) {
                        @if !cause.promised.is_empty() { dt { "promised" } dd { (cause.promised) } }
                        @for (seen, count) in cause.most_seen() { dt { "seen " (count) "×" } dd { (seen) } }
                        @if !cause.tests.is_empty() {
                            dt { "tests" }
                            dd { @for test in &cause.tests { code { (test) } " " } }
                        }
                        dt { "who" }
                        dd { @for name in &cause.by { a href=(format!("#{}", row_id(name))) { (name) } " " } }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_in_failure_messages_are_masked() {
        assert_eq!(mask_numbers("Peers 1 and 22 lead term 317."), "Peers # and # lead term #.");
    }
}
