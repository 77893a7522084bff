//! Counts the writes that leave no old version behind: raw writes and range deletions. A backup compares the counts
//! at its start and its end, to find out whether its copy is from one moment.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;

use kv::service::KvService;
use kv::storage::{Callback, KeyRange, Modify, Reader, Result, Storage};
use proto::kvrpcpb::Context;
use rpc::controlpb::CountRawWritesResponse;

/// The counters of one run of a store.
pub(crate) struct RawWrites {
    run: u64,
    started: AtomicU64,
    finished: AtomicU64,
}

impl RawWrites {
    pub(super) fn new() -> Arc<RawWrites> {
        let run = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as u64;
        Arc::new(RawWrites { run, started: 0.into(), finished: 0.into() })
    }

    /// Returns a copy of `service` whose writes are counted.
    pub(super) fn count_in(self: &Arc<Self>, service: &KvService) -> KvService {
        service.with_storage(Arc::new(Counted { storage: service.storage(), writes: self.clone() }))
    }

    pub(crate) fn counts(&self) -> CountRawWritesResponse {
        let (finished, started) = (self.finished.load(Ordering::SeqCst), self.started.load(Ordering::SeqCst));
        CountRawWritesResponse { run: self.run, started, finished }
    }
}

struct Counted {
    storage: Arc<dyn Storage>,
    writes: Arc<RawWrites>,
}

impl Storage for Counted {
    fn async_snapshot(&self, context: &Context, callback: Callback<Box<dyn Reader>>) {
        self.storage.async_snapshot(context, callback);
    }

    fn unconfirmed_snapshot(&self, context: &Context) -> Option<Box<dyn Reader>> {
        self.storage.unconfirmed_snapshot(context)
    }

    fn async_write(&self, context: &Context, guard_term: u64, modifies: Vec<Modify>, callback: Callback<()>) {
        let writes = self.writes.clone();
        writes.started.fetch_add(1, Ordering::SeqCst);
        let count = move |result| {
            writes.finished.fetch_add(1, Ordering::SeqCst);
            callback(result);
        };
        self.storage.async_write(context, guard_term, modifies, Box::new(count));
    }

    fn writable_range(&self, context: &Context) -> Result<KeyRange> {
        self.storage.writable_range(context)
    }
}
