//! Describes why the simulator stopped handling an event early: a peer violated a rule or had an injected
//! crash. Also tracks the call into the peer's Raft code that is in progress, so that a failure report can
//! name it.

use proto::eraftpb::Message;

use crate::check::Violation;

/// The reason why the simulation stopped in the middle of handling an event.
#[derive(Debug)]
pub enum Stop {
    /// A rule was violated.
    Broken(Box<Violation>),
    /// An injected crash happened: the peer that was handling the event reached the I/O call that was chosen
    /// for the crash.
    Died,
}

impl From<Violation> for Stop {
    fn from(violation: Violation) -> Stop {
        Stop::Broken(Box::new(violation))
    }
}

/// The call to a peer that is in progress, kept so that the report of a panic can name it.
#[derive(Clone, Debug, Default)]
pub struct CurrentCall {
    /// The id of the peer whose Raft code is executing now, or 0 if the simulator is not calling any peer.
    pub node: u64,
    /// The name of the method of the peer's Raft implementation that is executing now, such as `step`.
    pub call: &'static str,
    /// The delivered message, if the call is `step`.
    pub message: Option<Box<Message>>,
    /// The sequence number of the delivered message among all messages sent in the run.
    pub message_number: u64,
    /// Number of I/O calls (writes, syncs, sends, applies and compactions) that the peer has completed while
    /// handling the current simulation event. Each such call is a "seam": a point at which the simulation can
    /// inject a crash.
    pub io_call_count: u64,
    /// Number of `Ready`s that the peer has returned so far while handling the current simulation event, such
    /// as a tick or a message delivery.
    pub ready_count: u32,
    /// Number of batches of committed entries that the peer has already applied while handling the current
    /// simulation event, such as a tick or a message delivery.
    pub apply_count: u32,
}
