//! Divides work among threads.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::Result;

/// Calls `work` for each of `items` on `threads` threads, and returns the results in the order of the items.
///
/// # Errors
/// The error of the first item that failed. A thread stops at its first error, and the others continue.
pub fn map<T, R: Send>(
    items: impl Iterator<Item = T> + Send,
    threads: usize,
    work: impl Fn(T) -> Result<R> + Sync,
) -> Result<Vec<R>> {
    let (items, results) = (Mutex::new(items.enumerate()), Mutex::new(BTreeMap::new()));
    let run = || {
        for (n, item) in std::iter::from_fn(|| lock(&items).next()) {
            let result = work(item);
            let has_failed = result.is_err();
            lock(&results).insert(n, result);
            if has_failed {
                break;
            }
        }
    };
    std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(run))));
    results.into_inner().unwrap_or_else(PoisonError::into_inner).into_values().collect()
}

/// Locks `mutex`, even if a thread has panicked while it held the lock.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
