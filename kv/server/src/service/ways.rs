//! On which threads a request reads, by how much it reads.

use std::sync::Arc;

use kv::service::KvService;
use kv::storage::Storage;
use proto::kvrpcpb::{BatchRollbackRequest, CommitRequest, PrewriteRequest, ResolveLockRequest};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::off_thread::{LONG_READS_MAX, LongReads, OffThread};
use super::views::View;

/// Keys that are looked up on a thread that carries connections: a millisecond's work.
const FEW_KEYS: usize = 128;

/// The ways of requests to the data.
#[derive(Clone)]
pub struct Ways {
    few: Way,
    many: Way,
    scans: Way,
    pieces: Way,
}

/// One of them.
#[derive(Clone)]
pub(super) struct Way {
    /// Answers.
    pub(super) kv: KvService,
    /// Serves the requests of transactions.
    pub(super) txn: KvService,
    places: Option<Arc<Semaphore>>,
}

impl Ways {
    /// Ways to `storage`, with the latches and limits of `requests`.
    pub fn new(requests: &KvService, storage: Arc<dyn Storage>) -> Ways {
        let places = Some(Arc::new(Semaphore::new(LONG_READS_MAX)));
        let way = |kv: &KvService, places| Way { kv: kv.clone(), txn: View::Transactional.of(kv), places };
        let long = requests.by_way_of(Arc::new(LongReads::new(storage.clone())));
        let answered_at_once = Arc::new(OffThread::new(storage));
        let many = requests.by_way_of(Arc::new(LongReads::new(answered_at_once).without_rest()));
        Ways {
            few: way(requests, None),
            many: way(&many, None),
            scans: way(&long, places),
            pieces: way(&long, None),
        }
    }

    /// For requests that read a block or two.
    pub(super) fn few<R>(&self, _: &R) -> &Way {
        &self.few
    }

    /// For requests that look up as many keys as they name.
    pub(super) fn by_keys<R: Keys>(&self, request: &R) -> &Way {
        if request.count() <= FEW_KEYS { &self.few } else { &self.many }
    }

    /// For reads whose answer may be long. Those that wait for a place wait with the client, and go when he does.
    pub(super) fn scan<R>(&self, _: &R) -> &Way {
        &self.scans
    }

    /// For writes that read and write piece by piece, perhaps for minutes.
    pub(super) fn pieces<R>(&self, _: &R) -> &Way {
        &self.pieces
    }
}

impl Way {
    /// Returns this way with raw requests reading through `view`.
    pub(super) fn with_raw_view(&self, view: View) -> Way {
        Way { kv: view.of(&self.kv), ..self.clone() }
    }

    /// Waits until there is room for another request. What it returns is kept until that has read what it needs.
    pub(super) async fn enter(&self) -> Option<OwnedSemaphorePermit> {
        let places = self.places.clone()?;
        Some(places.acquire_owned().await.expect("nobody closes it"))
    }
}

/// A request that names keys.
pub(super) trait Keys {
    /// How many, or more than can be told.
    fn count(&self) -> usize;
}

impl Keys for PrewriteRequest {
    fn count(&self) -> usize {
        self.mutations.len()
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
        // Without keys, it looks for them.
        if self.keys.is_empty() { usize::MAX } else { self.keys.len() }
    }
}
