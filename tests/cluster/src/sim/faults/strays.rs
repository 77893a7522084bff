//! Messages of the past that come again. A network may double a message, and may hold it back for as long as it likes: so any
//! message may arrive once more, terms later, in the middle of something that it has nothing to do with.

use harness::rng::Stream;

use crate::sim::World;
use crate::sim::world::event::Event;
use crate::sim::world::net::Flying;

/// So many messages of the past are kept.
const KEPT: usize = 256;
/// One message in so many is kept in the place of another.
const KEPT_ONE_IN: usize = 8;
/// Longest time from the message that brings the stray along to its arrival.
const WAY_US: u64 = 5_000;

/// What is kept of all that was sent: a sample of the whole past, the older the thinner.
#[derive(Default)]
pub struct Strays {
    kept: Vec<Flying>,
    drawn: u64,
    /// Per million: how often one comes again while a fault has it so.
    pub ppm: u32,
}

impl World<'_> {
    /// A message is sent; now and then, one of the past comes again. Snapshots do not: their connections double nothing.
    pub fn stray(&mut self, sent: &Flying) {
        let usual = self.plan.knobs.store.beyond.stray_ppm;
        let ppm = usual.max(self.strays.ppm);
        if !self.plan.knobs.store.beyond.strays || self.acts.healed() || sent.has_snapshot() {
            return;
        }
        self.strays.drawn += 5;
        let draw = self.strays.drawn;
        let noise = self.noise;
        let below = |nth: u64, limit: usize| noise.below(Stream::Stray, 0, draw + nth, limit as u64) as usize;
        let kept = &mut self.strays.kept;
        if kept.len() < KEPT {
            kept.push(sent.clone());
        } else if let Some(slot) = kept.get_mut(below(0, KEPT * KEPT_ONE_IN)) {
            *slot = sent.clone();
        }
        if !noise.chance(Stream::Stray, 0, draw + 1, ppm) {
            return;
        }
        // The older of two: what is of an earlier term is what others have never thought of.
        let (one, other) = (&kept[below(2, kept.len())], &kept[below(3, kept.len())]);
        let stray = if one.number < other.number { one.clone() } else { other.clone() };
        let at = self.now + 1 + below(4, WAY_US as usize) as u64;
        let slot = self.net.hold(stray);
        self.queue.push(at, Event::Deliver { slot });
    }
}
