//! The simulated network between the peers.

use std::collections::BTreeMap;

use harness::links::{Fate, LinkConditions, Links};
use harness::queue::Queue;
use harness::rng::Noise;
use harness::slab::Slab;
use proto::eraftpb::Message;

use super::event::Event;
use crate::disk::message_digest;

/// An in-flight message.
#[derive(Clone, Debug)]
pub struct InFlight {
    /// The message that the receiver gets.
    pub message: Message,
    /// Id of the peer that really sent the message. A buggy peer may put a different id into the message's
    /// own `from` field, which the checker reports.
    pub from: u64,
    /// The message's number within the run, from 1. A duplicate has the number of its original.
    pub number: u64,
    /// How many times the sender had started when it sent the message. This tells whether it has restarted
    /// since.
    pub incarnation: u64,
}

/// A message's sender, receiver and type. When a recorded run is replayed step by step, the network holds
/// back every sent message. A delivery step uses this key to look up the message that it should deliver.
type PoolKey = (u64, u64, i32);
/// A threshold for matching messages while a recorded run is replayed. The replay scores how much each sent
/// message differs from the recorded one. Below this score, the two differ at most in a detail such as the
/// commit index, and count as the same message.
const MATCH_DISTANCE_LIMIT: u64 = 256;

/// The simulated network, which holds the messages in flight between the peers.
pub struct Net {
    /// The links, which decide each message's delay, loss and duplication.
    pub links: Links,
    in_flight: Slab<InFlight>,
    /// Number of messages sent so far.
    pub sent_count: u64,
    /// Every message sent so far, and whether it was delivered. Used only while a run is replayed from an
    /// explicit list of steps.
    replay_pool: BTreeMap<PoolKey, Vec<(InFlight, bool)>>,
}

impl Net {
    /// Creates a network with the given delays and fault rates.
    pub fn new(noise: Noise, conditions: LinkConditions) -> Net {
        Net {
            links: Links::new(noise, conditions),
            in_flight: Slab::default(),
            sent_count: 0,
            replay_pool: BTreeMap::new(),
        }
    }

    /// Sends a message at time `now`, and decides its loss, delay and duplication. Link cuts apply both now
    /// and on arrival. Returns the message if it is lost immediately.
    pub fn send(&mut self, now: u64, in_flight: InFlight, queue: &mut Queue<Event>) -> Option<InFlight> {
        let Fate::Arrives { after_us, copy_after_us } = self.links.fate(in_flight.from, in_flight.message.to)
        else {
            return Some(in_flight);
        };
        let may_duplicate =
            self.links.allows_duplicate(self.in_flight.count(), || message_digest(&in_flight.message));
        if let Some(after_us) = copy_after_us.filter(|_| may_duplicate) {
            let slot = self.in_flight.hold(in_flight.clone());
            queue.push(now + after_us, Event::Deliver { slot });
        }
        let slot = self.in_flight.hold(in_flight);
        queue.push(now + after_us, Event::Deliver { slot });
        None
    }

    /// Holds back a sent message while a recorded run is replayed step by step. The message reaches its
    /// receiver only if a later step of the recording delivers it.
    pub fn hold_for_replay(&mut self, in_flight: InFlight) {
        let Message { to, msg_type, .. } = in_flight.message;
        self.replay_pool.entry((in_flight.from, to, msg_type)).or_default().push((in_flight, false));
    }

    /// Chooses the message to deliver when the replay of a recorded run reaches a delivery step.
    ///
    /// The candidates are the sent messages whose sender, receiver and type match `key`. `distance` scores
    /// how much a candidate differs from the message in the recording. The candidate with the lowest score is
    /// returned.
    ///
    /// A message that was already delivered can be chosen again, as a duplicate. It must then equal the
    /// recorded message, apart from minor fields such as the commit index.
    pub fn find_for_replay(&mut self, key: PoolKey, distance: impl Fn(&Message) -> u64) -> Option<InFlight> {
        let candidates = self.replay_pool.get_mut(&key)?;
        let rank = |(in_flight, delivered): &(InFlight, bool)| (distance(&in_flight.message), *delivered);
        let (in_flight, delivered) = candidates
            .iter_mut()
            .filter(|(in_flight, delivered)| {
                !delivered || distance(&in_flight.message) < MATCH_DISTANCE_LIMIT
            })
            .min_by_key(|candidate| rank(candidate))?;
        *delivered = true;
        Some(in_flight.clone())
    }

    /// Removes and returns the in-flight message in `slot`.
    pub fn take(&mut self, slot: usize) -> InFlight {
        self.in_flight.take(slot)
    }

    /// Returns the message in `slot`.
    pub fn message(&self, slot: usize) -> &Message {
        &self.in_flight.get(slot).message
    }

    /// Returns the receiver of the message in `slot`.
    pub fn receiver(&self, slot: usize) -> u64 {
        self.message(slot).to
    }
}
