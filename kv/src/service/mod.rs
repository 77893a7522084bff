//! The requests of clients: what they may ask for, and how their answers come about.
//!
//! | file | what it tells |
//! |---|---|
//! | `raw.rs`, `raw_batch.rs` | the raw requests, as pure functions of a reader or to a list of changes |
//! | `txn.rs` | the requests of transactions, which are pure functions as well, in [`crate::txn`] |
//! | `garbage.rs` | how old versions go, and who may still ask for them |
//! | `check.rs` | what a request may say |
//! | `write.rs` | what is asked of a write before it may wait, and which latches it takes |
//! | `pieces.rs`, `delete_range.rs` | how a range is changed, or deleted, in pieces |
//! | `latches.rs` | how a read and a write of one key become one step |
//! | `bounded.rs`, `budget.rs` | how large answers may be, each alone and all together |
//! | `limits.rs` | the memory limits for requests and responses |
//! | `caller.rs` | what becomes of a request whose client goes away |
//! | `message.rs` | where errors have a place in an answer |
//! | this one | how all of that is put together |
//!
//! Nothing here waits: every answer comes by a callback, on whichever thread completes it. What a client can make grow has a
//! limit in bytes ([`ServiceLimits`]), and is refused beyond it before it is kept.

mod bounded;
mod budget;
mod caller;
pub mod check;
mod delete_range;
mod garbage;
mod latches;
mod limits;
mod message;
mod pieces;
pub mod raw;
pub mod raw_batch;
mod txn;
mod write;

pub use bounded::{AnswerLimits, BoundedReader, Kept, Meter};
pub use budget::{Budget, Charge};
pub use caller::Caller;
pub use latches::{CommandId, Full, Held, LatchLimits, Latches, Wanted};
pub use limits::ServiceLimits;
pub use message::{Request, Response, TxnResponse, settle};

use std::sync::Arc;

use proto::kvrpcpb::{
    Context, RawBatchDeleteRequest, RawBatchDeleteResponse, RawBatchGetRequest, RawBatchGetResponse,
    RawBatchPutRequest, RawBatchPutResponse, RawCasRequest, RawCasResponse, RawDeleteRangeRequest,
    RawDeleteRangeResponse, RawDeleteRequest, RawDeleteResponse, RawGetRequest, RawGetResponse,
    RawPutRequest, RawPutResponse, RawScanRequest, RawScanResponse,
};

use crate::storage::{Callback, Modify, Reader, Result, Storage};
use bounded::busy;
use caller::{CallerState, attended, nobody_waits};
use delete_range::deletions;
use garbage::SafePoint;
use pieces::{PieceMax, Pieces};
use write::Admitted;

/// Answers the requests of clients: raw ones, and those of transactions. Shared by all connections of a server; a clone shares the latches.
///
/// An answer is `Ok` if the message has a place for what happened: errors that concern the region are in `region_error`, a
/// request that is wrong gets its `error`. Otherwise it is [`crate::storage::Error::Invalid`] (the network's
/// `InvalidArgument`), [`crate::storage::Error::TooLarge`] (`OutOfRange`), or [`crate::storage::Error::Engine`] (this store is
/// about to stop, and whether a write took effect is unknown).
#[derive(Clone)]
pub struct KvService {
    storage: Arc<dyn Storage>,
    limits: ServiceLimits,
    latches: Latches,
    answers: Budget,
    safe_point: SafePoint,
    caller: Option<Arc<CallerState>>,
}

/// The name of [`KvService`] in the first release.
#[doc(hidden)]
pub type RawService = KvService;

impl KvService {
    /// Requests that read and write `storage`, within the default limits.
    pub fn new(storage: Arc<dyn Storage>) -> KvService {
        KvService::with_limits(storage, ServiceLimits::default())
    }

    /// Requests that read and write `storage`.
    pub fn with_limits(storage: Arc<dyn Storage>, limits: ServiceLimits) -> KvService {
        let latches = Latches::new(limits.writes);
        let answers = Budget::new(limits.answers_bytes_max);
        KvService { storage, limits, latches, answers, safe_point: SafePoint::default(), caller: None }
    }

    /// The same service, with its latches and its memory for answers, which reads and writes the same data by way of `storage`.
    pub fn by_way_of(&self, storage: Arc<dyn Storage>) -> KvService {
        KvService { storage, ..self.clone() }
    }

    /// Returns the storage that this service reads and writes.
    pub fn storage(&self) -> Arc<dyn Storage> {
        self.storage.clone()
    }

    /// Somebody who is about to make one request, by [`KvService::for_caller`].
    pub fn caller(&self) -> Caller {
        Caller::new(self.latches.clone(), &self.answers)
    }

    /// The same service, for the one request of `caller`. Without a caller, a request is never given up, and its answer counts
    /// as gone once its callback has returned.
    pub fn for_caller(&self, caller: &Caller) -> KvService {
        KvService { caller: Some(caller.state()), ..self.clone() }
    }

    /// What answers take at the moment.
    pub fn answers(&self) -> &Budget {
        &self.answers
    }

    /// The latches that its writes take.
    pub fn latches(&self) -> &Latches {
        &self.latches
    }

    /// See [`raw::raw_get`].
    pub fn raw_get(&self, request: RawGetRequest, answer: Callback<RawGetResponse>) {
        self.read(request, Kept::Pairs, raw::raw_get, answer);
    }

    /// See [`raw::raw_scan`].
    pub fn raw_scan(&self, request: RawScanRequest, answer: Callback<RawScanResponse>) {
        let kept = if request.key_only { Kept::Keys } else { Kept::Pairs };
        self.read(request, kept, raw::raw_scan, answer);
    }

    /// See [`raw_batch::raw_batch_get`].
    pub fn raw_batch_get(&self, request: RawBatchGetRequest, answer: Callback<RawBatchGetResponse>) {
        match self.limits.answer.check_keys(request.keys.len()) {
            Ok(()) => self.read(request, Kept::Pairs, raw_batch::raw_batch_get, answer),
            Err(error) => answer(Err(error)),
        }
    }

    /// See [`raw::raw_put`].
    pub fn raw_put(&self, request: RawPutRequest, answer: Callback<RawPutResponse>) {
        self.write(&request, raw::raw_put, answer);
    }

    /// See [`raw::raw_delete`].
    pub fn raw_delete(&self, request: RawDeleteRequest, answer: Callback<RawDeleteResponse>) {
        self.write(&request, raw::raw_delete, answer);
    }

    /// See [`raw_batch::raw_batch_put`].
    pub fn raw_batch_put(&self, request: RawBatchPutRequest, answer: Callback<RawBatchPutResponse>) {
        self.write(&request, raw_batch::raw_batch_put, answer);
    }

    /// See [`raw_batch::raw_batch_delete`].
    pub fn raw_batch_delete(&self, request: RawBatchDeleteRequest, answer: Callback<RawBatchDeleteResponse>) {
        self.write(&request, raw_batch::raw_batch_delete, answer);
    }

    /// See [`raw_batch::raw_delete_range`]. A long range is deleted in pieces: each key in one step, the range not, and if the
    /// answer is an error, a region error too, a part of it may be gone.
    pub fn raw_delete_range(&self, request: RawDeleteRangeRequest, answer: Callback<RawDeleteRangeResponse>) {
        let context = request.context();
        let admitted = raw_batch::raw_delete_range(&request)
            .and_then(|modifies| write::admit(&*self.storage, &self.limits, &context, modifies));
        let admitted = match admitted {
            Ok(Some(admitted)) => admitted,
            Ok(None) => return answer(Ok(RawDeleteRangeResponse::default())),
            Err(error) => return answer(settle(Err(error))),
        };
        let (storage, caller) = (self.storage.clone(), self.caller.clone());
        let max = PieceMax::within(self.limits.write_bytes_max);
        self.queue(admitted, answer, move |modifies, held, answer| {
            let Some(Modify::DeleteRange { cf, start, end }) = modifies.into_iter().next() else {
                unreachable!("it asks for one range, and admission keeps what is asked for");
            };
            let find = deletions(cf, start, end, max);
            let (held, done, go_on) = (Some(held), when_done(answer), still_waits(caller));
            Pieces { storage, context, find, held, done, go_on }.run();
        });
    }

    /// See [`raw_batch::raw_compare_and_swap`]. One step for everybody who looks: the latch keeps the other writers of this
    /// store away, from before the read until the write is answered, and the write counts only in the Raft term of the read, in
    /// which no other store can write.
    pub fn raw_compare_and_swap(&self, request: RawCasRequest, answer: Callback<RawCasResponse>) {
        let admitted = match write::admit_swap(&*self.storage, &self.limits, &request) {
            Ok(admitted) => admitted,
            Err(error) => return answer(settle(Err(error))),
        };
        let (storage, meter) = (self.storage.clone(), self.meter(Kept::Pairs));
        self.queue(admitted, answer, move |_, held, answer| {
            let context = request.context();
            let decide = move |reader: Box<dyn Reader>| {
                raw_batch::raw_compare_and_swap(&BoundedReader::new(reader, meter), &request)
            };
            read_then_write(storage, context, held, decide, answer);
        });
    }

    fn read<Q: Request, A: Response>(
        &self,
        request: Q,
        kept: Kept,
        handler: fn(&dyn Reader, &Q) -> Result<A>,
        answer: Callback<A>,
    ) {
        let meter = self.meter(kept);
        self.look(&request.context(), answer, move |reader| {
            let reader = BoundedReader::new(reader, meter);
            let answered = handler(&reader, &request)?;
            reader.verdict()?;
            Ok(answered)
        });
    }

    /// Answers with what `find` finds, if somebody still waits for it then.
    fn look<A: Response>(
        &self,
        context: &Context,
        answer: Callback<A>,
        find: impl FnOnce(Box<dyn Reader>) -> Result<A> + Send + 'static,
    ) {
        let caller = self.caller.clone();
        let callback = move |reader: Result<Box<dyn Reader>>| {
            if caller.as_ref().is_some_and(|caller| caller.is_gone()) {
                return answer(Err(nobody_waits()));
            }
            answer(settle(reader.map(|reader| attended(reader, caller)).and_then(find)));
        };
        self.storage.async_snapshot(context, Box::new(callback));
    }

    fn write<Q: Request, A: Response>(
        &self,
        request: &Q,
        handler: fn(&Q) -> Result<Vec<Modify>>,
        answer: Callback<A>,
    ) {
        let context = request.context();
        let admitted = handler(request)
            .and_then(|modifies| write::admit(&*self.storage, &self.limits, &context, modifies));
        let admitted = match admitted {
            Ok(Some(admitted)) => admitted,
            Ok(None) => return answer(Ok(A::default())),
            Err(error) => return answer(settle(Err(error))),
        };
        let storage = self.storage.clone();
        self.queue(admitted, answer, move |modifies, held, answer| {
            let done = when_done(answer);
            let callback = move |result: Result<()>| {
                drop(held);
                done(result);
            };
            storage.async_write(&context, 0, modifies, Box::new(callback));
        });
    }

    /// Has a write run when it has its latches; answers it if there is no room for it to wait.
    fn queue<A: Response>(
        &self,
        admitted: Admitted,
        answer: Callback<A>,
        run: impl FnOnce(Vec<Modify>, Held, Callback<A>) + Send + 'static,
    ) {
        let Admitted { wanted, bytes, modifies } = admitted;
        let queued = self.latches.acquire(wanted, bytes, move |held| match held {
            Ok(held) => run(modifies, held, answer),
            Err(Full) => {
                answer(settle(Err(busy("the writes that wait for their turn are too many, or too long"))))
            }
        });
        if let (Some(id), Some(caller)) = (queued, &self.caller) {
            caller.is_queued(id);
        }
    }

    /// Counts what the answer to a request takes.
    fn meter(&self, kept: Kept) -> Meter {
        let charge = self
            .caller
            .as_ref()
            .map_or_else(|| Arc::new(self.answers.open()), |caller| caller.answer_charge());
        Meter::new(self.limits.answer, kept, charge)
    }
}

/// Answers that something is done, or why not.
fn when_done<A: Response>(answer: Callback<A>) -> Callback<()> {
    Box::new(move |result| answer(settle(result.map(|()| A::default()))))
}

/// Whether somebody still waits for an answer.
fn still_waits(caller: Option<Arc<CallerState>>) -> Box<dyn Fn() -> bool + Send> {
    Box::new(move || !caller.as_ref().is_some_and(|caller| caller.is_gone()))
}

/// Reads, decides, and writes what that demands, all under the latches, and in one Raft term: so nobody comes between.
fn read_then_write<A: Response>(
    storage: Arc<dyn Storage>,
    context: Context,
    held: Held,
    decide: impl FnOnce(Box<dyn Reader>) -> Result<(A, Vec<Modify>)> + Send + 'static,
    answer: Callback<A>,
) {
    let writer = storage.clone();
    let callback = move |reader: Result<Box<dyn Reader>>| {
        let decided = reader.and_then(|reader| Ok((reader.term(), decide(reader)?)));
        let (term, response, modifies) = match decided {
            Ok((term, (response, modifies))) => (term, response, modifies),
            Err(error) => return answer(settle(Err(error))),
        };
        if modifies.is_empty() {
            drop(held);
            return answer(Ok(response));
        }
        let callback = move |result: Result<()>| {
            drop(held);
            answer(settle(result.map(|()| response)));
        };
        writer.async_write(&context, term, modifies, Box::new(callback));
    };
    storage.async_snapshot(&context, Box::new(callback));
}

#[cfg(test)]
mod tests;
