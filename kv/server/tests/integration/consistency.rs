//! Tests the check that compares the data of a region's replicas, on real processes. A leader with corrupt
//! data must halt, and an administrator must be able to bring halted replicas back.

use kv::engine::{Cf, Engine, FjallEngine, WriteBatch};
use kv::raftstore::operation::halt::set_corruption_mark;

use crate::support::processes::Processes;

const FREQUENT_CHECKS: &str =
    "consistency_check_ticks = 10\nconsistency_check_bytes_per_second = 100_000_000\npeer_down_ticks = 30";
const HALTED: &str = "is halted, because its data failed a consistency check";

/// Starts a cluster with one test key, and waits until all three stores have applied the write of that key.
/// `raftstore` is the text of the `[raftstore]` section of their configuration.
async fn start(raftstore: &str) -> Processes {
    let processes = Processes::start(raftstore).await;
    let applied = |place: usize| processes.cluster.stores()[place].applied_index_sum().unwrap_or(0);
    let committed =
        processes.cluster.stores().iter().filter_map(|store| store.metric_sum("tinykv_raft_commit").ok());
    let committed = committed.max().unwrap();
    processes.until("all stores have the data", |_| (0..3).all(|place| applied(place) >= committed));
    processes
}

/// Kills a store and opens its kvdb.
fn open_kvdb(processes: &mut Processes, store_id: usize) -> FjallEngine {
    processes.kill(store_id);
    FjallEngine::open(processes.cluster.stores()[store_id - 1].path.join("kv"), &Cf::ALL).unwrap()
}

/// Adds a key that no other replica has. Replaying the log does not remove it.
fn corrupt(kvdb: &FjallEngine) {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, "stray", "wrong");
    kvdb.write(batch).unwrap();
    kvdb.sync().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_leader_halts_and_is_replaced() {
    let mut processes = start(&format!("{FREQUENT_CHECKS}\nhibernate_ticks = 3")).await;
    let region = processes.region_id;
    // While store 3 is down, the check has no majority, and the corrupt store can be made the leader.
    corrupt(&open_kvdb(&mut processes, 1));
    processes.kill(3);
    processes.restart(1);
    processes.ctl("put other 1").unwrap();
    processes.ctl(&format!("region transfer {region} 1")).unwrap();
    processes.until("the tie is reported", |all| (1..=2).any(|id| all.log(id).contains("no majority")));
    assert!((1..=3).all(|id| !processes.log(id).contains(HALTED)));

    processes.restart(3);
    processes.until("store 1 halts", |all| all.log(1).contains(HALTED));
    processes.kill(1);
    assert!(processes.ctl("inspect store1").unwrap().contains("halted"), "the mark was reported too early");
    processes.restart(1);
    assert!(processes.ctl("get stray").unwrap_err().contains("there is no key"));
    processes.ctl("put other 2").unwrap();

    processes.ctl(&format!("region remove-peer {region} 1")).unwrap();
    processes.ctl(&format!("region add-peer {region} 1")).unwrap();
    processes.ctl(&format!("region transfer {region} 1")).unwrap();
    assert!(processes.ctl("get stray").unwrap_err().contains("there is no key"));
    assert_eq!(processes.ctl("get key").unwrap(), "right\n");
    assert!((2..=3).all(|id| !processes.log(id).contains(HALTED)));
}

/// Tests recovery from a consistency check that blamed the wrong replicas, as older versions could.
///
/// The leader's data is corrupt, but the two healthy followers are recorded as corrupt, so they take no part
/// in Raft. The command `tinykv-ctl unhalt` must put both back into service. A later check must then stop the
/// corrupt replica.
#[tokio::test(flavor = "multi_thread")]
async fn wrongly_marked_replicas_are_brought_back_and_outvote_the_corrupt_one() {
    let mut processes = start(FREQUENT_CHECKS).await;
    let region = processes.region_id;
    assert!(processes.ctl(&format!("unhalt store2 {region}")).unwrap_err().contains("in use"));
    for id in [2, 3] {
        set_corruption_mark(&open_kvdb(&mut processes, id), region, true).unwrap();
    }
    corrupt(&open_kvdb(&mut processes, 1));
    assert!(processes.ctl(&format!("unhalt store1 {region}")).unwrap_err().contains("no halted replica"));
    for id in [2, 3] {
        processes.ctl(&format!("unhalt store{id} {region}")).unwrap();
        processes.restart(id);
    }
    assert_eq!(processes.ctl("get key").unwrap(), "right\n");
    processes.restart(1);
    processes.until("store 1 halts", |all| all.log(1).contains(HALTED));
    assert!(processes.ctl("get stray").unwrap_err().contains("there is no key"));
    assert!((2..=3).all(|id| !processes.log(id).contains(HALTED)));
}
