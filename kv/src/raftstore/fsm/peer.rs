//! The peer FSM: a [`Peer`] as the batch system sees it. [`crate::raftstore::peer_msg_handler`] handles its
//! messages.

use crate::batch::Fsm;
use crate::raftstore::RegionId;
use crate::raftstore::error::Error;
use crate::raftstore::msg::PeerMsg;
use crate::raftstore::peer::Peer;

/// The FSM that drives Raft for one region's replica. It wraps a [`Peer`] for the batch system.
pub struct PeerFsm {
    /// The state of the peer, whose methods handle the messages.
    pub(in crate::raftstore) peer: Peer,
    /// Whether Raft had work for the peer in the current round.
    pub(in crate::raftstore) had_ready: bool,
}

impl Fsm for PeerFsm {
    type Message = PeerMsg;

    fn bytes_of(message: &PeerMsg) -> u64 {
        message.bytes()
    }

    fn can_wait(&self, message: &PeerMsg) -> bool {
        match message {
            PeerMsg::RaftCommand(command) => self.peer.gathers_reads(command),
            PeerMsg::RaftMessage(message) => {
                let awaits_heartbeats = self.peer.quorum_probes.is_waiting() || self.peer.lease.is_renewing;
                !awaits_heartbeats && self.peer.expects_nothing_of(message)
            }
            _ => false,
        }
    }

    fn is_asleep(&self) -> bool {
        self.peer.hibernation.is_asleep()
    }

    fn try_skip_tick(&mut self, awake_fsms: usize) -> bool {
        self.peer.try_skip_tick(awake_fsms)
    }

    fn is_stopped(&self) -> bool {
        self.peer.is_destroyed()
    }
}

impl PeerFsm {
    /// Creates the FSM for `peer`.
    pub fn new(peer: Peer) -> PeerFsm {
        PeerFsm { peer, had_ready: false }
    }

    /// Returns the id of the peer's region.
    pub fn region_id(&self) -> RegionId {
        self.peer.region_id()
    }

    /// Discards a message for a peer whose store has stopped after a fatal error. If the message is a
    /// client's command, the client is told that the outcome is unknown. A stopped store cannot trust its own
    /// state, so it gives no definite response.
    pub fn refuse(message: PeerMsg) {
        if let PeerMsg::RaftCommand(command) = message {
            command.callback.outcome_unknown();
        }
    }
}

/// Returns the error for a command that could not be delivered: `ServerIsBusy` if the peer's mailbox is full,
/// and otherwise `RegionNotFound`.
pub fn undeliverable(region_id: u64, is_full: bool) -> Error {
    if is_full {
        return Error::ServerIsBusy(format!("the mailbox of region {region_id} is full"));
    }
    Error::RegionNotFound(region_id)
}
