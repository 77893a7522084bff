//! `tinykv-ctl status`: prints the scheduler's assessment of the cluster's health.

use std::io::Write;
use std::process::ExitCode;

use anyhow::Result;
use client::pd::Pd;
use rpc::controlpb::{GetHealthResponse, RegionHealth, StoreHealth};
use runtime::page::{age_ms, size};
use runtime::text::{key_span, readable};
use serde_json::{Value, json};

use crate::show::{Printer, describe_faults, faults_json, txn_key};

/// The arguments of `status`.
#[derive(clap::Args)]
pub(super) struct Args {
    /// Maximum number of unhealthy regions to list
    #[arg(long, default_value_t = 10)]
    limit: u32,
}

/// Prints the cluster's health, and returns the exit status for it. `pd` is the outcome of connecting to the
/// scheduler: without a scheduler, the health is unknown.
pub(super) async fn run<W: Write>(args: &Args, pd: Result<Pd>, printer: &mut Printer<W>) -> Result<ExitCode> {
    let health = async { anyhow::Ok(pd?.health(args.limit).await?) }.await;
    let (state, lines, object) = match &health {
        Ok(health) => (health.state.as_str(), text_lines(health), to_json(health)),
        Err(error) => {
            let problem = format!("{error:#}");
            let object = json!({ "state": "unknown", "problems": [problem] });
            ("unknown", vec![format!("  {problem}")], object)
        }
    };
    printer.print(format!("cluster: {state}\n{}", lines.join("\n")), object)?;
    Ok(ExitCode::from(match state {
        "healthy" => 0,
        "degraded" => 1,
        "unavailable" => 3,
        _ => 2,
    }))
}

fn text_lines(health: &GetHealthResponse) -> Vec<String> {
    let mut lines: Vec<String> = health.problems.iter().map(|problem| format!("  {problem}")).collect();
    let GetHealthResponse { regions, unavailable_regions, under_replicated_regions, .. } = health;
    lines.extend([
        String::new(),
        format!("regions     {regions}: {unavailable_regions} unavailable, {under_replicated_regions} under-replicated"),
        format!("peers       {} down, {} lagging", health.down_peers, health.lagging_peers),
        format!("scheduler   {}, standbys: {}", health.scheduler, health.standbys.len()),
        match health.gc_safe_point {
            0 => "GC          the safe point has not advanced yet".to_owned(),
            ts => format!("GC          the safe point {ts} is {} old", age_ms(health.gc_safe_point_age_ms)),
        },
    ]);
    lines.extend(health.gc_holds.iter().map(|hold| {
        let (name, age, time_left) =
            (readable(hold.name.as_bytes()), age_ms(hold.age_ms), age_ms(hold.expires_in_ms));
        format!("            held back by \"{name}\": {age} old, expires in {time_left} unless renewed")
    }));
    lines.extend(table(
        ["store", "condition", "address", "regions", "leaders", "free disk"],
        health.stores.iter().map(store_row),
    ));
    lines.extend(table(
        ["region", "state", "replicas", "keys"],
        health.unhealthy_regions.iter().map(region_row),
    ));
    if health.omitted_regions > 0 {
        lines.push(format!("and {} more: tinykv-ctl region list --unhealthy", health.omitted_regions));
    }
    lines
}

fn store_row(store: &StoreHealth) -> [String; 6] {
    let leaving = if store.is_leaving { ", leaving" } else { "" };
    let free = match store.disk_bytes {
        0 => "unknown".to_owned(),
        total => format!("{} of {}", size(store.free_bytes.max(1)), size(total)),
    };
    let condition = format!("{}{leaving}", store.condition);
    [
        store.id.to_string(),
        condition,
        store.address.clone(),
        store.regions.to_string(),
        store.leaders.to_string(),
        free,
    ]
}

fn region_row(region: &RegionHealth) -> [String; 4] {
    [
        region.id.to_string(),
        region.state.clone(),
        describe_faults(region),
        key_span(&region.start_key, &region.end_key),
    ]
}

/// Returns an empty line and then a table with aligned columns, or nothing if there are no rows.
fn table<const N: usize>(head: [&str; N], rows: impl Iterator<Item = [String; N]>) -> Vec<String> {
    let rows: Vec<[String; N]> = [head.map(str::to_owned)].into_iter().chain(rows).collect();
    if rows.len() == 1 {
        return Vec::new();
    }
    let widths: [usize; N] =
        std::array::from_fn(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0));
    let line = |row: &[String; N]| {
        let cells: Vec<String> =
            row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        cells.join("   ").trim_end().to_owned()
    };
    [String::new()].into_iter().chain(rows.iter().map(line)).collect()
}

fn to_json(health: &GetHealthResponse) -> Value {
    let seconds = |ms: u64| ms as f64 / 1000.0;
    let stores = health.stores.iter().map(|store| {
        json!({
            "store": store.id, "address": store.address, "condition": store.condition, "leaving": store.is_leaving,
            "silent_seconds": seconds(store.silent_ms), "regions": store.regions, "leads": store.leaders,
            "disk_bytes": store.disk_bytes, "free_bytes": store.free_bytes,
        })
    });
    let regions = health.unhealthy_regions.iter().map(|region| {
        json!({
            "region": region.id, "state": region.state, "faults": faults_json(region),
            "start_key": readable(&region.start_key), "end_key": readable(&region.end_key),
            "start_txn_key": txn_key(&region.start_key), "end_txn_key": txn_key(&region.end_key),
        })
    });
    let holds = health.gc_holds.iter().map(|hold| {
        json!({
            "name": hold.name, "safe_point": hold.safe_point, "age_seconds": seconds(hold.age_ms),
            "expires_in_seconds": seconds(hold.expires_in_ms),
        })
    });
    json!({
        "state": health.state, "problems": health.problems, "regions": health.regions,
        "unavailable_regions": health.unavailable_regions,
        "under_replicated_regions": health.under_replicated_regions,
        "down_peers": health.down_peers, "lagging_peers": health.lagging_peers,
        "stores": Vec::from_iter(stores), "unhealthy_regions": Vec::from_iter(regions),
        "scheduler": health.scheduler, "standbys": health.standbys, "gc_safe_point": health.gc_safe_point,
        "gc_safe_point_age_seconds": seconds(health.gc_safe_point_age_ms), "gc_holds": Vec::from_iter(holds),
    })
}
