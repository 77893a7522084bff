//! Part 3b, many regions: the unit tests.

use harness::suite::{Test, exact, long};

use crate::unit::p3b::{filter, members, modes, skipped_parts, split, stale_peers, tables, transfer, whole};

const PART: &str = "3b";
const TRANSFER: &str = "3b-regions.md#transfer";
const MEMBERS: &str = "3b-regions.md#members";
const SPLIT: &str = "3b-regions.md#split";
const STRANGERS: &str = "3b-regions.md#strangers";

/// The unit tests of part 3b, in the order in which they run.
#[rustfmt::skip]
pub static EXACT: &[Test] = &[
    exact(PART, "transfer_is_no_entry", 2, TRANSFER, "a leader transfer starts and gets a response without a log entry", transfer::transfer_is_no_entry),
    exact(PART, "only_a_voter_is_asked_to_lead", 1, TRANSFER, "a leader transfer goes only to the voter that it names", transfer::only_a_voter_is_asked_to_lead),
    exact(PART, "leadership_moves", 1, TRANSFER, "leadership moves to the requested peer", transfer::leadership_moves),
    exact(PART, "members_by_the_table", 2, MEMBERS, "each kind of membership change yields the right peers and epoch", tables::members_by_the_table),
    exact(PART, "impossible_changes_by_the_table", 2, MEMBERS, "invalid membership changes are rejected", tables::impossible_changes_by_the_table),
    exact(PART, "change_has_an_entry_of_its_kind", 2, MEMBERS, "a membership change is proposed as a conf change entry that contains the command, and gets that entry's result", members::change_has_an_entry_of_its_kind),
    long(PART, "refused_changes_are_answered", 2, MEMBERS, "a membership change gets an error exactly if it is invalid or must wait", members::refused_changes_are_answered),
    exact(PART, "everybody_knows_the_new_region", 2, MEMBERS, "after a membership change, the response, the disk and the store's metadata all show the new members", members::everybody_knows_the_new_region),
    exact(PART, "new_members_count", 2, MEMBERS, "an added voter counts towards the quorum", members::new_members_count),
    exact(PART, "new_members_are_asked_for_votes", 1, MEMBERS, "a candidate asks an added voter for its vote", members::new_members_are_asked_for_votes),
    exact(PART, "removed_members_do_not_count", 2, MEMBERS, "a removed peer does not count towards the quorum", members::removed_members_do_not_count),
    exact(PART, "learner_counts_once_it_votes", 1, MEMBERS, "a learner counts towards the quorum only after its promotion", members::learner_counts_once_it_votes),
    exact(PART, "nobody_is_sent_to_a_removed_peer", 1, MEMBERS, "clients are not redirected to a removed peer", members::nobody_is_sent_to_a_removed_peer),
    exact(PART, "change_for_other_members_changes_nothing", 1, MEMBERS, "a membership change with a stale conf_ver has no effect", members::change_for_other_members_changes_nothing),
    exact(PART, "removed_peer_ends", 2, MEMBERS, "a removed peer deletes its log and data, and leaves a tombstone", members::removed_peer_ends),
    exact(PART, "added_member_gets_the_data", 3, MEMBERS, "an added peer receives a snapshot and then replicates the log", whole::added_member_gets_the_data),
    exact(PART, "leaders_can_be_removed", 3, MEMBERS, "the leader or a follower can be removed, until one peer is left", whole::leaders_can_be_removed),
    long(PART, "changes_apply_in_every_role", 2, MEMBERS, "consecutive membership changes take effect in every role, with a lagging apply FSM, and with hibernation", modes::changes_apply_in_every_role),
    exact(PART, "parts_by_the_table", 3, SPLIT, "a split yields the right ranges, ids, peers and epochs", tables::parts_by_the_table),
    exact(PART, "impossible_splits_by_the_table", 2, SPLIT, "splits with an invalid key or the wrong number of peer ids are rejected", tables::impossible_splits_by_the_table),
    exact(PART, "refused_splits_are_answered", 2, SPLIT, "a split gets an error if it is invalid or cannot be proposed, and otherwise the result of its entry", split::refused_splits_are_answered),
    exact(PART, "both_halves_serve", 3, SPLIT, "a split returns its regions, and each serves its own keys and keeps their data", split::both_halves_serve),
    exact(PART, "new_region_begins_with_an_empty_log", 1, SPLIT, "a region created by a split starts with an empty log", split::new_region_begins_with_an_empty_log),
    exact(PART, "commands_behind_a_split_are_refused", 2, SPLIT, "a command that follows a split in the log cannot use the keys that were split off", split::commands_behind_a_split_are_refused),
    exact(PART, "old_maps_are_corrected", 2, SPLIT, "a client with a stale region cache receives both halves of a split", split::old_maps_are_corrected),
    exact(PART, "each_region_holds_its_keys", 2, SPLIT, "after a split, the store's metadata assigns each key to the right region", split::each_region_holds_its_keys),
    exact(PART, "peer_that_has_gone_is_not_born_again", 2, SPLIT, "a split does not recreate a peer that has a tombstone, or whose stored state is unreadable", split::peer_that_has_gone_is_not_born_again),
    exact(PART, "half_that_is_too_large_is_split_again", 1, SPLIT, "a region that is still too large after a split is split again", split::half_that_is_too_large_is_split_again),
    long(PART, "power_cut_anywhere_in_a_split", 4, SPLIT, "a store recovers from a power loss at any write of a split", split::power_cut_anywhere_in_a_split),
    exact(PART, "split_region_is_led_at_once", 2, SPLIT, "a new region is the same on all stores and elects a leader", whole::split_region_is_led_at_once),
    exact(PART, "store_that_splits_late_catches_up", 2, SPLIT, "a store that applies a split late ends up with the right regions and data", whole::store_that_splits_late_catches_up),
    long(PART, "splits_apply_in_every_role", 2, SPLIT, "consecutive splits take effect in every role, with a lagging apply FSM, and with hibernation", modes::splits_apply_in_every_role),
    long(PART, "split_creates_only_missing_peers", 2, SPLIT, "a split skips exactly the new regions that have a tombstone or a newer peer, and frees their ranges", skipped_parts::split_creates_only_missing_peers),
    exact(PART, "removed_peer_is_told", 2, STRANGERS, "a removed peer that asks for a vote gets a tombstone message", stale_peers::removed_peer_is_told),
    exact(PART, "late_echoes_are_dropped", 1, STRANGERS, "a removed peer's late responses and heartbeats do not reach Raft", stale_peers::late_echoes_are_dropped),
    exact(PART, "old_news_ends_nobody", 2, STRANGERS, "a tombstone message destroys a peer only if the message's conf_ver is higher than the peer's", stale_peers::old_news_ends_nobody),
    exact(PART, "later_peer_takes_the_place", 2, STRANGERS, "a message for a higher peer id destroys the current peer, and a message for a lower id is ignored", stale_peers::later_peer_takes_the_place),
    exact(PART, "late_words_revive_nobody", 1, STRANGERS, "a delayed message does not recreate a destroyed peer", stale_peers::late_words_revive_nobody),
    exact(PART, "new_members_are_heard", 2, STRANGERS, "messages from a new member are accepted before the peer knows that member", stale_peers::new_members_are_heard),
    exact(PART, "members_that_are_behind_are_heard", 1, STRANGERS, "messages from a member with an old epoch are accepted", stale_peers::members_that_are_behind_are_heard),
    long(PART, "messages_are_filtered_by_peer_id", 2, STRANGERS, "in every role, messages are filtered by peer id and epoch, and not by store", filter::messages_are_filtered_by_peer_id),
    exact(PART, "removed_while_away", 1, STRANGERS, "a peer that was removed during a partition is destroyed when the partition heals", whole::removed_while_away),
    exact(PART, "later_peer_comes_to_the_same_store", 2, STRANGERS, "a store can receive a new peer of a region that it held before", whole::later_peer_comes_to_the_same_store),
];
