//! Limits the memory of requests that are being received, and of large ones until they are served.
//!
//! A client could start any number of large requests and finish none. The bytes received so far are therefore
//! counted across all requests, and a request that exceeds the limit is rejected. Decompressing and decoding can
//! multiply a request's size, so a large result counts too.

use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::Frame;
use kv::service::{MemoryBudget, Reservation};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;

use super::frames::map_frames;
use super::gate::{is_command_stream, is_stream};

const BUDGET_EXHAUSTED: &str =
    "the store's open requests exceed its memory limit (requests_bytes_max): retry later";
/// The size from which a decoded request counts against the budget, in bytes.
const LARGE_REQUEST_BYTES: u64 = 256 << 10;

/// Reserves the memory of a decoded request of `bytes` in `budget`, which [`RequestMemoryLayer`] has attached to it.
pub(super) fn reserve_decoded(
    budget: Option<&MemoryBudget>,
    bytes: u64,
) -> Result<Option<Reservation>, Status> {
    let Some(budget) = budget.filter(|_| bytes >= LARGE_REQUEST_BYTES) else { return Ok(None) };
    let reservation = budget.new_reservation();
    // Every request must fit into an idle store.
    match reservation.grow(bytes.min(budget.bytes_max() / 2)) {
        true => Ok(Some(reservation)),
        false => Err(Status::resource_exhausted(BUDGET_EXHAUSTED)),
    }
}

/// Middleware that counts a request's bytes against a budget until the request has been read. Streams from
/// other stores are exempt, because each holds only one message at a time.
#[derive(Clone)]
pub struct RequestMemoryLayer<S> {
    inner: S,
    budget: MemoryBudget,
}

impl<S> RequestMemoryLayer<S> {
    /// Wraps `inner`, allowing at most `bytes_max` bytes of partly received requests.
    pub fn new(inner: S, bytes_max: u64) -> RequestMemoryLayer<S> {
        RequestMemoryLayer { inner, budget: MemoryBudget::new(bytes_max) }
    }
}

impl<S: NamedService> NamedService for RequestMemoryLayer<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Service<http::Request<Body>>> Service<http::Request<Body>> for RequestMemoryLayer<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> S::Future {
        if is_stream(&request) {
            return self.inner.call(request);
        }
        // The reader drops the body after reading it, which releases the charge.
        let reservation = Arc::new(self.budget.new_reservation());
        request.extensions_mut().insert(self.budget.clone());
        if is_command_stream(&request) {
            // The stream's handler clears the charge after each message that it has read.
            request.extensions_mut().insert(reservation.clone());
        }
        let count_frame = move |frame: Frame<Bytes>| {
            let bytes = frame.data_ref().map_or(0, Bytes::len);
            if reservation.grow(bytes as u64) {
                Ok(frame)
            } else {
                Err(Status::resource_exhausted(BUDGET_EXHAUSTED))
            }
        };
        self.inner.call(request.map(|body| map_frames(body, count_frame)))
    }
}
