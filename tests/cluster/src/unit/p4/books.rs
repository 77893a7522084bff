//! What is kept of some keys, as rows that can be written down in a test, and read in its story.

use bytes::Bytes;
use kv::codec::{decode_key, encode_key, encode_version, split_version};
use kv::engine::Cf;
use kv::txn::mvcc::{Kind, Lock, MvccReader, MvccTxn, Write};
use proto::kvrpcpb::KeyError;

use crate::unit::p1::bench::{Table, changed, show};
use crate::unit::p1::shelf::{Shelf, Trouble};
use crate::unit::{Check, Promise, ensure, story};
use crate::witness::{Evidence, call};

/// One byte more than what fits into a record.
pub const LONG: usize = 256;

/// Time to live of the locks here, in milliseconds.
pub const TTL_MS: u64 = 100;

/// Rows that are told.
const ROWS_TOLD: usize = 24;

/// One row of a column family.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    place: (Cf, Vec<u8>),
    value: Vec<u8>,
}

/// What a lock, or a write record, says of a value.
fn short(kind: Kind, value: &str) -> Option<Bytes> {
    (kind == Kind::Put && value.len() < LONG).then(|| Bytes::copy_from_slice(value.as_bytes()))
}

/// `key` is locked by the transaction of `start_ts`, whose primary key is `a`.
pub fn lock(key: &str, start_ts: u64, kind: Kind, value: &str) -> Row {
    let lock =
        Lock { primary: "a".into(), ts: start_ts, ttl_ms: TTL_MS, kind, short_value: short(kind, value) };
    Row { place: (Cf::Lock, encode_key(key.as_bytes())), value: lock.encode().to_vec() }
}

/// The same, and it lives for ever.
pub fn endless_lock(key: &str, start_ts: u64) -> Row {
    let lock = Lock {
        primary: "a".into(),
        ts: start_ts,
        ttl_ms: u64::MAX,
        kind: Kind::Put,
        short_value: short(Kind::Put, "x"),
    };
    Row { place: (Cf::Lock, encode_key(key.as_bytes())), value: lock.encode().to_vec() }
}

/// Where the lock of `key` should be is something else.
pub fn no_lock(key: &str) -> Row {
    Row { place: (Cf::Lock, encode_key(key.as_bytes())), value: b"?".to_vec() }
}

/// The transaction of `start_ts` was committed at `key`, at `commit_ts`.
pub fn write(key: &str, commit_ts: u64, start_ts: u64, kind: Kind, value: &str) -> Row {
    let write = Write { kind, start_ts, short_value: short(kind, value) };
    Row { place: (Cf::Write, encode_version(key.as_bytes(), commit_ts)), value: write.encode().to_vec() }
}

/// A raw client has put a key among the write records of `key`, right behind where that of `commit_ts` would be.
pub fn no_version(key: &str, commit_ts: u64) -> Row {
    let mut row = write(key, commit_ts, commit_ts - 1, Kind::Put, "raw");
    row.place.1.push(b'?');
    row
}

/// The transaction of `start_ts` was rolled back at `key`.
pub fn rollback(key: &str, start_ts: u64) -> Row {
    write(key, start_ts, start_ts, Kind::Rollback, "")
}

/// The transaction of `start_ts` has a long value for `key`.
pub fn long_value(key: &str, start_ts: u64, value: &str) -> Row {
    Row { place: (Cf::Default, encode_version(key.as_bytes(), start_ts)), value: value.as_bytes().to_vec() }
}

/// A value that no record holds, told from others by its first letter.
pub fn long(letter: char) -> String {
    letter.to_string().repeat(LONG)
}

/// All rows that there are.
#[derive(Clone, Debug)]
pub struct Books(pub Table);

impl Books {
    /// With these rows.
    pub fn of(rows: &[Row]) -> Books {
        let books = Books(rows.iter().cloned().map(|row| (row.place, row.value)).collect());
        story::note(format!("there is {books}"));
        books
    }

    /// Reads them.
    pub fn read<T: Evidence>(&self, read: impl FnOnce(MvccReader<'_>) -> T) -> T {
        self.read_in(Trouble::None, read).0
    }

    /// Reads them in trouble. Tells how many pairs came out of scans as well.
    pub fn read_in<T: Evidence>(
        &self,
        trouble: Trouble,
        read: impl FnOnce(MvccReader<'_>) -> T,
    ) -> (T, usize) {
        let shelf = Shelf::silent(self.0.clone(), trouble);
        let answer = call(|| read(MvccReader::new(&shelf)));
        (answer, shelf.taken())
    }

    /// What they are after a command of the transaction of `start_ts`.
    pub fn after<T: Evidence>(
        &self,
        start_ts: u64,
        command: impl FnOnce(&mut MvccTxn<'_>) -> T,
    ) -> (T, Books) {
        let shelf = Shelf::silent(self.0.clone(), Trouble::None);
        let (answer, modifies) = call(|| {
            let mut txn = MvccTxn::new(MvccReader::new(&shelf), start_ts);
            (command(&mut txn), txn.into_modifies())
        });
        let books = Books(changed(self.0.clone(), &modifies));
        story::note(format!("then there is {books}"));
        (answer, books)
    }

    /// The same for a command that may fail: then nothing is written.
    pub fn run<T: Evidence>(
        &self,
        start_ts: u64,
        command: impl FnOnce(&mut MvccTxn<'_>) -> kv::txn::Result<T>,
    ) -> (kv::txn::Result<T>, Books) {
        let (answer, after) = self.after(start_ts, command);
        let after = if answer.is_ok() { after } else { self.clone() };
        (answer, after)
    }

    /// Checks that these rows are there, and no others.
    ///
    /// # Errors
    /// The broken promise.
    pub fn check(&self, promise: &Promise, what: &str, rows: &[Row]) -> Check {
        let expected = Books(rows.iter().cloned().map(|row| (row.place, row.value)).collect());
        ensure!(promise, self.0 == expected.0, "{what}: there should be {expected}, and there is {self}");
        Ok(())
    }
}

impl std::fmt::Display for Books {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.0.is_empty() {
            return write!(f, "nothing");
        }
        for (n, ((cf, key), value)) in self.0.iter().take(ROWS_TOLD).enumerate() {
            let between = if n == 0 { "" } else { "; " };
            write!(
                f,
                "{between}{}",
                describe(*cf, key, value).unwrap_or_else(|| {
                    format!("{}/{}={}, which is no record", cf.name(), show(key), show(value))
                })
            )?;
        }
        match self.0.len().saturating_sub(ROWS_TOLD) {
            0 => Ok(()),
            more => write!(f, "; and {more} more"),
        }
    }
}

/// A row in words; `None` if it is none that a transaction writes.
fn describe(cf: Cf, key: &[u8], value: &[u8]) -> Option<String> {
    let value = Bytes::copy_from_slice(value);
    let text = |value: Option<Bytes>| value.map_or(String::new(), |value| format!(" {}", show(&value)));
    if cf == Cf::Lock {
        let (key, lock) = (decode_key(key)?, Lock::decode(value).ok()?);
        let what = format!("{:?}{}", lock.kind, text(lock.short_value));
        return Some(format!("lock {}: {what} of {}", show(&key), lock.ts));
    }
    let (key, ts) = split_version(key)?;
    let key = decode_key(key)?;
    if cf == Cf::Default {
        return Some(format!("value {}@{ts}: {}", show(&key), show(&value)));
    }
    let write = Write::decode(value).ok()?;
    let what = format!("{:?}{}", write.kind, text(write.short_value));
    Some(format!("write {}@{ts}: {what} of {}", show(&key), write.start_ts))
}

/// What a command that succeeded has answered.
///
/// # Errors
/// The broken promise, if it has not.
pub fn done<T>(promise: &Promise, what: &str, answer: kv::txn::Result<T>) -> Check<T> {
    answer.map_err(|error| promise.broken(format!("{what}, and it fails: {}", words(&error))))
}

/// What a command that was refused has told its client.
///
/// # Errors
/// The broken promise, if it was not refused, or not in a way that a client can make something of.
pub fn refused<T: std::fmt::Debug>(
    promise: &Promise,
    what: &str,
    answer: kv::txn::Result<T>,
) -> Check<KeyError> {
    match answer {
        Err(kv::txn::Error::Key(error)) => Ok(*error),
        Err(error) => Err(promise.broken(format!("{what}; the error is {error}"))),
        Ok(answer) => Err(promise.broken(format!("{what}, and it is done: {answer:?}"))),
    }
}

/// An error in words.
pub fn words(error: &kv::txn::Error) -> String {
    match error {
        kv::txn::Error::Key(error) => format!("{error:?}"),
        kv::txn::Error::Storage(error) => error.to_string(),
    }
}
