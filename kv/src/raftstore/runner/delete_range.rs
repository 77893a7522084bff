//! Deletes a range of user data in small batches. The engines have no range deletion, and each batch must fit
//! into memory.

use std::ops::Bound;

use bytes::Bytes;

use crate::engine::{Cf, Engine, Result, WriteBatch};
use crate::raftstore::meta::region::end_bound;

/// Maximum number of keys that one batch deletes.
const KEYS_PER_BATCH: usize = 1024;

/// Deletes the keys from `start` (inclusive) to `end` (exclusive) in all data column families, in batches and
/// without an fsync. An empty `end` means no upper bound. Calls `should_continue` before each batch, and stops if it
/// returns `false`. Returns whether the whole range was deleted.
///
/// # Crash
///
/// A crash may leave the range partly deleted. A caller that needs it empty must repeat the deletion.
pub(super) fn delete_range(
    kvdb: &dyn Engine,
    start: &Bytes,
    end: &Bytes,
    should_continue: impl Fn() -> bool,
) -> Result<bool> {
    for cf in Cf::DATA {
        // Continue after the last deleted key. Otherwise each scan would skip over all earlier deletions
        // again.
        let mut lower = Bound::Included(start.clone());
        loop {
            if !should_continue() {
                return Ok(false);
            }
            let bounds = (lower.as_ref().map(|key| &key[..]), end_bound(end));
            let (batch, last) = next_batch(kvdb, cf, bounds)?;
            let Some(last) = last else { break };
            lower = Bound::Excluded(last);
            kvdb.write(batch)?;
        }
    }
    Ok(true)
}

/// Returns a write batch that deletes the first `KEYS_PER_BATCH` keys of `cf` between `lower` and `upper`.
/// Also returns the last key that it deletes, or `None` if the range is empty.
fn next_batch(
    kvdb: &dyn Engine,
    cf: Cf,
    (lower, upper): (Bound<&[u8]>, Bound<&[u8]>),
) -> Result<(WriteBatch, Option<Bytes>)> {
    let (mut batch, mut last) = (WriteBatch::new(), None);
    for pair in kvdb.range(cf, lower, upper)?.take(KEYS_PER_BATCH) {
        let (key, _) = pair?;
        batch.delete(cf, key.clone());
        last = Some(key);
    }
    Ok((batch, last))
}
