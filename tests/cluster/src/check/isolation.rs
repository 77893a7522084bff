//! A snapshot isolation checker that uses timestamps. They determine what each transaction must see, so no
//! search is needed.
//!
//! | check | rule |
//! |---|---|
//! | each read returns the newest version committed by its transaction's start | [`SNAPSHOT_READ`] |
//! | no two committed transactions that write the same key overlap in time | [`FIRST_WINS`] |
//! | a transaction commits all its keys at one timestamp, or none | [`ALL_OR_NOTHING`] |
//!
//! Two transactions may both commit if each reads what the other writes and they write different keys (*write
//! skew*). Snapshot isolation allows this, and so does the checker.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::rules::{ALL_OR_NOTHING, FIRST_WINS, SNAPSHOT_READ};
use super::{Verdict, Violation};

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
/// The first violated rule.
pub fn check(history: &[Seen]) -> Verdict {
    let versions = versions(history);
    for (key, versions) in &versions {
        check_first_wins(key, versions)?;
    }
    for seen in history {
        for (key, found) in &seen.reads {
            check_read(seen.start_ts, key, found.as_ref(), versions.get(key).map_or(&[], Vec::as_slice))?;
        }
        for (key, (locked_ts, found)) in &seen.locked {
            let versions = versions.get(key).map_or(&[][..], Vec::as_slice);
            check_read(*locked_ts, key, found.as_ref(), versions)?;
            check_stays_locked(seen, key, *locked_ts, versions)?;
        }
    }
    Ok(())
}

/// Checks that the data at the end of a run is what the committed transactions in `history` wrote last.
/// `found` holds every key that has a value at that point.
///
/// # Errors
/// A violation of the rule [`ALL_OR_NOTHING`], if a key differs from its last committed version.
pub fn check_end(history: &[Seen], found: &BTreeMap<Bytes, Bytes>) -> Verdict {
    for (key, versions) in versions(history) {
        let Some((commit_ts, start_ts, expected)) = versions.last() else { continue };
        let is = found.get(&key);
        if is != *expected {
            let seen = format!(
                "at the end of the run {} is {}, but its last writer, transaction {start_ts} with commit \
                 timestamp {commit_ts}, set it to {}",
                name(&key),
                told(is),
                told(*expected)
            );
            return Err(Violation { rule: &ALL_OR_NOTHING, node: 0, seen });
        }
    }
    Ok(())
}

/// Checks transactions that only transfer money between `accounts` accounts, each starting at 0. The check
/// needs no timestamps.
///
/// # Errors
/// [`ALL_OR_NOTHING`], if a transaction read all accounts and their balances do not sum to 0.
pub fn check_sums(history: &[Seen], accounts: usize) -> Verdict {
    for seen in history {
        let read: BTreeMap<_, _> =
            seen.reads.iter().map(|(key, value)| (key, balance(value.as_ref()))).collect();
        let sum: i64 = read.values().sum();
        if read.len() == accounts && sum != 0 {
            let seen = format!(
                "transaction {} read all accounts, and their balances sum to {sum} instead of 0",
                seen.start_ts
            );
            return Err(Violation { rule: &ALL_OR_NOTHING, node: 0, seen });
        }
    }
    Ok(())
}

/// Parses the stored balance of a bank account in the money transfer workload. An absent or malformed value
/// counts as 0.
pub fn balance(value: Option<&Bytes>) -> i64 {
    value.and_then(|value| str::from_utf8(value).ok()?.trim_end().parse().ok()).unwrap_or(0)
}

/// Returns the committed versions of each key, oldest first.
fn versions(history: &[Seen]) -> BTreeMap<Bytes, Vec<Version<'_>>> {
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

fn check_first_wins(key: &Bytes, versions: &[Version<'_>]) -> Verdict {
    for pair in versions.windows(2) {
        let [(earlier, one, _), (later, other, _)] = pair else { continue };
        if other <= earlier {
            let seen = format!(
                "{} was written by two overlapping transactions, so neither saw the other's write. \
                 Transaction {one} committed at timestamp {earlier}, and transaction {other} at {later}",
                name(key)
            );
            return Err(Violation { rule: &FIRST_WINS, node: 0, seen });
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
    Err(Violation { rule: &FIRST_WINS, node: 0, seen })
}

fn check_read(start_ts: u64, key: &Bytes, found: Option<&Bytes>, versions: &[Version<'_>]) -> Verdict {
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
                told(expected)
            )
        }
    };
    let found = told(found);
    let seen = format!("transaction {start_ts} read {} as {found}, but {why}", name(key));
    Err(Violation { rule: &SNAPSHOT_READ, node: 0, seen })
}

fn name(key: &Bytes) -> String {
    key.escape_ascii().to_string()
}

fn told(value: Option<&Bytes>) -> String {
    value.map_or("nothing".to_owned(), |value| format!("{:?}", name(value).trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn txn(span: (u64, u64), reads: &[(&str, &str)], writes: &[(&str, &str)]) -> Seen {
        let value = |text: &str| (!text.is_empty()).then(|| Bytes::copy_from_slice(text.as_bytes()));
        let pair = |(key, text): &(&str, &str)| (Bytes::copy_from_slice(key.as_bytes()), value(text));
        Seen {
            start_ts: span.0,
            commit_ts: span.1,
            reads: reads.iter().map(pair).collect(),
            writes: writes.iter().map(pair).collect(),
            locked: BTreeMap::new(),
        }
    }

    fn broken(history: &[Seen]) -> Option<&'static str> {
        check(history).err().map(|violation| violation.rule.id)
    }

    #[test]
    fn legal_histories_pass() {
        let put = txn((1, 2), &[], &[("x", "1"), ("y", "1")]);
        for history in [
            vec![put.clone(), txn((3, 4), &[("x", "1")], &[("x", "")]), txn((5, 0), &[("x", "")], &[])],
            // A transaction does not see writes that commit after it starts.
            vec![put.clone(), txn((3, 9), &[("x", "1")], &[("z", "1")]), txn((4, 5), &[], &[("x", "2")])],
            // Write skew: each has read what the other one writes.
            vec![
                put.clone(),
                txn((3, 6), &[("x", "1"), ("y", "1")], &[("x", "0")]),
                txn((4, 5), &[("x", "1"), ("y", "1")], &[("y", "0")]),
            ],
            // An aborted transaction may overlap any other.
            vec![put.clone(), txn((3, 5), &[], &[("x", "2")]), txn((4, 0), &[("x", "1")], &[("x", "3")])],
            // A transaction starts right after another has committed.
            vec![put, txn((3, 0), &[("y", "1")], &[]), txn((3, 4), &[], &[("x", "2")])],
        ] {
            assert_eq!(broken(&history), None, "{history:?}");
        }
    }

    #[test]
    fn known_bad_histories_are_told_apart() {
        let put = txn((1, 2), &[], &[("x", "1"), ("y", "1")]);
        let reads = |span, reads: &[(&str, &str)]| txn(span, reads, &[]);
        for (history, rule) in [
            // Lost update.
            (
                vec![put.clone(), txn((3, 5), &[], &[("x", "2")]), txn((4, 6), &[], &[("x", "3")])],
                FIRST_WINS.id,
            ),
            // Dirty reads: from an aborted transaction, and from one that commits later.
            (
                vec![put.clone(), txn((3, 0), &[], &[("x", "2")]), reads((4, 0), &[("x", "2")])],
                SNAPSHOT_READ.id,
            ),
            (
                vec![put.clone(), txn((3, 5), &[], &[("x", "2")]), reads((4, 0), &[("x", "2")])],
                SNAPSHOT_READ.id,
            ),
            // Read skew: x is from before a commit, and y from after it.
            (
                vec![
                    put.clone(),
                    txn((3, 4), &[], &[("x", "2"), ("y", "2")]),
                    reads((5, 0), &[("x", "1"), ("y", "2")]),
                ],
                SNAPSHOT_READ.id,
            ),
            // A missed deletion, and a missed commit at exactly the start timestamp.
            (
                vec![put.clone(), txn((3, 4), &[], &[("x", "")]), reads((5, 0), &[("x", "1")])],
                SNAPSHOT_READ.id,
            ),
            (vec![put.clone(), reads((2, 0), &[("x", "")])], SNAPSHOT_READ.id),
            // A value that was never written.
            (vec![put, reads((3, 0), &[("z", "1")])], SNAPSHOT_READ.id),
        ] {
            assert_eq!(broken(&history), Some(rule), "{history:?}");
        }
    }

    #[test]
    fn a_pessimistic_lock_moves_the_start_of_its_key() {
        let (first, second) = (txn((1, 2), &[], &[("x", "1")]), txn((4, 5), &[], &[("x", "2")]));
        for (locked_ts, found, writes, rule) in [
            (6, "2", &[("x", "3")][..], None),
            (6, "1", &[("x", "3")], Some(SNAPSHOT_READ.id)),
            (4, "1", &[("x", "3")], Some(FIRST_WINS.id)),
            (4, "1", &[], Some(FIRST_WINS.id)),
        ] {
            let locked = BTreeMap::from([("x".into(), (locked_ts, Some(found.into())))]);
            let locking = Seen { locked, ..txn((3, 7), &[("x", "1")], writes) };
            assert_eq!(broken(&[first.clone(), second.clone(), locking]), rule, "{locked_ts} {found}");
        }
    }

    #[test]
    fn who_sees_all_accounts_sees_all_money() {
        let adds_up = |reads: &[(&str, &str)]| check_sums(&[txn((1, 0), reads, &[])], 2).is_ok();
        assert!(adds_up(&[("x", "-2"), ("y", "2  "), ("x", "-2")]) && adds_up(&[("x", "-2")]));
        assert!(!adds_up(&[("x", "-2"), ("y", "1")]) && !adds_up(&[("x", "-2"), ("y", "")]));
    }

    #[test]
    fn what_is_left_is_what_the_last_one_has_made() {
        let history = [txn((1, 2), &[], &[("x", "1"), ("y", "1")]), txn((3, 4), &[], &[("x", "")])];
        let left = |pairs: &[(&'static str, &'static str)]| {
            pairs.iter().map(|(key, value)| (Bytes::from(*key), Bytes::from(*value))).collect()
        };
        assert!(check_end(&history, &left(&[("y", "1")])).is_ok());
        for wrong in [vec![], vec![("x", "1"), ("y", "1")], vec![("y", "2")]] {
            assert!(check_end(&history, &left(&wrong)).is_err(), "{wrong:?}");
        }
    }
}
