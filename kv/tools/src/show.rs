//! The output of `tinykv-ctl`: one line of text or one JSON object per item. In both, keys and values are
//! text with escapes ([`runtime::text`]).

use std::io::{self, Result, Write};

use client::pd::RegionInfo;
use proto::metapb::{Region, Store, StoreState};
use rpc::controlpb::{Operator, RegionHealth, Setting, StoreHealth};
use runtime::page::age_ms;
use runtime::text::{key_span, readable, transactional_key};
use serde_json::{Value, json};

/// Prints results to `out`, as text or as JSON.
pub struct Printer<W> {
    out: W,
    is_json: bool,
}

impl<W: Write> Printer<W> {
    /// Creates a printer that writes JSON if `is_json` is set, and text otherwise.
    pub fn new(out: W, is_json: bool) -> Printer<W> {
        Printer { out, is_json }
    }

    /// Returns the underlying writer.
    pub fn out(&mut self) -> &mut W {
        &mut self.out
    }

    /// Prints `line`, or `object` if the output is JSON.
    pub(crate) fn print(&mut self, line: String, object: Value) -> Result<()> {
        if self.is_json { writeln!(self.out, "{object}") } else { writeln!(self.out, "{line}") }
    }

    /// Prints the value of a key.
    ///
    /// # Errors
    /// Writing to the output fails.
    pub fn value(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let object = json!({ "key": readable(key), "value": readable(value) });
        self.print(readable(value), object)
    }

    /// Prints one key-value pair of a scan.
    ///
    /// # Errors
    /// As [`Printer::value`].
    pub fn pair(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let (key, value) = (readable(key), readable(value));
        self.print(format!("{key}\t{value}"), json!({ "key": key, "value": value }))
    }

    /// Prints the confirmation of a completed command.
    ///
    /// # Errors
    /// As [`Printer::value`].
    pub fn done(&mut self, message: &str) -> Result<()> {
        self.print(message.to_owned(), json!({ "done": message }))
    }

    /// Prints a store with its `health` as the scheduler reports it, such as whether it is down or short of
    /// disk space.
    pub(crate) fn store(&mut self, store: &Store, health: &StoreHealth) -> Result<()> {
        let Store { id, address, status_address, .. } = store;
        let StoreHealth { condition, silent_ms, regions, leaders, .. } = health;
        // `state` stays `up` for a running store that is short of space.
        let state = match (store.state(), condition.as_str()) {
            (StoreState::Up, "low-space" | "full") => "up",
            (StoreState::Up, condition) => condition,
            (StoreState::Offline, _) => "leaving",
            (StoreState::Tombstone, _) => "gone",
        };
        let page = if status_address.is_empty() { "none" } else { status_address };
        let detail =
            if condition == state || condition == "up" { String::new() } else { format!("   {condition}") };
        let line = format!(
            "store {id}   {address}   {state}, heard {} ago   {regions} regions, leads {leaders}   status page {page}{detail}",
            age_ms(*silent_ms)
        );
        let object = json!({
            "store": id, "address": address, "state": state, "condition": condition,
            "silent_seconds": *silent_ms as f64 / 1000.0, "regions": regions, "leads": leaders,
            "status_address": status_address,
        });
        self.print(line, object)
    }

    /// Prints a running or finished operator of the scheduler.
    ///
    /// # Errors
    /// As [`Printer::value`].
    pub fn operator(&mut self, operator: &Operator) -> Result<()> {
        let Operator { region_id, kind, steps, outcome } = operator;
        let outcome = if outcome.is_empty() { "under way" } else { outcome };
        let object = json!({ "region": region_id, "kind": kind, "steps": steps, "outcome": outcome });
        self.print(format!("region {region_id}   {kind}   {steps}   {outcome}"), object)
    }

    /// Prints a run-time option of the scheduler.
    ///
    /// # Errors
    /// As [`Printer::value`].
    pub fn setting(&mut self, Setting { name, value, what, is_set }: &Setting) -> Result<()> {
        let origin = if *is_set { "" } else { "   (default)" };
        let object = json!({ "name": name, "value": value, "what": what, "is_set": is_set });
        self.print(format!("{name:<18} {value:>9}   {what}{origin}"), object)
    }

    /// Prints a region with its peers, and with the problems that the scheduler reports for it. `health` is
    /// `None` if the region is healthy.
    pub(crate) fn region(&mut self, info: &RegionInfo, health: Option<&RegionHealth>) -> Result<()> {
        let (lines, mut object) = describe_region(info, health);
        object["state"] = health.map_or("healthy", |health| &health.state).into();
        object["faults"] = health.map_or(json!([]), faults_json);
        self.print(lines, object)
    }
}

/// Formats a region both as text and as JSON. Scripts read the fields of the text by position, so any new
/// field must go at the end of its line.
fn describe_region(info: &RegionInfo, health: Option<&RegionHealth>) -> (String, Value) {
    let Region { id, start_key, end_key, region_epoch, peers } = &info.region;
    let (start, end, epoch) = (readable(start_key), readable(end_key), region_epoch.unwrap_or_default());
    let (start_txn, end_txn) = (txn_key(start_key), txn_key(end_key));
    let mut first =
        vec![format!("region {id}   \"{start}\" .. \"{end}\"   epoch {}.{}", epoch.version, epoch.conf_ver)];
    first.extend((start_txn.is_some() || end_txn.is_some()).then(|| key_span(start_key, end_key)));
    first.extend(health.map(|health| health.state.clone()));
    // The last known leader of such a region no longer leads it.
    let leader = info
        .leader
        .filter(|_| health.is_none_or(|health| !["no-quorum", "no-leader"].contains(&&*health.state)));
    let (mut lines, mut members) = (vec![first.join("   ")], Vec::new());
    for peer in peers {
        let role = match leader {
            Some(leader) if leader.id == peer.id => "leader",
            _ if peer.is_learner() => "learner",
            _ => "",
        };
        let fault = health.and_then(|health| health.faults.iter().find(|fault| fault.peer_id == peer.id));
        let mut fields = vec![format!("  peer {} on store {}", peer.id, peer.store_id)];
        fields.extend((!role.is_empty()).then(|| role.to_owned()));
        fields.extend(fault.map(|fault| fault.fault.clone()));
        lines.push(fields.join("   "));
        members.push(json!({ "peer": peer.id, "store": peer.store_id, "role": role }));
    }
    let object = json!({
        "region": id, "start_key": start, "end_key": end, "start_txn_key": start_txn, "end_txn_key": end_txn,
        "version": epoch.version, "conf_ver": epoch.conf_ver, "peers": members,
    });
    (lines.join("\n"), object)
}

/// Returns the decoded form of a region boundary as text, or `None` if it is not a transactional key.
pub(crate) fn txn_key(boundary: &[u8]) -> Option<String> {
    transactional_key(boundary).map(|key| readable(&key))
}

/// Lists the replicas of a region that are not working, such as `store 2 down, store 3 full`.
pub(crate) fn describe_faults(region: &RegionHealth) -> String {
    let faults: Vec<String> =
        region.faults.iter().map(|fault| format!("store {} {}", fault.store_id, fault.fault)).collect();
    if faults.is_empty() { "no fault known".to_owned() } else { faults.join(", ") }
}

/// Returns the replicas of a region that are not working, as a JSON array.
pub(crate) fn faults_json(region: &RegionHealth) -> Value {
    region
        .faults
        .iter()
        .map(|fault| json!({ "peer": fault.peer_id, "store": fault.store_id, "fault": fault.fault }))
        .collect()
}

/// Returns whether `error` says that the reader of the output has closed the pipe.
pub(crate) fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(is_json: bool, print: impl FnOnce(&mut Printer<Vec<u8>>) -> Result<()>) -> String {
        let mut printer = Printer::new(Vec::new(), is_json);
        print(&mut printer).unwrap();
        String::from_utf8(printer.out).unwrap()
    }

    #[test]
    fn keys_are_escaped_in_text_and_json_output() {
        let pair = |printer: &mut Printer<Vec<u8>>| printer.pair("ключ".as_bytes(), b"a\xff\"");
        assert_eq!(printed(false, pair), "ключ\ta\\xff\"\n");
        let object: Value = serde_json::from_str(&printed(true, pair)).unwrap();
        assert_eq!(object, json!({ "key": "ключ", "value": "a\\xff\"" }));
    }

    #[test]
    fn boundaries_are_decoded_as_the_store_decodes_them() {
        for length in 0..20 {
            let encoded = kv::codec::encode_key(&b"a\0\xff".repeat(7)[..length]);
            for at in 0..encoded.len() {
                for byte in [encoded[at], 0, 1, 0xf6, 0xf7, 0xf8, 0xff] {
                    let mut key = encoded.clone();
                    key[at] = byte;
                    assert_eq!(transactional_key(&key), kv::codec::decode_key(&key), "{key:?}");
                    assert_eq!(transactional_key(&key[..at]), kv::codec::decode_key(&key[..at]), "{key:?}");
                }
            }
        }
    }

    #[test]
    fn store_is_shown_with_its_health() {
        let store = Store { id: 3, address: "a:1".to_owned(), ..Store::default() };
        let condition = "down".to_owned();
        let health =
            StoreHealth { condition, silent_ms: 20_000, regions: 7, leaders: 2, ..StoreHealth::default() };
        let line = printed(false, |printer| printer.store(&store, &health));
        assert_eq!(line, "store 3   a:1   down, heard 20 s ago   7 regions, leads 2   status page none\n");
        let object = printed(true, |printer| printer.store(&store, &health));
        assert!(object.contains("\"silent_seconds\":20.0"), "{object}");
    }
}
