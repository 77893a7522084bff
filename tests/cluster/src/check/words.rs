//! Formats regions, peers, messages and timestamps for reports. Statuses and messages show peers by store
//! id, as do the event log and the trace viewer.

use ::kv::raftstore::StoreId;
use ::raft::Status;
use proto::eraftpb::{ConfState, Message};
use proto::metapb::{Peer, Region};
use proto::raft_serverpb::RaftMessage;
use raft_tests::check::{describe_message, describe_status};

pub use crate::regions::{describe_members, describe_region};

pub use harness::timestamps::{shorten_timestamps, timestamp};

/// Returns the id of the store that hosts the peer with the id `peer`, for use in failure reports. If
/// `region` has no such peer, the store is unknown, and the peer's id is returned as a fallback. In
/// particular, 0 (no peer) gives 0.
pub fn store_of(region: &Region, peer: u64) -> StoreId {
    region.peers.iter().find(|known| known.id == peer).map_or(peer, |known| known.store_id)
}

/// Formats the status of a peer of `region`, as in `peer 4: leader of term 3, vote 4, leader 4, commit 7,
/// last entry 8@3`.
pub fn status(region: &Region, status: &Status) -> String {
    let store = |peer| store_of(region, peer);
    let (id, vote, leader_id) = (store(status.id), store(status.vote), store(status.leader_id));
    describe_status(&Status { id, vote, leader_id, ..*status })
}

/// Formats a message with store ids in place of peer ids, as in `MsgAppendResponse 3→1 (…)`.
pub fn message(message: &RaftMessage) -> String {
    let store = |peer: &Option<Peer>| peer.as_ref().map_or(0, |peer| peer.store_id);
    let (from, to) = (store(&message.from_peer), store(&message.to_peer));
    match &message.message {
        _ if message.is_tombstone => "a tombstone message".to_owned(),
        Some(raft) => describe_message(&Message { from, to, ..raft.clone() }),
        None => message
            .extra_msg
            .map_or("a RaftMessage without a Raft message inside", |extra| extra.r#type().as_str_name())
            .to_owned(),
    }
}

/// Formats the membership of a Raft core, as in `voters [1002, 1003], learners [1005]`.
pub fn describe_membership(membership: &ConfState) -> String {
    let ConfState { voters, learners } = membership;
    if learners.is_empty() {
        format!("voters {voters:?}")
    } else {
        format!("voters {voters:?}, learners {learners:?}")
    }
}

/// Formats a list of regions like [`describe_region`].
pub fn describe_regions<'a>(regions: impl IntoIterator<Item = &'a Region>) -> String {
    let described: Vec<String> = regions.into_iter().map(describe_region).collect();
    if described.is_empty() { "no region".to_owned() } else { described.join("; ") }
}

#[cfg(test)]
mod tests {
    use ::kv::txn::time::at_ms;

    use super::*;

    #[test]
    fn only_timestamps_are_shortened() {
        let (start, commit) = (at_ms(412), at_ms(415) + 2);
        assert_eq!(
            shorten_timestamps(&format!("entry 17 of region 1001, at t003: \"by {start}\" → {commit}")),
            "entry 17 of region 1001, at t003: \"by 412.0\" → 415.2"
        );
    }
}
