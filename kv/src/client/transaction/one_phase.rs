//! One-phase commit, for a transaction that fits into one request. [`crate::txn::one_phase`] describes the
//! server side.

use bytes::Bytes;
use proto::kvrpcpb::*;

use super::commit::check_no_younger_lock;
use crate::client::Transaction;
use crate::client::batch::PendingKeys;
use crate::client::call::PrewriteOrCommit;
use crate::client::error::{Error, Result};
use crate::client::link::{Link, RpcError, is_parallel};
use crate::client::locks::{check_response, send_until_unlocked};
use crate::client::retry::Backoff;
use crate::codec::encode_key;

impl<L: Link> Transaction<'_, L> {
    /// Tries to commit `keys`, which start with the primary key, in one phase. Returns the commit timestamp,
    /// or `None` if the transaction has not committed and must use two-phase commit.
    ///
    /// # Errors
    /// As [`Transaction::commit`].
    pub(super) async fn commit_in_one_phase(&mut self, keys: &[Bytes]) -> Result<Option<u64>> {
        let mut unknown_outcome = None;
        match self.send_one_phase(keys, &mut unknown_outcome).await {
            // The timestamp 0 means that the store has written locks, which also stop any delayed attempt.
            Ok(Some(commit_ts)) => Ok((commit_ts > 0).then_some(commit_ts)),
            // An attempt without a response may have committed, or may still do so.
            _ if let Some(reason) = unknown_outcome => {
                self.resolve_own_outcome(&keys[0], &reason).await.map(Some)
            }
            outcome => outcome,
        }
    }

    /// Sends a prewrite of `keys` that asks for one-phase commit, and retries until it succeeds. Returns:
    ///
    /// - `Some(commit_ts)` if the store has committed the transaction.
    /// - `Some(0)` if the store has only locked the keys, as an ordinary prewrite does.
    /// - `None` if the keys do not fit into one request, for example because their region was split between
    ///   two attempts.
    ///
    /// If an attempt got no response and may have been executed, sets `unknown_outcome` to the cause.
    async fn send_one_phase(
        &mut self,
        keys: &[Bytes],
        unknown_outcome: &mut Option<String>,
    ) -> Result<Option<u64>> {
        let mut backoff = Backoff::default();
        while self.next_prewrites(&mut PendingKeys::new(keys.to_vec())).await?[0].len() == keys.len() {
            let request = self.prewrite_request(&keys[0], keys, self.lock_ttl());
            let request = PrewriteOrCommit(PrewriteRequest { try_one_pc: true, ..request });
            let sent = self.link.send(&encode_key(&keys[0]), request).await;
            if let Err(RpcError { may_have_effect: true, why, .. }) = &sent {
                *unknown_outcome = Some(why.clone());
            }
            if let Some(response) = sent.as_ref().ok().filter(|_| is_parallel(&*self.link)) {
                check_no_younger_lock(&response.errors, self.start_ts)?;
            }
            let errors = |response: &mut FullPrewriteResponse| std::mem::take(&mut response.errors);
            match check_response(&mut *self.link, self.start_ts, sent, errors).await? {
                Ok(response) => return Ok(Some(response.one_pc_commit_ts)),
                Err(reason) => backoff.wait(&mut *self.link, reason).await?,
            }
        }
        Ok(None)
    }

    /// Determines the outcome of a commit that got no response. Returns the commit timestamp if the
    /// transaction has committed. Otherwise rolls it back on its `primary` key, so that a delayed request
    /// cannot commit it later. `reason` is the cause of the missing response.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the transaction is rolled back, or [`Error::Unknown`].
    pub(super) async fn resolve_own_outcome(&mut self, primary: &Bytes, reason: &str) -> Result<u64> {
        let (start_ts, unknown) = (self.start_ts, |error: Error| Error::Unknown(error.to_string()));
        let request = CheckTxnStatusRequest {
            primary_key: primary.clone(),
            lock_ts: start_ts,
            current_ts: u64::MAX,
            rollback_if_not_exist: true,
            ..CheckTxnStatusRequest::default()
        };
        let errors = |response: &mut CheckTxnStatusResponse| Vec::from_iter(response.error.take());
        let status = send_until_unlocked(&mut *self.link, start_ts, primary, request, errors).await;
        let commit_ts = status.map_err(unknown)?.commit_version;
        if commit_ts > 0 {
            return Ok(commit_ts);
        }
        // Garbage collection may have deleted the commit record, but only if the transaction is too old to
        // read.
        let request = GetRequest { key: primary.clone(), version: start_ts, ..GetRequest::default() };
        let errors = |response: &mut GetResponse| {
            Vec::from_iter(response.error.take_if(|error| error.locked.is_none()))
        };
        send_until_unlocked(&mut *self.link, start_ts, primary, request, errors).await.map_err(unknown)?;
        Err(Error::Conflict(format!(
            "the commit got no response ({reason}), so the transaction was rolled back"
        )))
    }
}
