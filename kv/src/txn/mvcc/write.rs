//! Write records, which record that a transaction committed a key or was rolled back.

use bytes::Bytes;

use super::record::{Decoder, Encoder, Kind};
use crate::storage::Result;

/// The outcome of a transaction on one key, stored in the `write` column family. A commit is stored at the
/// commit timestamp, and a rollback at the start timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The operation that the transaction committed, or `Rollback`.
    pub kind: Kind,
    /// Start timestamp of the transaction. A value that is not inlined is stored at this timestamp in the
    /// `default` column family.
    pub start_ts: u64,
    /// The value of a put, if it is short enough to inline.
    pub short_value: Option<Bytes>,
}

impl Write {
    /// Returns the rollback record for the transaction that started at `start_ts`.
    pub fn rollback(start_ts: u64) -> Write {
        Write { kind: Kind::Rollback, start_ts, short_value: None }
    }

    /// Serializes the record for the `write` column family.
    pub fn encode(&self) -> Bytes {
        Encoder::new(self.kind).number(self.start_ts).finish(self.short_value.as_ref())
    }

    /// Parses a record that [`Write::encode`] serialized.
    ///
    /// # Errors
    /// [`crate::storage::Error::Invalid`] if `bytes` is not a valid write record.
    pub fn decode(bytes: Bytes) -> Result<Write> {
        let (kind, mut rest) = Decoder::new(bytes)?;
        let start_ts = rest.number()?;
        Ok(Write { kind, start_ts, short_value: rest.finish()? })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{Lock, SHORT_VALUE_BYTES_MAX};
    use super::*;

    fn kinds() -> impl Strategy<Value = Kind> {
        prop_oneof![Just(Kind::Put), Just(Kind::Delete), Just(Kind::Lock), Just(Kind::Rollback)]
    }

    fn values() -> impl Strategy<Value = Option<Bytes>> {
        prop::option::of(prop::collection::vec(any::<u8>(), 0..=SHORT_VALUE_BYTES_MAX).prop_map(Bytes::from))
    }

    proptest! {
        #[test]
        fn lock_and_write_records_round_trip(
            kind in kinds(), start_ts: u64, ttl_ms: u64, primary: Vec<u8>, short_value in values()
        ) {
            let write = Write { kind, start_ts, short_value: short_value.clone() };
            prop_assert_eq!(Write::decode(write.encode()), Ok(write));
            let lock = Lock { primary: primary.into(), ts: start_ts, ttl_ms, kind, short_value };
            prop_assert_eq!(Lock::decode(lock.encode()), Ok(lock));
        }

        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes: Vec<u8>) {
            let _ = Lock::decode(bytes.clone().into());
            let _ = Write::decode(bytes.into());
        }
    }

    #[test]
    fn record_encoding_matches_tikv() {
        let write = Write { kind: Kind::Put, start_ts: 300, short_value: Some("abc".into()) };
        assert_eq!(&write.encode()[..], b"P\xac\x02v\x03abc");
        assert_eq!(&Write::rollback(1).encode()[..], b"R\x01");
        let lock = Lock { primary: "pk".into(), ts: 5, ttl_ms: 300, kind: Kind::Delete, short_value: None };
        assert_eq!(&lock.encode()[..], b"D\x02pk\x05\xac\x02");
    }

    /// Checks that a pessimistic lock is encoded in the existing format of ordinary locks. Older versions of
    /// the server can therefore read it, for example during a rolling upgrade.
    #[test]
    fn a_pessimistic_lock_is_stored_as_a_lock_with_a_short_value() {
        let stored = Lock::pessimistic("pk".into(), 5, 300, 0x0107).encode();
        assert_eq!(&stored[..], b"L\x02pk\x05\xac\x02v\x09f\0\0\0\0\0\0\x01\x07");
        let lock = Lock::decode(stored).unwrap();
        assert_eq!((lock.for_update_ts(), lock.blocks(9)), (Some(0x0107), false));
        assert_eq!(Lock { kind: Kind::Put, ..lock }.for_update_ts(), None);
    }
}
