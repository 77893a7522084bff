//! The way of a request to the region that holds its keys, in a cluster of many.
//!
//! A client asks whom its [`RegionCache`] names. A scan of more keys than one region holds goes on region by region, and each
//! piece is an operation of its own: stores promise one moment for each, and none for all.

use bytes::Bytes;
use proto::metapb::{Peer, Region};
use scheduler::regions::RegionInfo;

use super::cache::{Known, RegionCache};
use crate::check::history::{Call, DataKey, Range};
use crate::sim::World;
use crate::sim::world::event::Event;
use crate::sim::world::reply::Refusal;
use crate::sim::world::word::Word;

/// For whom an attempt is meant.
#[derive(Clone, Debug, PartialEq)]
pub struct Address {
    /// The region, as its client knows it.
    pub region: Region,
    /// The peer that is asked.
    pub peer: Peer,
}

impl World<'_> {
    /// Finds out whom a client asks for what it wants, and cuts a scan to what that region holds. `None` if it does not know: then
    /// it asks the scheduler first.
    pub fn route(&mut self, at: usize, tries: u64) -> Option<Address> {
        let client = &mut self.clients.all[at];
        let wanted = client.wanted()?;
        let (key, below) = first_key(wanted);
        let Some(Known { region, leader }) = client.regions.find(&key, below).cloned() else {
            self.say(Word::Where { client: at, key, below });
            return None;
        };
        let (call, rest) = cut_to(wanted, &region);
        client.set_piece(call, rest);
        // Whoever knows no leader tries one after the other.
        let any = region.peers.get(tries as usize % region.peers.len().max(1)).copied();
        let peer = leader.or(any)?;
        Some(Address { region, peer })
    }

    /// The scheduler has answered a client, which tries again now.
    pub fn learn_place(&mut self, at: usize, info: Option<RegionInfo>) {
        let mut again_us = 1;
        match info {
            Some(RegionInfo { region, leader, .. }) => self.clients.all[at].regions.learn(region, leader),
            // The halves of a split are told one after the other.
            None => again_us = 10_000,
        }
        self.queue.push(self.now + again_us, Event::Ask { client: at });
    }
}

/// What a client makes of a refusal by the region that it has asked.
pub fn learn(cache: &mut RegionCache, asked: &Address, refusal: &Refusal, refills: bool) {
    match refusal {
        Refusal::NotLeader(Some(leader)) => cache.set_leader(asked.region.id, Some(*leader)),
        Refusal::Busy => {}
        Refusal::Epoch(current) if refills && !current.is_empty() => {
            cache.forget(asked.region.id);
            current.iter().for_each(|region| {
                // Who led the old region most likely leads its parts.
                let leader = region.peers.iter().find(|peer| peer.store_id == asked.peer.store_id);
                cache.learn(region.clone(), leader.copied());
            });
        }
        Refusal::NotLeader(None) | Refusal::Epoch(_) | Refusal::Other(_) => cache.forget(asked.region.id),
    }
}

/// The key that decides where a call begins; for one that runs backwards, the keys right below it.
fn first_key(call: &Call) -> (Bytes, bool) {
    match call {
        Call::Get { key: DataKey { key, .. } }
        | Call::Put { key: DataKey { key, .. }, .. }
        | Call::Delete { key: DataKey { key, .. } }
        | Call::Cas { key: DataKey { key, .. }, .. } => (key.clone(), false),
        Call::Scan(Range { start, end, reverse, .. }) => {
            let backwards = *reverse && start < end;
            (if backwards { end.clone() } else { start.clone() }, backwards)
        }
    }
}

/// What of a call `region` can answer, and what is left of it for other regions.
fn cut_to(call: &Call, region: &Region) -> (Call, Option<Range>) {
    let Call::Scan(range) = call else { return (call.clone(), None) };
    let (mut here, mut rest) = (range.clone(), range.clone());
    let is_whole = if range.reverse {
        here.start = range.start.clone().max(region.start_key.clone());
        rest.end = here.start.clone();
        here.start == range.start
    } else if region.end_key.is_empty() || range.end <= region.end_key {
        true
    } else {
        here.end = region.end_key.clone();
        rest.start = here.end.clone();
        false
    };
    (Call::Scan(here), (!is_whole).then_some(rest))
}

#[cfg(test)]
mod tests {
    use kv::engine::Cf;

    use super::*;

    fn scan(start: &'static str, end: &'static str, reverse: bool) -> Range {
        Range { cf: Cf::Default, start: start.into(), end: end.into(), limit: 9, reverse }
    }

    fn region(start: &'static str, end: &'static str) -> Region {
        Region { start_key: start.into(), end_key: end.into(), ..Region::default() }
    }

    #[test]
    fn a_scan_goes_on_where_its_region_ends() {
        let cut = |range: Range, region: Region| match cut_to(&Call::Scan(range), &region) {
            (Call::Scan(here), rest) => (here, rest),
            other => panic!("{other:?}"),
        };
        let whole = scan("d", "m", false);
        assert_eq!(cut(whole.clone(), region("", "")), (whole.clone(), None));
        assert_eq!(cut(whole.clone(), region("a", "m")), (whole.clone(), None));
        assert_eq!(cut(whole, region("a", "f")), (scan("d", "f", false), Some(scan("f", "m", false))));
        assert_eq!(cut(scan("d", "m", true), region("", "m")), (scan("d", "m", true), None));
        assert_eq!(
            cut(scan("d", "m", true), region("f", "")),
            (scan("f", "m", true), Some(scan("d", "f", true)))
        );
    }
}
