//! Transfers the leadership of all regions away from a store before a graceful shutdown.
//!
//! # How a transfer works
//! No log entry is needed. Each leader on the store sends heartbeats to the other voters, and picks the first
//! that proves to be alive, up to date and not short of disk space ([`super::live_target`]). If none does, it
//! prefers a voter that is keeping up with replication and has the longest log. The leader passes this target
//! to Raft. The server watches whether leadership has moved, and repeats the request until it has.
//!
//! During the transfer, clients are redirected to the target. Raft brings the target up to date before it is
//! elected, so its log contains all earlier proposals. The new leader commits them, and this store applies
//! them and responds to their clients.

use proto::metapb;
use raft::ProgressState;

use crate::raftstore::error::Error;
use crate::raftstore::peer::Peer;

impl Peer {
    /// Starts a leader transfer before a shutdown, if this peer is the leader and there is another voter.
    /// Raft gives the target one election timeout to take over. After that, the next call chooses another
    /// target.
    pub fn transfer_leader_for_shutdown(&mut self) {
        let transferee = self.raft_group.transferee();
        if !self.is_leader() || transferee != raft::NONE {
            return;
        }
        let Some(target) = self.choose_transfer_target() else { return };
        self.transfer_for_shutdown_to(target);
    }

    /// Starts to transfer the leadership to the voter `target`, because this store is about to shut down.
    pub(super) fn transfer_for_shutdown_to(&mut self, target: u64) {
        log::info!("{} transfers leadership to peer {target}, because its store is stopping", self.tag());
        self.transfer_targets.record(target);
        self.raft_group.transfer_leader(target);
    }

    /// Chooses the voter to which this leader transfers its leadership before a shutdown. Voters that it has
    /// already tried are skipped until it has tried them all. Prefers voters that are keeping up (Raft's
    /// `Replicate` state), and among them the one with the longest log. Returns `None` if this peer is the
    /// only voter.
    fn choose_transfer_target(&mut self) -> Option<u64> {
        let other_voters: Vec<u64> =
            self.raft_group.conf_state().voters.into_iter().filter(|id| *id != self.peer_id()).collect();
        self.transfer_targets.pick_next(&other_voters, |id| {
            let progress = self.raft_group.progress(id);
            progress.map(|progress| (progress.state == ProgressState::Replicate, progress.matched))
        })
    }

    /// Returns the target of the leader transfer that is in progress because the store is stopping, if there
    /// is one.
    pub fn shutdown_transfer_target(&self) -> Option<metapb::Peer> {
        let transferee = self.raft_group.transferee();
        let is_for_shutdown = transferee != raft::NONE && self.transfer_targets.was_tried(transferee);
        if is_for_shutdown { self.get_peer_from_cache(transferee) } else { None }
    }

    /// Checks that this peer is not transferring leadership before a shutdown. Such a leader only redirects
    /// its clients.
    ///
    /// # Errors
    /// `NotLeader`, which names the transfer target as the leader.
    pub fn check_no_shutdown_transfer(&self) -> Result<(), Error> {
        match self.shutdown_transfer_target() {
            None => Ok(()),
            leader => Err(Error::NotLeader { region_id: self.region_id(), leader }),
        }
    }
}
