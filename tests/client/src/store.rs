//! A model of the stores' transaction commands: the locks and write records of all keys in one map.
//!
//! The test `tests/model.rs` of the course's repository compares its responses with those of a real store.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use percolator::{Request, Response, physical_ms};
use proto::kvrpcpb::*;

/// A prewritten key.
#[derive(Clone, Debug, PartialEq)]
pub struct Lock {
    /// The start timestamp of the transaction that holds the lock.
    pub start_ts: u64,
    /// The transaction's primary key.
    pub primary: Bytes,
    /// The lock's TTL in milliseconds, counted from `start_ts`.
    pub ttl_ms: u64,
    /// The new value, or `None` for a deletion.
    pub value: Option<Bytes>,
}

impl Lock {
    /// Returns the physical time, in milliseconds, from which the lock is expired.
    pub fn expiry_ms(&self) -> u64 {
        physical_ms(self.start_ts).saturating_add(self.ttl_ms)
    }
}

/// The end of a transaction at one key.
#[derive(Clone, Debug, PartialEq)]
pub enum End {
    /// The transaction has committed this value, or a deletion, at this timestamp.
    Committed(u64, Option<Bytes>),
    /// The transaction is rolled back.
    RolledBack,
}

/// The records of one key.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Records {
    /// The key's lock.
    pub lock: Option<Lock>,
    /// The write records, by the start timestamp of their transaction.
    pub ends: BTreeMap<u64, End>,
}

/// A change that a request has made to one key.
#[derive(Clone, Debug)]
pub enum Change {
    /// The key was locked.
    Locked(Bytes, Lock),
    /// The transaction with this start timestamp has ended at the key.
    Ended(Bytes, u64, End),
}

/// The data of all regions.
#[derive(Default)]
pub struct Store {
    /// The records of each key.
    pub keys: BTreeMap<Bytes, Records>,
    changes: Vec<Change>,
}

/// Returns the keys that `request` names. They must all be in the region that receives it.
pub fn keys_of(request: &Request) -> Vec<Bytes> {
    match request {
        Request::Get(request) => vec![request.key.clone()],
        Request::Scan(_) => Vec::new(),
        Request::Prewrite(request) => request.mutations.iter().map(|mutation| mutation.key.clone()).collect(),
        Request::Commit(request) => request.keys.clone(),
        Request::BatchRollback(request) => request.keys.clone(),
        Request::CheckTxnStatus(request) => vec![request.primary_key.clone()],
        Request::ResolveLock(request) => request.keys.clone(),
    }
}

/// Checks that a store accepts `request`.
///
/// # Errors
/// The reason why it does not.
pub fn validate(request: &Request) -> Result<(), &'static str> {
    let keys = keys_of(request);
    let is_put_or_delete = |mutation: &Mutation| [Op::Put.into(), Op::Del.into()].contains(&mutation.op);
    match request {
        _ if keys.iter().any(Bytes::is_empty) => Err("a key is empty"),
        Request::Scan(scan) if scan.reverse || scan.key_only => {
            Err("`reverse` and `key_only` are not supported")
        }
        Request::Prewrite(prewrite)
            if prewrite.try_one_pc || prewrite.use_async_commit || prewrite.for_update_ts > 0 =>
        {
            Err("only optimistic two-phase commit is supported")
        }
        Request::Prewrite(prewrite) if !prewrite.mutations.iter().all(is_put_or_delete) => {
            Err("a mutation's operation is neither `Put` nor `Del`")
        }
        Request::Prewrite(_) if BTreeSet::from_iter(&keys).len() < keys.len() => Err("a key occurs twice"),
        Request::Commit(commit) if commit.commit_version <= commit.start_version => {
            Err("the commit timestamp is not greater than the start timestamp")
        }
        Request::ResolveLock(resolve) if (1..=resolve.start_version).contains(&resolve.commit_version) => {
            Err("the commit timestamp is not greater than the start timestamp")
        }
        Request::ResolveLock(resolve) if !resolve.txn_infos.is_empty() => Err("`txn_infos` is not supported"),
        _ => Ok(()),
    }
}

impl Records {
    /// Returns the write records, each with the timestamp at which it is stored and its start timestamp.
    pub fn writes(&self) -> impl Iterator<Item = (u64, u64, &End)> {
        self.ends.iter().map(|(start_ts, end)| match end {
            End::Committed(commit_ts, _) => (*commit_ts, *start_ts, end),
            End::RolledBack => (*start_ts, *start_ts, end),
        })
    }

    fn lock_of(&self, start_ts: u64) -> Option<&Lock> {
        self.lock.as_ref().filter(|lock| lock.start_ts == start_ts)
    }

    fn read(&self, key: &Bytes, ts: u64) -> Result<Option<Bytes>, Box<KeyError>> {
        if let Some(lock) = self.lock.as_ref().filter(|lock| lock.start_ts <= ts) {
            return Err(locked_error(key, lock).into());
        }
        // Commits of one key do not overlap, so their start and commit timestamps have the same order.
        let visible = self.ends.range(..=ts).rev().find_map(|(_, end)| match end {
            End::Committed(commit_ts, value) if *commit_ts <= ts => Some(value.clone()),
            _ => None,
        });
        Ok(visible.flatten())
    }
}

fn lock_info(key: &Bytes, lock: &Lock) -> LockInfo {
    LockInfo {
        primary_lock: lock.primary.clone(),
        lock_version: lock.start_ts,
        key: key.clone(),
        lock_ttl: lock.ttl_ms,
        lock_type: if lock.value.is_some() { Op::Put } else { Op::Del }.into(),
        txn_size: 0,
    }
}

fn locked_error(key: &Bytes, lock: &Lock) -> KeyError {
    KeyError { locked: Some(lock_info(key, lock)), ..KeyError::default() }
}

impl Store {
    /// Executes a valid `request` in the region whose keys satisfy `in_region`. Returns the response and the
    /// changes.
    pub fn execute(
        &mut self,
        request: &Request,
        in_region: &dyn Fn(&[u8]) -> bool,
    ) -> (Response, Vec<Change>) {
        keys_of(request).into_iter().for_each(|key| _ = self.keys.entry(key).or_default());
        let response = match request {
            Request::Get(request) => Response::Get(self.get(request)),
            Request::Scan(request) => Response::Scan(self.scan(request, in_region)),
            Request::Prewrite(request) => Response::Prewrite(self.prewrite(request)),
            Request::Commit(request) => Response::Commit(self.commit(request)),
            Request::BatchRollback(request) => Response::BatchRollback(self.roll_back(request)),
            Request::CheckTxnStatus(request) => Response::CheckTxnStatus(self.check_status(request)),
            Request::ResolveLock(request) => Response::ResolveLock(self.resolve(request, in_region)),
        };
        (response, std::mem::take(&mut self.changes))
    }

    fn get(&self, request: &GetRequest) -> GetResponse {
        match self.keys[&request.key].read(&request.key, request.version) {
            Ok(value) => GetResponse {
                not_found: value.is_none(),
                value: value.unwrap_or_default(),
                ..Default::default()
            },
            Err(error) => GetResponse { error: Some(*error), ..Default::default() },
        }
    }

    fn scan(&self, request: &ScanRequest, in_region: &dyn Fn(&[u8]) -> bool) -> ScanResponse {
        let in_range = |key: &Bytes| in_region(key) && (request.end_key.is_empty() || *key < request.end_key);
        let keys = self.keys.range(request.start_key.clone()..).filter(|(key, _)| in_range(key));
        let pairs = keys.filter_map(|(key, records)| match records.read(key, request.version) {
            Ok(value) => Some(KvPair { key: key.clone(), value: value?, error: None }),
            Err(error) => Some(KvPair { key: key.clone(), value: Bytes::new(), error: Some(error) }),
        });
        ScanResponse { pairs: pairs.take(request.limit as usize).collect(), ..Default::default() }
    }

    fn prewrite(&mut self, request: &PrewriteRequest) -> PrewriteResponse {
        let (start_ts, primary) = (request.start_version, &request.primary_lock);
        let obstacle = |Mutation { key, .. }: &Mutation| {
            if let Some(lock) = &self.keys[key].lock {
                return (lock.start_ts != start_ts).then(|| locked_error(key, lock));
            }
            let newest = self.keys[key].writes().map(|(ts, start_ts, _)| (ts, start_ts)).max();
            let (conflict_commit_ts, conflict_ts) = newest.filter(|(ts, _)| *ts >= start_ts)?;
            let (key, primary) = (key.clone(), primary.clone());
            let conflict = WriteConflict { start_ts, conflict_ts, key, primary, conflict_commit_ts };
            Some(KeyError { conflict: Some(conflict), ..KeyError::default() })
        };
        let errors: Vec<KeyError> = request.mutations.iter().filter_map(obstacle).collect();
        for mutation in request.mutations.iter().filter(|_| errors.is_empty()) {
            let records = self.keys.entry(mutation.key.clone()).or_default();
            if records.lock.is_none() {
                let value = (mutation.op() == Op::Put).then(|| mutation.value.clone());
                let lock = Lock { start_ts, primary: primary.clone(), ttl_ms: request.lock_ttl, value };
                records.lock = Some(lock.clone());
                self.changes.push(Change::Locked(mutation.key.clone(), lock));
            }
        }
        PrewriteResponse { errors, region_error: None }
    }

    fn commit(&mut self, request: &CommitRequest) -> CommitResponse {
        let start_ts = request.start_version;
        let is_lost =
            |key: &Bytes| self.keys[key].lock_of(start_ts).is_none() && !self.is_committed(key, start_ts);
        if request.keys.iter().any(is_lost) {
            let error = KeyError { retryable: "TxnLockNotFound".to_owned(), ..KeyError::default() };
            return CommitResponse { error: Some(error), region_error: None };
        }
        request.keys.iter().for_each(|key| self.resolve_lock(key, start_ts, request.commit_version));
        CommitResponse::default()
    }

    fn roll_back(&mut self, request: &BatchRollbackRequest) -> BatchRollbackResponse {
        if request.keys.iter().any(|key| self.is_committed(key, request.start_version)) {
            let error = KeyError { abort: "the transaction is committed".to_owned(), ..KeyError::default() };
            return BatchRollbackResponse { error: Some(error), region_error: None };
        }
        request.keys.iter().for_each(|key| self.record_end(key, request.start_version, End::RolledBack));
        BatchRollbackResponse::default()
    }

    fn check_status(&mut self, request: &CheckTxnStatusRequest) -> CheckTxnStatusResponse {
        let (key, start_ts) = (&request.primary_key, request.lock_ts);
        let mut response = CheckTxnStatusResponse::default();
        match (self.keys[key].lock_of(start_ts), self.keys[key].ends.get(&start_ts)) {
            (Some(lock), _) if physical_ms(request.current_ts) < lock.expiry_ms() => {
                (response.lock_ttl, response.lock_info) = (lock.ttl_ms, Some(lock_info(key, lock)));
            }
            (Some(_), _) => response.set_action(Action::TtlExpireRollback),
            (None, Some(End::Committed(commit_ts, _))) => response.commit_version = *commit_ts,
            (None, Some(End::RolledBack)) => {}
            (None, None) if request.rollback_if_not_exist => {
                response.set_action(Action::LockNotExistRollback)
            }
            (None, None) => {
                let txn_not_found = Some(TxnNotFound { start_ts, primary_key: key.clone() });
                response.error = Some(KeyError { txn_not_found, ..KeyError::default() });
            }
        }
        if response.action() != Action::NoAction {
            self.record_end(key, start_ts, End::RolledBack);
        }
        response
    }

    fn resolve(
        &mut self,
        request: &ResolveLockRequest,
        in_region: &dyn Fn(&[u8]) -> bool,
    ) -> ResolveLockResponse {
        let keys = match request.keys.is_empty() {
            true => self.keys.keys().filter(|key| in_region(key)).cloned().collect(),
            false => request.keys.clone(),
        };
        keys.iter().for_each(|key| self.resolve_lock(key, request.start_version, request.commit_version));
        ResolveLockResponse::default()
    }

    fn is_committed(&self, key: &Bytes, start_ts: u64) -> bool {
        matches!(self.keys[key].ends.get(&start_ts), Some(End::Committed(..)))
    }

    /// Commits the transaction's lock on `key`, or rolls it back if `commit_ts` is 0. Does nothing if the
    /// transaction has no lock there.
    fn resolve_lock(&mut self, key: &Bytes, start_ts: u64, commit_ts: u64) {
        if let Some(lock) = self.keys[key].lock_of(start_ts) {
            let end =
                if commit_ts == 0 { End::RolledBack } else { End::Committed(commit_ts, lock.value.clone()) };
            self.record_end(key, start_ts, end);
        }
    }

    fn record_end(&mut self, key: &Bytes, start_ts: u64, end: End) {
        let records = self.keys.entry(key.clone()).or_default();
        records.lock.take_if(|lock| lock.start_ts == start_ts);
        if records.ends.insert(start_ts, end.clone()).is_none() {
            self.changes.push(Change::Ended(key.clone(), start_ts, end));
        }
    }
}
