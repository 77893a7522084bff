//! The submissions that may count for one part, and the choice among them.
//!
//! Several assignments can include one part, such as `2a` and `2aa`, and each has chosen its own submission.

use std::collections::HashMap;

use super::cell::CountedCommit;
use crate::class::attempts::{Attempt, latest};
use crate::class::choice::Choice;
use crate::class::git::{Caveat, Counted};
use crate::class::policy::{OVERRIDES, Policy, SUBMISSIONS};
use crate::class::schedule::Schedule;
use crate::sources::time::Time;

/// A submission of the student or of a partner, seen from one part.
pub struct Version<'a> {
    /// The index of the assignment, and that of the submission in it.
    pub target: usize,
    pub index: usize,
    pub attempt: &'a Attempt<'a>,
    /// The fraction of the part's points, if it is known.
    pub earned: Option<f64>,
    /// Whether the submission has a result. It may lack the part.
    pub has_result: bool,
    /// Whether the submission's tree came with the part solved, and the instructor has not accepted it.
    pub is_handed_out_solved: bool,
    pub schedule: Schedule<'a>,
    pub late_days: Result<u32, String>,
    /// Whether the submission counts in its own assignment.
    pub is_chosen: bool,
    pub commit: Option<Counted<'a>>,
}

/// The submissions that may count for one part. They include at most one collected commit for each assignment.
#[derive(Default)]
pub struct Candidates<'a> {
    pub versions: Vec<Version<'a>>,
    pub choices: Vec<(usize, Choice)>,
    pub needed_commits: Vec<(usize, String)>,
    /// The entries for "Needs action" about the repositories.
    pub notes: Vec<String>,
    /// The addresses of the repositories that count and could not be fetched.
    pub not_fetched: Vec<String>,
    pub caveats: Vec<(Caveat, String)>,
    /// The last collection of each of the student's repositories, by the index of the assignment.
    pub collected: HashMap<usize, Vec<Time>>,
}

/// The rules that find the student's work on one part, in the order in which they apply.
pub enum Work<'a> {
    /// *Undecided assignment*: an assignment with the part has no certain submission, and has an entry of its own. Or
    /// the part has not been graded.
    UndecidedAssignment,
    /// *No submission*
    NoSubmission,
    /// *Unknown order*: the submissions for these assignments may each be the latest, and have different points.
    UnknownOrder { targets: Vec<&'a str> },
    /// *Part not graded*: the result of the latest submission lacks the part.
    PartNotGraded,
    /// *Latest submission*
    Graded(Graded<'a>),
}

/// The submission that counts.
#[derive(Clone, Copy)]
pub struct Graded<'a> {
    /// The version that gives the points.
    pub latest: &'a Version<'a>,
    /// The fraction of the part's points that it has earned.
    pub earned: f64,
    /// *Least late*: the version that sets the penalty, among those with the same points.
    pub dated: &'a Version<'a>,
}

impl<'a> Candidates<'a> {
    /// Finds the version that counts.
    pub fn work(&'a self, policy: &Policy) -> Work<'a> {
        let Candidates { versions, choices, .. } = self;
        if choices.is_empty() || choices.iter().any(|(_, choice)| choice.counted_submissions.is_none()) {
            return Work::UndecidedAssignment;
        }
        let chosen = Vec::from_iter(versions.iter().filter(|version| version.is_chosen));
        let last = latest(&chosen, |version| version.attempt, policy);
        let Some(latest) = last.first().copied() else { return Work::NoSubmission };
        match latest.earned {
            _ if last.iter().any(|other| other.earned != latest.earned) => {
                Work::UnknownOrder { targets: last.iter().map(|other| other.attempt.target).collect() }
            }
            None if latest.has_result => Work::PartNotGraded,
            None => Work::UndecidedAssignment,
            Some(earned) => Work::Graded(Graded { latest, earned, dated: self.least_late(latest, policy) }),
        }
    }

    fn least_late(&'a self, latest: &'a Version<'a>, policy: &Policy) -> &'a Version<'a> {
        let same_points = self.versions.iter().filter(|other| {
            other.earned == latest.earned && (other.is_chosen || other.precedes(latest, policy))
        });
        same_points
            .min_by_key(|other| (other.late_days != Ok(0), other.late_days.clone().ok()))
            .unwrap_or(latest)
    }
}

impl Graded<'_> {
    /// Returns the late days that the submission uses, or why they are unknown. One without points uses none.
    pub fn late_days(&self) -> Result<u32, String> {
        if self.earned == 0.0 { Ok(0) } else { self.dated.late_days.clone() }
    }

    /// Returns the penalty in percent with `free_days` left.
    pub fn penalty_percent(&self, free_days: u32) -> f64 {
        self.dated.schedule.penalty_percent(self.late_days().unwrap_or(0), free_days)
    }

    /// Returns the advice for the case that the points come from a tree that was handed out solved, and that the student's
    /// own work among `versions` has earned fewer.
    pub fn solved_tree(&self, versions: &[Version<'_>], free_days: u32) -> Option<String> {
        let own = versions
            .iter()
            .filter(|version| !version.is_handed_out_solved)
            .filter_map(|version| version.earned);
        let gains = self.earned > own.fold(0.0, f64::max) && self.penalty_percent(free_days) < 100.0;
        (self.latest.is_handed_out_solved && gains).then(|| {
            format!(
                "{} comes from a tree in which this part was handed out solved: name its student in {SUBMISSIONS} to \
                 accept it, or enter the points in {OVERRIDES}",
                self.latest.attempt.name
            )
        })
    }

    /// Returns the advice for the case that an earlier attempt may give more points, with one of the numbers of
    /// `free_days`. That attempt is one of `versions`, or has not been graded.
    pub fn better_attempt(
        &self,
        versions: &[Version<'_>],
        free_days: [u32; 2],
        policy: &Policy,
    ) -> Option<String> {
        let is_better = |other: &&Version<'_>| {
            let gives_more = |free_days| {
                other.best_percent(free_days) > self.earned * (100.0 - self.penalty_percent(free_days))
            };
            other.precedes(self.latest, policy) && free_days.into_iter().any(gives_more)
        };
        let is_full = self.earned == 1.0 && self.late_days() == Ok(0);
        let graded = versions
            .iter()
            .rfind(is_better)
            .map(|other| format!("the earlier submission {}", other.attempt.name));
        let other = graded.or_else(|| self.latest.ungraded_attempt(versions).filter(|_| !is_full))?;
        let name = self.latest.attempt.name;
        Some(format!(
            "{other} may give more points than {name}: in {SUBMISSIONS}, name the student of {name} to accept it, or \
             write `ignore` once the earlier one is graded"
        ))
    }
}

impl Version<'_> {
    pub fn counted_commit(&self) -> Option<CountedCommit> {
        let Counted { node, late_days, .. } = self.commit?;
        let location = node
            .reference
            .map_or("the default branch".to_owned(), |(kind, name)| format!("the {kind} {name}"));
        let time = self.schedule.local(self.attempt.time?);
        let description = format!("commit {} of {location}, from {time}", node.commit.short_id());
        let (name, repository) = (self.attempt.name.to_owned(), self.attempt.repository()?.to_owned());
        Some(CountedCommit { name, repository, description, late_days })
    }

    fn precedes(&self, latest: &Version<'_>, policy: &Policy) -> bool {
        self.attempt.record.has_code && latest.attempt.is_later_than(self.attempt, policy)
    }

    /// Returns the highest percentage of the part's weight that this version may give with `free_days` left.
    fn best_percent(&self, free_days: u32) -> f64 {
        self.earned.unwrap_or(1.0)
            * (100.0 - self.schedule.penalty_percent(self.late_days.clone().unwrap_or(0), free_days))
    }

    /// Describes the last attempt that was less late than this one, unless it is one of `versions`.
    fn ungraded_attempt(&self, versions: &[Version<'_>]) -> Option<String> {
        let days = self.late_days.clone().ok()?;
        let earlier = self.attempt.details?.earlier_times.iter().copied();
        let earlier = earlier.filter(|time| self.schedule.late_days_at(*time).unwrap_or(0) < days);
        let time = earlier.max_by_key(|time| time.seconds())?;
        let mut graded = versions.iter().filter_map(|version| version.attempt.details);
        let is_graded = graded.any(|details| [details.time, details.last_time].contains(&Some(time)));
        (!is_graded).then(|| format!("the ungraded attempt of {time}"))
    }
}
