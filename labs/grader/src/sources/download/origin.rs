//! Who submitted a submission, according to the folder or archive that the instructor downloaded from the
//! course platform.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::names::{self, Platform, Site};
use crate::sources::time::Time;

/// The identity of a student who made a submission, as reported by a platform such as Canvas or Moodle.
/// Unknown fields are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Submitter {
    /// The student's name, spelled as in the download from Canvas, Moodle or another platform.
    pub name: String,
    /// Canvas's user id, Moodle's participant number, or the student id in Gradescope.
    pub id: String,
    /// The username.
    pub login: String,
    /// The email address.
    pub email: String,
    /// Text from a file name that identifies the student in an unknown way: it may be a name, an id, a
    /// username or an email address.
    pub label: String,
}

/// The origin of a submission: who submitted it, and how it is ordered relative to their other submissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The platform that the submission was downloaded from.
    pub platform: Platform,
    /// A number that is greater for later attempts on the same platform, if the download gives one.
    pub position: Option<u64>,
    /// The students who made this submission. A team's submission has several.
    pub submitters: Vec<Submitter>,
}

/// The facts about a submission that deadlines, regrades and feedback need.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// The submission's name in the download. The ledger adds a suffix if another attempt has that name.
    pub name: String,
    /// A hash of the submitted files.
    pub content: String,
    /// The paths of the folders and downloads in which these files were found.
    pub sources: BTreeSet<String>,
    /// The time of submission, if the platform gives it.
    pub time: Option<Time>,
    /// The time at which the same files were last submitted.
    pub last_time: Option<Time>,
    /// The times of the student's earlier attempts, which may never have been graded.
    pub earlier_times: Vec<Time>,
    /// The most points in each part that this submission had before its files changed.
    pub replaced_points: BTreeMap<String, u32>,
    /// Whether Canvas has listed these files both with and without its `LATE` mark.
    pub has_lost_mark: bool,
    /// Whether the platform says that the submission is late, if it says so instead of giving the time.
    pub is_late: Option<bool>,
    /// The platform that accepts feedback in bulk, and the path in the archive that it expects.
    pub feedback: Option<(Site, String)>,
    /// Whether the submission no longer counts, because a later run has found it renamed or superseded.
    pub is_withdrawn: bool,
    /// For each of `sources`, the number of the download's first version with these files, unless that is 0.
    pub versions: BTreeMap<String, usize>,
    /// Whether `submissions.csv` has given these files a time. Other files that replace them are then another attempt.
    pub is_dated: bool,
    /// Whether the files are the state of a repository, which the student has not declared to be finished.
    pub is_clone: bool,
    /// For a collected commit, the name of the submission that stands for its repository.
    pub repository: Option<String>,
}

impl Details {
    /// Returns the number of the first version of the download `source` that had these files.
    pub(crate) fn version_in(&self, source: &str) -> usize {
        self.versions.get(source).copied().unwrap_or(0)
    }

    /// Adds `old`, which another download has said about the same files.
    pub fn merge(&mut self, old: &Details) {
        self.sources.extend(old.sources.iter().cloned());
        self.versions.extend(old.versions.clone());
        self.is_dated = old.is_dated;
        let times = [old.time, old.last_time, self.time].into_iter().flatten();
        self.time = times.clone().min_by_key(|time| time.seconds());
        self.last_time = times.max_by_key(|time| time.seconds());
        self.earlier_times.retain(|time| !old.earlier_times.contains(time));
        self.earlier_times.extend(&old.earlier_times);
        self.has_lost_mark = old.has_lost_mark || self.is_late.zip(old.is_late).is_some_and(|(a, b)| a != b);
        self.is_late = self.is_late.map(|is_late| is_late && !self.has_lost_mark);
    }
}

impl Origin {
    /// Returns the submitter information for a file or folder without platform metadata, where only `name`
    /// identifies the student.
    pub fn plain(name: &str) -> Origin {
        let label = names::stem(name).to_owned();
        let position = Some(names::split_copy_number(&label).1);
        Origin {
            platform: Platform::Plain,
            position,
            submitters: vec![Submitter { label, ..Submitter::default() }],
        }
    }
}
