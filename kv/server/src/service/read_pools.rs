//! Chooses the threads on which a request runs, depending on how much it reads.

use std::sync::Arc;

use kv::service::KvService;
use kv::storage::Storage;
use proto::kvrpcpb::*;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::off_thread::{LONG_READS_MAX, LongReads, OffThread};
use super::raw_writes::RawWrites;
use super::views::View;

/// The maximum number of keys that a request may look up directly on a Tokio worker thread, which is about a
/// millisecond of work. A request with more keys runs on a blocking thread.
const INLINE_KEYS_MAX: usize = 128;
/// The maximum number of keys in a batch get that runs directly on a Tokio worker thread. It is lower than
/// `INLINE_KEYS_MAX`, the limit for other requests, because one `BatchCommands` message can hold many batch
/// gets, which then occupy the thread one after another.
const SMALL_BATCH_KEYS: usize = 32;
/// The maximum response size, in bytes, of a batch get that runs directly on a Tokio worker thread. Reading
/// more would block the thread's other tasks for too long, so a larger batch get is repeated on a blocking
/// thread.
const SMALL_RESPONSE_BYTES: u64 = 256 << 10;

/// The execution paths for five classes of requests: lookups of few keys, small batch gets, lookups of many
/// keys, scans, and range deletions. A path determines the threads on which its requests run, and how many of
/// them may run at once.
#[derive(Clone)]
pub struct ReadPools {
    inline: Pool,
    small_batch_get: Pool,
    many_keys: Pool,
    scans: Pool,
    range_deletes: Pool,
    pub(crate) raw_writes: Arc<RawWrites>,
}

/// The request handlers for one class of requests, such as small lookups or scans. One handler serves raw
/// requests, and one serves transactions. Both run on the threads that suit the class. A `Pool` can also
/// limit how many of its requests run at once.
#[derive(Clone)]
pub(super) struct Pool {
    /// Serves raw requests.
    pub(super) kv: KvService,
    /// Serves the requests of transactions.
    pub(super) txn: KvService,
    /// Whether this `Pool` is the fast first attempt for batch gets, which allows only small responses. If a
    /// response turns out too large, the request does not fail. It is repeated on the blocking threads that
    /// serve long reads.
    pub(super) is_small_batch_get: bool,
    permits: Option<Arc<Semaphore>>,
}

impl ReadPools {
    /// Creates the request handlers for each class of requests, such as small lookups or scans. Each class
    /// reads `storage` on threads that suit it. The handlers are copies of `requests`, the store's main
    /// key-value service, so they all share its latches and limits.
    pub fn new(requests: &KvService, storage: Arc<dyn Storage>) -> ReadPools {
        let permits = Some(Arc::new(Semaphore::new(LONG_READS_MAX)));
        let raw_writes = RawWrites::new();
        let pool = |kv: &KvService, permits| Pool {
            kv: raw_writes.count_in(kv),
            txn: View::Transactional.of(kv),
            is_small_batch_get: false,
            permits,
        };
        let long_reads = requests.with_storage(Arc::new(LongReads::new(storage.clone())));
        let unthrottled = Arc::new(OffThread::new(storage));
        let many_keys = requests.with_storage(Arc::new(LongReads::new(unthrottled).without_throttling()));
        ReadPools {
            inline: pool(requests, None),
            small_batch_get: Pool {
                is_small_batch_get: true,
                ..pool(&requests.with_response_bytes_max(SMALL_RESPONSE_BYTES), None)
            },
            many_keys: pool(&many_keys, None),
            scans: pool(&long_reads, permits),
            range_deletes: Pool {
                txn: View::Transactional.of(&raw_writes.count_in(&long_reads)),
                ..pool(&long_reads, None)
            },
            raw_writes,
        }
    }

    /// Returns the request handlers for small reads. A small read touches only a disk block or two, so these
    /// handlers run it directly on a Tokio worker thread.
    pub(super) fn inline<R>(&self, _: &R) -> &Pool {
        &self.inline
    }

    /// Chooses the threads for a request that looks up a list of keys, and returns that execution path
    /// (`Pool`). A short list is read on the async runtime's worker threads, and a long one on blocking
    /// threads.
    pub(super) fn by_key_count<R: KeyCount>(&self, request: &R) -> &Pool {
        if request.count() <= INLINE_KEYS_MAX { &self.inline } else { &self.many_keys }
    }

    /// Returns the request handlers for a fast first attempt at a batch get, or `None` if the request has too
    /// many keys.
    ///
    /// These handlers read on the current thread, because switching to a blocking thread would cost more than
    /// a few lookups. They give up if the response exceeds `SMALL_RESPONSE_BYTES`. The caller must then
    /// repeat the request with the handlers that the method `scan` returns.
    pub(super) fn small_batch_get<R: KeyCount>(&self, request: &R) -> Option<&Pool> {
        (request.count() <= SMALL_BATCH_KEYS).then_some(&self.small_batch_get)
    }

    /// Returns the request handlers for reads whose response may be large, such as scans. Only a limited
    /// number of these reads run at once. A read that waits for its turn is cancelled if its client
    /// disconnects.
    pub(super) fn scan<R>(&self, _: &R) -> &Pool {
        &self.scans
    }

    /// Returns the request handlers for range deletions. They use blocking threads, because a range deletion
    /// reads and writes in batches, possibly for minutes.
    pub(super) fn delete_range<R>(&self, _: &R) -> &Pool {
        &self.range_deletes
    }
}

impl Pool {
    /// Returns a copy of these request handlers with a filter for raw requests. `view` is the filter: it
    /// hides some stored records, such as those of transactions.
    pub(super) fn with_raw_view(&self, view: View) -> Pool {
        Pool { kv: view.of(&self.kv), ..self.clone() }
    }

    /// Waits for a semaphore permit if this class of requests has a concurrency limit. The caller holds the
    /// permit until the request has finished reading.
    pub(super) async fn acquire_permit(&self) -> Option<OwnedSemaphorePermit> {
        let permits = self.permits.clone()?;
        Some(permits.acquire_owned().await.expect("the semaphore is never closed"))
    }
}

/// A request that looks up a list of keys, and can say how many. The store reads a few keys directly on a
/// Tokio worker thread, and many keys on a blocking thread, where they do not delay other requests.
pub(super) trait KeyCount {
    /// Returns the number of keys, or `usize::MAX` if it is not known in advance.
    fn count(&self) -> usize;
}

impl KeyCount for BatchGetRequest {
    fn count(&self) -> usize {
        self.keys.len()
    }
}

impl KeyCount for RawBatchGetRequest {
    fn count(&self) -> usize {
        self.keys.len()
    }
}

impl KeyCount for PrewriteRequest {
    fn count(&self) -> usize {
        self.mutations.len()
    }
}

impl KeyCount for PessimisticLockRequest {
    fn count(&self) -> usize {
        self.mutations.len()
    }
}

impl KeyCount for PessimisticRollbackRequest {
    fn count(&self) -> usize {
        // A request without keys scans the region for locks.
        if self.keys.is_empty() { usize::MAX } else { self.keys.len() }
    }
}

impl KeyCount for CommitRequest {
    fn count(&self) -> usize {
        self.keys.len()
    }
}

impl KeyCount for BatchRollbackRequest {
    fn count(&self) -> usize {
        self.keys.len()
    }
}

impl KeyCount for ResolveLockRequest {
    fn count(&self) -> usize {
        // A request without keys scans the region for locks.
        if self.keys.is_empty() { usize::MAX } else { self.keys.len() }
    }
}
