//! The commands that the enumerations send, and their calls into the code under test.

use bytes::Bytes;
use kv::storage::Modify;
use kv::txn::mvcc::{Direction, MvccReader, MvccTxn, Scanner};
use kv::txn::{Result, commands};
use proto::kvrpcpb::{
    BatchRollbackRequest, CheckTxnStatusRequest, CommitRequest, KeyError, Mutation, Op, PrewriteRequest,
};

use super::reply::Reply;
use super::states::{KeyState, START, Size};
use crate::unit::p4::describe::show_ts;
use crate::unit::p4::scan::pairs_of;

/// The TTL that prewrites ask for, in milliseconds. It is shorter than that of the existing locks, as if
/// heartbeats had extended those.
pub const PREWRITE_TTL_MS: u64 = 70;

/// The start timestamp of the transaction that checks a status. It has no bearing on the result.
const CALLER_START: u64 = 99;

/// A request, without its keys. A command that has no `start_ts` belongs to the transaction [`START`].
#[derive(Clone, Debug)]
pub enum Command {
    GetLock,
    GetValue {
        ts: u64,
    },
    MostRecentWrite,
    CurrentWrite {
        start_ts: u64,
    },
    Get {
        ts: u64,
    },
    /// A scan of the whole region.
    Scan {
        direction: Direction,
        ts: u64,
    },
    /// A prewrite, with an operation and the size of its value for each key.
    Prewrite {
        start_ts: u64,
        primary: &'static str,
        mutations: Vec<(Op, Size)>,
    },
    Commit {
        commit_ts: u64,
    },
    Status {
        current_ts: u64,
        rollback_if_not_exist: bool,
    },
    Rollback {
        start_ts: u64,
    },
    Resolve {
        commit_ts: u64,
    },
}

impl Command {
    /// Returns whether a client can send this command for `keys`. A transaction has only one outcome, so a
    /// request must not carry another one than its records show.
    pub fn can_be_sent(&self, keys: &[KeyState]) -> bool {
        keys.iter().filter_map(|state| state.record_of(START)).all(|record| match *self {
            Command::Commit { commit_ts } => !record.is_commit() || commit_ts == record.ts,
            Command::Resolve { commit_ts } => commit_ts == if record.is_commit() { record.ts } else { 0 },
            _ => true,
        })
    }

    /// Runs the code under test for `keys`, and returns its response and writes. As in the store, the writes
    /// are discarded after an error. The caller must wrap this in [`call`](crate::witness::call).
    pub fn run(&self, reader: MvccReader<'_>, keys: &[KeyState]) -> (Vec<Reply>, Vec<Modify>) {
        let start_ts = match *self {
            Command::Prewrite { start_ts, .. } | Command::Rollback { start_ts } => start_ts,
            _ => START,
        };
        let mut txn = MvccTxn::new(reader, start_ts);
        match self.respond(&mut txn, keys) {
            Ok(replies) => (replies, txn.into_modifies()),
            Err(error) => (vec![Reply::Failed(error)], Vec::new()),
        }
    }

    fn respond(&self, txn: &mut MvccTxn<'_>, states: &[KeyState]) -> Result<Vec<Reply>> {
        let (reader, key) = (txn.reader, states[0].key.as_bytes());
        let keys = || states.iter().map(|state| Bytes::from(state.key)).collect::<Vec<_>>();
        let record = |(ts, write)| Reply::Record(ts, write);
        let listed = |error: KeyError| Reply::Listed(Box::new(error));
        let reply = match *self {
            Command::GetLock => reader.get_lock(key)?.map(Reply::Lock),
            Command::GetValue { ts } => reader.get_value(key, ts)?.map(Reply::Value),
            Command::MostRecentWrite => reader.most_recent_write(key)?.map(record),
            Command::CurrentWrite { start_ts } => reader.current_write(key, start_ts)?.map(record),
            Command::Get { ts } => commands::get(reader, key, ts)?.map(Reply::Value),
            Command::Scan { direction, ts } => {
                let pairs = pairs_of(Scanner::new(reader, (b"", b""), direction, ts)?);
                let reply = |pair: Result<_>| pair.map_or_else(Reply::Failed, |(k, v)| Reply::Pair(k, v));
                return Ok(pairs.into_iter().map(reply).collect());
            }
            Command::Prewrite { start_ts, primary, ref mutations } => {
                let request = prewrite_request(start_ts, primary, mutations, states);
                return Ok(commands::prewrite(txn, &request)?.errors.into_iter().map(listed).collect());
            }
            Command::Commit { commit_ts } => {
                let request = CommitRequest {
                    start_version: START,
                    keys: keys(),
                    commit_version: commit_ts,
                    ..CommitRequest::default()
                };
                commands::commit(txn, &request)?.error.map(listed)
            }
            Command::Status { current_ts, rollback_if_not_exist } => {
                let request = CheckTxnStatusRequest {
                    primary_key: states[0].key.into(),
                    lock_ts: START,
                    caller_start_ts: CALLER_START,
                    current_ts,
                    rollback_if_not_exist,
                    ..CheckTxnStatusRequest::default()
                };
                Some(Reply::Status(Box::new(commands::check_txn_status(txn, &request)?)))
            }
            Command::Rollback { start_ts } => {
                let request = BatchRollbackRequest {
                    start_version: start_ts,
                    keys: keys(),
                    ..BatchRollbackRequest::default()
                };
                commands::batch_rollback(txn, &request)?.error.map(listed)
            }
            Command::Resolve { commit_ts } => {
                commands::resolve_lock(txn, &keys(), commit_ts).map(|()| None)?
            }
        };
        Ok(Vec::from_iter(reply))
    }

    /// Formats the request for `keys`.
    pub fn describe(&self, keys: &[KeyState]) -> String {
        let names = keys.iter().map(|state| state.key).collect::<Vec<_>>().join(", ");
        match *self {
            Command::GetLock => format!("get_lock of {names}"),
            Command::GetValue { ts } => format!("get_value of {names} at timestamp {}", show_ts(ts)),
            Command::MostRecentWrite => format!("most_recent_write of {names}"),
            Command::CurrentWrite { start_ts } => {
                format!("current_write of {names} for transaction {start_ts}")
            }
            Command::Get { ts } => format!("get of {names} at timestamp {}", show_ts(ts)),
            Command::Scan { direction, ts } => format!("scan ({direction:?}) at timestamp {}", show_ts(ts)),
            Command::Prewrite { start_ts, primary, ref mutations } => {
                let mutation = |(state, (op, size)): (&KeyState, &(Op, Size))| match op {
                    Op::Put | Op::Insert => format!("{op:?} {} ({size:?} value)", state.key),
                    _ => format!("{op:?} {}", state.key),
                };
                format!(
                    "prewrite of {} for transaction {} (primary {primary}, TTL {PREWRITE_TTL_MS} ms)",
                    keys.iter().zip(mutations).map(mutation).collect::<Vec<_>>().join(", "),
                    show_ts(start_ts)
                )
            }
            Command::Commit { commit_ts } => {
                format!("commit of {names} for transaction {START} at timestamp {}", show_ts(commit_ts))
            }
            Command::Status { current_ts, rollback_if_not_exist } => format!(
                "check_txn_status of {names} for transaction {START} (current_ts {}, rollback_if_not_exist \
                 {rollback_if_not_exist})",
                show_ts(current_ts)
            ),
            Command::Rollback { start_ts } => {
                format!("batch_rollback of {names} for transaction {}", show_ts(start_ts))
            }
            Command::Resolve { commit_ts } => {
                format!("resolve_lock of {names} for transaction {START} (commit_ts {})", show_ts(commit_ts))
            }
        }
    }
}

fn prewrite_request(
    start_ts: u64,
    primary: &'static str,
    mutations: &[(Op, Size)],
    keys: &[KeyState],
) -> PrewriteRequest {
    let mutation = |(state, &(op, size)): (&KeyState, &(Op, Size))| Mutation {
        op: op.into(),
        key: state.key.into(),
        value: size.value(state.key, start_ts).into(),
    };
    PrewriteRequest {
        mutations: keys.iter().zip(mutations).map(mutation).collect(),
        primary_lock: primary.into(),
        start_version: start_ts,
        lock_ttl: PREWRITE_TTL_MS,
        ..PrewriteRequest::default()
    }
}
