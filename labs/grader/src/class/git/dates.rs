//! Decides how late a commit is, and whether the evidence contradicts its date.

use crate::sources::time::Time;

/// A time, with the late days that work from then has for the student.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Moment {
    pub time: Time,
    pub late_days: u32,
}

/// The evidence about when a commit was pushed.
#[derive(Clone, Copy, Debug)]
pub struct Dates {
    /// The time that `submissions.csv` gives, or else the server's record of pushes.
    pub given: Option<Moment>,
    /// The committer's date, unless that is after `first_collection`.
    pub committed: Option<Moment>,
    /// The first collection that had the commit.
    pub first_collection: Moment,
    /// The last collection that lacked the commit.
    pub previous_collection: Option<Moment>,
    /// The latest date of an ancestor, if that is after the commit's date.
    pub newer_ancestor: Option<Moment>,
}

/// The evidence that a commit may have more late days than its date says.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Contradiction {
    FutureDate,
    MissedCollection { dated: Time, collection: Time },
    NewerAncestor { dated: Time, ancestor: Time },
}

/// Returns the least number of late days that a commit may have, and the contradiction if it may have more.
/// The first rule that applies decides.
pub fn late_days(dates: &Dates, has_penalty: bool) -> (u32, Option<Contradiction>) {
    let latest_possible = dates.first_collection.late_days;
    // *Given time*
    if let Some(given_time) = dates.given {
        return (given_time.late_days, None);
    }
    // *No penalty*
    if !has_penalty {
        return (dates.committed.map_or(latest_possible, |committed| committed.late_days), None);
    }
    // *Future date*
    let Some(Moment { time: dated, late_days }) = dates.committed else {
        let min_late_days = dates.previous_collection.map_or(0, |collection| collection.late_days);
        return (min_late_days, (min_late_days < latest_possible).then_some(Contradiction::FutureDate));
    };
    // *Missed collection*
    if let Some(collection) = dates.previous_collection
        && collection.time.seconds() > dated.seconds()
        && latest_possible > late_days
    {
        return (late_days, Some(Contradiction::MissedCollection { dated, collection: collection.time }));
    }
    // *Newer ancestor*
    if let Some(ancestor) = dates.newer_ancestor
        && ancestor.late_days > late_days
    {
        return (late_days, Some(Contradiction::NewerAncestor { dated, ancestor: ancestor.time }));
    }
    // *Commit date*
    (late_days, None)
}

impl Contradiction {
    /// Returns the words that follow the commit's name in its entry.
    pub fn describe(self, dates: &Dates) -> String {
        let collected = dates.first_collection.time;
        match self {
            Contradiction::FutureDate => {
                format!(
                    "is dated after the collection of {collected} that first saw it, so its clock was wrong"
                )
            }
            Contradiction::MissedCollection { dated, collection } => format!(
                "is dated {dated}, but the collection of {collection} lacks it, and it was first collected at \
                 {collected}"
            ),
            Contradiction::NewerAncestor { dated, ancestor } => format!(
                "is dated {dated}, but an ancestor is dated {ancestor}, and it was first collected at {collected}"
            ),
        }
    }
}

#[cfg(test)]
pub mod tests {
    use super::Contradiction::{FutureDate, MissedCollection, NewerAncestor};
    use super::*;

    /// Returns the moment that is `hour` hours after the deadline.
    pub fn at(hour: i64) -> Moment {
        let time = Time::from_unix_seconds(1_000_000_000 + hour * 3600).unwrap();
        Moment { time, late_days: u32::try_from(hour).map_or(0, |hour| hour.div_ceil(24)) }
    }

    #[test]
    fn commit_date_comes_from_the_first_matching_rule() {
        let missed = Some(MissedCollection { dated: at(-5).time, collection: at(1).time });
        let ancestor = Some(NewerAncestor { dated: at(-5).time, ancestor: at(3).time });
        // The hours of the given time, the commit's date, the previous collection, the first one, and an
        // ancestor.
        for (rule, (given_time, committed, previous, first, newer), has_penalty, expected) in [
            ("given time", (Some(30), Some(-5), Some(1), 50, None), true, (2, None)),
            ("no penalty", (None, Some(-5), Some(1), 50, None), false, (0, None)),
            ("future date, within a day", (None, None, Some(1), 20, None), true, (1, None)),
            ("future date, over two days", (None, None, Some(-1), 1, None), true, (0, Some(FutureDate))),
            ("missed collection", (None, Some(-5), Some(1), 50, None), true, (0, missed)),
            ("missed collection, within a day", (None, Some(2), Some(3), 20, None), true, (1, None)),
            ("newer ancestor", (None, Some(-5), None, 50, Some(3)), true, (0, ancestor)),
            ("newer ancestor, within a day", (None, Some(-5), None, 50, Some(-1)), true, (0, None)),
            ("commit date", (None, Some(25), Some(1), 99, None), true, (2, None)),
        ] {
            let dates = Dates {
                given: given_time.map(at),
                committed: committed.map(at),
                first_collection: at(first),
                previous_collection: previous.map(at),
                newer_ancestor: newer.map(at),
            };
            assert_eq!(late_days(&dates, has_penalty), expected, "{rule}");
        }
    }
}
