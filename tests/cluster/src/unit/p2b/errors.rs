//! Submits commands that a store must reject, and classifies errors as their callers do.

use kv::client::Failure;
use proto::raft_cmdpb::RaftCmdRequest;

use crate::unit::fixture::ask::Ask;
use crate::unit::fixture::store::Store;
use crate::unit::{Check, Convention, Promise, ensure};

/// > Each defect of a command has the error that the table of `pre_propose_raft_command` names.
pub(super) const ERROR_KIND: Convention = Convention::new(
    "conventions.md#commands",
    "an error has the kind and the fields that the doc comment names, for the first defect if there are \
     several",
    "the client would retry in the same way, but its error message would name another cause",
);

/// Returns whether `reply` has failed with an error after which a client retries a read or a write.
pub(in crate::unit) fn is_retried(reply: &Ask) -> bool {
    reply.error().is_some_and(|error| !matches!(Failure::of_region_error(error, 1), Failure::Rejected(_)))
}

/// Submits a command, and runs the store without responses from other peers. Returns the command's handle,
/// and whether the command was appended to the log.
pub(in crate::unit) fn submit(store: &mut Store, request: RaftCmdRequest) -> Check<(Ask, bool)> {
    let (last, reply) = (store.last_index(), store.submit(request));
    store.run_until_idle()?;
    Ok((reply, store.last_index() > last))
}

/// Works like [`submit`], but also commits and applies the command's entry, if it gets one.
pub(in crate::unit) fn submit_and_commit(store: &mut Store, request: RaftCmdRequest) -> Check<(Ask, bool)> {
    let (reply, is_proposed) = submit(store, request)?;
    if is_proposed {
        store.replicate()?;
    }
    Ok((reply, is_proposed))
}

/// Submits a command, and checks that the store rejects it immediately, without appending it to the Raft log.
pub(in crate::unit) fn check_rejected_at_once(
    store: &mut Store,
    promise: &Promise,
    request: RaftCmdRequest,
) -> Check<Ask> {
    let (reply, is_proposed) = submit(store, request)?;
    ensure!(promise, !is_proposed, "the command should be rejected without being proposed, but the log grew");
    ensure!(
        promise,
        reply.error().is_some(),
        "the command should be rejected immediately; the client got {}",
        reply.describe()
    );
    Ok(reply)
}
