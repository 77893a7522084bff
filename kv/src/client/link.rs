//! The client's interface to the network, the timestamp oracle and the clock.

use std::future::Future;

use bytes::Bytes;

use super::Call;

/// A client's connection to a cluster. Its methods take encoded keys ([`crate::codec::encode_key`]), like
/// region boundaries.
pub trait Link: Send {
    /// Gets a timestamp from the scheduler. It is greater than every timestamp issued before.
    fn timestamp(&mut self) -> impl Future<Output = Result<u64, RpcError>> + Send;

    /// Returns the end key of the region that holds `key`, according to the client's region cache. An empty
    /// result means that the region has no upper bound. If this is called right after a request for `key` got
    /// a response, it describes the region that served that request.
    fn region_end(&mut self, key: &[u8]) -> impl Future<Output = Result<Bytes, RpcError>> + Send;

    /// Sends `call` to the leader of the region that holds `key`, and returns the response.
    fn send<C: Call>(
        &mut self,
        key: &[u8],
        call: C,
    ) -> impl Future<Output = Result<C::Answer, RpcError>> + Send;

    /// Sends each call as [`Link::send`] does, to the region that holds its key, and returns the results in
    /// the same order. A link whose [`Link::concurrency`] is above 1 sends them all at once.
    fn send_all<C: Call>(
        &mut self,
        calls: Vec<(Bytes, C)>,
    ) -> impl Future<Output = Vec<Result<C::Answer, RpcError>>> + Send {
        async move {
            let mut results = Vec::with_capacity(calls.len());
            for (key, call) in calls {
                results.push(self.send(&key, call).await);
            }
            results
        }
    }

    /// Returns the maximum number of calls for one [`Link::send_all`], which must be at least 1.
    ///
    /// With 1, a transaction visits its regions one after another, and takes none of the shortcuts that
    /// parallel requests call for. The course's graded simulations depend on that sequence of requests.
    fn concurrency(&self) -> usize {
        1
    }

    /// Returns the time on the client's monotonic clock, in milliseconds.
    fn now_ms(&self) -> u64;

    /// Backs off before the next attempt, for longer as `attempts` grows. Returns `false` if the caller
    /// should give up.
    fn rest(&mut self, attempts: u32) -> impl Future<Output = bool> + Send;

    /// Returns whether the client, when it finds several locks of another transaction, commits or rolls back
    /// all of them together instead of one by one. Only the course's graded simulations return `false`. They
    /// must keep sending the same requests, so that a seed produces the same run in every release.
    fn resolves_locks_together(&self) -> bool {
        true
    }

    /// Returns how long a store may wait for another transaction's lock before it responds to a request for a
    /// pessimistic lock, in milliseconds. 0 means the store's default. It must be shorter than the timeout of
    /// [`Link::send`], because only the response lets the client remove an expired lock.
    fn lock_wait_ms(&self) -> u32 {
        0
    }

    /// Returns whether transactions try one-phase commit by default.
    fn offers_one_phase_commit(&self) -> bool {
        false
    }
}

/// Returns whether `link` sends requests to several regions at once.
pub(super) fn is_parallel(link: &impl Link) -> bool {
    link.concurrency() > 1
}

/// The error for a request that failed or got no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RpcError {
    /// Whether the request may have taken effect, or may still do so. If `false`, it certainly has no effect.
    pub may_have_effect: bool,
    /// Whether the store rejected the request as invalid or too large, so that retrying it unchanged will not
    /// help.
    pub is_refused: bool,
    /// A human-readable description of the failure.
    pub why: String,
}
