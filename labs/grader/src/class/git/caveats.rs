//! Finds weak evidence that leaves a cell filled. One entry for the part lists all students with the same
//! caveat.

use super::commits::Counted;
use super::facts::Context;
use crate::class::memberships::Repositories;
use crate::class::policy::SUBMISSIONS;
use crate::sources::time::Time;

/// The number of minutes after a deadline within which a collection shows who was on time.
const PROMPT_MINUTES: i64 = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Caveat {
    /// *Later team* or *Other part*: another roster gives the student a repository with other points.
    OtherRoster,
    /// *Late by date*: only its date says that the counted commit is late.
    LateByDate,
    /// *Punctual by date*: only its date says that the counted commit is on time, although the class was
    /// collected.
    PunctualByDate,
}

/// The evidence for the date of a counted commit.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Evidence {
    /// The instructor has given the time, or a collection shows on which side of the deadline the commit
    /// arrived.
    Confirmed,
    /// The class was collected after the deadline, but this repository failed or had another address.
    RepositoryMissed,
    DateOnly,
}

fn caveat_for(evidence: Evidence, late_days: u32) -> Option<Caveat> {
    match (evidence, late_days) {
        (Evidence::Confirmed, _) | (Evidence::DateOnly, 0) => None,
        (Evidence::RepositoryMissed, 0) => Some(Caveat::PunctualByDate),
        (_, 1..) => Some(Caveat::LateByDate),
    }
}

/// Returns the caveat about the date of the counted commit, with the commit's name. There is none if the date
/// cannot change the cell.
pub fn about_date(
    context: &Context<'_, '_>,
    repositories: &Repositories,
    counted: Counted<'_>,
    has_new_address: bool,
) -> Option<(Caveat, String)> {
    if context.schedule.percent_per_day() == 0.0 || counted.result.earned == 0.0 {
        return None;
    }
    let (node, attempt) = (counted.node, &context.submissions.attempts[counted.result.submission.0]);
    let is_proved_late = node.previous_collection.is_some_and(|time| context.is_late(time));
    let is_collected_promptly = !context.is_late(node.first_collection.plus_minutes(-PROMPT_MINUTES));
    let hides_arrival =
        |failure: Time| context.is_late(failure) && failure.seconds() < node.first_collection.seconds();
    let mut failures =
        repositories.iter().flat_map(|repository| &context.graph(*repository).timeline.failures);
    let evidence = if attempt.given_time.is_some() || is_proved_late || is_collected_promptly {
        Evidence::Confirmed
    } else if has_new_address || failures.any(|failure| hides_arrival(failure.time)) {
        Evidence::RepositoryMissed
    } else {
        Evidence::DateOnly
    };
    Some((caveat_for(evidence, counted.late_days)?, attempt.name.to_owned()))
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
                "the collection at the deadline did not get the repositories of these students, so they are on time \
                 only by the dates of their commits: {students}. If a date is wrong, give the commit's time in \
                 {SUBMISSIONS}"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unconfirmed_commit_date_has_a_caveat_if_late_or_not_fetched() {
        for (evidence, late_days, expected) in [
            (Evidence::Confirmed, 0, None),
            (Evidence::Confirmed, 2, None),
            (Evidence::DateOnly, 0, None),
            (Evidence::DateOnly, 2, Some(Caveat::LateByDate)),
            (Evidence::RepositoryMissed, 0, Some(Caveat::PunctualByDate)),
            (Evidence::RepositoryMissed, 2, Some(Caveat::LateByDate)),
        ] {
            assert_eq!(caveat_for(evidence, late_days), expected, "{evidence:?}, {late_days}");
        }
    }
}
