//! Recognizes the records of transactions among the pairs of a raw scan, and resolves their locks.
//!
//! Raw data and transactions share three column families, so a backup has to tell their pairs apart:
//!
//! | column family | a pair belongs to a transaction if |
//! |---|---|
//! | `lock` | its key is a user key in MVCC encoding, and its value decodes as a lock |
//! | `write` | its key is an MVCC-encoded key plus a timestamp, and its value decodes as a write record |
//! | `default` | a lock or a write record refers to it |

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use kv::codec::{decode_key, encode_key, encode_version, split_version};
use kv::engine::Cf;
use kv::service::check::check_txn_key;
use kv::txn::mvcc::{Lock, Write};
use kv::txn::time::physical_ms;
use proto::kvrpcpb::{
    CheckTxnStatusRequest, KvPair, LockInfo, Op, PessimisticRollbackRequest, ResolveLockRequest,
};

use super::cluster::{Backoff, Cluster, Rejected, Scan};

/// The lower bound on how long a backup or restore waits for a transaction's lock before it gives up. It
/// applies even if the command's timeout is shorter, so that the locks of a dead client have time to expire.
const LOCK_TIMEOUT_MIN: Duration = Duration::from_secs(60);

fn decode_user_key(encoded: &[u8]) -> Option<Bytes> {
    decode_key(encoded).filter(|key| check_txn_key(key).is_ok()).map(Bytes::from)
}

/// Returns the user key if `stored` has the form of an MVCC version: an encoded key followed by a timestamp.
pub(super) fn key_of_version(stored: &[u8]) -> Option<Bytes> {
    decode_user_key(split_version(stored)?.0)
}

/// Decodes a pair of the column family `lock` into its user key and lock. Returns `None` for a raw pair.
pub(super) fn as_lock(pair: &KvPair) -> Option<(Bytes, Lock)> {
    Some((decode_user_key(&pair.key)?, Lock::decode(pair.value.clone()).ok()?))
}

/// Decodes a pair of the column family `write` into its user key and write record. Returns `None` for a raw
/// pair.
pub(super) fn as_write(pair: &KvPair) -> Option<(Bytes, Write)> {
    Some((key_of_version(&pair.key)?, Write::decode(pair.value.clone()).ok()?))
}

/// Returns the range of stored keys that holds the locks and versions of the user keys `first..=last`.
pub(super) fn encoded_range(first: &[u8], last: &[u8]) -> (Vec<u8>, Vec<u8>) {
    (encode_key(first), [&encode_version(last, 0)[..], &[0]].concat())
}

/// Resolves all transaction locks in the key range from `start` to `end`. Both bounds are MVCC-encoded keys,
/// not user keys.
pub(super) async fn resolve_range(cluster: &mut Cluster, start: &[u8], end: &[u8]) -> Result<()> {
    let mut scan = Scan::range(Cf::Lock, start, end);
    while let Some(page) = scan.next(cluster).await? {
        resolve(cluster, page.iter().filter_map(as_lock).map(|(key, lock)| lock.info(&key))).await?;
    }
    Ok(())
}

/// Waits until the transactions of `locks`, which are sorted by key, have ended. Then commits or rolls back
/// the locked keys. Keys of the same transaction and region share one request, because an interrupted restore
/// leaves thousands of locks.
pub(super) async fn resolve(cluster: &mut Cluster, locks: impl Iterator<Item = LockInfo>) -> Result<()> {
    let mut by_transaction: BTreeMap<u64, Vec<LockInfo>> = BTreeMap::new();
    for lock in locks {
        if lock.lock_type() == Op::PessimisticLock {
            remove_pessimistic_lock(cluster, &lock).await?;
            continue;
        }
        by_transaction.entry(lock.lock_version).or_default().push(lock);
    }
    for (start_version, locks) in by_transaction {
        let commit_version = wait_for_outcome(cluster, &locks[0]).await?;
        let request = |locks: &[LockInfo]| {
            let keys = locks.iter().map(|lock| lock.key.clone()).collect();
            ResolveLockRequest { start_version, commit_version, keys, ..Default::default() }
        };
        let mut remaining = &locks[..];
        while !remaining.is_empty() {
            let (count, response) =
                cluster.send_prefix(remaining, |lock| encode_key(&lock.key), request).await?;
            if let Some(error) = response.error {
                return Err(Rejected(error.abort + &error.retryable).into());
            }
            remaining = &remaining[count..];
        }
    }
    Ok(())
}

/// Waits until the pessimistic `lock` may be removed, and removes it.
///
/// The transaction's other locks are left alone, because its outcome is not known for certain. The outcome is
/// read from the primary key that `lock` names, and the transaction may have chosen another primary since.
async fn remove_pessimistic_lock(cluster: &mut Cluster, lock: &LockInfo) -> Result<()> {
    wait_for_outcome(cluster, lock).await?;
    let request = |_: &[&Bytes]| PessimisticRollbackRequest {
        start_version: lock.lock_version,
        for_update_ts: u64::MAX,
        keys: vec![lock.key.clone()],
        context: None,
    };
    let (_, mut response) = cluster.send_prefix(&[&lock.key], |key| encode_key(key), request).await?;
    response.errors.pop().map_or(Ok(()), |error| Err(Rejected(error.abort + &error.retryable).into()))
}

/// Returns the commit timestamp of the transaction of `lock`, or 0 if it was rolled back.
pub(super) async fn wait_for_outcome(cluster: &mut Cluster, lock: &LockInfo) -> Result<u64> {
    let mut backoff = Backoff::new(cluster.timeout.max(LOCK_TIMEOUT_MIN));
    let expires_ms = physical_ms(lock.lock_version).saturating_add(lock.lock_ttl);
    loop {
        let now = cluster.call_scheduler(async |pd| pd.timestamp().await).await?;
        let request = |_: &[&Bytes]| CheckTxnStatusRequest {
            primary_key: lock.primary_lock.clone(),
            lock_ts: lock.lock_version,
            caller_start_ts: now,
            current_ts: now,
            // Until then, the prewrite of the primary key may still arrive.
            rollback_if_not_exist: physical_ms(now) >= expires_ms,
            resolving_pessimistic_lock: lock.lock_type() == Op::PessimisticLock,
            ..Default::default()
        };
        let (_, status) = cluster.send_prefix(&[&lock.primary_lock], |key| encode_key(key), request).await?;
        match status.error {
            None if status.lock_ttl == 0 => return Ok(status.commit_version),
            Some(error) if !error.abort.is_empty() => return Err(Rejected(error.abort).into()),
            _ => {}
        }
        let (key, start_ts) = (lock.key.escape_ascii(), lock.lock_version);
        backoff.wait(format!("the key {key} is locked by the running transaction {start_ts}")).await?;
    }
}
