//! Log compaction, which keeps the Raft log from growing forever.
//!
//! # Propose
//! The leader periodically proposes to compact the entries that all peers have
//! ([`Peer::on_raft_gc_log_tick`]). If the log exceeds a limit, it compacts at least half, and a peer that
//! still needs those entries gets a snapshot.
//!
//! While a snapshot is being generated, sent or installed, the entries after it are kept even beyond that
//! limit. Otherwise the receiver would need another snapshot as soon as it had installed this one. This
//! exception ends at `raft_log_bytes_max`, because the receiver may never return.
//!
//! # Apply
//! Every replica advances its truncated state (`Apply::exec_compact_log`), which hides the entries from Raft.
//!
//! # After apply
//! A worker deletes the entries from disk ([`Peer::on_ready_compact_log`]).

use proto::metapb;
use proto::raft_serverpb::RaftTruncatedState;
use raft::LogId;

use crate::config::RaftStoreConfig;
use crate::raftstore::apply::Apply;
use crate::raftstore::command::AdminCommand;
use crate::raftstore::context::StoreContext;
use crate::raftstore::error::{Error, Result};
use crate::raftstore::msg::ExecResult;
use crate::raftstore::peer::Peer;
use crate::raftstore::task::RaftLogGcTask;
use crate::raftstore::ticker::PeerTick;

/// The facts about the leader's log that decide whether to compact it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogExtent {
    /// The first entry that is not covered by an applied or proposed compaction.
    pub first_index: u64,
    /// The last entry that all peers are known to have, or 0 if one of them has not responded yet.
    pub replicated_index: u64,
    /// The last entry that the leader has applied.
    pub applied_index: u64,
    /// The highest log index that is free to be compacted. Normally this is the applied index. It is lower
    /// while a follower is receiving a snapshot, because that follower will need the entries after the
    /// snapshot.
    pub last_free_index: u64,
    /// The approximate size of the applied entries in the log, in bytes.
    pub bytes: u64,
}

/// Decides how much of the Raft log to compact. Returns the last index to remove (inclusive), or `None` if
/// the log should not be compacted now. The indexes and `bytes` below are fields of `log`, and the limits are
/// options in `config`. Any of the other indexes may be below `first_index`.
///
/// The log is *too large* if `applied_index` is at least `raft_log_gc_count_limit` past `first_index`, or if
/// `bytes` is at least `raft_log_gc_bytes_limit`. Such a log must shrink, even if a follower lags. A shorter log
/// should keep what the slowest peer needs. Each compaction adds an entry, so a shorter log is not compacted for
/// only a few (`raft_log_gc_threshold`), or a region that gets no writes would compact forever.
///
/// A compaction removes at least one entry. The entries from `last_free_index` on always stay. The log is thus
/// never empty, and keeps what the apply FSM and the receiver of a snapshot need.
///
/// Our policy removes as many entries as these rules allow:
/// - A log that is not too large is compacted only if `replicated_index` is more than `raft_log_gc_threshold`
///   past `first_index`.
/// - The entries from `replicated_index` on stay for the slowest peer, except in the older half of a log that
///   is too large. The newer half starts midway between `first_index` and `applied_index`, rounded down.
pub fn compact_index(log: &LogExtent, config: &RaftStoreConfig) -> Option<u64> {
    let applied = log.applied_index.saturating_sub(log.first_index);
    let replicated = log.replicated_index.saturating_sub(log.first_index);
    let too_long = applied > 0 && applied >= config.raft_log_gc_count_limit;
    let index = if too_long || log.bytes >= config.raft_log_gc_bytes_limit {
        // Keep the newer half, which may be enough for a peer that has just returned.
        log.replicated_index.max(log.first_index + applied / 2)
    } else if replicated > config.raft_log_gc_threshold {
        // Without a threshold, compaction would never stop, because each command adds an entry to the log.
        log.replicated_index
    } else {
        return None;
    };
    let last_dropped = index.min(log.last_free_index).checked_sub(1)?;
    (last_dropped >= log.first_index).then_some(last_dropped)
}

impl Peer {
    /// Handles the periodic log GC tick. Every peer evicts the entries that it no longer needs from its
    /// cache. The leader also proposes a compaction if one is due, and schedules the next tick.
    pub fn on_raft_gc_log_tick(&mut self, ctx: &StoreContext) {
        let log = self.log_extent(ctx);
        self.catching_up.on_log_gc_tick(log.applied_index);
        if !self.is_leader() {
            return self.mut_store().compact_cache_to(log.applied_index + 1);
        }
        self.mut_store().compact_cache_to(log.replicated_index.min(log.applied_index) + 1);
        self.ticker.schedule(PeerTick::RaftLogGc, &ctx.config);
        if self.handed.proposed_compact_index(self.term()) > self.get_store().truncated_index() {
            // A compaction is pending. Its bytes still count, and would wrongly trigger another one.
            return;
        }
        let Some(index) = compact_index(&log, &ctx.config) else { return };
        let Some(term) = self.raft_group.log_term(index) else { return };
        let last_index_before = self.raft_group.last_index();
        self.propose_own(ctx, AdminCommand::CompactLog(LogId { term, index }));
        if self.raft_group.last_index() > last_index_before {
            self.handed.on_compaction_proposed(self.term(), index);
        }
    }

    /// Returns whether the next log GC tick will propose a compaction.
    pub fn has_log_to_compact(&mut self, ctx: &StoreContext) -> bool {
        ctx.config.raft_log_gc_ticks > 0 && compact_index(&self.log_extent(ctx), &ctx.config).is_some()
    }

    fn log_extent(&mut self, ctx: &StoreContext) -> LogExtent {
        let last_free_index = self.last_free_index(ctx);
        let store = self.get_store();
        // Treat a compaction proposed in this term as done. Proposing it again would only lengthen the log.
        let compacting = self.handed.proposed_compact_index(self.term());
        let matched = |id: u64| self.raft_group.progress(id).map_or(0, |progress| progress.matched);
        LogExtent {
            first_index: store.truncated_index().max(compacting) + 1,
            replicated_index: self.region().peers.iter().map(|peer| matched(peer.id)).min().unwrap_or(0),
            applied_index: store.applied_index(),
            last_free_index,
            bytes: self.handed.bytes(),
        }
    }

    /// Returns the highest index up to which the log may be compacted. It is the applied index, or lower if
    /// the receiver of a snapshot will need later entries. See [`LogExtent`].
    fn last_free_index(&mut self, ctx: &StoreContext) -> u64 {
        let store = self.raft_group.storage();
        let (truncated, applied) = (store.truncated_index(), store.applied_index());
        let matched = |id: u64| self.raft_group.progress(id).map(|progress| progress.matched);
        let sent = self.catching_up.log_floor(self.raft_group.term(), (truncated, applied), matched);
        // The peer for which a snapshot is being generated may have been removed, or may have caught up.
        let is_lagging = |peer: &metapb::Peer| matched(peer.id).is_none_or(|matched| matched < truncated);
        let is_awaited = self.region().peers.iter().any(is_lagging);
        let generated = store.snapshot_floor().filter(|index| *index >= truncated && is_awaited);
        // Stop keeping entries for a slow peer if they could fill the disk and block writes.
        if self.handed.bytes() >= ctx.config.raft_log_bytes_max || self.check_room(ctx).is_err() {
            return applied;
        }
        sent.into_iter().chain(generated).fold(applied, u64::min)
    }

    /// Schedules a task that deletes the entries of an applied log compaction from disk. The compaction
    /// removed the entries from `first_index` to `truncated_index` (inclusive).
    pub fn on_ready_compact_log(&mut self, ctx: &StoreContext, first_index: u64, truncated_index: u64) {
        let task = RaftLogGcTask { region_id: self.region_id(), end_index: truncated_index + 1 };
        if ctx.schedulers.raftlog_gc.schedule(task).is_err() {
            log::debug!(
                "{} does not delete the entries {first_index} to {truncated_index}: the store is stopping",
                self.tag()
            );
        }
    }
}

impl Apply {
    /// Sets the truncated state to `last`, the last entry to discard, and reports the compaction to the peer
    /// FSM. Does nothing if the log is already compacted that far, because the truncated index must never
    /// decrease.
    ///
    /// # Errors
    /// `Invalid` if the entry `last` is not applied yet.
    pub fn exec_compact_log(&mut self, last: LogId) -> Result<()> {
        let truncated = self.apply_state().truncated_state.unwrap_or_default();
        if last.index <= truncated.index {
            return Ok(());
        }
        let applied = self.applied_index();
        if last.index > applied {
            return Err(Error::Invalid(format!(
                "cannot compact the log up to index {}: the applied index is only {applied}",
                last.index
            )));
        }
        self.set_truncated(RaftTruncatedState { index: last.index, term: last.term });
        self.push_exec_result(ExecResult::CompactLog {
            first_index: truncated.index + 1,
            truncated_index: last.index,
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: fn() -> RaftStoreConfig = || RaftStoreConfig {
        raft_log_gc_threshold: 10,
        raft_log_gc_count_limit: 100,
        raft_log_gc_bytes_limit: 1000,
        ..RaftStoreConfig::default()
    };

    fn decide(first_index: u64, replicated_index: u64, applied_index: u64, bytes: u64) -> Option<u64> {
        let last_free_index = applied_index;
        compact_index(
            &LogExtent { first_index, replicated_index, applied_index, last_free_index, bytes },
            &CONFIG(),
        )
    }

    #[test]
    fn short_log_is_not_compacted() {
        assert_eq!(decide(6, 16, 20, 0), None, "ten entries are not more than ten");
        assert_eq!(decide(6, 0, 20, 0), None, "nothing is known of one peer");
        assert_eq!(decide(6, 3, 20, 0), None, "one peer needs a snapshot anyway");
        assert_eq!(decide(1, 0, 0, 0), None, "nothing is applied");
        assert_eq!(decide(1, 0, 0, 5000), None);
    }

    #[test]
    fn fully_replicated_entries_are_compacted_except_the_last() {
        assert_eq!(decide(6, 17, 20, 0), Some(16));
    }

    #[test]
    fn unapplied_entries_are_never_compacted() {
        assert_eq!(decide(6, 50, 20, 0), Some(19));
        assert_eq!(decide(6, 50, 7, 0), Some(6));
        assert_eq!(decide(6, 50, 6, 0), None);
    }

    #[test]
    fn log_over_the_count_limit_is_halved_despite_lagging_followers() {
        assert_eq!(decide(6, 6, 105, 0), None);
        assert_eq!(decide(6, 6, 106, 0), Some(55));
        assert_eq!(decide(6, 0, 106, 0), Some(55));
        assert_eq!(decide(6, 0, 107, 0), Some(55));
        assert_eq!(decide(6, 80, 106, 0), Some(79), "all hold more than half");
        assert_eq!(decide(6, 200, 106, 0), Some(105));
    }

    #[test]
    fn log_over_the_byte_limit_is_halved_despite_lagging_followers() {
        assert_eq!(decide(6, 6, 20, 999), None);
        assert_eq!(decide(6, 6, 20, 1000), Some(12));
        assert_eq!(decide(6, 6, 7, 1000), None, "one of two entries would be all but the last");
    }

    #[test]
    fn entries_after_an_in_flight_snapshot_are_kept() {
        let decide = |replicated_index: u64, last_free_index: u64, bytes: u64| {
            let log =
                LogExtent { first_index: 6, replicated_index, applied_index: 406, last_free_index, bytes };
            compact_index(&log, &CONFIG())
        };
        assert_eq!(decide(0, 206, 0), Some(205));
        assert_eq!(decide(0, 205, 0), Some(204));
        assert_eq!(decide(0, 50, 5000), Some(49));
        assert_eq!(decide(100, 50, 5000), Some(49));
        assert_eq!(decide(0, 7, 5000), Some(6));
        assert_eq!(decide(0, 6, 5000), None);
        assert_eq!(decide(0, 0, 5000), None);
    }
}
