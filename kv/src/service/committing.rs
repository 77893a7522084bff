//! Tracks the keys that one-phase commits are currently writing, and makes reads of those keys wait. This
//! in-memory list replaces the locks that two-phase commit stores in the database. [`super::one_phase`]
//! explains why that is safe.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use proto::kvrpcpb::{BatchGetRequest, Context, GetRequest, ScanLockRequest, ScanRequest};

use super::KvService;
use super::message::{Request, Response, into_response};
use super::write::admit_wait;
use crate::storage::{Callback, KeyRange};

/// A map from each user key that is being committed in one phase to its transaction's start timestamp. A key
/// has only one such transaction at a time, because the commit holds the key's latch.
type Keys = BTreeMap<Bytes, u64>;

/// The list of the keys that one-phase commits are currently writing on a store. Clones share the list.
#[derive(Clone, Default)]
pub(super) struct CommittingKeys(Arc<Mutex<Keys>>);

/// A guard for one transaction's entries in `CommittingKeys`, the store's list of the keys that one-phase
/// commits are writing. Dropping the guard removes the entries. Drop it before releasing the latches of those
/// keys, because the next transaction to get the latches may list the same keys.
pub(super) struct CommittingGuard {
    committing: CommittingKeys,
    keys: Vec<Bytes>,
}

impl CommittingKeys {
    /// Lists `keys` as being committed by the transaction that started at `start_ts`, until the returned
    /// guard is dropped. The caller must hold the latches of the keys.
    pub fn list<'a>(&self, keys: impl Iterator<Item = &'a Bytes>, start_ts: u64) -> CommittingGuard {
        let keys: Vec<Bytes> = keys.cloned().collect();
        self.lock().extend(keys.iter().map(|key| (key.clone(), start_ts)));
        CommittingGuard { committing: self.clone(), keys }
    }

    /// Returns the keys for which `request`, a read at the timestamp `ts`, must wait. These are the keys that
    /// it reads and that a transaction which started before `ts` is committing. Each comes with that
    /// transaction's start timestamp.
    pub fn blocking(&self, request: &impl TxnRead, ts: u64) -> Vec<(Bytes, u64)> {
        let keys = self.lock();
        let earlier = request.overlapping(&keys).filter(|(_, start_ts)| **start_ts < ts);
        earlier.map(|(key, start_ts)| (key.clone(), *start_ts)).collect()
    }

    /// Returns all keys that are being committed, each with the start timestamp of its transaction.
    pub fn all(&self) -> Vec<(Bytes, u64)> {
        self.lock().clone().into_iter().collect()
    }

    fn lock(&self) -> MutexGuard<'_, Keys> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for CommittingGuard {
    fn drop(&mut self) {
        let mut committing_keys = self.committing.lock();
        for key in &self.keys {
            committing_keys.remove(key);
        }
    }
}

impl KvService {
    /// Calls `read` once the one-phase commits of the keys in `blocking` have ended. The read waits by
    /// queueing for latches that those commits hold. It uses the latch queue because that queue already
    /// limits the memory of waiting requests, and lets clients cancel them.
    pub(super) fn after_one_phase_commits<A: Response>(
        &self,
        context: &Context,
        blocking: Vec<(Bytes, u64)>,
        respond: Callback<A>,
        read: impl FnOnce(&KvService, Callback<A>) + Send + 'static,
    ) {
        if blocking.is_empty() {
            return read(self, respond);
        }
        let service = self.clone();
        match admit_wait(&*self.storage, context, blocking) {
            Ok(admitted) => self.acquire_latches(admitted, respond, move |_, latches, respond| {
                drop(latches);
                read(&service, respond);
            }),
            Err(error) => respond(into_response(Err(error))),
        }
    }
}

/// A transactional request that only reads.
pub(super) trait TxnRead: Request {
    /// Returns those keys in `keys` that this request may read, each with its transaction's start timestamp.
    /// `keys` holds the keys that one-phase commits are currently writing.
    fn overlapping<'a>(&self, keys: &'a Keys) -> impl Iterator<Item = (&'a Bytes, &'a u64)>;
}

impl TxnRead for GetRequest {
    fn overlapping<'a>(&self, keys: &'a Keys) -> impl Iterator<Item = (&'a Bytes, &'a u64)> {
        keys.get_key_value(&self.key).into_iter()
    }
}

impl TxnRead for BatchGetRequest {
    fn overlapping<'a>(&self, keys: &'a Keys) -> impl Iterator<Item = (&'a Bytes, &'a u64)> {
        self.keys.iter().filter_map(|key| keys.get_key_value(key))
    }
}

impl TxnRead for ScanRequest {
    fn overlapping<'a>(&self, keys: &'a Keys) -> impl Iterator<Item = (&'a Bytes, &'a u64)> {
        let (from, to) = (self.start_key.clone(), self.end_key.clone());
        let (start, end) = if self.reverse { (to, from) } else { (from, to) };
        let range = KeyRange { start, end };
        (!range.is_empty()).then(|| keys.range::<[u8], _>(range.bounds())).into_iter().flatten()
    }
}

impl TxnRead for ScanLockRequest {
    fn overlapping<'a>(&self, _: &'a Keys) -> impl Iterator<Item = (&'a Bytes, &'a u64)> {
        std::iter::empty()
    }
}
