//! The page: one HTML document without any other resource.

use std::fmt::Write;
use std::time::Duration;

use proto::metapb::Peer;
use rpc::controlpb::Operator;
use runtime::page::{self, age, bound, escape, grouped, size};
use scheduler::regions::RegionInfo;

use super::{Overview, StoreView};

/// Operators that have ended, and are shown.
const ENDED_SHOWN: usize = 20;

/// The page as it is now.
pub fn render(overview: &Overview) -> String {
    let mut html = String::with_capacity(16 << 10);
    write_page(&mut html, overview).expect("writing to a string cannot fail");
    html
}

fn write_page(html: &mut String, overview: &Overview) -> std::fmt::Result {
    let (phase, class) =
        if overview.region_count == 0 { ("waiting for stores", "warn") } else { ("serving", "good") };
    html.push_str(&page::begin("Scheduler"));
    write!(
        html,
        "<header><h1>Scheduler</h1><span class='pill {class}'>{phase}</span><p>{} · cluster {} · up {}</p></header>",
        escape(&overview.address),
        overview.cluster_id,
        age(Duration::from_millis(overview.up_ms)),
    )?;
    html.push_str("<section class=tiles>");
    for (name, value) in [
        ("stores", overview.stores.len()),
        ("regions", overview.region_count),
        ("with a known leader", overview.led),
        ("being moved", overview.operators.under_way.len()),
    ] {
        write!(html, "<div><b>{}</b><span>{name}</span></div>", grouped(value as u64))?;
    }
    html.push_str("</section>");
    write_stores(html, &overview.stores)?;
    write_operators(html, overview)?;
    write_regions(html, overview)?;
    html.push_str(page::END);
    Ok(())
}

fn write_stores(html: &mut String, stores: &[StoreView]) -> std::fmt::Result {
    html.push_str(
        "<section><h2>Stores</h2><table><thead><tr><th>store<th>address<th>state<th>heard<th class=n>leads<th class=n>regions\
         <th class=n>free disk<th class=n>weight<th></thead><tbody>",
    );
    if stores.is_empty() {
        html.push_str("<tr><td colspan=9 class=none>none has registered yet</tr>");
    }
    let most = stores.iter().map(|store| store.weight).max().unwrap_or_default().max(1);
    for view in stores {
        let (store, state) = (&view.store, view.state());
        let address = escape(&store.address);
        let link = match escape(&store.status_address) {
            none if none.is_empty() => address,
            page => format!("<a href='http://{page}/'>{address}</a>"),
        };
        let free = view.stats.as_ref().map_or(0, |stats| stats.available);
        write!(
            html,
            "<tr><td class=n>{}<td>{link}<td><span class='pill {}'>{state}</span><td>{} ago<td class=n>{}<td class=n>{}<td class=n>{}\
             <td class=n>{}<td><div class=log title='data, and at least 1 MiB for each region'>\
             <i class=applied style='width:{:.1}%'></i></div>",
            store.id,
            if state == "up" { "good" } else { "warn" },
            age(Duration::from_millis(view.silent_ms)),
            grouped(view.leaders as u64),
            grouped(view.regions as u64),
            size(free),
            size(view.weight),
            100.0 * view.weight as f64 / most as f64,
        )?;
    }
    html.push_str("</tbody></table></section>");
    Ok(())
}

fn write_operators(html: &mut String, overview: &Overview) -> std::fmt::Result {
    let (under_way, ended) = (&overview.operators.under_way, &overview.operators.ended);
    html.push_str(
        "<section><h2>Moves</h2><table><thead><tr><th>region<th>why<th>steps<th>outcome</thead><tbody>",
    );
    if under_way.is_empty() && ended.is_empty() {
        html.push_str("<tr><td colspan=4 class=none>nothing has moved since the start</tr>");
    }
    for Operator { region_id, kind, steps, outcome } in under_way.iter().chain(ended.iter().take(ENDED_SHOWN))
    {
        let outcome = if outcome.is_empty() { "under way" } else { outcome };
        write!(
            html,
            "<tr><td class=n>{region_id}<td>{}<td>{}<td>{}",
            escape(kind),
            escape(steps),
            escape(outcome)
        )?;
    }
    html.push_str("</tbody></table></section>");
    Ok(())
}

fn write_regions(html: &mut String, overview: &Overview) -> std::fmt::Result {
    html.push_str(
        "<section><h2>Regions</h2><table><thead><tr><th>region<th>keys<th class=n>size<th class=n>epoch<th>leader<th>peers</thead>\
         <tbody>",
    );
    for RegionInfo { region, leader, bytes, pending, down, .. } in &overview.regions {
        let epoch = region.region_epoch.unwrap_or_default();
        let leader =
            leader.map_or_else(|| "unknown".to_owned(), |leader| format!("store {}", leader.store_id));
        let peer = |peer: &Peer| match (peer.is_learner(), pending.contains(&peer.id)) {
            _ if down.contains(&peer.id) => format!("{} (silent)", peer.store_id),
            (_, true) => format!("{} (gets its data)", peer.store_id),
            (true, false) => format!("{} (learns)", peer.store_id),
            (false, false) => peer.store_id.to_string(),
        };
        write!(
            html,
            "<tr><td class=n>{}<td class=keys>{} … {}<td class=n>{}<td class=n>{}.{}<td>{leader}<td>{}",
            region.id,
            bound(&region.start_key, "first"),
            bound(&region.end_key, "last"),
            size(*bytes),
            epoch.version,
            epoch.conf_ver,
            region.peers.iter().map(peer).collect::<Vec<_>>().join(", "),
        )?;
    }
    let more = overview.region_count.saturating_sub(overview.regions.len());
    if overview.region_count == 0 {
        html.push_str("<tr><td colspan=6 class=none>the first comes when enough stores have registered</tr>");
    } else if more > 0 {
        write!(
            html,
            "<tr><td colspan=6 class=none>and {more} more: <code>tinykv-ctl region list</code></tr>"
        )?;
    }
    html.push_str("</tbody></table><p>epoch: counts splits, and changes of members</p></section>");
    Ok(())
}
