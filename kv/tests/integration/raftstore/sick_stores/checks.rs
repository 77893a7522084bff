//! The requirements that must hold whenever the scheduler moves leaders or replicas while one store is
//! unhealthy. Each test case gives the scheduler a task, such as spreading the leaders or decommissioning a
//! store.
//!
//! | check | requirement |
//! |---|---|
//! | [`stays_writable`] | A region with a healthy leader never stalls. A region with an unhealthy leader recovers in time. |
//! | [`never_moves_back`] | No replica returns to a store that it has left, except for a repair. Leadership does not move back and forth. |
//! | [`moves_only_if_needed`] | A working replica is removed only if the scheduler's task requires it. |
//! | [`reaches_goal`] | The scheduler completes its task, the unhealthy store's replicas are replaced, and then nothing moves. |

use std::collections::BTreeSet;

use proto::metapb::Region;

use super::cases::{Case, Condition, Decision, Onset};
use super::world::{CATCH_UP_TICKS, History, REGIONS, World};

/// The maximum number of ticks between two acknowledged writes of a healthy region. Writes are sent at every
/// other tick, and a leader transfer may delay one.
const STALL_TICKS: u64 = 4;
/// The maximum number of ticks for electing a leader: three election timeouts, which allows for a split vote.
const ELECTION_TICKS: u64 = 36;
/// The number of ticks at the end of a test run in which no leader or replica may move any more.
const QUIET_TICKS: u64 = 25;

/// Checks how the cluster `world` behaved in the finished test case `case`, and returns one message per
/// failed check. For example, regions must stay writable, and the scheduler must not move a replica
/// needlessly.
pub fn violations(case: Case, world: &World) -> Vec<String> {
    let Some(faulty_since) = world.faulty_since else { return vec!["no operator was started".to_owned()] };
    let mut violations = Vec::new();
    for (id, history) in &world.histories {
        let results = [
            stays_writable(case, history, faulty_since, world.now),
            never_moves_back(case, history),
            moves_only_if_needed(case, history),
            reaches_goal(case, history, world),
        ];
        violations.extend(
            results.into_iter().filter_map(Result::err).map(|violation| format!("region {id}: {violation}")),
        );
    }
    violations.extend(is_spread(case, world).err());
    violations
}

fn stays_writable(case: Case, history: &History, faulty_since: u64, end: u64) -> Result<(), String> {
    let first_leader = history.leaders.iter().rfind(|(at, _)| *at <= faulty_since).unwrap().1;
    // A stall may begin at the onset and last until `excused_until`.
    let excused_until = match case.condition {
        _ if first_leader != case.faulty_store => 0,
        Condition::Stopping | Condition::NearlyFull | Condition::Full => faulty_since + STALL_TICKS,
        Condition::Dead | Condition::Frozen | Condition::JustRestarted => faulty_since + ELECTION_TICKS,
        // The store may win the election, and then responds only when it has caught up.
        Condition::CatchingUp => faulty_since + CATCH_UP_TICKS + ELECTION_TICKS,
        Condition::Slow => {
            return (history.writes.last() > Some(&(end - 10))).then_some(()).ok_or("it stalls".into());
        }
    };
    let times: Vec<u64> = history.writes.iter().copied().chain([end]).collect();
    match times.windows(2).find(|pair| pair[1] - pair[0] > STALL_TICKS && pair[1] > excused_until) {
        None if !history.writes.is_empty() => Ok(()),
        stall => {
            Err(format!("no write succeeds between the ticks {stall:?}; leaders: {:?}", history.leaders))
        }
    }
}

fn never_moves_back(case: Case, history: &History) -> Result<(), String> {
    let mut former_stores = BTreeSet::new();
    for (at, before, after) in changes(history) {
        if case.condition.is_permanent()
            && stores(before).contains(&case.faulty_store)
            && after.peers.len() > before.peers.len()
        {
            // The sick store's replica must be replaced on whichever store is free.
            former_stores = &former_stores - &stores(after);
        }
        if let Some(store_id) = stores(after).intersection(&former_stores).next() {
            return Err(format!("a replica returns to store {store_id} at tick {at}"));
        }
        former_stores.extend(&stores(before) - &stores(after));
    }
    // A store may get a leadership back once: after its restart, or when the number of usable stores changes.
    let times_led = |store_id| history.leaders.iter().filter(|(_, leader)| *leader == store_id).count();
    if history.leaders.iter().any(|(_, store_id)| times_led(*store_id) > 2) {
        return Err(format!("the leadership bounces: {:?}", history.leaders));
    }
    Ok(())
}

fn moves_only_if_needed(case: Case, history: &History) -> Result<(), String> {
    let is_broken = |store_id: u64| store_id == case.faulty_store && case.condition.is_permanent();
    let working = |region: &Region| voters(region).into_iter().filter(|id| !is_broken(*id)).count();
    let mut allowance = match case.decision {
        Decision::Transfer | Decision::Add | Decision::Drain => 0,
        Decision::Remove => 1,
        // Each of the two empty stores may take a replica.
        Decision::Balance => 2,
    };
    for (at, before, after) in changes(history) {
        let Some(removed) = (&stores(before) - &stores(after)).pop_first() else { continue };
        if case.onset == Onset::LongBefore && working(after) < working(&history.members[0].1).min(3) {
            return Err(format!(
                "removing the replica on store {removed} at tick {at} leaves too few that work"
            ));
        }
        if !is_broken(removed) && (case.decision, removed) != (Decision::Drain, 3) {
            allowance -= 1;
        }
        if allowance < 0 {
            return Err(format!("the replica on store {removed} is removed without need at tick {at}"));
        }
    }
    Ok(())
}

fn reaches_goal(case: Case, history: &History, world: &World) -> Result<(), String> {
    let ((changed_at, region), (elected_at, _)) =
        (history.members.last().unwrap(), history.leaders.last().unwrap());
    if *changed_at.max(elected_at) + QUIET_TICKS > world.now {
        return Err(format!("it still moves at tick {}", changed_at.max(elected_at)));
    }
    // With only three stores, a replica cannot be replaced.
    let must_leave_faulty_store = case.condition.is_permanent() && case.decision != Decision::Transfer;
    let is_misplaced = |id: &u64| {
        (must_leave_faulty_store && *id == case.faulty_store)
            || (case.decision == Decision::Drain && *id == 3)
    };
    let replicas = world.scheduler.config().replicas;
    if voters(region).len() != replicas
        || region.peers.len() != replicas
        || stores(region).iter().any(is_misplaced)
    {
        return Err(format!(
            "it ends on the stores {:?}, with voters on {:?}",
            stores(region),
            voters(region)
        ));
    }
    Ok(())
}

/// Checks that the scheduler has spread the load, if `case` asks for that. After spreading replicas, store 5
/// must hold at least one. After spreading leaders, store 3 must lead some regions, but not all.
fn is_spread(case: Case, world: &World) -> Result<(), String> {
    let load = |id: u64| world.scheduler.load_of(id);
    match case.decision {
        Decision::Balance if load(5).regions.is_empty() => Err("store 5 has received no replica".to_owned()),
        Decision::Transfer if load(3).leaders.is_empty() || load(3).leaders.len() == REGIONS as usize => {
            Err(format!("store 3 leads {} regions", load(3).leaders.len()))
        }
        _ => Ok(()),
    }
}

/// Returns each membership change: its tick, and the region before and after it.
fn changes(history: &History) -> impl Iterator<Item = (u64, &Region, &Region)> {
    history.members.windows(2).map(|pair| (pair[1].0, &pair[0].1, &pair[1].1))
}

fn stores(region: &Region) -> BTreeSet<u64> {
    region.peers.iter().map(|peer| peer.store_id).collect()
}

fn voters(region: &Region) -> BTreeSet<u64> {
    region.peers.iter().filter(|peer| !peer.is_learner()).map(|peer| peer.store_id).collect()
}
