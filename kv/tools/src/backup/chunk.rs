//! Chunks, the data files of a backup: a sequence of records, followed by a checksum.
//!
//! A record is a kind byte, the lengths of key and value as big-endian `u32`, the key and the value. The
//! checksum also covers the identity of the backup and the number of the chunk, so a misplaced file fails it.

use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut, Bytes};
use kv::engine::Cf;

use super::manifest::Manifest;

/// The kind of a key-value pair (record) in a backup, which determines whether it is restored by a
/// transaction or by a raw write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A key-value pair that was written by a transaction. A restore writes it back in a new transaction. The
    /// backup stores the user key, without MVCC encoding.
    Txn,
    /// A raw write to this column family.
    Raw(Cf),
}

/// All kinds of backup records. A kind's index in this array is the byte that identifies it in a chunk file.
const KINDS: [Kind; 4] = [Kind::Txn, Kind::Raw(Cf::Default), Kind::Raw(Cf::Lock), Kind::Raw(Cf::Write)];

/// One key and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub kind: Kind,
    pub key: Bytes,
    pub value: Bytes,
}

impl Record {
    /// Returns the number of bytes that this record occupies in a chunk, which is a data file of a backup.
    pub fn encoded_len(&self) -> usize {
        1 + 2 * size_of::<u32>() + self.key.len() + self.value.len()
    }

    pub fn encode(&self, chunk: &mut Vec<u8>) -> Result<()> {
        let kind = KINDS.iter().position(|kind| *kind == self.kind);
        chunk.put_u8(
            kind.with_context(|| format!("a backup cannot hold a record of the kind {:?}", self.kind))? as u8,
        );
        chunk.put_u32(self.key.len().try_into()?);
        chunk.put_u32(self.value.len().try_into()?);
        chunk.put_slice(&self.key);
        chunk.put_slice(&self.value);
        Ok(())
    }

    fn decode(records: &mut Bytes) -> Option<Record> {
        let kind = *KINDS.get(usize::from(records.try_get_u8().ok()?))?;
        let (key_len, value_len) = (records.try_get_u32().ok()?, records.try_get_u32().ok()?);
        let mut take = |len: usize| (len <= records.len()).then(|| records.split_to(len));
        Some(Record { kind, key: take(key_len as usize)?, value: take(value_len as usize)? })
    }
}

/// Returns the checksum of a data file (chunk) of a backup. It covers the backup's cluster id and snapshot
/// timestamp, the file's sequence `number`, and the encoded `records` in the file.
pub(super) fn checksum(backup: &Manifest, number: u64, records: &[u8]) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new();
    for field in [backup.cluster_id, backup.snapshot_ts, number] {
        hasher.update(&field.to_be_bytes());
    }
    hasher.update(records).finalize()
}

/// Verifies `file`, the contents of the data file (chunk) with the sequence number `number` in `backup`.
/// Returns its records and its checksum.
pub(super) fn decode(backup: &Manifest, number: u64, mut file: Bytes) -> Result<(Vec<Record>, blake3::Hash)> {
    let stored = file.split_off(file.len().saturating_sub(blake3::OUT_LEN));
    let computed = checksum(backup, number, &file);
    ensure!(computed == stored[..], "the chunk's checksum does not match");
    let mut records = Vec::new();
    while !file.is_empty() {
        records.push(
            Record::decode(&mut file)
                .context("the chunk contains an invalid record, so this backup file cannot be restored")?,
        );
    }
    Ok((records, computed))
}
