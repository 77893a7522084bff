//! Tests the client's region cache and retry decisions.

use kv::client::{CachePolicy, Failure, RegionCache, Retry, backoff};
use proto::metapb::{Peer, Region, RegionEpoch};

/// Returns the peer of region `id` on store `store`.
fn peer(id: u64, store: u64) -> Peer {
    Peer::voter(10 * id + store, store)
}

fn region(id: u64, start: &'static str, end: &'static str, version: u64) -> Region {
    let (region_epoch, peers) = (Some(RegionEpoch { conf_ver: 1, version }), vec![peer(id, 1), peer(id, 2)]);
    Region { id, start_key: start.into(), end_key: end.into(), region_epoch, peers }
}

/// Returns the id of the peer that gets a request for `key`.
fn target(cache: &RegionCache, key: &str) -> Option<u64> {
    cache.route(key.as_bytes(), 0).map(|route| route.peer.id)
}

#[test]
fn request_failures_update_the_region_cache() {
    let split = Failure::RegionChanged(vec![region(2, "", "m", 2), region(1, "m", "", 2)]);
    for (failure, expected) in [
        (Failure::NotLeader(peer(1, 1)), [Some(11), Some(11)]),
        (Failure::NotLeader(peer(1, 3)), [None, None]),
        (Failure::Unknown(String::new()), [None, None]),
        (split, [Some(22), Some(12)]),
    ] {
        let mut cache = RegionCache::default();
        cache.insert(region(1, "", "", 1), Some(peer(1, 2)));
        cache.on_failure(&cache.route(b"a", 0).unwrap(), &failure);
        assert_eq!(["a", "m"].map(|key| target(&cache, key)), expected, "{failure:?}");
    }
}

#[test]
fn cache_policy_decides_whether_a_region_without_a_leader_is_routed() {
    for (policy, peer_without_leader, peer_after_old_epoch) in
        [(CachePolicy::AskScheduler, None, 11), (CachePolicy::ProbePeers, Some(22), 22)]
    {
        let mut cache = RegionCache::new(policy);
        cache.insert(region(2, "g", "m", 2), None);
        assert_eq!(cache.route(b"g", 1).map(|route| route.peer.id), peer_without_leader);
        cache.insert(region(2, "g", "m", 2), Some(peer(2, 2)));
        assert_eq!(["a", "g", "m"].map(|key| target(&cache, key)), [None, Some(22), None]);
        assert_eq!([b"g", b"m"].map(|key| cache.route_below(key, 0).is_some()), [false, true]);
        cache.insert(region(1, "", "", 1), Some(peer(1, 1)));
        assert_eq!(target(&cache, "g"), Some(peer_after_old_epoch));
    }
}

#[test]
fn a_write_with_an_unknown_outcome_is_repeated_only_if_that_is_allowed() {
    for (is_read, may_repeat, is_retried) in [(true, false, true), (false, false, false), (false, true, true)]
    {
        let mut retry = Retry::new(is_read, may_repeat);
        assert_eq!(retry.on_failure(&Failure::NoEffect(String::new()).into()), Some(backoff(0)));
        assert_eq!(retry.on_failure(&Failure::Unknown(String::new()).into()), is_retried.then(|| backoff(1)));
        assert_eq!(retry.on_failure(&Failure::Rejected(String::new()).into()), None);
        assert_eq!(retry.may_have_effect(), !is_read, "a rejection does not undo an earlier attempt");
    }
    assert_eq!([0, 1, 5, 6, u32::MAX].map(|retries| backoff(retries).as_millis()), [5, 10, 160, 200, 200]);
}
