//! Weighs what a store holds beyond its data: on its way out, in its mailboxes, in its log, in its files. A run has a budget for it.
//!
//! Everything is counted the same in each run: what messages and entries are long, not what an allocator makes of
//! them. Committed entries count once they are handed out: until then they wait on the disk, which only its reserve bounds.

use std::collections::BTreeMap;

use harness::rule::Violation;
use kv::engine::Cf;
use kv::raftstore::meta::{keys, states};

use crate::sim::World;
use crate::sim::world::event::Event;
use crate::sim::world::laws;
use crate::sim::world::stop::Stop;
use crate::witness::answer;

/// How often stores are weighed.
const WEIGH_US: u64 = 20_000;

/// What a store holds, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Held {
    /// In the mailboxes of its peers.
    pub mailboxes: u64,
    /// Messages that it has sent, on their way.
    pub in_flight: u64,
    /// Entries that are not committed, as far as it knows.
    pub uncommitted: u64,
    /// Entries that are handed out and not applied.
    pub unapplied: u64,
    /// Entries that are applied and still in its log.
    pub log: u64,
    /// Snapshot files.
    pub files: u64,
}

impl Held {
    fn parts(self) -> [(&'static str, u64); 6] {
        [
            ("mailboxes", self.mailboxes),
            ("messages on their way", self.in_flight),
            ("uncommitted entries", self.uncommitted),
            ("entries to be applied", self.unapplied),
            ("the log of what is applied", self.log),
            ("snapshot files", self.files),
        ]
    }

    /// All of it.
    pub fn sum(self) -> u64 {
        self.parts().iter().map(|(_, bytes)| bytes).sum()
    }

    /// In words, the largest part first.
    pub fn in_words(self) -> String {
        let mut parts = self.parts();
        parts.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
        parts.map(|(name, bytes)| format!("{name} {bytes}")).join(", ")
    }
}

impl World<'_> {
    /// Weighs all stores.
    pub fn on_weigh(&mut self) -> Result<(), Stop> {
        self.queue.push(self.now + WEIGH_US, Event::Weigh);
        let most = self.plan.knobs.store.beyond.held_bytes_max;
        for i in 0..self.stores.len() {
            let held = self.held(i);
            self.held_most = self.held_most.max(held.sum());
            if held.sum() > most && self.layers.invariants {
                let node = i as u64 + 1;
                let seen = format!(
                    "n{node} holds {} bytes, and {most} is the most: {}",
                    held.sum(),
                    held.in_words()
                );
                return Err(Violation { rule: &laws::HOLDS_LITTLE, node, seen }.into());
            }
        }
        Ok(())
    }

    /// What a store holds now.
    pub fn held(&mut self, i: usize) -> Held {
        let store = &mut self.stores[i];
        let mut held = Held {
            in_flight: self.net.bytes_from(i),
            files: answer(|| store.directory.bytes()),
            ..Held::default()
        };
        let Some(machine) = &mut store.machine else { return held };
        (held.mailboxes, held.unapplied) = machine.ask(|running| running.router.waiting_bytes());
        let (image, kv) = (machine.raft.image(), machine.kv.image());
        let marks = |region: u64| {
            let applied = states::load_apply_state(&kv, region).ok().flatten();
            let state = states::load_raft_state(&image, region).ok().flatten();
            let commit = state.and_then(|state| state.hard_state).map_or(0, |hard| hard.commit);
            (applied.map_or(0, |state| state.applied_index), commit)
        };
        let mut known: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
        for (key, value) in image.pairs(Cf::Raft) {
            let Some((region, index)) = keys::decode_raft_log_key(key) else { continue };
            let (applied, commit) = *known.entry(region).or_insert_with(|| marks(region));
            let part = match index {
                index if index <= applied => &mut held.log,
                index if index <= commit => continue,
                _ => &mut held.uncommitted,
            };
            *part += value.len() as u64;
        }
        held
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_grew_is_named_first() {
        let held = Held { log: 3, unapplied: 9, ..Held::default() };
        assert_eq!(held.sum(), 12);
        assert!(
            held.in_words().starts_with("entries to be applied 9, the log of what is applied 3"),
            "{held:?}"
        );
    }
}
