//! Helpers for region metadata: checks of key ranges and epochs, peer lookup, and tombstones.

use std::ops::Bound;

use proto::eraftpb::{Message, MessageType};
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::raft_serverpb::{PeerState, RaftTruncatedState, RegionLocalState};

use crate::raftstore::command::EpochParts;
use crate::raftstore::{Error, Result, StoreId};

/// Checks that `key` is in the range of `region`. The start key is inclusive, the end key is exclusive, and
/// an empty end key means no upper bound.
///
/// # Errors
/// [`Error::KeyNotInRegion`].
pub fn check_key_in_region(key: &[u8], region: &Region) -> Result<()> {
    let inside = key >= &region.start_key[..] && (region.end_key.is_empty() || key < &region.end_key[..]);
    if inside { Ok(()) } else { Err(key_not_in_region(key, region)) }
}

/// Checks that `key` is a valid exclusive end key for a range within `region`. Unlike
/// [`check_key_in_region`], it also accepts the region's own end key, and the empty key, which means no upper
/// bound.
///
/// # Errors
/// [`Error::KeyNotInRegion`].
pub fn check_end_key_in_region(key: &[u8], region: &Region) -> Result<()> {
    let inside = key.is_empty()
        || (key >= &region.start_key[..] && (region.end_key.is_empty() || key <= &region.end_key[..]));
    if inside { Ok(()) } else { Err(key_not_in_region(key, region)) }
}

/// Checks that `key` is a valid split key for `region`. Unlike [`check_key_in_region`], it rejects the
/// region's start key, because the left part would be empty.
///
/// # Errors
/// [`Error::KeyNotInRegion`].
pub fn check_key_in_region_exclusive(key: &[u8], region: &Region) -> Result<()> {
    if key > &region.start_key[..] {
        return check_key_in_region(key, region);
    }
    Err(key_not_in_region(key, region))
}

/// Returns whether two regions are equal, like `a == b` but faster. It skips the byte comparison of empty
/// start and end keys, which most regions of a small cluster have. With `==`, comparing those keys took 5 %
/// of the time of a simulated run.
pub fn is_same_region(a: &Region, b: &Region) -> bool {
    let is_same_key = |a: &[u8], b: &[u8]| a.len() == b.len() && (a.is_empty() || a == b);
    let Region { id, start_key, end_key, region_epoch, peers } = a;
    *id == b.id
        && *region_epoch == b.region_epoch
        && is_same_key(start_key, &b.start_key)
        && is_same_key(end_key, &b.end_key)
        && *peers == b.peers
}

fn key_not_in_region(key: &[u8], region: &Region) -> Error {
    Error::KeyNotInRegion { key: key.to_vec(), region: Box::new(region.clone()) }
}

/// Converts an end key to an exclusive upper bound. An empty key becomes `Unbounded`.
pub fn end_bound(end: &[u8]) -> Bound<&[u8]> {
    if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end) }
}

/// Returns whether the key ranges of two regions overlap.
pub fn ranges_overlap(a: &Region, b: &Region) -> bool {
    let begins_before_end = |a: &Region, b: &Region| b.end_key.is_empty() || a.start_key < b.end_key;
    begins_before_end(a, b) && begins_before_end(b, a)
}

/// Checks that a command's region epoch, `request_epoch`, matches the current epoch of `region`. A newer
/// epoch is rejected as well as an older one.
///
/// An epoch has two counters: `version` for the key range, and `conf_ver` for the membership. `parts` says
/// which of them to compare. If `include_region` is set, the error carries the current region, so that the
/// client can update its region cache.
///
/// # Errors
/// [`Error::EpochNotMatch`].
pub fn check_region_epoch(
    request_epoch: RegionEpoch,
    parts: EpochParts,
    region: &Region,
    include_region: bool,
) -> Result<()> {
    let current = region.region_epoch.unwrap_or_default();
    let stale = (parts.version && request_epoch.version != current.version)
        || (parts.conf_ver && request_epoch.conf_ver != current.conf_ver);
    if !stale {
        return Ok(());
    }
    Err(Error::EpochNotMatch(if include_region { vec![region.clone()] } else { Vec::new() }))
}

/// Returns whether `epoch` is older than `current` in `version` or in `conf_ver`. A peer that sends a stale
/// epoch may have been removed from the region.
pub fn is_epoch_stale(epoch: &RegionEpoch, current: &RegionEpoch) -> bool {
    epoch.version < current.version || epoch.conf_ver < current.conf_ver
}

/// Returns the peer of `region` on store `store_id`, if there is one.
pub fn find_peer(region: &Region, store_id: StoreId) -> Option<&Peer> {
    region.peers.iter().find(|peer| peer.store_id == store_id)
}

/// Returns the peer of `region` with the Raft id `peer_id`, if there is one.
pub fn find_peer_by_id(region: &Region, peer_id: u64) -> Option<&Peer> {
    region.peers.iter().find(|peer| peer.id == peer_id)
}

/// Formats the peers of `region` for a log message, as in `peer 4 on store 1, learner 7 on store 2`.
pub fn describe_peers(region: &Region) -> String {
    let describe = |peer: &Peer| {
        let role = if peer.is_learner() { "learner" } else { "peer" };
        format!("{role} {} on store {}", peer.id, peer.store_id)
    };
    region.peers.iter().map(describe).collect::<Vec<_>>().join(", ")
}

/// Builds the tombstone for the peer `destroyed_peer`: the record that stays on disk after a peer is
/// destroyed. `region` is the region's metadata at the time of the removal. `applied` is the last entry that
/// the peer applied.
///
/// The store must remember which peer it destroyed. The tombstone stores `destroyed_peer` in the region's
/// peer list for that purpose only, and not as a member. [`take_destroyed_peer`] takes it out again.
pub fn tombstone(
    mut region: Region,
    destroyed_peer: Peer,
    applied: Option<RaftTruncatedState>,
) -> RegionLocalState {
    region.peers.retain(|peer| peer.store_id != destroyed_peer.store_id);
    region.peers.push(destroyed_peer);
    let state = PeerState::Tombstone.into();
    RegionLocalState { state, region: Some(region), applied, ..RegionLocalState::default() }
}

/// Extracts the destroyed peer from `region`, which was read from a tombstone on the store `store_id`.
///
/// A tombstone records the destroyed peer as an extra item in the region's peer list. This function removes
/// that item, so that only real members remain. Returns the destroyed peer's id, or 0 if there is no such
/// item.
pub fn take_destroyed_peer(region: &mut Region, store_id: StoreId) -> u64 {
    let destroyed_id = find_peer(region, store_id).map_or(0, |peer| peer.id);
    region.peers.retain(|peer| peer.store_id != store_id);
    destroyed_id
}

/// Returns whether `message` can be the first message that a new peer receives, so that a store may create
/// the peer for it. That is true of vote and pre-vote requests, and of heartbeats with commit index 0, which
/// a leader sends to a follower that has acknowledged nothing yet.
pub fn is_initial_msg(message: &Message) -> bool {
    match message.msg_type() {
        MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => true,
        MessageType::MsgHeartbeat => message.commit == 0,
        _ => false,
    }
}

/// Returns whether `message` is a vote request or a pre-vote request.
pub fn is_vote_msg(message: &Message) -> bool {
    matches!(message.msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
}
