//! A snapshot isolation checker that uses no timestamps, as an independent check on [`super::isolation`].
//!
//! Transactions append their ids to lists. Each list that is read reveals the order of its writes, and which
//! writes the reader has not yet seen. This gives a dependency graph:
//!
//! | edge | from | to |
//! |---|---|---|
//! | `dependencies` | the writer of a version | its readers, and the writer of the next version |
//! | `anti_dependencies` | a reader of a version | the writer of the next version |
//!
//! Snapshot isolation allows exactly the histories in which each cycle has two edges of the second kind in a
//! row (Adya, *Weak Consistency*, 1999; Cerone and Gotsman, *Analysing Snapshot Isolation*, JACM 2018). Lists
//! come from Elle (Kingsbury and Alvaro, VLDB 2020).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::rules::SNAPSHOT_READ;
use super::{Verdict, Violation};

/// A client's record of one transaction in the list-append workload. In that workload, each key holds a list
/// of transaction ids. A transaction reads some keys, and appends its own id to the lists that it writes.
#[derive(Clone, Debug, Default)]
pub struct Appender {
    /// The transaction's id. Each key holds a list of ids, and the transaction appends this id to the lists
    /// that it writes.
    pub name: u64,
    /// Whether the client was told that the transaction had no effect.
    pub has_failed: bool,
    /// The reads that the transaction made before it wrote. Each element holds a key and the value that was
    /// read. A value is a list of transaction ids, because every transaction writes by appending its own id.
    pub reads: Vec<(Bytes, Vec<u64>)>,
}

/// Checks that `history` satisfies snapshot isolation. Each key must hold a list of transaction ids, and each
/// write must append the writer's id to such a list.
///
/// # Errors
/// A violation of the rule [`SNAPSHOT_READ`].
pub fn check(history: &[Appender]) -> Verdict {
    let lists = longest_lists(history)?;
    let failed: BTreeSet<u64> = history.iter().filter(|txn| txn.has_failed).map(|txn| txn.name).collect();
    for (key, list) in &lists {
        if let Some(name) = list.iter().find(|name| failed.contains(*name)) {
            let key = key.escape_ascii();
            return snapshot_read_violation(format!(
                "{key} contains the write of transaction {name}, whose client was told that it had no effect"
            ));
        }
    }
    let graph = DependencyGraph::new(history, &lists);
    match graph.find_cycle() {
        None => Ok(()),
        Some(cycle) => {
            let names: Vec<String> = cycle.iter().map(u64::to_string).collect();
            let steps = cycle.iter().zip(cycle.iter().cycle().skip(1));
            snapshot_read_violation(format!(
                "the transactions {} form a dependency cycle: each must precede the next, and the last \
                 must precede the first. {}",
                names.join(", "),
                Vec::from_iter(steps.map(|(from, to)| graph.describe_step(*from, *to))).join(". ")
            ))
        }
    }
}

fn snapshot_read_violation<T>(seen: String) -> Result<T, Violation> {
    Err(Violation { rule: &SNAPSHOT_READ, node: 0, seen })
}

/// Returns the longest list of transaction ids that was read from each key, and checks that every other read
/// of that key is a prefix of it.
fn longest_lists(history: &[Appender]) -> Result<BTreeMap<&Bytes, &[u64]>, Violation> {
    let mut longest: BTreeMap<&Bytes, &[u64]> = BTreeMap::new();
    for (key, list) in history.iter().flat_map(|txn| &txn.reads) {
        let longest_list = longest.entry(key).or_default();
        let (short, long) = if list.len() > longest_list.len() {
            (*longest_list, &list[..])
        } else {
            (&list[..], *longest_list)
        };
        if !long.starts_with(short) {
            return snapshot_read_violation(format!(
                "{} was read as both {short:?} and {long:?}, and neither is a prefix of the other",
                key.escape_ascii()
            ));
        }
        *longest_list = long;
    }
    for (key, list) in &longest {
        if list.iter().collect::<BTreeSet<_>>().len() < list.len() {
            return snapshot_read_violation(format!(
                "the list stored under {} contains the same transaction id twice: {list:?}",
                key.escape_ascii()
            ));
        }
    }
    Ok(longest)
}

/// The dependency graph of transactions.
#[derive(Default)]
struct DependencyGraph {
    dependencies: BTreeMap<u64, BTreeSet<u64>>,
    anti_dependencies: BTreeMap<u64, BTreeSet<u64>>,
}

impl DependencyGraph {
    fn new(history: &[Appender], lists: &BTreeMap<&Bytes, &[u64]>) -> DependencyGraph {
        let mut graph = DependencyGraph::default();
        let add = |edges: &mut BTreeMap<u64, BTreeSet<u64>>, from: u64, to: u64| {
            if from != to {
                edges.entry(from).or_default().insert(to);
            }
        };
        for list in lists.values() {
            list.windows(2).for_each(|pair| add(&mut graph.dependencies, pair[0], pair[1]));
        }
        for txn in history.iter().filter(|txn| !txn.has_failed) {
            for (key, list) in &txn.reads {
                if let Some(writer) = list.last() {
                    add(&mut graph.dependencies, *writer, txn.name);
                }
                let next = lists.get(key).and_then(|full_list| full_list.get(list.len()));
                if let Some(next) = next {
                    add(&mut graph.anti_dependencies, txn.name, *next);
                }
            }
        }
        graph
    }

    /// Returns the successors of transaction `from` in the search for cycles that snapshot isolation forbids.
    /// A successor is reached in one of two ways:
    ///
    /// - By one dependency edge (write-read or write-write).
    /// - By one dependency edge, followed by one anti-dependency edge (read-write).
    ///
    /// Snapshot isolation allows a cycle only if it has two anti-dependency edges in a row. These steps never
    /// produce two in a row, so every cycle that they form is a violation.
    fn successors(&self, from: u64) -> BTreeSet<u64> {
        let direct = self.dependencies.get(&from).into_iter().flatten().copied();
        let via_anti_dependency =
            direct.clone().flat_map(|name| self.anti_dependencies.get(&name).into_iter().flatten().copied());
        direct.chain(via_anti_dependency).collect()
    }

    /// Describes why `to` is a successor of `from`.
    fn describe_step(&self, from: u64, to: u64) -> String {
        let direct = self.dependencies.get(&from).cloned().unwrap_or_default();
        let has_anti_dependency =
            |name: &&u64| self.anti_dependencies.get(name).is_some_and(|targets| targets.contains(&to));
        match direct.iter().find(has_anti_dependency).filter(|_| !direct.contains(&to)) {
            Some(reader) => format!("Transaction {reader} saw a write of {from}, but missed one of {to}"),
            None => format!("Transaction {to} saw a write of {from}"),
        }
    }

    /// Searches the graph of dependencies between transactions for a cycle that snapshot isolation forbids.
    /// Returns the ids of the transactions on the cycle, or `None` if there is none.
    fn find_cycle(&self) -> Option<Vec<u64>> {
        let mut finished = BTreeSet::new();
        for start in self.dependencies.keys() {
            // The depth-first search path, with the successors of each node that remain to be visited.
            let mut path = vec![(*start, self.successors(*start))];
            while let Some((name, next)) = path.last_mut() {
                let Some(to) = next.pop_first() else {
                    finished.insert(*name);
                    path.pop();
                    continue;
                };
                if let Some(at) = path.iter().position(|(name, _)| *name == to) {
                    return Some(path[at..].iter().map(|(name, _)| *name).collect());
                }
                if !finished.contains(&to) {
                    path.push((to, self.successors(to)));
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a test transaction with the id `name`. In this workload, each key holds a list of ids, and a
    /// transaction writes a key by appending its own id.
    ///
    /// `reads` holds each key that the transaction read, with the list that it found there. Writes need not
    /// be given, because the checker infers them from the ids in the lists.
    fn txn(name: u64, reads: &[(&'static str, &[u64])]) -> Appender {
        let reads = reads.iter().map(|(key, list)| (Bytes::from(*key), list.to_vec())).collect();
        Appender { name, has_failed: false, reads }
    }

    #[test]
    fn histories_allowed_by_snapshot_isolation_pass() {
        for history in [
            vec![txn(1, &[("x", &[])]), txn(2, &[("x", &[1])]), txn(3, &[("x", &[1, 2])])],
            // Write skew: each transaction has an anti-dependency on the other.
            vec![
                txn(1, &[("x", &[]), ("y", &[])]),
                txn(2, &[("x", &[]), ("y", &[])]),
                txn(3, &[("x", &[1]), ("y", &[2])]),
            ],
            // A transaction that reads an old snapshot.
            vec![
                txn(1, &[("x", &[])]),
                txn(2, &[("x", &[]), ("y", &[])]),
                txn(3, &[("x", &[1]), ("y", &[1])]),
            ],
        ] {
            assert!(check(&history).is_ok(), "{history:?}");
        }
    }

    #[test]
    fn isolation_anomalies_are_detected() {
        let failed = Appender { has_failed: true, ..txn(1, &[("x", &[])]) };
        for (anomaly_name, history) in [
            ("lost update", vec![txn(1, &[("x", &[])]), txn(2, &[("x", &[])]), txn(3, &[("x", &[1, 2])])]),
            ("lost version", vec![txn(3, &[("x", &[1])]), txn(4, &[("x", &[2])])]),
            ("aborted read", vec![failed, txn(2, &[("x", &[1])])]),
            (
                "read skew",
                vec![txn(1, &[("x", &[])]), txn(2, &[("x", &[1]), ("y", &[])]), txn(3, &[("y", &[1])])],
            ),
            (
                "long fork",
                vec![
                    txn(1, &[]),
                    txn(2, &[]),
                    txn(3, &[("x", &[1]), ("y", &[])]),
                    txn(4, &[("x", &[]), ("y", &[2])]),
                ],
            ),
            ("twice", vec![txn(3, &[("x", &[1, 2, 1])])]),
            ("circular flow", vec![txn(1, &[("y", &[2])]), txn(2, &[("x", &[1])])]),
        ] {
            assert!(check(&history).is_err(), "{anomaly_name}");
        }
    }
}
