//! Range scans over the snapshot at a timestamp.

use std::cmp::Ordering;
use std::iter::Peekable;

use bytes::Bytes;

use super::reader::not_of_a_transaction;
use super::{Kind, Lock, MvccReader, Write};
use crate::codec::{decode_key, encode_key, encoded_len, split_version};
use crate::engine::{self, Cf};
use crate::txn::{Error, Result};

/// The direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the lowest key to the highest.
    Forward,
    /// From the highest key to the lowest.
    Backward,
}

type Pairs<'a> = Box<dyn Iterator<Item = engine::Result<(Bytes, Bytes)>> + Send + 'a>;

/// An iterator over the keys of a range that have a value at a timestamp, with those values. For a key that
/// is blocked by a lock it yields [`Error::Key`] instead, and the scan can continue with the next key.
///
/// The scanner merges two column families, which are sorted in the same key order:
///
/// ```text
///   lock     a                  c
///   write    a@9  a@4     b@7   c@8 c@3 c@2     d@5
/// ```
///
/// A backward scan also reverses the write records of each key, so the oldest comes first.
pub struct Scanner<'a> {
    reader: MvccReader<'a>,
    ts: u64,
    direction: Direction,
    locks: Peekable<Pairs<'a>>,
    writes: Peekable<Pairs<'a>>,
}

impl<'a> Scanner<'a> {
    /// Creates a scanner for `start..end` in the snapshot at `ts`. The bounds are user keys, which are not
    /// encoded. An empty bound means that the range is unbounded on that side.
    ///
    /// # Errors
    /// The errors of the underlying reader.
    pub fn new(
        reader: MvccReader<'a>,
        (start, end): (&[u8], &[u8]),
        direction: Direction,
        ts: u64,
    ) -> Result<Scanner<'a>> {
        let encode = |key: &[u8]| if key.is_empty() { Vec::new() } else { encode_key(key) };
        let (start, end) = (encode(start), encode(end));
        let pairs = |cf: Cf| -> Result<Peekable<Pairs<'a>>> {
            let pairs = reader.raw().scan_cf(cf, &start, &end)?;
            let pairs: Pairs<'a> = match direction {
                Direction::Forward => Box::new(pairs),
                Direction::Backward => Box::new(pairs.rev()),
            };
            Ok(pairs.peekable())
        };
        let (locks, writes) = (pairs(Cf::Lock)?, pairs(Cf::Write)?);
        Ok(Scanner { reader, ts, direction, locks, writes })
    }

    /// Returns the next user key that has a value at the scan's timestamp, together with that value. Returns
    /// `None` at the end of the range.
    ///
    /// # Errors
    /// - [`Error::locked`] if a key is blocked by a lock. The next call continues after that key.
    /// - A storage error if the underlying reader fails or the stored data is malformed.
    fn next_pair(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        while let Some(encoded) = self.next_key()? {
            let key = decode_key(&encoded).ok_or_else(|| not_of_a_transaction(&encoded))?;
            let lock = self.take_lock(&encoded)?;
            // Consume the write records even if the key is locked, or the next call would return the same
            // key.
            let visible = self.take_visible(&encoded)?;
            if let Some(lock) = lock.filter(|lock| lock.blocks(self.ts)) {
                return Err(Error::locked(&key, &lock));
            }
            if let Some(write) = visible.filter(|write| write.kind == Kind::Put) {
                let value = self.reader.value_of(&key, write)?;
                return Ok(Some((key.into(), value)));
            }
        }
        Ok(None)
    }

    /// Returns the next encoded key, in the direction of the scan, that has a lock or a write record.
    /// Consumes nothing.
    fn next_key(&mut self) -> Result<Option<Bytes>> {
        let next_lock = peek_key(&mut self.locks)?;
        let next_write = peek_key(&mut self.writes)?;
        let (Some(lock), Some(write)) = (&next_lock, &next_write) else {
            return Ok(next_lock.or(next_write));
        };
        let nearer = match self.direction {
            Direction::Forward => Ordering::Less,
            Direction::Backward => Ordering::Greater,
        };
        Ok(if lock.cmp(write) == nearer { next_lock } else { next_write })
    }

    /// Consumes and returns the next lock if it belongs to the encoded `key`.
    fn take_lock(&mut self, key: &Bytes) -> Result<Option<Lock>> {
        if peek_key(&mut self.locks)?.as_ref() != Some(key) {
            return Ok(None);
        }
        let Some((_, lock)) = self.locks.next().transpose()? else { return Ok(None) };
        Ok(Some(Lock::decode(lock)?))
    }

    /// Consumes all write records of the encoded `key`, and returns the one that determines its value at the
    /// scan's timestamp. That record is a `Put` or a `Delete`. Returns `None` if there is no such record.
    fn take_visible(&mut self, key: &Bytes) -> Result<Option<Write>> {
        let mut visible = None;
        while peek_key(&mut self.writes)?.as_ref() == Some(key) {
            let Some((version, record)) = self.writes.next().transpose()? else { break };
            let (_, commit_ts) = split_version(&version).ok_or_else(|| not_of_a_transaction(&version))?;
            // The newest candidate wins. It comes first in a forward scan and last in a backward scan.
            let is_decided = self.direction == Direction::Forward && visible.is_some();
            if is_decided || commit_ts > self.ts {
                continue;
            }
            let write = Write::decode(record)?;
            if matches!(write.kind, Kind::Put | Kind::Delete) {
                visible = Some(write);
            }
        }
        Ok(visible)
    }
}

impl Iterator for Scanner<'_> {
    type Item = Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_pair().transpose()
    }
}

/// Returns the encoded key of the next pair, without its timestamp suffix and without consuming the pair.
fn peek_key(pairs: &mut Peekable<Pairs<'_>>) -> Result<Option<Bytes>> {
    if let Some(Err(error)) = pairs.next_if(|pair| pair.is_err()) {
        return Err(error.into());
    }
    let Some(Ok((key, _))) = pairs.peek() else { return Ok(None) };
    let length = encoded_len(key).ok_or_else(|| not_of_a_transaction(key))?;
    Ok(Some(key.slice(..length)))
}
