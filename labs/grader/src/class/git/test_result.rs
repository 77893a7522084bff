//! The facts that grading adds to a commit.

use crate::class::index::SubmissionIndex;

/// The result of a commit in one part.
#[derive(Clone, Copy)]
pub struct TestResult {
    pub submission: SubmissionIndex,
    /// The fraction of the part's points.
    pub earned: f64,
    /// Whether the commit does not compile or is rejected.
    pub is_broken: bool,
    /// Whether a test has reached a `todo!`.
    pub reaches_todo: bool,
}
