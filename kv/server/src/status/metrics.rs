//! The store's `/metrics`: its counters, and the current state of its peers, disk and process.

use runtime::disk::{KV_DIR, RAFT_DIR, SNAP_DIR, capacity, used};
use runtime::metrics::Scrape;

use super::{Board, Disk, SERVING, Status};

/// Returns all metrics in Prometheus' text format. Blocks while it measures the store's directories.
pub fn render(status: &Status) -> String {
    let mut scrape = status.metrics.scrape();
    let is_serving = f64::from(status.board.phase() == SERVING);
    scrape.gauge("tinykv_serving", "1 while the store serves requests, otherwise 0.", &[], is_serving);
    if let Some(age) = status.board.heartbeat_age() {
        let help = "Time since the scheduler last responded to a heartbeat of this store.";
        scrape.gauge("tinykv_heartbeat_age_seconds", help, &[], age.as_secs_f64());
    }
    let one_phase_commits = status.board.one_phase_commits.get() as f64;
    scrape.counter(
        "tinykv_txn_one_phase_total",
        "Transactions committed in one phase.",
        &[],
        one_phase_commits,
    );
    add_regions(&mut scrape, &status.board);
    add_disk(&mut scrape, &status.disk, &status.board);
    status.board.raft_compactions.add_to(&mut scrape, "raft");
    status.board.kv_compactions.add_to(&mut scrape, "kv");
    status.board.security.add_metrics(&mut scrape);
    scrape.process(status.started.elapsed());
    scrape.encode()
}

fn add_regions(scrape: &mut Scrape, board: &Board) {
    let peers = board.peers();
    let leaders = peers.iter().filter(|peer| peer.raft.role == raft::Role::Leader).count();
    scrape.gauge("tinykv_regions", "Regions with a peer on this store.", &[], peers.len() as f64);
    scrape.gauge("tinykv_leaders", "Regions whose leader is on this store.", &[], leaders as f64);
    let help = "Regions in which this store's peer has known no leader for 5 s or longer.";
    scrape.gauge("tinykv_regions_without_leader", help, &[], board.leaderless_regions().len() as f64);
    let help = "Times that a peer on this store learned of a new leader.";
    scrape.counter("tinykv_leader_changes_total", help, &[], board.leader_changes() as f64);
    for peer in &peers {
        for (name, help, value) in [
            ("tinykv_raft_term", "Current Raft term.", peer.raft.term),
            ("tinykv_raft_commit", "Index of the last committed entry.", peer.raft.commit),
            ("tinykv_raft_applied", "Index of the last applied entry.", peer.apply_state.applied_index),
            ("tinykv_raft_last", "Index of the last entry in the log.", peer.raft.last.index),
        ] {
            scrape.gauge(name, help, &[("region", &peer.region.id.to_string())], value as f64);
        }
    }
}

fn add_disk(scrape: &mut Scrape, disk: &Disk, board: &Board) {
    if let Ok((total, free)) = capacity(&disk.path) {
        scrape.gauge("tinykv_disk_bytes", "Size of the store's file system.", &[], total as f64);
        scrape.gauge("tinykv_disk_free_bytes", "Free space on the store's file system.", &[], free as f64);
    }
    let help = "The store is full below this free space: reserve_bytes, or more if its merges need more.";
    scrape.gauge("tinykv_disk_reserve_bytes", help, &[], board.merges.reserve(disk.reserve_bytes) as f64);
    for part in [KV_DIR, RAFT_DIR, SNAP_DIR] {
        let help = "Disk space used by a subdirectory of the store.";
        scrape.gauge("tinykv_used_bytes", help, &[("part", part)], used(&disk.path.join(part)) as f64);
    }
}
