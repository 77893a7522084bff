//! Pessimistic locks, which a transaction takes before its commit. [`crate::txn::pessimistic`] describes the
//! server side.

use bytes::Bytes;
use proto::kvrpcpb::*;

use super::{HeldLock, Transaction};
use crate::client::error::{Error, Result};
use crate::client::link::Link;
use crate::client::locks::send_once;
use crate::client::retry::{Backoff, timestamp};
use crate::codec::encode_key;

impl<L: Link> Transaction<'_, L> {
    /// Locks `key` until the transaction ends, and returns its newest value, which may be newer than the
    /// transaction's snapshot. Waits while another transaction holds a lock on the key.
    ///
    /// A later write of the key causes no write conflict at the commit, provided that the lock's TTL has not
    /// expired by then. A write that may be based on the snapshot is still checked for conflicts: one that
    /// was buffered before the lock, or after a read that returned an older value than the lock did.
    ///
    /// # Errors
    /// After an error the key is not locked, and the transaction may go on or be rolled back.
    /// - [`Error::Conflict`] if waiting would be a deadlock, or if the transaction was rolled back.
    /// - [`Error::Timeout`] if the key stays locked or the cluster does not respond.
    /// - [`Error::Refused`] if the cluster rejects the request.
    pub async fn get_for_update(&mut self, key: &[u8]) -> Result<Option<Bytes>> {
        let key = Bytes::copy_from_slice(key);
        // Locking the key again would hide that its lock has expired, and that the value read is outdated.
        if let Some(lock) = self.locked.get_mut(&key) {
            let written = self.writes.get(&key);
            lock.needs_conflict_check &= written.is_some();
            return Ok(written.unwrap_or(&lock.value).clone());
        }
        let found = self.lock(&key).await;
        if found.is_err() {
            // An attempt without a response may have taken the lock.
            let request = PessimisticRollbackRequest {
                start_version: self.start_ts,
                for_update_ts: self.for_update_ts,
                keys: vec![key.clone()],
                ..PessimisticRollbackRequest::default()
            };
            let _ = self.link.send(&encode_key(&key), request).await;
        }
        let found = found?;
        self.primary.get_or_insert_with(|| key.clone());
        let needs_conflict_check = self.writes.contains_key(&key);
        self.locked.insert(key.clone(), HeldLock { value: found.clone(), needs_conflict_check });
        Ok(self.writes.get(&key).cloned().unwrap_or(found))
    }

    /// Returns the timestamp at which [`Transaction::get_for_update`] last read, or 0 if it was never called.
    pub fn for_update_ts(&self) -> u64 {
        self.for_update_ts
    }

    async fn lock(&mut self, key: &Bytes) -> Result<Option<Bytes>> {
        let mut backoff = Backoff::default();
        loop {
            self.for_update_ts = timestamp(&mut *self.link).await?;
            let request = PessimisticLockRequest {
                mutations: vec![KeyToLock { key: key.clone(), ..KeyToLock::default() }],
                primary_lock: self.primary.as_ref().unwrap_or(key).clone(),
                start_version: self.start_ts,
                lock_ttl: self.lock_ttl(),
                for_update_ts: self.for_update_ts,
                wait_timeout: self.link.lock_wait_ms().into(),
                return_values: true,
                ..PessimisticLockRequest::default()
            };
            // A write conflict stays in the response, because it only calls for a later timestamp.
            let errors = |response: &mut PessimisticLockResponse| {
                response.errors.extract_if(.., |error| error.conflict.is_none()).collect()
            };
            let reason = match send_once(&mut *self.link, self.start_ts, key, request, errors).await? {
                Ok(response) if !response.errors.is_empty() => {
                    "other transactions keep writing the key".to_owned().into()
                }
                Ok(response) => return value_of(response),
                Err(reason) => reason,
            };
            backoff.wait(&mut *self.link, reason).await?;
        }
    }
}

/// Extracts the key's value from the response to a pessimistic lock request for a single key.
fn value_of(mut response: PessimisticLockResponse) -> Result<Option<Bytes>> {
    match (response.values.pop(), response.not_founds.pop()) {
        (Some(value), Some(not_found)) => Ok((!not_found).then_some(value)),
        _ => Err(Error::Refused(
            "the store's response to a pessimistic lock request is incomplete: it has locked the key, but \
             has not returned the key's current value, which the request asked for"
                .to_owned(),
        )),
    }
}
