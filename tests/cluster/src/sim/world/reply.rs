//! The responses of stores to simulated clients.

use proto::metapb::{Peer, Region};

use crate::check::history::Answer;

/// What a client hears.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// The answer.
    Answer(Answer),
    /// An error that promises that nothing has happened, and nothing will.
    Refused(Refusal),
    /// An error that leaves open whether anything happens, now or later.
    Open(String),
    /// The connection broke.
    Broken,
}

/// Why a request was refused, as far as its client makes something of it.
#[derive(Clone, Debug, PartialEq)]
pub enum Refusal {
    /// Another peer leads; this one, if that is known.
    NotLeader(Option<Peer>),
    /// The region has changed: these hold its keys now.
    Epoch(Vec<Region>),
    /// It may come again.
    Busy,
    /// Anything else, in a few words.
    Other(&'static str),
}
