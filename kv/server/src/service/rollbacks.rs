//! Keeps `KvResolveLock` from rolling back a part of a transaction that commits.
//!
//! A pessimistic lock may name a key that is [no longer its transaction's primary
//! key](kv::txn::pessimistic::check_txn_status). TiKV's Rust crate takes that key's status for the transaction's, and
//! asks for a rollback of all its locks in the region. A prewritten lock names the real primary key, so the store
//! settles the outcome there before it touches such a lock.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kv::client::Link;
use kv::codec::encode_key;
use kv::service::{KvService, finished_txns};
use proto::kvrpcpb::*;
use tonic::{Response, Status};

use super::Service;
use super::admission::{Access, HasAccess};
use super::execute::{execute, reject};
use crate::internal_client;
use crate::key_format::Rejection;

/// The number of locks that one step of the search for primary keys reads.
const LOCKS_PER_SCAN: usize = 256;

/// A request, and those of its transactions that had no prewritten lock in the region.
struct CheckedRequest(ResolveLockRequest, BTreeSet<u64>);

impl HasAccess for CheckedRequest {
    fn access(&self) -> Access<'_> {
        self.0.access()
    }
}

impl Service {
    /// Serves `KvResolveLock`.
    pub(super) async fn resolve_lock(
        &self,
        mut request: ResolveLockRequest,
    ) -> Result<Response<ResolveLockResponse>, Status> {
        let mut outcomes = BTreeMap::from_iter(finished_txns(&request));
        let is_rollback = |commit_ts: u64| commit_ts == 0 && request.keys.is_empty();
        let mut unsettled: BTreeSet<u64> = outcomes
            .iter()
            .filter(|(_, commit_ts)| is_rollback(**commit_ts))
            .map(|(start_ts, _)| *start_ts)
            .collect();
        let mut resume_key = Some(Bytes::new());
        while let Some((start_key, &max_version)) = resume_key.take().zip(unsettled.last()) {
            let (context, limit) = (request.context, LOCKS_PER_SCAN as u32);
            let scan = ScanLockRequest { context, max_version, start_key, limit, ..Default::default() };
            let scanned =
                execute(self, self.pools.scan(&scan), "KvScanLock", scan, KvService::kv_scan_lock).await?;
            let ScanLockResponse { region_error, error, locks } = scanned.into_inner();
            if region_error.is_some() || error.is_some() {
                return Ok(Response::new(ResolveLockResponse { region_error, error }));
            }
            resume_key = locks.get(LOCKS_PER_SCAN - 1).map(|last| last.key.clone());
            for lock in locks.into_iter().filter(|lock| lock.lock_type() != Op::PessimisticLock) {
                if unsettled.remove(&lock.lock_version) {
                    match self.settle(&lock).await {
                        Ok(commit_ts) => drop(outcomes.insert(lock.lock_version, commit_ts)),
                        Err(reason) => {
                            return reject(Rejection::Unavailable(format!(
                                "cannot check the primary key: {reason}"
                            )));
                        }
                    }
                    request.txn_infos =
                        outcomes.iter().map(|(&txn, &status)| TxnInfo { txn, status }).collect();
                }
            }
        }
        let pool = self.pools.by_key_count(&request);
        execute(self, pool, "KvResolveLock", CheckedRequest(request, unsettled), |kv, checked, respond| {
            kv.kv_resolve_settled_locks(checked.0, checked.1, respond)
        })
        .await
    }

    /// Rolls back the primary key of the prewritten `lock` unless it has committed. Returns its commit timestamp, or 0.
    async fn settle(&self, lock: &LockInfo) -> Result<u64, String> {
        let check = CheckTxnStatusRequest {
            primary_key: lock.primary_lock.clone(),
            lock_ts: lock.lock_version,
            current_ts: u64::MAX,
            rollback_if_not_exist: true,
            ..Default::default()
        };
        let response = match &self.control {
            Some(control) => {
                let mut client = internal_client::new(control.pd());
                client.send(&encode_key(&lock.primary_lock), check).await.map_err(|error| error.why)?
            }
            None => {
                let pool = self.pools.inline(&check);
                let checked =
                    execute(self, pool, "KvCheckTxnStatus", check, KvService::kv_check_txn_status).await;
                checked.map_err(|status| status.message().to_owned())?.into_inner()
            }
        };
        match response {
            CheckTxnStatusResponse {
                region_error: None,
                error: None,
                lock_info: None,
                commit_version,
                ..
            } => Ok(commit_version),
            undecided => Err(format!("{undecided:?}")),
        }
    }
}
