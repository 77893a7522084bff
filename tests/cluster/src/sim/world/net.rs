//! The simulated network between the stores.

use harness::links::{Fate, LinkConditions, Links, MOST_PEERS};
use harness::queue::Queue;
use harness::rng::{self, Noise};
use harness::slab::Slab;
use prost::Message as _;
use proto::eraftpb::MessageType;
use proto::raft_serverpb::RaftMessage;

use super::event::Event;

/// A Raft message in flight.
#[derive(Clone, Debug)]
pub struct InFlight {
    /// The message to deliver.
    pub message: RaftMessage,
    /// The index of the sending store in the simulation's list of stores.
    pub from: usize,
    /// The sending store's incarnation (start count) when it sent the message.
    pub sender_incarnation: u64,
    /// The index of the receiving store in the simulation's list of stores.
    pub to: usize,
    /// The message's number within the run, starting at 1. A duplicate has the number of its original.
    pub number: u64,
}

impl InFlight {
    /// Returns whether the message carries a snapshot.
    pub fn has_snapshot(&self) -> bool {
        let message = self.message.message.as_ref();
        message.is_some_and(|message| message.msg_type() == MessageType::MsgSnapshot)
    }
}

/// The simulated network and its messages in flight.
pub struct Net {
    /// The links, which decide each message's delay, loss or duplication.
    pub links: Links,
    in_flight: Slab<InFlight>,
    /// Messages sent so far.
    pub sent_count: u64,
    /// The total size of the messages in flight from each store, in bytes, by store index. The sizes stay at
    /// 0 unless byte counting is switched on with the flag `tracks_bytes`.
    bytes_in_flight: Vec<u64>,
    tracks_bytes: bool,
}

impl Net {
    /// Returns a network with the given link conditions. `tracks_bytes` enables counting the bytes in flight.
    pub fn new(noise: Noise, conditions: LinkConditions, tracks_bytes: bool) -> Net {
        let links = Links::new(noise, conditions);
        Net {
            links,
            in_flight: Slab::default(),
            sent_count: 0,
            bytes_in_flight: vec![0; MOST_PEERS],
            tracks_bytes,
        }
    }

    /// Sends a message at time `now`. Returns the message if it is lost.
    pub fn send(&mut self, now: u64, in_flight: InFlight, queue: &mut Queue<Event>) -> Option<InFlight> {
        let Fate::Arrives { after_us, copy_after_us } =
            self.links.fate(in_flight.from as u64, in_flight.to as u64)
        else {
            return Some(in_flight);
        };
        let may_duplicate =
            self.links.allows_duplicate(self.in_flight.count(), || digest(&in_flight.message));
        // A snapshot uses its own connection, which never duplicates it.
        if let Some(after_us) = copy_after_us.filter(|_| may_duplicate && !in_flight.has_snapshot()) {
            let slot = self.add_in_flight(in_flight.clone());
            queue.push(now + after_us, Event::Deliver { slot });
        }
        let slot = self.add_in_flight(in_flight);
        queue.push(now + after_us, Event::Deliver { slot });
        None
    }

    /// Adds a message to the table of messages in flight, and returns its index (*slot*) in that table.
    pub fn add_in_flight(&mut self, in_flight: InFlight) -> usize {
        if self.tracks_bytes {
            self.bytes_in_flight[in_flight.from] += in_flight.message.encoded_len() as u64;
        }
        self.in_flight.hold(in_flight)
    }

    /// Removes and returns the message in `slot`.
    pub fn take(&mut self, slot: usize) -> InFlight {
        let in_flight = self.in_flight.take(slot);
        if self.tracks_bytes {
            self.bytes_in_flight[in_flight.from] -= in_flight.message.encoded_len() as u64;
        }
        in_flight
    }

    /// Returns the total size, in bytes, of the messages in flight from the store with index `from`.
    pub fn bytes_from(&self, from: usize) -> u64 {
        self.bytes_in_flight[from]
    }

    /// Returns the indexes of the stores that send and receive a message. `slot` is the message's index in
    /// the table of messages in flight.
    pub fn endpoints(&self, slot: usize) -> (usize, usize) {
        let in_flight = self.in_flight.get(slot);
        (in_flight.from, in_flight.to)
    }
}

/// Returns a hash of a message's contents, which is mixed into the hash that identifies the run's execution.
pub fn digest(envelope: &RaftMessage) -> u64 {
    let digest = rng::fold(envelope.region_id, u64::from(envelope.is_tombstone));
    envelope.message.iter().map(raft_tests::disk::message_digest).fold(digest, rng::fold)
}
