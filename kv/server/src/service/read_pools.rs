//! Chooses the threads on which a request runs, depending on how much it reads.

use std::sync::Arc;

use kv::service::KvService;
use kv::storage::Storage;
use proto::kvrpcpb::*;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::off_thread::{LONG_READS_MAX, LongReads, OffThread};
use super::views::View;

/// The maximum number of keys that a request may look up directly on a Tokio worker thread, which is about a
/// millisecond of work. A request with more keys runs on a blocking thread.
const FEW_KEYS: usize = 128;
/// The maximum number of keys in a batch get that runs directly on a Tokio worker thread. It is lower than
/// `FEW_KEYS`, the limit for other requests, because one `BatchCommands` message can hold many batch gets,
/// which then occupy the thread one after another.
const SMALL_BATCH_KEYS: usize = 32;
/// The maximum size in bytes of the response to a batch get that runs on a Tokio worker thread.
const SMALL_RESPONSE_BYTES: u64 = 256 << 10;

/// The execution paths for five classes of requests: lookups of few keys, small batch gets, lookups of many
/// keys, scans, and range deletions. A path determines the threads on which its requests run, and how many of
/// them may run at once.
#[derive(Clone)]
pub struct ReadPools {
    few: Way,
    trial: Way,
    many: Way,
    scans: Way,
    pieces: Way,
}

/// The execution path for one class of requests: a raw and a transactional service that run on the threads
/// for that class, and an optional concurrency limit.
#[derive(Clone)]
pub(super) struct Way {
    /// Serves raw requests.
    pub(super) kv: KvService,
    /// Serves the requests of transactions.
    pub(super) txn: KvService,
    /// Whether requests run here only as a first attempt, with a low limit on the size of the response. A
    /// request that exceeds the limit does not fail, but is repeated on the threads for scans.
    pub(super) is_trial: bool,
    places: Option<Arc<Semaphore>>,
}

impl ReadPools {
    /// Creates the services through which each class of request (such as small lookups or scans) reads
    /// `storage` on suitable threads. All of them are derived from the service `requests`, and share its
    /// latches and limits.
    pub fn new(requests: &KvService, storage: Arc<dyn Storage>) -> ReadPools {
        let places = Some(Arc::new(Semaphore::new(LONG_READS_MAX)));
        let way = |kv: &KvService, places| Way {
            kv: kv.clone(),
            txn: View::Transactional.of(kv),
            is_trial: false,
            places,
        };
        let long = requests.by_way_of(Arc::new(LongReads::new(storage.clone())));
        let answered_at_once = Arc::new(OffThread::new(storage));
        let many = requests.by_way_of(Arc::new(LongReads::new(answered_at_once).without_rest()));
        ReadPools {
            few: way(requests, None),
            trial: Way { is_trial: true, ..way(&requests.with_answer_bytes_max(SMALL_RESPONSE_BYTES), None) },
            many: way(&many, None),
            scans: way(&long, places),
            pieces: way(&long, None),
        }
    }

    /// Returns the execution path (`Way`) for small reads. They touch only a disk block or two, so this path
    /// runs them directly on the async runtime's worker threads.
    pub(super) fn few<R>(&self, _: &R) -> &Way {
        &self.few
    }

    /// Chooses the threads for a request that looks up a list of keys, and returns that execution path
    /// (`Way`). A short list is read on the async runtime's worker threads, and a long one on blocking
    /// threads.
    pub(super) fn by_keys<R: Keys>(&self, request: &R) -> &Way {
        if request.count() <= FEW_KEYS { &self.few } else { &self.many }
    }

    /// Returns the execution path on which to try a batch get first, or `None` if the request has too many
    /// keys for it.
    ///
    /// This path runs on the current thread, because switching to a blocking thread would cost more than a
    /// few lookups. It gives up if the response exceeds `SMALL_RESPONSE_BYTES`. The caller must then repeat
    /// the request on the path for scans.
    pub(super) fn trial<R: Keys>(&self, request: &R) -> Option<&Way> {
        (request.count() <= SMALL_BATCH_KEYS).then_some(&self.trial)
    }

    /// Returns the services for reads whose response may be large, such as scans. Only a limited number of
    /// them run at once, and one that is waiting for its turn is cancelled if its client disconnects.
    pub(super) fn scan<R>(&self, _: &R) -> &Way {
        &self.scans
    }

    /// Returns the execution path (`Way`) for range deletions. It runs them on blocking threads, because they
    /// read and write in batches, possibly for minutes.
    pub(super) fn pieces<R>(&self, _: &R) -> &Way {
        &self.pieces
    }
}

impl Way {
    /// Returns a copy of these services in which raw requests see only the records that `view` does not hide.
    pub(super) fn with_raw_view(&self, view: View) -> Way {
        Way { kv: view.of(&self.kv), ..self.clone() }
    }

    /// Waits for a semaphore permit if this class of requests has a concurrency limit. The caller holds the
    /// permit until the request has finished reading.
    pub(super) async fn enter(&self) -> Option<OwnedSemaphorePermit> {
        let places = self.places.clone()?;
        Some(places.acquire_owned().await.expect("the semaphore is never closed"))
    }
}

/// A request that looks up a list of keys. The length of the list determines the threads on which it runs.
pub(super) trait Keys {
    /// Returns the number of keys, or `usize::MAX` if it is not known in advance.
    fn count(&self) -> usize;
}

impl Keys for BatchGetRequest {
    fn count(&self) -> usize {
        self.keys.len()
    }
}

impl Keys for RawBatchGetRequest {
    fn count(&self) -> usize {
        self.keys.len()
    }
}

impl Keys for PrewriteRequest {
    fn count(&self) -> usize {
        self.mutations.len()
    }
}

impl Keys for PessimisticLockRequest {
    fn count(&self) -> usize {
        self.mutations.len()
    }
}

impl Keys for PessimisticRollbackRequest {
    fn count(&self) -> usize {
        // A request without keys scans the region for locks.
        if self.keys.is_empty() { usize::MAX } else { self.keys.len() }
    }
}

impl Keys for CommitRequest {
    fn count(&self) -> usize {
        self.keys.len()
    }
}

impl Keys for BatchRollbackRequest {
    fn count(&self) -> usize {
        self.keys.len()
    }
}

impl Keys for ResolveLockRequest {
    fn count(&self) -> usize {
        // A request without keys scans the region for locks.
        if self.keys.is_empty() { usize::MAX } else { self.keys.len() }
    }
}
