//! The record of one repository: its address, and the references and students that each collection saw.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use super::mirror::Mirror;
use crate::files;
use crate::files::put;
use crate::sources::download::timeline::{Member, Sighting};
use crate::sources::download::{COLLECTION_FILE, Submitter};
use crate::sources::time::Time;

/// The newest version of the folder's format that this grader can read.
const VERSION: u32 = 4;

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
    /// Whether the roster of the last collection lacked this address.
    pub is_retired: bool,
    /// Whether anyone could read the repository when the staff's job last checked. Formats 1 to 3 had no such check.
    pub is_public: bool,
    /// The reason why the last collection failed or lacks a branch or tag, if it does.
    pub error: Option<String>,
    /// The successful collections, oldest first.
    pub collections: Vec<Sighting>,
    /// The failed collections, oldest first.
    pub failures: Vec<Sighting>,
    /// In format 1, the students of the last collection.
    #[serde(skip_serializing)]
    students: Vec<Submitter>,
    /// In format 1, whether `students` are not one team.
    #[serde(skip_serializing)]
    has_unrelated_students: bool,
}

impl Record {
    /// Writes this record for the repository `name` into `folder`.
    pub fn save(&self, folder: &Path, name: &str) -> Result<()> {
        put(&folder.join(format!("{name}.toml")), &toml::to_string(self)?)
    }

    /// Returns the members of all collections, including those that failed.
    pub fn all_members(&self) -> impl Iterator<Item = &Member> {
        self.collections.iter().chain(&self.failures).flat_map(|sighting| &sighting.members)
    }

    /// Returns the students to whom a roster last gave the repository.
    pub fn last_members(&self) -> &[Member] {
        let sightings = self.collections.iter().chain(&self.failures);
        let with_members = sightings.filter(|sighting| !sighting.members.is_empty());
        with_members.max_by_key(|sighting| sighting.time.seconds()).map_or(&[], |sighting| &sighting.members)
    }

    /// Returns whether the roster of any collection has given the repository to `student`.
    pub fn has_had(&self, student: &Submitter) -> bool {
        self.all_members().any(|member| member.student == *student)
    }

    /// Completes a record of format 1, which kept the students and the branches only of the last collection. `last`
    /// is the time of that collection.
    fn upgrade(&mut self, mirror: &Mirror, last: Time) {
        if let Some(latest) = self.collections.last_mut() {
            // Reading the commits reports a damaged mirror.
            latest.branches = mirror.branches().unwrap_or_default();
        }
        self.error.take_if(|_| self.is_retired);
        self.failures.extend(self.error.is_some().then(|| Sighting::at(last)));
        if let Some(latest) = self.failures.last_mut().or(self.collections.last_mut()) {
            latest.members = Member::without_teams(&self.students, self.has_unrelated_students);
        }
    }
}

/// Returns the time at which any of `records` was last collected, with or without success.
pub fn last_collection(records: &BTreeMap<String, Record>) -> Option<Time> {
    let sightings = records.values().flat_map(|record| record.collections.iter().chain(&record.failures));
    sightings.map(|sighting| sighting.time).max_by_key(|time| time.seconds())
}

/// Makes `folder` a collection of the current format, and returns its records.
pub fn open_for_writing(folder: &Path) -> Result<BTreeMap<String, Record>> {
    std::fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let is_new = std::fs::read_dir(folder)?.next().is_none();
    ensure!(
        is_new || files::exists(&folder.join(COLLECTION_FILE))?,
        "{} holds other files: choose a new or empty folder, or one that `make collect` wrote",
        folder.display()
    );
    let mut records = if is_new { BTreeMap::new() } else { read_all(folder)? };
    put(&folder.join(COLLECTION_FILE), &toml::to_string(&Header { version: VERSION })?)?;
    for (name, record) in records.iter_mut().filter(|(_, record)| !record.students.is_empty()) {
        let mirror = Mirror::of(folder, name);
        // Only the mirror has the branches of format 1, and the next fetch replaces them.
        if let Some(latest) = record.collections.last_mut()
            && mirror.exists()?
        {
            latest.branches =
                mirror.branches().with_context(|| format!("cannot read {name}.git: restore it"))?;
            mirror.keep(latest)?;
        }
        record.save(folder, name)?;
    }
    Ok(records)
}

/// Reads the records of the collection in `folder`, by the names of their repositories.
pub fn read_all(folder: &Path) -> Result<BTreeMap<String, Record>> {
    let damaged = |file: &Path| format!("cannot read {}: restore it from a backup", file.display());
    let file = folder.join(COLLECTION_FILE);
    let Header { version } = toml::from_str(&course::read_text(&file)?).with_context(|| damaged(&file))?;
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
            toml::from_str(&course::read_text(&file)?).with_context(|| damaged(&file))?,
        );
    }
    let last = last_collection(&records).or(Time::of_file(&file)).unwrap_or_else(Time::now);
    for (name, record) in records.iter_mut().filter(|(_, record)| !record.students.is_empty()) {
        record.upgrade(&Mirror::of(folder, name), last);
    }
    Ok(records)
}
