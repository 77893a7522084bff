//! Part 2ac, `RawNode`: the unit tests.

use harness::suite::{Test, exact, long, points};

use crate::unit::p2ac::{changes, entries, reads, restart};

const PART: &str = "2ac";
const READY: &str = "2a-rawnode.md#ready";
const ADVANCE: &str = "2a-rawnode.md#advance";
const RESTART: &str = "2a-rawnode.md#restart";
const STEP: &str = "2a-rawnode.md#step";
const READ_INDEX: &str = "2a-extensions.md#read-index";

/// The unit tests of part 2ac, in the order in which they run.
#[rustfmt::skip]
pub static EXACT: &[Test] = &[
    exact(PART, "idle_peer_has_no_ready", 1, READY, "a peer with no pending work has no Ready", changes::idle_peer_has_no_ready),
    exact(PART, "message_alone_is_news", points(1, 2), READY, "an outgoing message alone produces a Ready", changes::message_alone_is_news),
    exact(PART, "hard_state_alone_is_news", 1, READY, "a changed term alone produces a Ready", changes::hard_state_alone_is_news),
    exact(PART, "entry_alone_is_news", 1, READY, "a new entry alone produces a Ready", changes::entry_alone_is_news),
    exact(PART, "committed_entry_alone_is_news", 1, READY, "a newly committed entry alone produces a Ready", changes::committed_entry_alone_is_news),
    exact(PART, "hard_state_comes_on_change_only", 2, READY, "a Ready contains the hard state if it has changed, and by convention only then", changes::hard_state_comes_on_change_only),
    exact(PART, "soft_state_comes_on_change_only", 1, READY, "a Ready contains the soft state if it has changed, and by convention only then", changes::soft_state_comes_on_change_only),
    exact(PART, "soft_state_alone_is_news", 1, READY, "a changed role alone produces a Ready", changes::soft_state_alone_is_news),
    exact(PART, "must_sync_is_set_for_what_must_last", 1, READY, "must_sync is set when a Ready contains a new term, a new vote or entries", changes::must_sync_is_set_for_what_must_last),
    exact(PART, "messages_are_handed_out_once", 1, READY, "each message appears in exactly one Ready", changes::messages_are_handed_out_once),
    exact(PART, "messages_made_in_between_are_kept", 1, ADVANCE, "messages created between ready() and advance() are not lost", changes::messages_made_in_between_are_kept),
    exact(PART, "entries_are_handed_out_until_stored", 1, ADVANCE, "a Ready contains the entries that are not persisted yet", entries::entries_are_handed_out_until_stored),
    exact(PART, "entries_appended_in_between_are_kept", 2, ADVANCE, "entries appended between ready() and advance() are not lost", entries::entries_appended_in_between_are_kept),
    exact(PART, "committed_entries_are_handed_out_once", 1, ADVANCE, "each committed entry appears in exactly one Ready, even if applying lags", entries::committed_entries_are_handed_out_once),
    exact(PART, "committed_entries_are_on_disk", 1, ADVANCE, "a committed entry is persisted by the time it is applied", entries::committed_entries_are_on_disk),
    exact(PART, "committed_entries_respect_the_limit", 1, READY, "the committed entries of a Ready respect the configured limit", entries::committed_entries_respect_the_limit),
    exact(PART, "slow_state_machine_is_not_buried", 1, READY, "Ready limits the committed entries that a slow state machine has yet to apply", reads::slow_state_machine_is_not_buried),
    exact(PART, "refused_proposal_is_an_error", 1, STEP, "a rejected proposal returns an error", entries::refused_proposal_is_an_error),
    exact(PART, "restart_resumes_after_applied", 2, RESTART, "after a restart, Ready returns the entries that are committed but not applied", restart::restart_resumes_after_applied),
    exact(PART, "restart_takes_members_from_storage", 1, RESTART, "a restarted peer reads its membership from storage", restart::restart_takes_members_from_storage),
    exact(PART, "promises_survive_a_crash", 1, RESTART, "granted votes and acknowledged entries survive a crash", restart::promises_survive_a_crash),
    exact(PART, "local_messages_are_refused", 1, STEP, "step() returns an error for local message types from the network, but not for messages of an older term", entries::local_messages_are_refused),
    exact(PART, "entries_replaced_in_between_are_kept", 1, ADVANCE, "whatever arrives between ready() and advance(), even an append that replaces entries, has its effect in the next Ready", entries::entries_replaced_in_between_are_kept),
    long(PART, "group_works_through_ready", 1, READY, "a group that is driven through Ready replicates its log, and a peer in any state returns all its work in Readys", entries::group_works_through_ready),
];

/// The tests of Raft's extensions, which run only if the core has them.
#[rustfmt::skip]
pub static EXTENSIONS: &[Test] = &[
    exact(PART, "confirmed_read_is_handed_out_once", points(1, 0), READ_INDEX, "each confirmed read appears in exactly one Ready", reads::confirmed_read_is_handed_out_once),
];
