//! A gRPC codec that sends raw bytes, as a broken or hostile client might.

use bytes::{Buf, BufMut, Bytes};
use tokio_stream::{Stream, StreamExt};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Request, Status};

/// Wraps `stream` with the metadata that a store of the cluster `cluster_id` must send.
pub fn stream_of<S>(cluster_id: u64, stream: S) -> Request<S> {
    let mut request = Request::new(stream);
    request.metadata_mut().insert("tinykv-cluster-id", cluster_id.into());
    request
}

/// Sends `bytes` as one message to the streaming method `path`, with this cluster's id. Returns the final
/// status.
pub async fn send_bytes(channel: Channel, path: &'static str, bytes: Bytes, cluster_id: u64) -> Status {
    rejection(channel, path, stream_of(cluster_id, tokio_stream::once(bytes))).await
}

/// Calls the method `path`, and never sends a message. Returns the final status.
pub async fn stall(channel: Channel, path: &'static str) -> Status {
    rejection(channel, path, Request::new(tokio_stream::pending())).await
}

/// Sends `bytes` as a message to the method `path`, and never closes the request. Returns the final status.
pub async fn send_without_closing(channel: Channel, path: &'static str, bytes: Bytes) -> Status {
    rejection(channel, path, Request::new(tokio_stream::once(bytes).chain(tokio_stream::pending()))).await
}

async fn rejection(
    channel: Channel,
    path: &str,
    request: Request<impl Stream<Item = Bytes> + Send + 'static>,
) -> Status {
    let mut client = tonic::client::Grpc::new(channel).max_encoding_message_size(usize::MAX);
    client.ready().await.unwrap();
    client.client_streaming(request, path.parse().unwrap(), RawCodec).await.unwrap_err()
}

/// Sends `bytes` as the only message of a call of `path`, and returns the first message of the response.
pub async fn call(channel: Channel, path: &str, bytes: Vec<u8>) -> Result<Bytes, Status> {
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.unwrap();
    let request = Request::new(Bytes::from(bytes));
    let mut response = client.server_streaming(request, path.parse().unwrap(), RawCodec).await?.into_inner();
    Ok(response.message().await?.expect("the response has a message"))
}

#[derive(Clone, Copy, Default)]
struct RawCodec;

impl Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = RawCodec;
    type Decoder = RawCodec;

    fn encoder(&mut self) -> RawCodec {
        RawCodec
    }

    fn decoder(&mut self) -> RawCodec {
        RawCodec
    }
}

impl Encoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
