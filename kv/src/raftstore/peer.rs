//! The state of a region's replica. [`super::operation`] implements its behavior.
//!
//! Each part of the state is a type that keeps its own invariants:
//!
//! | module | what it tracks |
//! |---|---|
//! | [`lifecycle`] | the stages from creation to destruction, and the last contact with the leader |
//! | [`super::work`] | the `Ready` that is being processed |
//! | [`apply_progress`] | the entries that were sent to the apply FSM |
//! | [`super::reads`], [`lease`] | reads that wait for a quorum or for the apply FSM, and the leader's lease |
//! | [`catching_up`] | followers that need the log entries after a snapshot |
//! | [`down_peers`] | followers that have stopped responding |
//! | [`transfer_targets`] | followers that were asked to take over the leadership |
//! | [`quorum_probe`] | the membership change and the leader transfer that wait for proof that peers are alive |
//! | [`hibernation`], `tick_rate` | whether the region is idle, and which ticks it skips |
//! | [`region_size`], [`checksums`] | the region's size, and whether its replicas are equal |

pub mod apply_progress;
pub mod catching_up;
pub mod checksums;
pub mod down_peers;
pub mod hibernation;
pub mod lease;
pub mod lifecycle;
pub mod quorum_probe;
pub mod region_size;
mod tick_rate;
pub mod transfer_targets;

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::metapb;
use proto::raft_serverpb::RaftMessage;
use raft::{RawNode, Role, SoftState};

use self::apply_progress::ApplyProgress;
use self::catching_up::CatchingUp;
use self::checksums::{CheckRound, Checksums};
use self::down_peers::DownPeers;
use self::hibernation::Hibernation;
use self::lease::Lease;
use self::lifecycle::{LeaderContact, Lifecycle};
use self::quorum_probe::QuorumProbes;
use self::region_size::RegionSize;
use self::tick_rate::TickRate;
use self::transfer_targets::TransferTargets;
use super::context::{PeerStatus, StoreContext};
use super::disk::PeerDiskUsages;
use super::error::{Error, Result};
use super::meta::region::{find_peer, find_peer_by_id, is_same_region};
use super::meta::states;
use super::meta::store_meta::RangeClaim;
use super::msg::Proposal;
use super::peer_storage::PeerStorage;
use super::reads::PendingReads;
use super::ticker::{PeerTick, Ticker};
use super::work::ReadyState;
use super::{RegionId, StoreId};
use crate::config::{RaftStoreConfig, ReadMode};
use crate::snap::{Backoff, SnapPin};

/// Maximum backoff between two attempts to send a snapshot of a region, in election timeouts.
const SNAP_WAIT_MAX: u32 = 16;
/// The number of heartbeat responses after which Raft treats the oldest unacknowledged append as lost
/// ([`raft::Config::inflight_lost_after`]). It is high because the transport reports each message that it
/// loses, so missing acknowledgements usually mean a slow network.
const INFLIGHT_LOST_AFTER: u32 = 10;

/// The state of one region's replica on this store, which its peer FSM owns.
///
/// All persistent state is in the [`RawNode`] and its [`PeerStorage`]. The other fields are lost on a
/// restart. Each field's type keeps its own invariants, and [`Peer::check`] asserts two that span fields:
/// 1. `truncated ≤ applied ≤ sent to the apply FSM ≤ committed`, unless a snapshot is waiting or being
///    installed.
/// 2. While the storage is installing a snapshot, [`ReadyState::is_installing`] says so.
pub struct Peer {
    // ---- identity: constant, except for the role (learner or voter) ----
    region_id: RegionId,
    peer: metapb::Peer,
    /// The prefix that identifies this peer in log messages.
    tag: String,

    // ---- Raft ----
    /// The Raft node, which owns the peer's storage.
    pub(super) raft_group: RawNode<PeerStorage>,
    /// The role and the leader that the rest of the store knows of.
    pub(super) soft_state: SoftState,
    /// A cache that says on which store each recent sender of a message lives. This peer uses it to address
    /// its responses.
    pub(super) peer_cache: PeerCache,
    /// The disk usage that the other peers have reported.
    pub(super) mate_disks: PeerDiskUsages,
    /// Followers that have been silent for `peer_down_ticks`. Used only while this peer is the leader.
    pub(super) silences: DownPeers,

    // ---- the current Ready ----
    /// The state of the `Ready` that is being processed.
    pub(super) work: ReadyState,
    /// The snapshots that Raft has accepted and that are not installed yet.
    pub(super) incoming_snapshots: IncomingSnapshots,
    /// The backoff that limits how often this peer generates a snapshot.
    pub(super) snap_backoff: Backoff,

    // ---- commands ----
    /// The callbacks of newly proposed commands that have not been sent to the apply FSM yet.
    pub(super) apply_proposals: Vec<Proposal>,
    /// Reads that wait for a quorum to confirm the leadership, or for the apply FSM to reach their read
    /// index.
    pub(super) pending_reads: PendingReads,
    /// The leader's lease, during which reads need no confirmation from a quorum.
    pub(super) lease: Lease,
    /// The leader's health checks (probes) that are in progress. Before a membership change or a leader
    /// transfer, the leader sends heartbeats to test that the peers involved are alive. The request waits
    /// here until they respond.
    pub(super) quorum_probes: QuorumProbes,

    // ---- apply, log compaction ----
    /// The entries that were sent to the apply FSM, and whether a progress report is outstanding.
    pub(super) handed: ApplyProgress,
    /// The followers to which this peer, as the leader, has sent a snapshot and which are still catching up.
    pub(super) catching_up: CatchingUp,
    /// The estimated size of the region, for split checks.
    pub(super) size: RegionSize,
    /// The checksums from consistency checks: this replica's own, and the one on which a majority agreed.
    pub(super) checksums: Checksums,
    /// The checksums that the replicas have reported for the latest consistency check that this peer started
    /// as the leader.
    pub(super) check_round: Option<Box<CheckRound>>,
    /// The log index of a consistency check that this replica has failed, while that failure is not yet
    /// recorded on disk. It becomes `None` once the replica is durably marked as corrupt.
    pub(super) unreported_halt: Option<u64>,

    // ---- time ----
    /// The timers of the peer's periodic jobs.
    pub(super) ticker: Ticker<PeerTick>,
    /// The ticks that the peer skips while its store has many regions awake.
    pub(super) tick_rate: TickRate,
    /// Whether the peer is awake or hibernating.
    pub(super) hibernation: Hibernation,

    // ---- lifecycle ----
    /// The peer's lifecycle stage, such as alive, removed from its region, or being destroyed.
    pub(super) life: Lifecycle,
    /// The time at which this peer last heard from a leader, which is used to detect a missing leader.
    pub(super) contact: LeaderContact,
    /// The peers to which this leader has already tried to transfer its leadership during a graceful shutdown
    /// of its store.
    pub(super) transfer_targets: TransferTargets,
    /// The status that was last reported to the observer.
    reported_status: Option<PeerStatus>,
}

impl Peer {
    /// Creates this store's peer of `region` from its state on disk.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the state on disk is inconsistent. Also fails if the storage engine fails.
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
        let is_inconsistent =
            states::load_region_state(&*ctx.engines.kv, region_id)?.is_some_and(|state| state.differs);
        let raft_config =
            raft::Config { is_new: storage.is_new(), ..raft_config(&ctx.config, peer.id, applied) };
        let raft_group = RawNode::new(&raft_config, storage)?;
        Ok(Peer {
            region_id,
            peer,
            tag,
            raft_group,
            soft_state: SoftState { leader_id: raft::NONE, role: Role::Follower },
            peer_cache: PeerCache::default(),
            mate_disks: PeerDiskUsages::default(),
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
            tick_rate: TickRate::new(&ctx.config),
            hibernation: Hibernation::default(),
            life: Lifecycle::at_start(is_inconsistent),
            contact: LeaderContact::default(),
            transfer_targets: TransferTargets::default(),
            reported_status: None,
        })
    }

    /// Returns the peer of `region` on store `store_id`.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the region has no peer on that store.
    pub fn find_local_peer(region: &metapb::Region, store_id: StoreId) -> Result<metapb::Peer> {
        find_peer(region, store_id).cloned().ok_or_else(|| {
            Error::Corrupt(format!(
                "region {} is stored on store {store_id}, but its peer list has no peer on that store",
                region.id
            ))
        })
    }

    /// Returns the id of the peer's region.
    pub fn region_id(&self) -> RegionId {
        self.region_id
    }

    /// Returns the peer's metadata: its id, store and role.
    pub fn peer(&self) -> metapb::Peer {
        self.peer
    }

    /// Returns the prefix that identifies this peer in log messages.
    pub fn tag(&self) -> &str {
        &self.tag
    }

    /// Returns the peer's Raft id.
    pub fn peer_id(&self) -> u64 {
        self.peer.id
    }

    /// Updates the region's metadata in memory, both in the peer's storage and in the store-wide metadata.
    pub fn set_region(&mut self, ctx: &StoreContext, region: Arc<metapb::Region>) {
        self.mut_store().set_region(Arc::clone(&region));
        self.publish_region(ctx, region);
    }

    /// Records `region` and its current leader in the store's shared metadata, where other threads can see
    /// them. Also updates whether this peer is a voter or a learner, according to `region`.
    pub fn publish_region(&mut self, ctx: &StoreContext, region: Arc<metapb::Region>) {
        if let Some(local_peer) = find_peer_by_id(&region, self.peer_id()) {
            self.peer = *local_peer;
        }
        let mut meta = ctx.lock_meta();
        meta.set_region(region);
        meta.set_leader(self.region_id, self.leader_id());
    }

    /// Returns the region's metadata as of the last applied entry that this peer knows of.
    pub fn region(&self) -> &Arc<metapb::Region> {
        self.get_store().region()
    }

    /// Returns the peer's storage, which holds its log and its persistent states.
    pub fn get_store(&self) -> &PeerStorage {
        self.raft_group.storage()
    }

    /// Returns the peer's storage for writing.
    pub fn mut_store(&mut self) -> &mut PeerStorage {
        self.raft_group.storage_mut()
    }

    /// Returns whether this peer is the leader of its region.
    pub fn is_leader(&self) -> bool {
        self.raft_group.role() == Role::Leader
    }

    /// Returns the peer's current Raft term.
    pub fn term(&self) -> u64 {
        self.raft_group.term()
    }

    /// Returns the Raft id of the leader that this peer knows, or 0 if it knows none.
    pub fn leader_id(&self) -> u64 {
        self.raft_group.leader_id()
    }

    /// Looks up a peer by its Raft id, among the region's members and then among the senders of earlier
    /// messages.
    pub fn get_peer_from_cache(&self, peer_id: u64) -> Option<metapb::Peer> {
        find_peer_by_id(self.region(), peer_id).or_else(|| self.peer_cache.get(peer_id)).copied()
    }

    /// Returns a `RaftMessage` that is addressed from this peer to `to`, and has no payload yet.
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

    /// Returns whether this peer is installing a snapshot.
    pub fn is_applying_snapshot(&self) -> bool {
        self.work.is_installing()
    }

    /// Returns whether this peer has a snapshot that is waiting to be installed or is being installed.
    pub fn has_incoming_snapshot(&self) -> bool {
        self.work.is_installing() || self.work.is_postponed()
    }

    /// Returns whether this peer is operating normally, that is, neither removed, halted nor being destroyed.
    pub fn is_alive(&self) -> bool {
        self.life.is_alive()
    }

    /// Returns whether this peer is destroyed, or will be once the pending write batches are written.
    pub fn is_destroyed(&self) -> bool {
        self.life.is_destroyed()
    }

    /// Returns whether the apply FSM has reported that it applied all entries that were sent to it.
    pub fn is_apply_idle(&self) -> bool {
        self.get_store().applied_index() == self.handed.last_index()
    }

    /// Returns the peer's externally visible state.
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

    /// Returns Raft's status. A peer that has halted after a failed consistency check is reported as neither
    /// leading nor knowing a leader, because its Raft state is no longer updated.
    fn raft_status(&self) -> raft::Status {
        let status = self.raft_group.status();
        if self.life.is_halted() {
            return raft::Status { role: Role::Follower, leader_id: raft::NONE, ..status };
        }
        status
    }

    /// Returns the peer's status if it has changed since the last call.
    pub fn take_changed_status(&mut self) -> Option<PeerStatus> {
        if self.reported_status.as_ref().is_some_and(|reported_status| self.has_status(reported_status)) {
            return None;
        }
        self.reported_status = Some(self.status());
        self.reported_status.clone()
    }

    /// Returns whether `reported_status`, the status that was last reported to the observer, equals the current
    /// [`Peer::status`]. It usually does, and comparing is cheaper than building a new status.
    fn has_status(&self, reported_status: &PeerStatus) -> bool {
        reported_status.raft == self.raft_status()
            && reported_status.apply_state == *self.get_store().apply_state()
            && reported_status.approximate_bytes == self.size.bytes()
            && reported_status.applying_snapshot == self.is_applying_snapshot()
            && reported_status.pending.iter().copied().eq(self.pending())
            && reported_status.down.iter().copied().eq(self.silences.down())
            && is_same_region(&reported_status.region, self.region())
    }

    /// Returns the members that need a snapshot, because the entries that they lack were compacted. Empty
    /// unless this peer is the leader.
    pub(super) fn pending(&self) -> impl Iterator<Item = u64> + '_ {
        let (truncated, is_leader) = (self.get_store().truncated_index(), self.raft_group.is_leader());
        let members = self.region().peers.iter().filter(move |_| is_leader).map(|peer| peer.id);
        members.filter(move |id| {
            self.raft_group.progress(*id).is_some_and(|progress| progress.matched < truncated)
        })
    }

    /// Asserts the invariants that are listed on [`Peer`], in debug builds.
    pub fn check(&self) {
        let (store, sent) = (self.get_store(), self.handed.last_index());
        if !self.has_incoming_snapshot() {
            debug_assert!(
                store.truncated_index() <= store.applied_index(),
                "invariant 1 of Peer is violated: {} has truncated log entries that are not applied; \
                 `exec_compact_log` must reject such an index",
                self.tag
            );
            debug_assert!(
                store.applied_index() <= sent,
                "invariant 1 of Peer is violated: {} has applied entries that it never sent to the apply FSM; \
                 `apply_committed` must record the entries that it sends, and `on_snapshot_accepted` must be \
                 called for every snapshot",
                self.tag
            );
            let commit = self.raft_group.commit_index();
            debug_assert!(
                sent <= commit,
                "invariant 1 of Peer is violated: {} sent entries up to index {sent} to the apply FSM, but \
                 the commit index is only {commit}; only committed entries may be passed on",
                self.tag
            );
        }
        let is_installing = self.work.is_installing();
        debug_assert!(
            is_installing || !store.is_applying_snapshot(),
            "invariant 2 of Peer is violated: the storage of {} is installing a snapshot, but \
             `ReadyState::is_installing` is false for {:?}; the rest of a Ready with a snapshot must wait for \
             the installation",
            self.tag,
            self.work
        );
    }
}

/// Maps the Raft ids of message senders to their stores, so that a peer can respond to senders that are not
/// in its member list. The cache holds at most `PEER_CACHE_CAPACITY` entries, because messages with ever new sender
/// ids could otherwise make it grow without bound.
#[derive(Debug, Default)]
pub struct PeerCache(BTreeMap<u64, metapb::Peer>);

/// Capacity of the [`PeerCache`]. It is far above the number of peers in a region.
const PEER_CACHE_CAPACITY: usize = 64;

impl PeerCache {
    /// Adds `peer`, the sender of a Raft message, to this cache, so that a response can be sent to its store.
    /// If the cache is full, evicts the peer with the lowest id.
    pub fn insert(&mut self, peer: metapb::Peer) {
        self.0.insert(peer.id, peer);
        if self.0.len() > PEER_CACHE_CAPACITY {
            // Evict the lowest id. Ids only increase, so newer peers are more likely to still exist.
            self.0.pop_first();
        }
    }

    /// Forgets a peer that was removed from the region.
    pub fn remove(&mut self, peer_id: u64) {
        self.0.remove(&peer_id);
    }

    /// Returns the cached peer with the Raft id `peer_id`.
    pub fn get(&self, peer_id: u64) -> Option<&metapb::Peer> {
        self.0.get(&peer_id)
    }
}

/// A received snapshot that may be installed. While this value exists, the snapshot's file is kept and its
/// key range is reserved.
pub struct Admitted {
    pin: SnapPin,
    _claim: RangeClaim,
}

impl Admitted {
    /// Creates a received snapshot from `pin`, which keeps its file from being deleted, and `claim`, which
    /// reserves its key range.
    pub fn new(pin: SnapPin, claim: RangeClaim) -> Admitted {
        Admitted { pin, _claim: claim }
    }

    /// Abandons a received snapshot. Its key range, which was reserved so that no overlapping snapshot is
    /// accepted, becomes free again. Its file is deleted unless it is still in use elsewhere.
    pub fn discard(self) {
        log::debug!("discarding the received snapshot of {}: it will not be installed", self.pin.key());
        self.pin.discard();
    }
}

/// The snapshots that Raft has accepted and that are not installed yet. There can be several: Raft may accept
/// a second snapshot before the first has appeared in a `Ready`, and the peer cannot tell which of them will
/// appear.
#[derive(Default)]
pub struct IncomingSnapshots(Vec<Admitted>);

impl IncomingSnapshots {
    /// Adds a snapshot that Raft has accepted.
    pub fn push(&mut self, snapshot: Admitted) {
        self.0.push(snapshot);
    }

    /// Discards all snapshots whose last index is at most `index`. Called when the snapshot at `index` has
    /// been installed, which makes the older ones obsolete.
    pub fn discard_to(&mut self, index: u64) {
        let is_obsolete = |snapshot: &Admitted| snapshot.pin.key().index <= index;
        let (obsolete, remaining) = std::mem::take(&mut self.0).into_iter().partition(is_obsolete);
        self.0 = remaining;
        Vec::into_iter(obsolete).for_each(Admitted::discard);
    }
}

/// Creates the backoff that limits how often a leader generates a snapshot of its region. The first delay is
/// one election timeout, because a snapshot that is not acknowledged by then is probably lost.
fn snap_backoff(config: &RaftStoreConfig, region_id: u64) -> Backoff {
    let first = config.raft_election_timeout_ticks;
    Backoff::new(region_id, first, first.saturating_mul(SNAP_WAIT_MAX))
}

/// Builds the configuration of a peer's Raft node from the raftstore's configuration.
fn raft_config(config: &RaftStoreConfig, peer_id: u64, applied: u64) -> raft::Config {
    let read_mode = match config.read_mode {
        ReadMode::Lease if raft::Config::EXTENSIONS => raft::ReadMode::Lease,
        ReadMode::Log | ReadMode::Index | ReadMode::Lease => raft::ReadMode::Quorum,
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
        // A leader that cannot reach a quorum steps down. Otherwise its clients would keep waiting, and
        // leases would be unsafe.
        check_quorum: raft::Config::EXTENSIONS,
        // A partitioned peer does not raise its term without a quorum, so it cannot depose a healthy leader
        // when it returns.
        pre_vote: raft::Config::EXTENSIONS,
        lazy_commit: true,
        read_mode,
        ..raft::Config::new(peer_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_cache_is_bounded_by_its_capacity() {
        let mut cache = PeerCache::default();
        (1..10_000).for_each(|id| cache.insert(metapb::Peer::voter(id, 2)));
        assert_eq!(cache.0.len(), PEER_CACHE_CAPACITY);
        assert!(cache.get(9_999).is_some());
    }
}
