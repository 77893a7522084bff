//! Requests and responses without their types, so that the code which sends them is compiled once instead of
//! once per kind of request.

use bytes::{Buf, BufMut, Bytes};
use kv::client::{Call, Failure};
use prost::Message;
use proto::tikvpb::{batch_commands_request, batch_commands_response};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// Maximum size in bytes of a request on the shared stream. A larger one is sent as a unary RPC, so that it
/// does not delay others.
const BATCHED_BYTES_MAX: usize = 16 << 10;
/// Maximum size in bytes of a request that fits into one packet.
const SMALL_BYTES_MAX: usize = 1 << 10;

/// A request to a store.
pub(super) struct Request {
    pub(super) body: Body,
    /// Whether the request may occupy a slow link for long.
    pub(super) is_large: bool,
}

/// The contents of a request, in the form in which it is sent.
pub(super) enum Body {
    /// A command for the `BatchCommands` stream.
    Batched(batch_commands_request::request::Cmd),
    /// The path of a gRPC method, and its encoded argument.
    Unary(&'static str, Bytes),
}

/// The response to a [`Body`] of the same variant.
#[expect(clippy::large_enum_variant, reason = "a box would cost most requests an allocation")]
pub(super) enum Response {
    Batched(Option<batch_commands_response::response::Cmd>),
    Unary(Bytes),
}

impl Request {
    pub(super) fn new<C: Call>(call: C) -> Request {
        let bytes = call.encoded_len();
        let command = if bytes > BATCHED_BYTES_MAX { Err(call) } else { call.into_command() };
        let body =
            command.map_or_else(|call| Body::Unary(C::PATH, call.encode_to_vec().into()), Body::Batched);
        Request { body, is_large: bytes > SMALL_BYTES_MAX }
    }
}

impl Response {
    /// Converts this to the response to a request of the type `C`.
    pub(super) fn decode<C: Call>(self) -> Result<C::Answer, Failure> {
        let response = match self {
            Response::Batched(command) => command.and_then(C::from_command),
            Response::Unary(bytes) => C::Answer::decode(bytes).ok(),
        };
        response.ok_or_else(|| Failure::Unknown("the response does not match the request's type".to_owned()))
    }
}

/// The gRPC codec for messages that are already encoded.
pub(super) struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = BytesCodec;
    type Decoder = BytesCodec;

    fn encoder(&mut self) -> BytesCodec {
        BytesCodec
    }

    fn decoder(&mut self) -> BytesCodec {
        BytesCodec
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
