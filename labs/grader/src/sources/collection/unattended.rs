//! The collections of the staff's job, which must not lose evidence to a mistake that no person sees in time.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;

use super::fetch::{Addresses, Fetcher};
use super::record::{self, Record};
use super::storage;
use crate::sources::download::timeline::{Member, Sighting};

/// The outcomes of a collection that are recorded.
#[derive(Clone, Copy, PartialEq)]
pub enum Recorded {
    All,
    /// Only those of repositories that have changed, or that have failed before. A run may repeat this every hour.
    Changes,
}

/// The outcome of a collection, for the repositories of the roster.
#[derive(Default)]
pub struct Collected {
    pub total: usize,
    /// The name and the error of each repository that failed or is incomplete.
    pub failures: Vec<String>,
    /// Whether any repository was fetched. Otherwise the cause is on our side, and no failure is recorded.
    pub has_fetched: bool,
    /// Whether a repository was fetched that had failed.
    pub has_recovered: bool,
    /// Whether any collection was recorded, including that of a repository that is no longer in the roster.
    pub has_evidence: bool,
}

/// Collects the repositories at `addresses` into the folder of `fetcher`, or else those of the last collection.
///
/// Repositories that have left the roster are fetched too, because the roster may be wrong. Their collections have no
/// members, and so give them to no student.
///
/// # Errors
/// The folder cannot be read or written.
pub fn collect_unattended(
    fetcher: &Fetcher<'_>,
    addresses: Option<&Addresses>,
    recorded: Recorded,
) -> Result<Collected> {
    let mut before = record::open_for_writing(fetcher.folder)?;
    let members = match addresses {
        Some(addresses) => addresses.update_records(&mut before),
        None => last_members(&before),
    };
    let mut records = before.clone();
    records.retain(|_, record| !record.is_retired || !record.collections.is_empty());
    let records = fetcher.fetch_all(records, &members, &|_, _| Ok(()))?;
    let is_fetched = |name: &String| records[name].collections.len() > before[name].collections.len();
    let mut collected = Collected {
        total: members.len(),
        has_fetched: members.keys().any(is_fetched),
        ..Collected::default()
    };
    for (name, old) in &before {
        let new = records.get(name).filter(|new| match (is_fetched(name), recorded) {
            (true, Recorded::All) => true,
            (true, Recorded::Changes) => has_changed(old, new),
            (false, Recorded::All) => collected.has_fetched && !old.is_retired,
            (false, Recorded::Changes) => false,
        });
        collected.has_evidence |= new.is_some();
        if new.is_some() || collected.has_fetched && recorded == Recorded::All {
            new.unwrap_or(old).save(fetcher.folder, name)?;
        }
    }
    storage::compact(fetcher.folder)?;
    let stored = record::read_all(fetcher.folder)?;
    for name in members.keys() {
        // The compaction may have rejected a fetched repository.
        let error = records[name].error.as_ref().or_else(|| stored.get(name)?.error.as_ref());
        collected.has_recovered |= error.is_none() && before[name].error.is_some();
        collected.failures.extend(error.map(|error| format!("{name}: {error}")));
    }
    Ok(collected)
}

/// Returns the students that the last roster gave to each of `records`.
fn last_members(records: &BTreeMap<String, Record>) -> BTreeMap<String, Vec<Member>> {
    let members = |record: &Record| {
        let sightings = record.collections.iter().chain(&record.failures);
        let last = sightings.filter(|sighting| !sighting.members.is_empty());
        last.max_by_key(|sighting| sighting.time.seconds()).map(|sighting| sighting.members.clone())
    };
    let current = records.iter().filter(|(_, record)| !record.is_retired);
    current.map(|(name, record)| (name.clone(), members(record).unwrap_or_default())).collect()
}

fn has_changed(old: &Record, new: &Record) -> bool {
    let tips = |record: &Record| {
        record.collections.last().map(|sighting| Vec::from_iter(Sighting::tips(sighting).cloned()))
    };
    old.error != new.error || tips(old) != tips(new)
}

/// Returns the names of the repositories in `folder` of which only the code is stored.
///
/// # Errors
/// The folder cannot be read.
pub fn trimmed_repositories(folder: &Path) -> Result<Vec<String>> {
    let is_trimmed = |name: &String| super::mirror::Mirror::of(folder, name).is_trimmed().unwrap_or(false);
    Ok(record::read_all(folder)?.into_keys().filter(is_trimmed).collect())
}
