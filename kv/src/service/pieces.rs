//! Processes a key range in batches ("pieces"). A range can hold any number of keys, and changing them all in
//! one Raft entry would stall the region and fill the memory of every replica.
//!
//! Each batch is found by a scan and written as its own Raft entry. If the work needs a latch, it holds the
//! latch of the whole range throughout. An entry lists its keys explicitly, so only this store has to scan,
//! and the replicas do not all scan at once on their shared apply threads. The region serves other requests
//! between batches.

use std::sync::{Arc, Mutex, PoisonError};

use proto::kvrpcpb::Context;

use super::latches::Held;
use crate::storage::{Callback, Error, Modify, Reader, Result, Storage};

/// Limits on the size of one batch of changes to a key range. A batch may always hold its first key, even if
/// that exceeds the limit in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct PieceMax {
    /// Maximum number of keys in a batch.
    pub keys: usize,
    /// Maximum bytes in a batch: the values that the scan reads to find the keys, plus the changes
    /// ([`Modify::bytes`]).
    pub bytes: u64,
}

impl PieceMax {
    /// Returns batch limits that keep each batch within the store's write size limit, `write_bytes_max`.
    pub fn within(write_bytes_max: u64) -> PieceMax {
        PieceMax { keys: 4096, bytes: write_bytes_max.min(4 << 20) }
    }
}

/// One batch of changes, which is written as one Raft entry.
pub(super) struct Piece {
    /// The changes to write.
    pub modifies: Vec<Modify>,
    /// Whether this is the final batch of the range.
    pub is_last: bool,
}

/// A function that scans the next part of a key range in a snapshot, and returns the changes to write for
/// that part. It does not write them itself.
pub(super) type Find = Box<dyn FnMut(&dyn Reader) -> Result<Piece> + Send>;

/// An operation on a key range that is carried out batch by batch.
///
/// The change to each key is atomic, but the operation as a whole is not. After any error, including a region
/// error, part of the range may already be processed. Retrying the request is safe, and processes the rest.
pub(super) struct Pieces {
    /// The storage to read and write.
    pub storage: Arc<dyn Storage>,
    /// The request context, which identifies the region.
    pub context: Context,
    /// The function that scans the remaining range and returns the next batch of changes.
    pub find: Find,
    /// The latch on the range, or `None` if concurrent writes to the range are harmless.
    pub held: Option<Held>,
    /// The callback that receives the final result.
    pub done: Callback<()>,
    /// A function that returns whether the client is still waiting. It is called between batches, and `false`
    /// stops the operation.
    pub go_on: Box<dyn Fn() -> bool + Send>,
}

/// Records who must start the next batch of writes to a key range: the loop in `Pieces::run`, or the callback
/// of the batch that completes. If a batch completes synchronously, the loop must start the next one, because
/// recursion could overflow the stack.
enum Turn {
    /// The loop in `run` has called `do_piece` to start a batch, and `do_piece` has not returned yet. If the
    /// batch completes during that call, the loop starts the next one.
    Loop,
    /// A batch of writes completed before the call that started it returned. This holds the remaining work,
    /// with which the loop in `Pieces::run` continues.
    Done(Box<Pieces>),
    /// `Pieces::run` has returned while a batch of writes was still in flight. The callback that runs when
    /// this batch completes must start the next one.
    Doer,
}

impl Pieces {
    /// Scans and changes the whole key range, one batch of keys after another, and then passes the result to
    /// the `done` callback.
    pub fn run(self) {
        let mut next = Some(Box::new(self));
        while let Some(pieces) = next {
            let turn = Arc::new(Mutex::new(Turn::Loop));
            let doer = turn.clone();
            pieces.do_piece(move |rest| {
                let mut turn = doer.lock().unwrap_or_else(PoisonError::into_inner);
                if matches!(*turn, Turn::Loop) {
                    *turn = Turn::Done(Box::new(rest));
                } else {
                    drop(turn);
                    rest.run();
                }
            });
            let turn =
                std::mem::replace(&mut *turn.lock().unwrap_or_else(PoisonError::into_inner), Turn::Doer);
            next = if let Turn::Done(rest) = turn { Some(rest) } else { None };
        }
    }

    /// Finds and writes the next batch of changes to the range. Calls `done` with the remaining work, if
    /// there is any.
    fn do_piece(mut self, done: impl FnOnce(Pieces) + Send + 'static) {
        let (storage, context) = (self.storage.clone(), self.context);
        let callback = move |reader: Result<Box<dyn Reader>>| {
            let found = reader.and_then(|reader| Ok((reader.term(), (self.find)(&*reader)?)));
            match found {
                Ok((term, piece)) => self.write_piece(term, piece, done),
                Err(error) => self.finish(Err(error)),
            }
        };
        storage.async_snapshot(&context, Box::new(callback));
    }

    /// Writes `piece`, one batch of changes that was computed from a snapshot taken in the Raft term `term`.
    /// The write is rejected if the region's term has changed since, because another leader may then have
    /// modified the same keys.
    fn write_piece(self, term: u64, piece: Piece, done: impl FnOnce(Pieces) + Send + 'static) {
        let Piece { modifies, is_last } = piece;
        let (storage, context) = (self.storage.clone(), self.context);
        let callback: Callback<()> = Box::new(move |result| match result {
            Ok(()) if is_last => self.finish(Ok(())),
            Ok(()) if !(self.go_on)() => {
                self.finish(Err(Error::Undetermined("the client cancelled the request".to_owned())));
            }
            Ok(()) => done(self),
            Err(error) => self.finish(Err(error)),
        });
        if modifies.is_empty() {
            return callback(Ok(()));
        }
        storage.async_write(&context, term, modifies, callback);
    }

    fn finish(self, result: Result<()>) {
        drop(self.held);
        (self.done)(result);
    }
}
