//! Formats the RPCs of transactions and their responses. Each RPC is named after the function that executes
//! it, such as `check_txn_status`.

use bytes::Bytes;
use kv::client::Call;
use kv::codec::encode_key;
use kv::raftstore::meta::region::check_key_in_region;
use prost::Message;
use proto::kvrpcpb::{
    Action, BatchRollbackRequest, CheckTxnStatusRequest, CheckTxnStatusResponse, CommitRequest,
    FullPrewriteResponse, GetRequest, KeyError, KvPair, Mutation, Op, PessimisticLockRequest,
    PessimisticRollbackRequest, PrewriteRequest, ResolveLockRequest, ScanRequest,
};

use super::records::describe_value;
use crate::check::words::{shorten_timestamps, timestamp};
use crate::sim::workloads::link::SentRequest;
use crate::sim::workloads::transactions;

/// The description of an RPC.
#[derive(Default)]
pub struct Rpc {
    /// The function that executes the request.
    pub function: &'static str,
    /// The formatted arguments.
    pub arguments: String,
    /// The formatted response, if one was given.
    pub response: String,
    /// The keys that the request reads or writes.
    pub keys: Vec<Bytes>,
    /// The start timestamp of the transaction that the request names. A status check or a lock resolution
    /// names another transaction than the one that sends it.
    pub start_ts: u64,
    /// Whether the request only reads.
    pub is_read: bool,
}

/// Describes the RPC `sent`, and its encoded `response`.
pub fn describe(sent: &SentRequest, response: &[u8]) -> Rpc {
    describe_read(sent, response)
        .map(|rpc| Rpc { is_read: true, ..rpc })
        .or_else(|| describe_commit_phase(sent, response))
        .or_else(|| describe_recovery(sent, response))
        .or_else(|| describe_pessimistic(sent, response))
        .unwrap_or_else(|| {
            let function = sent.path.rsplit('/').next().unwrap_or_default();
            Rpc { function, response: "a response".to_owned(), is_read: true, ..Rpc::default() }
        })
}

/// Decodes a request and its response, if the request is of type `C`.
fn decode<C: Call + Default>(sent: &SentRequest, response: &[u8]) -> Option<(C, C::Answer)> {
    let request = (sent.path == C::PATH).then(|| C::decode(sent.request.clone()).ok())??;
    Some((request, C::Answer::decode(response).unwrap_or_default()))
}

fn rpc(function: &'static str, start_ts: u64, keys: Vec<Bytes>, arguments: String, response: String) -> Rpc {
    Rpc { function, arguments, response, keys, start_ts, is_read: false }
}

fn describe_read(sent: &SentRequest, response: &[u8]) -> Option<Rpc> {
    if let Some((get, decoded)) = decode::<GetRequest>(sent, response) {
        let value = if decoded.not_found { "not found".to_owned() } else { describe_value(&decoded.value) };
        let (arguments, response) = (get.key.escape_ascii().to_string(), errors_or(&decoded.error, &value));
        return Some(rpc("get", get.version, vec![get.key], arguments, response));
    }
    let (scan, decoded) = decode::<ScanRequest>(sent, response)?;
    let is_scanned = |key: &Bytes| {
        (&scan.start_key..&scan.end_key).contains(&key)
            && check_key_in_region(&encode_key(key), &sent.region).is_ok()
    };
    let keys = (0..transactions::TXN_KEY_COUNT).map(transactions::key).filter(is_scanned).collect();
    let pair = |pair: &KvPair| {
        errors_or(
            pair.error.as_deref(),
            &format!("{} = {}", pair.key.escape_ascii(), describe_value(&pair.value)),
        )
    };
    let pairs = format!("[{}]", join(decoded.pairs.iter().map(pair)));
    let arguments = format!("{}..{}", scan.start_key.escape_ascii(), scan.end_key.escape_ascii());
    Some(rpc("scan", scan.version, keys, arguments, errors_or(&decoded.error, &pairs)))
}

fn describe_commit_phase(sent: &SentRequest, response: &[u8]) -> Option<Rpc> {
    if let Some((prewrite, _)) = decode::<PrewriteRequest>(sent, response) {
        let mutation = |mutation: &Mutation| match mutation.op() {
            Op::Put => format!("Put {} = {}", mutation.key.escape_ascii(), describe_value(&mutation.value)),
            op => format!("{op:?} {}", mutation.key.escape_ascii()),
        };
        let (mutations, primary) = (join(prewrite.mutations.iter().map(mutation)), &prewrite.primary_lock);
        let arguments =
            format!("{mutations}; primary {}, TTL {} ms", primary.escape_ascii(), prewrite.lock_ttl);
        let decoded = FullPrewriteResponse::decode(response).unwrap_or_default();
        let success = match decoded.one_pc_commit_ts {
            0 => "ok".to_owned(),
            commit_ts => format!("committed at {}", timestamp(commit_ts)),
        };
        let keys = prewrite.mutations.into_iter().map(|mutation| mutation.key).collect();
        return Some(rpc(
            "prewrite",
            prewrite.start_version,
            keys,
            arguments,
            errors_or(&decoded.errors, &success),
        ));
    }
    let (commit, decoded) = decode::<CommitRequest>(sent, response)?;
    let arguments = format!("{} at {}", format_keys(&commit.keys), timestamp(commit.commit_version));
    Some(rpc("commit", commit.start_version, commit.keys, arguments, errors_or(&decoded.error, "ok")))
}

fn describe_recovery(sent: &SentRequest, response: &[u8]) -> Option<Rpc> {
    if let Some((check, status)) = decode::<CheckTxnStatusRequest>(sent, response) {
        let arguments = format!(
            "txn {}, primary {}, current_ts {}{}",
            timestamp(check.lock_ts),
            check.primary_key.escape_ascii(),
            timestamp(check.current_ts),
            if check.rollback_if_not_exist { ", rollback_if_not_exist" } else { "" }
        );
        let response = errors_or(&status.error, &describe_status(&status));
        return Some(rpc("check_txn_status", check.lock_ts, vec![check.primary_key], arguments, response));
    }
    if let Some((resolve, decoded)) = decode::<ResolveLockRequest>(sent, response) {
        let outcome = match resolve.commit_version {
            0 => "roll back".to_owned(),
            commit_ts => format!("commit at {}", timestamp(commit_ts)),
        };
        let (start_ts, response) = (resolve.start_version, errors_or(&decoded.error, "ok"));
        let arguments = format!("txn {}, {}: {outcome}", timestamp(start_ts), format_keys(&resolve.keys));
        return Some(rpc("resolve_lock", start_ts, resolve.keys, arguments, response));
    }
    let (rollback, decoded) = decode::<BatchRollbackRequest>(sent, response)?;
    let (arguments, response) = (format_keys(&rollback.keys), errors_or(&decoded.error, "ok"));
    Some(rpc("batch_rollback", rollback.start_version, rollback.keys, arguments, response))
}

fn describe_pessimistic(sent: &SentRequest, response: &[u8]) -> Option<Rpc> {
    if let Some((lock, decoded)) = decode::<PessimisticLockRequest>(sent, response) {
        let keys: Vec<Bytes> = lock.mutations.into_iter().map(|mutation| mutation.key).collect();
        let arguments = format!("{} at {}", format_keys(&keys), timestamp(lock.for_update_ts));
        return Some(rpc(
            "pessimistic_lock",
            lock.start_version,
            keys,
            arguments,
            errors_or(&decoded.errors, "ok"),
        ));
    }
    let (unlock, decoded) = decode::<PessimisticRollbackRequest>(sent, response)?;
    let arguments = format!("txn {}, {}", timestamp(unlock.start_version), format_keys(&unlock.keys));
    Some(rpc(
        "pessimistic_rollback",
        unlock.start_version,
        unlock.keys,
        arguments,
        errors_or(&decoded.errors, "ok"),
    ))
}

/// Formats the fields of a status response that are set.
fn describe_status(status: &CheckTxnStatusResponse) -> String {
    let fields = [
        (status.commit_version > 0).then(|| format!("commit_version {}", timestamp(status.commit_version))),
        (status.lock_ttl > 0).then(|| format!("lock_ttl {}", status.lock_ttl)),
        status.lock_info.as_ref().map(|lock| format!("lock_info of txn {}", timestamp(lock.lock_version))),
        (status.action() != Action::NoAction).then(|| format!("action {:?}", status.action())),
    ];
    let text = join(fields.into_iter().flatten());
    if text.is_empty() { "an empty response, which means rolled back".to_owned() } else { text }
}

/// Formats `errors`, or returns `success` if there are none.
fn errors_or<'a>(errors: impl IntoIterator<Item = &'a KeyError>, success: &str) -> String {
    let text = join(errors.into_iter().map(describe_error));
    if text.is_empty() { success.to_owned() } else { text }
}

fn describe_error(error: &KeyError) -> String {
    if let Some(lock) = &error.locked {
        format!("{} is locked by txn {}", lock.key.escape_ascii(), timestamp(lock.lock_version))
    } else if let Some(conflict) = &error.conflict {
        format!(
            "write conflict on {} with txn {}",
            conflict.key.escape_ascii(),
            timestamp(conflict.conflict_ts)
        )
    } else if error.txn_not_found.is_some() {
        "error: the transaction is not found".to_owned()
    } else if error.abort.is_empty() && error.retryable.is_empty() {
        shorten_timestamps(&format!("{error:?}"))
    } else {
        shorten_timestamps(&format!("error: {}{}", error.abort, error.retryable))
    }
}

fn format_keys(keys: &[Bytes]) -> String {
    join(keys.iter().map(|key| key.escape_ascii().to_string()))
}

fn join(texts: impl Iterator<Item = String>) -> String {
    texts.collect::<Vec<_>>().join(", ")
}
