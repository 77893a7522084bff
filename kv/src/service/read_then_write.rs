//! Atomic read-modify-write: a command takes a snapshot, computes changes from it, and writes them.
//!
//! The command holds its latches throughout, so no other write on this store can intervene. Nor can a leader on
//! another store, because the write is rejected in any Raft term but that of the snapshot.
//!
//! # Why the snapshot needs no read index
//! A leader that has applied an entry of its own term takes the snapshot without confirming its leadership
//! ([`Storage::unconfirmed_snapshot`]). For the latched keys, that snapshot is current unless the leader has been
//! deposed:
//!
//! - The entries of earlier terms precede the applied entry. A new leader that has not applied one yet may lack
//!   acknowledged writes, so it takes a confirmed snapshot.
//! - This leader has proposed all other entries. A write keeps its latches until it is applied, so none of the
//!   pending ones changes the latched keys.
//!
//! The command's own entry then proves the leadership. It is appended after the snapshot and in the snapshot's term,
//! so it can be committed only if no later leader has committed anything before it. A split may have given keys to a
//! region with another leader. But that split precedes the entry in the log, which is then rejected for its epoch.
//!
//! A command that writes nothing has no such proof, and confirms the term and the epoch before it responds. None of
//! this depends on clocks.

use std::sync::Arc;

use proto::errorpb;
use proto::kvrpcpb::Context;

use super::LatchGuard;
use super::message::{Response, into_response};
use crate::raftstore;
use crate::storage::{Callback, Modify, Reader, Result, Storage};

/// Runs `compute_write` on a snapshot, writes the changes that it returns, and then sends its response.
pub(super) fn read_then_write<A: Response>(
    storage: Arc<dyn Storage>,
    context: Context,
    latches: LatchGuard,
    compute_write: impl FnOnce(Box<dyn Reader>) -> Result<(A, Vec<Modify>)> + Send + 'static,
    respond: Callback<A>,
) {
    with_snapshot(storage, context, move |snapshot| match snapshot {
        Ok((reader, basis)) => basis.finish(compute_write(reader), latches, respond),
        Err(error) => respond(into_response(Err(error))),
    });
}

/// Passes `run` a snapshot from which to compute a write. The caller must hold the latches of the keys that it reads,
/// and must send every result that depends on the snapshot through [`Basis::finish`].
pub(super) fn with_snapshot(
    storage: Arc<dyn Storage>,
    context: Context,
    run: impl FnOnce(Result<(Box<dyn Reader>, Basis)>) + Send + 'static,
) {
    let unconfirmed = storage.unconfirmed_snapshot(&context);
    let (is_confirmed, writer) = (unconfirmed.is_none(), storage.clone());
    let with_basis = move |reader: Box<dyn Reader>| {
        let basis = Basis { storage: writer, context, term: reader.term(), is_confirmed };
        (reader, basis)
    };
    match unconfirmed {
        Some(reader) => run(Ok(with_basis(reader))),
        None => storage.async_snapshot(&context, Box::new(move |reader| run(reader.map(with_basis)))),
    }
}

/// The origin of the snapshot from which a command has computed its result.
pub(super) struct Basis {
    storage: Arc<dyn Storage>,
    context: Context,
    term: u64,
    /// Whether the leadership was confirmed for the snapshot.
    is_confirmed: bool,
}

impl Basis {
    /// Writes the changes of `outcome`, and then sends its response or error to `respond`. The client gets another
    /// error if the snapshot may have been stale. `guard` holds the latches, and is dropped just before the response.
    pub(super) fn finish<A: Response>(
        self,
        outcome: Result<(A, Vec<Modify>)>,
        guard: impl Send + 'static,
        respond: Callback<A>,
    ) {
        let Basis { storage, context, term, is_confirmed } = self;
        let (response, modifies) = match outcome {
            Ok((response, modifies)) => (Ok(response), modifies),
            Err(error) => (Err(error), Vec::new()),
        };
        let done = move |proof: Result<()>| {
            drop(guard);
            respond(into_response(proof.and(response)));
        };
        if !modifies.is_empty() {
            storage.async_write(&context, term, modifies, Box::new(done));
        } else if is_confirmed {
            done(Ok(()));
        } else {
            storage.async_snapshot(&context, Box::new(move |reader| done(check_term(reader, term))));
        }
    }
}

/// Checks that the confirmed snapshot `reader` is of `term`.
fn check_term(reader: Result<Box<dyn Reader>>, term: u64) -> Result<()> {
    if reader?.term() == term {
        Ok(())
    } else {
        Err(errorpb::Error::from(&raftstore::Error::StaleCommand).into())
    }
}
