//! Keeps a range deletion from undoing a transaction in other regions.
//!
//! A client that crashes during its commit leaves locks whose outcome only the primary key records. If that record
//! were deleted, readers would roll the locks back. So they are resolved first, in the whole cluster. Garbage
//! collection has already done that for the records up to the safe point.

use bytes::Bytes;
use client::Client;
use client::pd::Pd;
use futures_util::{StreamExt, TryStreamExt, stream};
use kv::client::{resolve_all, scan_locks};
use kv::codec::{encode_key, first_key_from, split_version};
use kv::engine::Cf;
use kv::storage::{self, KeyRange, Reader};
use proto::kvrpcpb::DeleteRangeRequest;
use tokio::sync::oneshot;

use super::Service;
use super::admission::Access;
use crate::internal_client;
use crate::key_format::Rejection;

/// The number of regions whose locks are scanned concurrently.
const CONCURRENCY: usize = 16;

impl Service {
    /// Resolves the locks of the finished transactions whose primary keys `request` would delete.
    pub(super) async fn resolve_secondary_locks(&self, request: &DeleteRangeRequest) -> storage::Result<()> {
        let (Some(control), Some(admission), false) = (&self.control, &self.admission, request.notify_only)
        else {
            return Ok(());
        };
        let range = KeyRange { start: request.start_key.clone(), end: request.end_key.clone() };
        let resolve = async {
            admission.admit(self.caller, Access::DeleteRange).await?;
            let ((sender, is_needed), deleted, safe_point) =
                (oneshot::channel(), range.clone(), control.safe_point());
            let check = move |reader: storage::Result<Box<dyn Reader>>| {
                drop(sender.send(reader.and_then(|reader| has_record_after(&*reader, &deleted, safe_point))));
            };
            let storage = self.pools.delete_range(request).txn.storage();
            storage.async_snapshot(&request.context.unwrap_or_default(), Box::new(check));
            if is_needed.await.map_err(|_| unavailable("the store is stopping"))?? {
                resolve_everywhere(control.pd(), &range).await.map_err(unavailable)?;
            }
            Ok(())
        };
        tokio::time::timeout(self.timeout, resolve)
            .await
            .map_err(|_| unavailable("a region does not respond"))?
    }
}

fn unavailable(reason: impl std::fmt::Display) -> storage::Error {
    Rejection::Unavailable(format!("cannot resolve the locks that depend on the range yet: {reason}")).into()
}

/// Returns whether a key of `range` has a write record that is newer than `ts`.
fn has_record_after(reader: &dyn Reader, range: &KeyRange, ts: u64) -> storage::Result<bool> {
    let end = if range.end.is_empty() { Vec::new() } else { encode_key(&range.end) };
    for record in reader.scan_cf(Cf::Write, &encode_key(&range.start), &end)? {
        if split_version(&record?.0).is_some_and(|(_, commit_ts)| commit_ts > ts) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Resolves the locks of finished transactions whose primary keys are in `primaries`, in all regions.
async fn resolve_everywhere(mut pd: Pd, primaries: &KeyRange) -> anyhow::Result<()> {
    let (now, regions) = (pd.timestamp().await?, pd.all_regions().await?);
    // The ranges between the start keys cover all keys, even if the scheduler does not know every region yet.
    let starts = regions.iter().map(|info| Bytes::from(first_key_from(&info.region.start_key)));
    let starts: Vec<Bytes> = starts.filter(|key| !key.is_empty()).collect();
    let bounds = [&[Bytes::new()][..], &starts, &[Bytes::new()]].concat();
    let ranges: Vec<_> =
        bounds.array_windows().cloned().map(|[start, end]| KeyRange { start, end }).collect();
    let client = internal_client::new(pd);
    let scans = stream::iter(ranges).map(|range| resolve_in(client.clone(), range, primaries, now));
    Ok(scans.buffer_unordered(CONCURRENCY).try_collect().await?)
}

async fn resolve_in(
    mut client: Client,
    range: KeyRange,
    primaries: &KeyRange,
    now: u64,
) -> kv::client::Result<()> {
    let mut next = Some(range.start.clone());
    while let Some(from) = next.filter(|from| range.contains(from)) {
        let mut locks;
        (locks, next) = scan_locks(&mut client, &from, now).await?;
        locks.retain(|lock| primaries.contains(&lock.primary_lock));
        resolve_all(&mut client, locks, now).await?;
    }
    Ok(())
}
