//! Locks, which mark the keys that a transaction has prewritten but not yet committed.

use bytes::Bytes;

use super::record::{Decoder, Encoder, Kind};
use crate::storage::Result;

/// The marker byte that identifies a pessimistic lock. Such a lock's `short_value` consists of this byte,
/// followed by the lock's `for_update_ts`.
const FOR_UPDATE_TS: u8 = b'f';

/// A transaction's lock on a key, stored in the `lock` column family from prewrite until commit or rollback.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lock {
    /// The transaction's primary key, which decides whether it is committed. This is a user key, not an
    /// encoded one.
    pub primary: Bytes,
    /// Start timestamp of the transaction.
    pub ts: u64,
    /// The lock's TTL (time to live) in milliseconds, counted from the start timestamp. After it expires,
    /// other clients may roll the transaction back.
    pub ttl_ms: u64,
    /// The operation that the transaction performs on the key when it commits.
    pub kind: Kind,
    /// The value of a put, if it is short enough to inline. A longer value is stored in the `default` column
    /// family.
    pub short_value: Option<Bytes>,
}

impl Lock {
    /// Returns a pessimistic lock, which reserves a key before the prewrite. It is stored as a lock of the
    /// kind `Lock`, which keeps other writers out, blocks no reader and changes no value. So the commands
    /// that students write in part 4 need no special case for it.
    pub fn pessimistic(primary: Bytes, ts: u64, ttl_ms: u64, for_update_ts: u64) -> Lock {
        let mark = [&[FOR_UPDATE_TS][..], &for_update_ts.to_be_bytes()].concat();
        Lock { primary, ts, ttl_ms, kind: Kind::Lock, short_value: Some(mark.into()) }
    }

    /// Returns the timestamp at which a pessimistic lock was taken, or `None` if a prewrite wrote this lock.
    pub fn for_update_ts(&self) -> Option<u64> {
        let mark = self.short_value.as_ref().filter(|_| self.kind == Kind::Lock)?;
        Some(u64::from_be_bytes(mark.strip_prefix(&[FOR_UPDATE_TS])?.try_into().ok()?))
    }

    /// Serializes the lock for the `lock` column family.
    pub fn encode(&self) -> Bytes {
        let encoder = Encoder::new(self.kind).text(&self.primary).number(self.ts).number(self.ttl_ms);
        encoder.finish(self.short_value.as_ref())
    }

    /// Parses a lock that [`Lock::encode`] serialized.
    ///
    /// # Errors
    /// [`crate::storage::Error::Invalid`] if `bytes` is not a valid lock.
    pub fn decode(bytes: Bytes) -> Result<Lock> {
        let (kind, mut rest) = Decoder::new(bytes)?;
        let (primary, ts, ttl_ms) = (rest.text()?, rest.number()?, rest.number()?);
        Ok(Lock { primary, ts, ttl_ms, kind, short_value: rest.finish()? })
    }

    /// Returns whether this lock blocks a read at `ts`. It does if its transaction changes the key and may
    /// still commit at or before `ts`, because the read would then have to see the change.
    pub fn blocks(&self, ts: u64) -> bool {
        self.ts <= ts && self.kind != Kind::Lock
    }
}
