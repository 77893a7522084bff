//! The responses of stores to simulated clients.

use kv::storage;
use proto::errorpb;

use crate::check::history::Answer;

/// The result that a simulated client gets when it sends a request to a store once.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// A successful response.
    Answer(Answer),
    /// A region error, which guarantees that the request had no effect.
    RegionError(Box<errorpb::Error>),
    /// The store was down, so the request never arrived.
    Unreachable,
    /// An error that leaves open whether the request takes effect, now or later.
    Open(String),
    /// The connection broke.
    Broken,
}

impl From<storage::Error> for Reply {
    fn from(error: storage::Error) -> Reply {
        match error {
            storage::Error::Region(error) => Reply::RegionError(error),
            error => Reply::Open(error.to_string()),
        }
    }
}
