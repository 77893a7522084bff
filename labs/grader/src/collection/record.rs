//! The record of one repository: its address, its students, and the commits that each collection saw.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::download::timeline::{Commit, Timeline};
use crate::download::{COLLECTION_FILE, Submitter};
use crate::formats::put;
use crate::time::Time;

/// The newest version of the folder's format that this grader can read.
const VERSION: u32 = 1;

/// The contents of [`COLLECTION_FILE`].
#[derive(Serialize, Deserialize)]
struct Header {
    version: u32,
}

/// One repository.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    pub address: String,
    /// Whether the roster no longer has this address. The collected commits still count.
    pub is_retired: bool,
    /// Whether the students share the repository, although the roster does not make them a team.
    pub has_unrelated_students: bool,
    /// The reason why the last collection failed, if it did.
    pub error: Option<String>,
    /// The branches with commits that the default branch lacks.
    pub other_branches: Vec<String>,
    pub students: Vec<Submitter>,
    /// The successful collections, oldest first.
    pub collections: Vec<Sighting>,
}

/// What one collection saw on the default branch.
#[derive(Clone, Serialize, Deserialize)]
pub struct Sighting {
    pub time: Time,
    /// The newest commit, or `None` if the repository was empty.
    pub head: Option<String>,
    /// Whether the head of the previous collection is no longer in the history.
    pub is_rewritten: bool,
    /// The commits that no earlier collection saw, oldest first, each with the date that it claims.
    pub new_commits: Vec<(String, Time)>,
}

impl Record {
    /// Writes this record for the repository `name` into `folder`.
    pub fn save(&self, folder: &Path, name: &str) -> Result<()> {
        put(&folder.join(format!("{name}.toml")), &toml::to_string(self)?)
    }

    /// Returns the commits of the repository `name`, with the evidence about their times.
    pub fn timeline(&self, name: &str) -> Timeline {
        let mut timeline = Timeline {
            error: self.error.clone(),
            is_retired: self.is_retired,
            has_unrelated_students: self.has_unrelated_students,
            other_branches: self.other_branches.clone(),
            ..Timeline::default()
        };
        let mut newest: Option<Time> = None;
        for Sighting { time: seen, is_rewritten, new_commits, .. } in &self.collections {
            if *is_rewritten {
                timeline.rewritten.push(*seen);
                newest = None;
            }
            for (id, date) in new_commits {
                // A clock that is ahead does not make a commit later than the collection that saw it.
                let time = std::cmp::min_by_key(*date, *seen, |time| time.seconds());
                let is_later = |other: &Time| other.seconds() > time.seconds();
                timeline.commits.push(Commit {
                    name: format!("{name}@{}", &id[..id.floor_char_boundary(10)]),
                    id: id.clone(),
                    time,
                    seen: *seen,
                    missed: timeline.collected.filter(is_later),
                    later_ancestor: newest.filter(is_later),
                });
                newest = newest.filter(is_later).or(Some(time));
            }
            timeline.collected = Some(*seen);
        }
        timeline
    }
}

/// Makes `folder` a collection, unless it is one.
pub fn create_folder(folder: &Path) -> Result<()> {
    if folder.join(COLLECTION_FILE).exists() {
        return Ok(());
    }
    std::fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    ensure!(
        std::fs::read_dir(folder)?.next().is_none(),
        "{} holds other files: choose a new or empty folder, or one that `make collect` wrote",
        folder.display()
    );
    put(&folder.join(COLLECTION_FILE), &toml::to_string(&Header { version: VERSION })?)
}

/// Reads the records of the collection in `folder`, by the names of their repositories.
pub fn read_all(folder: &Path) -> Result<BTreeMap<String, Record>> {
    let damaged = |file: &Path| format!("cannot read {}: restore it from a backup", file.display());
    let file = folder.join(COLLECTION_FILE);
    let Header { version } = toml::from_str(&labs::read_text(&file)?).with_context(|| damaged(&file))?;
    ensure!(
        version <= VERSION,
        "{} has version {version}, but this grader reads up to version {VERSION}: use a newer grader",
        file.display()
    );
    let mut records = BTreeMap::new();
    for entry in std::fs::read_dir(folder)? {
        let file = entry?.path();
        let name = file.file_name().and_then(|name| name.to_str()?.strip_suffix(".toml"));
        let Some(name) = name.filter(|name| !name.starts_with('.') && !file.ends_with(COLLECTION_FILE))
        else {
            continue;
        };
        records.insert(
            name.to_owned(),
            toml::from_str(&labs::read_text(&file)?).with_context(|| damaged(&file))?,
        );
    }
    Ok(records)
}
