//! Collects what a student needs in order to act on a failure: the requirement, the observed behaviour, the
//! texts to read and the functions to look at. A report and its summary both start with these.

use course::manifest::{Course, Hole};
use course::tasks::Tasks;
use verdict::{FailureKind, Finding};

use super::text::sanitize;
use crate::grade::TestResult;

/// A paragraph of a report, after its label.
pub(super) type Item = (&'static str, String);

/// Returns the first paragraphs of the report of the failed test `result`. They name the student's functions
/// only if `course` is given.
pub(super) fn of(result: &TestResult, course: Option<&Course>) -> Vec<Item> {
    let kind = result.failure.as_ref().and_then(|failure| kind_note(failure.kind));
    let mut items = Vec::from_iter(kind.map(|note| ("", note.to_owned())));
    let cause = result.failure.as_ref().and_then(|failure| failure.findings.first());
    match cause {
        Some(cause) => items.extend([
            ("promised", sanitize(&cause.promised)),
            ("seen", sanitize(&cause.seen)),
            ("risk", cause.why.clone()),
        ]),
        None => items.extend(crash(result)),
    }
    let references = reading_list(cause.map_or("", |cause| &cause.section), &result.info.handout);
    items.push(("read", for_display(&references, course)));
    items.extend(course.map(|course| ("look at", functions(course, result, &references).join(", "))));
    if let Some(Finding { rule, title, layer, .. }) = cause
        && layer != "exact"
        && layer != "panic"
    {
        items.push(("rule", format!("{rule} {title} ({layer})")));
    }
    items
}

fn kind_note(kind: FailureKind) -> Option<&'static str> {
    match kind {
        FailureKind::Harness => Some(
            "A checker failed with an internal error, so this run says nothing about your code. Please report it.",
        ),
        FailureKind::NotDeterministic => Some(
            "Your code is not deterministic: two runs with the same input differed. Look for iteration over \
             a HashMap, use of the clock, or a random number that does not come from the seed.",
        ),
        FailureKind::Broken | FailureKind::Panicked => None,
    }
}

fn crash(result: &TestResult) -> Vec<Item> {
    let reason = result.died.as_deref().unwrap_or("ended without reporting a result");
    let lines = Vec::from_iter(result.printed.lines().filter(|line| !line.trim().is_empty()));
    let printed = lines[lines.len().saturating_sub(6)..].iter().map(|line| format!("│ {line:.160}\n"));
    vec![
        ("promised", result.info.about.clone()),
        ("seen", format!("The test's process {reason}.")),
        ("during", result.seed.map_or(String::new(), |seed| format!("seed {seed}"))),
        ("printed", printed.collect()),
    ]
}

/// Returns the paragraph that names the stubs which may have caused the failure. It is empty if there are none.
pub(super) fn stubs(result: &TestResult) -> Item {
    let explanation =
        "you have not written these functions yet, so they are still the given stubs, which do nothing";
    (
        "note",
        if result.inert.is_empty() {
            String::new()
        } else {
            format!("{explanation}: {}", result.inert.join(", "))
        },
    )
}

/// Returns a comma-separated reading list for a student whose code has violated a requirement.
///
/// `cited` is the requirement's own list of references. Those that point into the Raft paper, the Raft
/// thesis, the course book or a doc comment are kept. If none points into the course book, `handout` is
/// added, which is the book section for the failed test.
pub fn reading_list(cited: &str, handout: &str) -> String {
    let is_reference = |part: &&str| [".md", "§", "figure", "::"].iter().any(|mark| part.contains(mark));
    let mut references: Vec<&str> = cited.split(", ").filter(is_reference).collect();
    if !handout.is_empty() && !references.iter().any(|part| part.contains(".md")) {
        references.push(handout);
    }
    references.join(", ")
}

/// Returns the reading list `references` with the paths of the book's pages, and the short names of the
/// functions that students write in `course`.
pub(super) fn for_display(references: &str, course: Option<&Course>) -> String {
    let holes = || course.iter().flat_map(|course| &course.parts).flat_map(|part| &part.holes);
    let display = |reference: &str| match holes().find(|hole| hole.implements(reference)) {
        Some(hole) => format!("the contract of {}", hole.name()),
        None if reference.contains(".md") && !reference.contains(['/', ' ']) => {
            format!("docs/src/{reference}")
        }
        None => reference.to_owned(),
    };
    Vec::from_iter(references.split(", ").map(display)).join(", ")
}

/// Returns the student's functions that the reading list `references` cites, and those that the book
/// lists for its sections, and the earlier ones that the task of the test `result` revisits. Functions of later parts are
/// left out.
fn functions<'a>(course: &'a Course, result: &TestResult, references: &str) -> Vec<&'a str> {
    let last = course.parts.iter().position(|part| part.target() == result.target());
    let parts = last.map_or(&[][..], |last| &course.parts[..=last]);
    let holes = || parts.iter().flat_map(|part| &part.holes);
    let is_cited = |hole: &&Hole| {
        references.split(", ").any(|reference| hole.implements(reference) || reference == hole.name())
    };
    let mut names = Vec::from_iter(holes().filter(is_cited).map(Hole::name));
    for (page, anchor) in references.split(", ").filter_map(|reference| reference.split_once('#')) {
        for part in parts.iter().filter(|part| part.handout == page) {
            let Ok(tasks) = Tasks::of(part) else { continue };
            for listed in tasks.functions_of_section(part, anchor) {
                let name = holes().map(Hole::name).find(|name| *name == listed);
                names.extend(name.filter(|name| !names.contains(name)));
            }
        }
    }
    let tasks = parts.last().and_then(|part| Tasks::of(part).ok());
    for (number, task) in tasks.iter().flat_map(Tasks::numbered) {
        let is_tested = tasks.as_ref().and_then(|tasks| tasks.of_test(&result.info.name)) == Some(number);
        let revisited = holes()
            .map(Hole::name)
            .filter(|name| is_tested && task.revisits.iter().any(|other| other == name));
        names.extend(Vec::from_iter(revisited.filter(|name| !names.contains(name))));
    }
    names
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::grade::{TestInfo, TestKind};

    #[test]
    fn a_failure_names_the_earlier_functions_that_its_task_revisits() {
        let course = Course::load(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).unwrap();
        let (name, about, handout) =
            ("2c-raft::snapshot_and_entries_come_together".into(), String::new(), String::new());
        let info = TestInfo { name, points: 1, about, handout, kind: TestKind::Unit, seeds: 0, limit_ms: 0 };
        assert!(functions(&course, &TestResult::new(&info), "").contains(&"RawNode::ready"));
    }

    #[test]
    fn a_reading_list_prefers_the_section_of_the_rule_and_has_no_duplicates() {
        let test = "2a-replication.md#simulation";
        assert_eq!(
            reading_list("§5.4.2, 2a-replication.md#commit", test),
            "§5.4.2, 2a-replication.md#commit"
        );
        assert_eq!(reading_list("2b-store.md#apply", "2b-store.md#apply"), "2b-store.md#apply");
        assert_eq!(
            reading_list("handout, thesis §4.1", "3a-membership.md#transfer"),
            "thesis §4.1, 3a-membership.md#transfer"
        );
        assert_eq!(reading_list("", test), test);
    }
}
