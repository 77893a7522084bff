//! Applies the snapshot isolation checker ([`harness::isolation`]) to the transactions of a cluster, and
//! checks the sums of bank transfers.

use std::collections::BTreeMap;

use bytes::Bytes;
pub use harness::isolation::Seen;
use harness::isolation::{self, Anomaly};

use super::rules::{ALL_OR_NOTHING, FIRST_WINS, SNAPSHOT_READ};
use super::{Verdict, Violation};

/// Checks that `found`, the data at the end of a run, is what the committed transactions wrote last.
///
/// # Errors
/// A violation of [`ALL_OR_NOTHING`].
pub fn check_end(history: &[Seen], found: &BTreeMap<Bytes, Bytes>) -> Verdict {
    isolation::check_end(history, found).map_err(to_violation)
}

pub(crate) fn to_violation(anomaly: Anomaly) -> Violation {
    let (rule, seen) = match anomaly {
        Anomaly::WrongRead(seen) => (&SNAPSHOT_READ, seen),
        Anomaly::LostUpdate(seen) => (&FIRST_WINS, seen),
        Anomaly::NotAtomic(seen) => (&ALL_OR_NOTHING, seen),
    };
    Violation { rule, node: 0, seen }
}

/// Checks transactions that only transfer money between `accounts` accounts, each starting at 0. The check
/// needs no timestamps.
///
/// # Errors
/// [`ALL_OR_NOTHING`], if a transaction read all accounts and their balances do not sum to 0.
pub fn check_sums(history: &[Seen], accounts: usize) -> Verdict {
    for txn in history {
        let read: BTreeMap<_, _> =
            txn.reads.iter().map(|(key, value)| (key, balance(value.as_ref()))).collect();
        let sum: i64 = read.values().sum();
        if read.len() == accounts && sum != 0 {
            let balances = read.iter().filter(|(_, balance)| **balance != 0);
            let balances = balances.map(|(key, balance)| format!("{} = {balance}", key.escape_ascii()));
            let txn = format!(
                "transaction {} read all accounts, and their balances sum to {sum} instead of 0: {}",
                txn.start_ts,
                Vec::from_iter(balances).join(", ")
            );
            return Err(Violation { rule: &ALL_OR_NOTHING, node: 0, seen: txn });
        }
    }
    Ok(())
}

/// Parses the stored balance of a bank account in the money transfer workload. An absent or malformed value
/// counts as 0.
pub fn balance(value: Option<&Bytes>) -> i64 {
    value.and_then(|value| str::from_utf8(value).ok()?.trim_end().parse().ok()).unwrap_or(0)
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
        isolation::check(history).map_err(to_violation).err().map(|violation| violation.rule.id)
    }

    #[test]
    fn legal_transaction_histories_pass() {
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
    fn each_known_bad_history_violates_its_expected_rule() {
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
    fn pessimistically_locked_key_is_checked_at_its_lock_timestamp() {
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
    fn reads_of_all_accounts_must_sum_to_the_total() {
        let adds_up = |reads: &[(&str, &str)]| check_sums(&[txn((1, 0), reads, &[])], 2).is_ok();
        assert!(adds_up(&[("x", "-2"), ("y", "2  "), ("x", "-2")]) && adds_up(&[("x", "-2")]));
        assert!(!adds_up(&[("x", "-2"), ("y", "1")]) && !adds_up(&[("x", "-2"), ("y", "")]));
    }

    #[test]
    fn final_data_must_match_the_last_committed_writes() {
        let history = [txn((1, 2), &[], &[("x", "1"), ("y", "1")]), txn((3, 4), &[], &[("x", "")])];
        let final_data = |pairs: &[(&'static str, &'static str)]| {
            pairs.iter().map(|(key, value)| (Bytes::from(*key), Bytes::from(*value))).collect()
        };
        assert!(check_end(&history, &final_data(&[("y", "1")])).is_ok());
        for wrong_data in [vec![], vec![("x", "1"), ("y", "1")], vec![("y", "2")]] {
            assert!(check_end(&history, &final_data(&wrong_data)).is_err(), "{wrong_data:?}");
        }
    }
}
