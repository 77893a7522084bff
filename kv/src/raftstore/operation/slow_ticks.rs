//! Slows Raft's clock in regions that are in light use, if the store has many of them.
//!
//! A region that gets a request every second never hibernates. With a thousand such regions, ticks and
//! heartbeats would cost about as much as the requests. So while many peers of a store are awake, a *steady*
//! peer receives only every third tick. A leader is steady while nothing waits for its next heartbeat, and a
//! follower until that heartbeat is overdue. The peer's other timers count the skipped ticks too.
//!
//! This is safe for the same reason as [hibernation](super::hibernate). Its price is that an election after
//! a failure starts about half an election timeout later.
//!
//! CockroachDB instead sends one heartbeat per pair of stores, and its followers derive their leaders'
//! liveness from that. This needs support in Raft, for elections, check-quorum and leases. Slowing the clock
//! needs none, and adds no message to the protocol between stores.

use raft::ProgressState;

use crate::raftstore::context::StoreContext;
use crate::raftstore::peer::Peer;

/// The number of a store's peers that must be awake before any of them skips ticks. The heartbeats of fewer
/// regions cost too little to be worth a later election.
const AWAKE_PEERS_MIN: usize = 64;

impl Peer {
    /// Skips the current tick and returns `true`, if this peer can do without it. `awake_peers` is the number
    /// of the store's peers that are not hibernating.
    pub(crate) fn try_skip_tick(&mut self, awake_peers: usize) -> bool {
        awake_peers >= AWAKE_PEERS_MIN && self.is_steady_for_ticks() && self.tick_rate.try_skip()
    }

    /// Advances all timers except Raft's by the ticks that this peer has skipped.
    pub(crate) fn count_skipped_ticks(&mut self, ctx: &StoreContext) {
        for _ in 0..self.tick_rate.take_uncounted() {
            self.advance_timers(ctx, false);
        }
    }

    fn is_steady_for_ticks(&self) -> bool {
        if !self.is_alive() || self.has_incoming_snapshot() {
            return false;
        }
        if !self.is_leader() {
            let silent_ticks = self.contact.ticks_without_leader(self.ticker.now());
            return self.leader_id() != raft::NONE && !self.tick_rate.is_overdue(silent_ticks);
        }
        let raft = &self.raft_group;
        let is_catching_up = |id: u64| {
            raft.progress(id).is_some_and(|progress| progress.state != ProgressState::Replicate)
                && id != self.peer_id()
                && self.silences.down().all(|down| down != id)
        };
        raft.commit_index() == raft.last_index()
            && raft.transferee() == raft::NONE
            && self.pending_reads.is_empty()
            && !self.quorum_probes.is_waiting()
            && !self.hibernation.is_awaiting_confirmations()
            && !self.region().peers.iter().any(|peer| is_catching_up(peer.id))
    }
}
