//! Tests of concurrent transactions from start to commit, through the service and storage layers.

use std::collections::BTreeMap;

use bytes::Bytes;
use harness::isolation::{self, Anomaly, Seen};
use harness::rng::Rng;
use kv::service::KvService;
use proto::kvrpcpb::{CommitRequest, GetRequest, KeyError, Mutation, Op, PrewriteRequest};

use super::prewrite::request;
use crate::unit::p1::bench::{Bench, once, show};
use crate::unit::p1::describe::Describe;
use crate::unit::{Check, Promise, ensure, story};

/// > every transaction reads the snapshot at its start timestamp, and two transactions that write the same
/// > key can both commit only if one started after the other had committed.
const ISOLATED: Promise = Promise::new(
    "4b-commit.md#all-together",
    "each concurrent transaction reads the snapshot at its start timestamp, and two transactions that \
     write the same key both commit only if one starts after the other has committed",
    "applications rely on these guarantees of snapshot isolation",
);

/// > A mutation with a valid operation can fail for the following three reasons.
///
/// > A commit request replaces this transaction's lock on each requested key with a write record at the
/// > commit timestamp.
const COMMITS: Promise = Promise::new(
    "4b-commit.md#prewrite, 4b-commit.md#commit",
    "a transaction that meets no other one locks its keys, and the commit of locked keys succeeds",
    "a store that rejects every transaction is isolated, but useless",
);

/// The number of concurrent transactions.
const OPEN_TXNS_MAX: usize = 4;

/// A transaction in progress.
struct OpenTxn {
    observed: Seen,
    /// The reads, prewrite and commit that this transaction still has to perform. The next step is at the end
    /// of the list.
    remaining_steps: Vec<Step>,
}

#[derive(Clone, Copy)]
enum Step {
    Read(&'static str),
    Prewrite,
    Commit,
}

/// Tests snapshot isolation with a few hundred transactions on a few keys, which run four at a time with
/// randomly interleaved steps.
pub fn transactions_are_isolated() -> Check {
    let mut rng = Rng::new(0x4b, 1);
    for _ in 0..12 {
        story::forget();
        let bench = Bench::new();
        let service = KvService::new(bench.storage.clone());
        let (mut ts, mut open_txns, mut history) = (1, Vec::new(), Vec::new());
        for _ in 0..250 {
            ts += 1;
            if open_txns.len() < OPEN_TXNS_MAX {
                open_txns.push(begin(&mut rng, ts));
                continue;
            }
            let at = rng.below(OPEN_TXNS_MAX as u64) as usize;
            let open: &mut OpenTxn = &mut open_txns[at];
            if !take_step(&service, open, ts)? {
                history.push(open_txns.swap_remove(at).observed);
            }
        }
        if let Err(Anomaly::WrongRead(seen) | Anomaly::LostUpdate(seen) | Anomaly::NotAtomic(seen)) =
            isolation::check(&history)
        {
            return Err(ISOLATED.broken(seen));
        }
        let committed = history.iter().filter(|txn| txn.commit_ts > 0).count();
        ensure!(COMMITS, committed > 0, "none of the {} transactions could commit", history.len());
    }
    Ok(())
}

fn begin(rng: &mut Rng, start_ts: u64) -> OpenTxn {
    let keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let mut writes = BTreeMap::new();
    for _ in 0..rng.range(1, 2) {
        let value = (!rng.one_in(4)).then(|| format!("by {start_ts}").into());
        writes.insert(Bytes::from(rng.pick(&keys)), value);
    }
    let mut steps = vec![Step::Commit, Step::Prewrite];
    steps.extend((0..rng.range(1, 3)).map(|_| Step::Read(rng.pick(&keys))));
    OpenTxn { observed: Seen { start_ts, writes, ..Seen::default() }, remaining_steps: steps }
}

/// Runs the next step of the transaction `open`, such as a read, its prewrite or its commit at the timestamp
/// `ts`. Returns whether the transaction is still in progress.
fn take_step(service: &KvService, open: &mut OpenTxn, ts: u64) -> Check<bool> {
    let start_ts = open.observed.start_ts;
    match open.remaining_steps.pop() {
        None => Ok(false),
        Some(Step::Read(key)) => {
            let request = GetRequest { key: key.into(), version: start_ts, ..GetRequest::default() };
            let response = once(|callback| service.kv_get(request, callback))?;
            let Ok(response) = response else {
                return Err(ISOLATED.broken(format!("reading {key} fails: {}", response.describe())));
            };
            story::note(format!(
                "transaction {start_ts} reads {key}: {}",
                describe_result(response.error.as_ref(), &response.value)
            ));
            if response.error.is_none() {
                open.observed.reads.push((key.into(), (!response.not_found).then_some(response.value)));
            }
            Ok(true)
        }
        Some(Step::Prewrite) => {
            let mutation = |(key, value): (&Bytes, &Option<Bytes>)| Mutation {
                op: if value.is_some() { Op::Put } else { Op::Del }.into(),
                key: key.clone(),
                value: value.clone().unwrap_or_default(),
            };
            let mutations = open.observed.writes.iter().map(mutation).collect();
            let request = PrewriteRequest { mutations, ..request(start_ts, &[]) };
            let response = once(|callback| service.kv_prewrite(request, callback))?;
            story::note(format!("transaction {start_ts} prewrites: {}", response.describe()));
            // A client whose prewrite is rejected gives up. It holds no locks.
            Ok(response.is_ok_and(|response| response.errors.is_empty()))
        }
        Some(Step::Commit) => {
            let keys = open.observed.writes.keys().cloned().collect();
            let request = CommitRequest {
                start_version: start_ts,
                keys,
                commit_version: ts,
                ..CommitRequest::default()
            };
            let response = once(|callback| service.kv_commit(request, callback))?;
            story::note(format!("transaction {start_ts} commits at timestamp {ts}: {}", response.describe()));
            let is_ok = response.as_ref().is_ok_and(|response| response.error.is_none());
            ensure!(
                COMMITS,
                is_ok,
                "all keys of transaction {start_ts} are locked; its commit returns {}",
                response.describe()
            );
            open.observed.commit_ts = ts;
            Ok(false)
        }
    }
}

fn describe_result(error: Option<&KeyError>, value: &Bytes) -> String {
    error.map_or_else(|| show(value), Describe::describe)
}
