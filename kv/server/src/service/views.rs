//! Views of the stored data that hide raw records from transactions, and transactional records from raw
//! requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use kv::engine::{Cf, Iter};
use kv::service::KvService;
use kv::storage::{Callback, KeyRange, Modify, Reader, Result, Storage};
use kv::txn::mvcc::Lock;
use proto::kvrpcpb::Context;

use super::bounds::LOCK_TTL_LIMIT_MS;
use crate::key_format::is_transactional_key;

/// The TTL, in milliseconds, that transactions see for a lock whose stored TTL is 24 hours or more. Without
/// this substitute, such a lock would block garbage collection for its whole TTL. The value equals the
/// default TTL of all clients.
const REPLACEMENT_TTL_MS: u64 = 3_000;

/// A filter on the stored records, which hides raw records from transactions or transactional records from
/// raw requests.
#[derive(Clone)]
pub(crate) enum View {
    /// The filter through which transactions read the stored data. It makes two changes:
    ///
    /// - It hides keys that the raw (non-transactional) API wrote to the column families `lock` and `write`.
    ///   Scans and garbage collection cannot decode such keys, and would fail.
    /// - It shortens excessive lock TTLs. Such a lock would otherwise block garbage collection forever.
    Transactional,
    /// The filter through which raw (non-transactional) requests read the stored data. Their scans skip the
    /// keys that transactions use. A scan that skips a key sets the shared flag to `true`, so that the caller
    /// can tell that data was hidden.
    Raw(Arc<AtomicBool>),
}

impl View {
    /// Returns a copy of `service` that reads the storage through the filter `self`, and so does not see the
    /// records that the filter hides.
    pub(crate) fn of(self, service: &KvService) -> KvService {
        service.with_storage(Arc::new(Filtered { inner: service.storage(), view: self }))
    }

    fn is_visible(&self, cf: Cf, key: &[u8]) -> bool {
        match self {
            View::Transactional => is_transactional_key(cf, key),
            View::Raw(has_hidden) if is_transactional_key(cf, key) => {
                has_hidden.store(true, Ordering::Relaxed);
                false
            }
            View::Raw(_) => true,
        }
    }

    fn value(&self, cf: Cf, stored: Bytes) -> Bytes {
        if matches!(self, View::Transactional)
            && cf == Cf::Lock
            && let Ok(lock) = Lock::decode(stored.clone())
            && lock.ttl_ms >= LOCK_TTL_LIMIT_MS
        {
            return Lock { ttl_ms: REPLACEMENT_TTL_MS, ..lock }.encode();
        }
        stored
    }
}

/// A storage or a reader whose records are filtered by a `View`, which hides either raw or transactional
/// records.
struct Filtered<T> {
    inner: T,
    view: View,
}

impl Storage for Filtered<Arc<dyn Storage>> {
    fn async_snapshot(&self, context: &Context, callback: Callback<Box<dyn Reader>>) {
        let view = self.view.clone();
        let apply = move |inner| -> Box<dyn Reader> { Box::new(Filtered { inner, view }) };
        self.inner.async_snapshot(context, Box::new(move |reader| callback(reader.map(apply))));
    }

    fn unconfirmed_snapshot(&self, context: &Context) -> Option<Box<dyn Reader>> {
        Some(Box::new(Filtered { inner: self.inner.unconfirmed_snapshot(context)?, view: self.view.clone() }))
    }

    fn async_write(&self, context: &Context, guard_term: u64, modifies: Vec<Modify>, callback: Callback<()>) {
        self.inner.async_write(context, guard_term, modifies, callback);
    }

    fn writable_range(&self, context: &Context) -> Result<KeyRange> {
        self.inner.writable_range(context)
    }
}

impl Reader for Filtered<Box<dyn Reader>> {
    fn get_cf(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.inner.get_cf(cf, key)?.map(|value| self.view.value(cf, value)))
    }

    fn scan_cf(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<Iter<'_>> {
        let view = &self.view;
        Ok(Box::new(self.inner.scan_cf(cf, start, end)?.filter_map(move |pair| match pair {
            Ok((key, value)) => view.is_visible(cf, &key).then(|| Ok((key, view.value(cf, value)))),
            Err(error) => Some(Err(error)),
        })))
    }

    fn term(&self) -> u64 {
        self.inner.term()
    }
}
