//! The dependencies of a store (network, scheduler, mailboxes, observer), and the context that its FSMs
//! share.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use proto::eraftpb::ConfState;
use proto::metapb;
use proto::raft_serverpb::{RaftApplyState, RaftMessage};

use super::cache_budget::CacheBudget;
use super::disk::Disk;
use super::meta::store_meta::StoreMeta;
use super::msg::{ApplyMsg, PeerMsg, RaftCommand, RegionSnapshot, StoreMsg};
use super::task::{RaftLogGcTask, RegionTask, SnapshotTask};
use super::{RegionId, StoreId};
pub use crate::batch::SendError;
use crate::clock::Clock;
use crate::config::RaftStoreConfig;
use crate::engine::Engines;
use crate::snap::SnapManager;
use crate::worker::Scheduler;

/// The network between stores. Sending never blocks and returns no error. If a message cannot be sent, the
/// transport drops it and reports that to the sending peer as a [`super::msg::SignificantMsg`].
pub trait Transport: Send + Sync {
    /// Sends a message to the store of its `to_peer`. For a snapshot message, the transport also sends the
    /// snapshot file, on a separate connection.
    fn send(&self, message: RaftMessage);
}

/// The interface through which the storage layer submits commands to the raftstore.
pub trait Commands: Send + Sync {
    /// Delivers a command to this store's peer of the region that the command's header names. The command may
    /// instead get its response at once: if it cannot be delivered, or if it is a read that the leader's
    /// lease allows.
    fn send_command(&self, command: RaftCommand);

    /// Checks early whether this store can accept a write to a region, from a client that knows the given
    /// epoch. This lets the caller reject a write that the peer would reject later anyway.
    ///
    /// Returns the region from the store's in-memory metadata, or `None` if that metadata is not enough to
    /// decide. The result may be stale by the time the write reaches the peer.
    ///
    /// # Errors
    /// `NotLeader` if the local peer is not the leader, or `EpochNotMatch` if the region's range has changed.
    fn writable_region(
        &self,
        _region_id: RegionId,
        _epoch: Option<metapb::RegionEpoch>,
    ) -> super::Result<Option<Arc<metapb::Region>>> {
        Ok(None)
    }

    /// Returns a snapshot of a region with the range of `epoch`, if this store believes that it leads the region
    /// and has applied an entry of its term. See [`crate::storage::Storage::unconfirmed_snapshot`].
    fn unconfirmed_snapshot(
        &self,
        _region_id: RegionId,
        _epoch: metapb::RegionEpoch,
    ) -> Option<RegionSnapshot> {
        None
    }
}

/// A store's interface to the scheduler (the placement driver in TiKV). Requests never block and may be lost,
/// so the store repeats them. Responses arrive later, as commands or as messages to the peer.
pub trait Placement: Send + Sync {
    /// Asks the scheduler for the new ids that are needed to split `region` at `split_keys`. `leader` is the
    /// region's leader on this store. The response arrives through
    /// [`super::router::RaftRouter::split_region`].
    fn ask_split(&self, region: Arc<metapb::Region>, leader: metapb::Peer, split_keys: Vec<Bytes>);
    /// Asks the scheduler whether `peer`, which has not heard from a leader for a long time, is still a
    /// member of `region`. If it is not, the response arrives through
    /// [`super::router::RaftRouter::report_peer_removed`].
    fn validate_peer(&self, region: Arc<metapb::Region>, peer: metapb::Peer);
    /// Returns whether the scheduler shows region sizes to administrators. Leaders then also measure deletions
    /// that are too small to matter for balancing.
    fn shows_sizes(&self) -> bool {
        false
    }
}

/// A [`Placement`] that ignores all requests, for stores that run without a scheduler.
pub struct NoPlacement;

impl Placement for NoPlacement {
    fn ask_split(&self, _: Arc<metapb::Region>, _: metapb::Peer, _: Vec<Bytes>) {}

    fn validate_peer(&self, _: Arc<metapb::Region>, _: metapb::Peer) {}
}

/// The interface for sending messages to the FSMs of a store.
pub trait Mailboxes: Send + Sync {
    /// Sends a message to a region's peer FSM. Fails if its mailbox is full or does not exist.
    fn send_peer(&self, region_id: RegionId, message: PeerMsg) -> Result<(), SendError<PeerMsg>>;
    /// Sends a message to a region's peer FSM even if its mailbox is full. Used for messages that must not be
    /// lost.
    fn force_send_peer(&self, region_id: RegionId, message: PeerMsg) -> Result<(), SendError<PeerMsg>>;
    /// Queues a message for a region's peer FSM without waking it. The peer reads the message when it is next
    /// polled, at the next tick at the latest.
    fn leave_for_peer(&self, region_id: RegionId, message: PeerMsg) -> Result<(), SendError<PeerMsg>> {
        self.force_send_peer(region_id, message)
    }
    /// Sends a message to a region's apply FSM even if its mailbox is full.
    fn force_send_apply(&self, region_id: RegionId, message: ApplyMsg) -> Result<(), SendError<ApplyMsg>>;
    /// Sends a message to the store FSM. Fails if its mailbox is full or closed.
    fn send_store(&self, message: StoreMsg) -> Result<(), SendError<StoreMsg>>;
    /// Sends a message to the store FSM even if its mailbox is full.
    fn force_send_store(&self, message: StoreMsg) -> Result<(), SendError<StoreMsg>> {
        self.send_store(message)
    }
    /// Creates and starts a peer of `region` from its state on disk. After the store's startup, only the
    /// store FSM calls this, so that no peer is created twice.
    ///
    /// # Errors
    /// The errors of [`super::peer::Peer::new`].
    fn create_peer(
        &self,
        ctx: &StoreContext,
        region: metapb::Region,
        peer: metapb::Peer,
    ) -> super::Result<()>;
}

/// A peer's externally visible state, for the status page, for traces and for the simulation's checkers.
#[derive(Clone, Debug, PartialEq)]
pub struct PeerStatus {
    /// The peer's region, as of its applied index.
    pub region: Arc<metapb::Region>,
    /// The peer's id, store and role.
    pub peer: metapb::Peer,
    /// The status of the peer's Raft node.
    pub raft: raft::Status,
    /// The applied index and the truncated state, as last reported by the apply FSM.
    pub apply_state: RaftApplyState,
    /// Whether the peer is installing a snapshot.
    pub applying_snapshot: bool,
    /// Raft ids of the members that need a snapshot, because the entries that they lack were compacted. Empty
    /// unless this peer is the leader.
    pub pending: Vec<u64>,
    /// Raft ids of the members that have sent no message for `peer_down_ticks`. Empty unless this peer is the
    /// leader.
    pub down: Vec<u64>,
    /// Approximate size of the region's keys and values in bytes, or 0 if it has not been measured. Only the
    /// leader measures it.
    pub approximate_bytes: u64,
}

/// An event that a store reports to its [`Observer`].
#[derive(Clone, Debug, PartialEq)]
pub enum StoreEvent {
    /// A peer started.
    PeerStarted {
        /// Id of the peer's region.
        region_id: RegionId,
        /// Raft id of the peer.
        peer_id: u64,
    },
    /// A peer was destroyed. Its data is being deleted in the background.
    PeerDestroyed {
        /// Id of the peer's region.
        region_id: RegionId,
        /// Raft id of the peer.
        peer_id: u64,
    },
    /// A consistency check has found that a replica's data differs from that of a majority of the voters. The
    /// replica has stopped serving, and is marked as corrupt on disk.
    ReplicaDiffers {
        /// Id of the replica's region.
        region_id: RegionId,
        /// Raft id of the halted peer.
        peer_id: u64,
        /// The log index at which the checksums differed.
        index: u64,
    },
    /// A region has had no leader for a long time. The store gives up on the commands that it has proposed
    /// for the region and that are still pending, and tells their clients that the outcome is unknown.
    LeaderMissing {
        /// Id of the region without a leader.
        region_id: RegionId,
    },
    /// A region was split on this store.
    RegionSplit {
        /// Id of the region that was split.
        region_id: RegionId,
        /// All regions after the split, in key order.
        parts: Vec<Arc<metapb::Region>>,
    },
    /// A peer became leader, candidate or follower, or learnt of another leader.
    RoleChanged {
        /// Id of the peer's region.
        region_id: RegionId,
        /// Raft id of the peer.
        peer_id: u64,
        /// The peer's current term.
        term: u64,
        /// The peer's current Raft role.
        role: raft::Role,
        /// Raft id of the leader that the peer knows, or 0 if it knows none.
        leader_id: u64,
    },
    /// A snapshot was generated.
    SnapshotGenerated {
        /// Id of the snapshot's region.
        region_id: RegionId,
        /// Index of the last entry that the snapshot covers.
        index: u64,
    },
    /// A snapshot was installed.
    SnapshotInstalled {
        /// Id of the snapshot's region.
        region_id: RegionId,
        /// Index of the last entry that the snapshot covers.
        index: u64,
    },
    /// Entries were deleted from the log, up to and including `index`.
    LogCompacted {
        /// Id of the region whose log was compacted.
        region_id: RegionId,
        /// Index of the last deleted entry.
        index: u64,
    },
    /// The store has stopped, because a write or an fsync failed or its data is corrupt. This is the last
    /// event.
    Fatal {
        /// A description of the failure.
        reason: String,
    },
}

/// A listener for the events of a store. Its methods must not block, and must not call back into the store.
pub trait Observer: Send + Sync {
    /// Receives an event of the store.
    fn on_event(&self, event: StoreEvent);
    /// Receives a peer's status each time the peer has handled messages that may have changed it.
    fn on_peer(&self, status: PeerStatus);
    /// Called each time a peer of `region_id` has handled its messages and its `Ready`, after any call of
    /// [`Observer::on_peer`]. `membership` returns the voters and learners of the peer's Raft core. It is a
    /// function so that an observer that does not need them does not pay for the copy.
    fn on_raft_membership(&self, _region_id: RegionId, _membership: &dyn Fn() -> ConfState) {}
    /// Called at each fail point: a step of a write at which tests can inject a crash. The names are those of
    /// TiKV.
    fn on_fail_point(&self, _name: &'static str) {}
    /// Called when a leader's heartbeat shows that this store has lost log entries which it had acknowledged.
    /// The argument describes the loss. The observer should stop the store.
    fn on_entries_lost(&self, _evidence: &str) {}
    /// Called when a consistency check halts the peer `peer_id`, and when that peer starts again, still
    /// halted.
    fn on_peer_halted(&self, _peer_id: u64) {}
    /// Called when a leader has found that the replicas of its region disagree, and cannot tell which is
    /// wrong. Called with `do_agree` when it has compared them all, and any that differ are about to halt.
    fn on_replicas_compared(&self, _region_id: RegionId, _do_agree: bool) {}
}

/// A flag that is set after a fatal error, and that stops the store until it is restarted. After a failed
/// write or fsync, the state on disk is unknown, so any further message or response could be wrong. A stopped
/// store sends no messages and returns no results.
pub struct Fatal {
    stopped: AtomicBool,
    observer: Arc<dyn Observer>,
}

impl Fatal {
    /// Creates the flag that stops a store after a fatal error, such as a failed disk write. The flag is not
    /// set at first. `observer` is notified when the store is stopped.
    pub fn new(observer: Arc<dyn Observer>) -> Fatal {
        Fatal { stopped: AtomicBool::new(false), observer }
    }

    /// Stops the store and reports `reason` to the observer. Only the first call has an effect.
    pub fn stop(&self, reason: impl Into<String>) {
        if !self.stopped.swap(true, Ordering::SeqCst) {
            let reason = reason.into();
            log::error!("the store is stopping after a fatal error: {reason}");
            self.observer.on_event(StoreEvent::Fatal { reason });
        }
    }

    /// Returns whether the store has been stopped. Check it after each write, and before sending a message or
    /// a response.
    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::SeqCst)
    }
}

/// Counters for a store's load and its consistency checks, and whether the store is stopping.
#[derive(Debug, Default)]
pub struct StoreStats {
    rounds: AtomicU64,
    slow_rounds: AtomicU64,
    is_busy: AtomicBool,
    is_stopping: AtomicBool,
    declines_leaders: AtomicBool,
    unresolved_mismatches: AtomicU64,
}

impl StoreStats {
    /// Counts one pass in which a polling thread has handled and persisted a batch of peers. `was_slow` means
    /// that the pass took at least an election timeout.
    pub fn on_round(&self, was_slow: bool) {
        self.rounds.fetch_add(1, Ordering::Relaxed);
        if was_slow {
            self.slow_rounds.fetch_add(1, Ordering::Relaxed);
            self.is_busy.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the number of rounds that the raft pollers have completed. In one round, a thread handles and
    /// persists a batch of peers.
    pub fn rounds(&self) -> u64 {
        self.rounds.load(Ordering::Relaxed)
    }

    /// Returns how often handling and persisting one batch of peers took at least an election timeout.
    pub fn slow_rounds(&self) -> u64 {
        self.slow_rounds.load(Ordering::Relaxed)
    }

    /// Counts a consistency check in which replicas differed and no majority agreed.
    pub(super) fn on_unresolved_mismatch(&self) {
        self.unresolved_mismatches.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of consistency checks, led by this store, in which replicas differed and no
    /// majority agreed.
    pub fn unresolved_mismatches(&self) -> u64 {
        self.unresolved_mismatches.load(Ordering::Relaxed)
    }

    /// Records that a graceful shutdown of the store has begun. From then on, the store's peers decline to
    /// take over the leadership in a leader transfer.
    pub fn set_stopping(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Makes the store's peers decline or accept leader transfers, for a store that clients cannot reach.
    pub fn set_declines_leaders(&self, declines: bool) {
        self.declines_leaders.store(declines, Ordering::Relaxed);
    }

    /// Returns the value of [`StoreStats::set_declines_leaders`].
    pub fn declines_leaders(&self) -> bool {
        self.declines_leaders.load(Ordering::Relaxed)
    }

    /// Returns whether a graceful shutdown has begun.
    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Returns whether handling and persisting a batch of peers has taken at least an election timeout since
    /// the last call. The store reports this to the scheduler in each heartbeat.
    pub fn take_busy(&self) -> bool {
        self.is_busy.swap(false, Ordering::Relaxed)
    }
}

/// The configuration, dependencies and state that all FSMs of a store share.
pub struct StoreContext {
    /// The raftstore's configuration.
    pub config: RaftStoreConfig,
    /// Id of this store.
    pub store_id: StoreId,
    /// The store's two databases, raftdb and kvdb.
    pub engines: Engines,
    /// The transport that sends Raft messages to other stores.
    pub transport: Arc<dyn Transport>,
    /// The mailboxes of the store's FSMs.
    pub mailboxes: Arc<dyn Mailboxes>,
    /// The interface to the scheduler.
    pub placement: Arc<dyn Placement>,
    /// The store's clock, which is real or simulated.
    pub clock: Arc<dyn Clock>,
    /// The listener for the store's events.
    pub observer: Arc<dyn Observer>,
    /// Counters for the store's load and its consistency checks.
    pub stats: Arc<StoreStats>,
    /// Stops the store when its disk fails.
    pub fatal: Arc<Fatal>,
    /// The metadata of all regions on this store, including their key ranges. Hold the lock only briefly, and
    /// never together with another lock.
    pub store_meta: Arc<Mutex<StoreMeta>>,
    /// The manager of the store's snapshot files.
    pub snap_manager: SnapManager,
    /// The monitor of the store's free disk space.
    pub disk: Arc<Disk>,
    /// The memory budget that the entry caches of all regions share.
    pub entry_cache: CacheBudget,
    /// The task queues of the store's background workers.
    pub schedulers: Schedulers,
}

/// The task queues of a store's background workers. They are unrelated to the cluster's scheduler.
#[derive(Clone)]
pub struct Schedulers {
    /// The queue of the snapshot worker, which generates snapshots and scans regions.
    pub snapshot: Scheduler<SnapshotTask>,
    /// The queue of the region worker, which installs snapshots and deletes key ranges.
    pub region: Scheduler<RegionTask>,
    /// The queue of the raftlog-gc worker, which deletes compacted log entries.
    pub raftlog_gc: Scheduler<RaftLogGcTask>,
}

impl StoreContext {
    /// Locks and returns the metadata of all regions on this store.
    pub fn lock_meta(&self) -> MutexGuard<'_, StoreMeta> {
        self.store_meta.lock().expect("the lock is not poisoned")
    }
}
