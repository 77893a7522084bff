//! Creates peers while the store is running, either for an incoming Raft message or after a split.
//!
//! After a peer is added to a region, the leader sends it messages before it exists. The first heartbeats and
//! all vote requests carry the region's range, so that the receiving store can decide whether it may create
//! the peer ([`create_by_message`]). The new peer is *uninitialized*: it knows only its ids. It can vote, and
//! it waits for its first snapshot.
//!
//! A split creates peers that already have their range, members and data ([`start_split_peers`]).
//!
//! Only the store FSM creates peers in either way, so that no peer is created twice.
//!
//! # Messages from and to removed peers
//! Each case starts with peers 1, 2 and 3, of which 1 is the leader. The letters follow the cases in TiKV's
//! `check_msg`.
//!
//! | | history | message | handling |
//! |---|---|---|---|
//! | a | 1 removed 2 | a late append response from 2 | dropped; 2 is destroyed when it applies its removal |
//! | b | 2 was partitioned, and then removed | 2 requests votes | 2 gets a tombstone message |
//! | c | 2 is partitioned only from 1, and 3 was removed | 2 requests a vote from the destroyed peer 3 | no tombstone message, because 2 is a member |
//! | d | as in c, and then 2 was removed too | 2 requests a vote from the destroyed peer 3 | 2 gets a tombstone message from any peer that knows of its removal |
//! | e | 2 was partitioned; 4, 5 and 6 were added; 3 and 1 were removed | 2 requests votes from 1 and 3 | no tombstone message; the new leader 4 will contact 2 |
//! | f | as in e, and then 4 removed 2 | 2 requests votes from 1 and 3 | neither knows of the removal, so 2 eventually asks the scheduler |
//! | g | only 1 and 2 were members; 1 removed itself, and 2 does not know that this is committed | 2 requests a vote from 1 | the tombstone of 1 rejects the request, and reports its applied index |

use std::sync::Arc;

use proto::eraftpb::{Message, MessageType};
use proto::metapb::{Region, RegionEpoch};
use proto::raft_serverpb::{PeerState, RaftMessage, RaftTruncatedState};

use crate::raftstore::context::{SendError, StoreContext};
use crate::raftstore::error::Result;
use crate::raftstore::meta::region::{
    find_peer_by_id, is_epoch_stale, is_initial_msg, is_vote_msg, take_destroyed_peer,
};
use crate::raftstore::meta::states;
use crate::raftstore::msg::{ApplyMsg, Birth, CasualMsg, PeerMsg};
use crate::raftstore::peer::Peer;
use crate::raftstore::peer_message::{PeerContent, PeerMessage};

/// Handles a message for a region that has no peer on this store. If the message may create the peer, creates
/// an uninitialized peer and forwards the message to it. Otherwise drops, buffers or rejects the message.
///
/// # Errors
/// Fails if the storage engine fails.
pub fn create_by_message(ctx: &StoreContext, message: Box<PeerMessage>) -> Result<()> {
    let PeerContent::Raft(content) = &message.content else { return Ok(()) };
    let (region_id, peer) = (message.region_id, message.to);
    if let Some(state) = states::load_region_state(&*ctx.engines.kv, region_id)? {
        if state.state() != PeerState::Tombstone {
            // A split has just created the region, and its peer is about to be started.
            if is_vote_msg(content) {
                ctx.lock_meta().newcomers.buffer_vote(message);
            }
            return Ok(());
        }
        let mut region = state.region.unwrap_or_default();
        // Compare peer ids to see whether the message is for the destroyed peer. Epochs cannot show that,
        // because such a message may carry the epoch of the removal.
        if peer.id <= take_destroyed_peer(&mut region, ctx.store_id) {
            let epoch = region.region_epoch.unwrap_or_default();
            log::debug!("region {region_id}: dropped a message for destroyed peer {}", peer.id);
            if is_vote_msg(content) && is_from_removed_peer(&message, &region) {
                send_tombstone(ctx, &message, epoch);
            } else if let Some(applied) = state.applied {
                reject_vote_for_destroyed_peer(ctx, &message, epoch, applied);
            }
            return Ok(());
        }
    }
    if !is_initial_msg(content) {
        log::debug!("region {region_id} has no peer on this store: dropped a message for it");
        return Ok(());
    }
    let range = Region {
        id: region_id,
        start_key: message.start_key.clone(),
        end_key: message.end_key.clone(),
        ..Region::default()
    };
    {
        let mut meta = ctx.lock_meta();
        if meta.region(region_id).is_some() {
            log::debug!(
                "dropped a message that would have created a peer of region {region_id}, because a split has \
                 just created that peer"
            );
            return Ok(());
        }
        if let Some(other) = meta.overlapping(&range) {
            log::debug!(
                "region {} on this store overlaps the key range of region {region_id}, so the peer of region \
                 {region_id} cannot be created yet",
                other.id
            );
            if is_vote_msg(content) {
                // Most likely, this store has not yet applied the split that separates the two regions.
                meta.newcomers.buffer_vote(message);
            }
            return Ok(());
        }
        meta.newcomers.add(region_id, peer.id);
    }
    ctx.mailboxes.create_peer(ctx, Region { id: region_id, ..Region::default() }, peer)?;
    if ctx.mailboxes.send_peer(region_id, PeerMsg::RaftMessage(message)).is_err() {
        log::debug!(
            "region {region_id}: a Raft message made this store create a new peer, but could not be \
             delivered to that peer. The message is dropped, which Raft tolerates"
        );
    }
    Ok(())
}

/// Starts this store's peers of the regions that a split has created, and delivers their buffered vote
/// requests.
///
/// # Errors
/// The errors of [`Peer::new`].
pub fn start_split_peers(ctx: &StoreContext, split_peers: Vec<Birth>) -> Result<()> {
    for Birth { region, campaigns } in split_peers {
        let region_id = region.id;
        let local_peer = Peer::find_local_peer(&region, ctx.store_id)?;
        // A Raft message may have created the peer already. Reuse it, because it must not forget a vote that
        // it cast.
        if let Err(SendError::Disconnected(_)) =
            ctx.mailboxes.force_send_peer(region_id, PeerMsg::Born(Arc::clone(&region)))
        {
            ctx.mailboxes.create_peer(ctx, Region::clone(&region), local_peer)?;
        }
        let votes = ctx.lock_meta().newcomers.take_votes(region_id);
        let votes = votes.into_iter().map(PeerMsg::RaftMessage);
        let campaign = campaigns.then_some(PeerMsg::CasualMsg(CasualMsg::Campaign));
        for message in campaign.into_iter().chain(votes) {
            if ctx.mailboxes.force_send_peer(region_id, message).is_err() {
                log::debug!(
                    "dropped a message for the new region {region_id} after a split: its peer on this store \
                     has already been destroyed, so the message is no longer needed"
                );
            }
        }
    }
    Ok(())
}

/// Returns whether `message` comes from a removed peer: its epoch is stale, and its sender is not a member of
/// `region`. Returns `false` if the members of `region` are not known yet.
pub fn is_from_removed_peer(message: &PeerMessage, region: &Region) -> bool {
    !region.peers.is_empty()
        && is_epoch_stale(&message.epoch, &region.region_epoch.unwrap_or_default())
        && find_peer_by_id(region, message.from.id).is_none()
}

/// Sends a tombstone message to the sender of `message`. It tells the sender that it is not a member of the
/// region as of `epoch`, so that it destroys itself.
pub fn send_tombstone(ctx: &StoreContext, message: &PeerMessage, epoch: RegionEpoch) {
    log::info!("region {}: notifying peer {} that it was removed", message.region_id, message.from.id);
    ctx.transport.send(RaftMessage {
        region_id: message.region_id,
        from_peer: Some(message.to),
        to_peer: Some(message.from),
        region_epoch: Some(epoch),
        is_tombstone: true,
        ..RaftMessage::default()
    });
}

/// Rejects a vote request that is addressed to a destroyed peer, on that peer's behalf. Like every vote
/// rejection (see [`raft`]), the response carries a commit index, here the destroyed peer's applied index.
///
/// From that index, the candidate learns that the entry which removed the destroyed peer is committed, and
/// stops needing that peer's vote. If the region had only two voters, the candidate has no other way to learn
/// this, and would campaign forever.
fn reject_vote_for_destroyed_peer(
    ctx: &StoreContext,
    message: &PeerMessage,
    epoch: RegionEpoch,
    applied: RaftTruncatedState,
) {
    let PeerContent::Raft(request) = &message.content else { return };
    let (msg_type, term) = match request.msg_type() {
        MessageType::MsgRequestVote => (MessageType::MsgRequestVoteResponse, request.term),
        // A pre-vote request carries the candidate's term plus one.
        MessageType::MsgRequestPreVote => {
            (MessageType::MsgRequestPreVoteResponse, request.term.saturating_sub(1))
        }
        _ => return,
    };
    if request.commit >= applied.index {
        return;
    }
    let rejection = Message {
        msg_type: msg_type.into(),
        from: message.to.id,
        to: message.from.id,
        term,
        reject: true,
        commit: applied.index,
        commit_term: applied.term,
        ..Message::default()
    };
    ctx.transport.send(RaftMessage {
        region_id: message.region_id,
        from_peer: Some(message.to),
        to_peer: Some(message.from),
        region_epoch: Some(epoch),
        message: Some(rejection),
        ..RaftMessage::default()
    });
}

impl Peer {
    /// Initializes this peer with the `region` that a split has created. The peer is reloaded from disk, so
    /// it keeps any vote that it has persisted.
    ///
    /// Raft state that has changed since the peer last persisted a `Ready` is discarded. That is safe,
    /// because no message that depends on it has been sent.
    pub fn initialize_from_split(&mut self, ctx: &StoreContext, region: &Region) {
        let reloaded = Peer::find_local_peer(region, ctx.store_id)
            .and_then(|local_peer| Peer::new(ctx, region.clone(), local_peer));
        match reloaded {
            Ok(peer) => *self = peer,
            Err(error) => {
                return ctx.fatal.stop(format!(
                    "{} cannot load its state after a split created its region: {error}",
                    self.tag()
                ));
            }
        }
        ctx.lock_meta().newcomers.forget(region.id);
        let registration = ApplyMsg::Registration(Box::new(self.registration()));
        if ctx.mailboxes.force_send_apply(self.region_id(), registration).is_err() {
            log::debug!("{} cannot send to its apply FSM, which has stopped", self.tag());
        }
        self.on_start(ctx);
    }
}
