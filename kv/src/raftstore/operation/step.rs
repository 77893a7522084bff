//! Incoming messages from other peers: filtering them, and passing them to Raft.

use proto::eraftpb::MessageType;
use proto::metapb::RegionEpoch;

use super::create::{is_from_removed_peer, send_tombstone};
use crate::raftstore::context::StoreContext;
use crate::raftstore::meta::region::{find_peer_by_id, is_vote_msg};
use crate::raftstore::peer::Peer;
use crate::raftstore::peer_message::{PeerContent, PeerMessage};

impl Peer {
    /// Returns whether `message` is a follower's response that the leader can leave in its mailbox for now.
    /// That is the case if the response is not a rejection, the follower has the whole log, the log is fully
    /// committed, and no read or leader transfer is waiting for the response.
    ///
    /// For example, with three replicas, the first of the two responses to an append already completes the
    /// quorum. The leader handles the second one when it is next polled, at the next tick at the latest.
    pub fn expects_nothing_of(&self, message: &PeerMessage) -> bool {
        let PeerContent::Raft(response) = &message.content else { return false };
        let (raft, last) = (&self.raft_group, self.raft_group.last_index());
        let is_awaited = match response.msg_type() {
            MessageType::MsgAppendResponse => false,
            MessageType::MsgHeartbeatResponse => self.pending_reads.has_request_in_flight(),
            _ => true,
        };
        let is_settled = raft.commit_index() == last && raft.transferee() == raft::NONE;
        let has_whole_log =
            raft.progress(response.from).is_some_and(|progress| progress.matched.max(response.index) == last);
        !is_awaited && !response.reject && response.term == raft.term() && is_settled && has_whole_log
    }

    /// Handles a message from another peer, and passes it to Raft unless it must be dropped.
    ///
    /// A message is dropped if it is not meant for this peer, if its sender has been removed, if its snapshot
    /// cannot be installed here, or if there is no disk space for its entries. A message can also reveal that
    /// this peer or the sender has been removed; [`super::create`] lists the cases.
    pub fn on_raft_message(&mut self, ctx: &StoreContext, message: PeerMessage) {
        if !self.life.accepts_removal_notice() || !self.concerns_me(ctx, &message) || !self.is_alive() {
            return;
        }
        let PeerMessage { from, epoch, disk_usage, content, .. } = message;
        self.silences.on_message_from(from.id);
        if !self.get_store().is_initialized() {
            self.contact.record_member_conf_ver(epoch.conf_ver);
        }
        let message = match content {
            PeerContent::Raft(message) => message,
            PeerContent::HibernateRequest { index } => return self.on_hibernate_request(ctx, from.id, index),
            PeerContent::HibernateResponse { index } => return self.on_hibernate_response(from.id, index),
            PeerContent::WakeUp | PeerContent::Tombstone => return,
        };
        if from.id == self.leader_id() {
            self.contact.renew(self.ticker.now());
        }
        if find_peer_by_id(self.region(), from.id).is_some() {
            self.mate_disks.record_usage(from.id, disk_usage, self.ticker.now());
        }
        if self.lacks_disk_space_for(ctx, &message) {
            return log::debug!(
                "replica {} drops an append message: the disk is too full to store more log entries",
                self.tag()
            );
        }
        let snapshot = match self.admit_snapshot(ctx, &message) {
            Ok(pin) => pin,
            Err(rejection) => return log::info!("{rejection}"),
        };
        self.peer_cache.insert(from);
        let first_index_before = self.raft_group.first_index();
        if let Err(error) = self.raft_group.step(message) {
            log::debug!("{} drops an incoming Raft message that Raft has rejected: {error}", self.tag());
        }
        if let Some(snapshot) = snapshot {
            self.on_snapshot_stepped(snapshot, first_index_before);
        }
    }

    /// Returns whether this peer should process `message`, and acts on any removal that the message reveals.
    ///
    /// A message is processed only if it is addressed to exactly this peer. A Raft message must also come
    /// from a current member, or from a peer that may have been added without this peer knowing yet. The
    /// sender of a hibernation or wake-up message is not checked. A tombstone message is never processed
    /// further. `message.epoch` is the region epoch as the sender knows it.
    ///
    /// Removed peers must not linger:
    /// - This peer starts to destroy itself if the message proves that it has been removed or replaced. A
    ///   message that may be outdated must not have that effect.
    /// - If a removed sender requests a vote, this peer replies that the sender has been removed. Its other
    ///   messages need no reply.
    fn concerns_me(&mut self, ctx: &StoreContext, message: &PeerMessage) -> bool {
        let PeerMessage { to, epoch, content, .. } = message;
        let local_epoch = self.region().region_epoch.unwrap_or_default();
        if to.id > self.peer_id() {
            self.begin_destroy(ctx);
            return false;
        }
        if to.id < self.peer_id() {
            log::debug!(
                "{} drops a message that is addressed to peer {}, an earlier replica of the same \
                 region on this store",
                self.tag(),
                to.id
            );
            return false;
        }
        match content {
            PeerContent::Tombstone => {
                if self.may_be_gone(*epoch) {
                    self.begin_destroy(ctx);
                }
                false
            }
            PeerContent::Raft(content) if is_from_removed_peer(message, self.region()) => {
                if is_vote_msg(content) {
                    send_tombstone(ctx, message, local_epoch);
                }
                false
            }
            PeerContent::Raft(_)
            | PeerContent::WakeUp
            | PeerContent::HibernateRequest { .. }
            | PeerContent::HibernateResponse { .. } => true,
        }
    }

    /// Returns whether this peer should believe a notice that it has been removed from its region.
    ///
    /// The notice says that the peer is not a member at the epoch `removal_epoch`. An old notice could date
    /// from before the peer was added. So its membership version, `removal_epoch.conf_ver`, must be higher
    /// than both of these:
    /// - The `conf_ver` of this peer's region.
    /// - The highest `conf_ver` in the messages that this peer received while it was uninitialized. An
    ///   uninitialized peer has no epoch of its own, and these messages show when it was a member.
    fn may_be_gone(&self, removal_epoch: RegionEpoch) -> bool {
        let local_epoch = self.region().region_epoch.unwrap_or_default();
        removal_epoch.conf_ver > local_epoch.conf_ver.max(self.contact.member_conf_ver())
    }

    /// Handles the scheduler's report that `peer_id` is not a member of the region at the epoch
    /// `removal_epoch`. Destroys this peer if the report is about it and is current.
    pub fn on_gone(&mut self, ctx: &StoreContext, peer_id: u64, removal_epoch: RegionEpoch) {
        if peer_id == self.peer_id() && self.may_be_gone(removal_epoch) {
            self.begin_destroy(ctx);
        }
    }
}
