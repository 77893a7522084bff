//! The commits of a [`Timeline`] as a graph, with the evidence about when each was pushed.

use std::collections::HashMap;

use super::timeline::{Commit, Sighting, Timeline};
use crate::time::Time;

/// The commits that a collection has seen. A commit is identified by its index, which exceeds those of its parents.
pub struct Graph<'a> {
    pub timeline: &'a Timeline,
    pub nodes: Vec<Node<'a>>,
    indices: HashMap<&'a str, usize>,
}

/// One commit.
pub struct Node<'a> {
    pub commit: &'a Commit,
    pub parents: Vec<usize>,
    /// The date that the commit claims, or `seen` if that is earlier.
    pub time: Time,
    /// Whether the commit claims a date after `seen`.
    pub is_postdated: bool,
    /// The time of the first collection that had the commit.
    pub seen: Time,
    /// The branch on which that collection found the commit, if its name is known.
    pub branch: Option<&'a str>,
    /// The time of the collection before that one.
    pub missed: Option<Time>,
    /// The latest date of an ancestor that is not postdated, if that is after `time`.
    pub later_ancestor: Option<Time>,
}

impl<'a> Graph<'a> {
    pub fn new(timeline: &'a Timeline) -> Graph<'a> {
        let (mut graph, first) =
            (Graph { timeline, nodes: Vec::new(), indices: HashMap::new() }, first_sightings(timeline));
        for commit in &timeline.commits {
            let Some(&(collection, branch)) = first.get(&*commit.id) else { continue };
            let seen = timeline.collections[collection].time;
            let date = Time::from_unix_seconds(commit.date).filter(|date| date.seconds() <= seen.seconds());
            let time = date.unwrap_or(seen);
            let parents = Vec::from_iter(commit.parents.iter().filter_map(|id| graph.index_of(id)));
            let dates = parents
                .iter()
                .map(|n| &graph.nodes[*n])
                .filter_map(|parent| parent.later_ancestor.or((!parent.is_postdated).then_some(parent.time)));
            let newest = dates.max_by_key(|date| date.seconds());
            graph.indices.insert(&commit.id, graph.nodes.len());
            graph.nodes.push(Node {
                commit,
                parents,
                time,
                is_postdated: date.is_none(),
                seen,
                branch,
                missed: timeline.collections[..collection].last().map(|sighting| sighting.time),
                later_ancestor: newest.filter(|newest| newest.seconds() > time.seconds()),
            });
        }
        graph
    }

    pub fn index_of(&self, id: &str) -> Option<usize> {
        self.indices.get(id).copied()
    }

    /// Returns the last commit of each branch at `sighting`, starting with the default branch.
    pub fn tips(&self, sighting: &Sighting) -> impl Iterator<Item = usize> {
        sighting.tips().filter_map(|id| self.index_of(id))
    }

    /// Returns the last commit that the [lines](Graph::line) of two commits have in common.
    pub fn fork(&self, mut one: usize, mut other: usize) -> Option<usize> {
        while one != other {
            (one, other) = (one.min(other), *self.nodes[one.max(other)].parents.first()?);
        }
        Some(one)
    }

    /// Returns the commit `n`, its first parent, and so on.
    pub fn line(&self, n: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(n), |n| self.nodes[*n].parents.first().copied())
    }
}

/// Returns the index of the first collection that had each commit, and the branch on which it was.
fn first_sightings(timeline: &Timeline) -> HashMap<&str, (usize, Option<&str>)> {
    let mut unseen: HashMap<_, _> = timeline.commits.iter().map(|commit| (&commit.id, commit)).collect();
    let mut first = HashMap::new();
    for (collection, sighting) in timeline.collections.iter().enumerate() {
        for tip in sighting.tips() {
            let mut pending = vec![tip];
            while let Some(id) = pending.pop() {
                let Some(commit) = unseen.remove(id) else { continue };
                first.insert(&*commit.id, (collection, sighting.branch_at(tip)));
                pending.extend(&commit.parents);
            }
        }
    }
    first
}
