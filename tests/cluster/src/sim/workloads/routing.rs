//! Routes simulated requests with the region cache and the retry logic of [`kv::client`].
//!
//! There are two policies. Simulations whose names start with `soak::shipped_` use the *shipped* policy,
//! which is that of the real gRPC client. All others use the *graded* policy. It must never change, because
//! the seeds of graded tests and regression tests would then produce different runs.
//!
//! | aspect | shipped policy | graded policy |
//! |---|---|---|
//! | [`CachePolicy`] | `AskScheduler` | `ProbePeers` |
//! | delay before a retry | [`kv::client::backoff`] | random |
//! | resolving several locks of one transaction | together | one by one |
//! | requests to several regions | at once | one after another |
//! | cached region after a busy error | evicted | kept |
//! | cached region after a timeout or an unknown outcome | evicted | kept, except after a raw read with an unknown outcome |
//! | regions listed in an epoch error | cached | cached by half of the clients |
//! | request whose log entry is too large | not retried | retried |
//! | request that gets a rare region error, such as a full disk | known to have had no effect | may have taken effect |

use kv::client::{CachePolicy, Failure, RegionCache, Route};
use proto::errorpb;
use verdict::Plan;

use crate::sim::world::reply::Reply;

/// One client's region cache and retry policy.
#[derive(Default)]
pub struct Routing {
    /// The regions that the client knows.
    pub cache: RegionCache,
    /// Whether the client retries as the real gRPC client does. If not, it uses the retry policy of graded
    /// tests, which never changes so that their seeds keep producing the same runs.
    pub uses_real_policy: bool,
    caches_epoch_errors: bool,
}

impl Routing {
    /// Returns an empty region cache and the retry policy for the client at index `client_index`.
    pub fn new(plan: &Plan, client_index: u64) -> Routing {
        let uses_real_policy = plan.test.starts_with("soak::shipped_");
        let cache =
            if uses_real_policy { RegionCache::default() } else { RegionCache::new(CachePolicy::ProbePeers) };
        Routing {
            cache,
            uses_real_policy,
            caches_epoch_errors: uses_real_policy || client_index.is_multiple_of(2),
        }
    }

    /// Classifies the error `reply` that a request got from store `store_id`, so that the caller can decide
    /// whether to retry. If the request was routed through the region cache (`route`), also updates the
    /// cache.
    pub fn on_failure(
        &mut self,
        route: Option<&Route>,
        store_id: u64,
        reply: Reply,
        is_read: bool,
    ) -> Failure {
        let is_busy = matches!(&reply, Reply::RegionError(error) if error.server_is_busy.is_some());
        let failure = match reply {
            Reply::RegionError(error) if !self.uses_real_policy && is_rare_region_error(&error) => {
                Failure::Unknown(error.message)
            }
            Reply::RegionError(error) => match Failure::of_region_error(*error, store_id) {
                Failure::Rejected(reason) if !self.uses_real_policy => Failure::NoEffect(reason),
                Failure::RegionChanged(_) if !self.caches_epoch_errors => Failure::RegionChanged(Vec::new()),
                failure => failure,
            },
            Reply::Unreachable => Failure::NoEffect("the store is down".to_owned()),
            Reply::Open(reason) => Failure::Unknown(reason),
            Reply::Broken | Reply::Answer(_) => Failure::Unknown("the connection broke".to_owned()),
        };
        let keeps_region =
            !self.uses_real_policy && (is_busy || (matches!(failure, Failure::Unknown(_)) && !is_read));
        if let Some(route) = route.filter(|_| !keeps_region) {
            self.cache.on_failure(route, &failure);
        }
        failure
    }

    /// Updates the cache after an attempt on `route` has timed out.
    pub fn on_timeout(&mut self, route: &Route) {
        self.on_failure(Some(route), route.peer.store_id, Reply::Broken, false);
    }
}

/// Returns whether `error` is none of the eight common kinds of region error, such as `NotLeader` and
/// `EpochNotMatch`, for which the simulated clients of graded tests have special handling. A full disk is an
/// example of such a rare error.
fn is_rare_region_error(error: &errorpb::Error) -> bool {
    error.not_leader.is_none()
        && error.region_not_found.is_none()
        && error.key_not_in_region.is_none()
        && error.epoch_not_match.is_none()
        && error.store_not_match.is_none()
        && error.server_is_busy.is_none()
        && error.stale_command.is_none()
        && error.raft_entry_too_large.is_none()
}
