//! Tests of the balancer: which region it moves where, and when it moves none.

use std::collections::BTreeMap;

use harness::rng::Rng;
use harness::scope::only_owned;
use proto::eraftpb::ConfChangeType;
use scheduler::operator::{Instruction, Operator, Progress};

use scheduler::regions::RegionInfo;

use super::random_clusters::{check_random_choices, check_random_concurrent_moves};
use super::test_cluster::{MIB, StoreProblem, TOLERANCE, TestCluster, move_of, region};
use crate::unit::{Check, Convention, Promise, advise, ensure, story};
use crate::witness::call;

/// > The balancer prefers the most loaded store as the source, and the least loaded eligible store as the
/// > target.
///
/// > If a worthwhile move goes from a store above the mean load to a store below it, the balancer must
/// > propose a move.
///
/// > The balancer therefore computes loads as if all moves in progress had finished
const FULLEST_TO_EMPTIEST: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "a region moves from the most loaded store to the least loaded one",
    "the store that is closest to running out of disk space would get relief later than it could",
);

/// > If a worthwhile move goes from a store above the mean load to a store below it, the balancer must
/// > propose a move.
///
/// > After the move, the target's load must not exceed the source's load.
const PROPOSES_MOVE: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "the balancer proposes a move if a legal one goes from a store above the mean load to a store below \
     it, and their loads differ by more than three times the region's size",
    "the stores would stay uneven",
);

/// Returns a cluster of `stores` stores with four regions of `mib` MiB each, all on the stores 1 and 2. Every
/// balancer must find it worthwhile to move one of them to an empty store.
fn four_regions(stores: u64, mib: u64) -> TestCluster {
    (0..4).fold(TestCluster::new(stores), |cluster, _| cluster.with(&[1, 2], mib))
}

/// Returns a cluster in which only the regions 2 and 3 can move. The emptiest store has a peer of both.
fn movable_regions_on_the_emptiest_store() -> TestCluster {
    TestCluster::new(4).with(&[1, 2], 500).with(&[1, 3], 10).with(&[2, 3], 10).with(&[4], 30)
}

/// The test uses clusters in which the fullest and emptiest stores are in varying positions, and other stores
/// are overloaded too.
pub fn from_the_fullest_to_the_emptiest() -> Check {
    let table = [
        (vec![([1, 2], 30), ([1, 2], 30), ([1, 3], 30), ([1, 3], 10)], 4, (1, 4)),
        (vec![([3, 1], 30), ([3, 1], 30), ([3, 4], 30), ([3, 5], 10), ([5, 4], 20)], 5, (3, 2)),
        (vec![([2, 4], 20), ([2, 5], 20), ([4, 5], 20), ([5, 2], 30), ([5, 1], 20), ([3, 1], 5)], 5, (5, 3)),
    ];
    for (regions, stores, (fullest, emptiest)) in table {
        let mut cluster = TestCluster::new(stores);
        // Small regions make a move worthwhile for every balancer.
        for (peers, mib) in regions {
            cluster = (0..5).fold(cluster, |cluster, _| cluster.with(&peers, mib / 5));
        }
        let found = cluster.next_move();
        let is_correct = found.is_some_and(|(_, from, to)| (from, to) == (fullest, emptiest));
        ensure!(
            if found.is_none() { PROPOSES_MOVE } else { FULLEST_TO_EMPTIEST },
            is_correct,
            "store {fullest} is the most loaded and store {emptiest} the least, but the move (region, \
             from, to) is {found:?}"
        );
    }
    check_order_of_planned_loads()?;
    if searches_all_moves() { only_owned(|| check_random_choices(5)) } else { Ok(()) }
}

/// Checks that a move in progress counts when the balancer ranks two equal sources and two equal targets.
fn check_order_of_planned_loads() -> Check {
    let mut cluster = (0..20).fold(TestCluster::new(4), |cluster, _| cluster.with(&[1, 2], 1));
    let moves = Vec::from_iter(cluster.start_moves().iter().map(move_of));
    let [first, second, ..] = moves[..] else { return Ok(()) };
    ensure!(
        FULLEST_TO_EMPTIEST,
        first.1 != second.1 && first.2 != second.2,
        "stores 1 and 2 are equally loaded, and stores 3 and 4 are empty. With the move (region, from, to) \
         {first:?} in progress, the other two are the most and the least loaded, but the next move is \
         {second:?}"
    );
    Ok(())
}

/// > The load of a store is the total size of its regions, not their number.
///
/// > The balancer prefers the most loaded store as the source, and the least loaded eligible store as the
/// > target.
///
/// > If a worthwhile move goes from a store above the mean load to a store below it, the balancer must
/// > propose a move.
const LOAD_IS_SIZE: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "a store's load is the total size of its regions, not their number",
    "a store with ten large regions and one with ten nearly empty regions would count as equally loaded",
);

/// Tests that a store's load is the total size of its regions, not their number, by comparing stores with
/// many small regions and stores with a few large ones.
pub fn data_counts_and_not_regions() -> Check {
    let eight_regions =
        |stores| (0..8).fold(TestCluster::new(stores), |cluster, _| cluster.with(&[1, 2], 25));
    let mut cluster = eight_regions(3);
    for _ in 0..12 {
        cluster = cluster.with(&[3], 1);
    }
    let found = cluster.next_move();
    let is_correct = matches!(found, Some((_, 1 | 2, 3)));
    ensure!(
        LOAD_IS_SIZE,
        is_correct,
        "store 3 holds 12 MiB in twelve regions, the others 200 MiB in eight; the move (region, from, to) is \
         {found:?}"
    );
    let mut cluster = eight_regions(5);
    for _ in 0..10 {
        cluster = cluster.with(&[3, 4], 10);
    }
    let found = cluster.next_move();
    let is_correct = matches!(found, Some((_, 1 | 2, _)));
    ensure!(
        LOAD_IS_SIZE,
        is_correct,
        "stores 1 and 2 hold 200 MiB in eight regions, stores 3 and 4 hold 100 MiB in ten; the move (region, \
         from, to) is {found:?}"
    );
    Ok(())
}

/// > After the move, the target's load must not exceed the source's load.
///
/// > A region counts as at least 1 MiB, so that empty regions are spread out too.
const NO_OVERSHOOT: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "a region moves only if the target store is no more loaded than the source store after the move",
    "the next balancing pass would move the region back, and so on forever, copying all its data each time",
);

/// Tests that the balancer never moves a region if that would leave the target store more loaded than the
/// source. Near that limit, a balancer is free to move the region or not.
pub fn nothing_moves_to_and_fro() -> Check {
    for (target_mib, moves) in [(0, true), (29, true), (61, false), (90, false)] {
        let mut cluster = four_regions(3, 30);
        if target_mib > 0 {
            cluster = cluster.with(&[3], target_mib);
        }
        let found = cluster.next_move();
        let scenario = format!(
            "stores 1 and 2 each hold 120 MiB in regions of 30 MiB, and store 3 holds {target_mib} MiB"
        );
        let promise = if moves { PROPOSES_MOVE } else { NO_OVERSHOOT };
        ensure!(promise, found.is_some() == moves, "{scenario}; the move is {found:?}");
    }
    let found = TestCluster::new(3).with(&[1, 2], 30).next_move();
    ensure!(
        NO_OVERSHOOT,
        found.is_none(),
        "moving the only region (30 MiB) to an empty store gains nothing, but the move is {found:?}"
    );
    let found = TestCluster::new(3).with(&[1, 2], 0).next_move();
    ensure!(
        NO_OVERSHOOT,
        found.is_none(),
        "moving the only region (empty) to an empty store gains nothing, but the move is {found:?}"
    );
    Ok(())
}

/// > The target must not already have a peer of the region.
const ONE_PEER: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "a region never gets two peers on one store",
    "one disk failure would destroy two replicas",
);

pub fn no_second_peer_on_a_store() -> Check {
    for mut cluster in [
        || TestCluster::new(3).with(&[1, 2], 20).with(&[1, 2], 20).with(&[1, 3], 1).with(&[1, 3], 1),
        movable_regions_on_the_emptiest_store,
    ]
    .into_iter()
    .map(|create| create())
    {
        for _ in 0..10 {
            let Some(found) = cluster.next_move() else { break };
            let has_peer = cluster.known(found.0).is_some_and(|info| info.has_peer_on(found.2));
            ensure!(ONE_PEER, !has_peer, "region {} has a peer on store {} already", found.0, found.2);
            cluster.carry_out(found);
        }
    }

    Ok(())
}

/// > The most loaded source that has a movable region is preferred, and for that region the least loaded
/// > target.
///
/// > The target must not already have a peer of the region.
///
/// > If a worthwhile move goes from a store above the mean load to a store below it, the balancer must
/// > propose a move.
const NEXT_TARGET: Promise = Promise::new(
    "3c-scheduler.md#balance, scheduler::balance::region",
    "a region's target is the least loaded eligible store that has no peer of that region",
    "a region with a peer on the emptiest store could never move",
);

/// > A store receives no regions if it is being decommissioned, has not sent a heartbeat recently, reports
/// > that it is busy, or is almost out of disk space. The course provides a function that checks these
/// > conditions, and also rules out a store that is shutting down or has just restarted.
const TARGET_IS_ELIGIBLE: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "no region moves to a store that is draining, disconnected, busy or nearly full",
    "the region would soon lose that replica, or an overloaded store would get more load",
);

/// The test makes the emptiest store unhealthy, with and without a healthy alternative.
pub fn stores_in_trouble_get_nothing() -> Check {
    for problem in StoreProblem::ALL {
        let found = four_regions(3, 30).in_trouble(3, problem).next_move();
        ensure!(
            TARGET_IS_ELIGIBLE,
            found.is_none(),
            "store 3 is unhealthy ({problem:?}), but the move (region, from, to) is {found:?}"
        );
        let found = four_regions(4, 30).in_trouble(3, problem).next_move();
        let is_correct = matches!(found, Some((_, _, 4)));
        let promise = if found.is_none() { PROPOSES_MOVE } else { TARGET_IS_ELIGIBLE };
        ensure!(
            promise,
            is_correct,
            "store 3 is unhealthy ({problem:?}) and store 4 is healthy, but the move (region, from, to) is \
             {found:?}"
        );
    }
    for (mut cluster, scenario) in [
        (TestCluster::new(3), "all stores are empty"),
        (TestCluster::new(1).in_trouble(1, StoreProblem::Leaves), "no store is up"),
    ] {
        story::forget();
        story::note(scenario.to_owned());
        let found = cluster.next_move();
        ensure!(TARGET_IS_ELIGIBLE, found.is_none(), "{scenario}, but the move is {found:?}");
    }
    only_owned(|| check_random_choices(1))
}

/// > If none of that source's regions can move, it tries the next most loaded store, and so on.
///
/// > If a worthwhile move goes from a store above the mean load to a store below it, the balancer must
/// > propose a move.
const NEXT_SOURCE: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "if no region of the fullest store can move, the regions of the next fullest store are tried",
    "a region that cannot move would delay or prevent the balancing of other regions and stores",
);

/// Tests that the balancer keeps searching when a region cannot move. In the first case, the fullest stores
/// hold only a region that is too large, so a region must move from a less loaded store. In the next two, the
/// balancer must find the one region among many that is small enough, or that has a target. In the last, the
/// emptiest store already has a peer of each movable region.
pub fn the_next_store_is_tried() -> Check {
    let mut cluster = TestCluster::new(5).without_retries().with(&[1, 2], 500);
    for _ in 0..20 {
        cluster = cluster.with(&[3, 4], 20);
    }
    let found = cluster.next_move();
    let is_correct = matches!(found, Some((2.., 3 | 4, 5)));
    ensure!(
        NEXT_SOURCE,
        is_correct,
        "stores 1 and 2 hold one 500 MiB region, which is too large to move; stores 3 and 4 hold 20 of 20 \
         MiB; store 5 is empty; the move (region, from, to) is {found:?}"
    );
    let mut cluster = TestCluster::new(3).without_retries().with(&[3], 900);
    for mib in [100, 100, 100, 100, 100, 20, 100, 100, 100, 100, 100] {
        cluster = cluster.with(&[1, 2], mib);
    }
    let found = cluster.next_move();
    let is_correct = matches!(found, Some((7, 1 | 2, 3)));
    ensure!(
        NEXT_SOURCE,
        is_correct,
        "stores 1 and 2 hold 120 MiB more than store 3, so only region 7 (20 MiB) can move; the move \
         (region, from, to) is {found:?}"
    );
    check_regions_without_a_target()?;

    let found = movable_regions_on_the_emptiest_store().without_retries().next_move();
    ensure!(
        NEXT_TARGET,
        matches!(found, Some((2, 1, 4) | (3, 2, 4))),
        "only regions 2 and 3 can move, and store 3 has a peer of both; expected a move to store 4, but the \
         move (region, from, to) is {found:?}"
    );
    Ok(())
}

/// Checks that the balancer searches past the regions that have a peer on every store that accepts regions.
fn check_regions_without_a_target() -> Check {
    let with_unmovable =
        |cluster| (0..5).fold(cluster, |cluster: TestCluster, _| cluster.with(&[1, 3], 1).with(&[2, 3], 1));
    let cluster = with_unmovable(with_unmovable(TestCluster::new(3).without_retries()).with(&[1, 2], 1));
    let found = cluster.with(&[1, 2], 500).in_trouble(2, StoreProblem::Full).next_move();
    ensure!(
        NEXT_SOURCE,
        matches!(found, Some((11, 1 | 2, 3))),
        "store 3 has a peer of each small region except region 11, which is on the much fuller stores 1 and \
         2; the move (region, from, to) is {found:?}"
    );
    Ok(())
}

/// Returns whether the balancer searches past the moves that it cannot make. If it does not, only
/// [`the_next_store_is_tried`] reports that.
fn searches_all_moves() -> bool {
    let is_complete = the_next_store_is_tried().is_ok();
    story::forget();
    is_complete
}

/// Checks that two stores are evened out although both are below the mean load.
fn check_move_below_the_mean() -> Check {
    let mut cluster = TestCluster::new(5);
    for number in 1..=25 {
        cluster.learns(RegionInfo { leader: None, ..region(number, &[1, 2], 20) });
    }
    story::note("regions 1 to 25 have 20 MiB each, on the stores [1, 2], and have no leader".to_owned());
    for _ in 0..10 {
        cluster = cluster.with(&[3, 4], 20);
    }
    let found = cluster.next_move();
    ensure!(
        EVENS_OUT,
        matches!(found, Some((_, 3 | 4, 5))),
        "stores 3 and 4 hold ten healthy regions of 20 MiB, and store 5 is empty; the move (region, from, \
         to) is {found:?}"
    );
    Ok(())
}

/// > The balancer therefore computes loads as if all moves in progress had finished, and it skips regions
/// > that already have an operator.
///
/// > A store takes part in at most `moves_max` moves at a time, as source or target.
const COUNTS_PLANNED: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "moves in progress count as if they were complete, a region that is being moved is not moved again, \
     and no store takes part in more than moves_max moves",
    "every region would move at once to the store that is currently empty",
);

/// The test counts the moves that the balancer starts before any of them completes.
pub fn moves_under_way_count() -> Check {
    // With few regions, the loads limit the moves. With many, `moves_max` does.
    check_moves(TestCluster::new(4), 6, |_| [1, 2])?;
    check_moves(TestCluster::new(3), 4, |_| [1, 2])?;
    check_moves(TestCluster::new(4), 60, |_| [1, 2])?;
    check_moves(TestCluster::new(4).limited(2), 60, |_| [1, 2])?;
    // First one store holds nearly everything; then nearly all stores are full.
    check_moves(TestCluster::new(9), 60, |n| [1, 2 + n % 8])?;
    check_moves(TestCluster::new(9), 160, |n| [1 + n % 8, 1 + (n + 1) % 8])?;
    only_owned(|| check_random_concurrent_moves(5))
}

/// Adds `regions` regions of equal size to `cluster`, with the peers of the `n`th on the two stores
/// `stores_of(n)`, and runs the balancer once. Checks each move against the moves that were started before
/// it.
fn check_moves(mut cluster: TestCluster, regions: u64, stores_of: fn(u64) -> [u64; 2]) -> Check {
    let mut planned = BTreeMap::<u64, i64>::new();
    for n in 0..regions {
        cluster = cluster.with(&stores_of(n), 10);
        stores_of(n).into_iter().for_each(|id| *planned.entry(id).or_default() += 10);
    }
    let scenario = format!(
        "{regions} regions of 10 MiB have their peers on pairs of stores such as {:?}, and the other stores \
         hold less data",
        stores_of(0)
    );
    let (mut moves, limit) = (BTreeMap::<u64, usize>::new(), cluster.moves_max());
    let operators = cluster.start_moves();
    ensure!(
        PROPOSES_MOVE,
        !operators.is_empty() || cluster.next_move().is_some(),
        "{scenario}, but no region moves"
    );
    for operator in operators {
        let (region, source, target) = move_of(&operator);
        story::note(format!(
            "the balancer starts to move region {region} from store {source} to store {target}"
        ));
        for (id, change) in [(source, -10), (target, 10)] {
            *planned.entry(id).or_default() += change;
            *moves.entry(id).or_default() += 1;
        }
        ensure!(
            COUNTS_PLANNED,
            moves.values().all(|count| *count <= limit),
            "{scenario}; moves_max is {limit}, but the number of moves that each store takes part in is \
             {moves:?}"
        );
        ensure!(
            COUNTS_PLANNED,
            planned[&target] <= planned[&source],
            "{scenario}; together the moves overshoot: they leave {} MiB on the source store {source}, and \
             {} MiB on the target store {target}",
            planned[&source],
            planned[&target]
        );
    }
    Ok(())
}

/// > The new peer is added, and receives its data, before the old peer is removed.
const ADDS_BEFORE_REMOVING: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "the new peer is added and receives its data before the old peer is removed",
    "the region would be one replica short while the data is copied",
);

/// > The new peer has an id from `new_id`
///
/// > An operator is a step-by-step plan for changing one region, and starts at `view.now_ms`.
const USES_NEW_ID: Promise = Promise::new(
    "scheduler::balance::region",
    "the new peer's id comes from `new_id`, and the operator starts at `view.now_ms`",
    "a store would take the new peer for one that it has destroyed, or the scheduler would cancel the \
     move at once",
);

/// Tests that a move adds the new peer before it removes the old one. The balancer returns a move as an
/// operator, which is a list of steps. The test checks the first step, and that the new operator has not
/// already timed out.
pub fn the_new_peer_comes_first() -> Check {
    let mut cluster = four_regions(3, 30);
    let Some(mut operator) = cluster.propose() else {
        return Err(PROPOSES_MOVE
            .broken("stores 1 and 2 hold all regions and store 3 is empty, but nothing moves".to_owned()));
    };
    let info = cluster.known(operator.call(|operator| operator.region_id)).unwrap_or_default();
    let first = operator.call_mut(|operator| operator.advance(&info, &|_| true));
    story::note(format!("the balancer's operator is: {}", operator.call(Operator::describe)));
    let adds = matches!(
        first,
        Progress::Next(Instruction::ChangePeer(ConfChangeType::AddLearnerNode | ConfChangeType::AddNode, peer))
            if peer.store_id == 3 && info.region.peers.iter().all(|known| known.id != peer.id)
    );
    ensure!(ADDS_BEFORE_REMOVING, adds, "the first step should add a peer on store 3, but is {first:?}");
    let has_new_id =
        matches!(first, Progress::Next(Instruction::ChangePeer(_, peer)) if cluster.has_given_id(peer.id));
    ensure!(USES_NEW_ID, has_new_id, "the new peer's id was not newly allocated: {first:?}");
    ensure!(
        USES_NEW_ID,
        operator.call(|operator| operator.is_within_timeout(cluster.view())),
        "the operator was just created but has already timed out; its start time is {} ms",
        operator.call(|operator| operator.began_ms)
    );
    Ok(())
}

/// > A region must not move if it has no leader, or fewer than the configured number of peers.
const NEEDS_HEALTHY_REGION: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "a region moves only if it has a leader and all its replicas",
    "the move could not start, or would keep the scheduler from adding the missing replica",
);
/// > By convention it also stays while one of its peers is down
const NO_DOWN_PEERS: Convention = Convention::new(
    "3c-scheduler.md#balance",
    "a region does not move while one of its peers is down",
    "the scheduler could not replace that peer until the move has ended",
);

pub fn regions_in_trouble_stay() -> Check {
    let next_move = |problem: &str, cause: fn(&mut RegionInfo)| {
        let mut cluster = TestCluster::new(3);
        story::note(format!(
            "regions 1 to 4 have 30 MiB each, and their first peer on store 1; each has {problem}"
        ));
        for number in 1..=4 {
            let mut info = region(number, &[1, 2], 30);
            cause(&mut info);
            cluster.learns(info);
        }
        cluster.next_move()
    };
    let found = next_move("no leader", |info| info.leader = None);
    ensure!(NEEDS_HEALTHY_REGION, found.is_none(), "every region has no leader, but the move is {found:?}");
    let found = next_move("a missing peer", |info| info.region.peers.truncate(1));
    ensure!(
        NEEDS_HEALTHY_REGION,
        found.is_none(),
        "every region has a missing peer, but the move is {found:?}"
    );
    let found = next_move("a peer that is down", |info| info.down = vec![info.region.peers[1].id]);
    advise!(
        NO_DOWN_PEERS,
        found.is_none(),
        "every region has a peer that is down, but the move is {found:?}"
    );
    only_owned(|| check_random_choices(1))
}

/// > If no move is in progress, it must also propose one while a legal move exists between two stores whose
/// > loads differ by more than three times the size of the largest region, even if both are on the same side
/// > of the mean.
const EVENS_OUT: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "the balancer keeps moving regions until no store is much more loaded than another, even if both are on \
     the same side of the mean",
    "some stores would fill up while others stay empty",
);

/// > If the data does not change, rebalancing ends after a finite number of moves
const CONVERGES: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "balancing converges",
    "a cluster that moves data forever has no capacity left for clients",
);

/// > If a worthwhile move goes from a store above the mean load to a store below it, the balancer must
/// > propose a move. Other moves may be in progress.
const CONCURRENT: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "the balancer starts worthwhile moves across the mean while other moves are in progress, up to \
     moves_max for each store",
    "filling a new store would take many times longer",
);

/// Checks that a cluster with new stores starts more than half of the moves that `moves_max` allows.
fn check_moves_run_concurrently() -> Check {
    for (full, empty) in [(3, 4), (4, 1), (2, 2)] {
        let mut cluster = TestCluster::new(full + empty);
        for n in 0..20 * full {
            cluster = cluster.with(&[1 + n % full, 1 + (n + 1) % full], 10);
        }
        let (started, possible) =
            (cluster.start_moves().len(), cluster.moves_max() * full.min(empty) as usize);
        ensure!(
            CONCURRENT,
            2 * started > possible,
            "{full} of {} stores hold 400 MiB each, and the others nothing; {possible} moves could run at once, \
             but the balancer started {started}",
            full + empty
        );
    }
    Ok(())
}

/// The test places regions of random sizes on the first two stores, and balances until nothing moves.
pub fn the_balance_comes_to_rest() -> Check {
    let mut rng = Rng::new(0x3c, 2);
    for _ in 0..12 {
        let stores = rng.range(3, 6);
        let mut cluster = TestCluster::new(stores);
        let (mut largest, count) = (0, rng.range(10, 40));
        for _ in 0..count {
            let mib = rng.range(1, 30);
            largest = largest.max(mib);
            cluster = cluster.with(&[1, 2], mib);
        }
        let mut moves = 0;
        while let Some(found) = cluster.next_move() {
            cluster.carry_out(found);
            moves += 1;
            ensure!(
                CONVERGES,
                moves <= 40 * count,
                "balancing {count} regions on {stores} stores has not converged after {moves} moves"
            );
        }
        let load_mib = |id: u64| call(|| cluster.view().load(id).weight) / MIB;
        let all: Vec<u64> = (1..=stores).map(load_mib).collect();
        let (fullest, emptiest) =
            (all.iter().copied().max().unwrap_or(0), all.iter().copied().min().unwrap_or(0));
        ensure!(
            EVENS_OUT,
            fullest - emptiest <= TOLERANCE * largest,
            "balancing has stopped, but the stores hold {all:?} MiB, in regions of at most {largest} MiB"
        );
    }
    if searches_all_moves() {
        check_move_below_the_mean()?;
    }
    check_moves_run_concurrently()
}
