//! Handing over all that a store leads, because it is about to stop.
//!
//! # Propose
//! Not an entry: each leader of the store chooses an heir and tells Raft ([`super::transfer_leader`] is the same wish for one
//! region and one peer). Whether leadership moves is for the store's owner to see, who repeats the wish until it has.
//!
//! From then on commands are sent to the heir. What was proposed before is in the heir's log when it is elected, since Raft
//! brings it up to date first: it is committed by the heir, applied here, and answered here.

use proto::metapb;
use raft::ProgressState;

use crate::raftstore::error::Error;
use crate::raftstore::peer::Peer;

impl Peer {
    /// The store is about to stop: hands leadership over, if this peer leads and another voter can follow it. An heir has an
    /// election timeout to take over (Raft's rule); the next call chooses another one then.
    pub fn on_hand_over(&mut self) {
        let transferee = self.raft_group.transferee();
        if !self.is_leader() || transferee != raft::NONE {
            return;
        }
        let Some(heir) = self.choose_heir() else { return };
        log::info!("{} hands over to peer {heir}, as its store stops", self.tag());
        self.raft_group.transfer_leader(heir);
    }

    /// The voter with the longest log, of those that keep up; of those that were not asked yet, if there are any. `None` if
    /// this peer votes alone.
    fn choose_heir(&mut self) -> Option<u64> {
        let others: Vec<u64> =
            self.raft_group.conf_state().voters.into_iter().filter(|id| *id != self.peer_id()).collect();
        self.heirs.ask(&others, |id| {
            let known = self.raft_group.progress(id);
            known.map(|known| (known.state == ProgressState::Replicate, known.matched))
        })
    }

    /// Whom to send commands to instead, while leadership is handed over because the store stops.
    pub fn heir(&self) -> Option<metapb::Peer> {
        let transferee = self.raft_group.transferee();
        let is_heir = transferee != raft::NONE && self.heirs.was_asked(transferee);
        if is_heir { self.get_peer_from_cache(transferee) } else { None }
    }

    /// That another peer is about to lead: a leader that is handing over can do nothing for its clients but send them on.
    ///
    /// # Errors
    /// `NotLeader`, with the heir.
    pub fn check_not_handing_over(&self) -> Result<(), Error> {
        match self.heir() {
            None => Ok(()),
            leader => Err(Error::NotLeader { region_id: self.region_id(), leader }),
        }
    }
}
