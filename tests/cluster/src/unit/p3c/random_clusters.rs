//! Tests of the balancer on random clusters with unhealthy stores and regions. Each move is run to its end.

use std::collections::BTreeMap;

use harness::rng::Rng;
use harness::scope::Scoped;
use proto::metapb::Peer;
use scheduler::operator::{Instruction, Operator, Progress};
use scheduler::regions::RegionInfo;

use super::test_cluster::{MIB, StoreProblem, TOLERANCE, TestCluster, region};
use crate::unit::fixture::diff::Diff;
use crate::unit::fixture::words::{changed, describe_region};
use crate::unit::{Check, Promise, ensure, story};
use crate::witness::Tested;

const REPLICAS: usize = 3;
const REGIONS: u64 = 36;
/// The size of the largest region, in MiB. The others are much smaller, so that a balancer may also base its
/// tolerance on the average size.
const REGION_MIB_MAX: u64 = 12;
/// The maximum number of instructions that one move may need.
const INSTRUCTIONS_MAX: usize = 10;

/// > The target must not already have a peer of the region.
///
/// > After the move, the target's load must not exceed the source's load.
///
/// > The balancer therefore computes loads as if all moves in progress had finished, and it skips regions
/// > that already have an operator.
const MOVE_IS_LEGAL: Scoped = Promise::new(
    "3c-scheduler.md#balance",
    "a move takes one replica to a store that has no peer of the region, and leaves that store no more \
     loaded than the source",
    "a region would lose a replica, or would move back and forth",
)
.needed();

/// > A region must not move if it has no leader, or fewer than the configured number of peers.
const HEALTHY: Scoped = Promise::new(
    "3c-scheduler.md#balance",
    "only a region with a leader and all its replicas moves",
    "the move could not start, or would keep the scheduler from adding the missing replica",
)
.owned_by("3c::regions_in_trouble_stay");

/// > A store receives no regions if it is being decommissioned, has not sent a heartbeat recently, reports
/// > that it is busy, or is almost out of disk space. The course provides a function that checks these
/// > conditions, and also rules out a store that is shutting down or has just restarted.
const ELIGIBLE: Scoped = Promise::new(
    "3c-scheduler.md#balance",
    "a region moves only to an eligible store",
    "the region would soon lose that replica, or an overloaded store would get more load",
)
.owned_by("3c::stores_in_trouble_get_nothing");

/// > A store takes part in at most `moves_max` moves at a time, as source or target.
const MOVES_ARE_LIMITED: Scoped = Promise::new(
    "3c-scheduler.md#balance",
    "no store takes part in more than moves_max moves at a time",
    "copying regions would use up the store's disk and network",
)
.owned_by("3c::moves_under_way_count");
/// > The new peer is added, and receives its data, before the old peer is removed. It gets a newly allocated
/// > id, and ends up as a voter.
const OPERATOR_COMPLETES: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "an operator runs to its end, and replaces one voter by a voter with a new id. The region never has \
     fewer voters than before",
    "the region would be left with a learner or with too few replicas",
);
/// > The most loaded source that has a movable region is preferred, and for that region the least loaded
/// > target.
///
/// > A store that is busy or almost out of disk space cannot be a target, but it is a source like any other.
const PREFERS_BEST_MOVE: Scoped = Promise::new(
    "3c-scheduler.md#balance, scheduler::balance::region",
    "the most loaded source with a movable region is preferred, even if it is busy or full, and for that \
     region the least loaded eligible target",
    "the store that most needs relief would keep its data",
)
.owned_by("3c::from_the_fullest_to_the_emptiest");
/// > If no move is in progress, it must also propose one while a legal move exists between two stores whose
/// > loads differ by more than three times the size of the largest region, even if both are on the same side
/// > of the mean.
const ENDS_BALANCED: Promise = Promise::new(
    "3c-scheduler.md#balance",
    "rebalancing ends, but not while a region can move between two stores whose loads differ by more than \
     three times the size of the largest region",
    "one unhealthy store or region would keep the other stores uneven",
);

/// A move of one replica. `source` and `target` are store ids.
#[derive(Clone, Copy)]
struct Move {
    region_id: u64,
    source: u64,
    target: u64,
}

/// The test's own record of a cluster, from which it computes the legal moves.
struct Model {
    /// The problem of each store, if it has one.
    store_problems: BTreeMap<u64, Option<StoreProblem>>,
    regions: BTreeMap<u64, RegionInfo>,
}

impl Model {
    /// Returns a cluster whose regions are mostly on its first stores. One random store has `problem`, and
    /// each other store may have a random one.
    fn random(rng: &mut Rng, problem: StoreProblem) -> Model {
        let mut ids: Vec<u64> = (1..=rng.range(5, 8)).collect();
        shuffle(rng, &mut ids);
        let mut stores: BTreeMap<_, _> =
            ids.iter().map(|id| (*id, rng.one_in(6).then(|| rng.pick(&StoreProblem::ALL)))).collect();
        stores.insert(rng.pick(&ids), Some(problem));
        let mut regions = BTreeMap::new();
        for number in 1..=REGIONS {
            let mut initial_stores = ids[..rng.pick(&[3, 3, 4, ids.len() - 1])].to_vec();
            shuffle(rng, &mut initial_stores);
            let mut info = region(
                number,
                &initial_stores[..REPLICAS],
                if number == 1 { REGION_MIB_MAX } else { rng.below(5) },
            );
            let other = info.region.peers[rng.range(1, 2) as usize].id;
            match rng.below(30) {
                0 => info.leader = None,
                1 => info.pending.push(other),
                2 => info.down.push(other),
                3 => info.region.peers.retain(|peer| peer.id != other),
                4 if initial_stores.len() > REPLICAS => {
                    info.region = region(number, &initial_stores[..=REPLICAS], 0).region
                }
                _ => {}
            }
            regions.insert(number, info);
        }
        Model { store_problems: stores, regions }
    }

    /// Returns the scheduler's view of this cluster.
    fn to_test_cluster(&self) -> TestCluster {
        let mut cluster = TestCluster::new(self.store_problems.len() as u64).with_replicas(REPLICAS);
        self.regions.values().for_each(|info| cluster.learns(info.clone()));
        let problems = self.store_problems.iter().filter_map(|(id, problem)| Some((*id, (*problem)?)));
        problems.fold(cluster, |cluster, (id, problem)| cluster.in_trouble(id, problem))
    }

    /// Returns the load of each store, in MiB.
    fn store_loads_mib(&self) -> BTreeMap<u64, u64> {
        let mut loads: BTreeMap<u64, u64> = self.store_problems.keys().map(|id| (*id, 0)).collect();
        for info in self.regions.values() {
            info.region
                .peers
                .iter()
                .for_each(|peer| *loads.entry(peer.store_id).or_default() += size_mib(info));
        }
        loads
    }

    /// Replaces the event log by the current state of the stores.
    fn log_stores(&self) {
        story::forget();
        for (id, load) in self.store_loads_mib() {
            let problem =
                self.store_problems[&id].map_or("healthy".to_owned(), |problem| format!("{problem:?}"));
            story::note(format!("store {id} has a load of {load} MiB; its condition is {problem}"));
        }
    }

    fn describe(&self, Move { region_id, source, target }: Move) -> String {
        let info = &self.regions[&region_id];
        let stores: Vec<u64> = info.region.peers.iter().map(|peer| peer.store_id).collect();
        let size = size_mib(info);
        format!(
            "region {region_id} ({size} MiB, on the stores {stores:?}) from store {source} to store {target}"
        )
    }

    /// Returns the rules that a move breaks, each with a description. Any store is accepted as the source.
    fn violated_rules(
        &self,
        loads: &BTreeMap<u64, u64>,
        step: Move,
    ) -> impl Iterator<Item = (Scoped, &'static str)> {
        let info = &self.regions[&step.region_id];
        let overshoots = loads[&step.source] < loads[&step.target] + 2 * size_mib(info);
        [
            (self.store_problems[&step.target].is_some(), ELIGIBLE, "the target is not eligible"),
            (info.has_peer_on(step.target), MOVE_IS_LEGAL, "the target already has a peer of the region"),
            (overshoots, MOVE_IS_LEGAL, "the target ends up more loaded than the source"),
        ]
        .into_iter()
        .filter_map(|(is_broken, promise, rule)| is_broken.then_some((promise, rule)))
    }

    /// Returns the legal moves that a balancer must consider. It may leave a region alone that is not
    /// healthy, or whose move would gain little. That also holds if a peer is on a store that is not working,
    /// because the scheduler does not start such a move.
    fn required_moves(&self, loads: &BTreeMap<u64, u64>) -> Vec<Move> {
        let is_working =
            |peer: &Peer| self.store_problems[&peer.store_id].is_none_or(StoreProblem::keeps_working);
        let mut moves = Vec::new();
        for info in self.regions.values().filter(|info| info.region.peers.iter().all(is_working)) {
            for source in info.region.peers.iter().map(|peer| peer.store_id) {
                moves.extend(self.store_problems.keys().map(|id| Move {
                    region_id: info.region.id,
                    source,
                    target: *id,
                }));
            }
        }
        moves.retain(|step| {
            let info = &self.regions[&step.region_id];
            let is_worthwhile = loads[&step.source] > loads[&step.target] + TOLERANCE * size_mib(info);
            is_worthwhile && info.is_well(REPLICAS) && self.violated_rules(loads, *step).next().is_none()
        });
        moves
    }

    /// Carries out the instructions of `operator` until it ends, and checks that they are a legal move.
    /// Returns the move and the resulting region.
    fn run_operator(
        &self,
        cluster: &TestCluster,
        mut operator: Tested<Operator>,
    ) -> Check<(Move, RegionInfo)> {
        cluster.note_options();
        let (region_id, steps) = operator.call(|operator| (operator.region_id, operator.describe()));
        let Some(before) = self.regions.get(&region_id) else {
            return Err(
                MOVE_IS_LEGAL.broken(format!("the operator is for region {region_id}, which does not exist"))
            );
        };
        story::note(format!("the operator for {} is: {steps}", describe_region(&before.region)));
        ensure!(HEALTHY, may_move(before), "expected a healthy region, but found {before:?}");
        // The peers recover while the operator runs.
        let leader = before.leader.or(before.region.peers.first().copied());
        let mut info = RegionInfo { leader, pending: Vec::new(), down: Vec::new(), ..before.clone() };
        let mut progress = Progress::Waits;
        for _ in 0..INSTRUCTIONS_MAX {
            progress = operator.call_mut(|operator| operator.advance(&info, &|_| true));
            let Progress::Next(instruction) = progress else { break };
            apply_instruction(&mut info, instruction, before.region.peers.len().min(REPLICAS))?;
        }
        let only_in = |one: &RegionInfo, other: &RegionInfo| -> Vec<Peer> {
            one.region.peers.iter().filter(|peer| !other.region.peers.contains(peer)).copied().collect()
        };
        let (old, new) = (only_in(before, &info), only_in(&info, before));
        let mut diff = Diff::default();
        diff.value("the operator's final progress", Progress::Finished, progress);
        diff.value("the numbers of removed and added peers", (1, 1), (old.len(), new.len()));
        diff.value("whether the added peer votes", true, !new.iter().any(Peer::is_learner));
        diff.value(
            "whether its id is newly allocated",
            true,
            new.iter().all(|peer| cluster.has_given_id(peer.id)),
        );
        diff.check(&OPERATOR_COMPLETES)?;
        let step = Move { region_id, source: old[0].store_id, target: new[0].store_id };
        ensure!(
            MOVE_IS_LEGAL,
            self.store_problems.contains_key(&step.target),
            "store {} does not exist",
            step.target
        );
        let loads = self.store_loads_mib();
        match self.violated_rules(&loads, step).find(|(promise, _)| promise.is_enforced()) {
            Some((promise, rule)) => {
                Err(promise.broken(format!("the balancer moves {}, but {rule}", self.describe(step))))
            }
            None => Ok((step, info)),
        }
    }
}

/// Returns whether a region is healthy enough to move. A peer that is pending, down or surplus does not
/// prevent that here.
fn may_move(info: &RegionInfo) -> bool {
    info.leader.is_some() && info.region.peers.len() >= REPLICAS
}

/// Returns the size with which a region counts towards a store's load, in MiB.
fn size_mib(info: &RegionInfo) -> u64 {
    (info.bytes / MIB).max(1)
}

fn shuffle(rng: &mut Rng, ids: &mut [u64]) {
    (1..ids.len()).for_each(|n| ids.swap(n, rng.below(n as u64 + 1) as usize));
}

/// Changes `info` as the region's leader would for `instruction`, which must leave `voters_min` voters.
fn apply_instruction(info: &mut RegionInfo, instruction: Instruction, voters_min: usize) -> Check {
    let after = match instruction {
        Instruction::ChangePeer(kind, peer) => changed(&info.region, kind, peer),
        Instruction::TransferLeader(peer) => {
            info.leader = Some(peer);
            Some(info.region.clone()).filter(|region| region.peers.iter().any(|member| member.id == peer.id))
        }
    };
    let has_voters = |peers: &[Peer]| peers.iter().filter(|peer| !peer.is_learner()).count() >= voters_min;
    let Some(after) = after.filter(|after| has_voters(&after.peers)) else {
        let region = describe_region(&info.region);
        return Err(OPERATOR_COMPLETES
            .broken(format!("{instruction:?} is invalid or leaves too few voters in {region}")));
    };
    info.region = after;
    Ok(())
}

pub fn random_clusters_are_balanced() -> Check {
    check_random_choices(5)?;
    check_random_concurrent_moves(5)
}

/// Balances `rounds` clusters for each problem of a store, one move at a time.
pub(super) fn check_random_choices(rounds: usize) -> Check {
    random_clusters(rounds).try_for_each(|(model, _, _)| balance_one_by_one(model))
}

/// Starts concurrent moves in `rounds` clusters for each problem of a store.
pub(super) fn check_random_concurrent_moves(rounds: usize) -> Check {
    random_clusters(rounds).try_for_each(|(_, model, moves_max)| start_many_moves(model, moves_max))
}

/// Returns a cluster for single moves, one for concurrent moves, and `moves_max` for the latter.
fn random_clusters(rounds: usize) -> impl Iterator<Item = (Model, Model, usize)> {
    let mut rng = Rng::new(0x3c, 3);
    StoreProblem::ALL.repeat(rounds).into_iter().map(move |problem| {
        (Model::random(&mut rng, problem), Model::random(&mut rng, problem), rng.range(1, 4) as usize)
    })
}

/// Finishes each move before it asks for the next.
fn balance_one_by_one(mut model: Model) -> Check {
    let mut cluster = model.to_test_cluster();
    let moves_max = 20 * REPLICAS as u64 * REGIONS;
    for _ in 0..moves_max {
        model.log_stores();
        let loads = model.store_loads_mib();
        let required = model.required_moves(&loads);
        let Some(operator) = cluster.propose() else {
            let missed = required
                .iter()
                .find(|step| loads[&step.source] > loads[&step.target] + TOLERANCE * REGION_MIB_MAX);
            let Some(missed) = missed else { return Ok(()) };
            let missed = model.describe(*missed);
            return Err(ENDS_BALANCED
                .broken(format!("expected a move, such as {missed}, but the balancer returns None")));
        };
        let (chosen, info) = model.run_operator(&cluster, operator)?;
        // A move from a fuller source to a fuller target may be put off, so it does not count as better.
        let is_better = |other: &&Move| {
            let [source, target] = [(other.source, chosen.source), (other.target, chosen.target)]
                .map(|(other, chosen)| loads[&other].cmp(&loads[&chosen]));
            let is_same_replica = (other.region_id, other.source) == (chosen.region_id, chosen.source);
            // A balancer shows with its choice how large a gap it finds worthwhile for a region's size.
            let [gap, chosen_gap] = [**other, chosen].map(|step| loads[&step.source] - loads[&step.target]);
            let [size, chosen_size] = [**other, chosen].map(|step| size_mib(&model.regions[&step.region_id]));
            let is_as_worthwhile = gap * chosen_size >= chosen_gap * size || gap > TOLERANCE * REGION_MIB_MAX;
            (source.is_gt() && target.is_le() && is_as_worthwhile) || (is_same_replica && target.is_lt())
        };
        if let Some(better) = required.iter().find(is_better).filter(|_| PREFERS_BEST_MOVE.is_enforced()) {
            let [better, chosen] = [*better, chosen].map(|step| model.describe(step));
            return Err(
                PREFERS_BEST_MOVE.broken(format!("expected a move such as {better}, but found {chosen}"))
            );
        }
        cluster.learns(info.clone());
        model.regions.insert(chosen.region_id, info);
    }
    Err(ENDS_BALANCED.broken(format!("balancing {REGIONS} regions has not ended after {moves_max} moves")))
}

/// Lets the scheduler start as many moves as it can. Each must be legal for the loads that the earlier ones
/// will leave.
fn start_many_moves(mut model: Model, moves_max: usize) -> Check {
    let mut cluster = model.to_test_cluster().limited(moves_max);
    model.log_stores();
    let mut moves = BTreeMap::<u64, usize>::new();
    for (earlier, operator) in cluster.start_moves().into_iter().enumerate() {
        model.log_stores();
        story::note(format!("these loads include {earlier} moves in progress, and moves_max is {moves_max}"));
        let (step, info) = model.run_operator(&cluster, operator)?;
        for id in [step.source, step.target] {
            let count = moves.entry(id).or_default();
            *count += 1;
            ensure!(
                MOVES_ARE_LIMITED,
                *count <= moves_max,
                "expected at most {moves_max} moves of store {id}, but found {count}"
            );
        }
        model.regions.insert(step.region_id, info);
    }
    Ok(())
}
