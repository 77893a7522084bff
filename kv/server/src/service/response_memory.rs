//! Counts the memory of a response until it is actually freed.
//!
//! If a client reads slowly, its encoded response stays in the connection's send queue. The response's charge
//! against the memory budget is therefore attached to its bytes, and is released when the last of them is
//! dropped. This layer also sends the bodies that [`super::chunks`] encodes.

use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use kv::service::Reservation;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::NamedService;

use super::chunks::{AcceptsChunks, ChunkedBody};
use super::frames::map_frames;

/// Middleware that keeps a response counted against the store's memory budget until its body has been sent.
#[derive(Clone)]
pub struct ResponseMemoryLayer<S>(pub S);

impl<S: NamedService> NamedService for ResponseMemoryLayer<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B> Service<http::Request<B>> for ResponseMemoryLayer<S>
where
    S: Service<http::Request<B>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<B>) -> Self::Future {
        request.extensions_mut().insert(AcceptsChunks);
        let response_future = self.0.call(request);
        Box::pin(async move {
            let mut response = response_future.await?;
            if let Some(chunked) = response.extensions_mut().remove::<ChunkedBody>() {
                *response.body_mut() = chunked.take();
            }
            let reservation = response.extensions_mut().remove::<Arc<Reservation>>();
            let Some(reservation) = reservation else { return Ok(response) };
            let attach_reservation = move |bytes| with_reservations(bytes, reservation.clone());
            Ok(response.map(|body| map_frames(body, move |frame| Ok(frame.map_data(&attach_reservation)))))
        })
    }
}

/// Attaches the memory reservations `reservations` to `bytes`, so that they are released only when the
/// returned bytes are dropped.
pub(super) fn with_reservations(bytes: Bytes, reservations: impl Send + 'static) -> Bytes {
    Bytes::from_owner(ReservedBytes { bytes, _reservations: reservations })
}

/// A chunk of a response body. While it exists, the response stays counted against the store's memory budget.
struct ReservedBytes<C> {
    bytes: Bytes,
    _reservations: C,
}

impl<C> AsRef<[u8]> for ReservedBytes<C> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
// Everything here is test code.
#[allow(clippy::unwrap_used)]
mod tests {
    use std::future::{Ready, ready};

    use http_body::Frame;
    use http_body_util::{BodyExt, StreamBody};
    use kv::service::MemoryBudget;
    use tonic::Status;

    use super::*;

    /// A fake HTTP service for these tests. For each response, it reserves memory in the `MemoryBudget` and
    /// attaches the reservation. The response's body consists of two data frames.
    struct ReservingService(MemoryBudget);

    impl Service<http::Request<()>> for ReservingService {
        type Response = http::Response<Body>;
        type Error = !;
        type Future = Ready<Result<Self::Response, !>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, _: http::Request<()>) -> Self::Future {
            let reservation = self.0.new_reservation();
            assert!(reservation.grow(9));
            let frames = ["one", "two"].map(|text| Ok::<_, Status>(Frame::data(Bytes::from(text))));
            let body = Body::new(StreamBody::new(tokio_stream::iter(frames)));
            let mut response = http::Response::new(body);
            response.extensions_mut().insert(Arc::new(reservation));
            ready(Ok(response))
        }
    }

    #[tokio::test]
    async fn response_memory_is_reserved_until_the_last_frame_is_dropped() {
        let budget = MemoryBudget::new(100);
        let mut service = ResponseMemoryLayer(ReservingService(budget.clone()));
        let (parts, mut body) = service.call(http::Request::new(())).await.unwrap().into_parts();
        // Drop the response's head, as the HTTP library does after writing it.
        drop(parts);
        let mut frames = Vec::new();
        while let Some(frame) = body.frame().await {
            frames.push(frame.unwrap().into_data().unwrap());
        }
        assert_eq!(frames, ["one", "two"]);
        drop(body);
        assert_eq!(budget.used(), 9, "the frames count against the budget until they are sent");
        frames.pop();
        assert_eq!(budget.used(), 9);
        frames.clear();
        assert_eq!(budget.used(), 0);
    }
}
