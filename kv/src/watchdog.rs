//! Finds the threads of this process that have stopped making progress, for example in an fsync that never
//! returns.
//!
//! A thread calls [`watch`] before work that should be short, and holds the guard until the work is done.
//! Pollers and workers do so for each batch, and the engine and the snapshot files for each operation. Guards
//! nest, and taking or dropping any of them counts as progress, so a long scan is not mistaken for a hang.
//!
//! The watched threads only increment a counter. Another thread samples the counters with a [`Watchdog`].

use std::cell::Cell;
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// The progress of one thread. It has a cache line to itself, because each read of the engine writes to it.
#[repr(align(128))]
struct Progress {
    thread_name: String,
    /// Twice the number of guards taken or dropped, plus 1 while the thread holds a guard.
    counter: AtomicU64,
}

/// The living threads that have called [`watch`], by a serial number.
static THREADS: Mutex<BTreeMap<u64, Arc<Progress>>> = Mutex::new(BTreeMap::new());

/// A thread's entry in [`THREADS`], which is removed when the thread exits.
struct Registration {
    serial: u64,
    progress: Arc<Progress>,
    guards: Cell<isize>,
}

thread_local! {
    static CURRENT: Registration = Registration::new();
}

impl Registration {
    fn new() -> Registration {
        static NEXT_SERIAL: AtomicU64 = AtomicU64::new(0);
        let serial = NEXT_SERIAL.fetch_add(1, Ordering::Relaxed);
        let thread_name = std::thread::current().name().unwrap_or("unnamed").to_owned();
        let progress = Arc::new(Progress { thread_name, counter: AtomicU64::new(0) });
        THREADS.lock().unwrap_or_else(PoisonError::into_inner).insert(serial, progress.clone());
        Registration { serial, progress, guards: Cell::new(0) }
    }

    /// Records that the current thread has taken (`change` is 1) or dropped (-1) a guard.
    fn record(change: isize) {
        // This fails only while the thread exits.
        _ = CURRENT.try_with(|current| {
            current.guards.set(current.guards.get() + change);
            let counter = &current.progress.counter;
            let steps = counter.load(Ordering::Relaxed) / 2 + 1;
            counter.store(steps * 2 + u64::from(current.guards.get() > 0), Ordering::Relaxed);
        });
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        THREADS.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.serial);
    }
}

/// Marks the thread that holds it as working. It cannot be sent to another thread.
#[must_use = "the thread is watched only until the guard is dropped"]
#[non_exhaustive]
pub struct WatchGuard(PhantomData<*const ()>);

/// Marks the current thread as working until the guard is dropped.
pub fn watch() -> WatchGuard {
    Registration::record(1);
    WatchGuard(PhantomData)
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        Registration::record(-1);
    }
}

/// An iterator that watches each step of the iterator in it.
pub(crate) struct Watched<I>(pub(crate) I);

impl<I: Iterator> Iterator for Watched<I> {
    type Item = I::Item;

    fn next(&mut self) -> Option<I::Item> {
        let _watched = watch();
        self.0.next()
    }
}

impl<I: DoubleEndedIterator> DoubleEndedIterator for Watched<I> {
    fn next_back(&mut self) -> Option<I::Item> {
        let _watched = watch();
        self.0.next_back()
    }
}

/// Samples the progress of all working threads.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Watchdog {
    /// For each thread that was working at the last sample: its counter, and the number of samples since the
    /// counter last changed.
    working: BTreeMap<u64, (u64, u32)>,
}

impl Watchdog {
    /// Takes a sample, and returns the names of the threads that have worked without progress for the last
    /// `samples` samples.
    ///
    /// Counting samples instead of time means that a pause of the whole process looks like one interval.
    pub fn stalled_threads(&mut self, samples: u32) -> Vec<String> {
        let (previous_sample, mut stalled) = (std::mem::take(&mut self.working), Vec::new());
        for (serial, progress) in THREADS.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            let counter = progress.counter.load(Ordering::Relaxed);
            if counter % 2 == 0 {
                continue;
            }
            let unchanged = previous_sample.get(serial).filter(|(old, _)| *old == counter);
            let age = unchanged.map_or(0, |(_, age)| age.saturating_add(1));
            self.working.insert(*serial, (counter, age));
            if age >= samples {
                stalled.push(progress.thread_name.clone());
            }
        }
        stalled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_busy_thread_without_progress_is_reported_as_stalled() {
        let (mut watchdog, name) = (Watchdog::default(), std::thread::current().name().unwrap().to_owned());
        let mut sample = |count| -> Vec<bool> {
            (0..count).map(|_| watchdog.stalled_threads(2).contains(&name)).collect()
        };
        drop(watch());
        assert_eq!(sample(3), [false; 3], "idle");
        let batch = watch();
        assert_eq!(sample(4), [false, false, true, true]);
        drop(watch());
        assert_eq!(sample(3), [false, false, true], "an operation of the batch has ended");
        drop(batch);
        assert_eq!(sample(3), [false; 3], "idle again");
    }
}
