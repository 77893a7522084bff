//! Intercepts the frames of an HTTP request or response body.

use bytes::Bytes;
use http_body::Frame;
use http_body_util::{BodyStream, StreamBody};
use tokio_stream::StreamExt;
use tonic::Status;
use tonic::body::Body;

/// Returns a body that passes each frame of `body` through `pass`. An error from `pass` ends the body.
pub fn map_frames(
    body: Body,
    mut pass: impl FnMut(Frame<Bytes>) -> Result<Frame<Bytes>, Status> + Send + 'static,
) -> Body {
    let frames = BodyStream::new(body).map(move |frame| frame.and_then(&mut pass));
    Body::new(StreamBody::new(frames))
}
