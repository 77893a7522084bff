//! The transactions that simulated clients run, and the checks of their results at the end of a run.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use harness::plan::NOTHING;
use harness::rule::Violation;
use harness::simulation::Wrong;
use kv::client::{Error, Transaction};
use kv::codec::{encode_key, split_version};
use kv::engine::Cf;
use kv::txn::mvcc::{Kind, SHORT_VALUE_BYTES_MAX, Write};
use verdict::{Operation, TxnAct};

use super::link::SimLink;
use crate::check::cycles::{self, Appender};
use crate::check::history::DataKey;
use crate::check::isolation::{self, Seen};
use crate::check::log_order::{Applied, Change};
use crate::check::records;
use crate::check::rules::ALL_OR_NOTHING;
use crate::check::words::shorten_timestamps;
use crate::sim::World;

/// The first key number that stands for a transactional key. The requests that are generated for a run name
/// keys by number, and lower numbers stand for keys of the raw API.
pub const FIRST_TXN_KEY: u64 = 1_000;
/// The prefix of all transactional keys, and of no others.
const PREFIX: &str = "t";
/// The number of transactional keys.
pub const TXN_KEY_COUNT: u64 = 8;

/// Converts a key number into the key that the simulated transactions read and write. The key is a fixed
/// prefix followed by `number`, padded to three digits.
pub fn key(number: u64) -> Bytes {
    format!("{PREFIX}{number:03}").into()
}

/// Returns the transactional keys that the bit mask `mask` selects: bit `n` stands for key number `n`.
fn keys_in_mask(mask: u64) -> impl Iterator<Item = Bytes> {
    (0..TXN_KEY_COUNT).filter(move |number| mask >> number & 1 == 1).map(key)
}

/// The outcome of a transaction, as its client saw it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReportedOutcome {
    /// The client has learned nothing about whether its transaction committed.
    #[default]
    Nothing,
    /// The transaction committed at this timestamp.
    Committed(u64),
    /// The transaction had no effect.
    Failed,
}

/// A client's record of one transaction.
#[derive(Clone, Debug, Default)]
pub struct TxnRecord {
    /// The transaction's timestamps, reads and writes.
    pub seen: Seen,
    /// The positions in `seen.reads` of the values that the transaction's scan returned or left out.
    pub scanned: Range<usize>,
    /// The outcome that the client saw.
    pub reported: ReportedOutcome,
    /// The transaction's primary key, whose write record decides whether the transaction has committed. It is
    /// chosen just before the commit.
    pub primary: Bytes,
}

/// A record of one transaction's timestamps, reads, writes and outcome. The simulated client writes it, and
/// the simulation reads it to check the run. The client updates it after each step, because the client may
/// crash at any point.
pub type SharedTxnRecord = Arc<Mutex<TxnRecord>>;

/// Runs one simulated transaction with the real client code. `txn_plan` describes what the transaction does,
/// and `link` is its connection to the simulated cluster. Its reads, writes and outcome are recorded in
/// `record`, so that they can be checked later.
pub async fn run(mut link: SimLink, txn_plan: TxnAct, record: SharedTxnRecord) {
    link.lock().skew_percent = txn_plan.skew_percent;
    let reported = execute_transaction(&mut link, txn_plan, &record).await;
    record.lock().expect("no panic poisons this lock").reported = match reported {
        Ok(commit_ts) => ReportedOutcome::Committed(commit_ts),
        Err(Error::Unknown(_)) => ReportedOutcome::Nothing,
        Err(_) => ReportedOutcome::Failed,
    };
}

async fn execute_transaction(
    link: &mut SimLink,
    txn_plan: TxnAct,
    record: &SharedTxnRecord,
) -> kv::client::Result<u64> {
    let update_seen =
        |change: &dyn Fn(&mut Seen)| change(&mut record.lock().expect("no panic poisons this lock").seen);
    let uses_real_policy = link.lock().uses_real_policy;
    let mut txn = Transaction::begin(link).await?;
    let start_ts = txn.start_ts();
    update_seen(&|seen| seen.start_ts = start_ts);
    txn.set_lock_ttl(txn_plan.ttl_ms);
    txn.set_one_phase_commit(txn_plan.one_phase);
    read_keys(&mut txn, keys_in_mask(txn_plan.reads).collect(), uses_real_policy, record).await?;
    if txn_plan.scans {
        let pairs = txn.scan(&key(0), &key(TXN_KEY_COUNT), TXN_KEY_COUNT as usize + 1).await?;
        let pairs: BTreeMap<Bytes, Bytes> = pairs.into_iter().collect();
        // Record missing keys as absent. Also record any unexpected keys that the scan returned.
        let all_keys = keys_in_mask(u64::MAX).chain(pairs.keys().cloned());
        let reads: Vec<(Bytes, Option<Bytes>)> =
            all_keys.map(|key| (key.clone(), pairs.get(&key).cloned())).collect();
        let mut record = record.lock().expect("no panic poisons this lock");
        record.scanned = record.seen.reads.len()..record.seen.reads.len() + reads.len();
        record.seen.reads.extend(reads);
    }
    let locked = lock_keys(&mut txn, txn_plan, record).await?;
    let mut writes = BTreeMap::new();
    let width = if txn_plan.is_long { SHORT_VALUE_BYTES_MAX + 1 } else { 0 };
    for (nth, key) in keys_in_mask(txn_plan.writes).enumerate() {
        let is_removed = keys_in_mask(txn_plan.removes).any(|removed| removed == key);
        let value = if txn_plan.appends || txn_plan.pays {
            let found = match locked.get(&key) {
                Some(found) => found.clone(),
                None => {
                    let found = txn.get(&key).await?;
                    update_seen(&|seen| seen.reads.push((key.clone(), found.clone())));
                    found
                }
            };
            let balance_change = if nth == 0 { 1 - i64::from(txn_plan.writes.count_ones()) } else { 1 };
            let found = found.as_ref();
            Some(if txn_plan.pays {
                (isolation::balance(found) + balance_change).to_string()
            } else {
                append_txn_id(found, start_ts)
            })
        } else {
            (!is_removed).then(|| format!("by {start_ts}"))
        };
        writes.insert(key, value.map(|value| Bytes::from(format!("{value:width$}"))));
    }
    for (key, value) in writes.clone() {
        match value {
            Some(value) => txn.put(key, value),
            None => txn.delete(key),
        }
    }
    update_seen(&|seen| seen.writes = writes.clone());
    record.lock().expect("no panic poisons this lock").primary =
        txn.primary_key().cloned().unwrap_or_default();
    let committed = txn.commit().await?;
    let commit_ts = committed.commit_ts;
    record.lock().expect("no panic poisons this lock").reported = ReportedOutcome::Committed(commit_ts);
    committed.commit_secondaries(link).await;
    Ok(commit_ts)
}

/// Reads `keys`, with batch gets if `is_batched` is set, and records the values.
async fn read_keys(
    txn: &mut Transaction<'_, SimLink>,
    keys: Vec<Bytes>,
    is_batched: bool,
    record: &SharedTxnRecord,
) -> kv::client::Result<()> {
    let record_read = |read| record.lock().expect("no panic poisons this lock").seen.reads.push(read);
    if is_batched {
        let values = txn.get_all(&keys).await?;
        keys.into_iter().zip(values).for_each(record_read);
    } else {
        for key in keys {
            let found = txn.get(&key).await?;
            record_read((key, found));
        }
    }
    Ok(())
}

/// Takes a pessimistic lock on each key in `txn_plan.locks`, and returns the value read from each key. Half
/// of the clients lock their keys in reverse order, to provoke deadlocks. The simulation has no deadlock
/// detector, so a deadlock ends when one of its locks expires.
async fn lock_keys(
    txn: &mut Transaction<'_, SimLink>,
    txn_plan: TxnAct,
    record: &SharedTxnRecord,
) -> kv::client::Result<BTreeMap<Bytes, Option<Bytes>>> {
    let (mut keys_to_lock, mut locked) = (Vec::from_iter(keys_in_mask(txn_plan.locks)), BTreeMap::new());
    if txn_plan.client.is_multiple_of(2) {
        keys_to_lock.reverse();
    }
    for key in keys_to_lock {
        let found = txn.get_for_update(&key).await?;
        let read = (txn.for_update_ts(), found.clone());
        record.lock().expect("no panic poisons this lock").seen.locked.insert(key.clone(), read);
        locked.insert(key, found);
    }
    Ok(locked)
}

/// Appends the transaction id `id` to `list`, a stored value that holds ids separated by spaces, and
/// returns the new value. A checker later reads these lists to learn in which order transactions wrote each
/// key.
fn append_txn_id(list: Option<&Bytes>, id: u64) -> String {
    list.map_or_else(|| id.to_string(), |list| format!("{} {id}", list.escape_ascii()))
}

/// Parses a stored value as a list of transaction ids.
fn parse_txn_ids(list: Option<&Bytes>) -> Vec<u64> {
    let text = list.and_then(|list| std::str::from_utf8(list).ok()).unwrap_or_default();
    text.split_whitespace().filter_map(|id| id.parse().ok()).collect()
}

/// The transaction that reads all keys at the end of a run.
pub const FINAL_READ_TXN: TxnAct = TxnAct { client: 1, scans: true, ttl_ms: 1, ..NOTHING };

/// Returns whether the applied log entry `entry` changes any transactional key. Clients of the raw API never
/// access those keys.
pub fn changes_txn_keys(entry: &Applied) -> bool {
    let is_txn_key = |key: &Bytes| key.starts_with(PREFIX.as_bytes());
    entry.changes.iter().any(|change| match change {
        Change::Set(key, _) => is_txn_key(&key.key),
        Change::Clear { start, .. } => is_txn_key(start),
    })
}

impl World<'_> {
    /// Checks the MVCC records, snapshot isolation, and the final data. A violation shows timestamps in the
    /// short form that the event log and the trace use.
    pub fn check_transactions(&self) -> Result<(), Wrong> {
        if self.txn_clients.records.is_empty() || !self.layers.relation || !self.has_complete_log() {
            return Ok(());
        }
        self.check_transaction_rules()
            .map_err(|violation| Violation { seen: shorten_timestamps(&violation.seen), ..violation }.into())
    }

    fn check_transaction_rules(&self) -> Result<(), Violation> {
        let log = self.lock_shared().checker.log();
        let one_phase = self.has_transaction(|txn_plan| txn_plan.one_phase);
        records::check(log.iter().filter(|entry| changes_txn_keys(entry)), one_phase)?;
        let (mut history, commits) = (Vec::new(), committed_writes(&log));
        for record in &self.txn_clients.records {
            let record = record.lock().expect("no panic poisons this lock").clone();
            let primary = encode_key(&record.primary);
            let commit_ts = commits.get(&(record.seen.start_ts, primary)).copied().unwrap_or(0);
            let seen = Seen { commit_ts, ..record.seen };
            check_reported_outcome(&seen, record.reported)?;
            history.push(seen);
        }
        let final_reads = history.last().map(|seen| &seen.reads[..]).unwrap_or_default();
        let found =
            final_reads.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
        if self.has_transaction(|txn_plan| txn_plan.appends) {
            cycles::check(&self.append_history())?;
        }
        let source = |transaction: usize, read: usize| {
            let record = self.txn_clients.records[transaction].lock().expect("no panic poisons this lock");
            if record.scanned.contains(&read) { "a scan" } else { "a get" }.to_owned()
        };
        harness::isolation::check_with_sources(&history, &source).map_err(isolation::to_violation)?;
        if self.has_transaction(|txn_plan| txn_plan.pays) {
            isolation::check_sums(&history, TXN_KEY_COUNT as usize)?;
        }
        isolation::check_end(&history, &found).map_err(|violation| {
            let reader = history.last().map_or(0, |seen| seen.start_ts);
            let outcome = if final_reads.is_empty() { "failed" } else { "succeeded" };
            let seen = format!("{}. The final scan, by transaction {reader}, {outcome}", violation.seen);
            Violation { seen, ..violation }
        })
    }

    fn has_transaction(&self, predicate: impl Fn(&TxnAct) -> bool) -> bool {
        self.plan.operations.iter().any(|timed| matches!(&timed.what, Operation::Txn(act) if predicate(act)))
    }

    /// Returns one `Appender` record per transaction, with its start timestamp, the values that it read, and
    /// whether it failed. Each value is a list to which earlier writers have appended their ids. A checker
    /// searches these records for dependency cycles that violate snapshot isolation.
    fn append_history(&self) -> Vec<Appender> {
        let appender = |record: &SharedTxnRecord| {
            let TxnRecord { seen, reported, .. } = record.lock().expect("no panic poisons this lock").clone();
            let reads =
                seen.reads.iter().map(|(key, list)| (key.clone(), parse_txn_ids(list.as_ref()))).collect();
            Appender { name: seen.start_ts, has_failed: reported == ReportedOutcome::Failed, reads }
        };
        self.txn_clients.records.iter().map(appender).collect()
    }
}

/// Finds the committed MVCC write records in the applied Raft entries `log`. Returns a map from (start
/// timestamp, encoded key) to the commit timestamp.
fn committed_writes(log: &[Applied]) -> BTreeMap<(u64, Vec<u8>), u64> {
    let changes = log.iter().flat_map(|entry| &entry.changes);
    let commit = |change: &Change| {
        let Change::Set(DataKey { cf: Cf::Write, key }, Some(value)) = change else { return None };
        let write = Write::decode(value.clone()).ok().filter(|write| write.kind != Kind::Rollback)?;
        let (key, commit_ts) = split_version(key)?;
        Some(((write.start_ts, key.to_vec()), commit_ts))
    };
    changes.filter_map(commit).collect()
}

/// Checks that the outcome reported to a transaction's client matches the outcome recorded on its primary
/// key.
fn check_reported_outcome(seen: &Seen, reported: ReportedOutcome) -> Result<(), Violation> {
    let (start_ts, commit_ts) = (seen.start_ts, seen.commit_ts);
    let seen = match reported {
        ReportedOutcome::Committed(ts) if ts != commit_ts && !seen.writes.is_empty() => format!(
            "the client of transaction {start_ts} was told that it committed at timestamp {ts}, but on its \
             primary key {}",
            if commit_ts == 0 {
                "it is not committed".to_owned()
            } else {
                format!("it is committed at timestamp {commit_ts}")
            }
        ),
        ReportedOutcome::Failed if commit_ts > 0 => format!(
            "the client of transaction {start_ts} was told that it had no effect, but on its primary key it \
             is committed at timestamp {commit_ts}"
        ),
        _ => return Ok(()),
    };
    Err(Violation { rule: &ALL_OR_NOTHING, node: 0, seen })
}
