//! Lists the graded tests of log compaction and snapshots in the store (course part 2c) that are not
//! simulations. They are the unit tests, and one test on real threads and disks. They are worth 35 points,
//! and the simulated tests in `p2c_sim.rs` are worth another 45.

use harness::suite::{Test, exact, long, real as on_threads};

use crate::unit::p2c::{compact, generate, install, left, modes, states};
use crate::unit::real;

const PART: &str = "2c-store";
const COMPACT: &str = "2c-store.md#compact";
const GENERATE: &str = "2c-store.md#generate";
const INSTALL: &str = "2c-store.md#install";

/// The unit tests of part 2c-store, in the order in which they run.
#[rustfmt::skip]
pub static EXACT: &[Test] = &[
    exact(PART, "when_and_how_far_by_the_table", 1, COMPACT, "a log that is far past its limit is compacted, but never beyond the last free index", compact::when_and_how_far_by_the_table),
    exact(PART, "compact_log_truncates", 1, COMPACT, "CompactLog advances the truncated state, and the compacted entries are deleted from disk", compact::compact_log_truncates),
    exact(PART, "truncated_index_never_moves_back", 1, COMPACT, "the truncated index never decreases and never passes the applied index", compact::truncated_index_never_moves_back),
    exact(PART, "kvdb_is_synced_before_entries_go", 1, COMPACT, "kvdb is synced before entries are deleted", compact::kvdb_is_synced_before_entries_go),
    exact(PART, "deleted_index_is_kept", 1, COMPACT, "the index up to which the log has been deleted is persisted", compact::deleted_index_is_kept),
    exact(PART, "worker_deletes_no_more_than_it_may", 1, COMPACT, "the log GC worker deletes an entry only if its task and the truncated index in kvdb both cover it", compact::worker_deletes_no_more_than_it_may),
    long(PART, "worker_may_be_stopped_anywhere", 1, COMPACT, "the log GC worker reports what it has deleted, and leaks no entries after a power loss or a disk failure", left::worker_may_be_stopped_anywhere),
    exact(PART, "leader_compacts_by_itself", 1, COMPACT, "a leader compacts its log automatically, and stops when it is idle", compact::leader_compacts_by_itself),
    long(PART, "size_of_the_log_is_known", 1, COMPACT, "a leader tracks the size of its log and compacts it when it is too large", left::size_of_the_log_is_known),
    exact(PART, "snapshot_is_asked_for_once", 1, GENERATE, "repeated snapshot requests from Raft start only one generation task", generate::snapshot_is_asked_for_once),
    exact(PART, "failed_attempt_is_repeated", 1, GENERATE, "failed snapshot generation is retried", generate::failed_attempt_is_repeated),
    exact(PART, "snapshots_are_made_in_turn", 1, GENERATE, "a new snapshot can be generated after the previous one was delivered", generate::snapshots_are_made_in_turn),
    exact(PART, "old_snapshot_is_not_sent", 1, GENERATE, "a snapshot older than the truncated index is not sent", generate::old_snapshot_is_not_sent),
    exact(PART, "snapshot_is_of_one_moment", 1, GENERATE, "a snapshot, and the batch that is written for it, contain exactly the data at their index", generate::snapshot_is_of_one_moment),
    exact(PART, "snapshot_bears_the_term_of_its_entry", 1, GENERATE, "a snapshot carries the term of the entry at its index", generate::snapshot_bears_the_term_of_its_entry),
    exact(PART, "lost_snapshot_is_sent_again", 1, GENERATE, "a lost snapshot is sent again", generate::lost_snapshot_is_sent_again),
    exact(PART, "snapshot_replaces_the_states", 1, INSTALL, "a snapshot replaces a peer's log, states and region metadata together", states::snapshot_replaces_the_states),
    exact(PART, "new_peer_gets_its_states", 1, INSTALL, "a snapshot initializes the Raft, apply and region states of an uninitialized peer", states::new_peer_gets_its_states),
    exact(PART, "data_is_asked_for", 1, INSTALL, "the region worker is asked to install the snapshot's data, and is asked again after a restart", states::data_is_asked_for),
    exact(PART, "entries_follow_the_snapshot", 1, INSTALL, "entries in the same Ready as a snapshot are appended after it", states::entries_follow_the_snapshot),
    long(PART, "power_cut_between_the_databases", 1, INSTALL, "a power loss between the writes to kvdb and raftdb leaves either the old or the new peer state", states::power_cut_between_the_databases),
    exact(PART, "snapshot_of_another_region_is_refused", 1, INSTALL, "a snapshot of another region is rejected", states::snapshot_of_another_region_is_refused),
    exact(PART, "forgotten_region_leaves_nothing", 1, INSTALL, "clearing a region's metadata removes all of it and leaves other regions intact", left::forgotten_region_leaves_nothing),
    exact(PART, "snapshot_replaces_the_data", 1, INSTALL, "installing a snapshot replaces the region's data with exactly the snapshot's data", install::snapshot_replaces_the_data),
    exact(PART, "nothing_is_left_behind", 1, INSTALL, "a finished snapshot installation leaves no temporary state, and is not repeated", install::nothing_is_left_behind),
    exact(PART, "compaction_goes_on_behind_a_snapshot", 1, INSTALL, "the first compaction after a snapshot starts after the snapshot's index", left::compaction_goes_on_behind_a_snapshot),
    exact(PART, "peer_waits_for_its_data", 1, INSTALL, "a peer pauses until the snapshot's data is installed, and then resumes", install::peer_waits_for_its_data),
    exact(PART, "raft_is_told_that_it_is_applied", 1, INSTALL, "Raft, the leader and the rest of the store learn of an installed snapshot", install::raft_is_told_that_it_is_applied),
    exact(PART, "damaged_file_stops_the_store", 1, INSTALL, "a corrupt snapshot file, or an unreadable state, stops the store", install::damaged_file_stops_the_store),
    exact(PART, "kvdb_is_durable_before_the_log_goes", 1, INSTALL, "kvdb is synced before the old log is deleted", install::kvdb_is_durable_before_the_log_goes),
    long(PART, "power_cut_anywhere_in_an_installation", 2, INSTALL, "a power loss at any point of a snapshot installation loses nothing", install::power_cut_anywhere_in_an_installation),
    long(PART, "log_is_truncated_in_every_role", 1, COMPACT, "repeated compactions and snapshots work in every role, with a lagging apply FSM, and with hibernation", modes::log_is_truncated_in_every_role),
];

/// The test on real threads and disks. It runs last, after the simulations.
#[rustfmt::skip]
pub static REAL: &[Test] = &[
    on_threads(PART, "store_comes_back_by_a_snapshot", 2, "2c-store.md#the-real-thing", "on real threads and disks, a restarted store catches up from a snapshot", real::store_comes_back_by_a_snapshot),
];
