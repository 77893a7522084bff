//! The steps of a one-phase commit ([`crate::txn::one_phase`]).
//!
//! A one-phase commit writes no locks, so nothing in the database tells a reader that it is in progress. A
//! reader whose timestamp is above the commit timestamp could then miss the commit in one read, and see it in
//! the next. The order of these steps prevents that:
//!
//! 1. Take the latches, and run the prewrite on a snapshot.
//! 2. List the keys as committing. A read of a listed key waits until step 5 ([`super::committing`]).
//! 3. Get the commit timestamp from the timestamp oracle.
//! 4. Write the commit records, in the Raft term of the snapshot.
//! 5. Remove the keys from the list, and release the latches.
//!
//! A read that arrived before step 2 got its timestamp before step 3. Its timestamp is therefore below the
//! commit timestamp, and it is correct that it does not see the commit. That also applies to every read that
//! an earlier leader has served. A later leader applies the log entry of step 4 before it serves reads,
//! unless that entry is never committed. So the list of keys does not have to survive a leader change, a
//! split or a restart.
//!
//! TiKV saves the round trip of step 3 by committing just above the highest timestamp at which the store has
//! served a read. Such a commit timestamp may equal the start timestamp of another transaction. The commit
//! record would then have the same key as that transaction's rollback record. Timestamps from the oracle are
//! unique, so the commands that students write in part 4 need not handle this collision.

use std::sync::Arc;

use proto::kvrpcpb::{FullPrewriteResponse, PrewriteRequest};

use super::message::{Request, into_response, into_txn_response};
use super::read_then_write::{Basis, with_snapshot};
use super::txn::prewrite;
use super::txn_requests::TxnWrite;
use super::{KvService, LatchGuard};
use crate::storage::{Callback, Modify, Reader, Result};
use crate::txn;
use crate::txn::mvcc::MvccReader;
use crate::txn::one_phase::{self, OwnLocks};

/// A store's source of commit timestamps.
pub trait TimestampOracle: Send + Sync {
    /// Passes `done` a timestamp that is greater than every timestamp issued before this call, or `None` if
    /// the scheduler does not respond. An implementation must call `done` soon, because the commit that needs
    /// the timestamp holds its latches while it waits.
    fn timestamp(&self, done: Box<dyn FnOnce(Option<u64>) + Send>);
}

/// The result of running a prewrite on a snapshot.
struct Prewritten {
    response: FullPrewriteResponse,
    /// The locks and values that the prewrite has computed. They are written as they are if the transaction
    /// falls back to two-phase commit.
    modifies: Vec<Modify>,
    /// Whether the transaction may commit in one phase: `None` if it must not, and otherwise the kind of
    /// locks that it already holds on the request's keys.
    may_commit: Option<OwnLocks>,
}

impl KvService {
    /// Returns this service, changed so that it commits in one phase with timestamps from `oracle`.
    pub fn with_oracle(self, oracle: Arc<dyn TimestampOracle>) -> KvService {
        KvService { oracle: Some(oracle), ..self }
    }

    /// Runs [`KvService::kv_prewrite`], but commits the transaction at once if the request sets `try_one_pc`.
    /// The response then has the commit timestamp. The store falls back to an ordinary prewrite if the oracle
    /// returns no timestamp, or one outside the request's bounds, such as `max_commit_ts`.
    ///
    /// A prewrite of a transaction that has already committed succeeds, and changes nothing.
    pub fn kv_prewrite_or_commit(&self, request: PrewriteRequest, respond: Callback<FullPrewriteResponse>) {
        let service = self.clone();
        self.with_latches(request, respond, move |request, latches, respond| {
            with_snapshot(service.storage.clone(), request.context(), move |snapshot| {
                let (reader, basis) = match snapshot {
                    Ok(snapshot) => snapshot,
                    Err(error) => return respond(into_response(Err(error))),
                };
                match service.run_prewrite(&*reader, &request) {
                    Ok(prewritten) => service.write_prewritten(request, prewritten, basis, latches, respond),
                    Err(error) => basis.finish(Err(error), latches, respond),
                }
            });
        });
    }

    fn run_prewrite(&self, snapshot: &dyn Reader, request: &PrewriteRequest) -> Result<Prewritten> {
        let reader = MvccReader::new(snapshot);
        let checked = self.safe_point.check(request.start_version).map_err(txn::Error::Storage);
        let (response, modifies) = match checked.and_then(|()| prewrite(reader, request)) {
            Ok((response, modifies)) => (response.into(), modifies),
            Err(error) => (into_response(into_txn_response(Err(error)))?, Vec::new()),
        };
        let mut prewritten = Prewritten { response, modifies, may_commit: None };
        if prewritten.response.errors.is_empty() {
            if request.try_one_pc && prewritten.response.region_error.is_none() {
                let own_locks = one_phase::own_locks(reader, request)?;
                prewritten.may_commit = (own_locks != OwnLocks::Prewritten).then_some(own_locks);
            }
        } else if let Some(commit_ts) = one_phase::committed_at(reader, request)? {
            // After a split, a client repeats the prewrite in several requests without `try_one_pc`. It then
            // expects no timestamp, and goes on to a commit, which finds nothing left to do.
            prewritten.response = committed_response(if request.try_one_pc { commit_ts } else { 0 });
        }
        Ok(prewritten)
    }

    fn write_prewritten(
        self,
        request: PrewriteRequest,
        prewritten: Prewritten,
        basis: Basis,
        latches: LatchGuard,
        respond: Callback<FullPrewriteResponse>,
    ) {
        let Prewritten { response, modifies, may_commit } = prewritten;
        let Some((oracle, own_locks)) = self.oracle.zip(may_commit) else {
            return basis.finish(Ok((response, modifies)), latches, respond);
        };
        let committing_keys = self.committing.list(request.keys(), request.start_version);
        oracle.timestamp(Box::new(move |commit_ts| {
            let outcome = match commit_ts.filter(|commit_ts| may_commit_at(&request, *commit_ts)) {
                Some(ts) => one_phase::commit(modifies, own_locks, ts)
                    .map(|records| (committed_response(ts), records)),
                None => Ok((response, modifies)),
            };
            basis.finish(outcome, (committing_keys, latches), respond);
        }));
    }
}

/// Returns whether the transaction of `request` may commit at `commit_ts`. That timestamp must be after the
/// request's start timestamp and `for_update_ts`, and at most its `max_commit_ts` if that is set.
fn may_commit_at(request: &PrewriteRequest, commit_ts: u64) -> bool {
    let is_too_late = request.max_commit_ts != 0 && commit_ts > request.max_commit_ts;
    commit_ts > request.start_version.max(request.for_update_ts) && !is_too_late
}

fn committed_response(one_pc_commit_ts: u64) -> FullPrewriteResponse {
    FullPrewriteResponse { one_pc_commit_ts, ..FullPrewriteResponse::default() }
}
