//! The scheduler's status page.

use maud::{Html, html};
use proto::metapb::Peer;
use rpc::controlpb::{ListOperatorsResponse, Operator};
use runtime::page::{self, Severity, age_ms, group_digits, key_range, size};
use scheduler::health::{ClusterState, GcStatus, RegionHealth, RegionState, StoreCondition};
use scheduler::regions::RegionInfo;

use super::overview::Snapshot;

/// The maximum number of past operators that the scheduler's status web page lists. An operator is a plan for
/// changing one region's replicas or leader.
const ENDED_SHOWN: usize = 10;

/// Renders the state of the cluster.
pub fn render(snapshot: &Snapshot) -> String {
    let Snapshot { overview, health, .. } = snapshot;
    let (severity, headline) = match health.state {
        ClusterState::Healthy => (Severity::Good, "The cluster is healthy"),
        ClusterState::Degraded => (Severity::Warn, "The cluster is degraded"),
        ClusterState::Unavailable => (Severity::Bad, "Some keys are unavailable"),
        _ => (Severity::Warn, "The cluster's health is not known yet"),
    };
    let running = health.stores.iter().filter(|store| store.condition.is_running()).count();
    let count = |count: usize| group_digits(count as u64);
    let body = html! {
        header {
            h1 { "Scheduler" }
            span.pill.(severity.class()) { (health.state.name()) }
            p { (overview.address) " · cluster " (overview.cluster_id) " · leader for " (age_ms(overview.up_ms)) }
        }
        (page::summary(severity, headline, &snapshot.problems))
        (page::tiles(&[
            ("stores running", format!("{running} of {}", health.stores.len())),
            ("regions", count(health.regions)),
            ("unavailable", count(health.unavailable_regions())),
            ("under-replicated", count(health.under_replicated_regions())),
            ("peers down", count(health.down_peers())),
            ("peers lagging", count(health.lagging_peers())),
        ]))
        section { (stores(snapshot)) }
        section { (regions(snapshot)) p { (page::EPOCH_LEGEND) } }
        section { (operators(&overview.operators)) }
        section { (garbage_collection(&snapshot.gc)) }
    };
    page::document(format!("Scheduler: {}", health.state.name()), body)
}

fn stores(snapshot: &Snapshot) -> Html {
    let heaviest = snapshot.overview.stores.iter().map(|store| store.weight).max().unwrap_or_default();
    let head = html! {
        @for name in ["store", "condition", "address", "last heartbeat"] { th { (name) } }
        @for name in ["leaders", "regions", "free disk", "weight"] { th.n { (name) } }
        th {}
    };
    let rows = html! {
        @for (view, health) in snapshot.stores() {
            @let severity = match health.condition {
                StoreCondition::Up => Severity::Good,
                StoreCondition::Down | StoreCondition::Full => Severity::Bad,
                _ => Severity::Warn,
            };
            tr {
                td.n { (view.store.id) }
                td {
                    span.pill.(severity.class()) { (health.condition.name()) }
                    @if health.is_leaving { " " span.pill { "leaving" } }
                }
                td { (page::link(&view.store.address, &view.store.status_address)) }
                td { @if view.stats.is_some() { (age_ms(view.silent_ms)) " ago" } @else { "none yet" } }
                td.n { (group_digits(view.leaders as u64)) }
                td.n { (group_digits(view.regions as u64)) }
                td.n { (size(health.free_bytes)) }
                td.n { (size(view.weight)) }
                td {
                    div.log title="the store's data, with at least 1 MiB for each region" {
                        (page::bar_part("applied", view.weight, heaviest))
                    }
                }
            }
        }
        @if snapshot.health.stores.is_empty() { tr { td.none colspan="9" { "No store has registered yet." } } }
    };
    page::table("Stores", head, rows)
}

fn operators(ListOperatorsResponse { under_way, ended }: &ListOperatorsResponse) -> Html {
    let head = html! { @for name in ["region", "purpose", "outcome", "steps"] { th { (name) } } };
    let shown = under_way.iter().chain(ended.iter().take(ENDED_SHOWN));
    let rows = html! {
        @for Operator { region_id, kind, steps, outcome } in shown {
            @let outcome = if outcome.is_empty() { "in progress" } else { outcome };
            tr { td.n { (region_id) } td { (kind) } td { (outcome) } td.wraps { (steps) } }
        }
        @if under_way.is_empty() && ended.is_empty() {
            tr { td.none colspan="4" { "No region has been moved." } }
        }
    };
    page::table("Operators", head, rows)
}

fn garbage_collection(gc: &GcStatus) -> Html {
    html! {
        h2 { "Garbage collection" }
        @if gc.safe_point == 0 { div { "The safe point has not advanced yet." } }
        @else { div { "The safe point is " (gc.safe_point) ", which is " (age_ms(gc.age_ms)) " old." } }
        @for hold in &gc.holds {
            div {
                code { (hold.name) } " holds it at a timestamp that is " (age_ms(hold.age_ms)) " old. The hold expires in "
                (age_ms(hold.expires_in_ms)) " unless it is renewed."
            }
        }
    }
}

fn regions(Snapshot { overview, health, .. }: &Snapshot) -> Html {
    let head = html! {
        th { "region" } th { "state" } th { "keys" } th.n { "size" } th.n { "epoch" } th { "leader" }
        th { "replicas on stores" }
    };
    let rows = html! {
        // `overview.regions` starts with the unhealthy regions, in the same order.
        @for (index, info) in overview.regions.iter().enumerate() { (region(info, health.unhealthy.get(index))) }
        @if overview.region_count == 0 { tr { td.none colspan="7" { "No region is known yet." } } }
        (page::omitted_regions_row(overview.region_count.saturating_sub(overview.regions.len()), 7))
    };
    page::table("Regions", head, rows)
}

fn region(RegionInfo { region, leader, bytes, .. }: &RegionInfo, health: Option<&RegionHealth>) -> Html {
    let epoch = region.region_epoch.unwrap_or_default();
    let state = health.map(|health| health.state);
    let severity = match state {
        None => Severity::Good,
        Some(state) if state.is_unavailable() => Severity::Bad,
        Some(_) => Severity::Warn,
    };
    let leader = leader.filter(|_| !matches!(state, Some(RegionState::NoQuorum | RegionState::NoLeader)));
    let fault_of = |peer: &Peer| health?.faults.iter().find(|(other, _)| other.id == peer.id);
    html! {
        tr {
            td.n { (region.id) }
            td { span.pill.(severity.class()) { (state.map_or("healthy", RegionState::name)) } }
            td.keys { (key_range(&region.start_key, &region.end_key)) }
            td.n { (size(*bytes)) }
            td.n { (epoch.version) "." (epoch.conf_ver) }
            td { @if let Some(leader) = leader { "store " (leader.store_id) } @else { span.none { "none" } } }
            td {
                @for (index, peer) in region.peers.iter().enumerate() {
                    @if index > 0 { ", " }
                    @if let Some((_, fault)) = fault_of(peer) { span.bad { (peer.store_id) " (" (fault.name()) ")" } }
                    @else if peer.is_learner() { (peer.store_id) " (learner)" }
                    @else { (peer.store_id) }
                }
            }
        }
    }
}
