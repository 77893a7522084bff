//! Finds weak evidence that leaves a cell filled. One entry for the part lists all students with the same
//! caveat.

use super::commits::Counted;
use super::facts::Context;
use crate::class::policy::SUBMISSIONS;

/// The number of minutes after a deadline within which a collection shows who was on time.
const PROMPT_MINUTES: i64 = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Caveat {
    /// *Later team* or *Other part*: another roster gives the student a repository with other points.
    OtherRoster,
    /// *Late by date*: only its date says that the counted commit is late.
    LateByDate,
    /// *Punctual by date*: only its date says that the counted commit is on time.
    PunctualByDate,
    /// *Late days by date*: the counted commit is late, and only its date says that it has no more late days.
    LateDaysByDate,
}

/// Returns the caveat about the date of the counted commit, with the commit's name. There is none if the date
/// cannot change the cell, or if the instructor, the server or the collections confirm it.
pub fn about_date(context: &Context<'_, '_>, counted: Counted<'_>) -> Option<(Caveat, String)> {
    let (node, attempt) = (counted.node, &context.submissions.attempts[counted.result.submission.0]);
    if context.schedule.percent_per_day() == 0.0 || counted.result.earned == 0.0 || counted.has_given_time {
        return None;
    }
    let days_at_most = context.schedule.late_days_at(node.first_collection.plus_minutes(-PROMPT_MINUTES));
    let may_be_later = !days_at_most.as_ref().is_ok_and(|days| *days <= counted.late_days);
    let may_be_punctual =
        days_at_most != Ok(0) && !node.previous_collection.is_some_and(|time| context.is_late(time));
    let caveat = match counted.late_days {
        0 if may_be_later => Caveat::PunctualByDate,
        1.. if may_be_punctual => Caveat::LateByDate,
        1.. if may_be_later && counted.percent > 0.0 => Caveat::LateDaysByDate,
        _ => return None,
    };
    Some((caveat, attempt.name.to_owned()))
}

impl Caveat {
    /// Returns the entry for the list of `students`.
    pub fn entry(self, students: &str) -> String {
        match self {
            Caveat::OtherRoster => format!(
                "these students keep the repositories that they had for this part, although another roster gives \
                 them other points: {students}. If that roster is right for this part, name all students of their \
                 repositories in {SUBMISSIONS}"
            ),
            Caveat::LateByDate => format!(
                "no collection was near the deadline, so these students are late only by the dates of their commits, \
                 which a rebase or a wrong clock changes: {students}. If a date is wrong, give the commit's time in \
                 {SUBMISSIONS}"
            ),
            Caveat::PunctualByDate => format!(
                "no collection within an hour after the deadline has the work of these students, so they are on time \
                 only by the dates of their commits: {students}. If a date is wrong, give the commit's time in \
                 {SUBMISSIONS}"
            ),
            Caveat::LateDaysByDate => format!(
                "the late work of these students was first collected on a later day than it is dated, so it may have \
                 more late days: {students}. If a date is wrong, give the commit's time in {SUBMISSIONS}"
            ),
        }
    }
}
