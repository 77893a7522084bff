//! Formats regions for the reports of simulations and of unit tests.

use bytes::Bytes;
use proto::metapb::{Peer, Region, RegionEpoch};

/// Formats a region's id, range, epoch and peers.
pub fn describe_region(region: &Region) -> String {
    let key = |key: &Bytes| String::from_utf8_lossy(key).into_owned();
    let RegionEpoch { conf_ver, version } = region.region_epoch.unwrap_or_default();
    let (start, end) = (key(&region.start_key), key(&region.end_key));
    format!(
        "region {} \"{start}\"..\"{end}\", conf_ver {conf_ver}, version {version}, peers {}",
        region.id,
        describe_members(region)
    )
}

/// Formats a region's members as `peer id@store id`, as in `[1002@1, 1005@3 (learner)]`.
pub fn describe_members(region: &Region) -> String {
    let member = |peer: &Peer| {
        format!("{}@{}{}", peer.id, peer.store_id, if peer.is_learner() { " (learner)" } else { "" })
    };
    let peers: Vec<String> = region.peers.iter().map(member).collect();
    format!("[{}]", peers.join(", "))
}
