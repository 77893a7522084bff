//! Decides whether a commit is plainly the student's submission.
//!
//! The name of a commit's author proves nothing, so only its place and the origin of its tree are considered.

use super::dates::Moment;
use crate::sources::download::graph::Reached;

/// The evidence about whose work a commit is.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    /// Whether the part was handed out solved in the tree of the commit or of an ancestor.
    pub is_handed_out_solved: bool,
    /// Whether the commit is dated long before the term's first deadline.
    pub is_from_earlier_term: bool,
    pub on_branch_or_tag: Reached<Moment>,
    /// This follows only the first parent of each merge.
    pub on_default_branch: Reached<Moment>,
}

/// The reason why a commit may not be the student's submission.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Question {
    /// *Solved tree*
    SolvedTree,
    /// *Earlier term*
    EarlierTerm,
    /// *Outside the branches*
    OutsideBranches,
    /// *Late on the side*
    LateOnTheSide,
}

/// Returns the question about a commit with `late_days`, or `None` for a *Plain submission*.
pub fn question(origin: &Origin, late_days: u32) -> Option<Question> {
    let was_reached_in_time = |reached: Reached<Moment>| match reached {
        Reached::AtOnce => true,
        Reached::After(collection) => collection.late_days <= late_days,
        Reached::Never => false,
    };
    if origin.is_handed_out_solved {
        Some(Question::SolvedTree)
    } else if origin.is_from_earlier_term {
        Some(Question::EarlierTerm)
    } else if !was_reached_in_time(origin.on_branch_or_tag) {
        Some(Question::OutsideBranches)
    } else if late_days > 0 && !was_reached_in_time(origin.on_default_branch) {
        Some(Question::LateOnTheSide)
    } else {
        None
    }
}

impl Question {
    /// Returns the reason for an entry.
    pub fn describe(self) -> &'static str {
        match self {
            Question::SolvedTree => "it comes from a tree in which this part was handed out solved",
            Question::EarlierTerm => "it is dated before this term",
            Question::OutsideBranches => "it was on no branch or tag of the repository",
            Question::LateOnTheSide => {
                "it is late, and was not on the default branch, or only as the second parent of a merge"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Question::{LateOnTheSide, OutsideBranches, SolvedTree};
    use super::Reached::{After, AtOnce, Never};
    use super::*;
    use crate::class::git::dates::tests::at;

    #[test]
    fn commit_needs_review_unless_on_time_on_a_branch_or_tag_or_late_on_the_default_branch() {
        for (is_handed_out_solved, on_branch_or_tag, on_default_branch, late_days, expected) in [
            (true, AtOnce, AtOnce, 0, Some(SolvedTree)),
            (false, Never, Never, 0, Some(OutsideBranches)),
            (false, After(at(1)), After(at(1)), 0, Some(OutsideBranches)),
            (false, After(at(-1)), Never, 0, None),
            (false, AtOnce, Never, 0, None),
            (false, AtOnce, Never, 1, Some(LateOnTheSide)),
            (false, AtOnce, After(at(25)), 1, Some(LateOnTheSide)),
            (false, AtOnce, After(at(20)), 1, None),
            (false, AtOnce, AtOnce, 3, None),
        ] {
            let origin = Origin {
                is_handed_out_solved,
                is_from_earlier_term: false,
                on_branch_or_tag,
                on_default_branch,
            };
            assert_eq!(question(&origin, late_days), expected, "{origin:?}, {late_days} late days");
        }
    }
}
