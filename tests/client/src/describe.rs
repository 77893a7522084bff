//! Formats operations, requests, responses and records for the event log and the trace.

use bytes::Bytes;
use harness::timestamps::timestamp;
use percolator::{Request, Response, RpcError};
use proto::kvrpcpb::{Action, CheckTxnStatusResponse, KeyError, KvPair, Mutation, Op};

use crate::process::{Call, Operation, Outcome, Reply};
use crate::store::{Change, End, Records, keys_of};

/// The number of a key's newest write records that the trace shows.
const WRITES_SHOWN: usize = 4;

pub fn key(key: &[u8]) -> String {
    key.escape_ascii().to_string()
}

pub fn value(value: Option<&Bytes>) -> String {
    value.map_or("nothing".to_owned(), |value| format!("\"{}\"", key(value)))
}

fn list(items: impl IntoIterator<Item = String>) -> String {
    Vec::from_iter(items).join(", ")
}

pub fn pairs(pairs: &[(Bytes, Bytes)]) -> String {
    format!("[{}]", list(pairs.iter().map(|(name, found)| format!("{} = {}", key(name), value(Some(found))))))
}

pub fn operation(operation: &Operation) -> String {
    match operation {
        Operation::Begin => "begin()".to_owned(),
        Operation::Get(name) => format!("get({})", key(name)),
        Operation::Scan { start, end, limit } => format!("scan({}..{}, limit {limit})", key(start), key(end)),
        Operation::Write(name, None) => format!("delete({})", key(name)),
        Operation::Write(name, new) => format!("put({}, {})", key(name), value(new.as_ref())),
        Operation::Commit => "commit()".to_owned(),
    }
}

pub fn outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Began(ts) => format!("txn {}", timestamp(*ts)),
        Outcome::Value(found) => value(found.as_ref()),
        Outcome::Pairs(found) => pairs(found),
        Outcome::Written => "()".to_owned(),
        Outcome::Committed(Some(ts)) => format!("Ok(Some({}))", timestamp(*ts)),
        Outcome::Committed(None) => "Ok(None)".to_owned(),
        Outcome::Failed(error) => format!("Err({error:?})"),
    }
}

pub fn call(call: &Call) -> String {
    match call {
        Call::Timestamp => "timestamp()".to_owned(),
        Call::Locate(name) => format!("locate(\"{}\")", key(name)),
        Call::Sleep { micros } => format!("sleep({} ms)", *micros as f64 / 1_000.0),
        Call::Send(route, sent) => {
            format!("{} to region {} on store {}", request(sent), route.region.id, route.leader.store_id)
        }
    }
}

pub fn request(request: &Request) -> String {
    let keys = list(keys_of(request).iter().map(|name| key(name)));
    match request {
        Request::Get(get) => format!("Get({keys}; at {})", timestamp(get.version)),
        Request::Scan(scan) => {
            let (start, end, ts) = (key(&scan.start_key), key(&scan.end_key), timestamp(scan.version));
            format!("Scan({start}..{end}; limit {}, at {ts})", scan.limit)
        }
        Request::Prewrite(prewrite) => {
            let write = |mutation: &Mutation| match mutation.op() {
                Op::Put => format!("{} = {}", key(&mutation.key), value(Some(&mutation.value))),
                op => format!("{op:?} {}", key(&mutation.key)),
            };
            let writes = list(prewrite.mutations.iter().map(write));
            format!(
                "Prewrite({writes}; primary {}, TTL {} ms)",
                key(&prewrite.primary_lock),
                prewrite.lock_ttl
            )
        }
        Request::Commit(commit) => format!("Commit({keys}; at {})", timestamp(commit.commit_version)),
        Request::BatchRollback(rollback) => {
            format!("BatchRollback({keys}; txn {})", timestamp(rollback.start_version))
        }
        Request::CheckTxnStatus(check) => {
            let flag = if check.rollback_if_not_exist { ", rollback_if_not_exist" } else { "" };
            format!(
                "CheckTxnStatus({keys}; txn {}, now {}{flag})",
                timestamp(check.lock_ts),
                timestamp(check.current_ts)
            )
        }
        Request::ResolveLock(resolve) => {
            let (start_ts, commit_ts) = (timestamp(resolve.start_version), timestamp(resolve.commit_version));
            let keys = if keys.is_empty() { "whole region" } else { &keys };
            format!("ResolveLock({keys}; txn {start_ts}, commit_version {commit_ts})")
        }
    }
}

pub fn reply(reply: &Reply) -> String {
    let range = |start: &Bytes, end: &Bytes| format!("[{}..{})", key(start), key(end));
    match reply {
        Reply::Timestamp(ts) => timestamp(*ts),
        Reply::Route(route) => {
            let keys = range(&route.region.start_key, &route.region.end_key);
            format!("region {} {keys} on store {}", route.region.id, route.leader.store_id)
        }
        Reply::Response(received) => response(received),
        Reply::Slept => "()".to_owned(),
        Reply::Failed(RpcError::NotLeader(Some(leader))) => format!("NotLeader(store {})", leader.store_id),
        Reply::Failed(RpcError::RegionChanged(regions)) => {
            let regions = regions
                .iter()
                .map(|region| format!("{} {}", region.id, range(&region.start_key, &region.end_key)));
            format!("RegionChanged({})", list(regions))
        }
        Reply::Failed(error) => format!("{error:?}"),
    }
}

fn response(response: &Response) -> String {
    let error_or_ok = |error: &Option<KeyError>| error.as_ref().map_or("ok".to_owned(), key_error);
    let pair = |pair: &KvPair| match &pair.error {
        Some(error) => key_error(error),
        None => format!("{} = {}", key(&pair.key), value(Some(&pair.value))),
    };
    match response {
        Response::Get(get) if get.error.is_none() => value((!get.not_found).then_some(&get.value)),
        Response::Get(get) => error_or_ok(&get.error),
        Response::Scan(scan) => format!("[{}]", list(scan.pairs.iter().map(pair))),
        Response::Prewrite(prewrite) if prewrite.errors.is_empty() => "ok".to_owned(),
        Response::Prewrite(prewrite) => list(prewrite.errors.iter().map(key_error)),
        Response::Commit(commit) => error_or_ok(&commit.error),
        Response::BatchRollback(rollback) => error_or_ok(&rollback.error),
        Response::CheckTxnStatus(check) => check.error.as_ref().map_or_else(|| status(check), key_error),
        Response::ResolveLock(resolve) => error_or_ok(&resolve.error),
    }
}

fn status(status: &CheckTxnStatusResponse) -> String {
    match status.action() {
        Action::NoAction if status.lock_info.is_some() => format!("alive (TTL {} ms)", status.lock_ttl),
        Action::NoAction if status.commit_version > 0 => {
            format!("committed at {}", timestamp(status.commit_version))
        }
        Action::NoAction => "rolled back".to_owned(),
        action => format!("{action:?}"),
    }
}

fn key_error(error: &KeyError) -> String {
    match error {
        KeyError { locked: Some(lock), .. } => {
            let (name, owner, primary) =
                (key(&lock.key), timestamp(lock.lock_version), key(&lock.primary_lock));
            format!("{name} is locked by txn {owner} (primary {primary}, TTL {} ms)", lock.lock_ttl)
        }
        KeyError { conflict: Some(conflict), .. } => {
            format!("write conflict on {} with txn {}", key(&conflict.key), timestamp(conflict.conflict_ts))
        }
        KeyError { txn_not_found: Some(_), .. } => "TxnNotFound".to_owned(),
        KeyError { retryable, abort, .. } => format!("error: {retryable}{abort}"),
    }
}

/// Formats the effect of a request, as a suffix for its line in the event log.
pub fn changes(changes: &[Change]) -> String {
    let change = |change: &Change| match change {
        Change::Locked(name, _) => format!("locks {}", key(name)),
        Change::Ended(name, _, End::Committed(..)) => format!("commits {}", key(name)),
        Change::Ended(name, _, End::RolledBack) => format!("rolls back {}", key(name)),
    };
    if changes.is_empty() { String::new() } else { format!(" [{}]", list(changes.iter().map(change))) }
}

pub fn records(records: &Records) -> String {
    let lock = records.lock.as_ref().map_or("no lock".to_owned(), |lock| {
        let (owner, new, primary) =
            (timestamp(lock.start_ts), value(lock.value.as_ref()), key(&lock.primary));
        format!("lock of txn {owner} ({new}, primary {primary}, TTL {} ms)", lock.ttl_ms)
    });
    let mut writes = Vec::from_iter(records.writes());
    writes.sort_by_key(|(ts, ..)| std::cmp::Reverse(*ts));
    let write = |(ts, start_ts, end): &(u64, u64, &End)| match end {
        End::Committed(_, new) => {
            format!("{}: {} of txn {}", timestamp(*ts), value(new.as_ref()), timestamp(*start_ts))
        }
        End::RolledBack => format!("{}: rollback", timestamp(*ts)),
    };
    let ellipsis = (writes.len() > WRITES_SHOWN).then(|| "…".to_owned());
    format!("{lock}; writes [{}]", list(writes.iter().take(WRITES_SHOWN).map(write).chain(ellipsis)))
}
