//! The network between the peers: messages on their way.

use std::collections::BTreeMap;

use harness::links::{Fate, Links, Weather};
use harness::queue::Queue;
use harness::rng::{self, Noise};
use harness::slab::Slab;
use prost::Message as _;
use proto::eraftpb::Message;

use super::event::Event;
use crate::disk::chain;

/// A message on its way.
#[derive(Clone, Debug)]
pub struct Flying {
    /// What the receiver gets.
    pub message: Message,
    /// The sender; what the message itself says is checked elsewhere.
    pub from: u64,
    /// Names the message within the run, from 1; a copy bears the number of its original.
    pub number: u64,
    /// Life of the sender that sent it.
    pub life: u64,
}

/// Sender, receiver, kind.
type PoolKey = (u64, u64, i32);
/// Messages this far from what a step names differ in more than their commit index and the like.
const ANOTHER: u64 = 256;

/// The network.
pub struct Net {
    /// What becomes of messages.
    pub links: Links,
    flying: Slab<Flying>,
    /// Messages sent so far.
    pub count: u64,
    /// In a schedule: every message ever sent, and whether it was delivered.
    pool: BTreeMap<PoolKey, Vec<(Flying, bool)>>,
}

impl Net {
    /// A network in the given weather.
    pub fn new(noise: Noise, weather: Weather) -> Net {
        Net { links: Links::new(noise, weather), flying: Slab::default(), count: 0, pool: BTreeMap::new() }
    }

    /// Sends a message at `now`. Loss, delay and a copy are decided here; a cut is met at both ends. Returns it if it is lost already.
    pub fn send(&mut self, now: u64, flying: Flying, queue: &mut Queue<Event>) -> Option<Flying> {
        let Fate::Arrives { after_us, copy_after_us } = self.links.fate(flying.from, flying.message.to)
        else {
            return Some(flying);
        };
        if let Some(after_us) = copy_after_us {
            let slot = self.flying.hold(flying.clone());
            queue.push(now + after_us, Event::Deliver { slot });
        }
        let slot = self.flying.hold(flying);
        queue.push(now + after_us, Event::Deliver { slot });
        None
    }

    /// Keeps a message until a step of the schedule delivers it.
    pub fn keep(&mut self, flying: Flying) {
        let Message { to, msg_type, .. } = flying.message;
        self.pool.entry((flying.from, to, msg_type)).or_default().push((flying, false));
    }

    /// The message with these sender, receiver and kind that is nearest to what a step names: the very one, still on
    /// its way or as another copy; or else one that is still on its way.
    pub fn find(&mut self, key: PoolKey, distance: impl Fn(&Message) -> u64) -> Option<Flying> {
        let alike = self.pool.get_mut(&key)?;
        let rank = |(flying, delivered): &(Flying, bool)| (distance(&flying.message), *delivered);
        let (flying, delivered) = alike
            .iter_mut()
            .filter(|(flying, delivered)| !delivered || distance(&flying.message) < ANOTHER)
            .min_by_key(|held| rank(held))?;
        *delivered = true;
        Some(flying.clone())
    }

    /// Takes a message off the wire.
    pub fn take(&mut self, slot: usize) -> Flying {
        self.flying.take(slot)
    }

    /// Whom the message is for.
    pub fn receiver(&self, slot: usize) -> u64 {
        self.flying.get(slot).message.to
    }
}

/// A digest of all that a message says.
pub fn digest(message: &Message) -> u64 {
    let Message {
        msg_type,
        to,
        from,
        term,
        log_term,
        index,
        ref entries,
        commit,
        ref snapshot,
        reject,
        reject_hint,
        ref context,
        commit_term,
    } = *message;
    let kind = (msg_type as u64) << 1 | u64::from(reject);
    let numbers = [from << 32 | to, term, log_term, index, commit, commit_term, reject_hint];
    let mut digest = entries.iter().fold(numbers.into_iter().fold(kind, rng::fold), chain);
    if !context.is_empty() {
        digest = rng::fold_bytes(digest, context);
    }
    snapshot.iter().fold(digest, |digest, snapshot| rng::fold_bytes(digest, &snapshot.encode_to_vec()))
}
