//! The commits of a collected repository, with the evidence about when each was pushed.

use serde::{Deserialize, Serialize};

use crate::time::Time;

/// The history of one repository's default branch over all collections.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Timeline {
    /// The commits in the order in which they were seen, parents first.
    pub commits: Vec<Commit>,
    /// The time of the last successful collection.
    pub collected: Option<Time>,
    /// The reason why the last collection failed, if it did.
    pub error: Option<String>,
    /// The times of the collections that found the history rewritten.
    pub rewritten: Vec<Time>,
    /// The branches with commits that the default branch lacks.
    pub other_branches: Vec<String>,
    /// Whether the roster no longer has the repository's address.
    pub is_retired: bool,
    /// Whether the repository's students are not a team in the roster.
    pub has_unrelated_students: bool,
}

/// One commit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Commit {
    /// The commit's name as a submission, such as `jdoe@1a2b3c4d5e`.
    pub name: String,
    pub id: String,
    /// The date that the commit claims, or `seen` if that is earlier.
    pub time: Time,
    /// The time of the first collection that had the commit.
    pub seen: Time,
    /// The time of the last collection that lacked the commit, if that is after `time`.
    pub missed: Option<Time>,
    /// The latest date of an ancestor, if that is after `time`.
    pub later_ancestor: Option<Time>,
}
