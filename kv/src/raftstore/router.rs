//! Routes messages and commands to the FSMs of a store.

use bytes::Bytes;
use proto::metapb;
use proto::raft_cmdpb::RaftRequestHeader;
use raft::SnapshotStatus;

use super::RegionId;
use super::cmd_resp;
use super::command::{AdminCommand, Command, CommandBody, Split};
use super::context::{Commands, Mailboxes, SendError, StoreContext};
use super::fsm::apply::{ApplyControl, ApplyFsm};
use super::fsm::peer::{PeerFsm, undeliverable};
use super::fsm::store::StoreFsm;
use super::msg::{ApplyMsg, Callback, CasualMsg, PeerMsg, RaftCommand, SignificantMsg, StoreMsg};
use super::peer::Peer;
use super::peer_message::PeerMessage;
use crate::batch::{Capacity, Router};
use crate::config::RaftStoreConfig;

/// The handle for sending messages to all FSMs of a store. It is cheap to clone. The transport, the storage
/// layer and the FSMs themselves use it.
#[derive(Clone)]
pub struct RaftRouter {
    pub(super) peers: Router<PeerFsm, StoreFsm>,
    pub(super) applies: Router<ApplyFsm, ApplyControl>,
}

impl RaftRouter {
    /// Delivers a message from another store to the region's peer, or to the store FSM if there is no such
    /// peer. Drops the message if the mailbox is full, which Raft treats like a loss in the network.
    pub fn send_raft_message(&self, message: PeerMessage) {
        let region_id = message.region_id;
        if self.try_send_raft_message(Box::new(message)).is_err() {
            log::debug!("[region {region_id}] dropped a message: the peer's mailbox is full");
        }
    }

    /// Delivers a message like [`RaftRouter::send_raft_message`], but lets the caller handle a full peer
    /// mailbox.
    ///
    /// # Errors
    /// Returns the message if the peer's mailbox is full.
    pub fn try_send_raft_message(&self, message: Box<PeerMessage>) -> Result<(), Box<PeerMessage>> {
        let region_id = message.region_id;
        let sent = self.peers.send(region_id, PeerMsg::RaftMessage(message));
        if let Err(SendError::Full(PeerMsg::RaftMessage(message))) = sent {
            return Err(message);
        }
        if let Err(SendError::Disconnected(PeerMsg::RaftMessage(message))) = sent
            && self.peers.send_control(StoreMsg::RaftMessage(message)).is_err()
        {
            log::debug!("[region {region_id}] dropped a message: the store FSM's mailbox is full or closed");
        }
        Ok(())
    }

    /// Notifies the region's local peer that its message to `to_peer_id` could not be delivered.
    pub fn report_unreachable(&self, region_id: RegionId, to_peer_id: u64) {
        self.send_significant(region_id, SignificantMsg::Unreachable { to_peer_id });
    }

    /// Notifies the region's local peer whether its snapshot reached `to_peer_id`. The transport must call
    /// this for every snapshot message, or Raft would wait forever.
    pub fn report_snapshot(&self, region_id: RegionId, to_peer_id: u64, status: SnapshotStatus) {
        self.send_significant(region_id, SignificantMsg::SnapshotStatus { to_peer_id, status });
    }

    /// Notifies the store FSM that store `store_id` is unreachable.
    pub fn report_store_unreachable(&self, store_id: super::StoreId) {
        if self.peers.send_control(StoreMsg::StoreUnreachable { store_id }).is_err() {
            log::debug!(
                "cannot notify the local peers that store {store_id} is unreachable: this store is \
                 overloaded or stopping. Raft resends the lost messages anyway"
            );
        }
    }

    /// Wakes the local peer of `region` if the region overlaps any of `leaderless`. These are the key ranges
    /// in which the scheduler knows no working leader, in key order. An empty end means unbounded.
    pub fn wake_if_leaderless(&self, region: &metapb::Region, leaderless: &[(Bytes, Bytes)]) {
        let next = leaderless.partition_point(|(_, end)| !end.is_empty() && *end <= region.start_key);
        if leaderless.get(next).is_some_and(|(start, _)| region.end_key.is_empty() || *start < region.end_key)
        {
            // This fails only if the peer was destroyed, or has a full mailbox and so is awake.
            _ = self.peers.send(region.id, PeerMsg::Noop);
        }
    }

    /// Advances the logical clocks of the store FSM and of all peers that are not hibernating by one tick.
    ///
    /// Calls must be at least `raft_base_tick_ms` apart, even after a delay. Followers count their election
    /// timeout in ticks, so a burst of calls to catch up would make it expire too early in real time.
    pub fn tick(&self) {
        self.peers.tick(|| PeerMsg::Tick);
        self.tick_store();
    }

    /// Sends a tick like [`RaftRouter::tick`], but skips each peer that already has `queued_max` unhandled
    /// ticks.
    ///
    /// The bound protects a store that has stalled, for example in a slow fsync. Without it, ticks pile up
    /// during the stall, and each leader then handles a whole election timeout at once. The leader sees no
    /// responses in that time, and steps down. The resulting elections stall the store again.
    ///
    /// A good bound is `raft_heartbeat_ticks`. A delayed leader then still gets enough ticks to send
    /// heartbeats each time it is polled.
    ///
    /// While many peers are awake, this also skips some ticks of those that wait for nothing.
    pub fn tick_bounded(&self, queued_max: usize) {
        self.peers.tick_bounded(queued_max, |message| matches!(message, PeerMsg::Tick), || PeerMsg::Tick);
        self.tick_store();
    }

    fn tick_store(&self) {
        if self.peers.send_control(StoreMsg::Tick).is_err() {
            log::debug!("dropped a tick for the store FSM: its mailbox is full or closed");
        }
    }

    /// Asks all leaders on this store to transfer leadership before a shutdown. The caller should repeat this
    /// until they have. A region that has no other live voter keeps its leader.
    pub fn transfer_leaders_for_shutdown(&self) {
        self.peers.broadcast(|| PeerMsg::CasualMsg(CasualMsg::HandOver));
    }

    /// Sends a split command to `leader`, which leads `region` on this store. `split` holds the split keys
    /// and the ids that the scheduler has allocated.
    ///
    /// # Errors
    /// [`super::Error::Invalid`] if the split's keys or ids are invalid. The callback is then dropped without
    /// a response.
    pub fn split_region(
        &self,
        region: &metapb::Region,
        leader: metapb::Peer,
        split: Split,
        callback: Callback,
    ) -> super::Result<()> {
        let header = RaftRequestHeader {
            region_id: region.id,
            peer: Some(leader),
            region_epoch: region.region_epoch,
            ..RaftRequestHeader::default()
        };
        let command = Command::new(header, CommandBody::Admin(AdminCommand::Split(split)))?;
        self.send_command(RaftCommand { command, guard_term: 0, callback });
        Ok(())
    }

    /// Tells the local peer of a region that, according to the scheduler, the peer `peer_id` is not a member
    /// of that region. `removal_epoch` is the region epoch as of which this holds.
    pub fn report_peer_removed(&self, region_id: RegionId, peer_id: u64, removal_epoch: metapb::RegionEpoch) {
        let removal_notice = PeerMsg::CasualMsg(CasualMsg::Gone { peer_id, since: removal_epoch });
        if self.peers.send(region_id, removal_notice).is_err() {
            log::debug!(
                "[region {region_id}] dropped the scheduler's notice that a peer was removed from the \
                 region: that peer is already destroyed, or its mailbox is full"
            );
        }
    }

    /// Returns the ids of all regions that have a peer on this store.
    pub fn regions(&self) -> Vec<RegionId> {
        self.peers.addresses()
    }

    /// Returns the payload bytes that are queued in all peer mailboxes, and those in all apply mailboxes.
    pub fn waiting_bytes(&self) -> (u64, u64) {
        (self.peers.waiting_bytes(), self.applies.waiting_bytes())
    }

    fn send_significant(&self, region_id: RegionId, message: SignificantMsg) {
        if self.peers.force_send(region_id, PeerMsg::SignificantMsg(message)).is_err() {
            log::debug!("[region {region_id}] dropped {message:?}: the peer no longer exists");
        }
    }

    /// Starts the store FSM by sending it its first message, `Start`.
    pub(super) fn start_store(&self, store: metapb::Store) {
        if self.peers.force_send_control(StoreMsg::Start { store }).is_err() {
            log::debug!("cannot send the start message to the store: it is already shutting down");
        }
    }
}

pub(super) fn mailbox_capacity(config: &RaftStoreConfig) -> Capacity {
    Capacity { messages: config.mailbox_capacity, bytes: config.mailbox_bytes_max }
}

impl Commands for RaftRouter {
    fn send_command(&self, command: RaftCommand) {
        let region_id = command.command.header.region_id;
        let Err(unsent) = self.peers.send(region_id, PeerMsg::RaftCommand(Box::new(command))) else { return };
        let is_full = matches!(unsent, SendError::Full(_));
        if let PeerMsg::RaftCommand(command) = unsent.into_inner() {
            let rejection = undeliverable(region_id, is_full);
            command.callback.respond(cmd_resp::new_error(&rejection, 0));
        }
    }
}

impl Mailboxes for RaftRouter {
    fn send_peer(&self, region_id: RegionId, message: PeerMsg) -> Result<(), SendError<PeerMsg>> {
        self.peers.send(region_id, message)
    }

    fn force_send_peer(&self, region_id: RegionId, message: PeerMsg) -> Result<(), SendError<PeerMsg>> {
        self.peers.force_send(region_id, message)
    }

    fn leave_for_peer(&self, region_id: RegionId, message: PeerMsg) -> Result<(), SendError<PeerMsg>> {
        self.peers.send_without_waking(region_id, message)
    }

    fn force_send_apply(&self, region_id: RegionId, message: ApplyMsg) -> Result<(), SendError<ApplyMsg>> {
        self.applies.force_send(region_id, message)
    }

    fn send_store(&self, message: StoreMsg) -> Result<(), SendError<StoreMsg>> {
        self.peers.send_control(message)
    }

    fn force_send_store(&self, message: StoreMsg) -> Result<(), SendError<StoreMsg>> {
        self.peers.force_send_control(message)
    }

    /// Creates and starts `peer` of `region` on this store, with its peer FSM and its apply FSM. The apply
    /// FSM is registered first, because the peer FSM sends messages to it.
    fn create_peer(
        &self,
        ctx: &StoreContext,
        region: metapb::Region,
        peer: metapb::Peer,
    ) -> super::Result<()> {
        let region_id = region.id;
        let peer = Peer::new(ctx, region, peer)?;
        let capacity = mailbox_capacity(&ctx.config);
        self.applies.register(region_id, Box::new(ApplyFsm::new(peer.registration())), capacity);
        self.peers.register_with(region_id, Box::new(PeerFsm::new(peer)), capacity, PeerMsg::Start);
        Ok(())
    }
}
