//! The responses of all commands in one form, and their comparison with an expected response.

use std::mem::discriminant;

use bytes::Bytes;
use harness::answers;
use kv::txn::Error;
use kv::txn::mvcc::{Lock, Write};
use proto::kvrpcpb::{CheckTxnStatusResponse, KeyError, LockInfo};

use crate::unit::p1::bench::show;
use crate::unit::p1::describe::Describe;
use crate::witness::OfCluster;

/// One item of a response. A response without items means success, or that a read found nothing.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    Value(Bytes),
    /// A key and its value in a scan.
    Pair(Bytes, Bytes),
    Lock(Lock),
    /// A write record and the timestamp at which it is stored.
    Record(u64, Write),
    Status(Box<CheckTxnStatusResponse>),
    /// An error inside an `Ok` response, which is how a prewrite reports a key.
    Listed(Box<KeyError>),
    /// An `Err` of the command, or of one step of a scan.
    Failed(Error),
}

answers! { OfCluster, enums:
    Reply {
        0 Value(value) 1 Pair(key value) 2 Lock(lock) 3 Record(ts record) 4 Status(status) 5 Listed(error)
        6 Failed(error)
    }
}

impl Reply {
    /// Returns whether `actual` says what this expected reply says. The texts of errors may differ.
    pub fn accepts(&self, actual: &Reply) -> bool {
        match (self, actual) {
            (Reply::Listed(expected), Reply::Listed(actual))
            | (Reply::Failed(Error::Key(expected)), Reply::Failed(Error::Key(actual))) => {
                is_same_error(expected, actual)
            }
            (Reply::Failed(Error::Storage(expected)), Reply::Failed(Error::Storage(actual))) => {
                discriminant(expected) == discriminant(actual)
            }
            (Reply::Status(expected), Reply::Status(actual)) => {
                // The tests of living and dead transactions check `lock_info`, `action` and the exact TTL.
                (expected.commit_version, expected.lock_ttl > 0, &expected.error)
                    == (actual.commit_version, actual.lock_ttl > 0, &actual.error)
                    && (actual.lock_info.is_none()
                        || is_same_lock(expected.lock_info.as_ref(), actual.lock_info.as_ref()))
            }
            _ => self == actual,
        }
    }
}

/// Returns whether `actual` has every field that is set in `expected`. Of a conflict, only the key counts.
fn is_same_error(expected: &KeyError, actual: &KeyError) -> bool {
    let conflict_key = |error: &KeyError| error.conflict.as_ref().map(|conflict| conflict.key.clone());
    (expected.locked.is_none() || is_same_lock(expected.locked.as_ref(), actual.locked.as_ref()))
        && (expected.conflict.is_none() || conflict_key(expected) == conflict_key(actual))
        && (expected.already_exist.is_none() || expected.already_exist == actual.already_exist)
        && (expected.txn_not_found.is_none() || expected.txn_not_found == actual.txn_not_found)
        && (expected.abort.is_empty() || !actual.abort.is_empty())
        && (expected.retryable.is_empty() || !actual.retryable.is_empty())
}

/// Compares the fields that a client needs to resolve a lock.
fn is_same_lock(expected: Option<&LockInfo>, actual: Option<&LockInfo>) -> bool {
    let fields =
        |lock: &LockInfo| (lock.key.clone(), lock.primary_lock.clone(), lock.lock_version, lock.lock_ttl);
    expected.map(fields) == actual.map(fields)
}

/// Returns whether the response `actual` matches `expected`. A prewrite may list its errors in any order.
pub fn is_same_response(expected: &[Reply], actual: &[Reply]) -> bool {
    let is_present = |(index, reply): (usize, &Reply)| match reply {
        Reply::Listed(_) => actual.iter().any(|other| reply.accepts(other)),
        _ => reply.accepts(&actual[index]),
    };
    expected.len() == actual.len() && expected.iter().enumerate().all(is_present)
}

/// Formats a response for a failure report.
pub fn describe_response(replies: &[Reply]) -> String {
    match replies {
        [] => "Ok, with no result and no error".to_owned(),
        [reply] => reply.describe(),
        _ => replies.describe(),
    }
}

impl Describe for Reply {
    fn describe(&self) -> String {
        match self {
            Reply::Value(value) => format!("the value {}", show(value)),
            Reply::Pair(key, value) => format!("{}={}", show(key), show(value)),
            Reply::Lock(lock) => format!("the lock {}", lock.describe()),
            Reply::Record(ts, write) => (*ts, write.clone()).describe(),
            Reply::Status(status) => format!("the status {}", status.describe()),
            Reply::Listed(error) => format!("the listed error {}", error.describe()),
            Reply::Failed(error) => format!("Err with {}", error.describe()),
        }
    }
}
