//! An ungraded simulation of a rebuild of the scheduler while stores that were declared lost try to start.
//!
//! A forced recovery breaks Raft's invariants on purpose, so the checkers of the other simulations do not
//! apply. This one checks only what clients see. Each seed draws the details of this story:
//!
//! 1. Store 1 goes down, and the stores 2 and 3 go on with writes, splits and changes of options.
//! 2. They are lost, perhaps with the scheduler. A forced recovery continues from store 1, and adds 4 and 5.
//! 3. The scheduler is rebuilt. The lost stores try to start, the others report late or stay down, and any
//!    process may restart. A client keeps writing and reading.
//! 4. Every write that was acknowledged after the recovery must still be there.
//!
//! `RUNS=2000 cargo test -p cluster-tests --lib rebuilds` runs more seeds.

mod cluster;
mod node;

use kv::raftstore::command::{AdminCommand, ChangePeer, Command, CommandBody};
use proto::eraftpb::ConfChangeType;
use proto::metapb::Peer;
use proto::recoverypb::ForceCommit;

use self::cluster::{KEYS, SimCluster, header};

const LOST_STORES: [u64; 2] = [2, 3];
const SURVIVING_STORES: [u64; 3] = [1, 4, 5];

/// Runs the story with `seed`. A careless administrator confirms the missing stores without checking that no
/// lost store has reported, which amounts to trusting a majority.
///
/// # Errors
/// A read was stale, or an acknowledged write was lost.
fn run(seed: u64, trusts_lost_stores: bool) -> Result<(), String> {
    let mut cluster = SimCluster::new(seed);
    cluster.write_all_keys()?;
    cluster.switch_off(1);
    cluster.change_regions_and_options();
    cluster.write_all_keys()?;
    let abandoned = cluster.scheduler_disk();

    LOST_STORES.into_iter().for_each(|id| cluster.switch_off(id));
    cluster.switch_on(1, 0);
    if cluster.rng.one_in(2) {
        cluster.rebuild_scheduler(None);
    }
    recover(&mut cluster);
    cluster.forget_acknowledged_writes();
    [4, 5].into_iter().for_each(|id| cluster.add_store(id));
    cluster.wait_until("every region has three voters", SimCluster::is_replicated);
    cluster.change_regions_and_options();
    cluster.write_all_keys()?;

    let disk = cluster.rng.one_in(3).then_some(abandoned);
    cluster.rebuild_scheduler(disk);
    rebuild(&mut cluster, trusts_lost_stores)?;
    SURVIVING_STORES.into_iter().for_each(|id| cluster.switch_on(id, 0));
    cluster.wait_until("the lost stores are tombstones", |cluster| {
        LOST_STORES.iter().all(|id| cluster.scheduler.is_tombstone(*id))
    });
    KEYS.into_iter().try_for_each(|key| cluster.retry(|cluster| cluster.read(key)))
}

/// Declares the stores 2 and 3 lost, and removes them from the regions of store 1, as `tinykv-ctl recover`
/// does.
fn recover(cluster: &mut SimCluster) {
    cluster.step();
    cluster.scheduler.confirm_missing(&LOST_STORES).expect("store 1 has listed the lost stores");
    cluster.wait_until("store 1 runs", |cluster| cluster.replicas(1).is_some());
    cluster.scheduler.declare_lost(&LOST_STORES).expect("store 1 is left");
    loop {
        cluster.step();
        let replicas = cluster.replicas(1).expect("store 1 runs");
        let listed = replicas.list().expect("the disk works");
        let mut is_recovered = true;
        for replica in listed {
            let region = replica.region.clone().unwrap_or_default();
            let Some(lost_peer) = region.peers.iter().find(|peer| LOST_STORES.contains(&peer.store_id))
            else {
                continue;
            };
            let local_peer: Peer = replica.peer.unwrap_or_default();
            let removal = ChangePeer { change_type: ConfChangeType::RemoveNode, peer: *lost_peer };
            let removal = Command::new(
                header(&region, local_peer),
                CommandBody::Admin(AdminCommand::ChangePeer(removal)),
            );
            let command = removal.ok().filter(|_| replica.applied_index == replica.last_index);
            let command = command.map(|command| command.to_request());
            cluster.scheduler.forget_regions(std::slice::from_ref(&region));
            let commit = ForceCommit { term: replica.term + 1, leader: Some(*lost_peer), command };
            replicas.commit(&replica, commit).expect("the command is a membership change");
            is_recovered = false;
        }
        if is_recovered {
            return;
        }
    }
}

/// Lets all five stores report to the rebuilt scheduler at random times, under random restarts and requests.
fn rebuild(cluster: &mut SimCluster, trusts_lost_stores: bool) -> Result<(), String> {
    for id in LOST_STORES {
        let delay_ms = cluster.rng.pick(&[0, 0, 0, 2_000, 9_000]);
        cluster.switch_on(id, delay_ms);
    }
    let late_ms = cluster.rng.pick(&[0, 4_000, 4_000, 12_000]);
    for id in SURVIVING_STORES {
        if cluster.rng.one_in(3) {
            cluster.switch_off(id);
        }
        let delay_ms = late_ms + cluster.rng.below(2_000);
        cluster.switch_on(id, delay_ms);
    }
    if cluster.rng.one_in(3) {
        let missing = cluster.rng.pick(&SURVIVING_STORES);
        cluster.switch_off(missing);
    }
    for _ in 0..late_ms / cluster::STEP_MS + 16 {
        cluster.step();
        let (id, key) = (cluster.rng.range(1, 5), cluster.rng.pick(&KEYS));
        match cluster.rng.below(20) {
            0 => cluster.restart_scheduler(),
            1 => cluster.restart_store(id),
            2 => cluster.split(key),
            3..=5 => {
                let Some(status) = cluster.scheduler.rebuild_status() else { continue };
                if trusts_lost_stores || !status.reported.iter().any(|id| LOST_STORES.contains(id)) {
                    cluster.scheduler.confirm_missing(&status.awaited).expect("the stores are known");
                }
            }
            6..=12 => _ = cluster.write(key),
            _ => _ = cluster.read(key)?,
        }
    }
    Ok(())
}

#[test]
fn rebuild_loses_no_writes_when_lost_stores_are_still_running() {
    let runs = std::env::var("RUNS").map_or(100, |runs| runs.parse().expect("RUNS is a number"));
    for seed in 0..runs {
        assert_eq!(run(seed, false), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_rebuild_that_trusts_the_lost_stores_loses_writes() {
    assert!((0..100).any(|seed| run(seed, true).is_err()));
}
