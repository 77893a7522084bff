//! Groups the keys of a transaction into batches, each of which goes to one region in one request.
//!
//! Batches are sent in *rounds*: up to [`Link::concurrency`] of them at once. The keys of a batch that has
//! failed are grouped again for the next round, because their region may have split.

use std::collections::VecDeque;

use bytes::Bytes;

use super::call::Call;
use super::error::Result;
use super::link::{Link, RpcError, is_parallel};
use super::retry::region_end;
use crate::codec::encode_key;

/// Maximum total length of the keys and values in one request, in bytes. The first pair is allowed regardless
/// of its length.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// Maximum number of keys in one request. A limit on the request's bytes alone is not enough, because the
/// store writes a lock and a write record for each key, which take more space than the key.
pub(super) const REQUEST_KEYS_MAX: usize = 4096;
/// The total length of keys and values, in bytes, after which no further batch is added to a round.
const ROUND_BYTES_MAX: usize = 2 * REQUEST_BYTES_MAX;
/// Maximum number of consecutive retries of the requests that release a finished transaction's locks.
const CLEANUP_RETRIES_MAX: u32 = 5;

/// The keys for which a request has yet to succeed.
pub(super) struct PendingKeys {
    keys: VecDeque<Bytes>,
    /// Maximum number of keys in one batch.
    pub batch_keys_max: usize,
}

impl PendingKeys {
    /// Creates the list. `keys` should be mostly sorted, because only consecutive keys share a batch.
    pub(super) fn new(keys: Vec<Bytes>) -> PendingKeys {
        PendingKeys { keys: keys.into(), batch_keys_max: REQUEST_KEYS_MAX }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Removes and returns the batches of the next round. `extra_bytes` is as in [`batch_len`].
    pub(super) async fn next_round(
        &mut self,
        link: &mut impl Link,
        extra_bytes: impl Fn(&Bytes) -> usize,
    ) -> Result<Vec<Vec<Bytes>>> {
        let (mut batches, mut bytes) = (Vec::new(), 0);
        while let Some(first) = self.keys.front() {
            let end = region_end(link, &encode_key(first)).await?;
            let count = batch_len(self.keys.make_contiguous(), &end, &extra_bytes).min(self.batch_keys_max);
            let batch: Vec<Bytes> = self.keys.drain(..count).collect();
            bytes += batch.iter().map(|key| key.len() + extra_bytes(key)).sum::<usize>();
            batches.push(batch);
            // Several full batches at once would only queue up in their region.
            if batches.len() >= link.concurrency() || bytes >= ROUND_BYTES_MAX || count == self.batch_keys_max
            {
                break;
            }
        }
        Ok(batches)
    }

    /// Puts the keys of `batches` back at the front of the list.
    pub(super) fn put_back(&mut self, batches: Vec<Vec<Bytes>>) {
        batches.into_iter().flatten().rev().for_each(|key| self.keys.push_front(key));
    }
}

/// Returns the argument of [`Link::send_all`] that sends one `request` for each of `batches`.
pub(super) fn requests_for<C>(batches: &[Vec<Bytes>], request: impl Fn(&[Bytes]) -> C) -> Vec<(Bytes, C)> {
    batches.iter().map(|batch| (encode_key(&batch[0]).into(), request(batch))).collect()
}

/// Sends a `request` that releases a finished transaction's locks for each batch of `keys`, best effort.
/// Other clients resolve the locks that remain.
pub(super) async fn release_locks<C: Call>(
    link: &mut impl Link,
    keys: Vec<Bytes>,
    request: impl Fn(Vec<Bytes>) -> C,
) {
    let (mut pending, mut retries) = (PendingKeys::new(keys), 0);
    while !pending.is_empty() {
        let Ok(batches) = pending.next_round(link, |_| 0).await else { return };
        let results = link.send_all(requests_for(&batches, |batch| request(batch.to_vec()))).await;
        if results.iter().any(std::result::Result::is_ok) {
            retries = 0;
        }
        // Retry after a routing error, but do not wait again for a store that has not responded.
        let is_misrouted = |rpc_error: &RpcError| !rpc_error.may_have_effect && !rpc_error.is_refused;
        let failed =
            batches.into_iter().zip(results).filter(|(_, result)| result.as_ref().is_err_and(is_misrouted));
        let failed: Vec<Vec<Bytes>> = failed.map(|(batch, _)| batch).collect();
        if !failed.is_empty()
            && is_parallel(link)
            && retries < CLEANUP_RETRIES_MAX
            && link.rest(retries).await
        {
            retries += 1;
            pending.put_back(failed);
        }
    }
}

/// Returns how many keys from the start of `keys` fit into one request. The result is at least 1.
///
/// The request goes to the region of `keys[0]`, and `end` is that region's end key. `extra_bytes` returns the
/// bytes that the request carries for a key, such as its value. Counting also stops at a key that sorts
/// before `keys[0]`, because that key may be in an earlier region.
pub(super) fn batch_len(keys: &[Bytes], end: &[u8], extra_bytes: impl Fn(&Bytes) -> usize) -> usize {
    let mut bytes = 0;
    let fits = |key: &&Bytes| {
        bytes += key.len() + extra_bytes(key);
        bytes <= REQUEST_BYTES_MAX && **key >= keys[0] && (end.is_empty() || encode_key(key)[..] < *end)
    };
    keys.iter().take(REQUEST_KEYS_MAX).take_while(fits).count().max(1)
}
