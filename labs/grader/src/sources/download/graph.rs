//! The commits of a [`Timeline`] as a graph, with the evidence about when each was pushed.

mod pushes;

use std::collections::HashMap;
use std::ops::{Index, IndexMut};

use super::timeline::{Commit, Sighting, Timeline};
use crate::sources::time::Time;

/// The position of a commit in a [`Graph`]. It exceeds those of the commit's parents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommitIndex(usize);

/// One value for each commit of a [`Graph`].
pub struct PerCommit<T>(Vec<T>);

/// The commits that any collection has seen.
pub struct Graph<'a> {
    pub timeline: &'a Timeline,
    pub nodes: PerCommit<Node<'a>>,
    indexes: HashMap<&'a str, CommitIndex>,
}

/// One commit.
pub struct Node<'a> {
    pub commit: &'a Commit,
    pub parents: Vec<CommitIndex>,
    /// The date that the commit claims, or `first_collection` if that is earlier.
    pub time: Time,
    /// Whether the commit claims a date after `first_collection`.
    pub has_future_date: bool,
    /// The time of the first collection that had the commit.
    pub first_collection: Time,
    /// The kind and the name of the reference through which that collection found the commit, if they are
    /// known.
    pub reference: Option<Reference<'a>>,
    /// The time of the last collection that lacked the commit.
    pub previous_collection: Option<Time>,
    /// The latest date of an ancestor, if that is after `time`. Future dates do not count.
    pub newer_ancestor: Option<Time>,
    /// When the commit has entered the history of a branch or tag.
    pub on_branch_or_tag: Reached<Time>,
    /// When the commit has entered the [line](Graph::line) of the default branch.
    pub on_default_branch: Reached<Time>,
    /// The time by which the server had the commit, according to its record of pushes.
    pub pushed_by: Option<Time>,
    /// The time of the push that brought the commit, if no earlier one can have brought it.
    pub push_time: Option<Time>,
    /// The time of the push that removed the commit, if no collection has found it on a reference.
    pub removed_at: Option<Time>,
}

type Reference<'a> = (&'static str, &'a str);

/// When a commit has reached a place in the repository, as far as the collections show it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Reached<T> {
    /// The first collection that had the commit found it there.
    AtOnce,
    /// The collection at this time was the last that found it only elsewhere.
    After(T),
    Never,
}

impl<T> Reached<T> {
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Reached<U> {
        match self {
            Reached::AtOnce => Reached::AtOnce,
            Reached::After(time) => Reached::After(convert(time)),
            Reached::Never => Reached::Never,
        }
    }
}

impl<'a> Graph<'a> {
    pub fn new(timeline: &'a Timeline) -> Graph<'a> {
        let mut graph = Graph { timeline, nodes: PerCommit::new(), indexes: HashMap::new() };
        let first_sightings = first_sightings(timeline);
        for commit in &timeline.commits {
            let Some(&(collection, reference)) = first_sightings.get(&*commit.id) else { continue };
            let first_collection = timeline.collections[collection].time;
            let date = Time::from_unix_seconds(commit.date)
                .filter(|date| date.seconds() <= first_collection.seconds());
            let time = date.unwrap_or(first_collection);
            let parents = Vec::from_iter(commit.parents.iter().filter_map(|id| graph.index_of(id)));
            let newest_ancestor = parents
                .iter()
                .map(|parent| &graph.nodes[*parent])
                .filter_map(|parent| {
                    parent.newer_ancestor.or((!parent.has_future_date).then_some(parent.time))
                })
                .max_by_key(|date| date.seconds());
            let index = graph.nodes.push(Node {
                commit,
                parents,
                time,
                has_future_date: date.is_none(),
                first_collection,
                reference,
                on_branch_or_tag: Reached::Never,
                on_default_branch: Reached::Never,
                pushed_by: None,
                push_time: None,
                removed_at: None,
                previous_collection: timeline.collections[..collection].last().map(|sighting| sighting.time),
                newer_ancestor: newest_ancestor.filter(|newest| newest.seconds() > time.seconds()),
            });
            graph.indexes.insert(&commit.id, index);
        }
        let mut previous_collection = None;
        for sighting in &timeline.collections {
            graph.record_places(sighting, previous_collection);
            previous_collection = Some(sighting.time);
        }
        graph.record_pushes();
        graph
    }

    /// Records the commits that `sighting` is the first to find on a branch or tag, or on the default branch.
    fn record_places(&mut self, sighting: &Sighting, previous_collection: Option<Time>) {
        let reached = |node: &Node<'_>| {
            let previous_time =
                previous_collection.filter(|time| time.seconds() >= node.first_collection.seconds());
            previous_time.map_or(Reached::AtOnce, Reached::After)
        };
        let mut pending = Vec::from_iter(sighting.branch_and_tag_tips().filter_map(|id| self.index_of(id)));
        while let Some(commit) = pending.pop() {
            let node = &mut self.nodes[commit];
            if node.on_branch_or_tag == Reached::Never {
                node.on_branch_or_tag = reached(node);
                pending.extend(&node.parents);
            }
        }
        let mut next = sighting.head.as_ref().and_then(|id| self.index_of(id));
        while let Some(commit) = next.filter(|commit| self.nodes[*commit].on_default_branch == Reached::Never)
        {
            self.nodes[commit].on_default_branch = reached(&self.nodes[commit]);
            next = self.first_parent(commit);
        }
    }

    /// Returns all commits, parents first.
    pub fn commits(&self) -> impl DoubleEndedIterator<Item = CommitIndex> + use<> {
        (0..self.nodes.0.len()).map(CommitIndex)
    }

    pub fn index_of(&self, id: &str) -> Option<CommitIndex> {
        self.indexes.get(id).copied()
    }

    /// Returns the hash of the files that can affect the grade of `commit`. It is empty if there are none.
    pub fn code(&self, commit: CommitIndex) -> &'a str {
        &self.nodes[commit].commit.code
    }

    pub fn first_parent(&self, commit: CommitIndex) -> Option<CommitIndex> {
        self.nodes[commit].parents.first().copied()
    }

    /// Returns the last commit that the [lines](Graph::line) of two commits have in common.
    pub fn fork(&self, mut left: CommitIndex, mut right: CommitIndex) -> Option<CommitIndex> {
        while left != right {
            (left, right) = (left.min(right), self.first_parent(left.max(right))?);
        }
        Some(left)
    }

    /// Returns `commit`, its first parent, and so on.
    pub fn line(&self, commit: CommitIndex) -> impl Iterator<Item = CommitIndex> {
        std::iter::successors(Some(commit), |commit| self.first_parent(*commit))
    }
}

/// Returns the index of the first collection that had each commit, and the reference through which it found
/// it.
fn first_sightings(timeline: &Timeline) -> HashMap<&str, (usize, Option<Reference<'_>>)> {
    let mut unseen: HashMap<_, _> = timeline.commits.iter().map(|commit| (&commit.id, commit)).collect();
    let mut first = HashMap::new();
    for (collection, sighting) in timeline.collections.iter().enumerate() {
        for tip in sighting.tips() {
            let mut pending = vec![tip];
            while let Some(id) = pending.pop() {
                let Some(commit) = unseen.remove(id) else { continue };
                first.insert(&*commit.id, (collection, sighting.reference_to(tip)));
                pending.extend(&commit.parents);
            }
        }
    }
    first
}

impl<T> PerCommit<T> {
    pub fn new() -> PerCommit<T> {
        PerCommit(Vec::new())
    }

    /// Adds the value of the next commit, and returns that commit.
    pub fn push(&mut self, value: T) -> CommitIndex {
        self.0.push(value);
        CommitIndex(self.0.len() - 1)
    }

    pub fn iter(&self) -> std::slice::Iter<'_, T> {
        self.0.iter()
    }
}

impl<T> FromIterator<T> for PerCommit<T> {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> PerCommit<T> {
        PerCommit(Vec::from_iter(values))
    }
}

impl<T> Index<CommitIndex> for PerCommit<T> {
    type Output = T;

    fn index(&self, commit: CommitIndex) -> &T {
        &self.0[commit.0]
    }
}

impl<T> IndexMut<CommitIndex> for PerCommit<T> {
    fn index_mut(&mut self, commit: CommitIndex) -> &mut T {
        &mut self.0[commit.0]
    }
}
