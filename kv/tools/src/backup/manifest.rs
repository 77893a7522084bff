//! The manifest of a backup: its origin, its totals, and how far an unfinished backup has come.
//!
//! The file has three lines: `tinykv-backup` and the format version, a JSON object, and the BLAKE3 hash of
//! the first two lines. Its size does not depend on the size of the backup.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use super::raw_writes::{Counts, RawWrites};

/// The format version that this program writes, and the highest that it reads.
const FORMAT: u32 = 3;
const MAGIC: &str = "tinykv-backup ";
/// The end of every error message about a damaged backup.
pub(super) const DAMAGE_ADVICE: &str = "use another copy of the backup, or take a new one";

/// The description of a backup. It counts only those data files (chunks) that have been synced to disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Manifest {
    /// The cluster that was backed up.
    pub cluster_id: u64,
    /// The timestamp at which transactional data was read. With `cluster_id`, it identifies the backup.
    pub snapshot_ts: u64,
    /// Whether the cluster allowed only raw requests and no transactions, so that every pair is raw data.
    pub raw_only: bool,
    /// The cluster's settings when the backup began. They are empty in format 1.
    #[serde(default)]
    pub settings: Settings,
    pub txn_keys: u64,
    pub raw_keys: u64,
    /// Whether the raw keys may be from different moments. Formats 1 and 2 do not say.
    #[serde(default)]
    pub raw_writes: RawWrites,
    /// Whether the backup contains a raw key-value pair that could be mistaken for transactional data. There
    /// are two kinds of such pairs:
    ///
    /// - Raw pairs in the column families `lock` and `write`.
    /// - Raw pairs whose key looks like an MVCC-encoded key.
    ///
    /// To restore them into a cluster that runs transactions, set that cluster's key format to `mixed`.
    pub raw_overlaps_txn: bool,
    /// The number of the backup's data files (chunks). They are numbered from 0.
    pub chunks: u64,
    /// The total size of the backup's data files (chunks), in bytes.
    pub bytes: u64,
    /// The size of the backup's largest data file (chunk), in bytes. A reader never loads more than this.
    pub chunk_bytes_max: u64,
    /// The hash of the checksums of all chunks, in their order. See [`extend_digest`].
    pub digest: String,
    /// The position from which the backup continues, or `None` if it is complete.
    pub unfinished: Option<Position>,
}

/// The point from which an unfinished backup resumes. All data up to this point has been saved in the
/// backup's data files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Position {
    pub pass: Pass,
    /// The last key, as stored in the cluster, that the scan of the current column family has handled. It is
    /// empty at the start of that scan.
    pub last_key: Vec<u8>,
    /// The user key whose transactional value the backup has read most recently. A key can have many MVCC
    /// versions, so the scan may encounter this key again, and need not read it a second time.
    pub last_txn_key: Vec<u8>,
    /// The expired transactions that could not be rolled back, because the disks were full.
    #[serde(default)]
    pub omitted: Vec<OmittedTxn>,
    /// The stores' counts of raw writes when the backup began.
    #[serde(default)]
    pub raw_writes_before: Counts,
}

/// A transaction whose outcome was undecided when the backup read its keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OmittedTxn {
    pub start_ts: u64,
    pub primary: Vec<u8>,
}

/// The settings that an administrator has given the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    /// The options that were set, by their names in `tinykv-ctl config`.
    pub options: BTreeMap<String, u64>,
    /// The name of the key format, as in `recoverypb.KeyFormat`.
    pub key_format: String,
}

/// The passes of a backup in their order, each named after the column family that it scans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Pass {
    #[default]
    Lock,
    Write,
    Default,
}

impl Manifest {
    pub fn encode(&self) -> Result<Vec<u8>> {
        let body = format!("{MAGIC}{FORMAT}\n{}\n", serde_json::to_string(self)?);
        Ok(format!("{body}{}\n", blake3::hash(body.as_bytes())).into_bytes())
    }

    pub fn decode(bytes: &[u8]) -> Result<Manifest> {
        let mut lines = bytes.split_inclusive(|byte| *byte == b'\n');
        let (head, json) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
        let Some(format) = format_of(head) else {
            bail!(
                "the file is damaged or not a manifest, because it does not start with {MAGIC:?}: \
                 {DAMAGE_ADVICE}"
            );
        };
        // The version comes first, because a newer format may have another checksum.
        ensure!(
            format <= FORMAT,
            "the manifest declares format {format}, and this program reads formats up to {FORMAT}: use a \
             newer tinykv-ctl"
        );
        let (body, checksum) = bytes.split_at(head.len() + json.len());
        let is_intact = checksum == format!("{}\n", blake3::hash(body)).as_bytes();
        ensure!(is_intact, "the manifest is damaged, because its checksum does not match: {DAMAGE_ADVICE}");
        serde_json::from_slice(json).with_context(|| {
            format!("the manifest is not valid in format {format}, the format version that it declares")
        })
    }
}

fn format_of(head: &[u8]) -> Option<u32> {
    str::from_utf8(head).ok()?.strip_prefix(MAGIC)?.strip_suffix('\n')?.parse().ok()
}

/// Returns the backup's overall hash after one more data file (chunk) is added. `digest` is the hash of the
/// chunks so far, and is empty before the first one. `checksum` is the checksum of the added chunk.
pub(super) fn extend_digest(digest: &str, checksum: &blake3::Hash) -> String {
    blake3::hash(format!("{digest}{checksum}").as_bytes()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_and_every_other_length_is_rejected() {
        let (last_key, last_txn_key) = (vec![0, 255], vec![0]);
        let unfinished = Some(Position { pass: Pass::Write, last_key, last_txn_key, ..Position::default() });
        let manifest = Manifest { cluster_id: u64::MAX, unfinished, ..Manifest::default() };
        let bytes = manifest.encode().unwrap();
        assert_eq!(Manifest::decode(&bytes).unwrap(), manifest);
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(Manifest::decode(&flipped).is_err(), "bit {bit}");
        }
        assert!((0..bytes.len()).all(|length| Manifest::decode(&bytes[..length]).is_err()));
        assert!(Manifest::decode(&[&bytes[..], b"\n"].concat()).is_err());
    }
}
