//! Chooses among the repositories that the rosters give to a student, and reports where the evidence is weak.

use std::collections::BTreeSet;

use super::choice::Choice;
use super::commits::{Counted, Selection, Selector};
use super::memberships::Alternative;
use super::policy::{SETTINGS, SUBMISSIONS};
use crate::report::Problem;

/// The number of minutes after a deadline within which a collection shows who was on time.
const PROMPT_MINUTES: i64 = 60;

/// A weakness of the evidence that leaves a cell as it is. One entry for the part lists all students who have it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Caveat {
    /// Another roster gives the student a repository with other points.
    OtherRoster,
    /// Only its date says that the counted commit is late.
    LateByDate,
    /// Only its date says that the counted commit is on time, although the class was collected at the deadline.
    PunctualByDate,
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

/// The best commit in some repositories.
#[derive(Default)]
pub struct Outcome<'a> {
    /// The indices of the repositories' submissions.
    pub repositories: BTreeSet<usize>,
    pub selection: Selection<'a>,
    /// The caveats, each with the names of the submissions that it concerns.
    pub caveats: Vec<(Caveat, String)>,
}

/// The consequence of another roster.
enum Resolution {
    Keep,
    KeepWithCaveat,
    Replace,
    AskInstructor,
}

impl<'a> Selector<'a, '_> {
    /// Chooses the commit among those of all repositories of the student.
    pub fn choose(&self) -> Outcome<'a> {
        let partners = &self.submissions.assignment.partners[self.student];
        let found = self.submissions.memberships.of(self.student, partners, self.schedule);
        let (mut own, mut needed) = (self.best_of(&found.counted), Vec::new());
        for alternative in &found.alternatives {
            let mut other = self.best_of(&alternative.repositories);
            needed.append(&mut own.selection.needed);
            needed.append(&mut other.selection.needed);
            let (kept, proposed) = (self.names(&own.repositories), self.names(&other.repositories));
            match self.resolve(&own, &other, alternative) {
                Resolution::Keep => {}
                Resolution::KeepWithCaveat => {
                    own.caveats.push((Caveat::OtherRoster, format!("{kept}, not {proposed}")))
                }
                Resolution::Replace => own = other,
                Resolution::AskInstructor => {
                    let remark = format!(
                        "the rosters disagree on whether the student's work is in {} or in {}: name all students of \
                         the right repository in {SUBMISSIONS}",
                        self.describe(&own),
                        self.describe(&other)
                    );
                    own.selection.doubt = Some(Choice::unknown(Problem::Conflict, remark));
                }
            }
        }
        own.selection.needed.append(&mut needed);
        if let Some(n) = found.shared_by_mistake.filter(|n| own.repositories.contains(n)) {
            own.selection.notes.push(format!(
                "students who are no team in the roster share {}: name its students in {SUBMISSIONS}, or write \
                 `teams = true` in {SETTINGS}",
                self.submissions.attempts[n].name
            ));
        }
        own.caveats.extend(self.caveat_about_date(&own, own.repositories != found.counted));
        own
    }

    fn best_of(&self, repositories: &BTreeSet<usize>) -> Outcome<'a> {
        let (mut best, mut doubt) = (Selection::default(), None);
        let rank =
            |own: &Selection<'_>| own.counted.map(|own| (own.percent, std::cmp::Reverse(own.late_days)));
        for mut selection in repositories.iter().map(|n| self.select(*n)) {
            best.needed.append(&mut selection.needed);
            best.notes.append(&mut selection.notes);
            if selection.doubt.is_none() && rank(&selection) > rank(&best) {
                best.counted = selection.counted;
            }
            doubt = doubt.or(selection.doubt);
        }
        best.doubt =
            doubt.filter(|_| best.counted.is_none_or(|own| own.percent < 100.0 || own.late_days > 0));
        Outcome { repositories: repositories.clone(), selection: best, caveats: Vec::new() }
    }

    /// Compares the outcome `own` with `other`, which is that of `alternative`.
    fn resolve(&self, own: &Outcome<'_>, other: &Outcome<'_>, alternative: &Alternative) -> Resolution {
        let Alternative { is_newer, is_other_team, is_for_other_part, .. } = *alternative;
        let (older, newer) = if is_newer { (own, other) } else { (other, own) };
        let [mut old_commits, new_commits] = [older, newer]
            .map(|side| side.repositories.iter().flat_map(|n| &self.submissions.graphs[n].nodes));
        let [old, new] =
            [older, newer].map(|side| side.selection.doubt.is_none().then(|| side.selection.percent()));
        // An address that has given nothing was a mistake, or is no loss.
        if !is_other_team && (old == Some(0.0) || old_commits.next().is_none()) {
            return if is_newer { Resolution::Replace } else { Resolution::Keep };
        }
        let is_no_loss =
            other.selection.doubt.is_none() && other.selection.percent() <= own.selection.percent();
        let is_copied = |old: Counted<'_>| new_commits.clone().any(|new| new.commit.id == old.node.commit.id);
        let has_moved = !is_other_team && older.selection.counted.is_some_and(is_copied);
        let is_begun_later =
            is_newer && new_commits.clone().all(|new| self.schedule.late_days_at(new.time) != Ok(0));
        if old.is_some() && old == new || has_moved && is_no_loss {
            Resolution::Keep
        } else if is_other_team && (is_newer || is_for_other_part)
            || is_no_loss && (is_for_other_part || is_begun_later)
        {
            Resolution::KeepWithCaveat
        } else {
            Resolution::AskInstructor
        }
    }

    /// Returns a caveat if no collection confirms the date of the counted commit. `is_replaced` says whether the
    /// student had another address at the deadline.
    fn caveat_about_date(&self, own: &Outcome<'_>, is_replaced: bool) -> Option<(Caveat, String)> {
        let Counted { index, node, late_days, .. } = own.selection.counted?;
        let (attempt, schedule) = (&self.submissions.attempts[index], self.schedule);
        let is_late = |time| schedule.late_days_at(time) != Ok(0);
        let is_confirmed = attempt.given_time.is_some()
            || node.missed.is_some_and(is_late)
            || !is_late(node.seen.plus_minutes(-PROMPT_MINUTES));
        if is_confirmed
            || schedule.percent_per_day() == 0.0
            || self.submissions.earned_fraction(index, self.part)? == 0.0
        {
            return None;
        }
        let mut failures =
            own.repositories.iter().flat_map(|n| &self.submissions.graphs[n].timeline.failures);
        let was_missed =
            is_replaced || failures.any(|own| is_late(own.time) && own.time.seconds() < node.seen.seconds());
        let caveat =
            if late_days > 0 { Caveat::LateByDate } else { was_missed.then_some(Caveat::PunctualByDate)? };
        Some((caveat, attempt.name.to_owned()))
    }

    fn names(&self, repositories: &BTreeSet<usize>) -> String {
        Vec::from_iter(repositories.iter().map(|n| self.submissions.attempts[*n].name)).join(" and ")
    }

    /// Returns the names, the addresses and the points of the repositories of `outcome`.
    fn describe(&self, outcome: &Outcome<'_>) -> String {
        let addresses =
            outcome.repositories.iter().map(|n| self.submissions.graphs[n].timeline.address.clone());
        let mut facts = Vec::from_iter(addresses.filter(|address| !address.is_empty()));
        facts.push(match outcome.selection.doubt {
            None => format!("{:.0}%", outcome.selection.percent()),
            Some(_) => "unknown points".to_owned(),
        });
        format!("{} ({})", self.names(&outcome.repositories), facts.join(", "))
    }
}
