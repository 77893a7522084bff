//! Simulation settings, faults and requests for clusters of stores, in addition to those for Raft groups.

use serde::{Deserialize, Serialize};

use crate::extra::ExtraKnobs;

/// Parameters of stores and their clients, drawn for each run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoreKnobs {
    /// Number of clients. Each has at most one request in flight.
    pub clients: u64,
    /// Number of distinct keys that the clients use.
    pub keys: u64,
    /// Length of a value, in bytes. Values are longer if that is needed to make them unique.
    pub value_bytes: u64,
    /// Client request timeout, in virtual milliseconds.
    pub timeout_ms: u64,
    /// Maximum time that an FSM with pending work waits until its poller thread runs it, in microseconds.
    pub poll_us: u64,
    /// Maximum time that a background task waits until its worker runs it, in microseconds.
    pub task_us: u64,
    /// Maximum number of messages that one FSM handles in one iteration of its poller's loop. See
    /// `RaftStoreConfig`.
    pub messages_per_round: u64,
    /// Maximum number of FSMs that a poller handles in one iteration of its loop. See `RaftStoreConfig`.
    pub batch_size_max: u64,
    /// Number of ticks between two checks of whether a Raft log should be compacted. 0 disables compaction.
    /// See `RaftStoreConfig`.
    pub log_gc_ticks: u32,
    /// Number of applied entries at which a Raft log is compacted even if a follower still needs them. See
    /// `RaftStoreConfig`.
    pub log_gc_count_limit: u64,
    /// Size of the cache of recent log entries, in bytes. See `RaftStoreConfig`.
    pub entry_cache_bytes: u64,
    /// Size of a snapshot chunk, in bytes.
    pub chunk_bytes: u64,
    /// Probability, per million, that a snapshot chunk is lost, which fails the transfer.
    pub snapshot_loss_ppm: u32,
    /// How stores serve reads:
    ///
    /// - 0: through the Raft log;
    /// - 1: by read index;
    /// - 2: under the leader's lease, in the peer's FSM;
    /// - 3: under the leader's lease, directly on the thread that submits the request.
    pub read_mode: u8,
    /// Parameters for features that students do not implement in the course.
    #[serde(default, rename = "beyond")]
    pub extra: ExtraKnobs,
}

impl Default for StoreKnobs {
    fn default() -> StoreKnobs {
        StoreKnobs {
            clients: 4,
            keys: 8,
            value_bytes: 16,
            timeout_ms: 3_000,
            poll_us: 100,
            task_us: 1_000,
            messages_per_round: 256,
            batch_size_max: 256,
            log_gc_ticks: 0,
            log_gc_count_limit: 100_000,
            entry_cache_bytes: 16 << 20,
            chunk_bytes: 1 << 20,
            snapshot_loss_ppm: 0,
            read_mode: 0,
            extra: ExtraKnobs::default(),
        }
    }
}

/// A fault that applies only to clusters of stores. Stores are numbered from 1.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum StoreFault {
    /// A store loses power. Each of its databases independently keeps a prefix of its unsynced writes.
    PowerLoss {
        /// Id of the affected store.
        node: u64,
        /// Duration of the fault, in virtual milliseconds.
        down_ms: u64,
    },
    /// A store loses power after `calls` more disk operations (writes, syncs and file changes).
    PowerLossAtWrite {
        /// Id of the affected store.
        node: u64,
        /// Number of disk operations that succeed before the power loss.
        calls: u64,
        /// Duration of the fault, in virtual milliseconds.
        down_ms: u64,
    },
    /// A store loses power when a write reaches a given fail point, which is a named place in the store's
    /// code.
    PowerLossAt {
        /// Id of the affected store.
        node: u64,
        /// The place in the store's write path at which the power fails.
        point: FailPoint,
        /// Number of times that the store passes the fail point before the power loss.
        passes: u64,
        /// Duration of the fault, in virtual milliseconds.
        down_ms: u64,
    },
    /// All stores stop at once, and start again together.
    AllDown {
        /// Whether the stores lose power. Otherwise only their processes crash.
        power: bool,
        /// Duration of the fault, in virtual milliseconds.
        down_ms: u64,
    },
    /// A write or sync fails after `calls` successful ones. The store must stop, and is restarted later.
    DiskFailure {
        /// Id of the affected store.
        node: u64,
        /// Number of writes and syncs that succeed before the failure.
        calls: u64,
        /// Time until the store is restarted, in virtual milliseconds.
        down_ms: u64,
    },
    /// All messages to the current leader are dropped, but the messages that it sends still arrive.
    DeafLeader {
        /// Duration of the fault, in virtual milliseconds.
        for_ms: u64,
    },
    /// Messages to and from a store are held back, and are all delivered when the fault ends.
    Clog {
        /// Id of the affected store.
        node: u64,
        /// Duration of the fault, in virtual milliseconds.
        for_ms: u64,
    },
    /// A fault that cuts the network link between the current leader and one other store. That store gets no
    /// more heartbeats, so it may start a rival election. Only ungraded tests inject this fault.
    Rival {
        /// Zero-based index of the store that is cut off from the leader, among the stores other than the
        /// leader's.
        nth: u64,
        /// Duration of the fault, in virtual milliseconds.
        for_ms: u64,
    },
    /// A store's disk writes are slow, while the rest of the store keeps running. Graded runs never use this.
    SlowDisk {
        /// Id of the affected store.
        node: u64,
        /// How long the store takes to write one batch to disk, in virtual milliseconds.
        write_ms: u64,
        /// Duration of the fault, in virtual milliseconds.
        for_ms: u64,
    },
    /// A store applies committed entries slowly. Graded runs never use this.
    SlowApply {
        /// Id of the affected store.
        node: u64,
        /// Delay of each batch of entries that the store applies, in virtual milliseconds.
        wait_ms: u64,
        /// Duration of the fault, in virtual milliseconds.
        for_ms: u64,
    },
    /// A fault during which the simulated network delivers copies of long-past messages more often than
    /// usual. Only ungraded tests inject this fault.
    Strays {
        /// Number of redeliveries per million sent messages.
        ppm: u32,
        /// Duration of the fault, in virtual milliseconds.
        for_ms: u64,
    },
    /// A fault that limits a store's free disk space for a while. Graded runs never inject it.
    FullDisk {
        /// Id of the affected store.
        node: u64,
        /// Remaining free space, in bytes.
        room_bytes: u64,
        /// Duration of the fault, in virtual milliseconds.
        for_ms: u64,
    },
    /// A store and its disks are lost permanently. Graded runs never use this.
    Lost {
        /// Id of the affected store.
        node: u64,
    },
    /// The scheduler restarts with only its persisted state. Graded runs never use this.
    SchedulerRestart,
    /// A fault that imitates a failed disk or an administrator's backup: a data directory is deleted, copied,
    /// or replaced by an earlier copy. Only ungraded tests inject this fault.
    Restore(RestoreFault),
}

/// A change to a data directory by an administrator or a failing disk. An affected store is killed first and
/// restarted afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoreFault {
    /// A store's directory is copied.
    CopyStore {
        /// Id of the store whose directory is copied.
        node: u64,
    },
    /// One or both databases of a store are replaced by their versions in the last copy of its directory.
    RestoreStore {
        /// Id of the store whose databases are replaced.
        node: u64,
        /// Selects which of the store's two databases (key-value data and Raft log) are replaced by their
        /// earlier copies.
        part: RestoredPart,
    },
    /// One or both databases of a store are deleted.
    LoseStore {
        /// Id of the store whose databases are deleted.
        node: u64,
        /// Selects which of the store's two databases (key-value data and Raft log) this fault deletes.
        part: RestoredPart,
    },
    /// The scheduler is stopped, its state is copied, and it is started again.
    CopyScheduler,
    /// The scheduler restarts from the last copy of its state.
    RestoreScheduler,
    /// The scheduler's state is deleted, and it is started with `--rebuild`.
    RebuildScheduler,
}

/// Selects which of a store's two databases a simulated fault deletes or restores from a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoredPart {
    /// The database that holds the Raft logs.
    Raftdb,
    /// The database that holds the key-value data.
    Kvdb,
    /// Both databases.
    Both,
}

/// Fail points in a store's write path, in the order in which a write passes them. They are named after
/// TiKV's fail points.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailPoint {
    /// A command is about to enter the raftstore.
    RaftkvAsyncWrite,
    /// A poller has collected a batch of writes from its peers, but has written nothing yet.
    RaftBeforeSave,
    /// The fail point between a poller thread's two database writes. The batch's changes to the key-value
    /// database are written and synced, and its changes to the Raft log database are not written yet. Only
    /// batches that install a snapshot reach this point.
    RaftBetweenSave,
    /// The point just after a store has written a batch of Raft state changes to both its key-value database
    /// and its Raft log database. The store has not yet sent the messages that depend on these writes.
    RaftAfterSave,
    /// A command has been executed, and its response is about to leave the raftstore.
    RaftkvAsyncWriteFinish,
}

impl FailPoint {
    /// All fail points, in order.
    pub const ALL: [FailPoint; 5] = [
        FailPoint::RaftkvAsyncWrite,
        FailPoint::RaftBeforeSave,
        FailPoint::RaftBetweenSave,
        FailPoint::RaftAfterSave,
        FailPoint::RaftkvAsyncWriteFinish,
    ];

    /// Returns the name that the store's code uses for this fail point.
    pub fn name(self) -> &'static str {
        match self {
            FailPoint::RaftkvAsyncWrite => "raftkv_async_write",
            FailPoint::RaftBeforeSave => "raft_before_save",
            FailPoint::RaftBetweenSave => "raft_between_save",
            FailPoint::RaftAfterSave => "raft_after_save",
            FailPoint::RaftkvAsyncWriteFinish => "raftkv_async_write_finish",
        }
    }
}

/// One client request, and the way in which it is deliberately invalid, if any.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClientRequest {
    /// The client's number, from 1. A client sends its next request only after the previous one has
    /// completed.
    pub client: u64,
    /// The requested operation.
    pub request: Request,
    /// The way in which the request is deliberately invalid.
    #[serde(default, rename = "oddity")]
    pub defect: Defect,
}

/// A key-value operation. Keys are numbered from 0, and each value is written at most once in a run.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Request {
    /// Reads a key.
    Get {
        /// The key's number.
        key: u64,
    },
    /// Sets a key.
    Put {
        /// The key to set. The simulation identifies keys by numbers, starting at 0.
        key: u64,
    },
    /// Removes a key.
    Delete {
        /// The key's number.
        key: u64,
    },
    /// A compare-and-swap: sets a key only if it still has the value that this client last saw.
    Cas {
        /// The key to compare and set. The simulation identifies keys by numbers, starting at 0.
        key: u64,
    },
    /// Scans a range of keys.
    Scan {
        /// The number of the first key to scan. Simulated clients identify keys by number.
        from: u64,
        /// The number of the key at which the scan ends (exclusive). Simulated clients identify keys by
        /// number.
        to: u64,
        /// Maximum number of pairs.
        limit: u64,
        /// Whether to scan in descending key order.
        reverse: bool,
    },
}

/// A deliberate defect in a request. A store must reject such a request without any other effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Defect {
    /// The request is valid.
    #[default]
    None,
    /// The request is sent to a random store instead of the leader.
    AnyStore,
    /// The request carries a stale region epoch.
    StaleEpoch,
    /// The request is addressed to the peer on another store.
    OtherStore,
    /// The request is addressed to a region that does not exist.
    OtherRegion,
}
