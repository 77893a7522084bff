//! Finds the commits of a repository that are tried for one part.
//!
//! A candidate is a commit at which a line of work on the part has ended. Trying all commits instead would take hours,
//! and would give a solution that fails only with some seeds a new chance with each commit.

use std::cmp::Reverse;

use course::manifest::Course;

use super::test_result::TestResult;
use crate::sources::download::graph::{CommitIndex, Graph, Node, PerCommit, Reached};
use crate::sources::download::timeline::{Commit, Sighting};

/// The history of a repository, seen from one part.
pub struct PartHistory<'a> {
    graph: &'a Graph<'a>,
    part: &'a str,
    progress: PerCommit<Progress>,
}

/// The state of the work on the part at one commit.
#[derive(Clone, Copy)]
struct Progress {
    /// The number of the part's holes that are unwritten.
    unwritten: i32,
    /// Whether the part's holes are all as they were handed out.
    is_untouched: bool,
    /// Whether the commit edits a hole of a later part.
    edits_later_part: bool,
    /// Whether the last change to the code has filled a hole of this part, or has edited none of a later
    /// part.
    is_working_on_part: bool,
}

/// Returns whether a commit belongs to the day that is being searched, or to an earlier one. A commit in
/// doubt is never in time for a search among those without a doubt.
type IsInTime<'f> = &'f dyn Fn(CommitIndex) -> bool;

/// The references and merges that give the candidates of one day.
#[derive(Clone, Copy)]
pub enum Scope<'s> {
    /// The branches and tags at the first collection after the day. Later ones cannot make an old commit a
    /// candidate.
    Plain(&'s Sighting),
    /// All references at that collection and at the last one, because a commit in doubt may have arrived at
    /// any time.
    InDoubt([&'s Sighting; 2]),
}

impl<'a> PartHistory<'a> {
    pub fn new(graph: &'a Graph<'a>, part: &'a str, course: &Course) -> PartHistory<'a> {
        let mut parts = course.parts.iter().skip_while(|other| other.id != part);
        let holes = parts.next().into_iter().flat_map(|part| &part.holes);
        let guided_count = holes.filter(|hole| hole.stub.is_none()).count();
        let later_parts = Vec::from_iter(parts.map(|part| &part.id));
        let mut progress = PerCommit::<Progress>::new();
        for commit in graph.commits() {
            let Commit { edits, added_holes, .. } = &graph.nodes[commit].commit;
            let todo_count = added_holes.get(part).map_or(guided_count, |count| *count as usize);
            let added_todos = edits.get(part).copied().unwrap_or(0);
            let edits_later_part = later_parts.iter().any(|later_part| edits.contains_key(*later_part));
            progress.push(
                match graph.first_parent(commit).filter(|parent| !graph.code(*parent).is_empty()) {
                    None => Progress {
                        unwritten: added_todos,
                        is_untouched: added_todos > 0 && added_todos as usize >= todo_count,
                        edits_later_part: false,
                        is_working_on_part: true,
                    },
                    Some(parent) if graph.code(parent) == graph.code(commit) => {
                        Progress { edits_later_part: false, ..progress[parent] }
                    }
                    Some(parent) => Progress {
                        unwritten: progress[parent].unwritten + added_todos,
                        is_untouched: progress[parent].is_untouched && !edits.contains_key(part),
                        edits_later_part,
                        is_working_on_part: added_todos < 0 || !edits_later_part,
                    },
                },
            );
        }
        PartHistory { graph, part, progress }
    }

    /// Returns the number of the part's holes that are unwritten at `commit`.
    pub fn unwritten(&self, commit: CommitIndex) -> i32 {
        self.progress[commit].unwritten
    }

    /// Returns whether all of the part's holes at `commit` are as they were handed out.
    pub fn is_untouched(&self, commit: CommitIndex) -> bool {
        self.progress[commit].is_untouched
    }

    /// Returns the candidates of one day, the most promising first.
    pub fn candidates(&self, scope: Scope<'_>, is_in_time: IsInTime<'_>) -> Vec<CommitIndex> {
        let mut tips = self.last_commits(scope, is_in_time);
        let Some(default_tip) = tips.first().copied() else { return Vec::new() };
        tips.sort_by_key(|tip| Reverse(self.graph.nodes[*tip].time.seconds()));
        let candidates = [self.before_later_part(is_in_time), tips, self.merge_sides(scope)].concat();
        let mut others =
            Vec::from_iter(candidates.into_iter().filter_map(|commit| self.last_in_time(commit, is_in_time)));
        // These would earn nothing.
        others.retain(|commit| !self.graph.code(*commit).is_empty() && !self.progress[*commit].is_untouched);
        others.sort_by_key(|commit| self.unwritten(*commit));
        [vec![default_tip], others].concat()
    }

    /// *Last commit*: of each reference in `scope`, starting with the default branch, and of each line of
    /// work that has no successor in time, such as a deleted or rewritten branch.
    fn last_commits(&self, scope: Scope<'_>, is_in_time: IsInTime<'_>) -> Vec<CommitIndex> {
        let graph = self.graph;
        let mut is_continued = PerCommit::from_iter(graph.commits().map(|_| false));
        for commit in graph.commits().rev() {
            if is_in_time(commit) || is_continued[commit] {
                graph.nodes[commit].parents.iter().for_each(|parent| is_continued[*parent] = true);
            }
        }
        let last_commits = graph.commits().filter(|commit| is_in_time(*commit) && !is_continued[*commit]);
        let tips = match scope {
            Scope::Plain(collection) => Vec::from_iter(collection.tips_chosen_by_student()),
            Scope::InDoubt(collections) => collections.into_iter().flat_map(Sighting::tips).collect(),
        };
        let tips = tips.into_iter().filter_map(|id| graph.index_of(id));
        tips.filter_map(|tip| self.last_in_time(tip, is_in_time)).chain(last_commits).collect()
    }

    /// *Merge side*: the parents of each merge in `scope`. `git pull` makes the student's line the first
    /// parent, and `git merge` the second. A side that has changed no code is only an older state of the
    /// other.
    fn merge_sides(&self, scope: Scope<'_>) -> Vec<CommitIndex> {
        let (graph, mut sides) = (self.graph, Vec::new());
        let is_in_scope = |merge: &&Node<'_>| match (scope, merge.on_branch_or_tag) {
            (Scope::InDoubt(_), _) => true,
            (Scope::Plain(collection), Reached::AtOnce) => {
                merge.first_collection.seconds() <= collection.time.seconds()
            }
            (Scope::Plain(collection), Reached::After(time)) => time.seconds() < collection.time.seconds(),
            (Scope::Plain(_), Reached::Never) => false,
        };
        for merge in graph.nodes.iter().rev().filter(is_in_scope) {
            let [first, others @ ..] = &merge.parents[..] else { continue };
            for other in others {
                let base = graph.fork(*first, *other).map(|fork| graph.code(fork));
                sides.extend([*other, *first].into_iter().filter(|side| Some(graph.code(*side)) != base));
            }
        }
        sides
    }

    /// *Before a later part*: the parent of each commit that turns from this part to the holes of a later
    /// one.
    fn before_later_part(&self, is_in_time: IsInTime<'_>) -> Vec<CommitIndex> {
        let commits = self.graph.commits().rev();
        commits
            .filter(|commit| is_in_time(*commit) && self.progress[*commit].edits_later_part)
            .filter_map(|commit| self.graph.first_parent(commit))
            .filter(|parent| self.progress[*parent].is_working_on_part)
            .collect()
    }

    /// *Before a breakage*: returns the version of the code before `commit`, if its `result` shows work on a
    /// later part outside that part's holes. Such a result does not depend on the seeds.
    pub fn before_breakage(&self, commit: CommitIndex, result: TestResult) -> Option<CommitIndex> {
        let graph = self.graph;
        let change =
            graph.line(commit).take_while(|older| graph.code(*older) == graph.code(commit)).last()?;
        let previous = graph.first_parent(change).filter(|parent| !graph.code(*parent).is_empty())?;
        let edits_this_part = graph.nodes[change].commit.edits.contains_key(self.part);
        let is_breakage =
            result.is_broken && !edits_this_part || result.reaches_todo && self.unwritten(commit) == 0;
        (is_breakage && self.unwritten(previous) <= self.unwritten(commit)).then_some(previous)
    }

    /// Returns `commit` if it is in time, and otherwise the nearest of its first parents that is.
    fn last_in_time(&self, commit: CommitIndex, is_in_time: IsInTime<'_>) -> Option<CommitIndex> {
        self.graph.line(commit).find(|older| is_in_time(*older))
    }
}
