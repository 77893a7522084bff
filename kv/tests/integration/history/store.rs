//! A test store that runs the key-value service on a model of an LSM tree. The model is never compacted, and
//! counts the lookups, seeks and iterator steps that requests cause.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};

use bytes::Bytes;
use kv::client::Call;
use kv::engine::{Cf, Iter};
use kv::service::{KvService, ServiceLimits};
use kv::storage::{Callback, KeyRange, Modify, Reader, Result, Storage};
use proto::kvrpcpb::*;

/// The entries that the modelled LSM tree holds for one key: one for each write or deletion.
#[derive(Clone, Default)]
struct Entries {
    /// The newest value, or `None` if the newest entry is a tombstone.
    value: Option<Bytes>,
    /// The number of times that the key was written or deleted.
    count: usize,
}

/// A snapshot of the modelled LSM tree. As in the real engine, a lookup or a seek goes straight to its key,
/// but an iterator steps over every entry on its way, including tombstones and overwritten values.
#[derive(Clone, Default)]
struct Tree {
    cfs: [Arc<BTreeMap<Bytes, Entries>>; Cf::ALL.len()],
    visits: Arc<AtomicUsize>,
}

impl Reader for Tree {
    fn get_cf(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        self.visits.fetch_add(1, Ordering::Relaxed);
        Ok(self.cfs[cf as usize].get(key).and_then(|entries| entries.value.clone()))
    }

    fn scan_cf(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<Iter<'_>> {
        self.visits.fetch_add(1, Ordering::Relaxed);
        let end = if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end.max(start)) };
        let range = self.cfs[cf as usize].range::<[u8], _>((Bound::Included(start), end));
        Ok(Box::new(range.filter_map(|(key, entries)| {
            self.visits.fetch_add(entries.count, Ordering::Relaxed);
            Some(Ok((key.clone(), entries.value.clone()?)))
        })))
    }

    fn term(&self) -> u64 {
        0
    }
}

#[derive(Default)]
struct Model {
    tree: Mutex<Tree>,
    writes: AtomicUsize,
}

impl Storage for Model {
    fn async_snapshot(&self, _: &Context, callback: Callback<Box<dyn Reader>>) {
        let snapshot = self.tree.lock().unwrap().clone();
        callback(Ok(Box::new(snapshot)));
    }

    fn async_write(&self, _: &Context, _: u64, modifies: Vec<Modify>, callback: Callback<()>) {
        self.writes.fetch_add(1, Ordering::Relaxed);
        for modify in modifies {
            let (cf, key, value) = match modify {
                Modify::Put { cf, key, value } => (cf, key, Some(value)),
                Modify::Delete { cf, key } => (cf, key, None),
                Modify::DeleteRange { .. } => unreachable!("the service deletes a range key by key"),
            };
            let mut tree = self.tree.lock().unwrap();
            let entries = Arc::make_mut(&mut tree.cfs[cf as usize]).entry(key).or_default();
            *entries = Entries { value, count: entries.count + 1 };
        }
        callback(Ok(()));
    }

    fn writable_range(&self, _: &Context) -> Result<KeyRange> {
        Ok(KeyRange::default())
    }
}

/// A store with one region, and a timestamp oracle.
pub struct Store {
    pub service: KvService,
    model: Arc<Model>,
    /// The latest transaction timestamp that the test has allocated. This counter stands in for the
    /// scheduler's timestamp oracle.
    pub now: u64,
}

impl Store {
    pub fn new(limits: ServiceLimits) -> Store {
        let model = Arc::new(Model::default());
        Store { service: KvService::with_limits(model.clone(), limits), model, now: 0 }
    }

    /// Returns an independent copy of this store's data, with the default limits. Its counters of reads and
    /// writes start at 0.
    pub fn fork(&self) -> Store {
        let fork = Store { now: self.now, ..Store::new(ServiceLimits::default()) };
        fork.model.tree.lock().unwrap().cfs = self.model.tree.lock().unwrap().cfs.clone();
        fork
    }

    /// Returns the engine's read work since the previous call: the total number of lookups, seeks, and
    /// entries that iterators have stepped over.
    pub fn take_visits(&self) -> usize {
        self.model.tree.lock().unwrap().visits.swap(0, Ordering::Relaxed)
    }

    /// Returns the number of writes since the previous call. In a cluster, each is an entry in the Raft log.
    pub fn take_writes(&self) -> usize {
        self.model.writes.swap(0, Ordering::Relaxed)
    }

    pub fn timestamp(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    pub fn send<C: Call>(&self, request: C) -> C::Answer {
        let (sender, response) = mpsc::channel();
        request.serve(&self.service, Box::new(move |result| sender.send(result).unwrap()));
        response.try_recv().unwrap().unwrap()
    }

    /// Starts a transaction that prewrites `op` on `keys`, and returns its start timestamp. The first key is
    /// the primary key, and each value equals its key.
    pub fn prewrite(&mut self, op: Op, keys: &[Bytes]) -> u64 {
        let start_version = self.timestamp();
        for chunk in keys.chunks(100) {
            let mutation = |key: &Bytes| Mutation { op: op.into(), key: key.clone(), value: key.clone() };
            let (mutations, primary_lock) = (chunk.iter().map(mutation).collect(), keys[0].clone());
            let request =
                PrewriteRequest { mutations, primary_lock, start_version, lock_ttl: 1, ..Default::default() };
            assert_eq!(self.send(request).errors, []);
        }
        start_version
    }

    pub fn commit(&mut self, start_version: u64, keys: &[Bytes]) {
        let (keys, commit_version) = (keys.to_vec(), self.timestamp());
        let request = CommitRequest { start_version, keys, commit_version, ..Default::default() };
        assert_eq!(self.send(request).error, None);
    }

    /// Runs a whole transaction that performs `op` on `keys`. For `Op::Rollback`, the transaction prewrites
    /// puts and is then rolled back.
    pub fn transact(&mut self, op: Op, keys: &[Bytes]) {
        if op == Op::Rollback {
            let (start_version, keys) = (self.prewrite(Op::Put, keys), keys.to_vec());
            assert_eq!(self.send(BatchRollbackRequest { start_version, keys, context: None }).error, None);
        } else {
            let start_version = self.prewrite(op, keys);
            self.commit(start_version, keys);
        }
    }
}

/// Returns `count` keys that start with `prefix`, in ascending order.
pub fn keys(prefix: &str, count: usize) -> Vec<Bytes> {
    (0..count).map(|number| format!("{prefix}{number:05}").into()).collect()
}
