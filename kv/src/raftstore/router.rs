//! The addresses of a store: what brings messages and commands to its FSMs.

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

/// Reaches everything in a store. Cheap to clone; used by the network, by the storage layer, and by the FSMs themselves.
#[derive(Clone)]
pub struct RaftRouter {
    pub(super) peers: Router<PeerFsm, StoreFsm>,
    pub(super) applies: Router<ApplyFsm, ApplyControl>,
}

impl RaftRouter {
    /// Delivers a message from another store: to the region's peer, or to the store FSM if there is none. A message for which
    /// there is no room is lost, as in the network.
    pub fn send_raft_message(&self, message: PeerMessage) {
        let region_id = message.region_id;
        if self.try_send_raft_message(Box::new(message)).is_err() {
            log::debug!("[region {region_id}] a message is lost: its peer has too many");
        }
    }

    /// As [`RaftRouter::send_raft_message`].
    ///
    /// # Errors
    /// Gives the message back if its peer has no room for it now.
    pub fn try_send_raft_message(&self, message: Box<PeerMessage>) -> Result<(), Box<PeerMessage>> {
        let region_id = message.region_id;
        let sent = self.peers.send(region_id, PeerMsg::RaftMessage(message));
        if let Err(SendError::Full(PeerMsg::RaftMessage(message))) = sent {
            return Err(message);
        }
        if let Err(SendError::Disconnected(PeerMsg::RaftMessage(message))) = sent
            && self.peers.send_control(StoreMsg::RaftMessage(message)).is_err()
        {
            log::debug!("[region {region_id}] a message is lost: the store FSM has too many, or is gone");
        }
        Ok(())
    }

    /// A message from this store to a peer of the region could not be delivered.
    pub fn report_unreachable(&self, region_id: RegionId, to_peer_id: u64) {
        self.send_significant(region_id, SignificantMsg::Unreachable { to_peer_id });
    }

    /// A snapshot that this store sent to a peer of the region has arrived, or got lost. Each snapshot message must be reported,
    /// or Raft would wait for ever.
    pub fn report_snapshot(&self, region_id: RegionId, to_peer_id: u64, status: SnapshotStatus) {
        self.send_significant(region_id, SignificantMsg::SnapshotStatus { to_peer_id, status });
    }

    /// Another store cannot be reached at all.
    pub fn report_store_unreachable(&self, store_id: super::StoreId) {
        if self.peers.send_control(StoreMsg::StoreUnreachable { store_id }).is_err() {
            log::debug!("nobody hears that store {store_id} cannot be reached");
        }
    }

    /// One base tick has passed. Ticks must not come faster than `raft_base_tick_ms` apart, and those missed must not be made up
    /// for: followers would count an election timeout that has not passed.
    pub fn tick(&self) {
        self.peers.tick(|| PeerMsg::Tick);
        if self.peers.send_control(StoreMsg::Tick).is_err() {
            log::debug!("the store FSM misses a tick");
        }
    }

    /// The store is about to stop: what it leads should be led by others. To be repeated until it is; a region without another
    /// voter that is alive stays.
    pub fn hand_over(&self) {
        self.peers.broadcast(|| PeerMsg::CasualMsg(CasualMsg::HandOver));
    }

    /// Splits `region`, which `leader` leads on this store, with the ids of the scheduler.
    ///
    /// # Errors
    /// [`super::Error::Invalid`] for a split that makes no sense; the callback is not called then.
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

    /// The scheduler does not know `peer_id`: it is no member of its region as of `since`.
    pub fn report_gone(&self, region_id: RegionId, peer_id: u64, since: metapb::RegionEpoch) {
        let gone = PeerMsg::CasualMsg(CasualMsg::Gone { peer_id, since });
        if self.peers.send(region_id, gone).is_err() {
            log::debug!("[region {region_id}] its peer here is gone already, or hears it the next time");
        }
    }

    /// The regions with a peer here.
    pub fn regions(&self) -> Vec<RegionId> {
        self.peers.addresses()
    }

    /// Bytes of data that wait in mailboxes: for all peers, and for being applied.
    pub fn waiting_bytes(&self) -> (u64, u64) {
        (self.peers.waiting_bytes(), self.applies.waiting_bytes())
    }

    fn send_significant(&self, region_id: RegionId, message: SignificantMsg) {
        if self.peers.force_send(region_id, PeerMsg::SignificantMsg(message)).is_err() {
            log::debug!("[region {region_id}] nobody is left to hear of {message:?}");
        }
    }

    /// Sends the first message of the store FSM.
    pub(super) fn start_store(&self, store: metapb::Store) {
        if self.peers.force_send_control(StoreMsg::Start { store }).is_err() {
            log::debug!("the store stops before it starts");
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
            let refusal = undeliverable(region_id, is_full);
            command.callback.respond(cmd_resp::new_error(&refusal, 0));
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
        self.peers.leave(region_id, message)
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

    /// The apply side first, since the peer sends to it.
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
