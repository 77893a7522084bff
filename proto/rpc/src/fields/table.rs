//! Every field of every request that a store serves, as of the kvproto in the crate `tikv-client` 0.4. The
//! page `docs/src/fields.md` is generated from this table.

use proto::kvrpcpb::*;

use Treatment::{Ignored, Rejected, RejectedAboveOne, Served};

/// The fields of one message of TiKV's protocol (kvproto), and how a store handles each of them.
pub struct Fields {
    /// The name of the protobuf message whose fields are listed here, as TiKV's protocol (kvproto) spells it.
    pub message: &'static str,
    /// The protobuf field number under which this type of request appears in a `BatchCommands` message, or 0
    /// if it cannot be sent in one.
    pub command: u32,
    /// For each field of the message: its protobuf field number, its name, and whether a store supports,
    /// ignores or rejects it.
    pub fields: &'static [(u32, &'static str, Treatment)],
}

/// How a store handles one field of a client's protobuf request: it supports the field, ignores it, or
/// rejects requests that set it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// The store supports this request field and acts on its value.
    Served,
    /// The store ignores this request field. The string explains why that is harmless.
    Ignored(&'static str),
    /// The store rejects a request that sets this field to anything but zero. The string is the error text,
    /// which names the feature that TinyKV does not support.
    Rejected(&'static str),
    /// The store rejects a request that sets this enum field to a value other than 0 or 1. The string is the
    /// error text, which names the feature that TinyKV does not support.
    RejectedAboveOne(&'static str),
}

/// A request type whose protobuf fields are listed in the table [`REQUESTS`].
pub trait Listed {
    /// The protobuf fields of this request type, each with whether a store supports, ignores or rejects it.
    const FIELDS: Fields;
}

const TTL: Treatment = Rejected("a TTL (time to live) is not supported, so set it to 0");
const KEYSPACES: Treatment = Rejected("keyspaces and API V2 are not supported, so use API V1");
const TXN_FILE: Treatment = Rejected("file-based transactions are not supported");
const ATOMIC: Treatment = Ignored("Every raw write is atomic with respect to compare-and-swap.");
const SCHEDULING: Treatment = Ignored("It affects only the order and speed of requests.");
const STATISTICS: Treatment = Ignored("It affects only statistics and logs.");
const LEADER_ONLY: Treatment =
    Ignored("A follower responds with `NotLeader`, and the leader serves the read.");
const NO_PUSH: Treatment = Ignored("Readers wait for a lock, and never push its commit timestamp.");
const NO_ASYNC: Treatment = Ignored("It applies only to async commit, which no lock uses.");

macro_rules! fields {
    ($message:literal, $command:literal, { $($number:literal $name:ident $(= $treatment:expr)?),* $(,)? }) => {
        Fields {
            message: $message,
            command: $command,
            // A field is served unless the table says otherwise.
            fields: &[$(($number, stringify!($name), [$($treatment,)? Served][0])),*],
        }
    };
}

/// The fields of the context that every request has.
pub const CONTEXT: Fields = fields!("Context", 0, {
    1 region_id, 2 region_epoch, 3 peer, 5 term,
    6 priority = SCHEDULING,
    7 isolation_level = RejectedAboveOne("RCCheckTS is not supported, and both SI and RC get snapshot isolation"),
    8 not_fill_cache = SCHEDULING,
    9 sync_log = Ignored("Every write is fsynced before it is acknowledged."),
    10 record_time_stat = STATISTICS,
    11 record_scan_stat = STATISTICS,
    12 replica_read = LEADER_ONLY,
    13 resolved_locks,
    14 max_execution_duration_ms = Ignored("The store has its own timeout, and honours gRPC deadlines."),
    15 applied_index = LEADER_ONLY,
    16 task_id = SCHEDULING,
    17 stale_read = LEADER_ONLY,
    18 resource_group_tag = STATISTICS,
    19 disk_full_opt = Ignored("A nearly full store decides by the content of a write, and says so."),
    20 is_retry_request = Ignored("Every request is checked as if it were a retry."),
    21 api_version = KEYSPACES,
    22 committed_locks,
    23 trace_context = STATISTICS,
    24 request_source = STATISTICS,
    25 txn_source = Ignored("It matters only to change data capture, which is not built."),
    27 busy_threshold_ms = SCHEDULING,
    28 resource_control_context = SCHEDULING,
    32 keyspace_id = Ignored("It applies only to API V2, which is rejected."),
    33 buckets_version = Ignored("Regions have no buckets."),
    34 source_stmt = STATISTICS,
});

/// Takes a list of request types with their protobuf fields, and defines [`REQUESTS`], the table of which
/// fields a store supports. Also implements [`Listed`] for each request type, so that code can look up that
/// type's fields.
macro_rules! requests {
    ($($type:ident $message:literal $command:literal $fields:tt)*) => {
        /// The fields of all requests that a store serves.
        pub const REQUESTS: &[Fields] = &[$($type::FIELDS),*];

        $(impl Listed for $type {
            const FIELDS: Fields = fields!($message, $command, $fields);
        })*
    };
}

// Columns: our type, kvproto's name, the field in `BatchCommands` or 0, and the fields.
requests! {
    RawGetRequest "RawGetRequest" 13 { 1 context, 2 key, 3 cf }
    RawBatchGetRequest "RawBatchGetRequest" 14 { 1 context, 2 keys, 3 cf }
    RawScanRequest "RawScanRequest" 19 { 1 context, 2 start_key, 3 limit, 4 key_only, 5 cf, 6 reverse, 7 end_key }
    RawBatchScanRequest "RawBatchScanRequest" 21 { 1 context, 2 ranges, 3 each_limit, 4 key_only, 5 cf, 6 reverse }
    RawPutRequest "RawPutRequest" 15 { 1 context, 2 key, 3 value, 4 cf, 5 ttl = TTL, 6 for_cas = ATOMIC }
    RawBatchPutRequest "RawBatchPutRequest" 16 {
        1 context, 2 pairs, 3 cf, 4 ttl = TTL, 5 for_cas = ATOMIC, 6 ttls = TTL,
    }
    RawDeleteRequest "RawDeleteRequest" 17 { 1 context, 2 key, 3 cf, 4 for_cas = ATOMIC }
    RawBatchDeleteRequest "RawBatchDeleteRequest" 18 { 1 context, 2 keys, 3 cf, 4 for_cas = ATOMIC }
    RawDeleteRangeRequest "RawDeleteRangeRequest" 20 { 1 context, 2 start_key, 3 end_key, 4 cf }
    RawCasRequest "RawCASRequest" 0 {
        1 context, 2 key, 3 value, 4 previous_not_exist, 5 previous_value, 6 cf, 7 ttl = TTL,
    }
    GetRequest "GetRequest" 1 { 1 context, 2 key, 3 version }
    BatchGetRequest "BatchGetRequest" 7 { 1 context, 2 keys, 3 version }
    ScanRequest "ScanRequest" 2 {
        1 context, 2 start_key, 3 limit, 4 version, 5 key_only, 6 reverse, 7 end_key,
        8 sample_step = Rejected("sampling is not supported"),
    }
    PrewriteRequest "PrewriteRequest" 3 {
        1 context, 2 mutations, 3 primary_lock, 4 start_version, 5 lock_ttl,
        6 skip_constraint_check = Ignored("The store checks for conflicts anyway."),
        7 pessimistic_actions,
        8 txn_size = Ignored("Locks report the size 0, so clients resolve them one by one."),
        9 for_update_ts,
        10 min_commit_ts = Ignored("Every commit timestamp comes from the scheduler after the prewrite has arrived."),
        11 use_async_commit,
        12 secondaries = NO_ASYNC,
        13 try_one_pc, 14 max_commit_ts,
        15 assertion_level = Rejected("assertions are not supported, so set the level to Off"),
        16 for_update_ts_constraints = Rejected("fair locking is not supported"),
        100 txn_file_chunks = TXN_FILE,
    }
    CommitRequest "CommitRequest" 4 { 1 context, 2 start_version, 3 keys, 4 commit_version, 100 is_txn_file = TXN_FILE }
    BatchRollbackRequest "BatchRollbackRequest" 8 { 1 context, 2 start_version, 3 keys, 100 is_txn_file = TXN_FILE }
    PessimisticLockRequest "PessimisticLockRequest" 23 {
        1 context, 2 mutations, 3 primary_lock, 4 start_version, 5 lock_ttl, 6 for_update_ts,
        7 is_first_lock = Ignored("It only allows a store to skip deadlock detection."),
        8 wait_timeout,
        9 force = Rejected("this option is deprecated, so use return_values"),
        10 return_values,
        11 min_commit_ts = NO_PUSH,
        12 check_existence, 13 lock_only_if_exists,
        14 wake_up_mode = Rejected("fair locking is not supported"),
    }
    PessimisticRollbackRequest "PessimisticRollbackRequest" 24 { 1 context, 2 start_version, 3 for_update_ts, 4 keys }
    TxnHeartBeatRequest "TxnHeartBeatRequest" 26 {
        1 context, 2 primary_lock, 3 start_version, 4 advise_lock_ttl, 100 is_txn_file = TXN_FILE,
    }
    CheckTxnStatusRequest "CheckTxnStatusRequest" 25 {
        1 context, 2 primary_key, 3 lock_ts,
        4 caller_start_ts = NO_PUSH,
        5 current_ts, 6 rollback_if_not_exist,
        7 force_sync_commit = NO_ASYNC,
        8 resolving_pessimistic_lock, 9 verify_is_primary,
        100 is_txn_file = TXN_FILE,
    }
    CleanupRequest "CleanupRequest" 6 { 1 context, 2 key, 3 start_version, 4 current_ts }
    ScanLockRequest "ScanLockRequest" 9 { 1 context, 2 max_version, 3 start_key, 4 limit, 5 end_key }
    ResolveLockRequest "ResolveLockRequest" 10 {
        1 context, 2 start_version, 3 commit_version, 4 txn_infos, 5 keys, 100 is_txn_file = TXN_FILE,
    }
    DeleteRangeRequest "DeleteRangeRequest" 12 { 1 context, 2 start_key, 3 end_key, 4 notify_only }
    UnsafeDestroyRangeRequest "UnsafeDestroyRangeRequest" 0 { 1 context, 2 start_key, 3 end_key }
    SplitRegionRequest "SplitRegionRequest" 0 { 1 context, 2 split_key, 3 split_keys, 4 is_raw_kv }
}
