//! Creates a backup in three passes over the cluster. Each pass is a raw scan of one column family, which may
//! hold both transactional data and pairs written through the raw API. Every pass copies the raw pairs that
//! it finds. Transactional data is handled as follows:
//!
//! | column family | handling of transactional data |
//! |---|---|
//! | `lock` | Locks that are older than the backup's snapshot timestamp are resolved. |
//! | `write` | Each key is read at the snapshot timestamp, and its value is copied. |
//! | `default` | Nothing is copied, because the previous pass has read the values. |
//!
//! The passes miss no transaction that committed before the snapshot timestamp:
//!
//! 1. Such a transaction had locked all its keys before the snapshot timestamp was allocated.
//! 2. The first pass resolves any of those locks that remain. Each key then has a write record.
//! 3. The second pass finds those write records.
//!
//! If full disks keep a lock from being resolved, the second pass reads its key with [`locked::read`].
//!
//! A one-phase commit leaves no locks to find. Instead, a store delays the first pass until the one-phase
//! commits in progress have ended.
//!
//! A transactional scan would not work in every cluster. It fails if `lock` or `write` contains raw pairs, or
//! if a region boundary is a raw key. Such clusters need backups too.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use indicatif::HumanBytes;
use kv::codec::{encode_key, split_version};
use kv::engine::Cf;
use progress::{Progress, note};
use proto::kvrpcpb::{BatchGetRequest, KeyError, KvPair};
use proto::recoverypb::KeyFormat;
use rpc::Caller;
use rpc::conditions::RESTORE_MARKER;

use super::chunk::{Kind, Record};
use super::cluster::{Cluster, PageSize, Rejected, Scan, none_if_disk_full};
use super::directory::Directory;
use super::manifest::{Manifest, Pass, Position};
use super::raw_filter::RawFilter;
use super::snapshot::Snapshot;
use super::{locked, mvcc, raw_writes, settings};

/// The number of scanned pages of keys after which the backup saves the position from which it can resume,
/// even if those pages have not filled a data file (chunk).
const PAGES_PER_CHECKPOINT: u32 = 64;
const PASSES: u64 = 3;

/// Starts or resumes the backup in `path`, and returns its final manifest, which describes the complete
/// backup.
pub(super) async fn run(
    mut cluster: Cluster,
    path: &Path,
    chunk_bytes: usize,
    hold_ttl: Duration,
) -> Result<Manifest> {
    cluster.waits_for_space = false;
    cluster.client = cluster.client.with_caller(Caller::Backup);
    let (directory, unfinished) = Directory::open_for_backup(path)?;
    let manifest = match unfinished {
        Some(manifest) => check_resumable(&mut cluster, &directory, manifest)?,
        None => start_backup(&mut cluster, &directory, hold_ttl).await?,
    };
    let snapshot = Snapshot { ts: manifest.snapshot_ts, ttl: hold_ttl };
    let position = manifest.unfinished.clone().unwrap_or_default();
    let needs_snapshot = !manifest.raw_only && position.pass != Pass::Default;
    let mut pd = cluster.client.pd().clone();
    let mut export = Export {
        cluster,
        directory,
        manifest,
        position,
        chunk: Vec::new(),
        chunk_bytes,
        pages_since_checkpoint: 0,
        read_page_size: PageSize::new(),
        region_starts: Vec::new(),
        unresolved: BTreeSet::new(),
    };
    if needs_snapshot {
        snapshot.renew(&mut export.cluster).await?;
        tokio::select! {
            copied = export.copy_lock_and_write() => if let Err(error) = copied {
                return Err(snapshot.explain_failure(&mut pd, error).await);
            },
            lost = snapshot.renew_periodically(pd.clone()) => return Err(lost),
        }
        // A raw scan does not notice keys that GC has removed, so the copy counts only after this check.
        snapshot.renew(&mut export.cluster).await?;
    } else {
        export.copy_lock_and_write().await?;
    }
    export.checkpoint()?;
    snapshot.release(&mut export.cluster).await?;
    export.copy(Pass::Default).await?;
    let raw_writes_after = raw_writes::count(&mut export.cluster).await?;
    export.manifest.raw_writes = raw_writes::between(&export.position.raw_writes_before, &raw_writes_after);
    export.manifest.unfinished = None;
    export.directory.commit(&mut export.manifest, &export.chunk)?;
    Ok(export.manifest)
}

async fn start_backup(cluster: &mut Cluster, directory: &Directory, hold_ttl: Duration) -> Result<Manifest> {
    let marker = cluster.client.get(Cf::Default.name(), RESTORE_MARKER.as_bytes()).await?;
    check_no_restore(marker.is_some())?;
    let settings = settings::read(cluster).await?;
    let raw_writes_before = raw_writes::count(cluster).await?;
    let mut manifest = Manifest {
        cluster_id: cluster.client.pd().cluster_id(),
        snapshot_ts: Snapshot::take(cluster, hold_ttl).await?.ts,
        raw_only: settings.key_format == KeyFormat::Raw.as_str_name(),
        settings,
        unfinished: Some(Position { raw_writes_before, ..Position::default() }),
        ..Manifest::default()
    };
    if let Err(error) = directory.commit(&mut manifest, &[]) {
        // Without a manifest, no resume can use the hold. If the release fails too, the hold expires.
        let _ = Snapshot { ts: manifest.snapshot_ts, ttl: hold_ttl }.release(cluster).await;
        return Err(error);
    }
    Ok(manifest)
}

fn check_resumable(cluster: &mut Cluster, directory: &Directory, manifest: Manifest) -> Result<Manifest> {
    let (name, cluster_id) = (directory.path().display(), cluster.client.pd().cluster_id());
    ensure!(
        manifest.cluster_id == cluster_id,
        "{name} holds an unfinished backup of cluster {}, but the scheduler belongs to cluster {cluster_id}: \
         correct --scheduler, or choose a new directory",
        manifest.cluster_id
    );
    note(&format!("resuming the backup in {name} after {} chunks", manifest.chunks));
    Ok(manifest)
}

fn check_no_restore(has_marker: bool) -> Result<()> {
    ensure!(
        !has_marker,
        "a restore into this cluster is unfinished: complete it first, or keep the partial data and mark \
         the restore as finished with `tinykv-ctl delete {RESTORE_MARKER}`"
    );
    Ok(())
}

/// A running backup.
struct Export {
    cluster: Cluster,
    directory: Directory,
    /// The description of the backup (its manifest). Its key counts already include the records that are
    /// still buffered in `chunk`, so the manifest and those records must be written to disk together.
    manifest: Manifest,
    position: Position,
    /// The encoded records that are buffered for the next chunk file, and are not on disk yet.
    chunk: Vec<u8>,
    chunk_bytes: usize,
    pages_since_checkpoint: u32,
    /// The number of keys whose values the backup reads with one transactional request.
    read_page_size: PageSize,
    /// The start keys of the regions when this backup was started or resumed. They only serve to estimate the
    /// progress.
    region_starts: Vec<Bytes>,
    /// The user keys whose locks could not be resolved, and which the second pass has not reached. They may
    /// have no write record.
    unresolved: BTreeSet<Bytes>,
}

impl Export {
    /// Copies the column families `lock` and `write` into the backup. If an earlier run was interrupted,
    /// first verifies the data files (chunks) that it wrote, and then continues where it stopped.
    async fn copy_lock_and_write(&mut self) -> Result<()> {
        self.directory.verify(&self.manifest).await?;
        let regions = self.cluster.client.pd().all_regions().await.unwrap_or_default();
        self.region_starts = regions.into_iter().map(|info| info.region.start_key).collect();
        if self.position.pass == Pass::Write && !self.manifest.raw_only {
            // The interrupted run knew the unresolved locks only in memory.
            let mut locks = Scan::range(Cf::Lock, &self.position.last_key, b"");
            while let Some(page) = locks.next(&mut self.cluster).await? {
                self.resolve_locks(&page).await?;
            }
        }
        for (pass, next) in [(Pass::Lock, Pass::Write), (Pass::Write, Pass::Default)] {
            if self.position.pass == pass {
                self.copy(pass).await?;
                let raw_writes_before = std::mem::take(&mut self.position.raw_writes_before);
                self.position = Position { pass: next, raw_writes_before, ..Position::default() };
            }
        }
        Ok(())
    }

    /// Runs one of the backup's three passes, each of which scans one column family: `lock`, `write` or
    /// `default`. The scan resumes after the last key that was already handled, and continues to the end of
    /// the key space.
    async fn copy(&mut self, pass: Pass) -> Result<()> {
        let cf = match pass {
            Pass::Lock => Cf::Lock,
            Pass::Write => Cf::Write,
            Pass::Default => Cf::Default,
        };
        let progress = Progress::new("backing up", PASSES * self.regions());
        self.update_progress(&progress);
        let (mut scan, mut filter) = (Scan::after(cf, &self.position.last_key), RawFilter::default());
        while let Some(mut page) = scan.next(&mut self.cluster).await? {
            let last_key = page.last().map(|pair| pair.key.to_vec()).unwrap_or_default();
            match pass {
                _ if self.manifest.raw_only => self.push_raw(cf, &page)?,
                Pass::Lock => self.copy_locks(page).await?,
                Pass::Write => self.copy_writes(&page, &progress).await?,
                Pass::Default => {
                    filter.retain_raw(&mut self.cluster, &mut page).await?;
                    self.push_raw(cf, &page)?;
                }
            }
            self.position.last_key = last_key;
            self.pages_since_checkpoint += 1;
            if self.pages_since_checkpoint >= PAGES_PER_CHECKPOINT {
                self.checkpoint()?;
            }
            self.update_progress(&progress);
        }
        if pass == Pass::Write {
            let mut keys = Vec::new();
            self.take_unresolved(None, &mut keys);
            self.copy_values(&keys, &progress).await?;
            locked::check_omitted(&mut self.cluster, &self.position.omitted, self.manifest.snapshot_ts)
                .await?;
        }
        Ok(())
    }

    /// Resolves the locks in `page` that would block a read of the snapshot.
    async fn resolve_locks(&mut self, page: &[KvPair]) -> Result<()> {
        let locks = page.iter().filter_map(mvcc::as_lock);
        let blocking = locks.filter(|(_, lock)| lock.blocks(self.manifest.snapshot_ts));
        let infos = blocking.clone().map(|(key, lock)| lock.info(&key));
        if none_if_disk_full(mvcc::resolve(&mut self.cluster, infos).await)?.is_none() {
            self.unresolved.extend(blocking.map(|(key, _)| key));
        }
        Ok(())
    }

    async fn copy_locks(&mut self, mut page: Vec<KvPair>) -> Result<()> {
        self.resolve_locks(&page).await?;
        page.retain(|pair| mvcc::as_lock(pair).is_none());
        self.push_raw(Cf::Lock, &page)
    }

    /// Copies one scanned page of the column family `write`, in key order. Raw pairs are copied as they are.
    /// For each transactional key, its value in the snapshot is copied.
    async fn copy_writes(&mut self, page: &[KvPair], progress: &Progress) -> Result<()> {
        let mut keys = Vec::new();
        for pair in page {
            self.take_unresolved(Some(&pair.key), &mut keys);
            match mvcc::as_write(pair) {
                Some((key, _)) => self.add_once(key, pair.key.clone(), &mut keys),
                None => {
                    self.copy_values(&std::mem::take(&mut keys), progress).await?;
                    self.push_raw(Cf::Write, std::slice::from_ref(pair))?;
                }
            }
        }
        self.copy_values(&keys, progress).await
    }

    /// Moves the unresolved keys that are stored before `end`, or all of them, to `keys`.
    fn take_unresolved(&mut self, end: Option<&Bytes>, keys: &mut Vec<(Bytes, Bytes)>) {
        while let Some(key) = self.unresolved.first().cloned() {
            let stored_key = Bytes::from(encode_key(&key));
            if end.is_some_and(|end| stored_key >= *end) {
                return;
            }
            self.unresolved.remove(&key);
            self.add_once(key, stored_key, keys);
        }
    }

    /// Adds the user key `key` to the keys to read, unless one of its newer versions has done so.
    fn add_once(&self, key: Bytes, stored_key: Bytes, keys: &mut Vec<(Bytes, Bytes)>) {
        if keys.last().map_or(&self.position.last_txn_key[..], |(previous, _)| previous) != key {
            keys.push((key, stored_key));
        }
    }

    /// Reads `keys` at the backup's snapshot timestamp, and adds their values to the backup. Each element
    /// holds two forms of one key: the user key, and the MVCC-encoded key that was found in the column family
    /// `write`.
    async fn copy_values(&mut self, mut keys: &[(Bytes, Bytes)], progress: &Progress) -> Result<()> {
        let version = self.manifest.snapshot_ts;
        let request = |keys: &[(Bytes, Bytes)]| {
            let keys = keys.iter().map(|(key, _)| key.clone()).collect();
            BatchGetRequest { keys, version, ..Default::default() }
        };
        let mut blocked = BTreeSet::new();
        while let Some((key, stored_key)) = keys.first() {
            if blocked.contains(key) {
                let value = locked::read(&mut self.cluster, key, version, &mut self.position.omitted).await?;
                self.push_txn(key, value, stored_key)?;
                keys = &keys[1..];
                continue;
            }
            let requested =
                keys.iter().take(self.read_page_size.0).take_while(|(key, _)| !blocked.contains(key));
            let requested = &keys[..requested.count()];
            let (count, response) =
                self.cluster.send_prefix(requested, |(key, _)| encode_key(key), request).await?;
            let pair_errors = response.pairs.iter().filter_map(|pair| pair.error.as_deref().cloned());
            let errors: Vec<KeyError> = response.error.into_iter().chain(pair_errors).collect();
            if let Some(error) = errors.iter().find(|error| error.locked.is_none()) {
                return Err(Rejected(format!("{}{}", error.abort, error.retryable)).into());
            }
            if !errors.is_empty() {
                let locks = errors.into_iter().filter_map(|error| error.locked);
                if none_if_disk_full(mvcc::resolve(&mut self.cluster, locks.clone()).await)?.is_none() {
                    blocked.extend(locks.map(|lock| lock.key));
                }
                continue;
            }
            self.cluster.throttle(self.read_page_size.adapt(count, &response.pairs)).await;
            // The response keeps the order of the request, and omits keys without a value.
            let mut pairs = response.pairs.into_iter().peekable();
            for (key, stored_key) in &keys[..count] {
                self.push_txn(key, pairs.next_if(|pair| pair.key == key).map(|pair| pair.value), stored_key)?;
            }
            ensure!(
                pairs.next().is_none(),
                "a store returned keys in a different order than they were requested in"
            );
            keys = &keys[count..];
            self.update_progress(progress);
        }
        Ok(())
    }

    /// Records that the user key `key` has been read, and buffers its value if it has one.
    fn push_txn(&mut self, key: &Bytes, value: Option<Bytes>, stored_key: &[u8]) -> Result<()> {
        self.position.last_txn_key = key.to_vec();
        let Some(value) = value else { return Ok(()) };
        self.manifest.txn_keys += 1;
        self.push(&Record { kind: Kind::Txn, key: key.clone(), value }, stored_key)
    }

    fn push_raw(&mut self, cf: Cf, pairs: &[KvPair]) -> Result<()> {
        for KvPair { key, value, .. } in pairs {
            check_no_restore(cf == Cf::Default && key == RESTORE_MARKER)?;
            self.manifest.raw_keys += 1;
            self.manifest.raw_overlaps_txn |= cf != Cf::Default || split_version(key).is_some();
            self.push(&Record { kind: Kind::Raw(cf), key: key.clone(), value: value.clone() }, key)?;
        }
        Ok(())
    }

    /// Buffers `record` for the next chunk file, and records `stored_key`, its key as stored in the cluster,
    /// as the position from which to resume. Writes the chunk to disk if it is full.
    fn push(&mut self, record: &Record, stored_key: &[u8]) -> Result<()> {
        record.encode(&mut self.chunk)?;
        stored_key.clone_into(&mut self.position.last_key);
        if self.chunk.len() >= self.chunk_bytes { self.checkpoint() } else { Ok(()) }
    }

    /// Persists the buffered records and the current position, so that an interrupted backup can resume from
    /// here.
    fn checkpoint(&mut self) -> Result<()> {
        self.manifest.unfinished = Some(self.position.clone());
        self.directory.commit(&mut self.manifest, &self.chunk)?;
        self.chunk.clear();
        self.pages_since_checkpoint = 0;
        Ok(())
    }

    fn regions(&self) -> u64 {
        self.region_starts.len().max(1) as u64
    }

    fn update_progress(&self, progress: &Progress) {
        let regions_started = self.region_starts.partition_point(|start| *start <= self.position.last_key);
        let steps = self.position.pass as u64 * self.regions() + regions_started.saturating_sub(1) as u64;
        let keys = self.manifest.txn_keys + self.manifest.raw_keys;
        progress.update(
            steps,
            format!("{keys} keys, {}", HumanBytes(self.manifest.bytes + self.chunk.len() as u64)),
        );
    }
}
