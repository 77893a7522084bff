//! The types that specify a simulated client's transaction: which keys it reads and writes, and whether the
//! client crashes on the way.

use serde::{Deserialize, Serialize};

/// A transaction that a simulated client runs. Transaction keys are numbered from 0, separately from all
/// other keys. Key sets are bit masks in which bit 0 is key 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnAct {
    /// The number of the client that runs the transaction, from 1. A client runs one transaction at a time.
    pub client: u64,
    /// The keys that the transaction reads one by one before it scans or writes, as a bit mask. Bit `n`
    /// stands for key number `n`.
    pub reads: u64,
    /// Whether the transaction scans all keys after its reads.
    pub scans: bool,
    /// The keys that the transaction writes, as a bit mask. Bit `n` stands for key number `n`.
    pub writes: u64,
    /// The keys that the transaction deletes, as a bit mask in which bit `n` stands for key number `n`. They
    /// are a subset of `writes`.
    pub removes: u64,
    /// TTL of the transaction's locks, in virtual milliseconds. Once it has expired, other clients may assume
    /// that the transaction's client has crashed.
    pub ttl_ms: u64,
    /// Number of responses after which the client crashes. 0 means that it does not crash.
    pub dies_after: u64,
    /// Whether the transaction appends to values instead of overwriting them. It reads each key, and writes
    /// back the old value followed by a label that identifies the transaction. A value then shows which
    /// transactions wrote it, in order.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub appends: bool,
    /// Whether the transaction is a bank transfer, in which values are account balances. It moves one coin
    /// from the first key that it writes to each of the other keys that it writes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pays: bool,
    /// Whether the values are too long to be stored inline in a lock.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_long: bool,
    /// Skew of the client's clock, in percent. A positive value makes it run fast.
    #[serde(default)]
    pub skew_percent: i8,
    /// If true, the simulated client runs no transaction, and runs MVCC garbage collection instead. The field
    /// `ttl_ms` then sets how long obsolete versions are kept, in virtual milliseconds. Older ones are
    /// removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub collects: bool,
    /// The keys on which the transaction takes pessimistic locks after its reads, as a bit mask. Bit `n`
    /// stands for key number `n`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub locks: u64,
    /// Whether the transaction tries one-phase commit, which is possible only if all its keys are in one
    /// region.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub one_phase: bool,
}

fn is_zero(set: &u64) -> bool {
    *set == 0
}
