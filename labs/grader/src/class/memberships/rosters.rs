//! Decides which collection's roster says where a student has worked on a part, and which others are compared
//! with it.

use crate::class::schedule::ClassDeadlines;

/// The maximum distance from a deadline at which a collection shows the teams of that deadline, in minutes.
const NEAR_MINUTES: i64 = 24 * 60;

/// The time of a collection whose roster has the student. All lists of these are ordered by time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RosterTime {
    pub minute: i64,
    /// Whether this was the student's last collection at a run of `grade-all` for the assignment.
    pub was_graded: bool,
}

/// The position of a roster among those that have the student.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RosterIndex(pub usize);

/// The relation of another roster to the deciding one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Relation {
    pub is_newer: bool,
    /// Whether its time suggests that the roster was meant for another part.
    pub is_for_other_part: bool,
}

/// *Deciding roster*: the first one after the deadline that is near it or was graded, or else the last one.
pub fn deciding(rosters: &[RosterTime], deadlines: ClassDeadlines) -> Option<RosterIndex> {
    let can_decide = |roster: &RosterTime| {
        is_after_deadline(*roster, deadlines) && (is_near_deadline(*roster, deadlines) || roster.was_graded)
    };
    rosters.iter().position(can_decide).or(rosters.len().checked_sub(1)).map(RosterIndex)
}

/// *Compared rosters*: returns those that may be right instead of the `deciding` one, newest first.
pub fn compared(
    rosters: &[RosterTime],
    RosterIndex(deciding): RosterIndex,
    deadlines: ClassDeadlines,
) -> Vec<(RosterIndex, Relation)> {
    let last_before_deadline =
        rosters[..deciding].iter().rposition(|roster| !is_after_deadline(*roster, deadlines));
    let mut compared = Vec::new();
    for (position, roster) in
        rosters.iter().copied().enumerate().rev().filter(|(position, _)| *position != deciding)
    {
        let is_newer = position > deciding;
        let is_around_deadline = deadlines.this.is_some() && Some(position) >= last_before_deadline;
        let is_as_near =
            is_near_deadline(roster, deadlines) || !is_near_deadline(rosters[deciding], deadlines);
        let is_for_other_part = if is_newer {
            deadlines.is_for_later_part(roster.minute)
        } else {
            deadlines.is_for_earlier_part(roster.minute)
                && !roster.was_graded
                && !deadlines.is_for_later_part(rosters[deciding].minute)
        };
        if is_newer || roster.was_graded || is_around_deadline && is_as_near {
            compared.push((RosterIndex(position), Relation { is_newer, is_for_other_part }));
        }
    }
    compared
}

/// Every roster is after the deadline of a part that has none.
fn is_after_deadline(roster: RosterTime, deadlines: ClassDeadlines) -> bool {
    deadlines.this.is_none_or(|deadline| roster.minute > deadline)
}

fn is_near_deadline(roster: RosterTime, deadlines: ClassDeadlines) -> bool {
    deadlines.this.is_some_and(|deadline| (roster.minute - deadline).abs() <= NEAR_MINUTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each roster is an hour after the deadline, with a `g` if it was graded. Other parts are due 200 hours
    /// before and after. In the outcome, the deciding roster is `D`, a compared one `c`, or `o` if it is for
    /// another part.
    #[test]
    fn deciding_roster_and_compared_rosters_are_selected_by_time() {
        for (rosters, has_deadline, expected) in [
            ("-50 1 30g", true, "-Dc"),
            ("-50 -10 1", true, "-cD"),
            ("-90 -50 30 60g", true, "-ccD"),
            ("-90g -50 1", true, "c-D"),
            ("-90 -50", true, "cD"),
            ("1g 201", true, "Do"),
            ("-199 60g", true, "oD"),
            ("-199 201g", true, "cD"),
            ("1 30g 60g", false, "-Dc"),
        ] {
            let deadlines = match has_deadline {
                true => ClassDeadlines { previous: Some(-200 * 60), this: Some(0), next: Some(200 * 60) },
                false => ClassDeadlines { previous: None, this: None, next: None },
            };
            let times = Vec::from_iter(rosters.split(' ').map(|roster| RosterTime {
                minute: roster.trim_end_matches('g').parse::<i64>().unwrap() * 60,
                was_graded: roster.ends_with('g'),
            }));
            let (deciding, mut outcome) = (deciding(&times, deadlines).unwrap(), vec!['-'; times.len()]);
            outcome[deciding.0] = 'D';
            for (roster, relation) in compared(&times, deciding, deadlines) {
                outcome[roster.0] = if relation.is_for_other_part { 'o' } else { 'c' };
            }
            assert_eq!(String::from_iter(outcome), expected, "{rosters}");
        }
    }
}
