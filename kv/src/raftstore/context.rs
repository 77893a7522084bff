//! What a store is given to work with.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use proto::metapb;
use proto::raft_serverpb::{RaftApplyState, RaftMessage};

use super::cache_budget::CacheBudget;
use super::disk::Disk;
use super::meta::store_meta::StoreMeta;
use super::msg::{ApplyMsg, PeerMsg, RaftCommand, StoreMsg};
use super::task::{RaftLogGcTask, RegionTask, SnapshotTask};
use super::{RegionId, StoreId};
pub use crate::batch::SendError;
use crate::clock::Clock;
use crate::config::RaftStoreConfig;
use crate::engine::Engines;
use crate::snap::SnapManager;
use crate::worker::Scheduler;

/// The network between stores. Sending never waits and never fails visibly: a message that cannot be sent is lost, and the
/// transport reports that to the sending peer as a [`super::msg::SignificantMsg`].
pub trait Transport: Send + Sync {
    /// Sends a message to the store of its `to_peer`. A snapshot message takes its file along, on a connection of its own.
    fn send(&self, message: RaftMessage);
}

/// Where commands go.
pub trait Commands: Send + Sync {
    /// Brings a command to the peer of the region that its header names, or answers it.
    fn send_command(&self, command: RaftCommand);

    /// A region that is about to be written, as far as this store knows at once; `None` if it does not know. What it says may be
    /// over by the time that a command arrives, and is only there to send away at once what would be sent away later.
    ///
    /// # Errors
    /// `NotLeader`, `EpochNotMatch`.
    fn writable_region(
        &self,
        _region_id: RegionId,
        _epoch: Option<metapb::RegionEpoch>,
    ) -> super::Result<Option<Arc<metapb::Region>>> {
        Ok(None)
    }
}

/// The scheduler, as a store sees it. Asking never waits, and what is asked may get lost: it is asked again. Answers come back as
/// commands, or as messages to the peer.
pub trait Placement: Send + Sync {
    /// `region`, which `leader` leads on this store, should be cut at these keys: what is new needs ids
    /// ([`super::router::RaftRouter::split_region`]).
    fn ask_split(&self, region: Arc<metapb::Region>, leader: metapb::Peer, split_keys: Vec<Bytes>);
    /// `peer` has heard no leader of its region for long: is it a member at all ([`super::router::RaftRouter::report_gone`])?
    fn validate_peer(&self, region: Arc<metapb::Region>, peer: metapb::Peer);
}

/// For stores that have no scheduler: nothing is ever answered.
pub struct NoPlacement;

impl Placement for NoPlacement {
    fn ask_split(&self, _: Arc<metapb::Region>, _: metapb::Peer, _: Vec<Bytes>) {}

    fn validate_peer(&self, _: Arc<metapb::Region>, _: metapb::Peer) {}
}

/// The mailboxes of a store.
pub trait Mailboxes: Send + Sync {
    /// To a peer, unless its mailbox is full.
    fn send_peer(&self, region_id: RegionId, message: PeerMsg) -> Result<(), SendError<PeerMsg>>;
    /// To a peer, even if its mailbox is full: for what must not be lost.
    fn force_send_peer(&self, region_id: RegionId, message: PeerMsg) -> Result<(), SendError<PeerMsg>>;
    /// To a peer, which reads it when it is next awake, at the next tick at the latest.
    fn leave_for_peer(&self, region_id: RegionId, message: PeerMsg) -> Result<(), SendError<PeerMsg>> {
        self.force_send_peer(region_id, message)
    }
    /// To an apply FSM, even if its mailbox is full.
    fn force_send_apply(&self, region_id: RegionId, message: ApplyMsg) -> Result<(), SendError<ApplyMsg>>;
    /// To the store FSM.
    fn send_store(&self, message: StoreMsg) -> Result<(), SendError<StoreMsg>>;
    /// To the store FSM, even if its mailbox is full.
    fn force_send_store(&self, message: StoreMsg) -> Result<(), SendError<StoreMsg>> {
        self.send_store(message)
    }
    /// Brings a peer of `region` to life, from what is on disk. Only the store FSM does that, so that no peer is created twice.
    ///
    /// # Errors
    /// As [`super::peer::Peer::new`].
    fn create_peer(
        &self,
        ctx: &StoreContext,
        region: metapb::Region,
        peer: metapb::Peer,
    ) -> super::Result<()>;
}

/// What a peer looks like from outside: for the status page, for traces, and for the checks of the simulation.
#[derive(Clone, Debug, PartialEq)]
pub struct PeerStatus {
    /// Its region.
    pub region: Arc<metapb::Region>,
    /// Itself.
    pub peer: metapb::Peer,
    /// Its Raft state.
    pub raft: raft::Status,
    /// What it has applied and compacted, as far as the peer FSM knows.
    pub apply_state: RaftApplyState,
    /// Whether it is installing a snapshot.
    pub applying_snapshot: bool,
    /// Raft ids of members that still wait for data which the log has no more. Only the leader knows.
    pub pending: Vec<u64>,
    /// Raft ids of members that have been silent for `peer_down_ticks`. Only the leader knows.
    pub down: Vec<u64>,
    /// About how many bytes of keys and values the region holds; 0 if nobody has looked. Only its leader does.
    pub approximate_bytes: u64,
}

/// Something worth telling.
#[derive(Clone, Debug, PartialEq)]
pub enum StoreEvent {
    /// A peer started.
    PeerStarted {
        /// Region.
        region_id: RegionId,
        /// Peer.
        peer_id: u64,
    },
    /// A peer has gone, and its data is being deleted.
    PeerDestroyed {
        /// Region.
        region_id: RegionId,
        /// Peer.
        peer_id: u64,
    },
    /// A replica's data differs from that of a majority of the voters. The replica has halted and is durably
    /// marked.
    ReplicaDiffers {
        /// Region.
        region_id: RegionId,
        /// Peer.
        peer_id: u64,
        /// As of this entry.
        index: u64,
    },
    /// Nobody has led a region for long: whoever waits for what was proposed here hears that its outcome is unknown.
    Deserted {
        /// Region.
        region_id: RegionId,
    },
    /// A region was split on this store.
    RegionSplit {
        /// The old region.
        region_id: RegionId,
        /// All parts, by their keys.
        parts: Vec<Arc<metapb::Region>>,
    },
    /// A peer became leader, candidate or follower, or learnt of another leader.
    RoleChanged {
        /// Region.
        region_id: RegionId,
        /// Peer.
        peer_id: u64,
        /// Its term.
        term: u64,
        /// Its role.
        role: raft::Role,
        /// Leader that it knows of; 0 none.
        leader_id: u64,
    },
    /// A snapshot was generated.
    SnapshotGenerated {
        /// Region.
        region_id: RegionId,
        /// Last entry in it.
        index: u64,
    },
    /// A snapshot was installed.
    SnapshotInstalled {
        /// Region.
        region_id: RegionId,
        /// Last entry in it.
        index: u64,
    },
    /// Entries were deleted from the log, up to and including `index`.
    LogCompacted {
        /// Region.
        region_id: RegionId,
        /// Last entry deleted.
        index: u64,
    },
    /// The store cannot go on: a write or sync failed, or the data on disk is corrupt. Nothing follows.
    Fatal {
        /// Why.
        reason: String,
    },
}

/// Told what happens in a store. Must not wait, and must not call back.
pub trait Observer: Send + Sync {
    /// Something worth telling.
    fn on_event(&self, event: StoreEvent);
    /// A peer's state after a round that may have changed it.
    fn on_peer(&self, status: PeerStatus);
    /// A write has come to a place where a crash is worth a test. Named as in TiKV.
    fn on_fail_point(&self, _name: &'static str) {}
    /// A leader has shown that this store lacks entries that it had acknowledged. The store should stop.
    fn on_entries_lost(&self, _evidence: &str) {}
}

/// Stops a store for good. After a write or a sync has failed, nobody knows what is on disk, and whatever the store still said
/// could be a lie: no message leaves it any more, no command is answered, and only a restart from the disk helps.
pub struct Fatal {
    stopped: AtomicBool,
    observer: Arc<dyn Observer>,
}

impl Fatal {
    /// A store that runs.
    pub fn new(observer: Arc<dyn Observer>) -> Fatal {
        Fatal { stopped: AtomicBool::new(false), observer }
    }

    /// Stops the store, and tells the observer why; the first reason counts.
    pub fn stop(&self, reason: impl Into<String>) {
        if !self.stopped.swap(true, Ordering::SeqCst) {
            let reason = reason.into();
            log::error!("the store stops: {reason}");
            self.observer.on_event(StoreEvent::Fatal { reason });
        }
    }

    /// Whether the store has been stopped. To be asked after each write, and before anything is told to anybody.
    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::SeqCst)
    }
}

/// How busy a store is.
#[derive(Debug, Default)]
pub struct StoreStats {
    rounds: AtomicU64,
    slow_rounds: AtomicU64,
    is_busy: AtomicBool,
    unresolved_mismatches: AtomicU64,
}

impl StoreStats {
    /// A round of a raft poller has ended; it was slow if it lasted an election timeout or more.
    pub fn on_round(&self, was_slow: bool) {
        self.rounds.fetch_add(1, Ordering::Relaxed);
        if was_slow {
            self.slow_rounds.fetch_add(1, Ordering::Relaxed);
            self.is_busy.store(true, Ordering::Relaxed);
        }
    }

    /// Rounds of the raft pollers so far.
    pub fn rounds(&self) -> u64 {
        self.rounds.load(Ordering::Relaxed)
    }

    /// Those of them that were slow.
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

    /// Whether there was a slow round since this was last asked: what the scheduler is told with each heartbeat.
    pub fn take_busy(&self) -> bool {
        self.is_busy.swap(false, Ordering::Relaxed)
    }
}

/// What a store is given; shared by its FSMs.
pub struct StoreContext {
    /// Options.
    pub config: RaftStoreConfig,
    /// This store.
    pub store_id: StoreId,
    /// Its two databases.
    pub engines: Engines,
    /// Its network.
    pub transport: Arc<dyn Transport>,
    /// Its mailboxes.
    pub mailboxes: Arc<dyn Mailboxes>,
    /// The scheduler.
    pub placement: Arc<dyn Placement>,
    /// Its clock.
    pub clock: Arc<dyn Clock>,
    /// Who wants to know.
    pub observer: Arc<dyn Observer>,
    /// Counters.
    pub stats: Arc<StoreStats>,
    /// Stops the store when its disk fails.
    pub fatal: Arc<Fatal>,
    /// Which region holds which keys on this store. Locked for a moment only, and never together with anything else.
    pub store_meta: Arc<Mutex<StoreMeta>>,
    /// Its snapshot files.
    pub snap_manager: SnapManager,
    /// Its disk.
    pub disk: Arc<Disk>,
    /// Memory for the ends of its logs.
    pub entry_cache: CacheBudget,
    /// Its workers.
    pub schedulers: Schedulers,
}

/// The workers of a store, to be given tasks.
#[derive(Clone)]
pub struct Schedulers {
    /// Snapshots to be made.
    pub snapshot: Scheduler<SnapshotTask>,
    /// Snapshots to be installed, and ranges to be cleared.
    pub region: Scheduler<RegionTask>,
    /// Log entries to be deleted.
    pub raftlog_gc: Scheduler<RaftLogGcTask>,
}

impl StoreContext {
    /// Locks what is known about all regions.
    pub fn lock_meta(&self) -> MutexGuard<'_, StoreMeta> {
        self.store_meta.lock().expect("nothing panics while it holds this lock")
    }
}
