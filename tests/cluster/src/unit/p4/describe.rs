//! Formats MVCC records, and the responses and errors of transaction commands, for failure reports.

use kv::txn::Error;
use kv::txn::mvcc::{Lock, Write};
use kv::txn::time::{at_ms, physical_ms};
use proto::kvrpcpb::{
    AlreadyExist, BatchRollbackResponse, CheckTxnStatusResponse, CommitResponse, GetResponse, KeyError,
    LockInfo, PrewriteResponse, TxnNotFound, WriteConflict,
};

use crate::unit::p1::describe::{Describe, describe_fields, message_field, show, text_field};

/// Formats a timestamp. One with a physical part is shown as milliseconds plus its logical counter, such as
/// `1000ms+5`.
pub fn show_ts(ts: u64) -> String {
    match (physical_ms(ts), ts - at_ms(physical_ms(ts))) {
        _ if ts == u64::MAX => "u64::MAX".to_owned(),
        (0, logical) => logical.to_string(),
        (ms, 0) => format!("{ms}ms"),
        (ms, logical) => format!("{ms}ms+{logical}"),
    }
}

impl Describe for Lock {
    fn describe(&self) -> String {
        describe_fields(&[
            ("primary", Some(show(&self.primary))),
            ("ts", Some(show_ts(self.ts))),
            ("ttl_ms", Some(self.ttl_ms.to_string())),
            ("kind", Some(format!("{:?}", self.kind))),
            ("short_value", self.short_value.as_deref().map(show)),
        ])
    }
}

/// A write record and the timestamp at which it is stored.
impl Describe for (u64, Write) {
    fn describe(&self) -> String {
        let (ts, write) = self;
        let value =
            write.short_value.as_ref().map_or(String::new(), |value| format!(" with {}", show(value)));
        let (kind, start_ts, ts) = (write.kind, show_ts(write.start_ts), show_ts(*ts));
        format!("a {kind:?} record{value} of transaction {start_ts} at timestamp {ts}")
    }
}

impl Describe for Error {
    fn describe(&self) -> String {
        match self {
            Error::Key(error) => format!("the KeyError {}", error.describe()),
            Error::Storage(error) => error.describe(),
            #[allow(unreachable_patterns, reason = "students may add variants")]
            _ => format!("{self:?}"),
        }
    }
}

impl Describe for KeyError {
    fn describe(&self) -> String {
        describe_fields(&[
            ("locked", message_field(self.locked.as_ref())),
            ("retryable", text_field(&self.retryable)),
            ("abort", text_field(&self.abort)),
            ("conflict", message_field(self.conflict.as_ref())),
            ("already_exist", message_field(self.already_exist.as_ref())),
            ("txn_not_found", message_field(self.txn_not_found.as_ref())),
        ])
    }
}

impl Describe for LockInfo {
    fn describe(&self) -> String {
        describe_fields(&[
            ("key", Some(show(&self.key))),
            ("primary_lock", Some(show(&self.primary_lock))),
            ("lock_version", Some(show_ts(self.lock_version))),
            ("lock_ttl", Some(self.lock_ttl.to_string())),
            ("txn_size", (self.txn_size != 0).then(|| self.txn_size.to_string())),
            ("lock_type", Some(format!("{:?}", self.lock_type()))),
        ])
    }
}

impl Describe for WriteConflict {
    fn describe(&self) -> String {
        describe_fields(&[
            ("key", Some(show(&self.key))),
            ("primary", Some(show(&self.primary))),
            ("start_ts", Some(show_ts(self.start_ts))),
            ("conflict_ts", Some(show_ts(self.conflict_ts))),
            ("conflict_commit_ts", Some(show_ts(self.conflict_commit_ts))),
        ])
    }
}

impl Describe for AlreadyExist {
    fn describe(&self) -> String {
        describe_fields(&[("key", Some(show(&self.key)))])
    }
}

impl Describe for TxnNotFound {
    fn describe(&self) -> String {
        describe_fields(&[
            ("primary_key", Some(show(&self.primary_key))),
            ("start_ts", Some(show_ts(self.start_ts))),
        ])
    }
}

impl Describe for GetResponse {
    fn describe(&self) -> String {
        describe_fields(&[
            ("region_error", message_field(self.region_error.as_ref())),
            ("error", message_field(self.error.as_ref())),
            ("value", Some(show(&self.value))),
            ("not_found", Some(self.not_found.to_string())),
        ])
    }
}

impl Describe for PrewriteResponse {
    fn describe(&self) -> String {
        describe_fields(&[
            ("region_error", message_field(self.region_error.as_ref())),
            ("errors", Some(self.errors.as_slice().describe())),
        ])
    }
}

impl Describe for CommitResponse {
    fn describe(&self) -> String {
        describe_fields(&[
            ("region_error", message_field(self.region_error.as_ref())),
            ("error", message_field(self.error.as_ref())),
        ])
    }
}

impl Describe for BatchRollbackResponse {
    fn describe(&self) -> String {
        describe_fields(&[
            ("region_error", message_field(self.region_error.as_ref())),
            ("error", message_field(self.error.as_ref())),
        ])
    }
}

impl Describe for CheckTxnStatusResponse {
    fn describe(&self) -> String {
        describe_fields(&[
            ("region_error", message_field(self.region_error.as_ref())),
            ("error", message_field(self.error.as_ref())),
            ("lock_ttl", Some(self.lock_ttl.to_string())),
            ("commit_version", Some(show_ts(self.commit_version))),
            ("action", Some(format!("{:?}", self.action()))),
            ("lock_info", message_field(self.lock_info.as_ref())),
        ])
    }
}
