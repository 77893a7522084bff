//! Messages of other peers: which of them Raft gets to see.

use proto::eraftpb::MessageType;
use proto::metapb::RegionEpoch;

use super::create::{is_stranger, tell_gone};
use crate::raftstore::context::StoreContext;
use crate::raftstore::meta::region::{find_peer_by_id, is_vote_msg};
use crate::raftstore::peer::Peer;
use crate::raftstore::peer_message::{PeerContent, PeerMessage};

impl Peer {
    /// Whether `message` is an answer that changes nothing now: its sender follows, while no read waits for that, and holds all of a log
    /// that is committed to its end. A leader hears two answers to each of its questions, and goes on with the first. The other is
    /// noted when there is something else to do, at the next tick at the latest.
    pub fn expects_nothing_of(&self, message: &PeerMessage) -> bool {
        let PeerContent::Raft(answer) = &message.content else { return false };
        let (raft, last) = (&self.raft_group, self.raft_group.last_index());
        let is_awaited = match answer.msg_type() {
            MessageType::MsgAppendResponse => false,
            MessageType::MsgHeartbeatResponse => self.pending_reads.await_answer(),
            _ => true,
        };
        let is_settled = raft.commit_index() == last && raft.transferee() == raft::NONE;
        let holds_all =
            raft.progress(answer.from).is_some_and(|known| known.matched.max(answer.index) == last);
        !is_awaited && !answer.reject && answer.term == raft.term() && is_settled && holds_all
    }

    /// Handles a message of another peer: drops it if it is not for this peer, if its snapshot cannot be installed here, or if
    /// there is no room for its entries, and hands it to Raft otherwise. Some messages tell this peer, or its sender, that it is a
    /// member no more ([`super::create`] has the cases).
    pub fn on_raft_message(&mut self, ctx: &StoreContext, message: PeerMessage) {
        if !self.life.hears_of_its_end() || !self.concerns_me(ctx, &message) || !self.is_alive() {
            return;
        }
        let PeerMessage { from, epoch, disk_usage, content, .. } = message;
        self.silences.on_heard(from.id);
        if !self.get_store().is_initialized() {
            self.contact.on_counted(epoch.conf_ver);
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
            self.mate_disks.hear(from.id, disk_usage, self.ticker.now());
        }
        if self.has_no_room_for(ctx, &message) {
            return log::debug!("{} has no room for entries", self.tag());
        }
        let snapshot = match self.admit_snapshot(ctx, &message) {
            Ok(pin) => pin,
            Err(refusal) => return log::info!("{refusal}"),
        };
        self.peer_cache.insert(from);
        let first_index_before = self.raft_group.first_index();
        if let Err(error) = self.raft_group.step(message) {
            log::debug!("{} drops a message: {error}", self.tag());
        }
        if let Some(snapshot) = snapshot {
            self.on_snapshot_stepped(snapshot, first_index_before);
        }
    }

    /// Whether Raft may see a message: it is for this very peer, and its sender is a member of the region, or may have become one that
    /// this peer has not heard of. `epoch` is the region's as the sender knows it.
    ///
    /// Whoever is a member no more learns it:
    /// - this peer, if the message is for a later peer of its region on this store (ids rise): its end begins (`begin_destroy`);
    /// - this peer, if the message says *tombstone*, and may be right (`may_be_gone`): its end begins;
    /// - a sender who was a member once ([`is_stranger`]), if it asks for a vote ([`tell_gone`]). What else it says is a late echo.
    fn concerns_me(&mut self, ctx: &StoreContext, message: &PeerMessage) -> bool {
        let PeerMessage { to, epoch, content, .. } = message;
        let own_epoch = self.region().region_epoch.unwrap_or_default();
        if to.id > self.peer_id() {
            self.begin_destroy(ctx);
            return false;
        }
        if to.id < self.peer_id() {
            log::debug!("{} drops a message for peer {}, which was here before", self.tag(), to.id);
            return false;
        }
        match content {
            PeerContent::Tombstone => {
                if self.may_be_gone(*epoch) {
                    self.begin_destroy(ctx);
                }
                false
            }
            PeerContent::Raft(content) if is_stranger(message, self.region()) => {
                if is_vote_msg(content) {
                    tell_gone(ctx, message, own_epoch);
                }
                false
            }
            PeerContent::Raft(_)
            | PeerContent::WakeUp
            | PeerContent::HibernateRequest { .. }
            | PeerContent::HibernateResponse { .. } => true,
        }
    }

    /// Whether somebody may be right who says that this peer is no member as of `since`: whoever knows older members than it does, or than
    /// those do who have spoken to it as to a member, says nothing about now.
    fn may_be_gone(&self, since: RegionEpoch) -> bool {
        let own_epoch = self.region().region_epoch.unwrap_or_default();
        since.conf_ver > own_epoch.conf_ver.max(self.contact.counted_at())
    }

    /// The scheduler does not know this peer.
    pub fn on_gone(&mut self, ctx: &StoreContext, peer_id: u64, since: RegionEpoch) {
        if peer_id == self.peer_id() && self.may_be_gone(since) {
            self.begin_destroy(ctx);
        }
    }
}
