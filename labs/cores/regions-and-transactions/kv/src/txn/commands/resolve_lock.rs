//! Lock resolution: finding the locks that transactions have left behind, and committing or rolling them
//! back.

use bytes::Bytes;

use super::commit::{commit_key, own_lock};
use super::rollback::rollback_key;
use crate::codec::{decode_key, encode_key};
use crate::engine::Cf;
use crate::txn::Result;
use crate::txn::mvcc::{Lock, MvccReader, MvccTxn};

/// Applies the outcome of this transaction to its locks on `keys`. `commit_ts` is the commit timestamp of its
/// primary key, or 0 if it was rolled back.
///
/// Afterwards the transaction holds no lock on any of `keys`. A key on which it held no lock is unchanged.
///
/// # Errors
/// The errors of the reader.
pub fn resolve_lock(txn: &mut MvccTxn<'_>, keys: &[Bytes], commit_ts: u64) -> Result<()> {
    for key in keys {
        match own_lock(txn, key)? {
            Some(lock) if commit_ts == 0 => rollback_key(txn, key, Some(&lock))?,
            Some(lock) => commit_key(txn, key, lock, commit_ts),
            None => {}
        }
    }
    Ok(())
}

/// Returns a lazy iterator over the locked keys in `start..end` and their locks, in key order. All keys are
/// user keys, which are not encoded. An empty bound means that the range is unbounded on that side.
///
/// # Errors
/// The errors of the reader.
pub fn scan_lock<'a>(
    reader: MvccReader<'a>,
    start: &[u8],
    end: &[u8],
) -> Result<impl Iterator<Item = Result<(Bytes, Lock)>> + use<'a>> {
    let encode = |key: &[u8]| if key.is_empty() { Vec::new() } else { encode_key(key) };
    let locks = reader.raw().scan_cf(Cf::Lock, &encode(start), &encode(end))?;
    Ok(locks.map(|pair| {
        let (key, lock) = pair?;
        // Decoding the lock also detects data that no transaction has written.
        let lock = Lock::decode(lock)?;
        Ok((decode_key(&key).unwrap_or_default().into(), lock))
    }))
}
