//! Writes a log line when a store's condition changes, for example from up to down, and when an operator
//! ends. An operator is the scheduler's plan for changing one region's replicas or leader.
//!
//! A timer triggers the check for such events, because no request announces that a store has died.

use std::collections::BTreeMap;
use std::time::Duration;

use log::Level;
use scheduler::Cluster;
use scheduler::health::{StoreCondition, StoreHealth};
use scheduler::placement::Outcome;
use tokio::sync::watch;

use crate::control;
use crate::health::store_problem;
use crate::service::Service;

/// The interval at which the scheduler checks its stores and operators for changes to log.
const INTERVAL: Duration = Duration::from_secs(1);

/// Logs events whenever this scheduler is the leader, until `stopped` becomes true.
pub(crate) async fn log_until(service: Service, mut stopped: watch::Receiver<bool>) {
    let mut logged = Logged::default();
    while tokio::time::timeout(INTERVAL, stopped.wait_for(|stopped| *stopped)).await.is_err() {
        let timeout_ms = service.health_timeout_ms();
        match service
            .with_cluster_and_time(|cluster, now_ms| logged.update(cluster, now_ms, timeout_ms))
            .await
        {
            Ok(events) => events.iter().for_each(|(level, text)| log::log!(*level, "{text}")),
            Err(_) => logged = Logged::default(),
        }
    }
}

/// The state of stores and operators that has already been logged since this scheduler became the leader.
/// Only changes from it are logged.
#[derive(Default)]
struct Logged {
    /// The time at which the event logger last inspected the cluster, in milliseconds since this scheduler
    /// became the leader.
    at_ms: u64,
    /// Each store's condition, and the start time of its process, which is 0 before its first heartbeat.
    stores: BTreeMap<u64, (StoreCondition, u32)>,
    /// The number of operators (plans that change a region's replicas or leader) that had ended when the
    /// event logger last inspected the cluster.
    operators: u64,
}

impl Logged {
    /// Returns log lines for what has happened since the last call. They report each store whose condition
    /// has changed, and the operators that have ended. An operator is a plan for changing one region's
    /// replicas or leader. A store counts as down after `timeout_ms` without a heartbeat.
    fn update(&mut self, cluster: &Cluster, now_ms: u64, timeout_ms: u64) -> Vec<(Level, String)> {
        if now_ms < self.at_ms {
            // A new leadership has begun between two checks.
            *self = Logged::default();
        }
        self.at_ms = now_ms;
        let mut events = Vec::new();
        let mut before = std::mem::take(&mut self.stores);
        for store in cluster.store_health(now_ms, timeout_ms) {
            let stats = cluster.store(store.id).ok().and_then(|(_, stats)| stats);
            let started = stats.map_or(0, |stats| stats.start_time);
            let (condition, started_before) =
                before.remove(&store.id).unwrap_or((StoreCondition::Unknown, 0));
            events.extend(store_event(&store, condition, started_before != 0 && started != started_before));
            self.stores.insert(store.id, (store.condition, started));
        }
        let removed = |id: u64| (Level::Info, format!("Store {id} has been removed from the cluster."));
        events.extend(before.into_keys().map(removed));
        events.extend(self.ended_operators(cluster));
        events
    }

    fn ended_operators(&mut self, cluster: &Cluster) -> Vec<(Level, String)> {
        let placement = cluster.placement();
        let newly_ended = placement.ended_count().saturating_sub(self.operators);
        self.operators = placement.ended_count();
        let events = placement.ended().take(newly_ended as usize).map(|(operator, outcome)| {
            let level = if *outcome == Outcome::TimedOut { Level::Warn } else { Level::Info };
            let description = control::describe_operator(operator, Some(*outcome));
            (
                level,
                format!(
                    "Operator of region {} ({}) {}. Its steps: {}.",
                    description.region_id, description.kind, description.outcome, description.steps
                ),
            )
        });
        let mut events: Vec<_> = events.collect();
        events.reverse();
        events
    }
}

/// Returns a log line, with its level, if the store has restarted or its condition (such as up, down or full)
/// is no longer `before`.
fn store_event(store: &StoreHealth, before: StoreCondition, has_restarted: bool) -> Option<(Level, String)> {
    if store.condition == before && !has_restarted {
        return None;
    }
    if let Some(problem) = store_problem(store) {
        let level = if store.condition == StoreCondition::Stopping { Level::Info } else { Level::Warn };
        return Some((level, problem));
    }
    let event = match before {
        _ if !store.condition.is_running() => return None,
        StoreCondition::Down | StoreCondition::Stopping => "is up again",
        _ if has_restarted => "has restarted",
        StoreCondition::Full | StoreCondition::LowSpace => "has enough disk space again",
        _ => "is up",
    };
    Some((Level::Info, format!("Store {} at {} {event}.", store.id, store.address.escape_debug())))
}

#[cfg(test)]
mod tests {
    use proto::metapb::Store;
    use proto::pdpb::StoreStats;
    use scheduler::cluster::ClusterConfig;

    use super::*;

    #[test]
    fn each_change_of_a_store_is_logged_once() {
        let mut cluster = Cluster::new(ClusterConfig { cluster_id: 1, replicas: 1 });
        for id in [1, 2] {
            cluster.put_store(Store { id, address: format!("s:{id}"), ..Store::default() }, 0, 0).unwrap();
        }
        let mut logged = Logged::default();
        // Store 1 always sends a heartbeat, and store 2 does if it has a start time.
        let mut check = |cluster: &mut Cluster, now_ms: u64, second: Option<u32>| {
            for (store_id, start_time) in [(1, 1)].into_iter().chain(second.map(|time| (2, time))) {
                cluster
                    .store_heartbeat(StoreStats { store_id, start_time, ..Default::default() }, now_ms)
                    .unwrap();
            }
            Vec::from_iter(logged.update(cluster, now_ms, 10_000).into_iter().map(|(_, text)| text))
        };
        assert_eq!(check(&mut cluster, 1000, Some(1)), ["Store 1 at s:1 is up.", "Store 2 at s:2 is up."]);
        assert_eq!(check(&mut cluster, 10_999, None), [""; 0]);
        assert_eq!(check(&mut cluster, 11_000, None), ["Store 2 at s:2 is down: no heartbeat for 10 s."]);
        assert_eq!(check(&mut cluster, 12_000, None), [""; 0]);
        assert_eq!(check(&mut cluster, 13_000, Some(13)), ["Store 2 at s:2 is up again."]);
        assert_eq!(check(&mut cluster, 15_000, Some(15)), ["Store 2 at s:2 has restarted."]);
        cluster.declare_lost(&[2]).unwrap();
        assert_eq!(check(&mut cluster, 16_000, None), ["Store 2 has been removed from the cluster."]);
    }
}
