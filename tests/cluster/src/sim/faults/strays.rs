//! Replays old messages. A network may duplicate a message and delay it arbitrarily, so any message may
//! arrive again several terms later.

use harness::rng::Stream;

use crate::sim::World;
use crate::sim::world::event::Event;
use crate::sim::world::net::InFlight;

/// The maximum number of old messages kept for replay.
const SAMPLES_MAX: usize = 256;
/// The sampling rate of the pool of old messages that the simulated network delivers again later. Once the
/// pool is full, a new message replaces an old one with a probability of 1 in 8.
const SAMPLE_ONE_IN: usize = 8;
/// The maximum time that a duplicate of an old message spends in the simulated network, in microseconds.
const DELAY_US_MAX: u64 = 5_000;

/// A random sample of the messages sent so far, kept so that they can be delivered again. Older messages are
/// less likely to be in it.
#[derive(Default)]
pub struct Strays {
    sampled_messages: Vec<InFlight>,
    draw_count: u64,
    /// The probability that sending a message also makes the network redeliver an old one, in parts per
    /// million. An injected fault sets it for a limited time.
    pub ppm: u32,
}

impl World<'_> {
    /// Simulates a network that delivers duplicates of old messages. Adds the message `sent` to a random
    /// sample of past messages, and occasionally delivers one message from that sample again.
    ///
    /// Snapshot messages are skipped, because they use separate connections that never duplicate them.
    pub fn redeliver_old_message(&mut self, sent: &InFlight) {
        let base_ppm = self.plan.knobs.store.extra.stray_ppm;
        let ppm = base_ppm.max(self.old_messages.ppm);
        if !self.plan.knobs.store.extra.strays || self.phases.is_healed() || sent.has_snapshot() {
            return;
        }
        self.old_messages.draw_count += 5;
        let draw = self.old_messages.draw_count;
        let noise = self.noise;
        let random_below =
            |nth: u64, limit: usize| noise.below(Stream::Stray, 0, draw + nth, limit as u64) as usize;
        let samples = &mut self.old_messages.sampled_messages;
        if samples.len() < SAMPLES_MAX {
            samples.push(sent.clone());
        } else if let Some(slot) = samples.get_mut(random_below(0, SAMPLES_MAX * SAMPLE_ONE_IN)) {
            *slot = sent.clone();
        }
        if !noise.chance(Stream::Stray, 0, draw + 1, ppm) {
            return;
        }
        // Prefer the older of two samples: messages from earlier terms are the ones that implementations
        // overlook.
        let (first, second) =
            (&samples[random_below(2, samples.len())], &samples[random_below(3, samples.len())]);
        let old_message = if first.number < second.number { first.clone() } else { second.clone() };
        let at = self.now + 1 + random_below(4, DELAY_US_MAX as usize) as u64;
        let slot = self.net.add_in_flight(old_message);
        self.queue.push(at, Event::Deliver { slot });
    }
}
