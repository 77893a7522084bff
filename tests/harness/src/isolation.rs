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
    for (transaction, seen) in history.iter().enumerate() {
        for (read, (key, found)) in seen.reads.iter().enumerate() {
            let versions = versions.get(key).map_or(&[][..], Vec::as_slice);
            check_read(seen.start_ts, key, found.as_ref(), versions, &|| source(transaction, read))?;
        }
        for (key, (locked_ts, found)) in &seen.locked {
            let versions = versions.get(key).map_or(&[][..], Vec::as_slice);
            check_read(*locked_ts, key, found.as_ref(), versions, &|| {
                "a pessimistic lock request".to_owned()
            })?;
            check_stays_locked(seen, key, *locked_ts, versions)?;
        }
    }
    Ok(())
}

/// Checks that the data at the end of a run is what the committed transactions in `history` wrote last.
/// `found` holds every key that has a value at that point.
///
/// # Errors
/// [`Anomaly::NotAtomic`], if a key differs from its last committed version.
pub fn check_end(history: &[Seen], found: &BTreeMap<Bytes, Bytes>) -> Verdict {
    for (key, versions) in committed_versions(history) {
        let Some((commit_ts, start_ts, expected)) = versions.last() else { continue };
        let is = found.get(&key);
        if is != *expected {
            let seen = format!(
                "at the end of the run {} is {}, but its last writer, transaction {start_ts} with commit \
                 timestamp {commit_ts}, set it to {}",
                name(&key),
                describe_value(is),
                describe_value(*expected)
            );
            return Err(Anomaly::NotAtomic(seen));
        }
    }
    Ok(())
}

/// Returns the committed versions of each key, oldest first.
fn committed_versions(history: &[Seen]) -> BTreeMap<Bytes, Vec<Version<'_>>> {
    let mut versions: BTreeMap<Bytes, Vec<Version<'_>>> = BTreeMap::new();
    for seen in history.iter().filter(|seen| seen.commit_ts > 0) {
        for (key, value) in &seen.writes {
            let start_ts = seen.locked.get(key).map_or(seen.start_ts, |(locked_ts, _)| *locked_ts);
            versions.entry(key.clone()).or_default().push((seen.commit_ts, start_ts, value.as_ref()));
        }
    }
    versions.values_mut().for_each(|versions| versions.sort_unstable());
    versions
}

fn check_first_committer_wins(key: &Bytes, versions: &[Version<'_>]) -> Verdict {
    for pair in versions.windows(2) {
        let [(earlier, one, _), (later, other, _)] = pair else { continue };
        if other <= earlier {
            let seen = format!(
                "{} was written by two overlapping transactions, so neither saw the other's write. \
                 Transaction {one} committed at timestamp {earlier}, and transaction {other} at {later}",
                name(key)
            );
            return Err(Anomaly::LostUpdate(seen));
        }
    }
    Ok(())
}

/// Checks that a pessimistic lock kept other writers out. The transaction `seen` locked `key` at `locked_ts`,
/// so no other transaction may have committed a write of `key` between then and the commit of `seen`.
fn check_stays_locked(seen: &Seen, key: &Bytes, locked_ts: u64, versions: &[Version<'_>]) -> Verdict {
    let Some((other, ..)) = versions.iter().find(|(ts, ..)| (locked_ts + 1..seen.commit_ts).contains(ts))
    else {
        return Ok(());
    };
    let seen = format!(
        "transaction {} locked {} at timestamp {locked_ts} and committed at {}, but another transaction \
         committed a write of that key at {other}",
        seen.start_ts,
        name(key),
        seen.commit_ts
    );
    Err(Anomaly::LostUpdate(seen))
}

fn check_read(
    start_ts: u64,
    key: &Bytes,
    found: Option<&Bytes>,
    versions: &[Version<'_>],
    source: &dyn Fn() -> String,
) -> Verdict {
    let visible = versions.iter().rev().find(|(commit_ts, ..)| *commit_ts <= start_ts);
    let expected = visible.and_then(|(.., value)| *value);
    if found == expected {
        return Ok(());
    }
    let why = match visible {
        None => "no version was committed before it started".to_owned(),
        Some((commit_ts, start_ts, _)) => {
            format!(
                "transaction {start_ts} set it to {} and committed at timestamp {commit_ts}",
                describe_value(expected)
            )
        }
    };
    let found = describe_value(found);
    let seen = format!("transaction {start_ts} read {} as {found} in {}, but {why}", name(key), source());
    Err(Anomaly::WrongRead(seen))
}

fn name(key: &Bytes) -> String {
    key.escape_ascii().to_string()
}

fn describe_value(value: Option<&Bytes>) -> String {
    value.map_or("nothing".to_owned(), |value| format!("{:?}", name(value).trim_end()))
}
