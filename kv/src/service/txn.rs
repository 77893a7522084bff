//! Transactional requests: validates them, acquires their latches, and builds their responses. The commands
//! themselves are in [`crate::txn::commands`].
//!
//! A read takes a snapshot, runs its command on it, and responds. A write takes these steps:
//!
//! 1. It acquires the latches of its keys.
//! 2. It takes a snapshot, and runs its command on it.
//! 3. It writes the command's changes. This fails if the Raft term has changed since the snapshot.
//! 4. It responds.
//!
//! In the diagram, the snapshot is called the reader:
//!
//! ```text
//!   a read     reader ──► command ──► response
//!   a write    latches of its keys ──► reader ──► command ──► write, in the Raft term of the reader ──► response
//! ```

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::kvrpcpb::*;

use super::bounded::copy_if_short;
use super::check::{check_txn_key, check_txn_scan_key};
use super::committing::TxnRead;
use super::delete_range::version_deletions;
use super::lock_batches::lock_batches;
use super::lock_hints::read_past_lock;
use super::message::{Request, Response, TxnResponse, into_response, into_txn_response};
use super::pieces::{BatchLimits, NextBatch, RangeTask};
use super::read_then_write::read_then_write;
use super::txn_requests::{TxnWrite, check_resolve, finished_txns};
use super::write;
use super::{KvService, LatchGuard, Projection, ResponseMeter, empty_response, is_still_awaited};
use crate::codec::encode_key;
use crate::engine::Cf;
use crate::storage::{Callback, Error, KeyRange, Modify, Reader, Result};
use crate::txn;
use crate::txn::last_change::{ValueReader, add_pointers};
use crate::txn::mvcc::{Direction, Lock, MvccReader, MvccTxn};
use crate::txn::{commands, pessimistic};

impl KvService {
    /// Reads the value of a key at the timestamp `version`.
    pub fn kv_get(&self, request: GetRequest, respond: Callback<GetResponse>) {
        let (ts, hints) = (request.version, self.lock_hints.clone());
        self.txn_read(ts, request, Projection::Pairs, respond, move |reader, meter, request| {
            check_txn_key(&request.key)?;
            let found = get_pair(reader, &request.key, ts);
            let found = found.and_then(|found| read_past_lock(hints.as_deref(), reader, ts, found));
            let Some((_, value)) = found.transpose()? else {
                return Ok(GetResponse { not_found: true, ..GetResponse::default() });
            };
            meter.count(&request.key, &value)?;
            Ok(GetResponse { value, ..GetResponse::default() })
        });
    }

    /// Reads several keys at the timestamp `version`. Keys without a value are omitted. A locked key is
    /// returned with its lock as the pair's error.
    pub fn kv_batch_get(&self, request: BatchGetRequest, respond: Callback<BatchGetResponse>) {
        if let Err(error) = self.limits.answer.check_keys(request.keys.len()) {
            return respond(Err(error));
        }
        let (ts, hints) = (request.version, self.lock_hints.clone());
        self.txn_read(ts, request, Projection::Pairs, respond, move |reader, meter, request| {
            request.keys.iter().try_for_each(|key| check_txn_key(key))?;
            let found = request.keys.iter().filter_map(|key| get_pair(reader, key, ts));
            let found = found.filter_map(|found| read_past_lock(hints.as_deref(), reader, ts, found));
            let pairs = collect_pairs(found, meter, Projection::Pairs)?;
            Ok(BatchGetResponse { pairs, ..BatchGetResponse::default() })
        });
    }

    /// Returns the first `limit` keys of a range that have a value at the timestamp `version`. A locked key
    /// is returned at its position, with its lock as the pair's error.
    ///
    /// | | from | to | order |
    /// |---|---|---|---|
    /// | forward | `start_key`, inclusive | `end_key`, exclusive | ascending |
    /// | `reverse` | `start_key`, exclusive | `end_key`, inclusive | descending |
    pub fn kv_scan(&self, request: ScanRequest, respond: Callback<ScanResponse>) {
        let projection = if request.key_only { Projection::Keys } else { Projection::Pairs };
        let (ts, hints) = (request.version, self.lock_hints.clone());
        self.txn_read(ts, request, projection, respond, move |reader, meter, request| {
            let (start, end) = (&request.start_key[..], &request.end_key[..]);
            check_txn_scan_key(start)?;
            check_txn_scan_key(end)?;
            let (range, direction) = if request.reverse {
                ((end, start), Direction::Backward)
            } else {
                ((start, end), Direction::Forward)
            };
            // A key behind a hinted lock may have no value, and must then not count towards the limit.
            let limit = request.limit as usize;
            let found = commands::scan(
                reader,
                range,
                direction,
                ts,
                if hints.is_some() { usize::MAX } else { limit },
            );
            let found = found.filter_map(|found| read_past_lock(hints.as_deref(), reader, ts, found));
            let pairs = collect_pairs(found.take(limit), meter, projection)?;
            Ok(ScanResponse { pairs, ..ScanResponse::default() })
        });
    }

    /// Returns up to `limit` locks in a key range whose transactions started at or before `max_version`. A
    /// limit of 0 means all locks.
    pub fn kv_scan_lock(&self, request: ScanLockRequest, respond: Callback<ScanLockResponse>) {
        self.txn_read(u64::MAX, request, Projection::Pairs, respond, |reader, meter, request| {
            let limit = if request.limit == 0 { usize::MAX } else { request.limit as usize };
            check_txn_scan_key(&request.start_key)?;
            check_txn_scan_key(&request.end_key)?;
            let mut locks = Vec::new();
            for found in commands::scan_lock(reader, &request.start_key, &request.end_key)? {
                let (key, lock) = found?;
                if lock.ts <= request.max_version {
                    meter.count_bytes(key.len() + lock.primary.len() + size_of::<LockInfo>())?;
                    locks.push(lock.info(&key));
                }
                if locks.len() == limit {
                    break;
                }
            }
            Ok(ScanLockResponse { locks, ..ScanLockResponse::default() })
        });
    }

    /// Runs the first phase of two-phase commit. See [`commands::prewrite`] and [`pessimistic::prewrite`].
    pub fn kv_prewrite(&self, request: PrewriteRequest, respond: Callback<PrewriteResponse>) {
        self.txn_write_with(request, prewrite, respond);
    }

    /// Runs the second phase of two-phase commit. See [`commands::commit`].
    pub fn kv_commit(&self, request: CommitRequest, respond: Callback<CommitResponse>) {
        self.txn_write(request, commit, respond);
    }

    /// Takes pessimistic locks on the request's keys. If another transaction holds a lock on one of them,
    /// reports that lock instead of waiting. See [`pessimistic::lock`].
    pub fn kv_pessimistic_lock(
        &self,
        request: PessimisticLockRequest,
        respond: Callback<PessimisticLockResponse>,
    ) {
        let meter = self.meter(Projection::Pairs);
        let lock = move |txn: &mut MvccTxn<'_>, request: &PessimisticLockRequest| {
            pessimistic::lock(txn, request, &|bytes| meter.count_bytes(bytes))
        };
        self.txn_write(request, lock, respond);
    }

    /// Releases pessimistic locks. See [`pessimistic::rollback`]. If the request lists no keys, releases
    /// those that its transaction holds in the region, in batches.
    pub fn kv_pessimistic_rollback(
        &self,
        request: PessimisticRollbackRequest,
        respond: Callback<PessimisticRollbackResponse>,
    ) {
        if !request.keys.is_empty() {
            return self.txn_write(request, pessimistic::rollback, respond);
        }
        let (context, checked) = (request.context(), request.check());
        let release = move |txn: &mut MvccTxn<'_>, key: Bytes, lock: &Lock| {
            if lock.ts == request.start_version {
                pessimistic::release(txn, &key, lock, request.for_update_ts);
            }
            Ok(())
        };
        self.in_batches(context, checked, |max| lock_batches(release, max), respond);
    }

    /// Deletes the values of all versions of the region's keys from `start_key` (inclusive) to `end_key`
    /// (exclusive), prewritten ones too. The deletion is not atomic, and running transactions may find a key gone.
    /// A transaction that has committed stays committed.
    pub fn kv_delete_range(&self, request: DeleteRangeRequest, respond: Callback<DeleteRangeResponse>) {
        let (context, start, end) = (request.context(), request.start_key, request.end_key);
        if request.notify_only || (!end.is_empty() && start >= end) {
            return respond(Ok(DeleteRangeResponse::default()));
        }
        let checked = check_txn_scan_key(&start).and(check_txn_scan_key(&end));
        let deletions = |max| version_deletions(KeyRange { start, end }, self.safe_point.get(), max);
        self.in_batches(context, checked, deletions, respond);
    }

    /// Rolls back a transaction on several keys. See [`commands::batch_rollback`].
    pub fn kv_batch_rollback(&self, request: BatchRollbackRequest, respond: Callback<BatchRollbackResponse>) {
        self.txn_write(request, commands::batch_rollback, respond);
    }

    /// Determines a transaction's status from its primary key. See [`commands::check_txn_status`] and
    /// [`pessimistic::check_txn_status`].
    pub fn kv_check_txn_status(
        &self,
        request: CheckTxnStatusRequest,
        respond: Callback<CheckTxnStatusResponse>,
    ) {
        self.txn_write(request, pessimistic::check_txn_status, respond);
    }

    /// Rolls back an expired transaction for an older client. See [`commands::cleanup`].
    pub fn kv_cleanup(&self, request: CleanupRequest, respond: Callback<CleanupResponse>) {
        self.txn_write(request, commands::cleanup, respond);
    }

    /// Extends the TTL of a primary lock. See [`commands::txn_heart_beat`].
    pub fn kv_txn_heart_beat(&self, request: TxnHeartBeatRequest, respond: Callback<TxnHeartBeatResponse>) {
        self.txn_write(request, commands::txn_heart_beat, respond);
    }

    /// Commits or rolls back the locks of finished transactions. See [`commands::resolve_lock`]. If the
    /// request lists no keys, resolves all locks that its transactions hold in the region, in batches.
    pub fn kv_resolve_lock(&self, request: ResolveLockRequest, respond: Callback<ResolveLockResponse>) {
        self.kv_resolve_settled_locks(request, BTreeSet::new(), respond);
    }

    /// Works like [`KvService::kv_resolve_lock`], but keeps the prewritten locks of the transactions `unsettled`, which
    /// may still commit.
    pub fn kv_resolve_settled_locks(
        &self,
        request: ResolveLockRequest,
        unsettled: BTreeSet<u64>,
        respond: Callback<ResolveLockResponse>,
    ) {
        if !request.keys.is_empty() {
            return self.txn_write(request, resolve_keys, respond);
        }
        let finished_txns: BTreeMap<u64, u64> = finished_txns(&request).into_iter().collect();
        let resolve = move |txn: &mut MvccTxn<'_>, key: Bytes, lock: &Lock| {
            finished_txns
                .get(&lock.ts)
                .filter(|_| lock.for_update_ts().is_some() || !unsettled.contains(&lock.ts))
                .map_or(Ok(()), |commit_ts| commands::resolve_lock(txn, &[key], *commit_ts))
        };
        self.in_batches(
            request.context(),
            check_resolve(&request),
            |max| lock_batches(resolve, max),
            respond,
        );
    }

    /// Serves a request that changes many keys of a region, in several write batches. No other transactional
    /// write runs in that region meanwhile.
    ///
    /// - `checked` is the result of validating the request. If it is an error, the client gets that error.
    /// - `batches` is called once, with the size limit of a batch. It creates the scan that produces the
    ///   batches.
    /// - `respond` receives the response.
    fn in_batches<A: Response>(
        &self,
        context: Context,
        checked: Result<()>,
        batches: impl FnOnce(BatchLimits) -> NextBatch,
        respond: Callback<A>,
    ) {
        let admitted = match checked.and_then(|()| write::admit_region(&*self.storage, &context)) {
            Ok(admitted) => admitted,
            Err(error) => return respond(into_response(Err(error))),
        };
        let (storage, request_state) = (self.storage.clone(), self.request_state.clone());
        let next_batch = batches(BatchLimits::within(self.limits.write_bytes_max));
        self.acquire_latches(admitted, respond, move |_, latches, respond| {
            let (latches, done, should_continue) =
                (Some(latches), empty_response(respond), is_still_awaited(request_state));
            RangeTask { storage, context, next_batch, latches, done, should_continue }.run();
        });
    }

    /// Serves a transactional read: calls `read` to compute the response from a snapshot, and passes it to
    /// `respond`. `projection` says whether the response includes values or only keys. Rejects the request if
    /// `ts`, the start timestamp of the reading transaction, is before the GC safe point.
    fn txn_read<Q: TxnRead, A: TxnResponse>(
        &self,
        ts: u64,
        request: Q,
        projection: Projection,
        respond: Callback<A>,
        read: impl FnOnce(MvccReader<'_>, &ResponseMeter, &Q) -> txn::Result<A> + Send + 'static,
    ) {
        let (meter, safe_point) = (self.meter(projection), self.safe_point.clone());
        let (context, blocking) = (request.context(), self.committing.blocking(&request, ts));
        self.after_one_phase_commits(&context, blocking, respond, move |service, respond| {
            service.read_snapshot(&context, respond, move |reader| {
                safe_point.check_read(ts)?;
                into_txn_response(read(MvccReader::new(&ValueReader(reader)), &meter, &request))
            });
        });
    }

    /// Runs `command` while holding the latches of the request's keys, and then writes the changes that
    /// `command` has collected in its `MvccTxn`.
    fn txn_write<Q: TxnWrite, A: TxnResponse>(
        &self,
        request: Q,
        command: impl FnOnce(&mut MvccTxn<'_>, &Q) -> txn::Result<A> + Send + 'static,
        respond: Callback<A>,
    ) {
        self.txn_write_with(request, |reader, request| run(reader, request, command), respond);
    }

    /// Serves the transactional write `request`, in these steps:
    ///
    /// 1. Acquires the latches of the request's keys.
    /// 2. Runs `command` on a snapshot. It returns the response and the changes to write.
    /// 3. Writes those changes.
    /// 4. Sends the response through the callback `respond`.
    fn txn_write_with<Q: TxnWrite, A: TxnResponse>(
        &self,
        request: Q,
        command: impl FnOnce(MvccReader<'_>, &Q) -> txn::Result<(A, Vec<Modify>)> + Send + 'static,
        respond: Callback<A>,
    ) {
        let (storage, safe_point) = (self.storage.clone(), self.safe_point.clone());
        self.with_latches(request, respond, move |request, latches, respond| {
            let context = request.context();
            let compute_write = move |reader: Box<dyn Reader>| {
                if Q::CREATES_LOCKS {
                    safe_point.check(request.start_ts())?;
                }
                let result = command(MvccReader::new(&*reader), &request);
                let may_be_collected = Q::ENDS_TRANSACTION && safe_point.check(request.start_ts()).is_err();
                result.or_else(|error| match error {
                    txn::Error::Key(_) if may_be_collected => Err(Error::Undetermined(
                        "the transaction is too old: its records may have been garbage collected".to_owned(),
                    )),
                    error => Ok((into_txn_response(Err(error))?, Vec::new())),
                })
            };
            read_then_write(storage, context, latches, compute_write, respond);
        });
    }

    /// Validates `request`, and calls `run` once the latches of its keys are acquired.
    pub(super) fn with_latches<Q: TxnWrite, A: Response>(
        &self,
        request: Q,
        respond: Callback<A>,
        run: impl FnOnce(Q, LatchGuard, Callback<A>) + Send + 'static,
    ) {
        let admitted = request.check().and_then(|()| {
            let keys: BTreeSet<Bytes> = request.keys().map(|key| encode_key(key).into()).collect();
            write::admit_keys(&*self.storage, &self.limits, &request.context(), keys, request.value_bytes())
        });
        match admitted {
            Ok(admitted) => self.acquire_latches(admitted, respond, move |_, latches, respond| {
                run(request, latches, respond)
            }),
            Err(error) => respond(into_response(Err(error))),
        }
    }
}

/// Reads `key` at `ts`, and returns the result in the form of a scan's item, or `None` if the key has no
/// value.
fn get_pair(reader: MvccReader<'_>, key: &Bytes, ts: u64) -> Option<txn::Result<(Bytes, Bytes)>> {
    Some(commands::get(reader, key, ts).transpose()?.map(|value| (key.clone(), value)))
}

/// Runs `command` on a snapshot, and returns its response and the changes to write.
fn run<Q: TxnWrite, A: TxnResponse>(
    reader: MvccReader<'_>,
    request: &Q,
    command: impl FnOnce(&mut MvccTxn<'_>, &Q) -> txn::Result<A>,
) -> txn::Result<(A, Vec<Modify>)> {
    let mut txn = MvccTxn::new(reader, request.start_ts());
    let response = command(&mut txn, request)?;
    let mut modifies = txn.into_modifies();
    add_pointers(reader, &mut modifies)?;
    Ok((response, modifies))
}

/// Runs the prewrite of an optimistic or a pessimistic transaction, and returns its response and changes.
pub(super) fn prewrite(
    reader: MvccReader<'_>,
    request: &PrewriteRequest,
) -> txn::Result<(PrewriteResponse, Vec<Modify>)> {
    if request.for_update_ts == 0 {
        optimistic_prewrite(reader, request)
    } else {
        run(reader, request, pessimistic::prewrite)
    }
}

/// Runs [`commands::prewrite`] for an optimistic transaction, and aborts if the transaction already holds a
/// pessimistic lock on one of the keys.
///
/// `commands::prewrite` treats any existing lock of the same transaction as a sign of a retried request, and
/// skips that key. With a pessimistic lock, the key's mutation would thus be silently lost.
fn optimistic_prewrite(
    reader: MvccReader<'_>,
    request: &PrewriteRequest,
) -> txn::Result<(PrewriteResponse, Vec<Modify>)> {
    let (response, modifies) = run(reader, request, commands::prewrite)?;
    let locks = modifies.iter().filter(|modify| matches!(modify, Modify::Put { cf: Cf::Lock, .. })).count();
    if response.errors.is_empty() && locks < request.mutations.len() {
        for key in request.keys() {
            if reader.get_lock(key)?.is_some_and(|lock| lock.for_update_ts().is_some()) {
                return Err(txn::Error::abort(format!(
                    "the transaction holds a pessimistic lock on key {}: set for_update_ts in its prewrite",
                    key.escape_ascii()
                )));
            }
        }
    }
    Ok((response, modifies))
}

/// Runs [`commands::commit`]. If the transaction's lock is missing, the error's text starts with
/// `TxnLockNotFound`, as in TiKV. Applications written for TiKV search the error text for that word to decide
/// whether to retry the transaction.
fn commit(txn: &mut MvccTxn<'_>, request: &CommitRequest) -> txn::Result<CommitResponse> {
    commands::commit(txn, request).map_err(|error| match error {
        txn::Error::Key(error) => {
            txn::Error::retry(format!("TxnLockNotFound: {}{}", error.retryable, error.abort))
        }
        error => error,
    })
}

/// Collects the key-value pairs in `found` for a response, without their values if `projection` is
/// `Projection::Keys`. Fails if they exceed the response size limits that `meter` enforces. A key error, such
/// as a lock, becomes a pair that carries the error.
fn collect_pairs(
    found: impl Iterator<Item = txn::Result<(Bytes, Bytes)>>,
    meter: &ResponseMeter,
    projection: Projection,
) -> Result<Vec<KvPair>> {
    let mut pairs = Vec::new();
    for pair in found {
        pairs.push(match pair {
            Ok((key, value)) => {
                meter.count(&key, &value)?;
                let value = if projection == Projection::Keys { Bytes::new() } else { copy_if_short(value) };
                KvPair { key, value, error: None }
            }
            Err(txn::Error::Key(error)) => {
                let (key, primary) = match &error.locked {
                    Some(lock) => (lock.key.clone(), lock.primary_lock.len()),
                    None => (Bytes::new(), 0),
                };
                // The response holds the key twice: in the pair and in the lock.
                meter.count_bytes(2 * key.len() + primary)?;
                KvPair { key, error: Some(error), ..KvPair::default() }
            }
            Err(txn::Error::Storage(error)) => return Err(error),
        });
    }
    Ok(pairs)
}

fn resolve_keys(txn: &mut MvccTxn<'_>, request: &ResolveLockRequest) -> txn::Result<ResolveLockResponse> {
    commands::resolve_lock(txn, &request.keys, request.commit_version)?;
    Ok(ResolveLockResponse::default())
}
