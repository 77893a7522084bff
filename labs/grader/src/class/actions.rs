//! The kinds of entries under "Needs action", and the entries that a result causes by itself.

use super::entry::Entry;
use crate::results::store::Standing;

/// The length of the code of an entry.
pub(super) const CODE_LETTERS: usize = 8;

/// A kind of problem with a submission that needs the instructor's attention. The HTML report on the class
/// lists the kinds in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Problem {
    /// The grader produced no result.
    NotGraded,
    /// The grader rejected the submission.
    Rejected,
    /// The submission does not compile.
    DoesNotCompile,
    /// A student submitted no code.
    Missing,
    /// A submitter matches no student in the roster, or several.
    Unmatched,
    /// A student or team has several submissions that differ, and it is unknown which is the latest.
    Conflict,
    /// A cell differs from the grade that was returned or written for import.
    Changed,
    /// The grader found something that the instructor should look at.
    Review,
    /// Two students, or a student and one of our solutions, have similar code.
    Copy,
    /// A cell is empty on purpose, or until a later collection. This alone needs no action.
    Waiting,
}

impl Problem {
    /// Returns the heading under which the HTML report lists problems of this kind.
    pub fn title(self) -> &'static str {
        match self {
            Problem::NotGraded => "Not graded",
            Problem::Rejected => "Rejected",
            Problem::DoesNotCompile => "Does not compile",
            Problem::Missing => "Missing",
            Problem::Unmatched => "Unmatched",
            Problem::Conflict => "Conflicting submissions",
            Problem::Changed => "Changed",
            Problem::Review => "To review",
            Problem::Copy => "Possible copy",
            Problem::Waiting => "Waiting",
        }
    }

    /// Returns the page of the book and its section that have the rules for this kind.
    pub fn rules(self) -> (&'static str, String) {
        ("entries.md", self.title().to_lowercase().replace(' ', "-"))
    }
}

/// A problem that the instructor should look at.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Action {
    /// The kind of problem.
    pub problem: Problem,
    /// The name of the submission or the student.
    pub who: String,
    /// A description of the problem for the instructor.
    pub what: String,
    /// The gradebook's row of the student whom the problem concerns, if that is known.
    pub student: Option<usize>,
    /// The code with which the instructor can acknowledge the entry. That of an empty cell has none.
    pub code: Option<String>,
}

impl Action {
    pub(super) fn new(problem: Problem, who: &str, what: String, student: Option<usize>) -> Action {
        Action { problem, who: who.to_owned(), what, student, code: None }
    }

    /// Returns an entry whose code follows from `facts` alone, so that an acknowledgement outlasts changes of its text.
    pub(crate) fn coded(problem: Problem, who: &str, what: String, facts: &impl serde::Serialize) -> Action {
        Action { code: Some(entry_code(facts)), ..Action::new(problem, who, what, None) }
    }

    /// Returns whether the entry belongs under "Needs action".
    pub fn needs_action(&self) -> bool {
        self.problem != Problem::Waiting
    }
}

/// Returns the code of an entry that follows from `facts`. It has only consonants, which no spreadsheet converts.
pub(super) fn entry_code(facts: &impl serde::Serialize) -> String {
    const LETTERS: &[u8] = b"bcdfghjkmnpqrstv";
    let hash = blake3::hash(&serde_json::to_vec(facts).expect("texts and numbers can be serialized"));
    hash.as_bytes()[..CODE_LETTERS]
        .iter()
        .map(|byte| char::from(LETTERS[usize::from(*byte) % LETTERS.len()]))
        .collect()
}

/// Returns the problem that kept a submission's tests from running, if any: a grader failure, a rejection or
/// a compile error.
pub(crate) fn blocking_problem(entry: &Entry) -> Option<(Problem, String)> {
    let (grade, report) = match &entry.graded {
        Ok(graded) => graded,
        Err(reason) => return Some((Problem::NotGraded, reason.clone())),
    };
    let first =
        report.errors.first().map(|error| format!("{} {}", error.at, error.message).trim().to_owned());
    match grade.status {
        Standing::Rejected => Some((Problem::Rejected, first.unwrap_or_default())),
        Standing::Broken => Some((Problem::DoesNotCompile, first.unwrap_or_default())),
        Standing::Full | Standing::Partial => None,
    }
}

/// Returns the notes in a result that ask the instructor for a review.
pub(crate) fn review_notes(entry: &Entry) -> impl Iterator<Item = (Problem, String)> {
    let notes = entry.grade().into_iter().flat_map(|(_, report)| &report.notes);
    let reviews = notes.filter(|note| note.effect == "review");
    reviews.map(|note| (Problem::Review, format!("{} {}", note.at, note.message).trim().to_owned()))
}
