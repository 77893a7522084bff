//! Classifies the failure of a client's request to a store: whether the request may still have taken effect,
//! and what the error reveals about the region's leader or key range.

use proto::errorpb;
use proto::metapb::{Peer, Region};

use super::link::RpcError;

/// The reason why one attempt at a request failed.
#[derive(Clone, Debug, PartialEq)]
pub enum Failure {
    /// The request had no effect, and may be retried.
    NoEffect(String),
    /// The request had no effect, because this other peer is the leader.
    NotLeader(Peer),
    /// The request had no effect, because the region's epoch has changed. These regions hold its keys now.
    RegionChanged(Vec<Region>),
    /// The request had no effect, and a retry would fail in the same way.
    Rejected(String),
    /// The request may have taken effect, or may still do so.
    Unknown(String),
}

impl Failure {
    /// Classifies a region error from store `store_id`. A region error guarantees that the request had no
    /// effect.
    pub fn of_region_error(error: errorpb::Error, store_id: u64) -> Failure {
        if let Some(leader) = error.not_leader.and_then(|not_leader| not_leader.leader) {
            return Failure::NotLeader(leader);
        }
        match error.epoch_not_match {
            Some(now) if !now.current_regions.is_empty() => Failure::RegionChanged(now.current_regions),
            _ if error.raft_entry_too_large.is_some() => Failure::Rejected(error.message),
            _ => Failure::NoEffect(error.message).of_store(store_id),
        }
    }

    /// Prefixes the failure's error message, if it has one, with `store_id`.
    pub fn of_store(mut self, store_id: u64) -> Failure {
        if let Failure::NoEffect(reason) | Failure::Rejected(reason) | Failure::Unknown(reason) = &mut self {
            *reason = format!("store {store_id}: {reason}");
        }
        self
    }
}

impl From<Failure> for RpcError {
    fn from(failure: Failure) -> RpcError {
        let may_have_effect = matches!(failure, Failure::Unknown(_));
        let is_refused = matches!(failure, Failure::Rejected(_));
        let reason = match failure {
            Failure::NotLeader(_) => "the region's leader has changed".to_owned(),
            Failure::RegionChanged(_) => "the region's range or membership has changed".to_owned(),
            Failure::NoEffect(reason) | Failure::Rejected(reason) | Failure::Unknown(reason) => reason,
        };
        RpcError { may_have_effect, is_refused, why: reason }
    }
}
