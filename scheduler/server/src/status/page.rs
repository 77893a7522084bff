//! The scheduler's status page.

use std::time::Duration;

use maud::{Markup, html};
use proto::metapb::Peer;
use rpc::controlpb::{ListOperatorsResponse, Operator};
use runtime::page::{self, age, grouped, key_range, size};
use scheduler::regions::RegionInfo;

use super::{Overview, StoreView};

/// Maximum number of finished operators on the page.
const ENDED_SHOWN: usize = 20;

/// Renders the state of the cluster.
pub fn render(overview: &Overview) -> String {
    let uptime = age(Duration::from_millis(overview.up_ms));
    let body = html! {
        header {
            h1 { "Scheduler" }
            @if overview.region_count == 0 { span.pill.warn { "waiting for stores" } }
            @else { span.pill.good { "serving" } }
            p { (overview.address) " · cluster " (overview.cluster_id) " · up " (uptime) }
        }
        (page::tiles(&[
            ("stores", grouped(overview.stores.len() as u64)),
            ("regions", grouped(overview.region_count as u64)),
            ("with a known leader", grouped(overview.led as u64)),
            ("being moved", grouped(overview.operators.under_way.len() as u64)),
        ]))
        section { (stores(&overview.stores)) }
        section { (operators(&overview.operators)) }
        section { (regions(overview)) p { (page::EPOCH_LEGEND) } }
    };
    page::document("Scheduler", body)
}

fn stores(stores: &[StoreView]) -> Markup {
    let heaviest = stores.iter().map(|store| store.weight).max().unwrap_or_default();
    let head = html! {
        @for name in ["store", "address", "state", "last heartbeat"] { th { (name) } }
        @for name in ["leaders", "regions", "free disk", "weight"] { th.n { (name) } }
        th {}
    };
    let rows = html! {
        @for view in stores {
            tr {
                td.n { (view.store.id) }
                td { (page::link(&view.store.address, &view.store.status_address)) }
                td { span.pill.(if view.state() == "up" { "good" } else { "warn" }) { (view.state()) } }
                td { (age(Duration::from_millis(view.silent_ms))) " ago" }
                td.n { (grouped(view.leaders as u64)) }
                td.n { (grouped(view.regions as u64)) }
                td.n { (size(view.stats.as_ref().map_or(0, |stats| stats.available))) }
                td.n { (size(view.weight)) }
                td {
                    div.log title="data, and at least 1 MiB for each region" {
                        (page::bar_part("applied", view.weight, heaviest))
                    }
                }
            }
        }
        @if stores.is_empty() { tr { td.none colspan="9" { "no store has registered yet" } } }
    };
    page::table("Stores", head, rows)
}

fn operators(ListOperatorsResponse { under_way, ended }: &ListOperatorsResponse) -> Markup {
    let head = html! { @for name in ["region", "why", "steps", "outcome"] { th { (name) } } };
    let shown = under_way.iter().chain(ended.iter().take(ENDED_SHOWN));
    let rows = html! {
        @for Operator { region_id, kind, steps, outcome } in shown {
            @let outcome = if outcome.is_empty() { "in progress" } else { outcome };
            tr { td.n { (region_id) } td { (kind) } td { (steps) } td { (outcome) } }
        }
        @if under_way.is_empty() && ended.is_empty() {
            tr { td.none colspan="4" { "nothing has moved since the start" } }
        }
    };
    page::table("Moves", head, rows)
}

fn regions(overview: &Overview) -> Markup {
    let head = html! {
        th { "region" } th { "keys" } th.n { "size" } th.n { "epoch" } th { "leader" } th { "peers" }
    };
    let rows = html! {
        @for info in &overview.regions { (region(info)) }
        @if overview.region_count == 0 {
            tr { td.none colspan="6" { "the first region is created when enough stores have registered" } }
        }
        (page::more_regions(overview.region_count.saturating_sub(overview.regions.len()), 6))
    };
    page::table("Regions", head, rows)
}

fn region(RegionInfo { region, leader, bytes, pending, down, .. }: &RegionInfo) -> Markup {
    let epoch = region.region_epoch.unwrap_or_default();
    let describe = |peer: &Peer| match peer.store_id {
        store if down.contains(&peer.id) => format!("{store} (down)"),
        store if pending.contains(&peer.id) => format!("{store} (catching up)"),
        store if peer.is_learner() => format!("{store} (learner)"),
        store => store.to_string(),
    };
    html! {
        tr {
            td.n { (region.id) }
            td.keys { (key_range(&region.start_key, &region.end_key)) }
            td.n { (size(*bytes)) }
            td.n { (epoch.version) "." (epoch.conf_ver) }
            td { @if let Some(leader) = leader { "store " (leader.store_id) } @else { "unknown" } }
            td { (region.peers.iter().map(describe).collect::<Vec<_>>().join(", ")) }
        }
    }
}
