//! A submission as the page shows it, and the anchors by which the sections link to each other.

use crate::formats::result::Report;
use crate::gradebook::Grade;

/// A submission.
pub struct Entry {
    /// Its name.
    pub name: String,
    /// Its line and its result; or why it has none.
    pub graded: Result<(Grade, Report), String>,
}

impl Entry {
    /// Its line and its result, if it has a verdict.
    pub fn grade(&self) -> Option<&(Grade, Report)> {
        self.graded.as_ref().ok()
    }

    /// Share of the points, in percent.
    pub(super) fn percent(&self) -> Option<u32> {
        self.grade().map(|(grade, _)| percent(grade.points, grade.max))
    }
}

/// `part` of `whole`, in percent; only all of it is 100.
pub fn percent(part: u32, whole: u32) -> u32 {
    (u64::from(part) * 100).checked_div(u64::from(whole)).unwrap_or(0) as u32
}

pub fn cause_id(n: usize) -> String {
    format!("cause-{n}")
}

/// Names the row of a submission. Names of files may hold anything.
pub fn row_id(name: &str) -> String {
    format!("of-{}", &blake3::hash(name.as_bytes()).to_hex()[..12])
}
