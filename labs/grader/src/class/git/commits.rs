//! Chooses the commit of one repository that counts.
//!
//! The student's deadline and each late day have their own [`candidates`](super::candidates). A candidate is not graded
//! if even full points would not make it the best.

use std::collections::{BTreeSet, HashMap, VecDeque};

use super::dates::{self, Contradiction};
use super::facts::{Repository, TestResult};
use crate::class::choice::Choice;
use crate::class::policy::{OVERRIDES, SUBMISSIONS};
use crate::download::graph::{CommitIndex, Node, PerCommit};
use crate::report::Problem;

/// The maximum number of different versions of the code that are graded for one [`Group`].
const VERSIONS_MAX: usize = 10;

/// The outcome for one or more repositories.
#[derive(Default)]
pub struct Selection<'a> {
    /// The best commit that was found, if there is any.
    pub counted: Option<Counted<'a>>,
    /// The entry that leaves the cell empty, if the student's points are unknown.
    pub unknown: Option<Choice>,
    /// The entries that leave the cell filled.
    pub notes: Vec<String>,
    /// The names of the commits whose results were needed. Some may not be graded yet.
    pub needed: Vec<String>,
}

/// A graded commit.
#[derive(Clone, Copy)]
pub struct Counted<'a> {
    pub node: &'a Node<'a>,
    pub result: TestResult,
    pub late_days: u32,
    /// The percentage of the part's weight that the commit gives after its penalty.
    pub percent: f64,
}

impl Selection<'_> {
    pub fn percent(&self) -> f64 {
        self.counted.map_or(0.0, |counted| counted.percent)
    }
}

/// The commits that are searched together. Groups are searched in this order: those without a doubt first, and of
/// those the least late.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    is_in_doubt: bool,
    late_days: u32,
}

/// The state of the search in one repository.
struct Search<'a, 'r> {
    repository: &'r Repository<'a>,
    selection: Selection<'a>,
    /// The result of each version of the code that was tried, by its hash.
    tried: HashMap<&'a str, TestResult>,
}

/// Chooses the commit of `repository` that counts.
pub fn select<'a>(repository: &Repository<'a>) -> Selection<'a> {
    let mut search = Search { repository, selection: Selection::default(), tried: HashMap::new() };
    match search.run() {
        Ok(()) => Selection { notes: notes(repository), ..search.selection },
        Err(entry) => Selection { unknown: Some(entry), ..search.selection },
    }
}

impl<'a> Search<'a, '_> {
    /// Finds the best commit. Each rule that leaves the cell empty fails with its entry.
    fn run(&mut self) -> Result<(), Choice> {
        let Repository { graph, commits, late_days_max, .. } = self.repository;
        // *Chosen commit*
        if let Some(chosen) = graph.commits().rfind(|commit| commits[*commit].is_chosen) {
            return self.try_commit(chosen).map(drop);
        }
        let groups = PerCommit::from_iter(graph.commits().map(|commit| {
            let (late_days, doubt) = self.assess(commit);
            (!commits[commit].is_ignored).then_some(Group { is_in_doubt: doubt.is_some(), late_days })
        }));
        for group in BTreeSet::from_iter(groups.iter().flatten().copied()) {
            if group.late_days <= *late_days_max && self.may_gain(group.late_days) {
                self.try_group(group, &groups)?;
            }
        }
        self.check_missing_work()
    }

    /// Returns the least number of late days that `commit` may have, and the doubt that keeps it from counting.
    fn assess(&self, commit: CommitIndex) -> (u32, Option<Contradiction>) {
        let Repository { commits, penalty, .. } = self.repository;
        dates::late_days(&commits[commit].dates, penalty.percent_per_day > 0.0)
    }

    /// Tries the candidates in `group`, while one of them may be the best. `groups` has no group for an ignored commit.
    fn try_group(&mut self, group: Group, groups: &PerCommit<Option<Group>>) -> Result<(), Choice> {
        let Repository { graph, history, collections, .. } = self.repository;
        // A commit in doubt may have arrived at any time, so the last collection applies to it.
        let first_after = collections
            .iter()
            .position(|collection| !group.is_in_doubt && collection.late_days > group.late_days);
        let collection = &graph.timeline.collections[first_after.unwrap_or(collections.len() - 1)];
        let in_time = |commit: CommitIndex| {
            groups[commit].is_some_and(|other| other <= group && other.late_days <= group.late_days)
        };
        // A commit before a breakage comes with the fraction of the points that the broken one has earned.
        let candidates = history.candidates(collection, &in_time);
        let mut queue = VecDeque::from_iter(candidates.into_iter().map(|commit| (commit, 0.0)));
        let versions_max = self.tried.len() + VERSIONS_MAX;
        while self.may_gain(group.late_days)
            && let Some((commit, earned_by_successor)) = queue.pop_front()
        {
            if groups[commit] != Some(group) {
                continue;
            }
            if self.tried.len() == versions_max && !self.tried.contains_key(graph.code(commit)) {
                self.check_too_many_versions(commit)?;
                continue;
            }
            let result = self.try_commit(commit)?;
            // Going further back stops once it loses points.
            if result.earned >= earned_by_successor {
                queue.extend(
                    history.before_breakage(commit, result).map(|previous| (previous, result.earned)),
                );
            }
        }
        Ok(())
    }

    /// *Most points*: makes `commit` the counted one if it gives more than those before it.
    fn try_commit(&mut self, commit: CommitIndex) -> Result<TestResult, Choice> {
        let Repository { graph, commits, penalty, .. } = self.repository;
        let result = match self.tried.get(graph.code(commit)) {
            Some(result) => *result,
            None => self.require_result(commit)?,
        };
        self.tried.insert(graph.code(commit), result);
        let (late_days, doubt) = self.assess(commit);
        let percent = result.earned * penalty.remaining_percent(late_days);
        let gains = percent > self.selection.percent();
        // *Gain in doubt*
        if gains && let Some(doubt) = doubt {
            // The instructor's row applies only to a commit that has a result under its name.
            self.require_result(commit)?;
            let (name, why) = (&commits[commit].name, doubt.describe(&commits[commit].dates));
            return Err(review(format!("{name} {why}: give its time in {SUBMISSIONS}")));
        }
        if gains || self.selection.counted.is_none() {
            self.selection.counted = Some(Counted { node: &graph.nodes[commit], result, late_days, percent });
        }
        Ok(result)
    }

    /// *Not graded*: fails if `commit` has no result. `grade-all` then grades it, because it is recorded as needed.
    fn require_result(&mut self, commit: CommitIndex) -> Result<TestResult, Choice> {
        let facts = &self.repository.commits[commit];
        self.selection.needed.push(facts.name.clone());
        let entry = |why| Choice::unknown(Problem::NotGraded, format!("{} may count, but {why}", facts.name));
        facts.result.map_err(entry)
    }

    /// *Too many versions*: fails unless the `omitted` candidate has more unwritten holes than a best commit with points.
    fn check_too_many_versions(&self, omitted: CommitIndex) -> Result<(), Choice> {
        let Repository { graph, history, commits, .. } = self.repository;
        let best = self.selection.counted.and_then(|counted| graph.index_of(&counted.node.commit.id));
        let (Some(best), percent) = (best, self.selection.percent()) else { return Ok(()) };
        if percent > 0.0 && history.unwritten(omitted) > history.unwritten(best) {
            return Ok(());
        }
        Err(review(format!(
            "more than {VERSIONS_MAX} versions of the code may count. Of those that were graded, {} is the best, \
             with {percent:.0}%: name its students in {SUBMISSIONS} to accept it, or enter the points in {OVERRIDES}",
            commits[best].name
        )))
    }

    /// Fails if the student may have better work that is not among the collected commits.
    fn check_missing_work(&self) -> Result<(), Choice> {
        let Repository { name, graph, collections, penalty, .. } = self.repository;
        let percent = self.selection.percent();
        let late_days_of_newer_work = collections.last().map_or(0, |collection| collection.late_days);
        // *Failed fetch*
        if let Some(error) = &graph.timeline.error
            && penalty.remaining_percent(late_days_of_newer_work) > percent
        {
            let advice = format!("collect it again, or enter the points in {OVERRIDES}");
            return Err(Choice::unknown(
                Problem::Missing,
                format!("{name} cannot be fetched ({error}): {advice}"),
            ));
        }
        // *Not graded*, for a gradebook of release 0.5.0
        if let Some(branch) = graph.timeline.unread_branches.first()
            && percent == 0.0
        {
            return Err(review(format!(
                "the branch `{branch}` of {name} is not graded yet: run `grade-all` again"
            )));
        }
        Ok(())
    }

    /// Returns whether a commit with full points and `late_days` would be better than the counted one.
    fn may_gain(&self, late_days: u32) -> bool {
        let most = self.repository.penalty.remaining_percent(late_days);
        self.selection.counted.is_none_or(|best| best.percent < most)
    }
}

/// Returns the entries *Harmless failed fetch* and *Rewritten history*, which leave the cell filled.
fn notes(Repository { name, graph, rewritten_at, .. }: &Repository<'_>) -> Vec<String> {
    let failed = |error| format!("{name} cannot be fetched ({error}), so its collected commits count");
    let rewritten = |time| {
        format!("the collection of {time} found the history of {name} rewritten; the old commits still count")
    };
    graph.timeline.error.iter().map(failed).chain(rewritten_at.map(rewritten)).collect()
}

fn review(remark: String) -> Choice {
    Choice::unknown(Problem::Review, remark)
}

#[cfg(test)]
mod tests;
