//! The problems that servers report beside their heartbeats: certificates that expire, and an unfinished
//! restore. They are not persisted, because every server repeats its report.

use std::collections::BTreeMap;

use rpc::conditions::{RESTORE_MARKER, unfinished_restore};
use rpc::controlpb::ReportConditionsRequest;
use runtime::tls::Expiry;
use scheduler::Cluster;
use scheduler::health::{ClusterState, Health};

use crate::health::{problems, shortened};

/// The cluster's health, including the reported conditions.
pub(crate) struct Assessment {
    pub(crate) health: Health,
    /// One sentence for each problem.
    pub(crate) problems: Vec<String>,
    pub(crate) has_unfinished_restore: bool,
}

/// The latest report of each server. It is kept while the server is silent, because an expired certificate
/// may be the reason.
#[derive(Default)]
pub(crate) struct Reports {
    stores: BTreeMap<u64, ReportConditionsRequest>,
    standbys: BTreeMap<String, ReportConditionsRequest>,
}

impl Reports {
    /// Records `report` if its sender is a store of `cluster`, or has one of the addresses `standbys`.
    pub(crate) fn record(&mut self, report: ReportConditionsRequest, cluster: &Cluster, standbys: &[String]) {
        if cluster.store(report.store_id).is_ok() {
            self.stores.insert(report.store_id, report);
        } else {
            self.standbys.insert(report.standby.clone(), report);
        }
        self.standbys.retain(|address, _| standbys.contains(address));
    }

    /// Adds the reported conditions to `health`. `own` are the expiries of this scheduler's certificates.
    pub(crate) fn assess(
        &self,
        mut health: Health,
        cluster: &Cluster,
        own: Vec<Expiry>,
        standbys: &[String],
    ) -> Assessment {
        let mut is_locked_out = own.iter().any(Expiry::blocks_connections);
        let mut servers = vec![("The scheduler".to_owned(), own)];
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

        // Only the leader's copy of the marker is current.
        let leader = cluster.region_at(RESTORE_MARKER.as_bytes()).ok().and_then(|info| info.leader);
        let report = leader.and_then(|leader| self.stores.get(&leader.store_id));
        let has_unfinished_restore = report.is_some_and(|report| report.has_restore_marker);

        let mut problems = problems(&health);
        problems.extend(has_unfinished_restore.then(unfinished_restore));
        let certificates = certificates.into_iter().map(|(_, problem)| problem).collect();
        problems.extend(shortened(certificates, "certificates need to be renewed"));
        if is_locked_out {
            health.state = ClusterState::Unavailable;
        } else if health.state == ClusterState::Healthy && !problems.is_empty() {
            health.state = ClusterState::Degraded;
        }
        Assessment { health, problems, has_unfinished_restore }
    }
}

fn expiries(report: Option<&ReportConditionsRequest>) -> Vec<Expiry> {
    let certificates = report.into_iter().flat_map(|report| &report.certificates);
    certificates.filter_map(|it| Expiry::from_report(&it.kind, it.path.clone(), it.not_after)).collect()
}
