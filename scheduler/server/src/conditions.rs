//! The problems that servers report beside their heartbeats: damaged replicas, regions that cannot be split,
//! certificates that expire, and an unfinished restore. They are not persisted, because every server repeats its report.

use std::collections::BTreeMap;

use proto::pdpb::KeyRange;
use rpc::conditions::{Mismatches, RESTORE_MARKER, unfinished_restore};
use rpc::controlpb::{ReportConditionsRequest, ReportConditionsResponse};
use runtime::tls::Expiry;
use scheduler::Cluster;
use scheduler::health::{ClusterState, Health};

use crate::health::{problems, shortened};
use crate::storage_health::StorageHealth;

/// The milliseconds for which a heartbeat must be missing before the stores wake the leader's followers. A
/// needless wake-up does no harm, so this does not grow with the timeout of the health report.
const WAKE_TIMEOUT_MS: u64 = 5000;
/// The milliseconds for which one search for regions without a leader serves all stores.
const SEARCH_INTERVAL_MS: u64 = 1000;

/// The cluster's health, including the reported conditions.
pub(crate) struct Assessment {
    pub(crate) health: Health,
    /// One sentence for each problem.
    pub(crate) problems: Vec<String>,
    pub(crate) has_unfinished_restore: bool,
    /// The number of regions whose replicas disagree.
    pub(crate) mismatches: usize,
}

/// The latest report of each server. It is kept while the server is silent, because an expired certificate
/// may be the reason.
#[derive(Default)]
pub(crate) struct Reports {
    stores: BTreeMap<u64, ReportConditionsRequest>,
    standbys: BTreeMap<String, ReportConditionsRequest>,
    mismatches: Mismatches,
    /// The key ranges without a working leader, as of `searched_ms`.
    leaderless: Vec<KeyRange>,
    searched_ms: u64,
}

impl Reports {
    /// Records `report` if its sender is a store of `cluster`, or has one of the addresses `standbys`.
    pub(crate) fn record(
        &mut self,
        report: ReportConditionsRequest,
        cluster: &mut Cluster,
        standbys: &[String],
    ) {
        if cluster.store(report.store_id).is_ok() {
            cluster.record_halted_peers(report.store_id, report.halted_peer_ids.clone());
            self.mismatches.merge(
                report
                    .mismatches
                    .iter()
                    .copied()
                    .filter(|mismatch| cluster.region(mismatch.region_id).is_ok()),
            );
            self.stores.insert(report.store_id, report);
        } else {
            self.standbys.insert(report.standby.clone(), report);
        }
        self.standbys.retain(|address, _| standbys.contains(address));
    }

    /// Returns the response to a report.
    pub(crate) fn response(&mut self, cluster: &Cluster, now_ms: u64) -> ReportConditionsResponse {
        // The time starts again with each leadership.
        if now_ms.abs_diff(self.searched_ms) >= SEARCH_INTERVAL_MS {
            let ranges = cluster.leaderless_ranges(now_ms, WAKE_TIMEOUT_MS).into_iter();
            self.leaderless = ranges.map(|(start_key, end_key)| KeyRange { start_key, end_key }).collect();
            self.searched_ms = now_ms;
        }
        ReportConditionsResponse {
            leaderless: self.leaderless.clone(),
            mismatches: self.mismatches.entries(),
            has_unfinished_restore: self.has_unfinished_restore(cluster),
        }
    }

    fn has_unfinished_restore(&self, cluster: &Cluster) -> bool {
        // Only the leader's copy of the marker is current.
        let leader = cluster.region_at(RESTORE_MARKER.as_bytes()).ok().and_then(|info| info.leader);
        leader
            .and_then(|leader| self.stores.get(&leader.store_id))
            .is_some_and(|report| report.has_restore_marker)
    }

    /// Adds the reported conditions to `health`, and those of this scheduler: the expiries of its own
    /// certificates, and the state of its `storage`.
    pub(crate) fn assess(
        &self,
        mut health: Health,
        cluster: &Cluster,
        scheduler_expiries: Vec<Expiry>,
        storage: StorageHealth,
        standbys: &[String],
    ) -> Assessment {
        let mut is_locked_out = scheduler_expiries.iter().any(Expiry::blocks_connections);
        let mut servers = vec![("The scheduler".to_owned(), scheduler_expiries)];
        for store in &health.stores {
            let expiries = expiries(self.stores.get(&store.id));
            is_locked_out |=
                health.leaders_on(store.id) > 0 && expiries.iter().any(Expiry::blocks_connections);
            servers.push((format!("Store {} at {}", store.id, store.address.escape_debug()), expiries));
        }
        for address in standbys {
            servers.push((
                format!("The standby at {}", address.escape_debug()),
                expiries(self.standbys.get(address)),
            ));
        }
        let certificates = servers.iter().flat_map(|(server, expiries)| {
            expiries.iter().filter_map(move |expiry| {
                Some((expiry.not_after, format!("{server}: {}", expiry.problem()?)))
            })
        });
        let mut certificates: Vec<(u64, String)> = certificates.collect();
        certificates.sort();

        let has_unfinished_restore = self.has_unfinished_restore(cluster);
        let mut mismatched = self.mismatches.region_ids();
        mismatched.retain(|region_id| cluster.region(*region_id).is_ok());
        let mismatches =
            shortened(mismatched.iter().map(mismatch).collect(), "regions have replicas that disagree");
        let mut problems = [Vec::from_iter(storage.problem()), mismatches, problems(&health)].concat();
        problems.extend(has_unfinished_restore.then(unfinished_restore));
        let reports = health.stores.iter().filter(|store| health.leaders_on(store.id) > 0);
        let reports = reports.filter_map(|store| self.stores.get(&store.id));
        let unsplittable = reports.flat_map(|report| report.unsplittable_regions.clone()).collect();
        problems.extend(shortened(unsplittable, "regions cannot be split"));
        let certificates = certificates.into_iter().map(|(_, problem)| problem).collect();
        problems.extend(shortened(certificates, "certificates need to be renewed"));
        if is_locked_out || has_unfinished_restore || storage.is_stalled() {
            health.state = ClusterState::Unavailable;
        } else if health.state == ClusterState::Healthy && !problems.is_empty() {
            health.state = ClusterState::Degraded;
        }
        Assessment { health, problems, has_unfinished_restore, mismatches: mismatched.len() }
    }
}

fn mismatch(region_id: &u64) -> String {
    format!(
        "The replicas of region {region_id} disagree, so reads may return wrong data. Find the correct one, and \
         replace the others: see docs/src/consistency-check.md."
    )
}

fn expiries(report: Option<&ReportConditionsRequest>) -> Vec<Expiry> {
    let certificates = report.into_iter().flat_map(|report| &report.certificates);
    let expiries = certificates.filter_map(|certificate| {
        let mut expiry =
            Expiry::from_report(&certificate.kind, certificate.path.clone(), certificate.not_after)?;
        expiry.not_before = certificate.not_before;
        Some(expiry)
    });
    expiries.collect()
}
