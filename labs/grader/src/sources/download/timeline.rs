//! The evidence about a collected repository: its commits, when they were there, and whose repository it was.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use serde::{Deserialize, Serialize};

use super::origin::Submitter;
use crate::sources::time::Time;

/// The history of one repository over all collections.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Timeline {
    /// The address without its protocol and credentials. Empty if it is unknown.
    pub address: String,
    /// The commits of all references, parents first.
    pub commits: Vec<Commit>,
    /// The successful collections, oldest first.
    pub collections: Vec<Sighting>,
    /// The failed collections, oldest first. They have members, but no commits.
    pub failures: Vec<Sighting>,
    /// The reason why the last collection failed, if it did.
    pub error: Option<String>,
    /// Whether the roster of the last collection lacked the repository.
    pub is_retired: bool,
    /// The reason why the collected commits could not be read, if they could not.
    pub damage: Option<String>,
    /// For each run of `grade-all` on the assignment, the time of the last collection in its folder.
    pub graded: Vec<Time>,
    /// The branches whose commits are missing here, because release 0.5.0 did not read them. Loading converts them.
    #[serde(skip_serializing)]
    pub unread_branches: Vec<String>,
}

/// One commit.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Commit {
    pub id: String,
    pub parents: Vec<String>,
    /// The date that the commit claims, in seconds since 1970.
    pub date: i64,
    /// A hash of the files that can affect a grade. Empty if there are none.
    pub code: String,
    /// The parts whose holes differ from the first parent's, each with the change in its number of unwritten holes.
    pub edits: BTreeMap<String, i32>,
    /// At the open level, the number of holes that the commit adds to each part, whether they are written or not. Stubs
    /// do not count.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub added_holes: BTreeMap<String, i32>,
    /// The parts whose readable solutions came with the tree of this commit or of an ancestor. Release 0.6.0
    /// recorded none.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub solved_parts: BTreeSet<String>,
}

/// The state of a repository at one collection.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sighting {
    pub time: Time,
    /// The last commit of the default branch, if there is one.
    pub head: Option<String>,
    /// Whether the default branch has lost the head of the previous collection.
    pub is_rewritten: bool,
    /// The last commit of each branch, by the branch's name.
    #[serde(default)]
    pub branches: BTreeMap<String, String>,
    /// The commit of each tag, by the tag's name. Release 0.6.0 collected none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// The commit of each other reference, by its full name, such as `refs/pull/1/head`. Release 0.6.0
    /// collected none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub other_references: BTreeMap<String, String>,
    /// The students to whom the roster gave the repository. Empty if they were not recorded.
    #[serde(default)]
    pub members: Vec<Member>,
    /// The pushes that the server has reported for the first time, oldest first. `None` if it was not asked, as by all
    /// releases before 0.10.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pushes: Option<Vec<Push>>,
    /// The last commits of the branches that those pushes have replaced or deleted before any collection saw them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub recovered: BTreeSet<String>,
}

/// A change of a branch, as the server has recorded it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Push {
    pub time: Time,
    /// The branch's last commit before the change, unless it is new.
    pub before: Option<String>,
    /// Its last commit afterwards, unless it was deleted.
    pub after: Option<String>,
}

/// A student of a repository, as the roster of one collection described the student.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    pub student: Submitter,
    /// The team's name without case, accents and punctuation, which may be empty. Release 0.5.0 recorded none.
    pub team: Option<String>,
    /// A text that all partners have in common. Empty without partners.
    pub partners: String,
    /// Whether only a teammate has the repository's address.
    pub lacks_address: bool,
    /// Whether the repository's students are not one team.
    pub is_unrelated: bool,
}

impl Member {
    /// Converts the `students` that release 0.5.0 has recorded.
    pub fn without_teams(students: &[Submitter], is_unrelated: bool) -> Vec<Member> {
        students
            .iter()
            .cloned()
            .map(|student| Member { student, is_unrelated, ..Member::default() })
            .collect()
    }
}

impl Sighting {
    /// Returns a collection at `time` that has seen nothing.
    pub fn at(time: Time) -> Sighting {
        let (branches, tags, other_references) = Default::default();
        Sighting {
            time,
            head: None,
            is_rewritten: false,
            branches,
            tags,
            other_references,
            members: Vec::new(),
            pushes: None,
            recovered: BTreeSet::new(),
        }
    }

    /// Returns the commit of each branch and tag, starting with the default branch, and then the recovered ones.
    pub fn branch_and_tag_tips(&self) -> impl Iterator<Item = &String> {
        self.head.iter().chain(self.branches.values()).chain(self.tags.values()).chain(&self.recovered)
    }

    /// Returns the commit of each branch, starting with the default branch, and of each of the student's own tags.
    pub fn tips_chosen_by_student(&self) -> impl Iterator<Item = &String> {
        self.head.iter().chain(self.branches.values()).chain(self.tags_chosen_by_student())
    }

    /// Returns the commit of each tag, except those that Classroom 50 gives to every push, such as
    /// `submit/2026-11-20T10-00-00Z-a1b2c3d`.
    pub fn tags_chosen_by_student(&self) -> impl Iterator<Item = &String> {
        let is_automatic = |name: &str| {
            let time = name.strip_prefix("submit/").and_then(|rest| rest.get(..20)).unwrap_or_default();
            jiff::civil::DateTime::strptime("%Y-%m-%dT%H-%M-%SZ", time).is_ok()
        };
        self.tags.iter().filter(move |(name, _)| !is_automatic(name)).map(|(_, commit)| commit)
    }

    /// Returns the commit of each reference, starting with the default branch.
    pub fn tips(&self) -> impl Iterator<Item = &String> {
        self.branch_and_tag_tips().chain(self.other_references.values())
    }

    /// Returns the kind and the name of a reference to `commit`. It is a branch if possible.
    pub fn reference_to(&self, commit: &str) -> Option<(&'static str, &str)> {
        let kinds = [("branch", &self.branches), ("tag", &self.tags), ("reference", &self.other_references)];
        kinds.into_iter().find_map(|(kind, references)| {
            let names = references.iter().filter(|(_, tip)| *tip == commit).map(|(name, _)| name.as_str());
            Some((kind, names.min_by_key(|name| !["main", "master"].contains(name))?))
        })
    }
}

impl Commit {
    /// Returns the commit's name as a submission, such as `jdoe@1a2b3c4d5e` in the `repository` `jdoe.git`.
    pub fn name(&self, repository: &str) -> String {
        format!("{}@{}", repository.trim_end_matches(".git"), self.short_id())
    }

    pub fn short_id(&self) -> &str {
        &self.id[..self.id.floor_char_boundary(10)]
    }
}

impl Timeline {
    /// Returns the successful collections, and then the failed ones.
    pub fn sightings(&self) -> impl Iterator<Item = &Sighting> {
        self.collections.iter().chain(&self.failures)
    }

    /// Returns the last collection, which may have failed.
    pub fn latest(&self) -> Option<&Sighting> {
        self.sightings().max_by_key(|sighting| sighting.time.seconds())
    }

    /// Returns the time of the last successful collection.
    pub fn collected(&self) -> Option<Time> {
        self.collections.last().map(|sighting| sighting.time)
    }

    /// Returns all students who have ever had the repository.
    pub fn students(&self) -> Vec<Submitter> {
        let mut students = Vec::new();
        for Member { student, .. } in self.sightings().flat_map(|sighting| &sighting.members) {
            if !students.contains(student) {
                students.push(student.clone());
            }
        }
        students
    }

    /// Adds the commits and the collections of `other`, which describes the same repository.
    pub fn merge(&mut self, other: &Timeline) {
        let last = |timeline: &Timeline| timeline.latest().map(|sighting| sighting.time.seconds());
        if last(other) > last(self) {
            self.error.clone_from(&other.error);
        }
        let known_ids: HashSet<String> = self.commits.iter().map(|commit| commit.id.clone()).collect();
        self.commits.extend(other.commits.iter().filter(|commit| !known_ids.contains(&commit.id)).cloned());
        for (sightings, others) in
            [(&mut self.collections, &other.collections), (&mut self.failures, &other.failures)]
        {
            for new in others {
                match sightings.iter_mut().find(|old| old.time == new.time) {
                    Some(old) if old.members.is_empty() => old.members.clone_from(&new.members),
                    Some(_) => {}
                    None => sightings.push(new.clone()),
                }
            }
            sightings.sort_by_key(|sighting| sighting.time.seconds());
        }
    }
}
