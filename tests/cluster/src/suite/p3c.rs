//! Part 3c, the scheduler: 50 points.

use harness::suite::{Test, exact, long};

use crate::unit::p3c::{balance, heartbeats, random_clusters};

const PART: &str = "3c";
const HEARTBEATS: &str = "3c-scheduler.md#heartbeats";
const BALANCE: &str = "3c-scheduler.md#balance";

/// The tests of part 3c, in the order in which they run.
#[rustfmt::skip]
pub static TESTS: &[Test] = &[
    exact(PART, "old_epochs_are_refused", 5, HEARTBEATS, "a heartbeat with a lower version or conf_ver is rejected", heartbeats::old_epochs_are_refused),
    exact(PART, "deposed_leaders_are_refused", 3, HEARTBEATS, "a heartbeat from a leader with a lower term is rejected", heartbeats::deposed_leaders_are_refused),
    exact(PART, "keys_that_others_hold_are_not_taken", 6, HEARTBEATS, "a heartbeat that overlaps a region with a higher version is rejected", heartbeats::keys_that_others_hold_are_not_taken),
    exact(PART, "known_regions_are_checked_for_overlaps", 1, HEARTBEATS, "the heartbeat of a known region is accepted next to newer regions", heartbeats::known_regions_are_checked_for_overlaps),
    long(PART, "news_in_any_order_end_in_the_newest", 5, HEARTBEATS, "the scheduler's region map ends up current, in whatever order the heartbeats arrive", heartbeats::news_in_any_order_end_in_the_newest),
    long(PART, "from_the_fullest_to_the_emptiest", 4, BALANCE, "a region moves from the most loaded store to the least loaded one", balance::from_the_fullest_to_the_emptiest),
    exact(PART, "data_counts_and_not_regions", 3, BALANCE, "a store's load is the size of its regions, not their number", balance::data_counts_and_not_regions),
    exact(PART, "nothing_moves_to_and_fro", 3, BALANCE, "a move never leaves the target more loaded than the source", balance::nothing_moves_to_and_fro),
    exact(PART, "no_second_peer_on_a_store", 2, BALANCE, "a region does not move to a store that already has a peer of it", balance::no_second_peer_on_a_store),
    long(PART, "stores_in_trouble_get_nothing", 3, BALANCE, "no region moves to a draining, disconnected, busy or full store", balance::stores_in_trouble_get_nothing),
    long(PART, "regions_in_trouble_stay", 1, BALANCE, "a region without a leader or with a missing replica is not moved", balance::regions_in_trouble_stay),
    exact(PART, "the_next_store_is_tried", 3, BALANCE, "if the preferred region, source or target allows no move, the next one is tried", balance::the_next_store_is_tried),
    exact(PART, "moves_under_way_count", 3, BALANCE, "moves in progress count towards a store's load and its limit of moves", balance::moves_under_way_count),
    exact(PART, "the_new_peer_comes_first", 2, BALANCE, "a move starts now, and adds a peer with a new id before it removes the old one", balance::the_new_peer_comes_first),
    exact(PART, "the_balance_comes_to_rest", 3, BALANCE, "rebalancing runs several moves at once, ends, and leaves the stores about evenly loaded", balance::the_balance_comes_to_rest),
    long(PART, "random_clusters_are_balanced", 3, BALANCE, "in random clusters with unhealthy stores, every move is legal and completes, and no large imbalance remains", random_clusters::random_clusters_are_balanced),
];
