//! Decides whether the points of the submission that counts stand, get a late penalty, or leave the cell empty.

/// The facts about the submission that counts for one student and one part.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The reason why the student may still be working on the part.
    pub time_left: Option<String>,
    /// The late days that the submission uses, or the reason why they are unknown.
    pub late_days: Result<u32, String>,
    /// The advice about points that come from a tree that was handed out solved.
    pub solved_tree: Option<String>,
    /// Whether an unmatched submission may be the student's.
    pub has_unmatched: bool,
    /// The advice about an earlier attempt that may give more points, unless the instructor has accepted the latest.
    pub better_attempt: Option<String>,
    /// Whether the latest attempt itself is known to be on time.
    pub is_latest_on_time: bool,
    /// The penalty in percent with the fewest and with the most free days that the student may have left.
    pub penalty_percent: [f64; 2],
}

/// The rules for a cell, in the order in which they apply. The first six leave it empty, some with their reason.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Rule<'a> {
    /// *Time left*: the student may still submit.
    TimeLeft(&'a str),
    /// *Unknown time*: the part has a penalty, and the late days are unknown.
    UnknownTime(&'a str),
    /// *Solved tree*: the part was handed out solved in the submitted tree.
    SolvedTree(&'a str),
    /// *Unmatched submission*: the work is late, and a punctual submission may be unmatched.
    UnmatchedSubmission,
    /// *Better attempt*: the latest attempt is late, and an earlier one may give more points.
    BetterAttempt(&'a str),
    /// *Undecided free days*: the penalty depends on an earlier part whose cell is empty.
    UndecidedFreeDays { late_days: u32 },
    /// *Late*: the penalty is deducted.
    Late { late_days: u32, percent: f64 },
    /// *On time*: the raw points are the result.
    OnTime,
}

/// Returns the first rule that applies.
pub fn rule_for(facts: &Facts) -> Rule<'_> {
    let [percent, lowest_percent] = facts.penalty_percent;
    match facts {
        Facts { time_left: Some(reason), .. } => Rule::TimeLeft(reason),
        Facts { late_days: Err(reason), .. } => Rule::UnknownTime(reason),
        Facts { solved_tree: Some(advice), .. } => Rule::SolvedTree(advice),
        Facts { late_days: Ok(1..), has_unmatched: true, .. } => Rule::UnmatchedSubmission,
        Facts { better_attempt: Some(advice), is_latest_on_time: false, .. } => Rule::BetterAttempt(advice),
        &Facts { late_days: Ok(late_days), .. } if percent != lowest_percent => {
            Rule::UndecidedFreeDays { late_days }
        }
        Facts { late_days: Ok(0), .. } => Rule::OnTime,
        &Facts { late_days: Ok(late_days), .. } => Rule::Late { late_days, percent },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_rule_decides_a_cell() {
        let mut facts = Facts {
            time_left: Some("open".into()),
            late_days: Err("no time".into()),
            solved_tree: Some("solved".into()),
            has_unmatched: true,
            better_attempt: Some("earlier".into()),
            is_latest_on_time: false,
            penalty_percent: [20.0, 10.0],
        };
        // Each step removes the cause of the rule that has just applied.
        type Step = fn(&mut Facts);
        let steps: [(Rule<'_>, Step); 8] = [
            (Rule::TimeLeft("open"), |facts| facts.time_left = None),
            (Rule::UnknownTime("no time"), |facts| facts.late_days = Ok(2)),
            (Rule::SolvedTree("solved"), |facts| facts.solved_tree = None),
            (Rule::UnmatchedSubmission, |facts| facts.has_unmatched = false),
            (Rule::BetterAttempt("earlier"), |facts| facts.is_latest_on_time = true),
            (Rule::UndecidedFreeDays { late_days: 2 }, |facts| facts.penalty_percent = [20.0; 2]),
            (Rule::Late { late_days: 2, percent: 20.0 }, |facts| facts.late_days = Ok(0)),
            (Rule::OnTime, |facts| facts.has_unmatched = true),
        ];
        for (expected, step) in steps {
            assert_eq!(rule_for(&facts), expected, "{facts:?}");
            step(&mut facts);
        }
        assert_eq!(rule_for(&facts), Rule::OnTime, "an unmatched submission cannot improve punctual work");
    }
}
