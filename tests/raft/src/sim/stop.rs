//! Why a run stops in the middle of an event, and which call was in progress.

use proto::eraftpb::Message;

use crate::check::Violation;

/// The reason why the simulation stopped in the middle of handling an event.
#[derive(Debug)]
pub enum Stop {
    /// A rule was violated.
    Broken(Box<Violation>),
    /// The current peer reached the I/O call at which it was set to crash.
    Died,
}

impl From<Violation> for Stop {
    fn from(violation: Violation) -> Stop {
        Stop::Broken(Box::new(violation))
    }
}

/// The call to a peer that is in progress, kept so that the report of a panic can name it.
#[derive(Clone, Debug, Default)]
pub struct Doing {
    /// Peer whose code runs; 0 if none.
    pub node: u64,
    /// The name of the call, such as `step`.
    pub call: &'static str,
    /// The delivered message, if the call is `step`.
    pub message: Option<Box<Message>>,
    /// The sequence number of the delivered message among all messages sent in the run.
    pub number: u64,
    /// Number of I/O calls that the peer has completed while handling the current simulation event, such as a
    /// tick or a message delivery.
    pub seams: u64,
    /// Number of `Ready`s that the peer has returned so far while handling the current simulation event, such
    /// as a tick or a message delivery.
    pub readies: u32,
    /// Number of batches of committed entries that the peer has already applied while handling the current
    /// simulation event, such as a tick or a message delivery.
    pub applies: u32,
}
