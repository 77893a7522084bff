//! The scheduler's `/metrics`. The help texts are also the reference in the book.

use std::time::Duration;

use runtime::metrics::Scrape;
use scheduler::health::{ClusterState, GcStatus, Health, StoreCondition};

use super::overview::Snapshot;
use crate::service::Service;
use crate::storage_health::StorageHealth;

/// Returns the scheduler's metrics in Prometheus' text format. `snapshot` is the current state of the
/// cluster, or `None` if this scheduler is not the leader. With `None`, the output has no cluster metrics. It
/// only says that this scheduler does not lead, and gives process metrics such as the uptime.
pub fn render(snapshot: Option<&Snapshot>, service: &Service, uptime: Duration) -> String {
    let mut scrape = Scrape::default();
    let help = "1 if this scheduler is the leader, and 0 if it is a standby.";
    scrape.gauge("tinykv_scheduler_leader", help, &[], f64::from(snapshot.is_some()));
    if let Some(snapshot) = snapshot {
        add_health(&mut scrape, &snapshot.health);
        let operators = snapshot.running_operators as f64;
        scrape.gauge("tinykv_scheduler_operators", "Operators in progress.", &[], operators);
        let help = "1 while the cluster holds a restore that is running or was interrupted.";
        scrape.gauge(
            "tinykv_scheduler_restore_unfinished",
            help,
            &[],
            f64::from(snapshot.has_unfinished_restore),
        );
        let help = "Regions whose replicas disagree, without a majority.";
        scrape.gauge("tinykv_scheduler_regions_inconsistent", help, &[], snapshot.mismatches as f64);
        add_stores(&mut scrape, snapshot);
        add_gc(&mut scrape, &snapshot.gc);
    }
    add_storage(&mut scrape, &service.storage_health());
    service.security().add_metrics(&mut scrape);
    scrape.process(uptime);
    scrape.encode()
}

fn add_storage(scrape: &mut Scrape, storage: &StorageHealth) {
    let help = "Duration of the latest write of the scheduler's state, finished or not.";
    scrape.gauge("tinykv_scheduler_write_seconds", help, &[], storage.latency().as_secs_f64());
    if let Some(free) = storage.free_bytes {
        scrape.gauge(
            "tinykv_scheduler_disk_free_bytes",
            "Free space on the scheduler's disk.",
            &[],
            free as f64,
        );
    }
}

fn add_health(scrape: &mut Scrape, health: &Health) {
    for state in ClusterState::ALL {
        let help = "1 for the cluster's current state, and 0 for the others.";
        let is_current = f64::from(*state == health.state);
        scrape.gauge("tinykv_scheduler_health", help, &[("state", state.name())], is_current);
    }
    for (name, help, value) in [
        ("regions", "Regions in the cluster.", health.regions),
        ("regions_led", "Regions with a leader that runs, reports and has a quorum.", health.regions_led()),
        ("regions_unavailable", "Regions that cannot serve writes.", health.unavailable_regions()),
        (
            "regions_under_replicated",
            "Regions that serve with fewer working replicas than are configured.",
            health.under_replicated_regions(),
        ),
        ("peers_down", "Voters of unhealthy regions that do not run or do not respond.", health.down_peers()),
        ("peers_halted", "Voters that have failed a consistency check.", health.halted_peers().count()),
        ("peers_lagging", "Voters of unhealthy regions that wait for a snapshot.", health.lagging_peers()),
        (
            "rebuilding",
            "1 while the scheduler rebuilds its state and waits for stores.",
            usize::from(health.rebuild.is_some()),
        ),
        (
            "foreign_stores",
            "Stores that are rejected because they belong to another cluster.",
            health.foreign_stores.values().map(Vec::len).sum(),
        ),
    ] {
        scrape.gauge(&format!("tinykv_scheduler_{name}"), help, &[], value as f64);
    }
}

fn add_stores(scrape: &mut Scrape, snapshot: &Snapshot) {
    for (view, health) in snapshot.stores() {
        let id = view.store.id.to_string();
        for condition in StoreCondition::ALL {
            let help = "1 for the store's current condition, and 0 for the others.";
            let labels = [("store", id.as_str()), ("condition", condition.name())];
            scrape.gauge(
                "tinykv_scheduler_store_condition",
                help,
                &labels,
                f64::from(*condition == health.condition),
            );
        }
        for (name, help, value) in [
            (
                "up",
                "1 if the store sends heartbeats and is not being decommissioned.",
                f64::from(view.state() == "up"),
            ),
            ("silent_seconds", "Time since the store's last heartbeat.", view.silent_ms as f64 / 1000.0),
            ("regions", "Regions with a replica on the store.", view.regions as f64),
            ("leaders", "Regions with a working leader on the store.", view.leaders as f64),
            ("weight_bytes", "Data on the store, as the balancer counts it.", view.weight as f64),
            ("disk_bytes", "Size of the store's file system.", health.disk_bytes as f64),
            ("disk_free_bytes", "Free space on the store's file system.", health.free_bytes as f64),
        ] {
            scrape.gauge(&format!("tinykv_scheduler_store_{name}"), help, &[("store", &id)], value);
        }
    }
}

fn add_gc(scrape: &mut Scrape, gc: &GcStatus) {
    let oldest_ms = gc.holds.first().map_or(0, |hold| hold.age_ms);
    for (name, help, value) in [
        (
            "safe_point_age_seconds",
            "Age of the GC safe point, or 0 if it has never advanced.",
            gc.age_ms as f64 / 1000.0,
        ),
        ("holds", "Backups and transactions that hold the GC safe point back.", gc.holds.len() as f64),
        (
            "oldest_hold_age_seconds",
            "Age of the oldest timestamp that is held, or 0.",
            oldest_ms as f64 / 1000.0,
        ),
    ] {
        scrape.gauge(&format!("tinykv_scheduler_gc_{name}"), help, &[], value);
    }
}
