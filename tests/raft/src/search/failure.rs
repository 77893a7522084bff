//! The failures that a search over event orders can find, and the sequence of steps that leads to one.

use harness::panics::Panic;

use super::act::Step;
use super::scope::Scope;
use super::world::{Start, Tuning};
use crate::check::Violation;

/// A failure that was found while trying different orders of Raft events. Either a peer violated a rule of
/// Raft, or it panicked.
#[derive(Clone, Debug)]
pub enum Wrong {
    /// The step violated a Raft rule.
    Broken(Violation),
    /// A peer panicked.
    Panicked {
        /// The details of the peer's panic, such as its message.
        panic: Panic,
        /// Id of the peer that panicked.
        node: u64,
    },
}

impl Wrong {
    /// Converts `result`, the result of a step at peer `node`, into a failure: a rule violation or a
    /// panic. Returns `None` if the step succeeded.
    pub fn of(result: Result<Result<(), Violation>, Panic>, node: u64) -> Option<Wrong> {
        match result {
            Ok(Ok(())) => None,
            Ok(Err(violation)) => Some(Wrong::Broken(violation)),
            Err(panic) => Some(Wrong::Panicked { panic, node }),
        }
    }

    /// Returns the id of the violated rule, or the source location of the panic. Two runs count as failing in
    /// the same way if this is equal.
    pub(super) fn name(&self) -> String {
        match self {
            Wrong::Broken(violation) => violation.rule.id.to_owned(),
            Wrong::Panicked { panic, .. } => panic.place.clone(),
        }
    }

    pub(super) fn not_implemented(&self) -> Option<&str> {
        match self {
            Wrong::Panicked { panic, .. } => panic.not_implemented(),
            Wrong::Broken(_) => None,
        }
    }
}

/// A failing sequence of events that a search has found, with the initial state of the Raft group from which
/// it starts.
pub(super) struct FailingRun {
    pub scope: Scope,
    pub start: Start,
    pub tuning: Tuning,
    pub steps: Vec<Step>,
    pub seed: Option<u64>,
}
