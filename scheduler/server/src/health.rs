//! Describes the problems in the scheduler's assessment of the cluster's health as sentences, for the status
//! page and for `tinykv-ctl status`.

use proto::metapb::Peer;
use runtime::page::{age_ms, size};
use runtime::text::key_span;
use scheduler::health::{ClusterState, Health, RegionState, StoreCondition, StoreHealth};

/// The maximum number of unhealthy stores that are listed individually among the cluster's problems. The same
/// limit applies to key ranges that no region covers.
const LISTED_MAX: usize = 10;

/// Returns one sentence for each problem, the worst first.
pub(crate) fn problems(health: &Health) -> Vec<String> {
    let first_step = match health.stores.len() {
        0 => "",
        _ => "stop it and the stores that have joined it since, move their directories away, and ",
    };
    let foreign = health.foreign_stores.iter().map(|(cluster_id, store_ids)| {
        format!(
            "The scheduler rejects the stores {store_ids:?}, which belong to cluster {cluster_id}. If the \
             scheduler has lost its state, {first_step}restart it with `--rebuild {cluster_id}`. \
             Otherwise, correct `--scheduler` on those stores."
        )
    });
    let foreign = shortened(foreign.collect(), "clusters have stores that the scheduler rejects");
    if !health.is_bootstrapped && !foreign.is_empty() {
        return foreign;
    }
    [own_problems(health), foreign].concat()
}

/// Returns one sentence for each problem of the scheduler's own cluster, the worst first.
fn own_problems(health: &Health) -> Vec<String> {
    if let Some(rebuild) = &health.rebuild {
        return vec![format!("No requests are served: {rebuild}.")];
    }
    if !health.is_bootstrapped {
        let (registered, needed) = (health.stores.len(), health.replicas);
        return vec![format!("The cluster is waiting for stores: {registered} of {needed} have registered.")];
    }
    let gaps = health
        .gaps
        .iter()
        .map(|(start, end)| format!("No known region holds the keys {}.", key_span(start, end)));
    let mut problems = shortened(gaps.collect(), "key ranges have no region");
    for (state, label) in [
        (RegionState::NoQuorum, "Regions that have lost their quorum, and serve no requests"),
        (RegionState::NoLeader, "Regions without a leader that reports to the scheduler"),
        (RegionState::OutOfSpace, "Regions that reject writes, because most of their stores are full"),
        (
            RegionState::UnderReplicated,
            &format!("Regions with fewer than {} working replicas", health.replicas),
        ),
    ] {
        let count = health.count_regions(|other| other == state);
        problems.extend((count > 0).then(|| format!("{label}: {count} of {}.", health.regions)));
    }
    let halted = health.halted_peers().map(|(region_id, Peer { store_id, .. })| {
        format!(
            "The replica of region {region_id} on store {store_id} is halted, because its data failed a \
             consistency check. Replace it with `tinykv-ctl region remove-peer {region_id} {store_id}`."
        )
    });
    problems.extend(shortened(halted.collect(), "replicas are halted"));
    problems
        .extend(shortened(health.stores.iter().filter_map(store_problem).collect(), "stores have problems"));
    if health.state == ClusterState::Unknown {
        problems.push(
            "The scheduler has just started, and some stores or regions have not reported yet.".to_owned(),
        );
    }
    problems
}

/// Returns a sentence that describes the store's problem, or `None` if it has no known problem.
pub(crate) fn store_problem(store: &StoreHealth) -> Option<String> {
    let free = size(store.free_bytes.max(1));
    let problem = match store.condition {
        StoreCondition::Down => format!("is down: no heartbeat for {}", age_ms(store.silent_ms)),
        StoreCondition::Stopping => "is shutting down".to_owned(),
        StoreCondition::Full => {
            format!("is full: it has {free} free, and needs {}", size(store.reserve_bytes))
        }
        StoreCondition::LowSpace => {
            format!("is low on disk space, with {free} free, and receives no new replicas")
        }
        _ => return None,
    };
    Some(format!("Store {} at {} {problem}.", store.id, store.address.escape_debug()))
}

/// Shortens a list of problems to [`LISTED_MAX`] sentences, and adds one that counts the rest.
/// `overflow_label` completes that sentence, as in "Another 3 *stores have problems*."
pub(crate) fn shortened(mut sentences: Vec<String>, overflow_label: &str) -> Vec<String> {
    if sentences.len() > LISTED_MAX {
        let more = sentences.split_off(LISTED_MAX).len();
        sentences.push(format!("Another {more} {overflow_label}."));
    }
    sentences
}
