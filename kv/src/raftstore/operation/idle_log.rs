//! Compacts the log of a region that no longer receives writes.
//!
//! The regular compaction ([`super::compact_log`]) waits until the log has enough entries or is very large. A
//! few large entries would therefore stay forever once the writes stop.
//!
//! # Propose
//! When its log has not grown for `raft_log_idle_ticks`, the leader proposes to compact all of it. If a
//! follower still lacks entries, that would force the follower to fetch a snapshot. In that case the leader
//! waits longer, and leaves a small log uncompacted.
//!
//! # Apply
//! See [`super::compact_log`].

use raft::LogId;

use crate::raftstore::command::AdminCommand;
use crate::raftstore::context::StoreContext;
use crate::raftstore::peer::Peer;

/// The minimum size in bytes at which an idle region's log is compacted. A smaller log is not worth the
/// compaction's own log entry.
const LOG_BYTES_MIN: u64 = 16 << 10;
/// The log size in bytes from which an idle region compacts its log even though a follower still lacks
/// entries. That follower will need a snapshot afterwards, which is not worth it for a smaller log.
const LAGGING_LOG_BYTES_MIN: u64 = 1 << 20;
/// The multiplier for `raft_log_idle_ticks` while a follower lags. A leader normally compacts its whole log
/// after that many ticks without a write. The longer wait gives the follower time to restart and catch up
/// from the log.
const LAGGING_FACTOR: u64 = 12;

impl Peer {
    /// Proposes to compact the whole log if this peer is the leader and the region is idle. Called on each
    /// log GC tick.
    pub fn maybe_compact_idle_log(&mut self, ctx: &StoreContext) {
        let index = self.raft_group.last_index();
        let idle_ticks = self.handed.idle_ticks(index, self.ticker.now());
        let is_due = self.idle_ticks_before_compaction(ctx).is_some_and(|ticks| idle_ticks >= ticks);
        if !is_due || self.get_store().applied_index() < index {
            return;
        }
        let Some(term) = self.raft_group.log_term(index) else { return };
        self.propose_own(ctx, AdminCommand::CompactLog(LogId { term, index }));
        if self.raft_group.last_index() > index {
            self.handed.on_compaction_proposed(self.term(), index);
        }
    }

    /// Returns whether this peer will compact its log if the region stays idle. The peer must not hibernate
    /// until it has done so.
    pub fn has_idle_log_to_compact(&self, ctx: &StoreContext) -> bool {
        self.idle_ticks_before_compaction(ctx).is_some()
    }

    /// Returns the idle ticks after which this peer compacts its whole log, or `None` if it keeps the log.
    fn idle_ticks_before_compaction(&self, ctx: &StoreContext) -> Option<u64> {
        let ticks = u64::from(ctx.config.raft_log_idle_ticks);
        if ticks == 0 || !self.is_leader() || self.handed.bytes_at_most() < LOG_BYTES_MIN {
            return None;
        }
        let matched = |id: u64| self.raft_group.progress(id).map_or(0, |progress| progress.matched);
        let last = self.raft_group.last_index();
        let lagging: Vec<u64> =
            self.region().peers.iter().map(|peer| peer.id).filter(|id| matched(*id) < last).collect();
        if lagging.is_empty() {
            return Some(ticks);
        }
        // The receiver of a snapshot needs the entries after it.
        let awaits_snapshot = |id: &u64| {
            self.raft_group
                .progress(*id)
                .is_some_and(|progress| progress.state == raft::ProgressState::Snapshot)
        };
        let is_worthwhile =
            self.handed.bytes() >= LAGGING_LOG_BYTES_MIN && !lagging.iter().any(awaits_snapshot);
        is_worthwhile.then_some(ticks * LAGGING_FACTOR)
    }
}
