//! Dates the downloads by the rows of `submissions.csv`. The modification time of a file is no evidence, because a
//! copy or an update changes it.
//!
//! An instructor may update a folder in place, or save a later download under the same name. Each run of `grade-all`
//! that finds other files there starts a new *version* of the download, and each version needs a row of its own.

use serde::{Deserialize, Serialize};

use super::policy::{Correction, Policy, key};
use crate::sources::time::Time;

/// One version of a download.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DownloadVersion {
    /// The time that a row has given to this version.
    pub time: Option<Time>,
}

/// Returns the rows that give a time to the download at `path` for the assignment `target`.
pub fn rows_for<'a>(policy: &'a Policy, target: &str, path: &str) -> Vec<&'a Correction> {
    // The instructor may refer to a download by each end of its path.
    let names =
        Vec::from_iter(path.match_indices('/').map(|(offset, _)| &path[offset + 1..]).chain([path]).map(key));
    let rows = policy.corrections.iter().filter(|row| row.scope.target == target && row.students.is_empty());
    rows.filter(|row| names.contains(&key(&row.submission))).collect()
}

/// Returns `versions` with the times of `rows`. A download that has no recorded version counts as having one.
pub fn dated(versions: &[DownloadVersion], rows: &[&Correction]) -> Vec<DownloadVersion> {
    let mut versions = if versions.is_empty() { vec![DownloadVersion::default()] } else { versions.to_vec() };
    let mut times = Vec::from_iter(rows.iter().filter_map(|row| row.time));
    times.sort_by_key(|time| time.seconds());
    // A version keeps its row for as long as that exists.
    let mut rest = Vec::new();
    for version in &mut versions {
        match times.iter().position(|time| Some(*time) == version.time) {
            Some(row) => _ = times.remove(row),
            None => rest.push(version),
        }
    }
    if rows.is_empty() {
        rest.drain(..).for_each(|version| version.time = None);
    } else if times.len() < rest.len() {
        // The instructor has moved the row to the update, which does not make the earlier files late.
        rest.retain(|version| version.time.is_none());
    }
    // If there are too many rows, the files were not graded before the later ones.
    let latest = &times[times.len().saturating_sub(rest.len())..];
    rest.into_iter().zip(latest).for_each(|(version, time)| version.time = Some(*time));
    // The latest row also says up to when the download has all work of the class.
    let last = rows.iter().filter_map(|row| row.time).max_by_key(|time| time.seconds());
    let is_used =
        |row: &&&Correction| row.time == last || versions.iter().any(|version| version.time == row.time);
    rows.iter().filter(is_used).for_each(|row| row.is_used.set(true));
    versions
}
