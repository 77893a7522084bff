//! A snapshot isolation checker that uses timestamps. They determine what each transaction must see, so no
//! search is needed.
//!
//! | check | anomaly |
//! |---|---|
//! | each read returns the newest version committed by its transaction's start | [`Anomaly::WrongRead`] |
//! | no two committed transactions that write the same key overlap in time | [`Anomaly::LostUpdate`] |
//! | a transaction commits all its keys at one timestamp, or none | [`Anomaly::NotAtomic`] |
//!
//! Two transactions may both commit if each reads what the other writes and they write different keys (*write
//! skew*). Snapshot isolation allows this, and so does the checker.

use std::collections::BTreeMap;

use bytes::Bytes;

/// A violation of snapshot isolation, with its description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Anomaly {
    /// A read returned another version than the one in its snapshot.
    WrongRead(String),
    /// Two overlapping transactions both committed a write of one key.
    LostUpdate(String),
    /// A committed write is missing from the final data.
    NotAtomic(String),
}

type Verdict = Result<(), Anomaly>;

/// A transaction, as its client saw it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Seen {
    /// The start timestamp.
    pub start_ts: u64,
    /// The commit timestamp, or 0 if the transaction did not commit.
    pub commit_ts: u64,
    /// The keys that the transaction read, with the values found. Reads of its own writes are omitted.
    pub reads: Vec<(Bytes, Option<Bytes>)>,
    /// The transaction's writes. `None` is a deletion.
    pub writes: BTreeMap<Bytes, Option<Bytes>>,
    /// The keys on which the transaction took pessimistic locks. Each maps to the timestamp of the lock and
    /// the value that the transaction read under it. When the checker looks for write conflicts on such a
    /// key, it uses the lock's timestamp instead of the transaction's start timestamp.
    pub locked: BTreeMap<Bytes, (u64, Option<Bytes>)>,
}

/// A version of a key: commit timestamp, start timestamp, and value.
type Version<'a> = (u64, u64, Option<&'a Bytes>);

/// Checks a history of transactions whose outcomes are known.
///
/// # Errors
/// The first anomaly.
pub fn check(history: &[Seen]) -> Verdict {
    check_with_sources(history, &|_, _| "a get".to_owned())
}

/// Does what [`check`] does, for transactions that also read with scans. `source` names the call that
/// returned a value, given the position of the transaction in `history` and of the value in its `reads`.
///
/// # Errors
/// The first anomaly.
pub fn check_with_sources(history: &[Seen], source: &dyn Fn(usize, usize) -> String) -> Verdict {
    let versions = committed_versions(history);
    for (key, versions) in &versions {
        check_first_committer_wins(key, versions)?;
    }
    for (transaction_index, transaction) in history.iter().enumerate() {
        for (read_index, (key, value)) in transaction.reads.iter().enumerate() {
            let versions = versions.get(key).map_or(&[][..], Vec::as_slice);
            check_read(transaction.start_ts, key, value.as_ref(), versions, &|| {
                source(transaction_index, read_index)
            })?;
        }
        for (key, (locked_ts, value)) in &transaction.locked {
            let versions = versions.get(key).map_or(&[][..], Vec::as_slice);
            check_read(*locked_ts, key, value.as_ref(), versions, &|| {
                "a pessimistic lock request".to_owned()
            })?;
            check_stays_locked(transaction, key, *locked_ts, versions)?;
        }
    }
    Ok(())
}

/// Checks that the data at the end of a run is what the committed transactions in `history` wrote last.
/// `final_values` holds every key that has a value at that point.
///
/// # Errors
/// [`Anomaly::NotAtomic`], if a key differs from its last committed version.
pub fn check_end(history: &[Seen], final_values: &BTreeMap<Bytes, Bytes>) -> Verdict {
    for (key, versions) in committed_versions(history) {
        let Some((commit_ts, start_ts, expected)) = versions.last() else { continue };
        let actual = final_values.get(&key);
        if actual != *expected {
            let observation = format!(
                "at the end of the run {} is {}, but its last writer, transaction {start_ts} with commit \
                 timestamp {commit_ts}, set it to {}",
                name(&key),
                describe_value(actual),
                describe_value(*expected)
            );
            return Err(Anomaly::NotAtomic(observation));
        }
    }
    Ok(())
}

/// Returns the committed versions of each key, oldest first.
fn committed_versions(history: &[Seen]) -> BTreeMap<Bytes, Vec<Version<'_>>> {
    let mut versions: BTreeMap<Bytes, Vec<Version<'_>>> = BTreeMap::new();
    for transaction in history.iter().filter(|transaction| transaction.commit_ts > 0) {
        for (key, value) in &transaction.writes {
            let start_ts =
                transaction.locked.get(key).map_or(transaction.start_ts, |(locked_ts, _)| *locked_ts);
            versions.entry(key.clone()).or_default().push((transaction.commit_ts, start_ts, value.as_ref()));
        }
    }
    versions.values_mut().for_each(|versions| versions.sort_unstable());
    versions
}

fn check_first_committer_wins(key: &Bytes, versions: &[Version<'_>]) -> Verdict {
    for pair in versions.windows(2) {
        let [(earlier_commit_ts, earlier_start_ts, _), (later_commit_ts, later_start_ts, _)] = pair else {
            continue;
        };
        if later_start_ts <= earlier_commit_ts {
            let observation = format!(
                "{} was written by two overlapping transactions, so neither saw the other's write. \
                 Transaction {earlier_start_ts} committed at timestamp {earlier_commit_ts}, and transaction \
                 {later_start_ts} at {later_commit_ts}",
                name(key)
            );
            return Err(Anomaly::LostUpdate(observation));
        }
    }
    Ok(())
}

/// Checks that a pessimistic lock kept other writers out. `transaction` locked `key` at `locked_ts`,
/// so no other transaction may have committed a write of `key` between then and the commit of `transaction`.
fn check_stays_locked(transaction: &Seen, key: &Bytes, locked_ts: u64, versions: &[Version<'_>]) -> Verdict {
    let Some((other_commit_ts, ..)) =
        versions.iter().find(|(ts, ..)| (locked_ts + 1..transaction.commit_ts).contains(ts))
    else {
        return Ok(());
    };
    let observation = format!(
        "transaction {} locked {} at timestamp {locked_ts} and committed at {}, but another transaction \
         committed a write of that key at {other_commit_ts}",
        transaction.start_ts,
        name(key),
        transaction.commit_ts
    );
    Err(Anomaly::LostUpdate(observation))
}

fn check_read(
    start_ts: u64,
    key: &Bytes,
    actual: Option<&Bytes>,
    versions: &[Version<'_>],
    source: &dyn Fn() -> String,
) -> Verdict {
    let visible = versions.iter().rev().find(|(commit_ts, ..)| *commit_ts <= start_ts);
    let expected = visible.and_then(|(.., value)| *value);
    if actual == expected {
        return Ok(());
    }
    let explanation = match visible {
        None => "no version was committed before it started".to_owned(),
        Some((commit_ts, start_ts, _)) => {
            format!(
                "transaction {start_ts} set it to {} and committed at timestamp {commit_ts}",
                describe_value(expected)
            )
        }
    };
    let actual = describe_value(actual);
    let observation =
        format!("transaction {start_ts} read {} as {actual} in {}, but {explanation}", name(key), source());
    Err(Anomaly::WrongRead(observation))
}

fn name(key: &Bytes) -> String {
    key.escape_ascii().to_string()
}

fn describe_value(value: Option<&Bytes>) -> String {
    value.map_or("nothing".to_owned(), |value| format!("{:?}", name(value).trim_end()))
}
