//! The output of `tinykv-ctl`: one line of text or one JSON object per item. In both, keys and values are
//! text with escapes ([`runtime::text`]).

use std::io::{Result, Write};
use std::time::Duration;

use client::pd::RegionInfo;
use proto::metapb::{Region, Store, StoreState};
use rpc::controlpb::{Operator, Setting};
use runtime::page::age;
use runtime::text::readable;
use serde_json::{Value, json};

/// Prints results to `out`, as text or as JSON.
pub struct Printer<W> {
    out: W,
    is_json: bool,
}

/// The numbers of peers and leaders on one store.
#[derive(Clone, Copy, Debug, Default)]
pub struct Share {
    /// The number of regions with a peer on the store.
    pub regions: usize,
    /// The number of regions that the store leads.
    pub leads: usize,
}

impl Share {
    /// Counts the peers and leaders that the store `id` has among `regions`.
    pub fn of(id: u64, regions: &[RegionInfo]) -> Share {
        let has = |info: &&RegionInfo| info.region.peers.iter().any(|peer| peer.store_id == id);
        let leads = |info: &&RegionInfo| info.leader.is_some_and(|leader| leader.store_id == id);
        Share { regions: regions.iter().filter(has).count(), leads: regions.iter().filter(leads).count() }
    }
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

    /// Prints `line`, or `object` if JSON is wanted.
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
    pub fn done(&mut self, what: &str) -> Result<()> {
        self.print(what.to_owned(), json!({ "done": what }))
    }

    /// Prints a store. The age of its last heartbeat is relative to `now_ms`, the scheduler's current time.
    ///
    /// # Errors
    /// As [`Printer::value`].
    pub fn store(&mut self, store: &Store, now_ms: u64, Share { regions, leads }: Share) -> Result<()> {
        let Store { id, address, status_address: page, .. } = store;
        let state = match store.state() {
            StoreState::Up => "up",
            StoreState::Offline => "leaving",
            StoreState::Tombstone => "gone",
        };
        let heard_ms = u64::try_from(store.last_heartbeat / 1_000_000).unwrap_or_default();
        let silent_ms = now_ms.saturating_sub(heard_ms);
        let told = if page.is_empty() { "none" } else { page };
        let line = format!(
            "store {id}   {address}   {state}, heard {} ago   {regions} regions, leads {leads}   status page {told}",
            age(Duration::from_millis(silent_ms))
        );
        let object = json!({
            "store": id, "address": address, "state": state, "silent_seconds": silent_ms as f64 / 1000.0,
            "regions": regions, "leads": leads, "status_address": page,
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

    /// Prints a region with its peers.
    ///
    /// # Errors
    /// As [`Printer::value`].
    pub fn region(&mut self, info: &RegionInfo) -> Result<()> {
        let Region { id, start_key, end_key, region_epoch, peers } = &info.region;
        let (start, end, epoch) = (readable(start_key), readable(end_key), region_epoch.unwrap_or_default());
        let mut line =
            format!("region {id}   \"{start}\" .. \"{end}\"   epoch {}.{}", epoch.version, epoch.conf_ver);
        let mut members = Vec::new();
        for peer in peers {
            let role = match info.leader {
                Some(leader) if leader.id == peer.id => "leader",
                _ if peer.is_learner() => "learner",
                _ => "",
            };
            let gap = if role.is_empty() { "" } else { "   " };
            line.push_str(&format!("\n  peer {} on store {}{gap}{role}", peer.id, peer.store_id));
            members.push(json!({ "peer": peer.id, "store": peer.store_id, "role": role }));
        }
        let object = json!({
            "region": id, "start_key": start, "end_key": end, "version": epoch.version, "conf_ver": epoch.conf_ver,
            "peers": members,
        });
        self.print(line, object)
    }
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
    fn keys_are_text_for_people_and_programs() {
        let pair = |printer: &mut Printer<Vec<u8>>| printer.pair("ключ".as_bytes(), b"a\xff\"");
        assert_eq!(printed(false, pair), "ключ\ta\\xff\"\n");
        let object: Value = serde_json::from_str(&printed(true, pair)).unwrap();
        assert_eq!(object, json!({ "key": "ключ", "value": "a\\xff\"" }));
    }

    #[test]
    fn a_store_says_when_it_was_heard() {
        let store =
            Store { id: 3, address: "a:1".to_owned(), last_heartbeat: 5_000_000_000, ..Store::default() };
        let share = Share { regions: 7, leads: 2 };
        let line = printed(false, |printer| printer.store(&store, 25_000, share));
        assert_eq!(line, "store 3   a:1   up, heard 20 s ago   7 regions, leads 2   status page none\n");
        let object = printed(true, |printer| printer.store(&store, 25_000, share));
        assert!(object.contains("\"silent_seconds\":20.0"), "{object}");
    }
}
