//! The network between the stores: messages on their way, and snapshots that travel in pieces.

use harness::links::{Fate, Links, MOST_PEERS, Weather};
use harness::queue::Queue;
use harness::rng::{self, Noise};
use harness::slab::Slab;
use prost::Message as _;
use proto::eraftpb::MessageType;
use proto::raft_serverpb::RaftMessage;

use super::event::Event;

/// A message on its way.
#[derive(Clone, Debug)]
pub struct Flying {
    /// What the receiver gets.
    pub message: RaftMessage,
    /// Position of the sender.
    pub from: usize,
    /// Life of the sender that sent it.
    pub life: u64,
    /// Position of the receiver.
    pub to: usize,
    /// Names the message within the run, from 1; a copy bears the number of its original.
    pub number: u64,
}

impl Flying {
    /// Whether it takes a snapshot along.
    pub fn has_snapshot(&self) -> bool {
        let message = self.message.message.as_ref();
        message.is_some_and(|message| message.msg_type() == MessageType::MsgSnapshot)
    }
}

/// The network.
pub struct Net {
    /// What becomes of messages.
    pub links: Links,
    flying: Slab<Flying>,
    /// Messages sent so far.
    pub count: u64,
    /// Bytes on their way, by position of the sender; nothing is weighed if nobody asks.
    bytes: Vec<u64>,
    weighs: bool,
}

impl Net {
    /// A network in the given weather.
    pub fn new(noise: Noise, weather: Weather, weighs: bool) -> Net {
        let links = Links::new(noise, weather);
        Net { links, flying: Slab::default(), count: 0, bytes: vec![0; MOST_PEERS], weighs }
    }

    /// Sends a message at `now`; gives it back if it is lost.
    pub fn send(&mut self, now: u64, flying: Flying, queue: &mut Queue<Event>) -> Option<Flying> {
        let Fate::Arrives { after_us, copy_after_us } = self.links.fate(flying.from as u64, flying.to as u64)
        else {
            return Some(flying);
        };
        // A snapshot travels over a connection of its own, where nothing is doubled.
        if let Some(after_us) = copy_after_us.filter(|_| !flying.has_snapshot()) {
            let slot = self.hold(flying.clone());
            queue.push(now + after_us, Event::Deliver { slot });
        }
        let slot = self.hold(flying);
        queue.push(now + after_us, Event::Deliver { slot });
        None
    }

    /// Puts a message on the wire.
    pub fn hold(&mut self, flying: Flying) -> usize {
        if self.weighs {
            self.bytes[flying.from] += flying.message.encoded_len() as u64;
        }
        self.flying.hold(flying)
    }

    /// Takes a message off the wire.
    pub fn take(&mut self, slot: usize) -> Flying {
        let flying = self.flying.take(slot);
        if self.weighs {
            self.bytes[flying.from] -= flying.message.encoded_len() as u64;
        }
        flying
    }

    /// Bytes on their way from the store at this position.
    pub fn bytes_from(&self, from: usize) -> u64 {
        self.bytes[from]
    }

    /// Positions of sender and receiver of a message.
    pub fn ends(&self, slot: usize) -> (usize, usize) {
        let flying = self.flying.get(slot);
        (flying.from, flying.to)
    }
}

/// A digest of all that a message says.
pub fn digest(envelope: &RaftMessage) -> u64 {
    let digest = rng::fold(envelope.region_id, u64::from(envelope.is_tombstone));
    envelope.message.iter().map(raft_tests::sim::digest).fold(digest, rng::fold)
}
