//! The protobuf codec with which a store encodes its gRPC responses. It allocates each response's buffer
//! once, at its final size.
//!
//! With tonic's own codec, the buffer doubles as it fills. A large response then needs several times its
//! size, which the store's memory budget does not count.

use std::marker::PhantomData;

use prost::Message;
use tonic::Status;
use tonic::codec::{Codec, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

/// Encodes messages of the type `T`, and decodes those of the type `U`.
#[derive(Default)]
pub(crate) struct ExactCodec<T, U>(PhantomData<(T, U)>);

impl<T: Message + 'static, U: Message + Default + 'static> Codec for ExactCodec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = ExactCodec<T, U>;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> ExactCodec<T, U> {
        ExactCodec(PhantomData)
    }

    fn decoder(&mut self) -> ProstDecoder<U> {
        ProstDecoder::default()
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
