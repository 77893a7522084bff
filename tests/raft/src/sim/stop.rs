//! Why a run stops in the middle of an event, and which call was in progress.

use proto::eraftpb::Message;

use crate::check::Violation;

/// Why the world stopped in the middle of an event.
#[derive(Debug)]
pub enum Stop {
    /// A promise was broken.
    Broken(Box<Violation>),
    /// The fuse of the peer at hand burnt down: it dies here.
    Died,
}

impl From<Violation> for Stop {
    fn from(violation: Violation) -> Stop {
        Stop::Broken(Box::new(violation))
    }
}

/// What is being done right now, for the report of a panic.
#[derive(Clone, Debug, Default)]
pub struct Doing {
    /// Peer whose code runs; 0 if none.
    pub node: u64,
    /// Call, as in `step`.
    pub call: &'static str,
    /// The message, if it is a step.
    pub message: Option<Box<Message>>,
    /// Its number.
    pub number: u64,
    /// Seam calls that went through within the event at hand.
    pub seams: u64,
    /// `Ready`s within the event at hand, before this one.
    pub readies: u32,
    /// Times that entries were applied within the event at hand, before this one.
    pub applies: u32,
}
