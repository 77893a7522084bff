//! Part 3a, leader transfer and membership change: the unit tests.

use harness::suite::{Test, exact, points};

use crate::unit::p3a::{backlog, events, joint, members, pending, transfer, transfer_ends};

const PART: &str = "3a";
const TRANSFER: &str = "3a-membership.md#transfer";
const CONF_CHANGE: &str = "3a-membership.md#conf-change";
const LEASES: &str = "2a-extensions.md#leases";

/// The unit tests of part 3a, in the order in which they run.
#[rustfmt::skip]
pub static EXACT: &[Test] = &[
    exact(PART, "caught_up_target_is_told_at_once", 1, TRANSFER, "a transfer target that is up to date is sent MsgTimeoutNow immediately", transfer::caught_up_target_is_told_at_once),
    exact(PART, "lagging_target_catches_up_first", 2, TRANSFER, "a lagging transfer target catches up before it is sent MsgTimeoutNow", transfer::lagging_target_catches_up_first),
    exact(PART, "no_proposals_during_a_transfer", 2, TRANSFER, "a leader rejects proposals during a leader transfer", transfer::no_proposals_during_a_transfer),
    exact(PART, "second_target_replaces_the_first", 1, TRANSFER, "a transfer request with another target replaces the transfer in progress", transfer::second_target_replaces_the_first),
    exact(PART, "transfer_to_self_or_stranger_does_nothing", 1, TRANSFER, "a request to transfer to the leader itself, a learner or a non-member starts no transfer", transfer::transfer_to_self_or_stranger_does_nothing),
    exact(PART, "follower_passes_the_request_on", 1, TRANSFER, "a transfer request changes neither the role nor the timer of a follower, which forwards it unchanged", transfer::follower_passes_the_request_on),
    exact(PART, "timeout_now_starts_a_campaign", 1, TRANSFER, "MsgTimeoutNow makes its receiver campaign immediately", transfer::timeout_now_starts_a_campaign),
    exact(PART, "old_or_misdirected_order_is_ignored", points(1, 2), TRANSFER, "MsgTimeoutNow is ignored if its term is old or its receiver is not a voter", transfer::old_or_misdirected_order_is_ignored),
    exact(PART, "transfer_is_given_up_after_a_while", 2, TRANSFER, "a leader aborts a transfer that takes too long", transfer_ends::transfer_is_given_up_after_a_while),
    exact(PART, "hand_over_has_its_full_time", 1, TRANSFER, "a leader transfer gets a full election timeout, whenever it starts", transfer_ends::hand_over_has_its_full_time),
    exact(PART, "repeated_request_prolongs_nothing", 1, TRANSFER, "a repeated transfer request does not extend the transfer's timeout", transfer_ends::repeated_request_prolongs_nothing),
    exact(PART, "next_leadership_starts_without_a_transfer", 1, TRANSFER, "a re-elected leader does not resume a transfer from an earlier term", transfer_ends::next_leadership_starts_without_a_transfer),
    exact(PART, "leadership_moves_to_the_target", 1, TRANSFER, "in a healthy group, the transfer target becomes the next leader, also with the extensions", transfer_ends::leadership_moves_to_the_target),
    exact(PART, "nothing_else_ends_a_hand_over", 1, TRANSFER, "proposals and responses do not end a leader transfer", events::nothing_else_ends_a_hand_over),
    exact(PART, "target_on_a_snapshot_is_told_in_the_end", 1, TRANSFER, "a transfer target that needs a snapshot is sent the snapshot and then MsgTimeoutNow", events::target_on_a_snapshot_is_told_in_the_end),
    exact(PART, "change_travels_as_an_entry_of_its_type", 1, CONF_CHANGE, "a membership change is replicated as an entry of type EntryConfChange", members::change_travels_as_an_entry_of_its_type),
    exact(PART, "change_takes_effect_when_applied", 2, CONF_CHANGE, "a membership change takes effect when it is applied", members::change_takes_effect_when_applied),
    exact(PART, "empty_change_changes_nothing", 1, CONF_CHANGE, "a membership change without a peer id has no effect", pending::empty_change_changes_nothing),
    exact(PART, "new_member_gets_the_log_and_counts", 1, CONF_CHANGE, "a new voter receives the log and counts towards the quorum", members::new_member_gets_the_log_and_counts),
    exact(PART, "adding_a_member_again_changes_nothing", 1, CONF_CHANGE, "adding a peer that is already a member has no effect", members::adding_a_member_again_changes_nothing),
    exact(PART, "removed_member_counts_for_nothing", 2, CONF_CHANGE, "a removed peer gets no more messages, and does not count towards the quorum", members::removed_member_counts_for_nothing),
    exact(PART, "removal_commits_what_the_smaller_group_holds", 2, CONF_CHANGE, "after a removal, the leader commits the entries that a majority of the smaller group has", members::removal_commits_what_the_smaller_group_holds),
    exact(PART, "leader_can_remove_itself", 1, CONF_CHANGE, "a leader that removes itself never campaigns, and by convention steps down", members::leader_can_remove_itself),
    exact(PART, "one_change_at_a_time", 2, CONF_CHANGE, "at most one membership change is pending at a time", pending::one_change_at_a_time),
    exact(PART, "new_leader_waits_for_inherited_changes", 2, CONF_CHANGE, "a new leader accepts no membership change until it has applied those already in its log", pending::new_leader_waits_for_inherited_changes),
    exact(PART, "only_a_leader_takes_changes", 1, CONF_CHANGE, "only a leader accepts membership changes", pending::only_a_leader_takes_changes),
    exact(PART, "no_campaign_before_a_change_is_applied", 1, CONF_CHANGE, "a peer campaigns only after it has applied a committed membership change, and vote requests pass on the commit index", pending::no_campaign_before_a_change_is_applied),
    exact(PART, "change_anywhere_in_the_backlog_counts", 1, CONF_CHANGE, "a membership change anywhere among the committed but unapplied entries prevents a campaign", backlog::change_anywhere_in_the_backlog_counts),
    exact(PART, "change_among_other_entries_is_pending", 1, CONF_CHANGE, "a membership change that is proposed in a batch with other entries counts as pending", pending::change_among_other_entries_is_pending),
    exact(PART, "removed_leader_tells_the_others", 1, CONF_CHANGE, "a leader that removes itself announces the commit of its removal before it steps down", members::removed_leader_tells_the_others),
    exact(PART, "promoted_learner_counts_at_once", 1, CONF_CHANGE, "a promoted learner's entries count towards the quorum immediately", members::promoted_learner_counts_at_once),
    exact(PART, "transfer_ends_when_the_target_is_removed", 1, TRANSFER, "removing the transfer target holds up no commit, and by convention aborts the transfer", transfer_ends::transfer_ends_when_the_target_is_removed),
    exact(PART, "hand_over_ends_with_each_of_its_events", 1, TRANSFER, "a leader transfer ends on a higher term and on its timeout", events::hand_over_ends_with_each_of_its_events),
    exact(PART, "group_changes_peer_by_peer", 1, CONF_CHANGE, "a group grows and shrinks one peer at a time", joint::group_changes_peer_by_peer),
    exact(PART, "membership_survives_a_restart", 1, CONF_CHANGE, "the membership survives a restart", joint::membership_survives_a_restart),
    exact(PART, "learner_gets_the_log_and_does_not_count", 1, CONF_CHANGE, "a learner receives the log but does not count towards the quorum, and can be promoted", joint::learner_gets_the_log_and_does_not_count),
];

/// The tests of Raft's extensions, which run only if the core has them.
#[rustfmt::skip]
pub static EXTENSIONS: &[Test] = &[
    exact(PART, "order_to_campaign_ends_the_lease", points(1, 0), LEASES, "a leader that has sent MsgTimeoutNow stops serving reads from its lease", transfer_ends::order_to_campaign_ends_the_lease),
];
