//! Tests on real processes that membership changes are rejected if they would leave no live quorum.

use crate::support::processes::Processes;

fn assert_rejected(processes: &Processes, command: &str, dead_store: usize) {
    let error = processes.ctl(command).expect_err("the change was accepted");
    assert!(error.contains("without a live quorum"), "{error}");
    assert!(error.contains(&format!("store {dead_store} does not respond")), "{error}");
    processes.ctl("put key again").unwrap();
}

/// Retries the `tinykv-ctl` command `command` until it succeeds. One attempt is not enough, because on a
/// loaded machine a live store may respond too late.
fn assert_accepted(processes: &Processes, command: &str) {
    processes.until(command, |processes| processes.ctl(command).is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn while_a_store_is_dead_only_its_replica_can_be_removed() {
    let mut processes = Processes::start("hibernate_ticks = 3").await;
    let region = processes.region_id;
    processes.ctl(&format!("region transfer {region} 1")).unwrap();
    processes.kill(3);
    assert_rejected(&processes, &format!("region remove-peer {region} 2"), 3);
    assert_rejected(&processes, &format!("region remove-peer {region} 1"), 3);
    assert_eq!(processes.region().await.region.peers.len(), 3);
    assert_accepted(&processes, &format!("region remove-peer {region} 3"));
    assert_eq!(processes.ctl("get key").unwrap(), "again\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_voter_is_added_only_on_a_live_store() {
    let mut processes = Processes::start("").await;
    let region = processes.region_id;
    for id in [2, 3] {
        assert_accepted(&processes, &format!("region remove-peer {region} {id}"));
    }
    processes.kill(2);
    assert_rejected(&processes, &format!("region add-peer {region} 2"), 2);
    processes.restart(2);
    assert_accepted(&processes, &format!("region add-peer {region} 2"));
    processes.ctl("put key twice").unwrap();
}
