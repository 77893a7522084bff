//! Checks each request before it is executed: no restore may exclude its sender, the cluster must allow its kind (raw
//! or transactional), and its timestamps and TTLs must be within bounds.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kv::engine::Cf;
use kv::service::check::check_key;
use kv::storage::Error;
use proto::errorpb;
use proto::kvrpcpb::*;
use rpc::Caller;
use rpc::conditions::RESTORE_MARKER;

use super::bounds::{ClusterTime, check_ttl};
use crate::control::Control;
use crate::key_format::{KeyFormats, Rejection, conflicts_with_transactions};
use crate::restore_gate::RestoreGate;
use crate::stopping::Stopping;

/// How often a store fetches the scheduler's time and the cluster's key format, which says whether raw
/// requests, transactions or both are allowed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// The checks that a request must pass before it is executed.
pub(crate) struct Admission {
    pub(super) formats: KeyFormats,
    /// The estimate of the scheduler's time. It is `None` for a standalone store, which has no scheduler and
    /// whose clients choose their own timestamps.
    time: Option<ClusterTime>,
    restore_gate: Option<Arc<RestoreGate>>,
}

impl Admission {
    pub(crate) fn standalone(formats: KeyFormats) -> Admission {
        Admission { formats, time: None, restore_gate: None }
    }

    /// Creates the admission checks for a store in a cluster, which test requests against the cluster's key
    /// format (raw or transactional) and their timestamps against the scheduler's time. A background task
    /// fetches both from the scheduler periodically, until `stopping` fires.
    pub(crate) fn of_cluster(control: &Control, stopping: Stopping) -> Admission {
        let (formats, time) = (control.formats.clone(), ClusterTime::new(control.pd()));
        let restore_gate = Some(control.restore_gate.clone());
        let admission = Admission { formats: formats.clone(), time: Some(time.clone()), restore_gate };
        let refresh_loop = async move {
            loop {
                formats.refresh().await;
                // The estimate remains usable while the scheduler is down.
                let _ = time.refresh().await;
                tokio::time::sleep(REFRESH_INTERVAL).await;
            }
        };
        tokio::spawn(async move {
            tokio::select! {
                () = stopping.wait() => {}
                () = refresh_loop => {}
            }
        });
        admission
    }

    /// Checks whether the store may execute a request of `caller`. `access` describes what the request reads or writes.
    ///
    /// The request's timestamps and TTLs are validated first. Then comes the check that the cluster allows
    /// this kind of request (raw or transactional). The order matters: a first request can decide which kind
    /// the cluster allows, and an invalid request must not make that decision.
    pub(super) async fn admit(&self, caller: Caller, access: Access<'_>) -> Result<(), Rejection> {
        if let Some(gate) = self.restore_gate.as_ref().filter(|_| !matches!(access, Access::RestoreMarker)) {
            gate.admit(caller).await?;
        }
        match access {
            Access::Unchecked | Access::RestoreMarker => return Ok(()),
            Access::RawWrite(cf) => return self.formats.admit_raw_write(cf).await,
            Access::Read => return self.formats.admit_transactional_read().await,
            Access::Lock { start_ts, for_update_ts, ttl_ms } => {
                self.check_lock(start_ts, ttl_ms).await?;
                self.check_timestamp(for_update_ts).await?;
            }
            Access::Finish { start_ts, commit_ts } => self.check_timestamp(start_ts.max(commit_ts)).await?,
            Access::DeleteRange => {}
            Access::Resolve(request) => self.check_resolve(request).await?,
        }
        self.formats.admit_transactional_write().await
    }

    async fn check_timestamp(&self, ts: u64) -> Result<(), Rejection> {
        let Some(time) = &self.time else { return Ok(()) };
        time.check_timestamp(ts).await
    }

    async fn check_lock(&self, start_ts: u64, ttl_ms: u64) -> Result<(), Rejection> {
        check_ttl(ttl_ms)?;
        let Some(time) = &self.time else { return Ok(()) };
        time.check_timestamp(start_ts).await?;
        time.check_expiry(start_ts, ttl_ms).await
    }

    async fn check_resolve(&self, request: &ResolveLockRequest) -> Result<(), Rejection> {
        let (start_ts, commit_ts) = (request.start_version, request.commit_version);
        let txn_timestamps = request.txn_infos.iter().map(|info| info.txn.max(info.status));
        self.check_timestamp(txn_timestamps.fold(start_ts, u64::max)).await?;
        let checked = self.check_timestamp(commit_ts).await;
        if let (Err(Rejection::Invalid(_)), Some(time), Some(key)) =
            (&checked, &self.time, request.keys.first())
            && Box::pin(time.is_committed_at(key, start_ts, commit_ts)).await?
        {
            return Ok(());
        }
        checked
    }
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Error {
        match rejection {
            Rejection::Invalid(message) => Error::Invalid(message),
            // Every client knows that this region error means no effect, and retries after a backoff.
            Rejection::Unavailable(message) => {
                let busy = errorpb::ServerIsBusy { reason: message.clone(), ..Default::default() };
                errorpb::Error { message, server_is_busy: Some(busy), ..Default::default() }.into()
            }
        }
    }
}

/// What a request reads or stores, which determines the checks that it must pass before it is executed.
#[derive(Clone, Copy)]
pub(super) enum Access<'a> {
    /// A raw (non-transactional) request that cannot overwrite any data of transactions, such as a read. It
    /// is allowed in every key format.
    Unchecked,
    /// A raw request for only the key [`RESTORE_MARKER`]. It is allowed during a restore too.
    RestoreMarker,
    /// A raw write whose keys could damage the data of transactions. The field is the column family that it
    /// writes to.
    RawWrite(Cf),
    /// A transactional read. Unlike a write, it may carry a timestamp from the future. Such a timestamp
    /// blocks later writes only if it is stored, and a read stores nothing.
    Read,
    /// A request that stores a lock with a TTL of `ttl_ms` for the transaction that began at `start_ts`.
    /// `for_update_ts` is the timestamp at which a pessimistic transaction locks the key, or 0.
    Lock { start_ts: u64, for_update_ts: u64, ttl_ms: u64 },
    /// A request that may release a transaction's locks and write its commit or rollback records. `commit_ts`
    /// is 0 unless the request commits the transaction.
    Finish { start_ts: u64, commit_ts: u64 },
    /// A `DeleteRange` request, which deletes the transactional data in a key range.
    DeleteRange,
    /// A `ResolveLock` request, which stores commit or rollback records for the locks of finished
    /// transactions.
    Resolve(&'a ResolveLockRequest),
}

impl Access<'_> {
    /// Returns the start timestamp of the transaction whose locks the request may release, if it names one.
    pub(super) fn releasing_txn(self) -> Option<u64> {
        match self {
            Access::Finish { start_ts, .. } => Some(start_ts),
            Access::Resolve(request) => Some(request.start_version),
            _ => None,
        }
    }

    pub(super) fn is_transactional(self) -> bool {
        !matches!(self, Access::Unchecked | Access::RestoreMarker | Access::RawWrite(_))
    }
}

/// A request type that the store checks before execution. Its method `access` describes what the request
/// reads or writes. The store uses that description to choose which checks to run.
pub(super) trait HasAccess {
    fn access(&self) -> Access<'_>;
}

/// Classifies a raw write of `keys` to the column family `cf`. Returns `Access::RawWrite` if the write could
/// damage the data of transactions, and otherwise `Access::Unchecked`.
///
/// A write with an invalid column family or key is `Unchecked` too, because it will fail anyway. As a
/// `RawWrite`, it could make a new cluster decide to serve only raw requests and reject all transactions.
fn raw_write<'a>(cf: &str, mut keys: impl Iterator<Item = &'a Bytes> + Clone) -> Access<'static> {
    let conflicts = |cf: &Cf| keys.clone().any(|key| conflicts_with_transactions(*cf, key));
    match Cf::of_client(cf).filter(conflicts) {
        Some(cf) if keys.all(|key| check_key(key).is_ok()) => Access::RawWrite(cf),
        _ => Access::Unchecked,
    }
}

fn restore_marker(cf: &str, key: &[u8]) -> Option<Access<'static>> {
    (key == RESTORE_MARKER.as_bytes() && Cf::of_client(cf) == Some(Cf::Default))
        .then_some(Access::RestoreMarker)
}

macro_rules! accesses {
    ($($($name:ident)|+ => |$request:pat_param| $access:expr;)*) => {$($(
        impl HasAccess for $name {
            fn access(&self) -> Access<'_> {
                let $request = self;
                $access
            }
        }
    )+)*};
}

accesses! {
    RawGetRequest => |request| restore_marker(&request.cf, &request.key).unwrap_or(Access::Unchecked);
    RawBatchGetRequest | RawScanRequest | RawBatchScanRequest => |_| Access::Unchecked;
    RawPutRequest | RawDeleteRequest | RawCasRequest => |request| {
        restore_marker(&request.cf, &request.key)
            .unwrap_or_else(|| raw_write(&request.cf, [&request.key].into_iter()))
    };
    RawBatchPutRequest => |request| raw_write(&request.cf, request.pairs.iter().map(|pair| &pair.key));
    RawBatchDeleteRequest => |request| raw_write(&request.cf, request.keys.iter());
    // In `default`, `Service::delete_raw_range` skips the values of transactions.
    RawDeleteRangeRequest => |request| {
        Cf::of_client(&request.cf).filter(|cf| *cf != Cf::Default).map_or(Access::Unchecked, Access::RawWrite)
    };
    GetRequest | BatchGetRequest | ScanRequest | ScanLockRequest => |_| Access::Read;
    PrewriteRequest | PessimisticLockRequest => |request| Access::Lock {
        start_ts: request.start_version,
        for_update_ts: request.for_update_ts,
        ttl_ms: request.lock_ttl,
    };
    TxnHeartBeatRequest => |request| {
        Access::Lock { start_ts: request.start_version, for_update_ts: 0, ttl_ms: request.advise_lock_ttl }
    };
    CommitRequest => |request| {
        Access::Finish { start_ts: request.start_version, commit_ts: request.commit_version }
    };
    // Their other timestamps are only compared. Official clients send `u64::MAX` to force a rollback.
    BatchRollbackRequest | CleanupRequest | PessimisticRollbackRequest => |request| {
        Access::Finish { start_ts: request.start_version, commit_ts: 0 }
    };
    CheckTxnStatusRequest => |request| Access::Finish { start_ts: request.lock_ts, commit_ts: 0 };
    DeleteRangeRequest => |_| Access::DeleteRange;
    ResolveLockRequest => |request| Access::Resolve(request);
}
