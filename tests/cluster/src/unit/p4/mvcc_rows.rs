//! A fixture for MVCC data: rows that tests can build and compare, and that the event log can show.

use bytes::Bytes;
use kv::codec::{decode_key, encode_key, encode_version, split_version};
use kv::engine::Cf;
use kv::txn::mvcc::{Kind, Lock, MvccReader, MvccTxn, Write};
use proto::kvrpcpb::KeyError;

use super::describe::show_ts;
use crate::unit::p1::bench::{Table, changed, show};
use crate::unit::p1::describe::Describe;
use crate::unit::p1::table_reader::{ReadFault, TableReader};
use crate::unit::{Check, Promise, story};
use crate::witness::{Evidence, call};

/// The length of the shortest value that is too long to be inlined in a lock or write record.
pub const LONG: usize = 256;

/// The TTL of the locks in these tests, in milliseconds.
pub const TTL_MS: u64 = 100;

/// The maximum number of stored MVCC records, such as locks and write records, that a test's failure report
/// lists when it shows the data.
const ROWS_SHOWN: usize = 24;

/// One row of a column family.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    cf_and_key: (Cf, Vec<u8>),
    value: Vec<u8>,
}

/// Returns the value to inline in a lock or write record, if it is a put of a short value.
fn short_value(kind: Kind, value: &str) -> Option<Bytes> {
    (kind == Kind::Put && value.len() < LONG).then(|| Bytes::copy_from_slice(value.as_bytes()))
}

/// Builds a record of the lock column family, for use as test data. The record says that the transaction with
/// `start_ts` has locked `key`, and that its primary key is `a`. If `kind` is a put and `value` is short
/// enough, the value is stored inside the lock.
pub fn lock(key: &str, start_ts: u64, kind: Kind, value: &str) -> Row {
    let short_value = short_value(kind, value);
    lock_row(key, &Lock { primary: "a".into(), ts: start_ts, ttl_ms: TTL_MS, kind, short_value })
}

/// Returns the row that stores `lock` on `key`.
pub fn lock_row(key: &str, lock: &Lock) -> Row {
    Row { cf_and_key: (Cf::Lock, encode_key(key.as_bytes())), value: lock.encode().to_vec() }
}

/// Returns a lock on `key` whose TTL never expires.
pub fn endless_lock(key: &str, start_ts: u64) -> Row {
    let lock = Lock {
        primary: "a".into(),
        ts: start_ts,
        ttl_ms: u64::MAX,
        kind: Kind::Put,
        short_value: short_value(Kind::Put, "x"),
    };
    lock_row(key, &lock)
}

/// Returns a corrupt row in the lock column family: it is stored under `key`, but cannot be decoded as a
/// lock.
pub fn no_lock(key: &str) -> Row {
    Row { cf_and_key: (Cf::Lock, encode_key(key.as_bytes())), value: b"?".to_vec() }
}

/// Returns the write record of the transaction `start_ts`, committed on `key` at `commit_ts`.
pub fn write(key: &str, commit_ts: u64, start_ts: u64, kind: Kind, value: &str) -> Row {
    let write = Write { kind, start_ts, short_value: short_value(kind, value) };
    Row { cf_and_key: (Cf::Write, encode_version(key.as_bytes(), commit_ts)), value: write.encode().to_vec() }
}

/// Builds a malformed record of the write column family, as a non-transactional client might write it. Its
/// key has an extra byte after the timestamp, so it cannot be decoded as a version of `key`. It sorts right
/// after the write record of `key` at `commit_ts`.
pub fn no_version(key: &str, commit_ts: u64) -> Row {
    let mut row = write(key, commit_ts, commit_ts - 1, Kind::Put, "raw");
    row.cf_and_key.1.push(b'?');
    row
}

/// Returns the rollback record of the transaction `start_ts` on `key`.
pub fn rollback(key: &str, start_ts: u64) -> Row {
    write(key, start_ts, start_ts, Kind::Rollback, "")
}

/// Returns the row in the default column family that holds the transaction's long value for `key`.
pub fn long_value(key: &str, start_ts: u64, value: &str) -> Row {
    Row {
        cf_and_key: (Cf::Default, encode_version(key.as_bytes(), start_ts)),
        value: value.as_bytes().to_vec(),
    }
}

/// Returns a value that is too long to be inlined, made of `letter`.
pub fn long(letter: char) -> String {
    letter.to_string().repeat(LONG)
}

/// The contents of all column families.
#[derive(Clone, Debug)]
pub struct MvccRows(pub Table);

impl MvccRows {
    /// Creates an in-memory MVCC database that holds the records in `rows`.
    pub fn of(rows: &[Row]) -> MvccRows {
        MvccRows(rows.iter().cloned().map(|row| (row.cf_and_key, row.value)).collect())
    }

    /// Returns the rows that belong to `key`.
    pub fn of_key(&self, key: &str) -> MvccRows {
        let prefix = encode_key(key.as_bytes());
        let mut rows = self.0.clone();
        rows.retain(|(_, stored), _| stored.starts_with(&prefix));
        MvccRows(rows)
    }

    /// Replaces the event log with this data, so that a failure report shows only the case that failed.
    pub fn begin_case(&self) {
        story::forget();
        story::note(format!("the data is: {self}"));
    }

    /// Runs `read` with an `MvccReader` on this data.
    pub fn read<T: Evidence>(&self, read: impl FnOnce(MvccReader<'_>) -> T) -> T {
        self.read_in(ReadFault::None, read).0
    }

    /// Runs `read` with an `MvccReader` on this data, and logs it as the request `action`.
    pub fn read_as<T: Evidence>(&self, action: &str, read: impl FnOnce(MvccReader<'_>) -> T) -> T {
        self.begin_case();
        story::note(action.to_owned());
        let reader = TableReader::silent(self.0.clone(), ReadFault::None);
        call(|| read(MvccReader::new(&reader)))
    }

    /// Runs the closure `read` with an `MvccReader` over this in-memory test database. `fault` selects a
    /// storage error to inject into the reads, if any. Returns the closure's result, and the number of
    /// key-value pairs that its scans consumed.
    pub fn read_in<T: Evidence>(
        &self,
        fault: ReadFault,
        read: impl FnOnce(MvccReader<'_>) -> T,
    ) -> (T, usize) {
        self.begin_case();
        let table = TableReader::silent(self.0.clone(), fault);
        let result = call(|| read(MvccReader::new(&table)));
        (result, table.taken())
    }

    /// Runs the closure `command` in a transaction (`MvccTxn`) that starts at `start_ts` and reads this
    /// in-memory test database. Returns the closure's result, and a copy of the database with the
    /// transaction's writes applied. `action` describes the request in the event log.
    pub fn after<T: Evidence>(
        &self,
        action: &str,
        start_ts: u64,
        command: impl FnOnce(&mut MvccTxn<'_>) -> T,
    ) -> (T, MvccRows) {
        let (result, modifies) = self.read_as(action, |reader| {
            let mut txn = MvccTxn::new(reader, start_ts);
            (command(&mut txn), txn.into_modifies())
        });
        let after = MvccRows(changed(self.0.clone(), &modifies));
        story::note_effect(0, || {
            if modifies.is_empty() {
                "no writes".to_owned()
            } else {
                format!("with its writes, the data is: {after}")
            }
        });
        (result, after)
    }

    /// Runs the closure `command` in a transaction that starts at `start_ts` and reads this in-memory test
    /// database. Returns the closure's result and a copy of the database. The copy includes the transaction's
    /// writes only if the closure returned `Ok`. `action` describes the request in the event log.
    pub fn run<T: Evidence>(
        &self,
        action: &str,
        start_ts: u64,
        command: impl FnOnce(&mut MvccTxn<'_>) -> kv::txn::Result<T>,
    ) -> (kv::txn::Result<T>, MvccRows) {
        let (result, after) = self.after(action, start_ts, command);
        let after = if result.is_ok() { after } else { self.clone() };
        (result, after)
    }

    /// Checks that the data consists of exactly `rows`.
    ///
    /// # Errors
    /// A violation of the requirement `promise`, if the data differs. Its message starts with `action`.
    pub fn check(&self, promise: &Promise, action: &str, rows: &[Row]) -> Check {
        match self.difference(&MvccRows::of(rows)) {
            None => Ok(()),
            Some(difference) => Err(promise.broken(format!("{action}: {difference}"))),
        }
    }

    /// Returns this data with each short value that a lock keeps in `default` moved into that lock.
    fn with_values_in_locks(&self) -> MvccRows {
        let mut rows = self.0.clone();
        for (row_key, stored) in self.0.iter().filter(|((cf, _), _)| *cf == Cf::Lock) {
            let (Some(key), Ok(lock)) = (decode_key(&row_key.1), Lock::decode(stored.clone().into())) else {
                continue;
            };
            let value_key = (Cf::Default, encode_version(&key, lock.ts));
            let has_long_value = lock.kind == Kind::Put && lock.short_value.is_none();
            if let Some(value) = self.0.get(&value_key).filter(|value| has_long_value && value.len() < LONG) {
                rows.insert(
                    row_key.clone(),
                    Lock { short_value: Some(value.clone().into()), ..lock }.encode().into(),
                );
                rows.remove(&value_key);
            }
        }
        MvccRows(rows)
    }

    /// Describes the rows in which this data, the result of a command, differs from `expected`. Returns
    /// `None` if there are none. It makes no difference whether a lock's short value is in the lock or in
    /// `default`.
    pub fn difference(&self, expected: &MvccRows) -> Option<String> {
        if self.0 == expected.0 || self.with_values_in_locks().0 == expected.0 {
            return None;
        }
        let only_in = |one: &MvccRows, other: &MvccRows| {
            let mut rows = one.0.clone();
            rows.retain(|row_key, value| other.0.get(row_key) != Some(value));
            MvccRows(rows)
        };
        let (missing, unexpected) = (only_in(expected, self), only_in(self, expected));
        Some(match (missing.0.is_empty(), unexpected.0.is_empty()) {
            (false, true) => format!("the data afterwards lacks [{missing}]"),
            (true, false) => format!("the data afterwards should not have [{unexpected}]"),
            _ => format!("the data afterwards should have [{missing}], but has [{unexpected}] instead"),
        })
    }
}

impl std::fmt::Display for MvccRows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.0.is_empty() {
            return write!(f, "nothing");
        }
        for (n, ((cf, key), value)) in self.0.iter().take(ROWS_SHOWN).enumerate() {
            let separator = if n == 0 { "" } else { "; " };
            write!(
                f,
                "{separator}{}",
                describe(*cf, key, value).unwrap_or_else(|| {
                    format!("{}/{}={} (not a valid record)", cf.name(), show(key), show(value))
                })
            )?;
        }
        match self.0.len().saturating_sub(ROWS_SHOWN) {
            0 => Ok(()),
            omitted => write!(f, "; and {omitted} more"),
        }
    }
}

/// Formats a row, or returns `None` if its key is not a valid MVCC key.
fn describe(cf: Cf, key: &[u8], value: &[u8]) -> Option<String> {
    let value = Bytes::copy_from_slice(value);
    let text = |value: Option<Bytes>| value.map_or(String::new(), |value| format!(" {}", show(&value)));
    if cf == Cf::Lock {
        let key = decode_key(key)?;
        let Ok(lock) = Lock::decode(value) else { return Some(format!("lock {}: malformed", show(&key))) };
        let summary = format!("{:?}{}", lock.kind, text(lock.short_value));
        let details = format!("primary {}, TTL {} ms", show(&lock.primary), lock.ttl_ms);
        return Some(format!(
            "lock {}: {summary} of transaction {} ({details})",
            show(&key),
            show_ts(lock.ts)
        ));
    }
    let (key, ts) = split_version(key)?;
    let (key, ts) = (decode_key(key)?, show_ts(ts));
    if cf == Cf::Default {
        return Some(format!("value {}@{ts}: {}", show(&key), show(&value)));
    }
    let Ok(write) = Write::decode(value) else {
        return Some(format!("write {}@{ts}: malformed", show(&key)));
    };
    let summary = format!("{:?}{}", write.kind, text(write.short_value));
    Some(format!("write {}@{ts}: {summary} of transaction {}", show(&key), show_ts(write.start_ts)))
}

/// Unwraps `result`, the result of a transaction command that must succeed.
///
/// # Errors
/// A violation of the requirement `promise`, if the command failed. Its message starts with `action`.
pub fn done<T>(promise: &Promise, action: &str, result: kv::txn::Result<T>) -> Check<T> {
    result.map_err(|error| {
        promise.broken(format!("{action}; this should succeed, but fails with: {}", error.describe()))
    })
}

/// Returns the `KeyError` in `result`, the result of a transaction command that must be rejected.
///
/// # Errors
/// A violation of the requirement `promise`, if the command succeeded or failed with another kind of error.
/// Its message starts with `action`.
pub fn refused<T: Describe>(promise: &Promise, action: &str, result: kv::txn::Result<T>) -> Check<KeyError> {
    match result {
        Err(kv::txn::Error::Key(error)) => Ok(*error),
        Err(error) => Err(promise.broken(format!("{action}; expected a KeyError, but got: {error}"))),
        Ok(result) => {
            Err(promise
                .broken(format!("{action}; this should be rejected, but returns {}", result.describe())))
        }
    }
}
