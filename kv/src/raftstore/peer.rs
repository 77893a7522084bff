//! The state of a region's replica. [`super::operation`] implements its behavior.
//!
//! Each part of the state is a type that keeps its own invariants:
//!
//! | module | what it tracks |
//! |---|---|
//! | [`lifecycle`] | the stages from creation to destruction, and the last contact with the leader |
//! | [`ready_state`] | the `Ready` that is being processed |
//! | [`apply_progress`] | the entries that were sent to the apply FSM |
//! | [`reads`], [`lease`] | reads that wait for a quorum or for the apply FSM, and the leader's lease |
//! | [`catching_up`] | followers that need the log entries after a snapshot |
//! | [`down_peers`] | followers that have stopped responding |
//! | [`transfer_targets`] | followers that were asked to take over the leadership |
//! | [`quorum_probe`] | the membership change that waits for proof of a live quorum |
//! | [`hibernation`] | whether the region is idle |
//! | [`region_size`], [`checksums`] | the region's size, and whether its replicas are equal |

pub mod apply_progress;
pub mod catching_up;
pub mod checksums;
pub mod down_peers;
pub mod hibernation;
pub mod lease;
pub mod lifecycle;
pub mod quorum_probe;
pub mod reads;
pub mod ready_state;
pub mod region_size;
pub mod transfer_targets;

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::metapb;
use proto::raft_serverpb::RaftMessage;
use raft::{RawNode, Role};

use self::apply_progress::ApplyProgress;
use self::catching_up::CatchingUp;
use self::checksums::{CheckRound, Checksums};
use self::down_peers::DownPeers;
use self::hibernation::Hibernation;
use self::lease::Lease;
use self::lifecycle::{LeaderContact, Lifecycle};
use self::quorum_probe::QuorumProbes;
use self::reads::PendingReads;
use self::ready_state::ReadyState;
use self::region_size::RegionSize;
use self::transfer_targets::TransferTargets;
use super::context::{PeerStatus, StoreContext};
use super::disk::MateDisks;
use super::error::{Error, Result};
use super::meta::region::{find_peer, find_peer_by_id, is_same_region};
use super::meta::states;
use super::meta::store_meta::RangeClaim;
use super::msg::Proposal;
use super::peer_storage::PeerStorage;
use super::ticker::{PeerTick, Ticker};
use super::{RegionId, StoreId};
use crate::config::{RaftStoreConfig, ReadMode};
use crate::snap::{Backoff, SnapPin};

// Release 03cb27d had these here.
#[doc(hidden)]
pub use self::ready_state::{Held, Writing};

/// Longest wait between two snapshots of a region that do not get through, in election timeouts.
const SNAP_WAIT_MAX: u32 = 16;
/// See [`raft::Config::inflight_lost_after`]. The transport says of each message that it loses, so a full window means a slow network.
const INFLIGHT_LOST_AFTER: u32 = 10;

/// One region's replica on this store, as its peer FSM owns it.
///
/// Only [`RawNode`] holds what is persisted, by way of [`PeerStorage`]; everything else is volatile. Each concern is a type that
/// keeps its own invariants; between them hold ([`Peer::check`]):
/// 1. `truncated ≤ applied ≤ handed ≤ committed`, unless a snapshot is on its way in;
/// 2. while the storage waits for the data of a snapshot, so does the peer: [`ReadyState`] is *Installing*.
pub struct Peer {
    // ---- who it is; never changes, but for its role in its region ----
    region_id: RegionId,
    peer: metapb::Peer,
    /// How it is named in logs.
    tag: String,

    // ---- Raft ----
    /// The consensus module, and below it what is on disk.
    pub(super) raft_group: RawNode<PeerStorage>,
    /// Where the other peers are.
    pub(super) peer_cache: PeerCache,
    /// How full their disks are.
    pub(super) mate_disks: MateDisks,
    /// Followers that have been silent for `peer_down_ticks`. Used only while this peer is the leader.
    pub(super) silences: DownPeers,

    // ---- the Ready at hand ----
    /// The state of the `Ready` that is being processed.
    pub(super) work: ReadyState,
    /// The snapshots that Raft has taken.
    pub(super) incoming_snapshots: IncomingSnapshots,
    /// How soon it may make another snapshot.
    pub(super) snap_backoff: Backoff,

    // ---- commands ----
    /// Proposed in this round, and on their way to the apply side.
    pub(super) apply_proposals: Vec<Proposal>,
    /// Reads that wait for a quorum's word, or for the apply side.
    pub(super) pending_reads: PendingReads,
    /// For how long nobody else can lead, and who may read because of it.
    pub(super) lease: Lease,
    /// The membership change that waits for proof of a live quorum.
    pub(super) quorum_probes: QuorumProbes,

    // ---- apply, log compaction ----
    /// The entries that were sent to the apply FSM, and whether a progress report is outstanding.
    pub(super) handed: ApplyProgress,
    /// Whom it has sent snapshots, as leader.
    pub(super) catching_up: CatchingUp,
    /// How large the region is.
    pub(super) size: RegionSize,
    /// The checksums of this replica and of the majority.
    pub(super) checksums: Checksums,
    /// The latest consistency check that this peer started as the leader.
    pub(super) check_round: Option<Box<CheckRound>>,
    /// Index of the check that this replica failed, until its corruption mark is durable.
    pub(super) unreported_halt: Option<u64>,

    // ---- time ----
    /// Its periodic jobs.
    pub(super) ticker: Ticker<PeerTick>,
    /// Whether it hears ticks at all.
    pub(super) hibernation: Hibernation,

    // ---- life ----
    /// The stage between the peer's creation and its destruction.
    pub(super) life: Lifecycle,
    /// The last contact with the leader.
    pub(super) contact: LeaderContact,
    /// Peers that were asked to lead instead, as the store is about to stop.
    pub(super) heirs: TransferTargets,
    /// What the observer was told last.
    told: Option<PeerStatus>,
}

impl Peer {
    /// A peer of `region` on this store, from what is on disk.
    ///
    /// # Errors
    /// [`Error::Corrupt`], or the engine's, if the disk does not make sense.
    pub fn new(ctx: &StoreContext, region: metapb::Region, peer: metapb::Peer) -> Result<Peer> {
        let tag = format!("[region {}, peer {}, store {}]", region.id, peer.id, peer.store_id);
        let region_id = region.id;
        let mut storage = PeerStorage::new(
            ctx.engines.clone(),
            region,
            ctx.schedulers.region.clone(),
            tag.clone(),
            ctx.config.entry_cache_bytes_max,
        )?;
        storage.share_cache(ctx.entry_cache.clone());
        let (applied, log_bytes) = (storage.applied_index(), storage.applied_bytes_at_start());
        let is_installing = storage.is_applying_snapshot();
        let differs =
            states::load_region_state(&*ctx.engines.kv, region_id)?.is_some_and(|state| state.differs);
        let raft_config =
            raft::Config { is_new: storage.is_new(), ..raft_config(&ctx.config, peer.id, applied) };
        let raft_group = RawNode::new(&raft_config, storage)?;
        Ok(Peer {
            region_id,
            peer,
            tag,
            raft_group,
            peer_cache: PeerCache::default(),
            mate_disks: MateDisks::default(),
            silences: DownPeers::default(),
            work: ReadyState::at_start(is_installing),
            incoming_snapshots: IncomingSnapshots::default(),
            snap_backoff: snap_backoff(&ctx.config, region_id),
            apply_proposals: Vec::new(),
            pending_reads: PendingReads::default(),
            lease: Lease::new(&ctx.config, ctx.clock.now()),
            quorum_probes: QuorumProbes::default(),
            handed: ApplyProgress::new(applied, log_bytes),
            catching_up: CatchingUp::default(),
            size: RegionSize::default(),
            checksums: Checksums::default(),
            check_round: None,
            unreported_halt: None,
            ticker: Ticker::default(),
            hibernation: Hibernation::default(),
            life: Lifecycle::at_start(differs),
            contact: LeaderContact::default(),
            heirs: TransferTargets::default(),
            told: None,
        })
    }

    /// The peer of `region` on `store_id`.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the region has none there.
    pub fn find_own(region: &metapb::Region, store_id: StoreId) -> Result<metapb::Peer> {
        find_peer(region, store_id).cloned().ok_or_else(|| {
            Error::Corrupt(format!("region {} is on store {store_id}, but has no peer here", region.id))
        })
    }

    /// Id of its region.
    pub fn region_id(&self) -> RegionId {
        self.region_id
    }

    /// Itself.
    pub fn peer(&self) -> metapb::Peer {
        self.peer
    }

    /// How it is named in logs.
    pub fn tag(&self) -> &str {
        &self.tag
    }

    /// Its Raft id.
    pub fn peer_id(&self) -> u64 {
        self.peer.id
    }

    /// The region has changed: everybody on this store hears of it.
    pub fn set_region(&mut self, ctx: &StoreContext, region: Arc<metapb::Region>) {
        self.mut_store().set_region(Arc::clone(&region));
        self.publish_region(ctx, region);
    }

    /// Everybody on this store hears of the region, and of who leads it. Its own role may have changed.
    pub fn publish_region(&mut self, ctx: &StoreContext, region: Arc<metapb::Region>) {
        if let Some(own) = find_peer_by_id(&region, self.peer_id()) {
            self.peer = *own;
        }
        let mut meta = ctx.lock_meta();
        meta.set_region(region);
        meta.set_leader(self.region_id, self.leader_id());
    }

    /// The region, as applied.
    pub fn region(&self) -> &Arc<metapb::Region> {
        self.get_store().region()
    }

    /// What is on disk.
    pub fn get_store(&self) -> &PeerStorage {
        self.raft_group.storage()
    }

    /// What is on disk, to be written.
    pub fn mut_store(&mut self) -> &mut PeerStorage {
        self.raft_group.storage_mut()
    }

    /// Whether it leads its region.
    pub fn is_leader(&self) -> bool {
        self.raft_group.role() == Role::Leader
    }

    /// Its Raft term.
    pub fn term(&self) -> u64 {
        self.raft_group.term()
    }

    /// Raft id of the leader that it knows of; 0 if none.
    pub fn leader_id(&self) -> u64 {
        self.raft_group.leader_id()
    }

    /// The peer with this Raft id: of its region, or one that has spoken to us.
    pub fn get_peer_from_cache(&self, peer_id: u64) -> Option<metapb::Peer> {
        find_peer_by_id(self.region(), peer_id).or_else(|| self.peer_cache.get(peer_id)).copied()
    }

    /// Returns a message from this peer to `to`, without content.
    pub(super) fn envelope_to(&self, ctx: &StoreContext, to: metapb::Peer) -> RaftMessage {
        RaftMessage {
            region_id: self.region_id,
            from_peer: Some(self.peer),
            to_peer: Some(to),
            region_epoch: Some(self.region().region_epoch.unwrap_or_default()),
            disk_usage: ctx.disk.usage().into(),
            ..RaftMessage::default()
        }
    }

    /// Whether a snapshot is being installed.
    pub fn is_applying_snapshot(&self) -> bool {
        self.work.is_installing()
    }

    /// Whether a snapshot has arrived whose data is not in place yet.
    pub fn has_incoming_snapshot(&self) -> bool {
        self.work.is_installing() || self.work.is_postponed()
    }

    /// Whether it takes part; otherwise it is on its way out.
    pub fn is_alive(&self) -> bool {
        self.life.is_alive()
    }

    /// Whether nothing of it is left, or will be after this round.
    pub fn is_destroyed(&self) -> bool {
        self.life.is_destroyed()
    }

    /// Whether everything that was handed to the apply side has been applied.
    pub fn is_apply_idle(&self) -> bool {
        self.get_store().applied_index() == self.handed.last_index()
    }

    /// What it looks like from outside.
    pub fn status(&self) -> PeerStatus {
        PeerStatus {
            region: self.region().clone(),
            peer: self.peer,
            raft: self.raft_status(),
            apply_state: *self.get_store().apply_state(),
            applying_snapshot: self.is_applying_snapshot(),
            pending: self.pending().collect(),
            down: self.silences.down().collect(),
            approximate_bytes: self.size.bytes(),
        }
    }

    /// Returns Raft's status. Raft is frozen in a halted peer, which must not appear to lead or to know a
    /// leader.
    fn raft_status(&self) -> raft::Status {
        let status = self.raft_group.status();
        if self.life.is_halted() {
            return raft::Status { role: Role::Follower, leader_id: raft::NONE, ..status };
        }
        status
    }

    /// What it looks like, if that has changed since the last call.
    pub fn take_changed_status(&mut self) -> Option<PeerStatus> {
        if self.told.as_ref().is_some_and(|told| self.looks_like(told)) {
            return None;
        }
        self.told = Some(self.status());
        self.told.clone()
    }

    /// Whether `told` is what [`Peer::status`] would say. After most rounds it is, and comparing is cheaper than saying it. The size is
    /// an estimate, and no news by itself.
    fn looks_like(&self, told: &PeerStatus) -> bool {
        told.raft == self.raft_status()
            && told.apply_state == *self.get_store().apply_state()
            && told.applying_snapshot == self.is_applying_snapshot()
            && told.pending.iter().copied().eq(self.pending())
            && told.down.iter().copied().eq(self.silences.down())
            && is_same_region(&told.region, self.region())
    }

    /// Members that wait for a snapshot: what they need next, the log has no more.
    fn pending(&self) -> impl Iterator<Item = u64> + '_ {
        let (truncated, leads) = (self.get_store().truncated_index(), self.raft_group.is_leader());
        let members = self.region().peers.iter().filter(move |_| leads).map(|peer| peer.id);
        members.filter(move |id| {
            self.raft_group.progress(*id).is_some_and(|progress| progress.matched < truncated)
        })
    }

    /// Asserts the invariants that the type's doc lists.
    pub fn check(&self) {
        let (store, handed) = (self.get_store(), self.handed.last_index());
        if !self.has_incoming_snapshot() {
            debug_assert!(store.truncated_index() <= store.applied_index(), "1: {} truncated", self.tag);
            debug_assert!(store.applied_index() <= handed, "1: {} applied", self.tag);
            let commit = self.raft_group.commit_index();
            debug_assert!(handed <= commit, "1: {} handed on {handed} of {commit} entries", self.tag);
        }
        let waits = self.work.is_installing();
        debug_assert!(waits || !store.is_applying_snapshot(), "2: {} {:?}", self.tag, self.work);
    }
}

/// Where peers are that have spoken to us; those of the region are known anyway. Ids are what others claim, so there is room for
/// `STRANGERS_MAX`.
#[derive(Debug, Default)]
pub struct PeerCache(BTreeMap<u64, metapb::Peer>);

/// More than a region ever has peers.
const STRANGERS_MAX: usize = 64;

impl PeerCache {
    /// A message came from this peer.
    pub fn insert(&mut self, peer: metapb::Peer) {
        self.0.insert(peer.id, peer);
        if self.0.len() > STRANGERS_MAX {
            // Ids rise: who is newest is most likely still there.
            self.0.pop_first();
        }
    }

    /// This peer is a member no more.
    pub fn remove(&mut self, peer_id: u64) {
        self.0.remove(&peer_id);
    }

    /// The peer with this Raft id.
    pub fn get(&self, peer_id: u64) -> Option<&metapb::Peer> {
        self.0.get(&peer_id)
    }
}

/// A snapshot that may be installed: its file stays, and other regions keep out of its range, as long as this is there.
pub struct Admitted {
    pin: SnapPin,
    _claim: RangeClaim,
}

impl Admitted {
    /// With its file, and its range.
    pub fn new(pin: SnapPin, claim: RangeClaim) -> Admitted {
        Admitted { pin, _claim: claim }
    }

    /// Nobody needs the file any more.
    pub fn discard(self) {
        log::debug!("snapshot {:?} has served its turn", self.pin.key());
        self.pin.discard();
    }
}

/// The snapshots that Raft has taken, until they are installed. There may be several: Raft may take one before an earlier one has
/// come out of a `Ready`, and then nobody knows which of them will.
#[derive(Default)]
pub struct IncomingSnapshots(Vec<Admitted>);

impl IncomingSnapshots {
    /// Raft has taken this one.
    pub fn push(&mut self, snapshot: Admitted) {
        self.0.push(snapshot);
    }

    /// One that ends at `index` is installed: nobody needs its file any more, nor those that it has overtaken.
    pub fn discard_to(&mut self, index: u64) {
        let is_over = |snapshot: &Admitted| snapshot.pin.key().index <= index;
        let (over, still) = std::mem::take(&mut self.0).into_iter().partition(is_over);
        self.0 = still;
        Vec::into_iter(over).for_each(Admitted::discard);
    }
}

/// A snapshot that is not answered within an election timeout is probably lost.
fn snap_backoff(config: &RaftStoreConfig, region_id: u64) -> Backoff {
    let first = config.raft_election_timeout_ticks;
    Backoff::new(region_id, first, first.saturating_mul(SNAP_WAIT_MAX))
}

/// How Raft behaves under this configuration.
fn raft_config(config: &RaftStoreConfig, peer_id: u64, applied: u64) -> raft::Config {
    let read_mode = match config.read_mode {
        ReadMode::Lease => raft::ReadMode::Lease,
        ReadMode::Log | ReadMode::Index => raft::ReadMode::Quorum,
    };
    raft::Config {
        election_ticks: config.raft_election_timeout_ticks,
        heartbeat_ticks: config.raft_heartbeat_ticks,
        seed: config.seed,
        applied,
        max_message_bytes: config.raft_message_bytes_max,
        max_inflight_messages: config.raft_inflight_messages_max,
        max_inflight_bytes: config.raft_inflight_bytes_max,
        inflight_lost_after: INFLIGHT_LOST_AFTER,
        max_uncommitted_bytes: config.raft_uncommitted_bytes_max,
        max_unapplied_bytes: config.raft_unapplied_bytes_max,
        // A leader that nobody hears steps down: without it, it would keep its clients waiting, and leases would be unsafe.
        check_quorum: true,
        // A peer that was cut off asks before it raises its term: else it would depose a healthy leader when it returns.
        pre_vote: true,
        lazy_commit: true,
        read_mode,
        ..raft::Config::new(peer_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_claims_to_be_many_peers_is_not_remembered_as_all_of_them() {
        let mut cache = PeerCache::default();
        (1..10_000).for_each(|id| cache.insert(metapb::Peer::voter(id, 2)));
        assert_eq!(cache.0.len(), STRANGERS_MAX);
        assert!(cache.get(9_999).is_some());
    }
}
