//! The store's status page.

use std::time::Duration;

use kv::raftstore::context::PeerStatus;
use maud::{Html, html};
use proto::metapb::Store;
use runtime::page::{self, Severity, age, group_digits, key_range, size};

use super::board::role_name;
use super::{SERVING, Status, problems};
use crate::metrics::Metrics;

/// The maximum number of regions that the store's status page lists.
const REGIONS_SHOWN: usize = 100;
/// The maximum number of entries from the store's event log that its status page shows.
const EVENTS_SHOWN: usize = 40;

/// Renders the current state of the store.
pub fn render(status: &Status) -> String {
    let (identity, phase, mut peers) = (status.board.identity(), status.board.phase(), status.board.peers());
    let leaderless = status.board.leaderless_regions();
    let is_healthy = |peer: &PeerStatus| !leaderless.contains(&peer.region.id) && peer.down.is_empty();
    peers.sort_by_cached_key(|peer| (is_healthy(peer), peer.region.start_key.clone()));
    let title = match identity.store.id {
        0 => "Store".to_owned(),
        id => format!("Store {id}"),
    };
    let uptime = age(status.started.elapsed());
    let body = html! {
        header {
            h1 { (title) }
            p { (identity.store.address) " · cluster " (identity.cluster_id) " · up " (uptime) }
        }
        (summary(status, &phase))
        (tiles(&status.metrics, &peers))
        (stores(&status.board.stores(), identity.store.id))
        (regions(&peers))
        div.columns { (requests(&status.metrics)) (events(status)) }
    };
    page::document(&title, body)
}

fn summary(status: &Status, phase: &str) -> Html {
    if phase != SERVING {
        return page::summary(Severity::Warn, "This store is not serving", &[phase.to_owned()]);
    }
    let (severities, problems): (Vec<Severity>, Vec<String>) = problems::find(status).into_iter().unzip();
    match severities.into_iter().max() {
        None => page::summary(Severity::Good, "This store is serving, and sees no problem", &[]),
        Some(severity) => page::summary(severity, "This store is running, but sees problems", &problems),
    }
}

fn tiles(metrics: &Metrics, peers: &[PeerStatus]) -> Html {
    let leaders = peers.iter().filter(|peer| peer.raft.role == raft::Role::Leader).count();
    let unapplied = peers.iter().map(|peer| peer.raft.commit.saturating_sub(peer.apply_state.applied_index));
    let snapshots = format!("{} / {}", metrics.snapshots_sent.get(), metrics.snapshots_received.get());
    page::tiles(&[
        ("regions", group_digits(peers.len() as u64)),
        ("leaders", group_digits(leaders as u64)),
        ("entries to apply", group_digits(unapplied.sum())),
        ("requests", group_digits(metrics.requests.iter().map(|requests| requests.took.count()).sum())),
        ("Raft messages out", group_digits(metrics.raft_sent.get())),
        ("Raft messages in", group_digits(metrics.raft_received.get())),
        ("messages dropped", group_digits(metrics.raft_dropped.get())),
        ("snapshots out / in", snapshots),
        ("keys found locked", group_digits(metrics.txn.locked.get())),
        ("write conflicts", group_digits(metrics.txn.conflicts.get())),
        ("transactions expired", group_digits(metrics.txn.expired.get())),
        ("lock resolutions", group_digits(metrics.txn.resolved.get())),
    ])
}

fn stores(stores: &[Store], local_store_id: u64) -> Html {
    html! {
        @if !stores.is_empty() {
            nav {
                "stores: "
                @for store in stores {
                    @let name = format!("{} ({})", store.id, store.address);
                    @if store.id == local_store_id { b { (name) } }
                    @else { (page::link(&name, &store.status_address)) }
                }
            }
        }
    }
}

fn regions(peers: &[PeerStatus]) -> Html {
    let head = html! {
        th.n { "region" } th { "role" } th { "leader" } th { "keys" } th.n { "size" }
        @for name in ["term", "epoch", "first", "applied", "committed", "last"] { th.n { (name) } }
        th { "log" }
    };
    let rows = html! {
        @for peer in peers.iter().take(REGIONS_SHOWN) { (region(peer)) }
        @if peers.is_empty() { tr { td.none colspan="12" { "This store has no regions." } } }
        (page::omitted_regions_row(peers.len().saturating_sub(REGIONS_SHOWN), 12))
    };
    html! { section { (page::table("Regions", head, rows)) p { (page::EPOCH_LEGEND) } } }
}

fn region(peer: &PeerStatus) -> Html {
    let (region, raft, applied) = (&peer.region, &peer.raft, peer.apply_state.applied_index);
    let role = if peer.applying_snapshot { "installing" } else { role_name(raft.role) };
    let leader = region.peers.iter().find(|other| other.id == raft.leader_id);
    let epoch = region.region_epoch.unwrap_or_default();
    html! {
        tr {
            td.n { (region.id) }
            td { span.pill.(role) { (role) } }
            td { @if let Some(leader) = leader { "store " (leader.store_id) } @else { span.bad { "none" } } }
            td.keys { (key_range(&region.start_key, &region.end_key)) }
            td.n { (size(peer.approximate_bytes)) }
            td.n { (raft.term) }
            td.n { (epoch.version) "." (epoch.conf_ver) }
            td.n { (raft.first_index) }
            @for index in [applied, raft.commit, raft.last.index] { td.n { (group_digits(index)) } }
            td { (log_bar(raft.first_index, applied, raft.commit, raft.last.index)) }
        }
    }
}

/// Draws a peer's Raft log, from index `first` to `last`, as a bar of three parts: the applied entries, those
/// that are committed but not applied, and those that are not committed yet.
fn log_bar(first: u64, applied: u64, commit: u64, last: u64) -> Html {
    let (length, base_index) = ((last + 1).saturating_sub(first), first.saturating_sub(1));
    html! {
        div.log title="applied, committed, appended" {
            (page::bar_part("applied", applied.saturating_sub(base_index), length))
            (page::bar_part("committed", commit.saturating_sub(applied.max(base_index)), length))
            (page::bar_part("appended", last.saturating_sub(commit.max(base_index)), length))
        }
    }
}

fn requests(metrics: &Metrics) -> Html {
    let used: Vec<_> = metrics.requests.iter().filter(|requests| requests.took.count() > 0).collect();
    let head = html! {
        th { "rpc" }
        @for name in ["responses", "region errors", "rejected", "p50 ≤", "p99 ≤"] { th.n { (name) } }
    };
    let rows = html! {
        @for requests in &used {
            tr {
                td { (requests.name) }
                td.n { (group_digits(requests.took.count())) }
                td.n { (group_digits(requests.region_errors.get())) }
                td.n { (group_digits(requests.invalid.get() + requests.errors.get())) }
                @for quantile in [0.5, 0.99] { td.n { (latency(requests.took.quantile(quantile))) } }
            }
        }
        @if used.is_empty() { tr { td.none colspan="6" { "No request has arrived yet." } } }
    };
    html! { section { (page::table("Requests since start", head, rows)) } }
}

fn events(status: &Status) -> Html {
    html! {
        section {
            h2 { "Recent events" }
            ol {
                @for event in status.board.events().iter().take(EVENTS_SHOWN) {
                    li { time { (age(event.at.elapsed().unwrap_or_default())) " ago" } (event.text) }
                }
            }
        }
    }
}

fn latency(time: Option<Duration>) -> String {
    match time {
        None => String::new(),
        Some(time) if time > Duration::from_secs(10) => "over 5 s".to_owned(),
        Some(time) if time < Duration::from_millis(1) => format!("{} µs", time.as_micros()),
        Some(time) => format!("{} ms", time.as_micros() as f64 / 1000.0),
    }
}
