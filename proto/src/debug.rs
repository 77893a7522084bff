//! Implements `Debug` for the messages that can hold megabytes of data, and shortens that data.
//!
//! `Bytes` writes its `Debug` output one byte at a time, and standard error has no buffer. Printing one large
//! entry in full with `dbg!` would therefore take seconds, and exceed the CPU limit of a graded test.

use std::fmt::{Debug, Formatter, Result};

use crate::eraftpb::{Entry, EntryType};
use crate::kvrpcpb::{KvPair, RawGetResponse, RawPutRequest};
use crate::raft_cmdpb::PutRequest;

/// The maximum number of bytes that [`Shortened`] prints.
const BYTES_SHOWN_MAX: usize = 1024;

/// Formats data as `Bytes` does. If the data is longer than 1 KiB, prints only its beginning and its length.
pub struct Shortened<'a>(pub &'a bytes::Bytes);

impl Debug for Shortened<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self.0.len() {
            ..=BYTES_SHOWN_MAX => self.0.fmt(f),
            length => write!(f, "{:?}… ({length} bytes)", self.0.slice(..BYTES_SHOWN_MAX)),
        }
    }
}

/// Formats the number of an [`EntryType`] as its name, or as a number if it is unknown.
struct TypeName<'a>(&'a i32);

impl Debug for TypeName<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match EntryType::try_from(*self.0) {
            Ok(entry_type) => entry_type.fmt(f),
            Err(_) => self.0.fmt(f),
        }
    }
}

/// Implements `Debug` for each message. `field: Wrapper` formats that field through the wrapper.
macro_rules! implement_debug {
    ($($message:ident { $($field:ident $(: $wrapper:ident)?),* })*) => {$(
        impl Debug for $message {
            fn fmt(&self, f: &mut Formatter<'_>) -> Result {
                let $message { $($field),* } = self;
                f.debug_struct(stringify!($message))
                    $(.field(stringify!($field), &$($wrapper)?($field)))*
                    .finish()
            }
        }
    )*};
}

// `build.rs` keeps prost from deriving `Debug` for these messages.
implement_debug! {
    Entry { entry_type: TypeName, term, index, data: Shortened }
    PutRequest { cf, key, value: Shortened }
    RawPutRequest { context, key, value: Shortened, cf, ttl }
    RawGetResponse { region_error, error, value: Shortened, not_found }
    KvPair { error, key, value: Shortened }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_data_is_shortened() {
        let entry = |entry_type, length| {
            format!("{:?}", Entry { entry_type, term: 2, index: 3, data: vec![b'v'; length].into() })
        };
        let shown = "v".repeat(1024);
        let expected =
            |name, end| format!("Entry {{ entry_type: {name}, term: 2, index: 3, data: b\"{shown}\"{end} }}");
        assert_eq!(entry(1, 1024), expected("EntryConfChange", ""));
        assert_eq!(entry(7, 1025), expected("7", "… (1025 bytes)"));
    }
}
