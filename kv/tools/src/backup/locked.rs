//! Reads keys whose locks cannot be resolved, because full disks reject every write.
//!
//! If the lock's transaction has committed, its value is read from the lock. If it has expired and cannot be
//! rolled back, the backup omits it. Its client may still commit it, with a commit timestamp from before the
//! backup, so [`check_omitted`] makes sure at the end that this has not happened.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use kv::codec::{encode_key, encode_version};
use kv::engine::Cf;
use kv::txn::mvcc::Kind;
use proto::kvrpcpb::{KvPair, LockInfo};

use super::cluster::{Cluster, Scan, none_if_disk_full, successor};
use super::manifest::OmittedTxn;
use super::mvcc;

/// Returns the value of `key` at `snapshot_ts`. Adds the lock's transaction to `omitted` if its outcome is
/// undecided.
pub(super) async fn read(
    cluster: &mut Cluster,
    key: &Bytes,
    snapshot_ts: u64,
    omitted: &mut Vec<OmittedTxn>,
) -> Result<Option<Bytes>> {
    let lock = get(cluster, Cf::Lock, &encode_key(key)).await?.as_ref().and_then(mvcc::as_lock);
    if let Some((_, lock)) = lock
        && lock.blocks(snapshot_ts)
        && omitted.iter().all(|txn| txn.start_ts != lock.ts)
    {
        match none_if_disk_full(mvcc::wait_for_outcome(cluster, &lock.info(key)).await)? {
            Some(commit_ts) if (1..=snapshot_ts).contains(&commit_ts) => {
                return load_value(cluster, key, lock.kind, lock.ts, lock.short_value).await;
            }
            Some(_) => {}
            None => omitted.push(OmittedTxn { start_ts: lock.ts, primary: lock.primary.to_vec() }),
        }
    }
    let mut scan =
        Scan::range(Cf::Write, &encode_version(key, snapshot_ts), &mvcc::encoded_range(key, key).1);
    while let Some(page) = scan.next(cluster).await? {
        let mut writes = page.iter().filter_map(mvcc::as_write);
        if let Some((_, write)) = writes.find(|(_, write)| matches!(write.kind, Kind::Put | Kind::Delete)) {
            return load_value(cluster, key, write.kind, write.start_ts, write.short_value).await;
        }
    }
    Ok(None)
}

/// Checks that none of the `omitted` transactions has become part of the snapshot at `snapshot_ts`.
pub(super) async fn check_omitted(
    cluster: &mut Cluster,
    omitted: &[OmittedTxn],
    snapshot_ts: u64,
) -> Result<()> {
    for OmittedTxn { start_ts, primary } in omitted {
        let key = Bytes::from(primary.clone());
        let lock =
            LockInfo { primary_lock: key.clone(), key, lock_version: *start_ts, ..LockInfo::default() };
        let commit_ts = none_if_disk_full(mvcc::wait_for_outcome(cluster, &lock).await)?.unwrap_or_default();
        // Garbage collection can remove the record of a commit, which then looks like a rollback.
        let safe_point = cluster.call_scheduler(async |pd| pd.gc_safe_point().await).await?;
        ensure!(
            commit_ts > snapshot_ts || (commit_ts == 0 && safe_point <= *start_ts),
            "the backup cannot be completed, because it has omitted the expired transaction {start_ts} while \
             the disks were full, and that transaction may have committed since. Delete the backup's \
             directory and start a new backup"
        );
    }
    Ok(())
}

/// Returns the value that the transaction `start_ts` has written to `key`, or `None` for a deletion.
async fn load_value(
    cluster: &mut Cluster,
    key: &[u8],
    kind: Kind,
    start_ts: u64,
    short_value: Option<Bytes>,
) -> Result<Option<Bytes>> {
    if kind != Kind::Put || short_value.is_some() {
        return Ok(short_value.filter(|_| kind == Kind::Put));
    }
    let pair = get(cluster, Cf::Default, &encode_version(key, start_ts)).await?;
    let missing =
        || format!("the value of the key {} from transaction {start_ts} is missing", key.escape_ascii());
    Ok(Some(pair.with_context(missing)?.value))
}

async fn get(cluster: &mut Cluster, cf: Cf, key: &[u8]) -> Result<Option<KvPair>> {
    let page = Scan::range(cf, key, &successor(key).unwrap_or_default()).next(cluster).await?;
    Ok(page.and_then(|mut page| page.pop()))
}
