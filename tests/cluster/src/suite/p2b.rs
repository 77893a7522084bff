//! Part 2b, the replicated store: the unit tests and the test on real threads and disks, 91 of 200 points.

use harness::suite::{Test, exact, long, points, real as on_threads};

use crate::unit::p2b::{
    answers, apply, batch, log, modes, propose, read, ready, refusals, restart, save, whole, write,
};
use crate::unit::real;

const PART: &str = "2b";
const LOG: &str = "2b-store.md#log";
const SAVE: &str = "2b-store.md#save";
const PROPOSE: &str = "2b-store.md#propose";
const READY: &str = "2b-store.md#ready";
const APPLY: &str = "2b-store.md#apply";
const WRITE: &str = "2b-store.md#write";
const BATCH: &str = "2b-store.md#batch";
const READ: &str = "2b-store.md#read";
const COSTS: &str = "2b-store.md#costs";
const RESTART: &str = "2b-store.md#restart";

/// The unit tests of part 2b, in the order in which they run.
#[rustfmt::skip]
pub static EXACT: &[Test] = &[
    exact(PART, "entries_are_written", 1, LOG, "all entries of a Ready are written to the log and survive a power loss", log::entries_are_written),
    exact(PART, "last_index_is_saved", 1, LOG, "the persisted Raft state records the last log index", log::last_index_is_saved),
    exact(PART, "old_tail_is_deleted", 2, LOG, "overwriting conflicting entries also deletes the old entries after them", log::old_tail_is_deleted),
    exact(PART, "last_term_moves", 1, LOG, "appending entries updates the term of the last entry", log::last_term_moves),
    exact(PART, "memory_agrees_with_the_disk", 1, LOG, "the entry cache matches the log on disk", log::memory_agrees_with_the_disk),
    exact(PART, "no_entries_change_nothing", 1, LOG, "appending no entries leaves the log unchanged", log::no_entries_change_nothing),
    exact(PART, "other_regions_are_left_alone", 1, LOG, "a peer writes only under the keys of its own region", log::other_regions_are_left_alone),
    exact(PART, "vote_is_saved", 2, SAVE, "term and vote survive a power loss even if the Ready has no entries", save::vote_is_saved),
    exact(PART, "vote_of_a_new_peer_is_saved", 1, SAVE, "the vote of an uninitialized peer survives a power loss", save::vote_of_a_new_peer_is_saved),
    exact(PART, "commit_alone_is_saved", 1, SAVE, "a Ready that changes only the commit index keeps the term, the vote and the last index", save::commit_alone_is_saved),
    exact(PART, "entries_and_hard_state_are_saved", 1, SAVE, "a Ready without a snapshot saves its entries and its hard state, and writes nothing to kvdb", save::entries_and_hard_state_are_saved),
    exact(PART, "sync_is_asked_for", 2, SAVE, "a Ready that must be synced requests an fsync", save::sync_is_asked_for),
    exact(PART, "sync_is_never_taken_back", 1, SAVE, "a peer never cancels an fsync that another peer requested for their shared write batch", save::sync_is_never_taken_back),
    exact(PART, "writes_of_other_peers_stay", 1, SAVE, "saving a Ready only adds to the shared write batches, and keeps the writes of other peers", save::writes_of_other_peers_stay),
    exact(PART, "follower_names_the_leader", 1, PROPOSE, "a follower responds with NotLeader, and names the leader if it knows one", propose::follower_names_the_leader),
    // The next four cover the path of a plain command, which all later tests take.
    exact(PART, "nothing_leaves_between_the_halves", 1, READY, "a Ready's messages and committed entries take effect after its writes are persisted, and not before", ready::nothing_leaves_between_the_halves),
    exact(PART, "applied_index_moves_with_every_entry", 1, APPLY, "every committed entry is applied, and advances the applied index", apply::applied_index_moves_with_every_entry),
    exact(PART, "entry_holds_the_command", 1, PROPOSE, "the log entry contains the command unchanged", propose::entry_holds_the_command),
    exact(PART, "each_command_waits_for_its_entry", 2, PROPOSE, "each command gets the response for its own log entry", propose::each_command_waits_for_its_entry),
    exact(PART, "old_term_is_stale", 1, PROPOSE, "a command is served unless the term in its header is too old", propose::old_term_is_stale),
    exact(PART, "other_store_is_refused", 1, PROPOSE, "a command addressed to another store is rejected", refusals::other_store_is_refused),
    exact(PART, "other_epoch_is_refused", 1, PROPOSE, "a command with a different epoch is rejected, and the error carries the current region", refusals::other_epoch_is_refused),
    exact(PART, "impossible_keys_are_refused", 1, PROPOSE, "a command with a key outside the region is rejected and changes nothing", propose::impossible_keys_are_refused),
    exact(PART, "too_large_is_refused", 1, PROPOSE, "a command is rejected if it exceeds the entry size limit by even one byte", propose::too_large_is_refused),
    exact(PART, "nothing_is_answered_before_a_majority_has_it", 1, PROPOSE, "no command gets a response before a majority has stored its entry", propose::nothing_is_answered_before_a_majority_has_it),
    exact(PART, "every_fault_is_refused", 1, PROPOSE, "a leader rejects a command for another peer, and a follower rejects every command", refusals::every_fault_is_refused),
    exact(PART, "refused_by_raft_is_answered", 1, PROPOSE, "a command whose proposal Raft drops gets an error response", refusals::refused_by_raft_is_answered),
    exact(PART, "refused_commands_leave_the_others_alone", 1, PROPOSE, "a rejected command does not affect other pending commands", refusals::refused_commands_leave_the_others_alone),
    long(PART, "majority_serves_while_a_follower_is_away", 1, PROPOSE, "a majority keeps serving requests however long a follower is down", whole::majority_serves_while_a_follower_is_away),
    exact(PART, "nothing_is_sent_before_it_is_durable", 2, READY, "a message is sent only after the state that it depends on is durable", ready::nothing_is_sent_before_it_is_durable),
    exact(PART, "promises_survive_a_power_cut_anywhere", 2, READY, "votes and acknowledged entries survive a power loss after any write", ready::promises_survive_a_power_cut_anywhere),
    exact(PART, "nothing_is_applied_before_it_is_durable", 1, READY, "an entry is applied only after it is durable in the log", ready::nothing_is_applied_before_it_is_durable),
    exact(PART, "messages_and_committed_entries_go_together", 1, READY, "a Ready with both messages and committed entries is handled completely", ready::messages_and_committed_entries_go_together),
    long(PART, "committed_entries_are_handed_on_in_order", 1, READY, "every committed entry goes to the apply FSM once and in order, and counts as applied when that FSM reports it", ready::committed_entries_are_handed_on_in_order),
    exact(PART, "lone_peer_goes_on_by_itself", 2, READY, "a peer that has another Ready pending is polled again", ready::lone_peer_goes_on_by_itself),
    exact(PART, "a_round_may_commit_and_propose", points(1, 3), READY, "one poller iteration may commit one entry and propose another", ready::a_round_may_commit_and_propose),
    exact(PART, "new_leaders_are_known", 1, READY, "the store's metadata and a leader's periodic jobs follow each change of leader or role", whole::new_leaders_are_known),
    long(PART, "a_burst_is_applied_at_once", 1, READY, "a burst of writes is applied without waiting for a tick", whole::a_burst_is_applied_at_once),
    exact(PART, "work_is_in_proportion", 1, COSTS, "the number of writes, fsyncs and messages is proportional to the number of entries", whole::work_is_in_proportion),
    exact(PART, "data_and_applied_index_survive_together", 2, BATCH, "data and applied index are written in the same batch", apply::data_and_applied_index_survive_together),
    exact(PART, "restart_applies_what_is_missing", 2, APPLY, "after a restart, unapplied entries are applied and none is applied twice", apply::restart_applies_what_is_missing),
    exact(PART, "old_values_do_not_come_back", 1, APPLY, "a later batch never restores an overwritten value", apply::old_values_do_not_come_back),
    exact(PART, "overwritten_commands_are_stale", 2, APPLY, "a command whose entry was overwritten fails, so that its client can retry", apply::overwritten_commands_are_stale),
    exact(PART, "command_survives_its_leader", 1, APPLY, "a command succeeds if the next leader commits its entry", apply::command_survives_its_leader),
    exact(PART, "pending_commands_by_the_table", 2, APPLY, "the queue of pending commands returns each command as soon as its outcome is known, and only then", apply::pending_commands_by_the_table),
    exact(PART, "answers_come_after_the_write", 2, BATCH, "a response is sent only after the command's changes are written", batch::answers_come_after_the_write),
    exact(PART, "idle_apply_fsm_writes_nothing", 1, BATCH, "an apply FSM that has applied nothing does not write its apply state", batch::idle_apply_fsm_writes_nothing),
    exact(PART, "marked_batch_is_synced", 1, BATCH, "a batch of kvdb is synced if it asks for that", batch::marked_batch_is_synced),
    exact(PART, "large_rounds_are_written_in_batches", 1, APPLY, "a long run of entries is written in batches of a bounded size", batch::large_rounds_are_written_in_batches),
    exact(PART, "answers_match_their_entries", 2, APPLY, "each response describes the result of the command's own entry", answers::answers_match_their_entries),
    exact(PART, "regions_share_a_store", 1, APPLY, "two regions on one store do not interfere with each other", whole::regions_share_a_store),
    exact(PART, "damaged_entry_stops_the_store", 1, APPLY, "an entry that cannot be decoded, or that the engine fails to execute, stops the store", apply::damaged_entry_stops_the_store),
    exact(PART, "epoch_is_checked_again", 1, APPLY, "a write with another epoch is validated again when it is applied, alike on every peer", apply::epoch_is_checked_again),
    exact(PART, "put_goes_to_its_family", 1, WRITE, "a put goes to the column family that it names", write::put_goes_to_its_family),
    exact(PART, "delete_goes_to_its_family", 1, WRITE, "a delete goes to the column family that it names", write::delete_goes_to_its_family),
    exact(PART, "all_requests_are_carried_out", 1, WRITE, "all requests of a command are executed in order, and each gets a response of its type", write::all_requests_are_carried_out),
    exact(PART, "delete_range_deletes_the_range", 1, WRITE, "a range deletion removes exactly the keys in its range", write::delete_range_deletes_the_range),
    exact(PART, "refused_command_changes_nothing", 2, WRITE, "a command is executed completely or not at all", apply::refused_command_changes_nothing),
    exact(PART, "a_region_takes_turns", 1, WRITE, "a region with many writes lets the apply thread serve other regions in between", whole::a_region_takes_turns),
    exact(PART, "reads_take_their_turn", 2, READ, "a read sees exactly the writes that precede it in the log", read::reads_take_their_turn),
    exact(PART, "get_reads_its_family", 1, READ, "a get reads the column family that it names", read::get_reads_its_family),
    exact(PART, "snap_stands_still", 1, READ, "a snapshot returned for reading does not see later writes", read::snap_stands_still),
    exact(PART, "deposed_leader_answers_no_read", 2, READ, "a deposed leader serves no read", read::deposed_leader_answers_no_read),
    exact(PART, "reads_of_others_are_passed_over", 1, READ, "applying a read that no local client waits for changes no data", read::reads_of_others_are_passed_over),
    exact(PART, "store_goes_on_after_a_restart", 1, RESTART, "a store resumes serving after a restart", restart::store_goes_on_after_a_restart),
    long(PART, "acknowledged_writes_survive_power_cuts", 2, RESTART, "acknowledged writes survive a power loss after any write", restart::acknowledged_writes_survive_power_cuts),
    exact(PART, "follower_replays_its_log", 1, RESTART, "a follower recovers unsynced data by replaying its log", restart::follower_replays_its_log),
    long(PART, "commands_apply_in_every_role", 1, APPLY, "commands have the same effect in every role, with a lagging apply FSM, and with hibernation", modes::commands_apply_in_every_role),
    exact(PART, "failing_disk_silences_the_store", 1, READY, "after a failed disk write, the store reports no success to clients", restart::failing_disk_silences_the_store),
    exact(PART, "failing_disk_silences_a_follower", 1, READY, "after a failed disk write, a follower sends no messages", restart::failing_disk_silences_a_follower),
];

/// The tests that need a Raft core with read index and leases.
#[rustfmt::skip]
pub static EXTENSIONS: &[Test] = &[
    exact(PART, "confirmed_reads_are_served", points(2, 0), READY, "reads that bypass the log are served under the default configuration", whole::confirmed_reads_are_served),
];

/// The test on real threads and disks. It runs last, after the simulations.
#[rustfmt::skip]
pub static REAL: &[Test] = &[
    on_threads(PART, "stores_serve_as_they_are_run", 2, "2b-store.md#the-real-thing", "three stores on real threads and disks serve requests while any one is down", real::stores_serve_as_they_are_run),
];
