//! Tests the quorum functions exhaustively for small groups, against definitions in terms of sets: a majority
//! is a set of voters that shares a member with every other majority.

use std::collections::{BTreeMap, BTreeSet};

use raft::quorum::{VoteResult, committed_index, majority, vote_result};

/// Returns all subsets of the voters `0..size` that contain more than half of them, as bit sets.
fn majorities(size: u32) -> Vec<u32> {
    (0..1_u32 << size).filter(|set| 2 * set.count_ones() > size).collect()
}

fn members(set: u32) -> BTreeSet<u64> {
    (0..32_u64).filter(|bit| set >> bit & 1 == 1).collect()
}

/// Checks that any two sets of `majority(n)` out of `n` voters overlap, and that this does not hold for sets
/// with one voter fewer (paper §5.2).
#[test]
fn majority_is_the_smallest_size_at_which_sets_overlap() {
    for size in 1..=9_u32 {
        let overlap = |count: usize| {
            let sets: Vec<u32> =
                (0..1 << size).filter(|set: &u32| set.count_ones() as usize == count).collect();
            sets.iter().all(|a| sets.iter().all(|b| a & b != 0))
        };
        let count = majority(size as usize);
        assert!(overlap(count), "{count} of {size}");
        assert!(!overlap(count - 1), "{} of {size} would do as well", count - 1);
    }
}

/// Checks `vote_result` for every combination of granted, rejected and missing votes of up to seven voters.
/// An election is won if a majority has granted its vote, and lost if that is no longer possible.
#[test]
fn vote_result_matches_its_definition_for_up_to_seven_voters() {
    for size in 0..=7_u32 {
        let voters: BTreeSet<u64> = (0..u64::from(size)).collect();
        let majorities = majorities(size);
        for code in 0..3_u32.pow(size) {
            let mut votes = BTreeMap::new();
            let (mut granted, mut undecided, mut rest) = (0_u32, 0_u32, code);
            for voter in 0..size {
                match rest % 3 {
                    0 => undecided |= 1 << voter,
                    1 => drop(votes.insert(u64::from(voter), false)),
                    _ => {
                        granted |= 1 << voter;
                        votes.insert(u64::from(voter), true);
                    }
                }
                rest /= 3;
            }
            let contains_majority = |set: u32| majorities.iter().any(|majority| majority & set == *majority);
            let expected = match (contains_majority(granted), contains_majority(granted | undecided)) {
                (true, _) => VoteResult::Won,
                (false, true) => VoteResult::Pending,
                (false, false) => VoteResult::Lost,
            };
            assert_eq!(vote_result(&voters, &votes), expected, "{votes:?} of {voters:?}");
        }
    }
}

/// Checks that responses from non-voters, such as learners and removed peers, never affect the result of an
/// election.
#[test]
fn votes_of_non_voters_are_ignored() {
    for size in 1..=4_u32 {
        for (voters, voted) in (0..1_u32 << 6)
            .filter(|set| set.count_ones() == size)
            .flat_map(|set| (0..64).map(move |v| (set, v)))
        {
            let voters = members(voters);
            let votes: BTreeMap<u64, bool> = (0..6).map(|peer| (peer, voted >> peer & 1 == 1)).collect();
            let voter_votes: BTreeMap<u64, bool> = votes
                .iter()
                .filter(|(peer, _)| voters.contains(peer))
                .map(|(&peer, &vote)| (peer, vote))
                .collect();
            assert_eq!(
                vote_result(&voters, &votes),
                vote_result(&voters, &voter_votes),
                "{votes:?} of {voters:?}"
            );
        }
    }
}

/// Returns the highest index up to which all voters of at least one of the `majorities` have the log.
fn committed_by_definition(matched: &[u64], majorities: &[u32]) -> u64 {
    let held_by = |majority: u32| {
        let members = (0..matched.len()).filter(|&voter| majority >> voter & 1 == 1);
        members.map(|voter| matched[voter]).min().unwrap_or(0)
    };
    majorities.iter().map(|&majority| held_by(majority)).max().unwrap_or(0)
}

/// Checks `committed_index` against its definition, for every combination of matched indexes from 0 to 3 in
/// groups of up to six voters, and from 0 to 2 in a group of seven.
#[test]
fn committed_index_matches_its_definition_for_up_to_seven_voters() {
    for size in 0..=7_u32 {
        let values: u64 = if size < 7 { 4 } else { 3 };
        let majorities = majorities(size);
        for code in 0..values.pow(size) {
            let mut rest = code;
            let mut next = || {
                let value = rest % values;
                rest /= values;
                value
            };
            let matched: Vec<u64> = (0..size).map(|_| next()).collect();
            let expected = committed_by_definition(&matched, &majorities);
            assert_eq!(committed_index(&mut matched.clone()), expected, "{matched:?}");
        }
    }
}

/// Checks `committed_index` for five voters with large and widely spread matched indexes, in every order.
#[test]
fn committed_index_is_independent_of_voter_order() {
    let values = [u64::MAX, 1 << 40, 77, 3, 0];
    let majorities = majorities(5);
    for code in 0..5_usize.pow(5) {
        let matched: Vec<u64> = (0..5).map(|i| values[code / 5_usize.pow(i) % 5]).collect();
        assert_eq!(
            committed_index(&mut matched.clone()),
            committed_by_definition(&matched, &majorities),
            "{matched:?}"
        );
    }
}
