//! Checks the locks, write records and long values of transactions after each log entry, whether or not a
//! client ever reads them.
//!
//! On each of its keys, a transaction goes through these states. Each arrow is one log entry:
//!
//! ```text
//!   nothing ──► locked, with its value ──► committed, with its value
//!      │            │
//!      └────────────┴────────────────────► rolled back, without it
//! ```
//!
//! A transaction may take a pessimistic lock before it prewrites a key, and may release that lock without a
//! commit or rollback record. A one-phase commit skips the state "locked, with its value".
//!
//! All locks of a transaction must have the same outcome. The check also finds missing latches: the second of
//! two concurrent commands acts on records that the first has since changed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kv::codec::{decode_key, split_version};
use kv::engine::Cf;
use kv::txn::mvcc::{Kind, Lock, Write};

use super::history::DataKey;
use super::log_order::{Applied, Change};
use super::rules::RECORDS;
use super::{Verdict, Violation};

/// The MVCC records of one key.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Records {
    /// The key's lock.
    pub lock: Option<Lock>,
    /// The write records, by the timestamp in their key.
    pub writes: BTreeMap<u64, Write>,
    /// The start timestamps under which this key has a value in the default column family. A value is stored
    /// there if it is too long to fit into its lock or write record.
    pub value_start_timestamps: BTreeSet<u64>,
}

/// The outcome of each transaction, by start timestamp. The value is the commit timestamp, or the start
/// timestamp itself if the transaction was rolled back. The outcome is recorded when the first of the
/// transaction's locked keys is committed or rolled back.
type TxnOutcomes = BTreeMap<u64, u64>;

/// Replays the applied `log`, and checks that each entry changes the locks, write records and values of
/// transactions as the Percolator protocol allows. If `one_phase` is set, a transaction may also commit a key
/// without prewriting it first (one-phase commit).
///
/// # Errors
/// A violation of the rule [`RECORDS`], at the first entry that breaks the protocol. An example is an entry
/// that removes a prewritten lock without a commit or rollback record.
pub fn check<'a>(log: impl IntoIterator<Item = &'a Applied>, one_phase: bool) -> Verdict {
    let (mut keys, mut outcomes) = (BTreeMap::<Vec<u8>, Records>::new(), TxnOutcomes::new());
    for entry in log {
        let broken = |key: &[u8], problem: &str| {
            let (index, region, key) = (entry.index, entry.region_id, key.escape_ascii());
            Violation {
                rule: &RECORDS,
                node: 0,
                seen: format!("entry {index} of region {region}, at {key}: {problem}"),
            }
        };
        let mut before = BTreeMap::new();
        for change in &entry.changes {
            let Change::Set(data_key, value) = change else { continue };
            let (key, ts) =
                parse(data_key).ok_or_else(|| broken(&data_key.key, "this is not a valid MVCC key"))?;
            let records = keys.entry(key.clone()).or_default();
            before.entry(key.clone()).or_insert_with(|| records.clone());
            records
                .set(data_key.cf, ts, value.clone())
                .ok_or_else(|| broken(&key, "the record cannot be decoded"))?;
        }
        for (key, before) in before {
            keys[&key]
                .check_transition_from(&before, &mut outcomes, one_phase)
                .map_err(|problem| broken(&key, &problem))?;
        }
    }
    Ok(())
}

/// Decodes the stored key of a lock, a write record or a value into the user key and the timestamp. A lock's
/// key has no timestamp, so 0 is returned for it.
pub(crate) fn parse(data_key: &DataKey) -> Option<(Vec<u8>, u64)> {
    let (key, ts) =
        if data_key.cf == Cf::Lock { (&data_key.key[..], 0) } else { split_version(&data_key.key)? };
    Some((decode_key(key)?, ts))
}

impl Records {
    /// Stores or deletes the record at timestamp `ts` of column family `cf`. Returns `None` if `value` cannot
    /// be decoded.
    pub fn set(&mut self, cf: Cf, ts: u64, value: Option<Bytes>) -> Option<()> {
        match (cf, value) {
            (Cf::Lock, value) => self.lock = value.map(Lock::decode).transpose().ok()?,
            (Cf::Write, Some(value)) => _ = self.writes.insert(ts, Write::decode(value).ok()?),
            (Cf::Write, None) => _ = self.writes.remove(&ts),
            (_, Some(_)) => _ = self.value_start_timestamps.insert(ts),
            (_, None) => _ = self.value_start_timestamps.remove(&ts),
        }
        Some(())
    }

    fn check_transition_from(
        &self,
        before: &Records,
        outcomes: &mut TxnOutcomes,
        one_phase: bool,
    ) -> Result<(), String> {
        let (old_lock_ts, new_lock_ts) = (before.lock_start_ts(), self.lock_start_ts());
        if let Some((start_ts, end)) =
            new_lock_ts.and_then(|start_ts| Some((start_ts, self.commit_or_rollback_ts(start_ts)?)))
        {
            return Err(format!(
                "transaction {start_ts} holds a lock although it has already ended on this key, with the \
                 write record at timestamp {end}"
            ));
        }
        let was_pessimistic = before.lock.as_ref().is_some_and(|lock| lock.for_update_ts().is_some());
        if !was_pessimistic
            && let Some(old_lock_ts) = old_lock_ts
            && let Some(lock) = self.lock.as_ref().filter(|lock| lock.for_update_ts().is_some())
        {
            return Err(format!(
                "a pessimistic lock of transaction {} has replaced the prewritten lock of transaction \
                 {old_lock_ts}",
                lock.ts
            ));
        }
        if let Some(start_ts) =
            old_lock_ts.filter(|_| new_lock_ts != old_lock_ts && !(was_pessimistic && new_lock_ts.is_none()))
        {
            let Some(end) = self.commit_or_rollback_ts(start_ts) else {
                return Err(format!(
                    "the lock of transaction {start_ts} was removed without a commit or rollback record"
                ));
            };
            let first = *outcomes.entry(start_ts).or_insert(end);
            if first != end {
                let describe_outcome =
                    |ts| if ts == start_ts { "rolled back".into() } else { format!("committed at {ts}") };
                return Err(format!(
                    "transaction {start_ts} is {} on this key, but {} on another key",
                    describe_outcome(end),
                    describe_outcome(first)
                ));
            }
        }
        for (ts, write) in self.writes.iter().filter(|(ts, write)| before.writes.get(ts) != Some(write)) {
            let Write { start_ts, kind, .. } = *write;
            // A repeated rollback may write its record again, with or without a pointer to the last change.
            let is_same = |old: &Write| (old.kind, old.start_ts) == (kind, start_ts);
            if kind == Kind::Rollback && before.writes.get(ts).is_some_and(is_same) {
                continue;
            }
            let recorded_outcome = || before.commit_or_rollback_ts(start_ts).map(|end| (end, start_ts));
            if let Some((old_ts, owner)) =
                before.writes.get(ts).map(|old| (*ts, old.start_ts)).or_else(recorded_outcome)
            {
                return Err(format!(
                    "a write record of transaction {start_ts} is added at timestamp {ts}, but the key \
                     already has one of transaction {owner} at timestamp {old_ts}"
                ));
            }
            let was_prewritten = old_lock_ts == Some(start_ts) && !was_pessimistic;
            let is_one_phase = one_phase && old_lock_ts.is_none_or(|holder| holder == start_ts);
            if kind != Kind::Rollback && *ts <= start_ts {
                return Err(format!(
                    "transaction {start_ts} is committed at timestamp {ts}, which is not after its start"
                ));
            }
            if kind != Kind::Rollback && !(was_prewritten || is_one_phase) {
                return Err(format!(
                    "transaction {start_ts} is committed at timestamp {ts} without an earlier lock"
                ));
            }
        }
        self.check_values()
    }

    fn check_values(&self) -> Result<(), String> {
        let locked = self.lock.iter().map(|lock| (lock.ts, lock.kind, &lock.short_value));
        let written = self.writes.values().map(|write| (write.start_ts, write.kind, &write.short_value));
        let long_puts =
            locked.chain(written).filter(|(_, kind, short)| *kind == Kind::Put && short.is_none());
        let referenced: BTreeSet<u64> = long_puts.map(|(start_ts, ..)| start_ts).collect();
        match referenced.symmetric_difference(&self.value_start_timestamps).next() {
            Some(start_ts) if referenced.contains(start_ts) => {
                Err(format!("the long value of transaction {start_ts} is missing"))
            }
            Some(start_ts) => {
                Err(format!("no lock or write record refers to the long value of transaction {start_ts}"))
            }
            None => Ok(()),
        }
    }

    fn lock_start_ts(&self) -> Option<u64> {
        self.lock.as_ref().map(|lock| lock.ts)
    }

    /// Returns the timestamp of the commit or rollback record of the transaction `start_ts`, if there is one.
    fn commit_or_rollback_ts(&self, start_ts: u64) -> Option<u64> {
        self.writes.range(start_ts..).find(|(_, write)| write.start_ts == start_ts).map(|(ts, _)| *ts)
    }
}

#[cfg(test)]
mod tests {
    use kv::codec::{encode_key, encode_version};

    use super::*;

    /// Parses a test's short description of a database change, such as `lock a 5` or `commit a 5 7`. The
    /// words are the action, the key, the start timestamp and, for a commit, the commit timestamp.
    ///
    /// `lock` and `commit` create records without an inline user value. To store the user value, a test adds
    /// a separate change such as `value a 5`.
    fn change(words: &str) -> Change {
        let words: Vec<&str> = words.split_whitespace().collect();
        let (key, start_ts) = (words[1].as_bytes(), words[2].parse().unwrap());
        let version = encode_version(key, words.last().unwrap().parse().unwrap());
        let lock = Lock { primary: "a".into(), ts: start_ts, ttl_ms: 1, kind: Kind::Put, short_value: None };
        let (cf, key, value) = match words[0] {
            "lock" => (Cf::Lock, encode_key(key), Some(lock.encode())),
            "unlock" => (Cf::Lock, encode_key(key), None),
            "value" => (Cf::Default, version, Some("long".into())),
            "unvalue" => (Cf::Default, version, None),
            "commit" => {
                (Cf::Write, version, Some(Write { kind: Kind::Put, start_ts, short_value: None }.encode()))
            }
            "rollback" => (Cf::Write, version, Some(Write::rollback(start_ts).encode())),
            _ => (Cf::Write, version, None),
        };
        Change::Set(DataKey { cf, key: key.into() }, value)
    }

    /// Runs the checker on a test log, and returns the text of the first violation, if any. In the log,
    /// transaction 5 locks `a` and `b` and commits `a` at timestamp 7, and then `entries` follow. `entries`
    /// has `;` between log entries and `,` between an entry's changes, as in `commit b 5 7, unlock b 5`.
    fn violation_of(entries: &str) -> Option<String> {
        let all = format!("lock a 5, value a 5, lock b 5, value b 5; commit a 5 7, unlock a 5; {entries}");
        let entry = |words: &str| Applied {
            region_id: 1,
            index: 1,
            at: 0,
            changes: words.split(',').map(change).collect(),
        };
        check(&all.split(';').map(entry).collect::<Vec<_>>(), false).err().map(|violation| violation.seen)
    }

    #[test]
    fn invalid_mvcc_changes_are_reported_and_valid_ones_accepted() {
        let committed = "commit b 5 7, unlock b 5";
        for (invalid, expected, valid) in [
            ("commit b 5 7", "has already ended", committed),
            ("unlock b 5; commit b 5 7", "without a commit or rollback", "unlock b 5, commit b 5 7"),
            ("commit b 5 8, unlock b 5", "but committed at 7", committed),
            ("rollback b 5, unlock b 5, unvalue b 5", "is rolled back on this key", "rollback b 6"),
            ("lock b 6, value b 6", "transaction 5 was removed", "lock b 5, value b 5"),
            ("rollback c 8; lock c 8, value c 8", "has already ended", "rollback c 8; lock c 9, value c 9"),
            ("commit c 5 7, value c 5", "without an earlier lock", "commit a 5 7"),
            ("commit b 5 4", "not after its start", committed),
            ("rollback a 5", "already has one of transaction 5 at timestamp 7", "rollback a 6; rollback a 6"),
            ("rollback a 7", "already has one of transaction 5 at timestamp 7", "rollback a 8"),
            ("lock c 8; value c 8", "is missing", "lock c 8, value c 8"),
            ("collect a 7", "no lock or write record refers", "collect a 7, unvalue a 5"),
        ] {
            assert!(
                violation_of(invalid).is_some_and(|text| text.contains(expected)),
                "{invalid}: {:?}",
                violation_of(invalid)
            );
            assert_eq!(violation_of(valid), None, "{valid}");
        }
    }
}
