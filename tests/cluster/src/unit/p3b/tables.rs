//! Table-driven tests of the pure functions that compute a region after a membership change or split.

use kv::raftstore::command::{AdminCommand, ChangePeer, Command, CommandBody, Cut, Split};
use kv::raftstore::operation::change_peer::changed_region;
use kv::raftstore::operation::split::split_region;
use proto::eraftpb::ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::raft_cmdpb::RaftRequestHeader;

use super::errors::is_final;
use super::identity::check_every_change;
use crate::unit::fixture::words::{describe_region, text};
use crate::unit::{Check, Promise, ensure, story};
use crate::witness::call;

const A: Peer = Peer::voter(21, 3);
const B: Peer = Peer::voter(35, 1);
const C: Peer = Peer::learner(40, 6);

fn region(peers: &[Peer]) -> Region {
    Region {
        id: 9,
        start_key: text("b"),
        end_key: text("y"),
        region_epoch: Some(RegionEpoch { conf_ver: 30, version: 7 }),
        peers: peers.to_vec(),
    }
}

/// Sorts the region's peers by id, because an implementation may keep them in any order.
fn with_sorted_peers(mut region: Region) -> Region {
    region.peers.sort_by_key(|peer| peer.id);
    region
}

/// > The result has the new members and the next `conf_ver`, and is otherwise unchanged. The type of the
/// > change determines whether the peer is a voter or a learner; the role in `change.peer` is ignored.
const UPDATES_MEMBERS: Promise = Promise::new(
    "kv::raftstore::operation::change_peer::changed_region",
    "a membership change updates the region's peers and their roles, increments `conf_ver`, and changes \
     nothing else",
    "Raft's configuration would differ from the region's, or the new region could not be distinguished \
     from the old one",
);

pub fn members_by_the_table() -> Check {
    let table = [
        ("a voter is added", AddNode, Peer::voter(50, 2), vec![A, B, C, Peer::voter(50, 2)]),
        ("a learner is added", AddLearnerNode, Peer::learner(50, 2), vec![A, B, C, Peer::learner(50, 2)]),
        (
            "AddLearnerNode is given a peer with the voter role",
            AddLearnerNode,
            Peer::voter(50, 2),
            vec![A, B, C, Peer::learner(50, 2)],
        ),
        ("a learner is promoted", AddNode, C, vec![A, B, Peer::voter(40, 6)]),
        ("a voter is removed", RemoveNode, A, vec![B, C]),
        ("a learner is removed", RemoveNode, C, vec![A, B]),
    ];
    for (label, change_type, peer, after) in table {
        let before = region(&[A, B, C]);
        story::forget();
        story::note(format!("{label}: {change_type:?} {}@{}", peer.id, peer.store_id));
        let mut expected = region(&after);
        expected.region_epoch = Some(RegionEpoch { conf_ver: 31, version: 7 });
        let changed =
            call(|| changed_region(&before, ChangePeer { change_type, peer })).map_err(|error| {
                UPDATES_MEMBERS.broken(format!("{label}, but the change is rejected: {error}"))
            })?;
        let (changed, expected) = (with_sorted_peers(changed), with_sorted_peers(expected));
        ensure!(
            UPDATES_MEMBERS,
            changed == expected,
            "{label}: the result is {}, not {}",
            describe_region(&changed),
            describe_region(&expected)
        );
    }
    story::forget();
    let remaining =
        call(|| changed_region(&region(&[A, C]), ChangePeer { change_type: RemoveNode, peer: C }));
    ensure!(
        UPDATES_MEMBERS,
        remaining.as_ref().is_ok_and(|remaining| remaining.peers == [A]),
        "removing a learner from a region with one voter should leave that voter, but the result is {:?}",
        remaining.map(|remaining| describe_region(&remaining))
    );
    Ok(())
}

/// > A valid change alters the membership, and preserves these rules:
///
/// > A peer id always refers to the same store.
///
/// > A store has at most one peer of the region.
///
/// > A voter is never demoted to a learner.
///
/// > The region has at least one voter.
///
/// > `Invalid` if the change would have no effect or would break one of the rules.
const REJECTS_CHANGE: Promise = Promise::new(
    "kv::raftstore::operation::change_peer::check_change",
    "a redundant or invalid change is rejected: adding a member in its current role, demoting a voter, \
     adding a second peer on a store, reusing an id from another store, removing a non-member, or removing \
     the last voter",
    "a retried command would count twice, two peers of a region would share a store's keys, or no voter \
     would be left",
);

pub fn impossible_changes_by_the_table() -> Check {
    let table = [
        ("a voter is added again", AddNode, A),
        ("a learner is added again", AddLearnerNode, C),
        ("a voter is demoted to a learner", AddLearnerNode, B),
        ("a second peer is added on store 3", AddNode, Peer::voter(50, 3)),
        ("a second peer is added on store 6", AddLearnerNode, Peer::learner(50, 6)),
        (
            "the change names peer 21 on store 5, although that peer is on store 3",
            AddNode,
            Peer::voter(21, 5),
        ),
        ("a non-member is removed", RemoveNode, Peer::voter(50, 2)),
        (
            "the change names peer 50 on store 3, although that store has another peer",
            RemoveNode,
            Peer::voter(50, 3),
        ),
        (
            "the change names peer 21 on store 5, although that peer is on store 3",
            RemoveNode,
            Peer::voter(21, 5),
        ),
    ];
    let last_voter = ("the last voter is removed", RemoveNode, A);
    let cases = table.map(|case| (vec![A, B, C], case)).into_iter().chain([(vec![A, C], last_voter)]);
    for (before, (label, change_type, peer)) in cases {
        story::forget();
        story::note(format!("{label}: {change_type:?} {}@{}", peer.id, peer.store_id));
        match call(|| changed_region(&region(&before), ChangePeer { change_type, peer })) {
            Err(error) if is_final(&error) => {}
            Err(other) => {
                return Err(
                    REJECTS_CHANGE.broken(format!("{label}: expected Error::Invalid, but got: {other}"))
                );
            }
            Ok(changed) => {
                let description = describe_region(&changed);
                return Err(
                    REJECTS_CHANGE.broken(format!("{label}, but the change is accepted: {description}"))
                );
            }
        }
    }
    check_every_change()
}

/// Returns a split point at `key`, which creates the region `region_id` with `peers` new peers.
fn split_point(key: &str, region_id: u64, peers: u64) -> Cut {
    let peer_ids = (1..=peers).map(|n| region_id * 10 + n).collect();
    Cut { key: text(key), region_id, peer_ids }
}

/// Returns a split request for the split points `cuts`, sorted by key. Asserts that `Command::new` accepts it
/// as well-formed, because students' code may assume that it only gets well-formed splits.
fn split_request(mut cuts: Vec<Cut>, right_derive: bool) -> Split {
    cuts.sort_by(|a, b| a.key.cmp(&b.key));
    let split = Split { cuts, right_derive };
    let region_epoch = Some(RegionEpoch::default());
    let header =
        RaftRequestHeader { region_id: 9, peer: Some(A), region_epoch, ..RaftRequestHeader::default() };
    let command = Command::new(header, CommandBody::Admin(AdminCommand::Split(split.clone())));
    command.expect("the test builds only well-formed splits");
    split
}

/// Returns a region that a test expects a split to produce, with the given id, key range and epoch version.
/// Region 9 is the original region and keeps its peers. Any other region gets new peer ids on the same
/// stores.
fn expected_region(region_id: u64, range: (&str, &str), version: u64) -> Region {
    let peers = if region_id == 9 {
        vec![A, B, C]
    } else {
        let new_peer = |(n, peer): (u64, Peer)| Peer { id: region_id * 10 + n, ..peer };
        (1..).zip([A, B, C]).map(new_peer).collect()
    };
    Region {
        id: region_id,
        start_key: text(range.0),
        end_key: text(range.1),
        region_epoch: Some(RegionEpoch { conf_ver: 30, version }),
        peers,
    }
}

/// > Returns the regions that result from applying `split` to `region`, in key order.
///
/// > One of the resulting regions keeps the original id, peers and log: the last one if `right_derive` is
/// > set, and otherwise the first one. Each of the other regions takes its ids from one `Cut`, in key order.
///
/// > has its peers on the same stores and in the same roles as `region`.
///
/// > All resulting regions have the same epoch: `conf_ver` is unchanged, and `version` increases by the
/// > number of new regions.
const SPLIT_RESULT: Promise = Promise::new(
    "kv::raftstore::operation::split::split_region, kv::raftstore::command::admin::Split",
    "a split returns the resulting regions in key order. One keeps the old region's id and peers. Each other \
     one gets the ids that came with its split key, and has a peer of the same role on each store of the old \
     region. The version of each increases by the number of new regions",
    "the regions would differ from those that the scheduler has asked for. With a wrong range or an unchanged \
     version, clients would also be sent to the wrong region",
);

/// The test cases split at one key or at two. The original region's id goes to either the leftmost or the
/// rightmost part.
pub fn parts_by_the_table() -> Check {
    let table = [
        (
            vec![split_point("m", 60, 3)],
            false,
            vec![expected_region(9, ("b", "m"), 8), expected_region(60, ("m", "y"), 8)],
        ),
        (
            vec![split_point("m", 60, 3)],
            true,
            vec![expected_region(60, ("b", "m"), 8), expected_region(9, ("m", "y"), 8)],
        ),
        (
            vec![split_point("d", 70, 3), split_point("m", 60, 3)],
            false,
            vec![
                expected_region(9, ("b", "d"), 9),
                expected_region(70, ("d", "m"), 9),
                expected_region(60, ("m", "y"), 9),
            ],
        ),
        (
            vec![split_point("d", 70, 3), split_point("m", 60, 3)],
            true,
            vec![
                expected_region(70, ("b", "d"), 9),
                expected_region(60, ("d", "m"), 9),
                expected_region(9, ("m", "y"), 9),
            ],
        ),
    ];
    for (cuts, right_derive, expected) in table {
        let keys: Vec<String> =
            cuts.iter().map(|cut| String::from_utf8_lossy(&cut.key).into_owned()).collect();
        let label = format!(
            "region 9 (keys b..y) is split at {}, with right_derive = {right_derive}",
            keys.join(" and ")
        );
        story::forget();
        story::note(label.clone());
        let split = split_request(cuts, right_derive);
        let parts = call(|| split_region(&region(&[A, B, C]), &split))
            .map_err(|error| SPLIT_RESULT.broken(format!("{label}, but the split is rejected: {error}")))?;
        ensure!(SPLIT_RESULT, parts.len() == expected.len(), "{label}: the result has {} parts", parts.len());
        for (part, expected) in
            parts.into_iter().map(with_sorted_peers).zip(expected.into_iter().map(with_sorted_peers))
        {
            let (actual_text, expected_text) = (describe_region(&part), describe_region(&expected));
            ensure!(
                SPLIT_RESULT,
                part == expected,
                "{label}: one resulting region is {actual_text}, but should be {expected_text}"
            );
        }
    }
    Ok(())
}

/// > `KeyNotInRegion` if a split key is outside the region or would produce an empty range.
///
/// > `Invalid` if a new region would not have the same number of peers as `region`.
const REJECTS_SPLIT: Promise = Promise::new(
    "kv::raftstore::operation::split::check_split",
    "a split is rejected if a key is outside the region or equals its start key, or if the number of new \
     peer ids differs from the number of peers",
    "the split would create an empty region or one without a majority, or its caller would retry it in vain",
);

pub fn impossible_splits_by_the_table() -> Check {
    let check_rejected = |label: &str, cuts: Vec<Cut>| {
        story::forget();
        story::note(label.to_owned());
        let split = split_request(cuts, false);
        match call(|| split_region(&region(&[A, B, C]), &split)) {
            Err(error) => Ok(error),
            Ok(parts) => Err(REJECTS_SPLIT
                .broken(format!("{label}; the split should be rejected, but yields {} parts", parts.len()))),
        }
    };
    for key in ["a", "b", "y", "z"] {
        let label = format!("region 9 (keys b..y) is asked to split at {key}");
        let with_two_others = vec![split_point("c", 80, 3), split_point(key, 60, 3), split_point("m", 70, 3)];
        for cuts in [
            vec![split_point(key, 60, 3)],
            vec![split_point(key, 60, 3), split_point("m", 70, 3)],
            with_two_others,
        ] {
            let error = check_rejected(&label, cuts)?;
            ensure!(REJECTS_SPLIT, is_final(&error), "{label}; the error is {error}");
        }
    }
    for ids in [0, 2, 4] {
        let label = format!("region 9 has 3 peers, but a new region is given {ids} peer ids");
        let bad_middle_cut =
            vec![split_point("d", 70, 3), split_point("m", 60, ids), split_point("p", 80, 3)];
        for cuts in [
            vec![split_point("m", 60, ids)],
            vec![split_point("d", 70, 3), split_point("m", 60, ids)],
            bad_middle_cut,
        ] {
            let error = check_rejected(&label, cuts)?;
            ensure!(REJECTS_SPLIT, is_final(&error), "{label}; the error is {error}");
        }
    }
    let label = "region 9 has 3 peers, but one new region is given 2 peer ids, and another 4";
    let error = check_rejected(label, vec![split_point("d", 70, 2), split_point("m", 60, 4)])?;
    ensure!(REJECTS_SPLIT, is_final(&error), "{label}; the error is {error}");
    Ok(())
}
