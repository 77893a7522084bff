//! Chooses the commit of a collected repository that counts for one student and one part.
//!
//! The student's deadline and each late day have their own [`candidates`](super::candidates). The one that gives the
//! most points after its penalty counts, and of equal ones the least late. So a candidate need not be graded if even
//! full points would not make it the best.

use std::collections::{BTreeSet, HashMap, VecDeque};

use labs::manifest::Course;

use super::candidates::PartHistory;
use super::choice::{Choice, Submissions};
use super::policy::{OVERRIDES, SUBMISSIONS};
use super::schedule::Schedule;
use crate::download::graph::{Graph, Node};
use crate::report::Problem;
use crate::time::Time;

/// The maximum number of different versions of the code that are graded for the deadline, and for each late day.
const VERSIONS_MAX: usize = 10;

/// The outcome for one or more repositories.
#[derive(Default)]
pub struct Selection<'a> {
    /// The commit that counts, if there is any commit.
    pub counted: Option<Counted<'a>>,
    /// The reason why the student's points are unknown, if they are.
    pub doubt: Option<Choice>,
    /// The entries for "Needs action" that leave the points as they are.
    pub notes: Vec<String>,
    /// The names of the commits whose results were needed. Some may not be graded yet.
    pub needed: Vec<String>,
}

/// A graded commit.
#[derive(Clone, Copy)]
pub struct Counted<'a> {
    /// The index of the commit's submission.
    pub index: usize,
    pub node: &'a Node<'a>,
    pub late_days: u32,
    /// The percentage of the part's weight that the commit gives after its penalty.
    pub percent: f64,
}

impl Selection<'_> {
    pub fn percent(&self) -> f64 {
        self.counted.map_or(0.0, |counted| counted.percent)
    }
}

/// The facts that the choice depends on.
#[derive(Clone, Copy)]
pub struct Selector<'a, 's> {
    pub submissions: &'a Submissions<'a>,
    pub student: usize,
    pub part: &'s str,
    pub course: &'s Course,
    pub schedule: &'s Schedule<'s>,
    /// The highest number of free late days that the student may have left.
    pub free_days: u32,
    /// The number of late days after which commits are disregarded.
    pub late_days_max: u32,
}

/// The lateness of a commit. Commits are tried in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Lateness {
    /// Whether the commit's date is contradicted, so that it may have more late days.
    is_doubtful: bool,
    days: u32,
}

/// The search for the best commit of one repository.
struct Search<'a, 's> {
    selector: &'s Selector<'a, 's>,
    repository: &'a str,
    graph: &'a Graph<'a>,
    selection: Selection<'a>,
    /// The submission's index and the fraction of the points for each version of the code that was tried.
    tried: HashMap<&'a str, (usize, f64)>,
}

impl<'a> Selector<'a, '_> {
    /// Chooses the commit of the repository whose submission has the index `repository`.
    pub fn select(&self, repository: usize) -> Selection<'a> {
        let mut search = Search {
            selector: self,
            repository: self.submissions.attempts[repository].name,
            graph: &self.submissions.graphs[&repository],
            selection: Selection::default(),
            tried: HashMap::new(),
        };
        let doubt = search.run().err();
        let notes = if doubt.is_none() { search.notes() } else { Vec::new() };
        Selection { doubt, notes, ..search.selection }
    }

    fn late_days(&self, time: Time) -> Result<u32, Choice> {
        // If lateness costs nothing, all late commits are treated as those of one day.
        let most = if self.schedule.percent_per_day() == 0.0 { 1 } else { u32::MAX };
        self.schedule.late_days_at(time).map(|days| days.min(most)).map_err(review)
    }

    /// Returns the percentage of the points that remains after `days` late days.
    fn percent_after(&self, days: u32) -> f64 {
        100.0 - self.schedule.penalty_percent(days, self.free_days)
    }
}

impl<'a> Search<'a, '_> {
    fn run(&mut self) -> Result<(), Choice> {
        let (Selector { submissions, student, part, course, late_days_max, .. }, graph) =
            (*self.selector, self.graph);
        if let Some(why) = &graph.timeline.damage {
            let advice = format!("collect it into a new folder, or enter the points in {OVERRIDES}");
            let remark = format!("the copy of {} cannot be read ({why}): {advice}", self.repository);
            return Err(Choice::unknown(Problem::NotGraded, remark));
        }
        if let Some(node) =
            graph.nodes.iter().rfind(|node| submissions.is_chosen_for(&self.name(node), student))
        {
            return self.try_commit(node).map(drop);
        }
        let mut lateness = Vec::new();
        for node in &graph.nodes {
            let dated = (!submissions.is_ignored(&self.name(node))).then(|| self.date(node)).transpose()?;
            lateness.push(dated.map(|(days, why)| Lateness { is_doubtful: why.is_some(), days }));
        }
        let history = PartHistory::new(graph, part, course);
        for level in BTreeSet::from_iter(lateness.iter().flatten().copied()) {
            if level.days <= late_days_max && self.may_gain(level.days) {
                self.try_level(&history, &lateness, level)?;
            }
        }
        self.check_completeness()
    }

    /// Tries the candidates whose `lateness` is `level`, while one of them may be the best.
    fn try_level(
        &mut self,
        history: &PartHistory<'_>,
        lateness: &[Option<Lateness>],
        level: Lateness,
    ) -> Result<(), Choice> {
        let (Selector { submissions, part, .. }, graph) = (*self.selector, self.graph);
        let is_after =
            |time| !level.is_doubtful && self.selector.late_days(time).is_ok_and(|days| days > level.days);
        let collections = &graph.timeline.collections;
        let Some(sighting) = collections.iter().find(|own| is_after(own.time)).or(collections.last()) else {
            return Ok(());
        };
        let in_time = |n: usize| lateness[n].is_some_and(|own| own <= level && own.days <= level.days);
        // Each candidate comes with the fraction of the points below which its predecessor is not tried.
        let mut queue =
            VecDeque::from_iter(history.candidates(sighting, &in_time).into_iter().map(|n| (n, 0.0)));
        let limit = self.tried.len() + VERSIONS_MAX;
        while let Some((n, least)) = queue.pop_front().filter(|_| self.may_gain(level.days)) {
            let node = &graph.nodes[n];
            if lateness[n] != Some(level) {
                continue;
            }
            if self.tried.len() == limit && !self.tried.contains_key(&*node.commit.code) {
                self.check_omission(history, n)?;
                continue;
            }
            let (index, earned) = self.try_commit(node)?;
            // Work on a later part need not be in that part's holes. Its effect then shows it, with any seed.
            let is_later_work = |(previous, has_edited_part): &(usize, bool)| {
                earned >= least
                    && history.unwritten(*previous) <= history.unwritten(n)
                    && (submissions.has_run_no_tests(index) && !has_edited_part
                        || submissions.calls_unwritten_code(index, part) && history.unwritten(n) == 0)
            };
            queue.extend(
                history.previous_version(n).filter(is_later_work).map(|(previous, _)| (previous, earned)),
            );
        }
        Ok(())
    }

    /// Makes `node` the counted commit if it is the best so far. Returns the index of a submission with its code, and
    /// the fraction of the points that it earns.
    fn try_commit(&mut self, node: &'a Node<'a>) -> Result<(usize, f64), Choice> {
        let (index, earned) = match self.tried.get(&*node.commit.code) {
            Some(result) => *result,
            None => self.result(node)?,
        };
        self.tried.insert(&node.commit.code, (index, earned));
        let (late_days, contradiction) = self.date(node)?;
        let percent = earned * self.selector.percent_after(late_days);
        let is_better = percent > self.selection.percent();
        if let Some(contradiction) = contradiction.filter(|_| is_better) {
            // Only a graded commit can be given a time.
            self.result(node)?;
            return Err(review(format!(
                "{} {contradiction}: give its time in {SUBMISSIONS}",
                self.name(node)
            )));
        }
        if is_better || self.selection.counted.is_none() {
            self.selection.counted = Some(Counted { index, node, late_days, percent });
        }
        Ok((index, earned))
    }

    /// Returns the index of the submission of `node` and its fraction of the points, and records that they are needed.
    fn result(&mut self, node: &Node<'_>) -> Result<(usize, f64), Choice> {
        let (Selector { submissions, part, .. }, name) = (self.selector, self.name(node));
        self.selection.needed.push(name.clone());
        let index = submissions.index_of(&name);
        index.and_then(|index| Some((index, submissions.earned_fraction(index, part)?))).ok_or_else(|| {
            let cause = index.and_then(|index| submissions.entries[index].graded.as_ref().err());
            let advice =
                "it is not graded yet: run `grade-all` again, on the folder into which it was collected";
            Choice::unknown(
                Problem::NotGraded,
                format!("{name} may count, but {}", cause.map_or(advice, String::as_str)),
            )
        })
    }

    /// Returns the least number of late days that `node` may have, and the evidence against its date if it may have more.
    fn date(&self, node: &Node<'_>) -> Result<(u32, Option<String>), Choice> {
        let selector @ Selector { submissions, schedule, .. } = self.selector;
        let index = submissions.index_of(&self.name(node));
        let given = index.and_then(|index| submissions.attempts[index].given_time);
        let days = selector.late_days(given.unwrap_or(node.time))?;
        if given.is_some() || schedule.percent_per_day() == 0.0 {
            return Ok((days, None));
        }
        let seen = || schedule.local(node.seen);
        if node.is_postdated {
            let least = node.missed.map_or(Ok(0), |time| selector.late_days(time))?;
            let why = || {
                format!(
                    "is dated after the collection of {} that first saw it, so its clock was wrong",
                    seen()
                )
            };
            return Ok((least, (least < days).then(why)));
        }
        let may_cost = |time| selector.late_days(time).is_ok_and(|other| other > days);
        let missed = node.missed.filter(|time| time.seconds() > node.time.seconds() && may_cost(node.seen));
        let missed = missed.map(|time| format!("the collection of {} lacks it", schedule.local(time)));
        let ancestor = node.later_ancestor.filter(|time| may_cost(*time));
        let ancestor = ancestor.map(|time| format!("an ancestor is dated {}", schedule.local(time)));
        let explain = |why| {
            format!(
                "is dated {}, but {why}, and it was first collected at {}",
                schedule.local(node.time),
                seen()
            )
        };
        Ok((days, missed.or(ancestor).map(explain)))
    }

    fn name(&self, node: &Node<'_>) -> String {
        node.commit.name(self.repository)
    }

    /// Returns whether a commit with `days` late days may be better than the counted one.
    fn may_gain(&self, days: u32) -> bool {
        self.selection.counted.is_none_or(|best| best.percent < self.selector.percent_after(days))
    }

    /// Fails if the candidate `n`, which is beyond the limit, is as complete as the counted commit.
    fn check_omission(&self, history: &PartHistory<'_>, n: usize) -> Result<(), Choice> {
        let Some(Counted { node, percent, .. }) = self.selection.counted else { return Ok(()) };
        let best = self.graph.index_of(&node.commit.id);
        if percent > 0.0 && best.is_some_and(|best| history.unwritten(best) < history.unwritten(n)) {
            return Ok(());
        }
        Err(review(format!(
            "more than {VERSIONS_MAX} versions of the code may count. Of those that were graded, {} is the best, \
             with {percent:.0}%: name its students in {SUBMISSIONS} to accept it, or enter the points in {OVERRIDES}",
            self.name(node)
        )))
    }

    /// Fails if the student may have better work that is not among the collected commits.
    fn check_completeness(&self) -> Result<(), Choice> {
        let (name, timeline, percent) = (self.repository, self.graph.timeline, self.selection.percent());
        let days = timeline.collected().and_then(|time| self.selector.late_days(time).ok()).unwrap_or(0);
        match (&timeline.error, timeline.unread_branches.first()) {
            (Some(error), _) if self.selector.percent_after(days) > percent => Err(Choice::unknown(
                Problem::Missing,
                format!(
                    "{name} cannot be fetched ({error}): collect it again, or enter the points in {OVERRIDES}"
                ),
            )),
            (_, Some(branch)) if percent == 0.0 => Err(review(format!(
                "the branch `{branch}` of {name} is not graded yet: run `grade-all` again"
            ))),
            _ => Ok(()),
        }
    }

    /// Returns the entries about a repository whose points are known.
    fn notes(&self) -> Vec<String> {
        let (name, timeline, schedule) = (self.repository, self.graph.timeline, self.selector.schedule);
        let unreachable = timeline.error.iter();
        let unreachable = unreachable
            .map(|error| format!("{name} cannot be fetched ({error}), so its collected commits count"));
        // A part whose deadline had passed before the rewriting has reported it.
        let rewritten = timeline
            .collections
            .iter()
            .rfind(|own| own.is_rewritten && schedule.is_after_earlier_deadlines(own.time));
        let rewritten = rewritten.map(|sighting| {
            let time = schedule.local(sighting.time);
            format!(
                "the collection of {time} found the history of {name} rewritten; the old commits still count"
            )
        });
        unreachable.chain(rewritten).collect()
    }
}

fn review(remark: String) -> Choice {
    Choice::unknown(Problem::Review, remark)
}
