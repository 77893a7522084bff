//! Defines `Entry`, which holds one submission's data for the instructor's HTML report on a class. Also
//! generates the HTML ids that links within that report point to.

use crate::formats::result::Report;
use crate::gradebook::Grade;

/// One submission and its result, as shown in the instructor's HTML report on a class.
pub struct Entry {
    /// The submission's name.
    pub name: String,
    /// The submission's gradebook record and result, or the reason why it has no result.
    pub graded: Result<(Grade, Report), String>,
}

impl Entry {
    /// Returns the gradebook record and the result, if the submission was graded.
    pub fn grade(&self) -> Option<&(Grade, Report)> {
        self.graded.as_ref().ok()
    }

    /// Returns the percentage of the points that the submission earned.
    pub(super) fn percent(&self) -> Option<u32> {
        self.grade().map(|(grade, _)| percent(grade.points, grade.max))
    }
}

/// Returns `part` as a percentage of `total`. It rounds down, so that only a full score is shown as 100.
pub fn percent(part: u32, total: u32) -> u32 {
    (u64::from(part) * 100).checked_div(u64::from(total)).unwrap_or(0) as u32
}

pub fn cause_id(n: usize) -> String {
    format!("cause-{n}")
}

/// Returns the HTML id of a submission's row. The id is valid even though `name` may contain any character.
pub fn row_id(name: &str) -> String {
    format!("of-{}", &blake3::hash(name.as_bytes()).to_hex()[..12])
}
