//! Limits the memory of requests that are still being received.
//!
//! A client could start any number of large requests and finish none. The bytes received so far are therefore
//! counted across all requests, and a request that exceeds the limit is rejected.

use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::Frame;
use kv::service::MemoryBudget;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;

use super::frames::map_frames;
use super::gate::{is_command_stream, is_stream};

const BUDGET_EXHAUSTED: &str =
    "the requests that the store is receiving exceed its memory limit (requests_bytes_max): retry later";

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
