//! Prints the plan of a forced recovery, so that the administrator sees what it would lose.

use std::collections::BTreeSet;
use std::io::Write;

use anyhow::Result;
use client::pd::Pd;
use proto::metapb::Region;
use proto::recoverypb::Replica;
use rpc::controlpb::Staleness;
use rpc::controlpb::staleness::Kind;
use runtime::page::age_ms;
use runtime::text::readable;
use serde_json::{Value, json};

use super::plan::{Survey, region_of};
use crate::show::{Printer, txn_key};

/// Prints the stores that will be declared `lost`, the fate of each key range without a quorum, and a summary.
pub(super) async fn print<W: Write>(
    survey: &Survey,
    lost: &BTreeSet<u64>,
    pd: &mut Pd,
    printer: &mut Printer<W>,
) -> Result<()> {
    let ids: Vec<String> = lost.iter().map(u64::to_string).collect();
    let line = format!("these stores will be declared lost, and can never start again: {}", ids.join(", "));
    printer.print(line, json!({ "lost_stores": lost }))?;
    let survivors: Vec<Replica> = survey.repairs().into_iter().map(|repair| repair.replica).collect();
    let mut kinds = Vec::new();
    for replicas in survivors.chunks(100) {
        let staleness = pd.staleness(replicas.to_vec(), lost.iter().copied().collect()).await?;
        for (replica, staleness) in replicas.iter().zip(staleness) {
            kinds.push(staleness.kind());
            print_survivor(replica, staleness, printer)?;
        }
    }
    let gaps = survey.gaps();
    for gap in &gaps {
        let (keys, mut object) = describe_range(&gap.range);
        object["all_data_lost"] = json!(true);
        printer
            .print(format!("ALL DATA in {keys} IS LOST: no replica is left, so it starts empty"), object)?;
    }
    let object = json!({ "regions_without_quorum": kinds.len(), "ranges_lost": gaps.len() });
    Ok(printer.print(summary(&kinds, gaps.len()), object)?)
}

fn print_survivor<W: Write>(replica: &Replica, staleness: Staleness, printer: &mut Printer<W>) -> Result<()> {
    let (region, store) = (region_of(replica), replica.peer.unwrap_or_default().store_id);
    let (name, verdict) = match (staleness.kind(), staleness.missed_ms) {
        (Kind::Complete, _) => ("complete", "complete: it has every acknowledged write".to_owned()),
        (Kind::Current, _) => ("current", "current: it followed the leader until the loss".to_owned()),
        (Kind::Stale, Some(ms)) => {
            ("stale", format!("STALE: it lacks the writes of up to {} before the loss", age_ms(ms)))
        }
        (Kind::Stale, None) => {
            ("stale", "STALE: the region went on without it for an unknown time".to_owned())
        }
        (Kind::Unknown, _) => ("unknown", "of UNKNOWN age: the scheduler did not see the loss".to_owned()),
    };
    let (keys, mut object) = describe_range(region);
    let Replica { last_index, last_term, .. } = *replica;
    for (field, value) in
        [("region", region.id), ("store", store), ("last_index", last_index), ("last_term", last_term)]
    {
        object[field] = json!(value);
    }
    object["staleness"] = json!(name);
    object["missed_seconds"] = json!(staleness.missed_ms.map(|ms| ms as f64 / 1000.0));
    let line = format!(
        "region {} {keys} continues from store {store}, whose log ends at entry {last_index} of term {last_term}\n  \
         that replica is {verdict}",
        region.id
    );
    Ok(printer.print(line, object)?)
}

/// Returns the key range of `region` as text and as JSON. `txn` marks a decoded transactional key.
fn describe_range(region: &Region) -> (String, Value) {
    let (start, end) = (&region.start_key, &region.end_key);
    let bound = |key: &[u8]| match txn_key(key) {
        Some(key) => format!("txn \"{key}\""),
        None => format!("\"{}\"", readable(key)),
    };
    let object = json!({
        "start": readable(start), "end": readable(end),
        "start_txn_key": txn_key(start), "end_txn_key": txn_key(end),
    });
    (format!("[{}, {})", bound(start), bound(end)), object)
}

/// Summarizes a plan whose survivors are of these `kinds`, and in which `gaps` key ranges have no survivor.
fn summary(kinds: &[Kind], gaps: usize) -> String {
    let lossy = gaps + kinds.iter().filter(|kind| matches!(kind, Kind::Stale | Kind::Unknown)).count();
    let loss = if lossy > 0 {
        format!(
            "EXPECT TO LOSE ACKNOWLEDGED WRITES in {lossy} key ranges, and to find incomplete transactions"
        )
    } else if kinds.contains(&Kind::Current) {
        "At most the writes of the last moment are lost, which may leave a transaction incomplete".to_owned()
    } else if kinds.is_empty() {
        return "every region still has a quorum, so no write is lost".to_owned();
    } else {
        "No acknowledged write is lost".to_owned()
    };
    format!(
        "{} regions have no quorum. {loss}. Writes that were never acknowledged may take effect",
        kinds.len()
    )
}
