//! The protobuf codec of a store, which keeps the memory of requests and responses within their budgets.
//!
//! It rejects a request with [too many items](crate::items) before it decodes it. It allocates each response's buffer
//! once, at its final size: with tonic's own codec, the buffer doubles as it fills.

use std::marker::PhantomData;

use prost::Message;
use prost::bytes::Buf;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use crate::items::{Counted, ITEMS_MAX};

/// Encodes messages of the type `T`, and decodes those of the type `U`.
#[derive(Default)]
pub(crate) struct ExactCodec<T, U>(PhantomData<(T, U)>);

impl<T: Message + 'static, U: Message + Counted + Default + 'static> Codec for ExactCodec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = ExactCodec<T, U>;
    type Decoder = ExactCodec<T, U>;

    fn encoder(&mut self) -> ExactCodec<T, U> {
        ExactCodec(PhantomData)
    }

    fn decoder(&mut self) -> ExactCodec<T, U> {
        ExactCodec(PhantomData)
    }
}

impl<T, U: Message + Counted + Default> Decoder for ExactCodec<T, U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        let encoded = buffer.copy_to_bytes(buffer.remaining());
        match U::count_items(&encoded) {
            0..=ITEMS_MAX => {
                U::decode(encoded).map(Some).map_err(|error| Status::internal(error.to_string()))
            }
            count => Err(Status::out_of_range(format!(
                "the request has {count} keys or other items, and the limit is {ITEMS_MAX}: send several requests"
            ))),
        }
    }
}

impl<T: Message, U> Encoder for ExactCodec<T, U> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.encoded_len());
        message.encode_raw(buffer);
        Ok(())
    }
}
