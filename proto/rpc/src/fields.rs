//! Checks requests for fields that TiKV's protocol (kvproto) defines, but that TinyKV's `.proto` files leave
//! out.
//!
//! A protobuf decoder skips the fields that it does not know. Without this check, a client that sets a TTL in
//! such a field would be told that its write has succeeded, but the key would never expire. A store therefore
//! decodes each request as a [`Decoded`] message, which also examines the encoded fields. [`REQUESTS`] says
//! for each field whether it is supported, ignored or rejected.

mod counts;
mod table;

pub use table::{CONTEXT, Fields, Listed, REQUESTS, Treatment};

use std::collections::BTreeMap;

use prost::bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint};
use prost::{DecodeError, Message};
use proto::tikvpb::BatchCommandsRequest;

use crate::items::{Counted, decoded_bytes};

/// A protobuf request whose encoded bytes can be checked for fields that the client has set but TinyKV does
/// not support. [`REQUESTS`] lists which fields are supported.
pub trait Request: Message + Default {
    /// Checks the protobuf bytes `encoded` for unsupported fields. For each request that must be rejected
    /// because of one, returns the request's index and the reason. The index is 0 unless the message is a
    /// batch of several requests.
    fn rejections(encoded: &[u8]) -> Vec<(usize, String)>;

    /// Returns the index and the lock hints of each request in `encoded` that has any.
    fn lock_hints(_encoded: &[u8]) -> Vec<(usize, LockHints)> {
        Vec::new()
    }
}

/// The fields of a request's `Context` in which a client lists transactions whose locks need not block its
/// read. Transactions are named by their start timestamps.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct LockHints {
    /// The transactions whose writes the read must not see.
    #[prost(uint64, repeated, tag = "13")]
    pub resolved_locks: Vec<u64>,
    /// The transactions whose writes the read must see.
    #[prost(uint64, repeated, tag = "22")]
    pub committed_locks: Vec<u64>,
}

/// The effect of those fields of one request that TinyKV's `.proto` files leave out.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct ExtraFields {
    /// The error message, if the request sets an unsupported field.
    pub rejection: Option<String>,
    /// The request's lock hints, if it has any.
    pub lock_hints: Option<LockHints>,
}

/// A decoded request or batch of requests, with the fields that TinyKV's `.proto` files leave out.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Decoded<T> {
    /// The request, or the batch.
    pub message: T,
    /// The extra fields of each request that has any, by its index. The index is 0 unless `message` is a
    /// batch.
    pub extra_fields: BTreeMap<usize, ExtraFields>,
    /// An upper bound on the memory of `message`, in bytes.
    pub bytes: u64,
}

impl<T: Request + Counted> Message for Decoded<T> {
    fn merge(&mut self, mut buf: impl Buf) -> Result<(), DecodeError> {
        let encoded = buf.copy_to_bytes(buf.remaining());
        self.message.merge(encoded.clone())?;
        for (index, reason) in T::rejections(&encoded) {
            self.extra_fields.entry(index).or_default().rejection = Some(reason);
        }
        for (index, hints) in T::lock_hints(&encoded) {
            self.extra_fields.entry(index).or_default().lock_hints = Some(hints);
        }
        self.bytes = decoded_bytes::<T>(&encoded);
        Ok(())
    }

    fn merge_field(
        &mut self,
        number: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.message.merge_field(number, wire_type, buf, context)
    }

    fn encode_raw(&self, buf: &mut impl BufMut) {
        self.message.encode_raw(buf);
    }

    fn encoded_len(&self) -> usize {
        self.message.encoded_len()
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

impl<T: Listed + Message + Default> Request for T {
    fn rejections(encoded: &[u8]) -> Vec<(usize, String)> {
        T::FIELDS.rejection(encoded).map(|reason| (0, reason)).into_iter().collect()
    }

    fn lock_hints(encoded: &[u8]) -> Vec<(usize, LockHints)> {
        lock_hints(encoded).map(|hints| (0, hints)).into_iter().collect()
    }
}

impl Request for BatchCommandsRequest {
    fn rejections(encoded: &[u8]) -> Vec<(usize, String)> {
        let rejection = |(index, command, request)| {
            let fields = REQUESTS.iter().find(|fields| fields.command == command)?;
            Some((index, fields.rejection(request)?))
        };
        each_command(encoded).filter_map(rejection).collect()
    }

    fn lock_hints(encoded: &[u8]) -> Vec<(usize, LockHints)> {
        each_command(encoded).filter_map(|(index, _, request)| Some((index, lock_hints(request)?))).collect()
    }
}

/// Returns the lock hints in the context of the encoded `request`, if there are any. A malformed hint counts
/// as none, which is safe because the store then reports the lock.
fn lock_hints(request: &[u8]) -> Option<LockHints> {
    let (_, context) = each_field(request).find(|(number, _)| *number == 1)?;
    LockHints::decode(context).ok().filter(|hints| *hints != LockHints::default())
}

/// Returns the index, the field number and the encoding of each request in a `BatchCommands` message.
fn each_command(batch: &[u8]) -> impl Iterator<Item = (usize, u32, &[u8])> {
    let requests = each_field(batch).filter(|(number, _)| *number == 1).enumerate();
    requests.filter_map(|(index, (_, request))| {
        let (command, request) = each_field(request).last()?;
        Some((index, command, request))
    })
}

impl Fields {
    /// Returns an error message if the protobuf bytes `encoded` set a field that a store must reject, and
    /// otherwise `None`.
    pub fn rejection(&self, encoded: &[u8]) -> Option<String> {
        let message = self.message;
        // A list of zeros, such as one TTL for each key, counts as zero.
        let mut set_fields = each_field(encoded).filter(|(_, value)| value.iter().any(|byte| *byte != 0));
        set_fields.find_map(|(number, value)| match self.fields.iter().find(|field| field.0 == number) {
            Some((_, "context", _)) => CONTEXT.rejection(value),
            Some((_, _, Treatment::RejectedAboveOne(_))) if value == [1] => None,
            Some((_, name, Treatment::Rejected(reason) | Treatment::RejectedAboveOne(reason))) => {
                Some(format!("cannot serve {message}.{name}: {reason}"))
            }
            // New fields of raw requests have changed their meaning, for example from a write to a deletion.
            // Current clients always set new fields of the other messages, as hints.
            None if message.starts_with("Raw") => {
                Some(format!("cannot serve field {number} of {message}: it is newer than this store"))
            }
            _ => None,
        })
    }
}

/// Returns the number and the encoded value of each field of a message, up to the first malformed one.
fn each_field(mut encoded: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        if encoded.is_empty() {
            return None;
        }
        let (number, wire_type) = decode_key(&mut encoded).ok()?;
        let length = match wire_type {
            WireType::Varint => encoded.iter().position(|byte| byte & 0x80 == 0)? + 1,
            WireType::LengthDelimited => usize::try_from(decode_varint(&mut encoded).ok()?).ok()?,
            WireType::ThirtyTwoBit => 4,
            WireType::SixtyFourBit => 8,
            WireType::StartGroup | WireType::EndGroup => 0,
        };
        Some((number, encoded.split_off(..length)?))
    })
}
