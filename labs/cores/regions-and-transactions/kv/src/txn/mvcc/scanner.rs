//! Range scans over the snapshot at a timestamp.

use std::iter::Peekable;

use bytes::Bytes;

use super::reader::not_of_a_transaction;
use super::{Kind, Lock, MvccReader, Write};
use crate::codec::{decode_key, encode_key, split_version};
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
    /// The encoded key that the scan has reached. `advance` skips its unread write records.
    current: Option<Bytes>,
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
        Ok(Scanner { reader, ts, direction, locks, writes, current: None })
    }

    /// Returns the next user key that has a value at the scan's timestamp, together with that value. Returns
    /// `None` at the end of the range.
    ///
    /// # Errors
    /// - [`Error::locked`] if a key is blocked by a lock. The next call continues after that key.
    /// - A storage error if the underlying reader fails or the stored data is malformed.
    fn next_pair(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        while let Some(encoded) = self.advance()? {
            let key = decode_key(&encoded).ok_or_else(|| not_of_a_transaction(&encoded))?;
            if let Some(pair) = self.locks.next_if(|pair| matches!(pair, Ok((at, _)) if *at == encoded)) {
                let lock = Lock::decode(pair?.1)?;
                if lock.blocks(self.ts) {
                    return Err(Error::locked(&key, &lock));
                }
            }
            if let Some(write) = self.visible_put()? {
                let value = self.reader.value_of(&key, write)?;
                return Ok(Some((key.into(), value)));
            }
        }
        Ok(None)
    }

    /// Moves to the next key that has a lock or a write record, and returns it in encoded form.
    fn advance(&mut self) -> Result<Option<Bytes>> {
        while self.next_version()?.is_some() {}
        let written = self.peek_version()?.map(|(key, _)| key);
        let keys = peek_key(&mut self.locks)?.into_iter().chain(written);
        self.current = match self.direction {
            Direction::Forward => keys.min(),
            Direction::Backward => keys.max(),
        };
        Ok(self.current.clone())
    }

    /// Returns the record that gives the current key its value at the scan's timestamp, if it has a value.
    fn visible_put(&mut self) -> Result<Option<Write>> {
        let mut newest = None;
        while let Some((ts, record)) = self.next_version()? {
            if ts > self.ts {
                match self.direction {
                    Direction::Forward => continue,
                    Direction::Backward => break,
                }
            }
            let write = Write::decode(record)?;
            if matches!(write.kind, Kind::Put | Kind::Delete) {
                newest = Some(write);
                if self.direction == Direction::Forward {
                    break;
                }
            }
        }
        Ok(newest.filter(|write| write.kind == Kind::Put))
    }

    /// Takes the next write record and its timestamp, if the record belongs to the current key.
    fn next_version(&mut self) -> Result<Option<(u64, Bytes)>> {
        match self.peek_version()? {
            Some((key, ts)) if self.current.as_ref() == Some(&key) => {
                Ok(self.writes.next().transpose()?.map(|(_, record)| (ts, record)))
            }
            _ => Ok(None),
        }
    }

    /// Returns the encoded key and the timestamp of the next write record, without taking the record.
    fn peek_version(&mut self) -> Result<Option<(Bytes, u64)>> {
        let Some(version) = peek_key(&mut self.writes)? else { return Ok(None) };
        let (key, ts) = split_version(&version).ok_or_else(|| not_of_a_transaction(&version))?;
        Ok(Some((version.slice_ref(key), ts)))
    }
}

impl Iterator for Scanner<'_> {
    type Item = Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_pair().transpose()
    }
}

/// Returns the stored key of the next pair without taking the pair, or the error that comes in its place.
fn peek_key(pairs: &mut Peekable<Pairs<'_>>) -> Result<Option<Bytes>> {
    pairs.next_if(|pair| pair.is_err()).transpose()?;
    Ok(pairs.peek().and_then(|pair| pair.as_ref().ok()).map(|(key, _)| key.clone()))
}
