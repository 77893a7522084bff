//! Pointers that let a read skip a long run of lock and rollback records in the column family `write`.
//!
//! These records do not change a key's value, so a read has to look past them for the *last change*, the
//! newest put or delete. A key that is often locked and rarely written collects thousands of them. So after
//! `RUN_MAX` such records in a row, the next one stores a *pointer*: the commit timestamp of the last change.
//! A read that meets a pointer seeks directly to that version:
//!
//! ```text
//!   lock@990  lock@980  lock@970  lock@960 … rollback@20  put@7
//!                          └───────────────────────────────▲
//! ```
//!
//! A pointer must stay correct, so no put or delete may later be committed between its record and its target:
//!
//! - A lock record's pointer is computed by the prewrite, and is stored in the lock until the commit. The
//!   lock keeps other writers out during that time.
//! - A rollback record gets a pointer only if no other transaction has locked the key. A transaction that
//!   locks the key afterwards takes its commit timestamp later, so its commit is newer than the rollback
//!   record.
//!
//! The pointer is stored in the record's `short_value` field, which has no other use in these records. So
//! neither the commands that students write in part 4 nor stores of earlier releases need to know about
//! pointers.

use bytes::Bytes;

use super::mvcc::{Kind, Lock, MvccReader, Write, not_of_a_transaction};
use crate::codec::{encode_key, split_version};
use crate::engine::{Cf, Iter};
use crate::storage::{Modify, Reader, Result};

/// The maximum number of lock and rollback records in a row that a read must step over to find a key's value.
/// After this many, the next such record stores the commit timestamp of the key's last put or delete. A read
/// can then jump straight to that version.
const RUN_MAX: usize = 64;
/// The first byte of the `short_value` field in a lock or rollback record that points to the key's last put
/// or delete. The remaining bytes are the commit timestamp of that put or delete, so that a read can jump to
/// it.
const POINTER: u8 = b'c';

/// Adds pointers to the locks of the kind `Lock` and to the rollback records in `modifies`, so that reads can
/// skip long runs of lock and rollback records. A pointer is the commit timestamp of the key's last put or
/// delete. A lock passes its pointer on to its write record at the commit.
///
/// A pointer is added only if the key's previous 64 write records (`RUN_MAX`) are all lock or rollback
/// records without a pointer.
///
/// `reader` must be the snapshot from which `modifies` was computed. The caller must hold the latches of the
/// keys in `modifies`.
///
/// # Errors
/// The errors of the reader.
pub fn add_pointers(reader: MvccReader<'_>, modifies: &mut [Modify]) -> Result<()> {
    let reader = reader.raw();
    for modify in modifies {
        let Modify::Put { cf, key, value } = modify else { continue };
        if *cf == Cf::Lock {
            let lock = Lock::decode(value.clone())?;
            if lock.kind == Kind::Lock
                && lock.short_value.is_none()
                && let Some(pointer) = new_pointer(reader, key, u64::MAX)?
            {
                *value = Lock { short_value: Some(pointer), ..lock }.encode();
            }
        } else if *cf == Cf::Write {
            let write = Write::decode(value.clone())?;
            let (key, ts) = split_version(key).ok_or_else(|| not_of_a_transaction(key))?;
            if write.kind == Kind::Rollback
                && !is_locked_by_other(reader, key, ts)?
                && let Some(pointer) = new_pointer(reader, key, ts)?
            {
                *value = Write { short_value: Some(pointer), ..write }.encode();
            }
        }
    }
    Ok(())
}

/// Returns the commit timestamp of the newest put or delete of the user key `key`, or 0 if there is none.
///
/// # Errors
/// The errors of the reader.
pub fn newest(reader: MvccReader<'_>, key: &[u8]) -> Result<u64> {
    last_change_ts(reader.raw(), &encode_key(key), u64::MAX)
}

/// A reader that speeds up requests which need only values. When it iterates over the write records of one
/// key, it starts at the newest put or delete in the range. It skips the newer lock and rollback records,
/// which do not change the value.
pub struct ValueReader(pub Box<dyn Reader>);

impl Reader for ValueReader {
    fn get_cf(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        self.0.get_cf(cf, key)
    }

    fn scan_cf(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<Iter<'_>> {
        match split_version(start) {
            Some((key, _)) if cf == Cf::Write && end.starts_with(key) => {
                from_last_change(&*self.0, start, end)
            }
            _ => self.0.scan_cf(cf, start, end),
        }
    }

    fn term(&self) -> u64 {
        self.0.term()
    }
}

/// Returns an iterator over the write records in `start..end`, beginning at the newest put or delete. The
/// range must hold versions of one key only.
///
/// Newer lock and rollback records are skipped. Some of them store the commit timestamp of the last put or
/// delete, and the search then jumps straight to that version.
fn from_last_change<'a>(reader: &'a dyn Reader, start: &[u8], end: &[u8]) -> Result<Iter<'a>> {
    let mut records = reader.scan_cf(Cf::Write, start, end)?;
    while let Some((version, record)) = records.next().transpose()? {
        let write = Write::decode(record.clone())?;
        if is_change(&write) {
            return Ok(Box::new(std::iter::once(Ok((version, record))).chain(records)));
        }
        let (key, ts) = split_version(&version).ok_or_else(|| not_of_a_transaction(&version))?;
        // A client that invents its commit timestamp can put a record below the target of its pointer.
        if let Some(target) = target_of(&write).filter(|target| *target < ts) {
            records = reader.scan_cf(Cf::Write, &version_of(key, target), end)?;
        }
    }
    Ok(Box::new(std::iter::empty()))
}

/// Returns the pointer to store in a new lock or rollback record of the encoded `key` at `ts`. The pointer
/// holds the commit timestamp of the key's last put or delete, so that reads can jump there.
///
/// A pointer is needed only after a long run: the key's previous 64 records (`RUN_MAX`) must all be lock or
/// rollback records without a pointer. Otherwise, returns `None`.
fn new_pointer(reader: &dyn Reader, key: &[u8], ts: u64) -> Result<Option<Bytes>> {
    let mut records = reader.scan_cf(Cf::Write, &version_of(key, ts), &version_of(key, 0))?;
    for _ in 0..RUN_MAX {
        let write = records.next().transpose()?.map(|(_, record)| Write::decode(record)).transpose()?;
        if write.is_none_or(|write| is_change(&write) || target_of(&write).is_some()) {
            return Ok(None);
        }
    }
    let target = last_change_ts(reader, key, ts)?;
    Ok(Some([&[POINTER][..], &target.to_be_bytes()].concat().into()))
}

/// Returns the commit timestamp of the newest put or delete of the encoded `key` at or before `ts`, or 0 if
/// there is none.
fn last_change_ts(reader: &dyn Reader, key: &[u8], ts: u64) -> Result<u64> {
    let change = from_last_change(reader, &version_of(key, ts), &version_of(key, 0))?.next().transpose()?;
    let Some((version, _)) = change else { return Ok(0) };
    Ok(split_version(&version).ok_or_else(|| not_of_a_transaction(&version))?.1)
}

fn is_locked_by_other(reader: &dyn Reader, key: &[u8], start_ts: u64) -> Result<bool> {
    Ok(reader.get_cf(Cf::Lock, key)?.map(Lock::decode).transpose()?.is_some_and(|lock| lock.ts != start_ts))
}

fn is_change(write: &Write) -> bool {
    matches!(write.kind, Kind::Put | Kind::Delete)
}

/// Returns the commit timestamp of the put or delete to which the lock or rollback record `write` points, or
/// `None` if the record has no pointer.
fn target_of(write: &Write) -> Option<u64> {
    Some(u64::from_be_bytes(write.short_value.as_ref()?.strip_prefix(&[POINTER])?.try_into().ok()?))
}

/// Appends the timestamp `ts` to the encoded `key`.
fn version_of(key: &[u8], ts: u64) -> Vec<u8> {
    [key, &(!ts).to_be_bytes()].concat()
}
