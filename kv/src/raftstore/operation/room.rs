//! Handles disks that are almost full. [`crate::raftstore::disk`] defines the thresholds.
//!
//! # Rejecting writes
//! A store tries to keep `disk_reserve_bytes` of its disk free. The leader rejects writes while too few
//! voters have that much free space ([`Peer::check_room`]). Deletions are the way out of that state, so they
//! are accepted down to half of that amount ([`Peer::check_disk_space_for`]). Reads and admin commands work even on
//! a full disk, because a region must be able to compact its log and to move to another store.
//!
//! A leader whose disk is almost full transfers leadership to a peer with free space, if there is one
//! ([`Peer::transfer_leader_if_disk_full`]).
//!
//! A follower whose disk is full rejects snapshots, so the leader generates none for it. The leader may have
//! generated one for another peer, such as the learner that will replace this follower. It then makes sure
//! that Raft does not waste that snapshot on the full follower.

use prost::Message as _;
use proto::disk_usage::DiskUsage;
use proto::eraftpb::{Entry, EntryType, Message, MessageType};
use proto::raft_cmdpb::RaftCmdRequest;

use crate::modify::Modify;
use crate::raftstore::context::StoreContext;
use crate::raftstore::error::{Error, Result};
use crate::raftstore::peer::Peer;
use crate::raftstore::peer_message::{PeerContent, PeerMessage};

/// Returns whether `entry` holds no user data: it is a new leader's empty entry, a membership change, or
/// another admin command.
fn is_admin_entry(entry: &Entry) -> bool {
    entry.data.is_empty()
        || entry.entry_type() == EntryType::EntryConfChange
        || RaftCmdRequest::decode(entry.data.clone()).is_ok_and(|request| request.admin_request.is_some())
}

impl Peer {
    /// Checks that this leader and a majority of the voters have enough free disk space for a write.
    ///
    /// # Errors
    /// `NotLeader` if leadership is about to move to a voter with free space. Otherwise `DiskFull`, with the
    /// stores that lack space.
    pub fn check_room(&self, ctx: &StoreContext) -> Result<()> {
        let voters = || self.region().peers.iter().filter(|peer| !peer.is_learner());
        if ctx.disk.has_room() && !voters().any(|peer| self.mate_disks.is_almost_full(peer.id)) {
            return Ok(());
        }
        let with_free_space = voters().filter(|peer| self.peer_has_free_space(ctx, peer.id)).count();
        if ctx.disk.has_room() && with_free_space > voters().count() / 2 {
            return Ok(());
        }
        if self.target_with_free_space(ctx).is_some() {
            return Err(Error::NotLeader { region_id: self.region_id(), leader: None });
        }
        let is_short =
            |id| if id == self.peer_id() { !ctx.disk.has_room() } else { self.mate_disks.is_almost_full(id) };
        let low_on_space = voters().filter(|peer| is_short(peer.id));
        Err(Error::DiskFull(low_on_space.map(|peer| peer.store_id).collect()))
    }

    /// Checks that there is enough free disk space for a write of `modifies`. A write that adds no data, such
    /// as a deletion, is accepted even on disks that are almost full. It fails only if the leader's disk is
    /// completely full, or if no majority of the voters has space left for log entries.
    ///
    /// # Errors
    /// The same as [`Peer::check_room`].
    pub fn check_disk_space_for(&self, ctx: &StoreContext, modifies: &[Modify]) -> Result<()> {
        let checked = self.check_room(ctx);
        if !matches!(checked, Err(Error::DiskFull(_))) || ctx.disk.is_full() || !Modify::add_no_data(modifies)
        {
            return checked;
        }
        let (now, ticks) = (self.ticker.now(), u64::from(ctx.config.raft_election_timeout_ticks));
        let voters = || self.region().peers.iter().filter(|peer| !peer.is_learner());
        let accepts_entries =
            |id: u64| id == self.peer_id() || self.mate_disks.accepts_entries(id, now, ticks);
        if voters().filter(|peer| accepts_entries(peer.id)).count() > voters().count() / 2 {
            Ok(())
        } else {
            checked
        }
    }

    fn peer_has_free_space(&self, ctx: &StoreContext, peer_id: u64) -> bool {
        if peer_id == self.peer_id() {
            return ctx.disk.has_room();
        }
        let ticks = u64::from(ctx.config.raft_election_timeout_ticks);
        self.mate_disks.has_room(peer_id, self.ticker.now(), ticks)
    }

    /// Chooses the transfer target for a leader whose disk is almost full: the voter with the longest log
    /// among those with free space. Voters that need a snapshot are skipped, because this store would have to
    /// generate it. Returns `None` if this store has free space itself, or if no voter qualifies.
    fn target_with_free_space(&self, ctx: &StoreContext) -> Option<u64> {
        if ctx.disk.has_room() {
            return None;
        }
        let matched = |id: u64| self.raft_group.progress(id).map_or(0, |progress| progress.matched);
        let voters = self.region().peers.iter().filter(|peer| !peer.is_learner());
        let other_voters = voters.map(|peer| peer.id).filter(|id| *id != self.peer_id());
        let truncated = self.get_store().truncated_index();
        let candidates =
            other_voters.filter(|id| self.peer_has_free_space(ctx, *id) && matched(*id) >= truncated);
        candidates.max_by_key(|id| matched(*id))
    }

    /// Transfers leadership if this store's disk is almost full and another voter has free space.
    pub fn transfer_leader_if_disk_full(&mut self, ctx: &StoreContext) {
        if ctx.disk.has_room() || !self.is_leader() || self.raft_group.transferee() != raft::NONE {
            return;
        }
        let Some(transferee) = self.target_with_free_space(ctx) else { return };
        log::warn!(
            "{} transfers leadership to peer {transferee}, because its disk is almost full",
            self.tag()
        );
        self.raft_group.transfer_leader(transferee);
    }

    /// Returns, for each responsive follower that needs a snapshot, whether its disk is full.
    fn snapshot_receivers(&self, ctx: &StoreContext) -> impl Iterator<Item = bool> {
        let (now, ticks) = (self.ticker.now(), u64::from(ctx.config.raft_election_timeout_ticks));
        let usages = self.pending().filter_map(move |id| self.mate_disks.recent_usage(id, now, ticks));
        usages.map(|usage| usage == DiskUsage::AlreadyFull)
    }

    /// Returns whether Raft has requested a snapshot, but only for followers whose disks are full.
    pub(crate) fn is_snapshot_useless(&self, ctx: &StoreContext) -> bool {
        self.get_store().wants_snapshot() && self.snapshot_receivers(ctx).reduce(|a, b| a && b) == Some(true)
    }

    /// Returns whether the leader must drop the heartbeat response in `message`, to avoid wasting a snapshot.
    ///
    /// Raft sends a newly generated snapshot to whichever lagging follower responds first. A follower with a
    /// full disk would reject it, and the other followers would have to wait for a new snapshot.
    ///
    /// So the result is `true` if both of these hold:
    /// - The sender needs a snapshot, but its disk is full.
    /// - Another follower needs a snapshot too, and has space for it.
    pub(crate) fn would_waste_snapshot(&self, ctx: &StoreContext, message: &PeerMessage) -> bool {
        let PeerContent::Raft(response) = &message.content else { return false };
        message.disk_usage == DiskUsage::AlreadyFull
            && response.msg_type() == MessageType::MsgHeartbeatResponse
            && self.pending().any(|id| id == message.from.id)
            && self.snapshot_receivers(ctx).any(|is_full| !is_full)
    }

    /// Returns whether `message` must be dropped, because it appends user data and this store's disk is full.
    pub fn lacks_disk_space_for(&self, ctx: &StoreContext, message: &Message) -> bool {
        ctx.disk.is_full()
            && message.msg_type() == MessageType::MsgAppend
            && !message.entries.iter().all(is_admin_entry)
    }
}
