//! Storage wrappers that run the callbacks of reads and writes on the Tokio runtime's threads. Otherwise the
//! callbacks would run on the raftstore's threads, where a long scan would delay other regions.

use std::sync::Arc;
use std::time::Instant;

use kv::storage::{Callback, KeyRange, Modify, Reader, Result, Storage};
use proto::kvrpcpb::Context;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// The maximum number of write callbacks that run in one batch.
const CALLBACK_BATCH_MAX: usize = 256;
/// The maximum number of long reads, such as scans, that run concurrently. Further long reads wait, and hold
/// no engine snapshot while they do.
pub(super) const LONG_READS_MAX: usize = 16;

type ReadyCallback = Box<dyn FnOnce() + Send>;

/// A storage whose read and write callbacks run on a Tokio runtime. The raftstore would call them on the
/// thread that applies the log, where a long scan would delay all regions of that thread.
pub struct OffThread {
    storage: Arc<dyn Storage>,
    runtime: Handle,
    callbacks: UnboundedSender<ReadyCallback>,
}

impl OffThread {
    /// Wraps `storage`, so that its callbacks run on the current runtime.
    pub fn new(storage: Arc<dyn Storage>) -> OffThread {
        let (callbacks, waiting) = unbounded_channel();
        tokio::spawn(run_callbacks(waiting));
        OffThread { storage, runtime: Handle::current(), callbacks }
    }
}

/// Runs the callbacks of completed writes as they arrive in `waiting`. The raftstore completes many writes at
/// a time, often from one connection. Running their callbacks in one task lets the responses be sent
/// together, without waking a thread for each.
async fn run_callbacks(mut waiting: UnboundedReceiver<ReadyCallback>) {
    let mut round = Vec::new();
    while waiting.recv_many(&mut round, CALLBACK_BATCH_MAX).await > 0 {
        round.drain(..).for_each(|callback| callback());
    }
}

impl Storage for OffThread {
    fn async_snapshot(&self, context: &Context, callback: Callback<Box<dyn Reader>>) {
        let runtime = self.runtime.clone();
        let forward = move |reader| {
            // A read that was served immediately is already on a runtime thread.
            if Handle::try_current().is_ok() {
                return callback(reader);
            }
            runtime.spawn(async move { callback(reader) });
        };
        self.storage.async_snapshot(context, Box::new(forward));
    }

    fn unconfirmed_snapshot(&self, context: &Context) -> Option<Box<dyn Reader>> {
        // The caller reads on its own thread, which must not be one of the raftstore.
        Handle::try_current().ok().and_then(|_| self.storage.unconfirmed_snapshot(context))
    }

    fn async_write(&self, context: &Context, guard_term: u64, modifies: Vec<Modify>, callback: Callback<()>) {
        let callbacks = self.callbacks.clone();
        let forward = move |result| {
            // An error means that the runtime has ended, and all connections with it.
            let _ = callbacks.send(Box::new(move || callback(result)));
        };
        self.storage.async_write(context, guard_term, modifies, Box::new(forward));
    }

    fn writable_range(&self, context: &Context) -> Result<KeyRange> {
        self.storage.writable_range(context)
    }
}

/// A storage for scans and other long reads, which it runs on blocking threads.
///
/// The runtime's worker threads also carry the connections of other stores. If a few scans occupied them all,
/// Raft messages would be delayed, and the store would start elections or lose leadership. A get reads only a
/// block or two and stays on its worker thread, because switching threads would cost more.
pub struct LongReads {
    storage: Arc<dyn Storage>,
    runtime: Handle,
    permits: Arc<Semaphore>,
    is_throttled: bool,
}

impl LongReads {
    /// Wraps `storage`, so that its reads run on the blocking threads of the current runtime.
    pub fn new(storage: Arc<dyn Storage>) -> LongReads {
        let permits = Arc::new(Semaphore::new(LONG_READS_MAX));
        LongReads { storage, runtime: Handle::current(), permits, is_throttled: true }
    }

    /// Returns this storage with write throttling turned off. Normally, the storage pauses after each write
    /// in order to slow down range deletions, which write many batches. For a request that writes only once,
    /// the pause would only add latency.
    pub fn without_throttling(self) -> LongReads {
        LongReads { is_throttled: false, ..self }
    }
}

impl Storage for LongReads {
    fn writable_range(&self, context: &Context) -> Result<KeyRange> {
        self.storage.writable_range(context)
    }

    fn async_snapshot(&self, context: &Context, callback: Callback<Box<dyn Reader>>) {
        let (storage, runtime, context) = (self.storage.clone(), self.runtime.clone(), *context);
        let permits = self.permits.clone();
        self.runtime.spawn(async move {
            let permit = permits.acquire_owned().await.expect("the semaphore is never closed");
            let read = move |reader| {
                runtime.spawn_blocking(move || {
                    callback(reader);
                    drop(permit);
                });
            };
            // Take the snapshot only after the permit, because an engine snapshot keeps old data on disk.
            storage.async_snapshot(&context, Box::new(read));
        });
    }

    /// Writes a batch. If throttling is on, this then waits for as long as the write took before it calls
    /// `callback`.
    ///
    /// The wait slows down range deletions, which write one batch after another. With it, a deletion uses the
    /// threads and the disk only half of the time. Without it, other clients' writes would fall behind until
    /// the deletion ends.
    fn async_write(&self, context: &Context, guard_term: u64, modifies: Vec<Modify>, callback: Callback<()>) {
        if !self.is_throttled {
            return self.storage.async_write(context, guard_term, modifies, callback);
        }
        let (runtime, started_at) = (self.runtime.clone(), Instant::now());
        let delayed_callback = move |result| {
            let elapsed = started_at.elapsed();
            runtime.spawn(async move {
                tokio::time::sleep(elapsed).await;
                callback(result);
            });
        };
        self.storage.async_write(context, guard_term, modifies, Box::new(delayed_callback));
    }
}

#[cfg(test)]
mod tests {
    use std::thread;
    use std::time::Duration;

    use tokio::sync::oneshot;

    use super::*;

    /// The duration of a simulated write.
    const WRITE: Duration = Duration::from_millis(30);

    struct SlowStorage;

    impl Storage for SlowStorage {
        fn writable_range(&self, _: &Context) -> Result<KeyRange> {
            Ok(KeyRange::default())
        }

        fn async_snapshot(&self, _: &Context, _: Callback<Box<dyn Reader>>) {}

        fn async_write(&self, _: &Context, _: u64, _: Vec<Modify>, callback: Callback<()>) {
            thread::spawn(move || {
                thread::sleep(WRITE);
                callback(Ok(()));
            });
        }
    }

    #[tokio::test]
    async fn throttled_write_delays_its_callback_by_its_own_duration() {
        let (sender, written) = oneshot::channel();
        let started_at = Instant::now();
        let callback = Box::new(move |result: Result<()>| sender.send(result).unwrap());
        LongReads::new(Arc::new(SlowStorage)).async_write(&Context::default(), 0, Vec::new(), callback);
        written.await.unwrap().unwrap();
        assert!(started_at.elapsed() >= WRITE * 2);
    }
}
