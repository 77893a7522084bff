//! Tests of sequences of membership changes and splits in every role, with a lagging apply FSM, and with
//! hibernation.

use kv::engine::Cf;
use proto::eraftpb::ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
use proto::metapb::{Peer, Region};

use crate::unit::fixture::mode::Mode;
use crate::unit::fixture::model::Step::{self, Change, Compact, Restart, Snapshot, Split};
use crate::unit::fixture::replica::check_histories;
use crate::unit::fixture::words::{ME, TWO, region};
use crate::unit::{Check, Promise};

/// Returns the region under test with the voters 101 to 104, and the learners 105 and 110. No test changes
/// peer 110, which the check of the vote requests relies on.
pub(super) fn region_with_learner() -> Region {
    let mut region = region(5);
    region.peers[4] = Peer::learner(105, 5);
    region.peers.push(Peer::learner(110, 10));
    region
}

const PUT: Step = Step::Put(Cf::Default, &["m"]);
const ADD_VOTER: Step = Change(AddNode, Peer::voter(106, 6));
const ADD_LEARNER: Step = Change(AddLearnerNode, Peer::learner(107, 7));
const PROMOTE: Step = Change(AddNode, Peer::voter(105, 5));
const REMOVE_VOTER: Step = Change(RemoveNode, Peer::voter(104, 4));
/// Adds a peer on the store that [`REMOVE_VOTER`] has left.
const ADD_SUCCESSOR: Step = Change(AddNode, Peer::voter(204, 4));
const REMOVE_LEARNER: Step = Change(RemoveNode, Peer::learner(105, 5));
/// Removes the peer that leads the region whenever the peer under test does not.
const REMOVE_LEADER: Step = Change(RemoveNode, Peer::voter(TWO, 2));
const REMOVE_SELF: Step = Change(RemoveNode, Peer::voter(ME, 1));

/// > apply, on every peer | The region on disk has the new members and the next `conf_ver`.
///
/// > after apply, on every peer | The Raft core uses the new members for elections and commits. The rest of
/// > the store sees the new region, and no longer redirects clients to a removed peer.
///
/// > A peer that applies its own removal sends its remaining messages and then destroys itself. Its log, its
/// > Raft and apply states and its data are deleted, and a tombstone remains.
///
/// > Applying an entry is deterministic. The resulting regions depend only on the entry and on the region
/// > before it
const EACH_CHANGE: Promise = Promise::new(
    "3b-regions.md#members, 3b-regions.md#invariants-to-keep-in-mind",
    "every peer applies each valid membership change to its disk, its Raft core and the store map, whatever \
     its role is, and even if it applies several changes at once",
    "the replicas would disagree about the members, and two majorities could elect a leader each",
);

/// Tests every pair of kinds of membership change in every mode. Also combines changes with an invalid one,
/// log compaction, snapshots and restarts.
pub fn changes_apply_in_every_role() -> Check {
    let (region, modes) = (region_with_learner(), Mode::all());
    let kinds = [ADD_VOTER, ADD_LEARNER, PROMOTE, REMOVE_VOTER, REMOVE_LEARNER];
    for (n, first) in kinds.into_iter().enumerate() {
        for second in [&kinds[..n], &kinds[n + 1..]].concat() {
            check_histories(&EACH_CHANGE, &region, &modes, &[&[first, second]])?;
        }
    }
    let histories: [&[Step]; 12] = [
        &[ADD_VOTER, Change(AddNode, Peer::voter(106, 7)), ADD_LEARNER],
        &[ADD_VOTER, Change(AddNode, Peer::voter(108, 8))],
        &[ADD_LEARNER, Change(AddNode, Peer::voter(107, 7))],
        &[ADD_VOTER, Change(RemoveNode, Peer::voter(106, 6))],
        &[REMOVE_VOTER, ADD_SUCCESSOR],
        &[REMOVE_LEARNER, REMOVE_LEADER],
        &[PUT, ADD_LEARNER, REMOVE_SELF],
        // The first change promotes the peer under test if it is a learner, and is skipped otherwise.
        &[Change(AddNode, Peer::voter(ME, 1)), PROMOTE],
        &[REMOVE_VOTER, Change(RemoveNode, Peer::voter(103, 3)), PUT],
        &[PUT, PROMOTE, Compact, ADD_LEARNER],
        &[ADD_LEARNER, Snapshot, REMOVE_VOTER],
        &[REMOVE_VOTER, Restart, ADD_LEARNER],
    ];
    check_histories(&EACH_CHANGE, &region, &modes, &histories)
}

/// > Each new region that gets a peer on this store has a region state (`Normal`) and the apply state of an
/// > empty log.
///
/// > Returns a `BatchSplit` response that lists all resulting regions in key order.
///
/// > Nothing changes in that case. All replicas have the same region at this index, so they all reject the
/// > entry.
///
/// > The store map assigns each key to the right region: this peer's region, a region in `born`, or none.
///
/// > This peer has its smaller region. The peer FSM notices that, and measures the region again.
///
/// > The store starts a peer for each region in `born`.
const EACH_SPLIT: Promise = Promise::new(
    "kv::raftstore::operation::split::Apply::exec_split, \
     kv::raftstore::operation::split::Peer::on_ready_split",
    "every peer applies each valid split to its disk, its region, its size estimate and the store map, and \
     starts the new peers, whatever its role is, and even if it applies several splits at once",
    "the regions would differ from those that the log describes, and possibly between the stores, or a later \
     leader would report a size that is too large",
);

/// Tests two splits in a row in every mode, in all combinations of the half that keeps the region's id. Also
/// combines splits with rejected splits, membership changes, snapshots and restarts.
pub fn splits_apply_in_every_role() -> Check {
    let (keep_left, keep_right) = (Split(&["w"], false), Split(&["c"], true));
    let histories: [&[Step]; 11] = [
        &[keep_left],
        &[keep_left, Split(&["p", "u"], false)],
        &[keep_left, keep_right, PUT],
        &[keep_right, keep_left],
        &[PUT, keep_right, Split(&["e", "g"], true), Compact],
        // The second key of the second split is no longer in the region.
        &[keep_left, Split(&["p", "x"], false), Step::Put(Cf::Lock, &["x"])],
        &[ADD_LEARNER, keep_right],
        &[REMOVE_VOTER, keep_left, PROMOTE],
        &[keep_right, REMOVE_SELF],
        &[keep_left, Snapshot, keep_right],
        &[keep_right, Restart, keep_left, Restart],
    ];
    check_histories(&EACH_SPLIT, &region_with_learner(), &Mode::all(), &histories)
}
