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
const AT_ONCE: usize = 4;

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
        let (mut ts, mut under_way, mut history) = (1, Vec::new(), Vec::new());
        for _ in 0..250 {
            ts += 1;
            if under_way.len() < AT_ONCE {
                under_way.push(begin(&mut rng, ts));
                continue;
            }
            let at = rng.below(AT_ONCE as u64) as usize;
            let open: &mut OpenTxn = &mut under_way[at];
            if !take_step(&service, open, ts)? {
                history.push(under_way.swap_remove(at).observed);
            }
        }
        if let Err(Anomaly::WrongRead(seen) | Anomaly::LostUpdate(seen) | Anomaly::NotAtomic(seen)) =
            isolation::check(&history)
        {
            return Err(ISOLATED.broken(seen));
        }
        let committed = history.iter().filter(|seen| seen.commit_ts > 0).count();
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
            let answer = once(|answer| service.kv_get(request, answer))?;
            let Ok(answer) = answer else {
                return Err(ISOLATED.broken(format!("reading {key} fails: {}", answer.describe())));
            };
            story::note(format!(
                "transaction {start_ts} reads {key}: {}",
                describe_result(answer.error.as_ref(), &answer.value)
            ));
            if answer.error.is_none() {
                open.observed.reads.push((key.into(), (!answer.not_found).then_some(answer.value)));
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
            let answer = once(|answer| service.kv_prewrite(request, answer))?;
            story::note(format!("transaction {start_ts} prewrites: {}", answer.describe()));
            // A client whose prewrite is rejected gives up. It holds no locks.
            Ok(answer.is_ok_and(|answer| answer.errors.is_empty()))
        }
        Some(Step::Commit) => {
            let keys = open.observed.writes.keys().cloned().collect();
            let request = CommitRequest {
                start_version: start_ts,
                keys,
                commit_version: ts,
                ..CommitRequest::default()
            };
            let answer = once(|answer| service.kv_commit(request, answer))?;
            story::note(format!("transaction {start_ts} commits at timestamp {ts}: {}", answer.describe()));
            let fine = answer.as_ref().is_ok_and(|answer| answer.error.is_none());
            ensure!(
                COMMITS,
                fine,
                "all keys of transaction {start_ts} are locked; its commit returns {}",
                answer.describe()
            );
            open.observed.commit_ts = ts;
            Ok(false)
        }
    }
}

fn describe_result(error: Option<&KeyError>, value: &Bytes) -> String {
    error.map_or_else(|| show(value), Describe::describe)
}
