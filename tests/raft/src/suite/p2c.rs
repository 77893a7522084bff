//! Part 2c-raft, snapshots in Raft: the unit tests.

use harness::suite::{Test, exact, long, points};

use crate::unit::p2c::{behind, installing, meanwhile, sending};

const PART: &str = "2c-raft";
const SEND: &str = "2c-snapshots.md#send";
const RESTORE: &str = "2c-snapshots.md#restore";
const COMPACTION: &str = "2c-snapshots.md#compaction";
const CHECK_QUORUM: &str = "2a-extensions.md#check-quorum";

/// The unit tests of part 2c-raft, in the order in which they run.
#[rustfmt::skip]
pub static EXACT: &[Test] = &[
    exact(PART, "follower_behind_the_log_gets_a_snapshot", points(1, 2), SEND, "a follower that needs compacted entries is sent a snapshot", sending::follower_behind_the_log_gets_a_snapshot),
    exact(PART, "follower_within_the_log_gets_entries", 1, SEND, "a follower whose missing entries are still in the log is sent entries, not a snapshot", sending::follower_within_the_log_gets_entries),
    exact(PART, "busy_storage_is_asked_again", 1, SEND, "a leader retries if storage is still generating the snapshot", sending::busy_storage_is_asked_again),
    exact(PART, "one_snapshot_at_a_time", 1, SEND, "at most one snapshot is in flight to a follower", sending::one_snapshot_at_a_time),
    exact(PART, "failed_snapshot_is_sent_again", 1, SEND, "a leader resends a snapshot whose transfer failed", sending::failed_snapshot_is_sent_again),
    exact(PART, "entries_follow_the_snapshot", 1, SEND, "after a snapshot, the leader sends the entries that follow it", sending::entries_follow_the_snapshot),
    exact(PART, "snapshot_replaces_the_log", 1, RESTORE, "a snapshot replaces a log that is shorter or conflicts with it", installing::snapshot_replaces_the_log),
    exact(PART, "snapshot_is_answered", 1, RESTORE, "a follower acknowledges a snapshot and accepts the entries that follow it", installing::snapshot_is_answered),
    exact(PART, "snapshot_brings_the_members", 1, RESTORE, "a follower adopts the membership in a snapshot", installing::snapshot_brings_the_members),
    exact(PART, "snapshot_is_handed_out_once", 1, RESTORE, "a received snapshot appears in exactly one Ready, which must be synced", installing::snapshot_is_handed_out_once),
    exact(PART, "old_snapshot_is_not_installed", 1, RESTORE, "a stale snapshot is not installed", behind::old_snapshot_is_not_installed),
    exact(PART, "matching_entries_behind_a_snapshot_are_kept", 1, RESTORE, "a follower keeps its later entries if its log contains the snapshot's last entry", behind::matching_entries_behind_a_snapshot_are_kept),
    exact(PART, "longer_log_that_differs_gives_way", 1, RESTORE, "a snapshot replaces a longer log that conflicts with it", behind::longer_log_that_differs_gives_way),
    exact(PART, "entries_after_a_snapshot_are_written", 1, RESTORE, "the entries after a snapshot are persisted, even if the log that it replaced was longer", behind::entries_after_a_snapshot_are_written),
    exact(PART, "snapshot_of_an_older_term_changes_nothing", 1, RESTORE, "a snapshot message with an older term does not change the receiver's state", behind::snapshot_of_an_older_term_changes_nothing),
    exact(PART, "log_shrinks_when_the_host_compacts", 1, COMPACTION, "compacted entries are no longer part of the log, and their memory is freed", behind::log_shrinks_when_the_host_compacts),
    long(PART, "snapshots_are_for_members", 1, RESTORE, "a learner catches up through snapshots, and a peer ignores a snapshot whose membership omits it", meanwhile::snapshots_are_for_members),
    long(PART, "snapshot_makes_a_follower", 1, RESTORE, "in every role, a peer follows the sender of a snapshot, and installs or ignores it as its log requires", installing::snapshot_makes_a_follower),
    long(PART, "newer_snapshot_is_not_lost", 1, RESTORE, "a peer handles every snapshot that arrives while entries or another snapshot are being written", installing::newer_snapshot_is_not_lost),
    long(PART, "append_below_the_snapshot_is_accepted", 1, COMPACTION, "after a snapshot or a compaction, a follower handles every append, and rejects none that starts before its log", behind::append_below_the_snapshot_is_accepted),
    long(PART, "snapshot_and_entries_come_together", 1, RESTORE, "a peer handles every append that arrives before its snapshot is installed, and one Ready can contain both", installing::snapshot_and_entries_come_together),
    long(PART, "snapshot_counts_as_log", 1, RESTORE, "in elections, a snapshot's last index and term count as part of the log", installing::snapshot_counts_as_log),
    exact(PART, "snapshot_on_its_way_silences_nobody", 1, SEND, "while a snapshot is in flight, its receiver gets heartbeats and other followers get entries", meanwhile::snapshot_on_its_way_silences_nobody),
    exact(PART, "late_report_changes_nothing", 1, SEND, "a leader ignores a snapshot status report that arrives after the follower's response", meanwhile::late_report_changes_nothing),
    long(PART, "late_answers_bring_no_second_snapshot", 1, SEND, "a follower catches up through snapshots, and its delayed responses trigger no second one", meanwhile::late_answers_bring_no_second_snapshot),
    exact(PART, "absent_peer_catches_up_by_snapshot", 1, SEND, "a peer that was unreachable for a long time catches up through a snapshot", behind::absent_peer_catches_up_by_snapshot),
    exact(PART, "one_snapshot_is_enough", 1, SEND, "one snapshot brings a peer up to date", behind::one_snapshot_is_enough),
];

/// The tests of Raft's extensions, which run only if the core has them.
#[rustfmt::skip]
pub static EXTENSIONS: &[Test] = &[
    exact(PART, "follower_that_waits_for_a_snapshot_is_alive", points(1, 0), CHECK_QUORUM, "a follower that responds to heartbeats while it waits for a snapshot counts as active", meanwhile::follower_that_waits_for_a_snapshot_is_alive),
];
