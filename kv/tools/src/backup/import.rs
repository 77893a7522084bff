//! Restores a backup: verifies it, and then writes its data files (chunks) one by one into an empty cluster.
//!
//! The backup may be read-only, so the number of completed chunks is stored in the cluster, under the raw key
//! [`RESTORE_MARKER`]. This key is created before the first write and deleted after the last. An interrupted
//! restore resumes with the first chunk that was not completed. Writing part of that chunk a second time is
//! harmless, because the stores serve no other client while the key exists, and no restore once it is deleted.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;
use indicatif::HumanBytes;
use kv::client::Transaction;
use kv::engine::Cf;
use progress::{Progress, note};
use proto::kvrpcpb::{KvPair, RawBatchPutRequest};
use rpc::Caller;
use rpc::conditions::{NO_RESTORE, RESTORE_MARKER, unfinished_restore};
use serde::{Deserialize, Serialize};

use super::chunk::{Kind, Record};
use super::cluster::{Backoff, Cluster, Rejected, Scan};
use super::directory::Directory;
use super::manifest::Manifest;
use super::{mvcc, settings};

/// The number of batches of records that a restore writes concurrently.
const WORKERS: usize = 4;
/// The maximum size in bytes of a batch of records that a restore writes to the cluster. A larger record
/// forms a batch of its own.
const BATCH_BYTES_MAX: usize = 768 << 10;
const BATCH_RECORDS_MAX: usize = 4096;
const HEALTH_REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// The progress of an unfinished restore, which is stored in the cluster under the key [`RESTORE_MARKER`].
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Marker {
    /// The id of the cluster that was backed up. With `snapshot_ts`, it identifies the backup.
    cluster_id: u64,
    snapshot_ts: u64,
    /// The number of the backup's data files (chunks) that have been completely written to the cluster.
    chunks: u64,
    /// A timestamp that identifies the `tinykv-ctl restore` process that is currently in charge. A process
    /// that resumes the restore stores its own timestamp here. If an earlier process is still running, it
    /// notices the change and stops.
    run: u64,
    /// Whether other clients may have written before the stores learned of the restore. It then has written no data.
    #[serde(default)]
    is_starting: bool,
}

/// Starts or resumes the restore of the backup in `directory`.
pub(super) async fn run(mut cluster: Cluster, directory: &Directory, manifest: &Manifest) -> Result<()> {
    // The verification can take long, so a wrong cluster is reported before it too.
    check_target(&mut cluster, manifest).await?;
    directory.verify(manifest).await?;
    let existing_marker = check_target(&mut cluster, manifest).await?;
    settings::restore_key_format(&mut cluster, manifest).await?;
    let mut marker = Marker {
        cluster_id: manifest.cluster_id,
        snapshot_ts: manifest.snapshot_ts,
        chunks: existing_marker.as_ref().map_or(0, |(marker, _)| marker.chunks),
        run: cluster.call_scheduler(async |pd| pd.timestamp().await).await?,
        is_starting: existing_marker.as_ref().is_none_or(|(marker, _)| marker.is_starting),
    };
    if existing_marker.is_some() {
        note(&format!("resuming the restore after {} of {} chunks", marker.chunks, manifest.chunks));
    }
    let mut stored = replace_marker(&mut cluster, existing_marker.map(|(_, stored)| stored), marker).await?;
    cluster.client = cluster.client.with_caller(Caller::Restore);
    cluster.client.connect_to_stores().await;
    if marker.is_starting {
        if let Some(problem) = find_data(&mut cluster).await? {
            cluster.client.delete(Cf::Default.name(), RESTORE_MARKER.as_bytes()).await?;
            bail!(problem);
        }
        marker.is_starting = false;
        stored = replace_marker(&mut cluster, Some(stored), marker).await?;
    }
    let mut workers = vec![cluster.clone(); WORKERS];
    let progress = Progress::new("restoring", manifest.chunks);
    while marker.chunks < manifest.chunks {
        let detail =
            format!("{} of {} chunks ({})", marker.chunks, manifest.chunks, HumanBytes(manifest.bytes));
        progress.update(marker.chunks, detail);
        let (records, _) = directory.read_chunk(manifest, marker.chunks)?;
        write_chunk(&mut workers, &records).await?;
        marker.chunks += 1;
        stored = replace_marker(&mut cluster, Some(stored), marker).await?;
    }
    if manifest.txn_keys > 0 {
        // Secondary keys are committed on a best-effort basis.
        mvcc::resolve_range(&mut cluster, b"", b"").await?;
    }
    settings::restore_options(&mut cluster, &manifest.settings).await?;
    let deleted = cluster.client.delete(Cf::Default.name(), RESTORE_MARKER.as_bytes()).await;
    deleted.with_context(|| {
        format!(
            "all data is restored, but the key that marks the restore as unfinished could not be deleted: \
             run `tinykv-ctl delete {RESTORE_MARKER}`"
        )
    })?;
    wait_for_health_report(&mut cluster).await;
    Ok(())
}

/// Gives the stores a moment to report that the restore has ended, so that `tinykv-ctl status` agrees.
async fn wait_for_health_report(cluster: &mut Cluster) {
    let mut backoff = Backoff::new(HEALTH_REPORT_TIMEOUT);
    while let Ok(health) = cluster.client.pd().health(0).await
        && health.problems.contains(&unfinished_restore())
        && backoff.wait("").await.is_ok()
    {}
}

/// Checks that the cluster is empty or holds an unfinished restore of this backup. In the second case,
/// returns that restore's progress marker, both decoded and as stored bytes.
async fn check_target(cluster: &mut Cluster, backup: &Manifest) -> Result<Option<(Marker, Bytes)>> {
    if let Some(stored) = cluster.client.get(Cf::Default.name(), RESTORE_MARKER.as_bytes()).await?
        && let Ok(marker) = serde_json::from_slice::<Marker>(&stored)
    {
        ensure!(
            (marker.cluster_id, marker.snapshot_ts) == (backup.cluster_id, backup.snapshot_ts),
            "the cluster holds an unfinished restore of another backup (snapshot timestamp {}): resume that \
             one, or restore into a new cluster",
            marker.snapshot_ts
        );
        return Ok(Some((marker, stored)));
    }
    find_data(cluster).await?.map_or(Ok(None), |problem| Err(anyhow!(problem)))
}

/// Returns the error message for a cluster that has any key other than the marker.
async fn find_data(cluster: &mut Cluster) -> Result<Option<String>> {
    let marker = RESTORE_MARKER.as_bytes();
    let scans = [
        (Cf::Default, Scan::range(Cf::Default, b"", marker)),
        (Cf::Default, Scan::after(Cf::Default, marker)),
        (Cf::Lock, Scan::range(Cf::Lock, b"", b"")),
        (Cf::Write, Scan::range(Cf::Write, b"", b"")),
    ];
    for (cf, mut scan) in scans {
        if let Some(page) = scan.next(cluster).await? {
            return Ok(Some(format!(
                "the cluster already has data, such as the key {} in the column family {}: restore into a new \
                 cluster, and name it with --scheduler",
                page[0].key.escape_ascii(),
                cf.name()
            )));
        }
    }
    Ok(None)
}

/// Stores `marker`, the restore's progress record, in the cluster with a compare-and-swap, and returns its
/// stored form. Fails if the current value is not `expected`, which means that another restore has taken
/// over.
async fn replace_marker(cluster: &mut Cluster, expected: Option<Bytes>, marker: Marker) -> Result<Bytes> {
    let (key, value) = (RESTORE_MARKER.as_bytes(), Bytes::from(serde_json::to_vec(&marker)?));
    let mut backoff = Backoff::new(cluster.timeout);
    loop {
        match cluster.client.compare_and_swap(Cf::Default.name(), key, expected.as_deref(), &value).await {
            // An earlier attempt with an unknown outcome may have succeeded.
            Ok((is_swapped, previous)) if is_swapped || previous.as_ref() == Some(&value) => {
                return Ok(value);
            }
            Ok((_, None)) => bail!(NO_RESTORE),
            Ok(_) => bail!(
                "another `tinykv-ctl restore` has taken over the restore into this cluster: let that one \
                 finish"
            ),
            Err(client::Error::Refused(reason)) => return Err(Rejected(reason).into()),
            Err(error) => backoff.wait(error).await?,
        }
    }
}

async fn write_chunk(workers: &mut [Cluster], records: &[Record]) -> Result<()> {
    let (batches, next) = (&batches(records), &AtomicUsize::new(0));
    let work = workers.iter_mut().map(|cluster| async move {
        while let Some(batch) = batches.get(next.fetch_add(1, Ordering::Relaxed)) {
            cluster.throttle(batch.iter().map(Record::encoded_len).sum()).await;
            write_batch(cluster, batch).await?;
        }
        anyhow::Ok(())
    });
    try_join_all(work).await.map(drop)
}

/// Cuts `records` into batches within the limits on their number and size. A batch holds either only
/// transactional records, or only raw records of one column family. The records of each such kind are sorted
/// by key.
fn batches(records: &[Record]) -> Vec<&[Record]> {
    let mut batches = Vec::new();
    for mut remaining in records.chunk_by(|a, b| a.kind == b.kind) {
        while !remaining.is_empty() {
            let mut bytes = 0;
            let fitting = remaining.iter().take(BATCH_RECORDS_MAX).take_while(|record| {
                bytes += record.encoded_len();
                bytes <= BATCH_BYTES_MAX
            });
            let batch;
            (batch, remaining) = remaining.split_at(fitting.count().max(1));
            batches.push(batch);
        }
    }
    batches
}

async fn write_batch(cluster: &mut Cluster, mut remaining: &[Record]) -> Result<()> {
    while let Some(first) = remaining.first() {
        let written = match first.kind {
            Kind::Txn => commit_txn_prefix(cluster, remaining).await,
            Kind::Raw(cf) => put_raw_prefix(cluster, cf, remaining).await,
        };
        let count = written.map_err(|error| match error.downcast::<Rejected>() {
            Ok(Rejected(reason)) if reason.contains(NO_RESTORE) => anyhow!(NO_RESTORE),
            Ok(Rejected(reason)) => anyhow!(
                "the cluster rejects the key {} with its value of {} bytes ({reason}). Give the stores \
                 limits at least as high as in the original cluster, such as raft_entry_bytes_max, then \
                 run the same command again",
                first.key.escape_ascii(),
                first.value.len()
            ),
            Err(error) => error,
        })?;
        remaining = &remaining[count..];
    }
    Ok(())
}

/// Writes a prefix of `records` with one raw request, and returns its length.
async fn put_raw_prefix(cluster: &mut Cluster, cf: Cf, records: &[Record]) -> Result<usize> {
    let pair = |record: &Record| KvPair { key: record.key.clone(), value: record.value.clone(), error: None };
    let request = |records: &[Record]| RawBatchPutRequest {
        context: None,
        pairs: records.iter().map(pair).collect(),
        cf: cf.name().to_owned(),
    };
    let (count, response) = cluster.send_prefix(records, |record| record.key.to_vec(), request).await?;
    if response.error.is_empty() { Ok(count) } else { Err(Rejected(response.error).into()) }
}

/// Restores as many of the first `records` as fit into one transaction, and returns their number. It tries
/// all of them first, and halves the number each time that the cluster rejects the transaction.
async fn commit_txn_prefix(cluster: &mut Cluster, mut records: &[Record]) -> Result<usize> {
    let mut backoff = Backoff::new(cluster.timeout);
    let (start, end) = mvcc::encoded_range(&records[0].key, &records[records.len() - 1].key);
    loop {
        // An interrupted run or a failed attempt may have left locks. A prewrite would resolve them one by
        // one.
        mvcc::resolve_range(cluster, &start, &end).await?;
        let attempt = async {
            let mut txn = Transaction::begin(&mut cluster.client).await?;
            for record in records {
                txn.put(record.key.clone(), record.value.clone());
            }
            txn.commit().await
        };
        match attempt.await {
            Ok(committed) => {
                committed.commit_secondaries(&mut cluster.client).await;
                return Ok(records.len());
            }
            // The batch may exceed a limit that is configured lower than its default.
            Err(kv::client::Error::Refused(_)) if records.len() > 1 => {
                records = &records[..records.len() / 2]
            }
            Err(kv::client::Error::Refused(reason)) => return Err(Rejected(reason).into()),
            Err(error) => backoff.wait(error).await?,
        }
    }
}
