//! Chooses the commit of one repository that counts.
//!
//! The student's deadline and each late day have their own [`candidates`](super::candidates). A candidate is
//! not graded if even full points would not make it the best.

use std::collections::{BTreeSet, HashMap, VecDeque};

use super::authorship::{self, Question};
use super::candidates::Scope;
use super::dates::{self, Contradiction};
use super::facts::{CommitFacts, Repository};
use super::test_result::TestResult;
use crate::class::actions::Problem;
use crate::class::choice::Choice;
use crate::class::policy::{OVERRIDES, SUBMISSIONS};
use crate::sources::download::graph::{CommitIndex, Node, PerCommit};

/// The words in each entry about a repository whose last collection has failed.
pub const NOT_FETCHED: &str = "cannot be fetched";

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
    /// Whether the part's holes are as they were handed out.
    pub is_untouched: bool,
    /// Whether the instructor or the server has given the commit's time.
    pub has_given_time: bool,
}

impl Selection<'_> {
    pub fn percent(&self) -> f64 {
        self.counted.map_or(0.0, |counted| counted.percent)
    }
}

/// The commits that are searched together. Groups are searched in this order: those without a doubt first,
/// and of those the least late.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    is_in_doubt: bool,
    late_days: u32,
}

/// The reason why a commit does not count by itself.
#[derive(Clone, Copy)]
enum Doubt {
    Authorship(Question),
    Date(Contradiction),
}

/// A commit in doubt that would give more points than the counted one.
#[derive(Clone, Copy)]
struct GainInDoubt {
    commit: CommitIndex,
    doubt: Doubt,
    percent: f64,
}

/// The state of the search in one repository.
struct Search<'a, 'r> {
    repository: &'r Repository<'a>,
    selection: Selection<'a>,
    /// The greatest gain in doubt so far.
    gain_in_doubt: Option<GainInDoubt>,
    /// The result of each version of the code that was tried, by its hash.
    tried: HashMap<&'a str, TestResult>,
    /// The entry of each tried commit with unused code, and the percentage that full points would give it.
    unused_code: Vec<(&'r String, f64)>,
}

/// Chooses the commit of `repository` that counts.
pub fn select<'a>(repository: &Repository<'a>) -> Selection<'a> {
    let (selection, tried, unused_code) = Default::default();
    let mut search = Search { repository, selection, gain_in_doubt: None, tried, unused_code };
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
            self.try_commit(chosen)?;
            return self.check_gain_in_doubt();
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
        self.check_gain_in_doubt()?;
        self.check_unused_code()?;
        self.check_missing_work()
    }

    /// Returns the least number of late days that `commit` may have, and the doubt that keeps it from
    /// counting.
    fn assess(&self, commit: CommitIndex) -> (u32, Option<Doubt>) {
        let Repository { commits, penalty, .. } = self.repository;
        let facts = &commits[commit];
        let (late_days, contradiction) = dates::late_days(&facts.dates, penalty.percent_per_day > 0.0);
        // Choosing a commit settles whose work it is, but not when it arrived.
        let question = authorship::question(&facts.origin, late_days).filter(|_| !facts.is_chosen);
        (late_days, question.map(Doubt::Authorship).or(contradiction.map(Doubt::Date)))
    }

    /// Tries the candidates in `group`, while one of them may be the best. `groups` has no group for an
    /// ignored commit.
    fn try_group(&mut self, group: Group, groups: &PerCommit<Option<Group>>) -> Result<(), Choice> {
        let Repository { graph, history, collections, .. } = self.repository;
        let last = collections.len() - 1;
        let first_after = collections.iter().position(|collection| collection.late_days > group.late_days);
        let [first_after, last] =
            [first_after.unwrap_or(last), last].map(|index| &graph.timeline.collections[index]);
        let scope =
            if group.is_in_doubt { Scope::InDoubt([last, first_after]) } else { Scope::Plain(first_after) };
        let in_time = |commit: CommitIndex| {
            groups[commit].is_some_and(|other| other <= group && other.late_days <= group.late_days)
        };
        // A commit before a breakage comes with the fraction of the points that the broken one has earned.
        let candidates = history.candidates(scope, &in_time);
        let mut queue = VecDeque::from_iter(candidates.into_iter().map(|commit| (commit, 0.0)));
        let versions_max = self.tried.len() + VERSIONS_MAX;
        while self.may_gain(group.late_days)
            && let Some((commit, earned_by_successor)) = queue.pop_front()
        {
            if groups[commit] != Some(group) {
                continue;
            }
            if self.tried.len() == versions_max && !self.tried.contains_key(graph.code(commit)) {
                self.check_gain_in_doubt()?;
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
        self.unused_code.extend(
            commits[commit].unused_code.iter().map(|entry| (entry, penalty.remaining_percent(late_days))),
        );
        let gains = percent > self.best_percent().unwrap_or(0.0);
        if gains && let Some(doubt) = doubt {
            // The instructor's row applies only to a commit that has a result under its name.
            self.require_result(commit)?;
            self.gain_in_doubt = Some(GainInDoubt { commit, doubt, percent });
        } else if gains || self.best_percent().is_none() {
            let (node, is_untouched) = (&graph.nodes[commit], self.repository.history.is_untouched(commit));
            let has_given_time = commits[commit].dates.given.is_some();
            self.selection.counted =
                Some(Counted { node, result, late_days, percent, is_untouched, has_given_time });
        }
        Ok(result)
    }

    /// *Gain in doubt*: fails if a commit in doubt would give the most points.
    fn check_gain_in_doubt(&self) -> Result<(), Choice> {
        let Some(GainInDoubt { commit, doubt, percent }) = self.gain_in_doubt else { return Ok(()) };
        let (CommitFacts { name, dates, .. }, node) =
            (&self.repository.commits[commit], &self.repository.graph.nodes[commit]);
        Err(review(match doubt {
            Doubt::Date(contradiction) => {
                format!("{name} {}: give its time in {SUBMISSIONS}", contradiction.describe(dates))
            }
            Doubt::Authorship(question) => {
                let location =
                    node.reference.map(|(kind, name)| format!(" of the {kind} `{name}`")).unwrap_or_default();
                let fallback_advice = match self.selection.counted.filter(|counted| counted.percent > 0.0) {
                    Some(Counted { node, percent, .. }) => {
                        format!("do so for {} to give {percent:.0}%", node.commit.name(self.repository.name))
                    }
                    None => format!("do so for another commit, or enter the points in {OVERRIDES}"),
                };
                format!(
                    "{name}{location} would give {percent:.0}%, but {}: name its student in {SUBMISSIONS} to \
                     accept it, or {fallback_advice}",
                    question.describe()
                )
            }
        }))
    }

    /// *Unused code*: fails if a commit could give more points with the code that the tests did not use.
    fn check_unused_code(&self) -> Result<(), Choice> {
        let gain = self.unused_code.iter().find(|(_, percent)| *percent > self.selection.percent());
        gain.map_or(Ok(()), |(entry, _)| Err(review((*entry).clone())))
    }

    /// *Not graded*: fails if `commit` has no result. `grade-all` then grades it, because it is recorded as
    /// needed.
    fn require_result(&mut self, commit: CommitIndex) -> Result<TestResult, Choice> {
        let facts = &self.repository.commits[commit];
        self.selection.needed.push(facts.name.clone());
        let entry =
            |reason| Choice::unknown(Problem::NotGraded, format!("{} may count, but {reason}", facts.name));
        facts.result.map_err(entry)
    }

    /// *Too many versions*: fails unless the `omitted` candidate has more unwritten holes than a best commit
    /// with points.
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
        // A branch that the last collection has missed may be of any age.
        let is_partial = graph.timeline.latest().map(|sighting| sighting.time) == graph.timeline.collected();
        let late_days_of_newer_work =
            collections.last().filter(|_| !is_partial).map_or(0, |collection| collection.late_days);
        // *Failed fetch*
        if let Some(error) = &graph.timeline.error
            && penalty.remaining_percent(late_days_of_newer_work) > percent
        {
            let advice = format!("collect it again, or enter the points in {OVERRIDES}");
            return Err(Choice::unknown(
                Problem::Missing,
                format!("{name} {NOT_FETCHED} ({error}): {advice}"),
            ));
        }
        Ok(())
    }

    /// Returns whether a commit with full points and `late_days` would be the best so far.
    fn may_gain(&self, late_days: u32) -> bool {
        let max_percent = self.repository.penalty.remaining_percent(late_days);
        self.best_percent().is_none_or(|best| best < max_percent)
    }

    /// Returns the percentage of the best commit so far, even if it is in doubt.
    fn best_percent(&self) -> Option<f64> {
        self.gain_in_doubt.map(|gain| gain.percent).or(self.selection.counted.map(|counted| counted.percent))
    }
}

/// Returns the entries *Harmless failed fetch*, *Rewritten history* and *Impossible time*, which leave the cell
/// filled.
fn notes(Repository { name, graph, commits, rewritten_at, .. }: &Repository<'_>) -> Vec<String> {
    let failed = |error| format!("{name} {NOT_FETCHED} ({error}), so its collected commits count");
    let rewritten = |time| {
        format!("the collection of {time} found the history of {name} rewritten; the old commits still count")
    };
    let impossible_time_note = |CommitFacts { name, dates, .. }: &CommitFacts<'_>| {
        let given_time =
            dates.given.filter(|given_time| given_time.late_days > dates.first_collection.late_days)?;
        Some(format!(
            "{SUBMISSIONS} gives {name} the time {}, but the collection of {} already had it: correct the row",
            given_time.time, dates.first_collection.time
        ))
    };
    let failed = graph.timeline.error.iter().map(failed);
    failed.chain(rewritten_at.map(rewritten)).chain(commits.iter().filter_map(impossible_time_note)).collect()
}

fn review(remark: String) -> Choice {
    Choice::unknown(Problem::Review, remark)
}

#[cfg(test)]
mod tests;
