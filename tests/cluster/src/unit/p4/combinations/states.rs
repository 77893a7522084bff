//! The lock and the write records of one key, and the enumeration of the states that the protocol can reach.
//!
//! Timestamps are chosen relative to the transaction under test, which starts at 50 and may commit at 60:
//!
//! | | before its start | at its start | after its start |
//! |---|---|---|---|
//! | commit records, as start → commit | 10 → 15, 20 → 25 | 40 → 50 | 50 → 60 (its own), 45 → 65, 70 → 75 |
//! | rollback records | 18, 30 | 50 (its own) | 55, 90 |
//! | locks | 35 | 50 (its own) | 95 |

use std::cmp::Reverse;

use bytes::Bytes;
use kv::txn::mvcc::{Kind, Lock, Write};
use kv::txn::time::LOGICAL_BITS;

use crate::unit::p4::mvcc_rows::{LONG, Row, TTL_MS, lock_row, long_value, write};

/// The start timestamp of the transaction under test.
pub const START: u64 = 50;
/// The commit timestamp of the transaction under test.
pub const COMMIT: u64 = 60;
/// A timestamp that is later than every write record, and at which the TTL of every lock has expired.
pub const LATE: u64 = (10 * TTL_MS) << LOGICAL_BITS;

/// The key of requests that have only one. It is also the primary key of the transaction under test.
pub const KEY: &str = "k";

/// The start and commit timestamps of the commit records.
const COMMITS: [(u64, u64); 6] = [(10, 15), (20, 25), (40, START), (START, COMMIT), (45, 65), (70, 75)];
/// The timestamps of the rollback records.
const ROLLBACKS: [u64; 5] = [18, 30, START, 55, 90];
/// The start timestamps and primary keys of the locks. The key `z` is in another region.
const LOCKS: [(u64, &str); 3] = [(35, "z"), (START, KEY), (95, KEY)];

/// The length of a value, which decides where it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    Short,
    Long,
    Empty,
}

impl Size {
    /// Returns the value of this size that the transaction `start_ts` writes to `key`, such as `k50`.
    pub fn value(self, key: &str, start_ts: u64) -> String {
        let name = format!("{key}{start_ts}");
        match self {
            Size::Short => name,
            Size::Long => name.clone() + &".".repeat(LONG - name.len()),
            Size::Empty => String::new(),
        }
    }
}

/// The kind of a lock or write record, with the size of the value for a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Put(Size),
    Delete,
    Lock,
    Rollback,
}

impl Change {
    /// All changes that a transaction can prewrite.
    pub const ALL: [Change; 5] =
        [SHORT_PUT, LONG_PUT, Change::Put(Size::Empty), Change::Delete, Change::Lock];

    fn kind(self) -> Kind {
        match self {
            Change::Put(_) => Kind::Put,
            Change::Delete => Kind::Delete,
            Change::Lock => Kind::Lock,
            Change::Rollback => Kind::Rollback,
        }
    }

    /// Returns the value that the transaction `start_ts` writes to `key`, if this is a put.
    pub fn value(self, key: &str, start_ts: u64) -> Option<String> {
        if let Change::Put(size) = self { Some(size.value(key, start_ts)) } else { None }
    }

    fn short_value(self, key: &str, start_ts: u64) -> Option<Bytes> {
        self.value(key, start_ts).filter(|value| value.len() < LONG).map(Bytes::from)
    }
}

/// A put of a value that is stored in the lock or write record.
pub const SHORT_PUT: Change = Change::Put(Size::Short);
/// A put of a value that is stored in the column family `default`.
pub const LONG_PUT: Change = Change::Put(Size::Long);

/// A write record, which is stored at `ts`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    pub start_ts: u64,
    pub ts: u64,
    pub change: Change,
}

impl Record {
    /// Returns the rollback record of the transaction `start_ts`.
    pub fn rollback(start_ts: u64) -> Record {
        Record { start_ts, ts: start_ts, change: Change::Rollback }
    }

    /// Returns whether the record's transaction has committed.
    pub fn is_commit(&self) -> bool {
        self.change != Change::Rollback
    }

    /// Returns the record as it is stored for `key`.
    pub fn stored(&self, key: &str) -> Write {
        let short_value = self.change.short_value(key, self.start_ts);
        Write { kind: self.change.kind(), start_ts: self.start_ts, short_value }
    }

    /// Returns whether a key can have both this record and `older`. A transaction leaves one record on a key,
    /// and two transactions that overlap cannot both commit it.
    fn can_follow(&self, older: &Record) -> bool {
        let overlap = self.is_commit() && older.is_commit() && self.start_ts <= older.ts;
        older.ts < self.ts && older.start_ts != self.start_ts && !overlap
    }
}

/// A lock on a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyLock {
    pub start_ts: u64,
    pub change: Change,
    pub primary: &'static str,
    pub ttl_ms: u64,
}

impl KeyLock {
    /// Returns the lock as it is stored for `key`.
    pub fn stored(&self, key: &str) -> Lock {
        Lock {
            primary: self.primary.into(),
            ts: self.start_ts,
            ttl_ms: self.ttl_ms,
            kind: self.change.kind(),
            short_value: self.change.short_value(key, self.start_ts),
        }
    }

    /// Returns whether a key can have both this lock and `record`. A commit after the lock's start would have
    /// made the prewrite fail, but another transaction can leave a rollback record on a locked key.
    fn can_coexist_with(&self, record: &Record) -> bool {
        if record.is_commit() { record.ts < self.start_ts } else { record.ts != self.start_ts }
    }
}

/// Everything that is stored for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyState {
    pub key: &'static str,
    pub lock: Option<KeyLock>,
    /// The write records, newest first.
    pub records: Vec<Record>,
}

impl KeyState {
    /// Returns a state of [`KEY`] from the start timestamp and change of its lock, and from the start
    /// timestamp, timestamp and change of each write record, newest first.
    pub fn new(lock: Option<(u64, Change)>, records: &[(u64, u64, Change)]) -> KeyState {
        let lock = lock.map(|(start_ts, change)| KeyLock { start_ts, change, primary: "z", ttl_ms: TTL_MS });
        let records = records.iter().map(|&(start_ts, ts, change)| Record { start_ts, ts, change }).collect();
        KeyState { key: KEY, lock, records }
    }

    /// Returns the lock, if it belongs to the transaction `start_ts`.
    pub fn lock_of(&self, start_ts: u64) -> Option<KeyLock> {
        self.lock.filter(|lock| lock.start_ts == start_ts)
    }

    /// Returns the write record of the transaction `start_ts`.
    pub fn record_of(&self, start_ts: u64) -> Option<&Record> {
        self.records.iter().find(|record| record.start_ts == start_ts)
    }

    /// Returns this state after the transaction of `record` has replaced its lock, if any, with `record`.
    pub fn finished_with(&self, record: Record) -> KeyState {
        let mut after = self.clone();
        after.lock.take_if(|lock| lock.start_ts == record.start_ts);
        after.records.push(record);
        after.records.sort_by_key(|record| Reverse(record.ts));
        after
    }

    /// Returns the rows that store this state.
    pub fn rows(&self) -> Vec<Row> {
        let key = self.key;
        let mut rows = Vec::new();
        if let Some(lock) = self.lock {
            rows.push(lock_row(key, &lock.stored(key)));
            if lock.change == LONG_PUT {
                rows.push(long_value(key, lock.start_ts, &Size::Long.value(key, lock.start_ts)));
            }
        }
        for &Record { start_ts, ts, change } in &self.records {
            let value = change.value(key, start_ts).unwrap_or_default();
            rows.push(write(key, ts, start_ts, change.kind(), &value));
            if change == LONG_PUT {
                rows.push(long_value(key, start_ts, &value));
            }
        }
        rows
    }
}

/// Returns the reachable states of [`KEY`] with at most one lock and two write records, simplest first. The
/// locks and commit records take each of `changes`.
pub fn single_key_states(changes: &[Change]) -> Vec<KeyState> {
    let mut states = Vec::new();
    for records in write_histories(changes) {
        states.push(KeyState { key: KEY, lock: None, records: records.clone() });
        for (start_ts, primary) in LOCKS {
            for &change in changes {
                let lock = KeyLock { start_ts, change, primary, ttl_ms: TTL_MS };
                if records.iter().all(|record| lock.can_coexist_with(record)) {
                    states.push(KeyState { key: KEY, lock: Some(lock), records: records.clone() });
                }
            }
        }
    }
    states
}

/// Returns the reachable sequences of at most two write records, each newest first.
fn write_histories(changes: &[Change]) -> Vec<Vec<Record>> {
    let mut records = Vec::new();
    for (start_ts, ts) in COMMITS {
        records.extend(changes.iter().map(|&change| Record { start_ts, ts, change }));
    }
    records.extend(ROLLBACKS.map(Record::rollback));
    let mut histories = vec![Vec::new()];
    histories.extend(records.iter().map(|&record| vec![record]));
    for newer in &records {
        let older = records.iter().filter(|older| newer.can_follow(older));
        histories.extend(older.map(|older| vec![*newer, *older]));
    }
    histories
}

/// The keys of one request, in the request's order.
pub struct RequestKeys {
    /// The primary key of the transaction under test.
    pub primary: &'static str,
    pub keys: Vec<KeyState>,
}

/// Returns every reachable way to give each of three keys one of `states`. Each state therefore occurs first,
/// in the middle and last, next to each other state.
///
/// The requests alternate between two layouts. In one, the keys are sorted and begin with the primary key. In
/// the other, they are not sorted, and the primary key is in another region.
pub fn key_triples(states: &[KeyState]) -> Vec<RequestKeys> {
    const LAYOUTS: [(&str, [&str; 3]); 2] = [(KEY, [KEY, "kk", "l"]), ("a", ["l", KEY, "kk"])];
    let count = states.len();
    let triple = |n: usize| {
        let chosen = [n / count / count, n / count % count, n % count];
        let (primary, names) = LAYOUTS[chosen.iter().sum::<usize>() % LAYOUTS.len()];
        let state_on_key = |(index, key): (usize, &'static str)| {
            let mut state = KeyState { key, ..states[index].clone() };
            state.lock = state.lock_of(START).map(|lock| KeyLock { primary, ..lock }).or(state.lock);
            state
        };
        RequestKeys { primary, keys: chosen.into_iter().zip(names).map(state_on_key).collect() }
    };
    let has_one_outcome = |request: &RequestKeys| {
        let records = request.keys.iter().filter_map(|state| state.record_of(START));
        records.clone().all(Record::is_commit) || !records.clone().any(Record::is_commit)
    };
    (0..count.pow(3)).map(triple).filter(has_one_outcome).collect()
}
