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
pub struct Flying {
    /// The message to deliver.
    pub message: RaftMessage,
    /// The index of the sending store in the simulation's list of stores.
    pub from: usize,
    /// The sending store's incarnation (start count) when it sent the message.
    pub life: u64,
    /// The index of the receiving store in the simulation's list of stores.
    pub to: usize,
    /// The message's number within the run, starting at 1. A duplicate has the number of its original.
    pub number: u64,
}

impl Flying {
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
    flying: Slab<Flying>,
    /// Messages sent so far.
    pub count: u64,
    /// The total size of the messages in flight from each store, in bytes, by store index. The sizes stay at
    /// 0 unless byte counting is switched on with the flag `weighs`.
    bytes: Vec<u64>,
    weighs: bool,
}

impl Net {
    /// Returns a network with the given link conditions. `weighs` enables counting the bytes in flight.
    pub fn new(noise: Noise, conditions: LinkConditions, weighs: bool) -> Net {
        let links = Links::new(noise, conditions);
        Net { links, flying: Slab::default(), count: 0, bytes: vec![0; MOST_PEERS], weighs }
    }

    /// Sends a message at time `now`. Returns the message if it is lost.
    pub fn send(&mut self, now: u64, flying: Flying, queue: &mut Queue<Event>) -> Option<Flying> {
        let Fate::Arrives { after_us, copy_after_us } = self.links.fate(flying.from as u64, flying.to as u64)
        else {
            return Some(flying);
        };
        // A snapshot uses its own connection, which never duplicates it.
        if let Some(after_us) = copy_after_us.filter(|_| !flying.has_snapshot()) {
            let slot = self.hold(flying.clone());
            queue.push(now + after_us, Event::Deliver { slot });
        }
        let slot = self.hold(flying);
        queue.push(now + after_us, Event::Deliver { slot });
        None
    }

    /// Adds a message to the table of messages in flight, and returns its index (*slot*) in that table.
    pub fn hold(&mut self, flying: Flying) -> usize {
        if self.weighs {
            self.bytes[flying.from] += flying.message.encoded_len() as u64;
        }
        self.flying.hold(flying)
    }

    /// Removes and returns the message in `slot`.
    pub fn take(&mut self, slot: usize) -> Flying {
        let flying = self.flying.take(slot);
        if self.weighs {
            self.bytes[flying.from] -= flying.message.encoded_len() as u64;
        }
        flying
    }

    /// Returns the total size, in bytes, of the messages in flight from the store with index `from`.
    pub fn bytes_from(&self, from: usize) -> u64 {
        self.bytes[from]
    }

    /// Returns the indexes of the stores that send and receive a message. `slot` is the message's index in
    /// the table of messages in flight.
    pub fn ends(&self, slot: usize) -> (usize, usize) {
        let flying = self.flying.get(slot);
        (flying.from, flying.to)
    }
}

/// Returns a hash of a message's contents, which is mixed into the hash that identifies the run's execution.
pub fn digest(envelope: &RaftMessage) -> u64 {
    let digest = rng::fold(envelope.region_id, u64::from(envelope.is_tombstone));
    envelope.message.iter().map(raft_tests::sim::digest).fold(digest, rng::fold)
}
