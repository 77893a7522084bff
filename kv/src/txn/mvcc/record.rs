//! Code that locks and write records have in common: their kind, such as put or delete, and their binary
//! encoding.

use bytes::{Buf, Bytes};
use prost::encoding::{decode_varint, encode_varint};
use proto::kvrpcpb::Op;

use crate::storage::{Error, Result};

/// Maximum length in bytes of a value that is inlined in its lock or write record. Reading an inlined value
/// takes one lookup instead of two.
pub const SHORT_VALUE_BYTES_MAX: usize = 255;

/// The tag byte that precedes an inlined value.
const SHORT_VALUE: u8 = b'v';

/// The operation that a transaction performs on a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Sets the key's value.
    Put,
    /// Deletes the key.
    Delete,
    /// Leaves the value unchanged, and only prevents concurrent transactions from writing the key.
    Lock,
    /// Records that the transaction was rolled back and can never write the key. Occurs only in write
    /// records, which are then stored at the *start* timestamp.
    Rollback,
}

impl Kind {
    fn byte(self) -> u8 {
        match self {
            Kind::Put => b'P',
            Kind::Delete => b'D',
            Kind::Lock => b'L',
            Kind::Rollback => b'R',
        }
    }

    /// Returns the protobuf `Op` that corresponds to this kind.
    pub fn op(self) -> Op {
        match self {
            Kind::Put => Op::Put,
            Kind::Delete => Op::Del,
            Kind::Lock => Op::Lock,
            Kind::Rollback => Op::Rollback,
        }
    }
}

/// A serializer that builds a lock or write record field by field.
pub(super) struct Encoder(Vec<u8>);

impl Encoder {
    pub fn new(kind: Kind) -> Encoder {
        Encoder(vec![kind.byte()])
    }

    pub fn number(mut self, number: u64) -> Encoder {
        encode_varint(number, &mut self.0);
        self
    }

    pub fn text(self, text: &[u8]) -> Encoder {
        let mut encoder = self.number(text.len() as u64);
        encoder.0.extend_from_slice(text);
        encoder
    }

    pub fn finish(mut self, short_value: Option<&Bytes>) -> Bytes {
        if let Some(value) = short_value {
            let length = u8::try_from(value.len());
            self.0.extend([
                SHORT_VALUE,
                length
                    .expect("`prewrite_key` must store a value over 255 bytes in the column family default"),
            ]);
            self.0.extend_from_slice(value);
        }
        self.0.into()
    }
}

/// A parser that reads the fields of a record in the order in which [`Encoder`] wrote them.
pub(super) struct Decoder(Bytes);

impl Decoder {
    pub fn new(mut bytes: Bytes) -> Result<(Kind, Decoder)> {
        let kinds = [Kind::Put, Kind::Delete, Kind::Lock, Kind::Rollback];
        let byte = bytes.try_get_u8().map_err(|_| corrupt())?;
        let kind = kinds.into_iter().find(|kind| kind.byte() == byte).ok_or_else(corrupt)?;
        Ok((kind, Decoder(bytes)))
    }

    pub fn number(&mut self) -> Result<u64> {
        decode_varint(&mut self.0).map_err(|_| corrupt())
    }

    pub fn text(&mut self) -> Result<Bytes> {
        let length = self.number()?;
        self.take(length)
    }

    fn take(&mut self, length: u64) -> Result<Bytes> {
        if length > self.0.len() as u64 {
            return Err(corrupt());
        }
        Ok(self.0.split_to(length as usize))
    }

    pub fn finish(mut self) -> Result<Option<Bytes>> {
        let short_value = match self.0.try_get_u8() {
            Ok(SHORT_VALUE) => {
                let length = self.0.try_get_u8().map_err(|_| corrupt())?;
                Some(self.take(length.into())?)
            }
            Ok(_) => return Err(corrupt()),
            Err(_) => None,
        };
        if self.0.is_empty() { Ok(short_value) } else { Err(corrupt()) }
    }
}

/// Returns the error for a record that cannot be parsed. The likely cause is a raw request that wrote to the
/// same column family.
fn corrupt() -> Error {
    Error::Invalid(
        "the key's record was not written by a transaction: raw requests and transactions cannot share a column family"
            .to_owned(),
    )
}
