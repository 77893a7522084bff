//! Tests the modes of reading and hibernation on real processes, by counting Raft messages.

use std::time::{Duration, Instant};

use client::Client;
use kv::config::RaftStoreConfig;
use tokio::runtime::Handle;

use crate::support::processes::Processes;
use crate::support::wait::{client_options, leader_at};

/// The number of consecutive reads over which messages are counted.
const READS: u64 = 50;
const LEASE: &str = "read_mode = 'lease'";

fn messages_sent_by(processes: &Processes, store_id: usize) -> u64 {
    processes.cluster.stores()[store_id - 1].metric_sum("tinykv_raft_messages_sent_total").unwrap()
}

/// Returns the number of Raft messages that the stores send during [`READS`] reads.
fn messages_for_reads(processes: &Processes, client: &Client) -> u64 {
    let (sent, mut client) =
        (|| (1..=3).map(|id| messages_sent_by(processes, id)).sum::<u64>(), client.clone());
    let sent_before = sent();
    for _ in 0..READS {
        assert_eq!(Handle::current().block_on(client.get("", b"key")).unwrap().unwrap(), "right");
    }
    sent() - sent_before
}

#[tokio::test(flavor = "multi_thread")]
async fn by_default_a_quorum_confirms_each_read() {
    let processes = Processes::start("").await;
    let client = Client::connect(&processes.cluster.scheduler, client_options()).await.unwrap();
    // Each read takes at least a heartbeat and its response. Under a lease, only the first would.
    let messages = tokio::task::block_in_place(|| messages_for_reads(&processes, &client));
    assert!(messages >= READS, "{messages}");
}

#[tokio::test(flavor = "multi_thread")]
async fn with_leases_reads_and_idle_regions_need_no_messages_and_a_dead_leader_is_replaced() {
    let mut processes = Processes::start(LEASE).await;
    let client = Client::connect(&processes.cluster.scheduler, client_options()).await.unwrap();
    processes.until("reads use the lease", |processes| {
        let (started_at, config) = (Instant::now(), RaftStoreConfig::default());
        let messages = messages_for_reads(processes, &client);
        // Each periodic heartbeat takes two messages and two responses, and slow reads span many of them.
        let interval_ms = config.raft_base_tick_ms * u64::from(config.raft_heartbeat_ticks);
        messages < READS + 4 * (started_at.elapsed().as_millis() as u64 / interval_ms)
    });
    processes.until("the region hibernates", |processes| {
        let sent = || [1, 2, 3].map(|id| messages_sent_by(processes, id));
        let sent_before = sent();
        std::thread::sleep(Duration::from_secs(1));
        sent() == sent_before
    });
    // No request wakes the followers, so they must notice that their connections have broken.
    let leader = leader_at(&mut processes.pd, b"key").await.store_id;
    processes.kill(leader as usize);
    processes.until("another store leads", |processes| {
        let region = Handle::current().block_on(processes.pd.clone().region_at(b"key")).unwrap();
        region.leader.is_some_and(|next| next.store_id != leader)
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_has_no_lease_if_its_followers_have_a_shorter_election_timeout() {
    let mut processes = Processes::start(LEASE).await;
    processes.reconfigure(1, &format!("{LEASE}\nraft_election_timeout_ticks = 100"));
    let client = Client::connect(&processes.cluster.scheduler, client_options()).await.unwrap();
    let transfer = format!("region transfer {} 1", processes.region_id);
    // A read that a quorum confirms takes a heartbeat to each follower, and at least one response.
    processes.until("store 1 confirms each read with a quorum", |processes| {
        processes.ctl(&transfer).is_ok()
            && (0..3).all(|_| messages_for_reads(processes, &client) >= 3 * READS)
    });
    let log = processes.log(1);
    assert!(log.contains("it may vote 900 ms after a heartbeat, and the leases need 9900 ms"), "{log}");
    assert!(!processes.log(2).contains("leader leases"));
}
