//! The collections of the staff's job, which must not lose evidence to a mistake that no person sees in time.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;

use super::fetch::{Addresses, Fetcher, JOBS};
use super::mirror::Mirror;
use super::record::{self, Record};
use super::remote::identity;
use super::storage;
use super::visibility::Anonymous;
use crate::sources::download::timeline::{Member, Sighting};

/// The outcomes of a collection that are recorded.
#[derive(Clone, Copy, PartialEq)]
pub enum Recorded {
    All,
    /// Only those of repositories that have changed, or that have failed before. A run repeats this while a problem lasts.
    Changes,
}

/// The outcome of a collection, for the repositories of the roster.
#[derive(Default)]
pub struct Collected {
    pub total: usize,
    /// The name and the error of each repository that failed.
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
    let mut records = fetcher.fetch_all(records, &members, &|_, _| Ok(()))?;
    let anonymous = Anonymous::default();
    let current =
        Vec::from_iter(records.values_mut().filter(|record| !record.is_retired && record.error.is_none()));
    labs::parallel::map(current.into_iter(), JOBS, |record| {
        record.is_public = anonymous.can_read(&record.address).unwrap_or(record.is_public);
        anyhow::Ok(())
    })?;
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
    let current = records.iter().filter(|(_, record)| !record.is_retired);
    current.map(|(name, record)| (name.clone(), record.last_members().to_vec())).collect()
}

fn has_changed(old: &Record, new: &Record) -> bool {
    let tips = |record: &Record| {
        record.collections.last().map(|sighting| Vec::from_iter(Sighting::tips(sighting).cloned()))
    };
    old.error != new.error || old.is_public != new.is_public || tips(old) != tips(new)
}

/// The state of the repositories of the roster after the last collection.
#[derive(Default)]
pub struct Status {
    pub total: usize,
    /// The name and the error of each that failed or is incomplete, by its address without protocol and credentials.
    pub failed: BTreeMap<String, (String, String)>,
    /// The names of those that anyone can read.
    pub public: Vec<String>,
    /// The names of those of which only the code is stored.
    pub trimmed: Vec<String>,
}

impl Status {
    /// Reads the collection in `folder`. One that is missing or damaged has no repositories.
    pub fn read(folder: &Path) -> Status {
        let mut status = Status::default();
        for (name, record) in record::read_all(folder).unwrap_or_default() {
            if !record.is_retired {
                status.total += 1;
                status
                    .failed
                    .extend(record.error.map(|error| (identity(&record.address), (name.clone(), error))));
                status.public.extend(record.is_public.then(|| name.clone()));
            }
            status.trimmed.extend(Mirror::of(folder, &name).is_trimmed().unwrap_or(false).then_some(name));
        }
        status
    }
}
