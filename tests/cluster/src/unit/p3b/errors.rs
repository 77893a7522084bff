//! Classifies the errors of admin commands as their callers do. The scheduler retries after any error, so only
//! `tinykv-ctl` distinguishes them.

use kv::raftstore::Error;
use proto::errorpb;

use crate::unit::fixture::ask::Ask;

/// Returns whether `reply` has failed with an error after which `tinykv-ctl` retries.
pub(super) fn must_wait(reply: &Ask) -> bool {
    reply.error().as_ref().is_some_and(is_transient)
}

/// Returns whether `error` makes `tinykv-ctl` give up, and leaves the store running.
pub(super) fn is_final(error: &Error) -> bool {
    !matches!(error, Error::Engine(_)) && !is_transient(&error.into())
}

fn is_transient(error: &errorpb::Error) -> bool {
    error.not_leader.is_some()
        || error.epoch_not_match.is_some()
        || error.server_is_busy.is_some()
        || error.region_not_found.is_some()
        || error.stale_command.is_some()
}
