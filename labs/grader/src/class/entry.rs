//! One submission with its stored result, as the rules and the class page see it.

use crate::results::report::Report;
use crate::results::store::Grade;

/// The start of the error of a submission whose result comes from other tests than the current ones.
pub(crate) const OUTDATED: &str = "its result comes from older tests";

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
}

/// Returns `part` as a percentage of `total`. It rounds down, so that only a full score is shown as 100.
pub fn percent(part: u32, total: u32) -> u32 {
    (u64::from(part) * 100).checked_div(u64::from(total)).unwrap_or(0) as u32
}
