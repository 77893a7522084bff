//! The status page: one HTML document without any other resource.

use std::fmt::Write;
use std::time::{Duration, SystemTime};

use kv::raftstore::context::PeerStatus;
use proto::metapb::Store;
use runtime::page::{self, age, bound, escape, grouped, size};

use super::{SERVING, Status};
use crate::metrics::Requests;

/// Most regions shown.
const REGIONS_SHOWN: usize = 100;
/// Most events shown.
const EVENTS_SHOWN: usize = 40;

/// The page as it is now.
pub fn render(status: &Status) -> String {
    let mut html = String::with_capacity(16 << 10);
    write_page(&mut html, status).expect("writing to a string cannot fail");
    html
}

fn write_page(html: &mut String, status: &Status) -> std::fmt::Result {
    let (identity, phase, peers) = (status.board.identity(), status.board.phase(), status.board.peers());
    let title = match identity.store.id {
        0 => "Store".to_owned(),
        id => format!("Store {id}"),
    };
    html.push_str(&page::begin(&title));
    let class = if phase == SERVING { "good" } else { "warn" };
    write!(html, "<header><h1>{title}</h1><span class='pill {class}'>{}</span>", escape(&phase))?;
    let up = age(status.started.elapsed());
    write!(
        html,
        "<p>{} · cluster {} · up {up}</p></header>",
        escape(&identity.store.address),
        identity.cluster_id
    )?;
    write_tiles(html, status, &peers)?;
    write_stores(html, &status.board.stores(), identity.store.id)?;
    write_regions(html, &peers)?;
    html.push_str("<div class=columns>");
    write_requests(html, status)?;
    write_events(html, status)?;
    html.push_str("</div>");
    html.push_str(page::END);
    Ok(())
}

fn write_tiles(html: &mut String, status: &Status, peers: &[PeerStatus]) -> std::fmt::Result {
    let leads = peers.iter().filter(|peer| peer.raft.role == raft::Role::Leader).count();
    let behind =
        peers.iter().map(|peer| peer.raft.commit.saturating_sub(peer.apply_state.applied_index)).sum::<u64>();
    let served = status.metrics.requests.iter().map(|requests| requests.took.count()).sum::<u64>();
    let metrics = &status.metrics;
    let tiles = [
        ("regions", peers.len() as u64),
        ("led from here", leads as u64),
        ("to be applied", behind),
        ("requests", served),
        ("raft messages out", metrics.raft_sent.get()),
        ("raft messages in", metrics.raft_received.get()),
        ("messages dropped", metrics.raft_dropped.get()),
        ("snapshots out / in", metrics.snapshots_sent.get()),
        ("keys found locked", metrics.txn.locked.get()),
        ("write conflicts", metrics.txn.conflicts.get()),
        ("transactions expired", metrics.txn.expired.get()),
        ("lock resolutions", metrics.txn.resolved.get()),
    ];
    html.push_str("<section class=tiles>");
    for (name, value) in tiles {
        let value = if name.starts_with("snapshots") {
            format!("{value} / {}", metrics.snapshots_received.get())
        } else {
            grouped(value)
        };
        write!(html, "<div><b>{value}</b><span>{name}</span></div>")?;
    }
    html.push_str("</section>");
    Ok(())
}

fn write_stores(html: &mut String, stores: &[Store], own: u64) -> std::fmt::Result {
    if stores.is_empty() {
        return Ok(());
    }
    html.push_str("<nav>stores: ");
    for store in stores {
        let address = escape(&store.address);
        if store.id == own {
            write!(html, "<b>{} ({address})</b> ", store.id)?;
        } else if store.status_address.is_empty() {
            write!(html, "<span>{} ({address})</span> ", store.id)?;
        } else {
            write!(
                html,
                "<a href='http://{}/'>{} ({address})</a> ",
                escape(&store.status_address),
                store.id
            )?;
        }
    }
    html.push_str("</nav>");
    Ok(())
}

fn write_regions(html: &mut String, peers: &[PeerStatus]) -> std::fmt::Result {
    html.push_str(
        "<section><h2>Regions</h2><table><thead><tr><th class=n>region<th>keys<th class=n>size<th>role<th>leader<th class=n>term\
         <th class=n>epoch<th class=n>first<th class=n>applied<th class=n>committed<th class=n>last<th>log</thead><tbody>",
    );
    let mut by_key: Vec<&PeerStatus> = peers.iter().collect();
    by_key.sort_by(|a, b| a.region.start_key.cmp(&b.region.start_key));
    for peer in by_key.iter().take(REGIONS_SHOWN) {
        write_region(html, peer)?;
    }
    match peers.len() {
        0 => html.push_str("<tr><td colspan=12 class=none>no region yet</tr>"),
        more if more > REGIONS_SHOWN => write!(
            html,
            "<tr><td colspan=12 class=none>and {} more: <code>tinykv-ctl region list</code></tr>",
            more - REGIONS_SHOWN
        )?,
        _ => {}
    }
    html.push_str("</tbody></table><p>epoch: counts splits, and changes of members</p></section>");
    Ok(())
}

fn write_region(html: &mut String, peer: &PeerStatus) -> std::fmt::Result {
    let (raft, applied) = (&peer.raft, peer.apply_state.applied_index);
    let role = if peer.applying_snapshot {
        "installing".to_owned()
    } else {
        format!("{:?}", raft.role).to_lowercase()
    };
    let leader = peer.region.peers.iter().find(|other| other.id == raft.leader_id);
    let leader = leader.map_or_else(|| "none".to_owned(), |leader| format!("store {}", leader.store_id));
    let epoch = peer.region.region_epoch.unwrap_or_default();
    write!(
        html,
        "<tr><td class=n>{}<td class=keys>{} … {}<td class=n>{}<td><span class='pill {role}'>{role}</span><td>{leader}<td class=n>{}\
         <td class=n>{}.{}<td class=n>{}<td class=n>{}<td class=n>{}<td class=n>{}<td>",
        peer.region.id,
        bound(&peer.region.start_key, "first"),
        bound(&peer.region.end_key, "last"),
        size(peer.approximate_bytes),
        raft.term,
        epoch.version,
        epoch.conf_ver,
        raft.first_index,
        grouped(applied),
        grouped(raft.commit),
        grouped(raft.last.index),
    )?;
    write_log(html, raft.first_index, applied, raft.commit, raft.last.index)
}

/// The log as a bar: what is applied, committed, and only appended.
fn write_log(html: &mut String, first: u64, applied: u64, commit: u64, last: u64) -> std::fmt::Result {
    let length = (last + 1).saturating_sub(first).max(1) as f64;
    let share = |from: u64, to: u64| 100.0 * to.saturating_sub(from) as f64 / length;
    let before = first.saturating_sub(1);
    write!(
        html,
        "<div class=log title='applied, committed, appended'><i class=applied style='width:{:.1}%'></i>\
         <i class=committed style='width:{:.1}%'></i><i class=appended style='width:{:.1}%'></i></div>",
        share(before, applied.max(before)),
        share(applied.max(before), commit),
        share(commit.max(before), last),
    )
}

fn write_requests(html: &mut String, status: &Status) -> std::fmt::Result {
    html.push_str(
        "<section><h2>Requests since start</h2><table><thead><tr><th>rpc<th class=n>answered<th class=n>try elsewhere\
         <th class=n>refused<th class=n>p50 ≤<th class=n>p99 ≤</thead><tbody>",
    );
    let mut is_empty = true;
    for requests in status.metrics.requests.iter().filter(|requests| requests.took.count() > 0) {
        is_empty = false;
        write_request(html, requests)?;
    }
    if is_empty {
        html.push_str("<tr><td colspan=6 class=none>none yet</tr>");
    }
    html.push_str("</tbody></table></section>");
    Ok(())
}

fn write_request(html: &mut String, requests: &Requests) -> std::fmt::Result {
    write!(
        html,
        "<tr><td>{}<td class=n>{}<td class=n>{}<td class=n>{}<td class=n>{}<td class=n>{}",
        requests.name,
        grouped(requests.took.count()),
        grouped(requests.region_errors.get()),
        grouped(requests.invalid.get() + requests.errors.get()),
        latency(requests.took.quantile(0.5)),
        latency(requests.took.quantile(0.99)),
    )
}

fn write_events(html: &mut String, status: &Status) -> std::fmt::Result {
    html.push_str("<section><h2>Recent events</h2><ol>");
    let now = SystemTime::now();
    for event in status.board.events().into_iter().take(EVENTS_SHOWN) {
        let ago = now.duration_since(event.at).unwrap_or_default();
        write!(html, "<li><time>{} ago</time>{}", age(ago), escape(&event.text))?;
    }
    html.push_str("</ol></section>");
    Ok(())
}

fn latency(time: Option<Duration>) -> String {
    match time {
        None => String::new(),
        Some(time) if time > Duration::from_secs(10) => "5 s +".to_owned(),
        Some(time) if time < Duration::from_millis(1) => format!("{} µs", time.as_micros()),
        Some(time) => format!("{} ms", time.as_micros() as f64 / 1000.0),
    }
}
