//! Finds the commits of a repository that may count for one part.
//!
//! A candidate is a commit at which a line of work on the part has ended. Trying all commits instead would take hours,
//! and would give a solution that fails only with some seeds a new chance with each commit.

use std::cmp::Reverse;

use labs::manifest::Course;

use crate::download::graph::{Graph, Node};
use crate::download::timeline::Sighting;

/// The history of a repository, seen from one part.
pub struct PartHistory<'a> {
    graph: &'a Graph<'a>,
    part: &'a str,
    states: Vec<State>,
}

/// The progress of the work at one commit.
#[derive(Clone, Copy, Default)]
struct State {
    /// The number of the part's holes that are unwritten.
    unwritten: i32,
    /// Whether the part's holes are all as they were handed out.
    is_untouched: bool,
    /// Whether the commit edits a hole of a later part.
    is_later_work: bool,
    /// Whether the last change to the code may have been work on this part.
    is_working_on_part: bool,
}

impl<'a> PartHistory<'a> {
    pub fn new(graph: &'a Graph<'a>, part: &'a str, course: &Course) -> PartHistory<'a> {
        let mut parts = course.parts.iter().skip_while(|other| other.id != part);
        let holes =
            parts.next().into_iter().flat_map(|part| &part.holes).filter(|hole| hole.stub.is_none()).count();
        let later_parts = Vec::from_iter(parts.map(|part| &part.id));
        let mut states = Vec::<State>::new();
        for Node { commit, parents, .. } in &graph.nodes {
            let edit = commit.edits.get(part).copied();
            let change = edit.unwrap_or(0);
            let Some(parent) = parents.first().filter(|n| !graph.nodes[**n].commit.code.is_empty()) else {
                states.push(State {
                    unwritten: change,
                    is_untouched: change > 0 && change as usize >= holes,
                    is_later_work: false,
                    is_working_on_part: true,
                });
                continue;
            };
            let (before, is_later_work) =
                (states[*parent], later_parts.iter().any(|id| commit.edits.contains_key(*id)));
            let has_changed = commit.code != graph.nodes[*parent].commit.code;
            states.push(State {
                unwritten: before.unwritten + change,
                is_untouched: before.is_untouched && edit.is_none(),
                is_later_work,
                is_working_on_part: if has_changed {
                    !is_later_work || change < 0
                } else {
                    before.is_working_on_part
                },
            });
        }
        PartHistory { graph, part, states }
    }

    /// Returns the number of the part's holes that are unwritten at the commit `n`.
    pub fn unwritten(&self, n: usize) -> i32 {
        self.states[n].unwritten
    }

    /// Returns the candidates among the commits that are `in_time`, the most promising first. `sighting` is the first
    /// collection after that time, so branches and merges that are made later add no candidate.
    pub fn candidates(&self, sighting: &Sighting, in_time: &dyn Fn(usize) -> bool) -> Vec<usize> {
        let (graph, nodes) = (self.graph, &self.graph.nodes);
        let last_in_time = |start: usize| graph.line(start).find(|n| in_time(*n));
        let (mut later_work, mut merged, mut is_continued) =
            (Vec::new(), Vec::new(), vec![false; nodes.len()]);
        for (n, node) in nodes.iter().enumerate().rev() {
            if in_time(n) || is_continued[n] {
                node.parents.iter().for_each(|parent| is_continued[*parent] = true);
            }
            let [first, others @ ..] = &node.parents[..] else { continue };
            if in_time(n) && self.states[n].is_later_work && self.states[*first].is_working_on_part {
                later_work.push(*first);
            }
            if node.seen.seconds() <= sighting.time.seconds() {
                // `git pull` makes the student's own line the first parent, and `git merge` the second. A side
                // that has changed no code is only an older state of the other.
                for other in others {
                    let base = graph.fork(*first, *other).map(|n| &nodes[n].commit.code);
                    merged.extend(
                        [*other, *first].into_iter().filter(|n| Some(&nodes[*n].commit.code) != base),
                    );
                }
            }
        }
        // These include the ends of deleted and rewritten branches.
        let ends = (0..nodes.len()).filter(|n| in_time(*n) && !is_continued[*n]);
        let mut tips = Vec::from_iter(graph.tips(sighting).filter_map(last_in_time).chain(ends));
        let Some(first) = tips.first().copied() else { return Vec::new() };
        tips.sort_by_key(|n| Reverse(nodes[*n].time.seconds()));
        let mut others =
            Vec::from_iter([later_work, tips, merged].concat().into_iter().filter_map(last_in_time));
        others.retain(|n| !nodes[*n].commit.code.is_empty() && !self.states[*n].is_untouched);
        others.sort_by_key(|n| self.unwritten(*n));
        [vec![first], others].concat()
    }

    /// Returns the last commit before `n` with other code, and whether the change after it has edited the part's holes.
    pub fn previous_version(&self, n: usize) -> Option<(usize, bool)> {
        let commit = |n: usize| self.graph.nodes[n].commit;
        let oldest = self.graph.line(n).take_while(|other| commit(*other).code == commit(n).code).last()?;
        let previous = self.graph.line(oldest).nth(1).filter(|n| !commit(*n).code.is_empty())?;
        Some((previous, commit(oldest).edits.contains_key(self.part)))
    }
}
