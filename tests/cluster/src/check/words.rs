//! Peers as readers know them: by their stores, which are what a story and a picture name.

use ::kv::raftstore::StoreId;
use ::raft::Status;
use proto::eraftpb::Message;
use proto::metapb::{Peer, Region};
use proto::raft_serverpb::RaftMessage;
use raft_tests::check::{describe_message, describe_status};

/// Store of a peer of `region`; 0 for none. A peer that is not in it keeps its id.
pub fn store_of(region: &Region, peer: u64) -> StoreId {
    region.peers.iter().find(|known| known.id == peer).map_or(peer, |known| known.store_id)
}

/// What a peer of `region` shows: `peer 4: leader of term 3, vote 4, leader 4, commit 7, last entry 8@3`.
pub fn status(region: &Region, status: &Status) -> String {
    let store = |peer| store_of(region, peer);
    let (id, vote, leader_id) = (store(status.id), store(status.vote), store(status.leader_id));
    describe_status(&Status { id, vote, leader_id, ..*status })
}

/// A message: `MsgAppendResponse 3→1 (term 3, matches up to 2)`.
pub fn message(message: &RaftMessage) -> String {
    let store = |peer: &Option<Peer>| peer.as_ref().map_or(0, |peer| peer.store_id);
    let (from, to) = (store(&message.from_peer), store(&message.to_peer));
    match &message.message {
        _ if message.is_tombstone => "that its peer is gone".to_owned(),
        Some(raft) => describe_message(&Message { from, to, ..raft.clone() }),
        None => {
            message.extra_msg.map_or("an empty envelope", |extra| extra.r#type().as_str_name()).to_owned()
        }
    }
}
