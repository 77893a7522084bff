//! The store's current state, as shown on the status page and sent in heartbeats.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use kv::raftstore::context::{Observer, PeerStatus, StoreEvent};
use kv::raftstore::restore_guard::ID_MAX;
use kv::service::SafePoint;
use proto::metapb::{Region, Store};
use rpc::conditions::Mismatches;
use runtime::tls::Security;
use tokio::sync::{Notify, watch};

use super::unsplittable::Unsplittable;
use crate::merge_space::MergeSpace;
use crate::metrics::{CompactionMetrics, Counter};
use crate::stall::Stall;

/// The number of recent events that are kept.
const EVENTS_MAX: usize = 200;
/// The time for which a peer must have known no leader before its region is reported as leaderless. Ordinary
/// elections are shorter.
const ELECTION_GRACE: Duration = Duration::from_secs(5);

/// An entry of the store's event log.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    /// The time of the event.
    pub at: SystemTime,
    /// A human-readable description.
    pub text: String,
}

/// The store's id, addresses and cluster. All fields are zero or empty early in start-up.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Identity {
    /// The store's id and addresses.
    pub store: Store,
    /// The id of the store's cluster.
    pub cluster_id: u64,
}

/// The facts about a store's peers that each store heartbeat needs. They are updated whenever a peer changes,
/// so that a heartbeat does not have to iterate over all regions.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PeerSummary {
    /// The number of peers.
    pub(crate) count: usize,
    /// The number of peers that are installing a snapshot.
    pub(crate) applying_snapshots: usize,
    /// The region that contains the highest id that this store has held since it started. Region ids and peer
    /// ids are compared together, so that id is either the region's own or that of one of its peers.
    pub(crate) with_highest_id: Option<Arc<Region>>,
}

impl PeerSummary {
    /// Records that a peer's status has changed from `before` to `after`. `None` means that there is no peer.
    fn update(&mut self, before: Option<&PeerStatus>, after: Option<&PeerStatus>) {
        let highest_id = |region: &Region| {
            region.peers.iter().map(|peer| peer.id).chain([region.id]).filter(|id| *id <= ID_MAX).max()
        };
        if let Some(before) = before {
            self.count -= 1;
            self.applying_snapshots -= usize::from(before.applying_snapshot);
        }
        if let Some(after) = after {
            self.count += 1;
            self.applying_snapshots += usize::from(after.applying_snapshot);
            if highest_id(&after.region) > self.with_highest_id.as_deref().and_then(highest_id) {
                self.with_highest_id = Some(after.region.clone());
            }
        }
    }
}

/// The shared record of a store's state. The Raft threads write it; the status page and the heartbeats read
/// it.
#[derive(Debug, Default)]
pub struct Board {
    identity: Mutex<Identity>,
    peers: Mutex<BTreeMap<u64, PeerStatus>>,
    summary: Mutex<PeerSummary>,
    events: Mutex<VecDeque<Event>>,
    stores: Mutex<Vec<Store>>,
    /// The time at which the scheduler last responded to a store heartbeat.
    heartbeat_at: Mutex<Option<Instant>>,
    /// The regions in which this store's peer knows no leader, with the time since which it has known none.
    leaderless: Mutex<BTreeMap<u64, Instant>>,
    phase: Mutex<Phase>,
    /// The ids of the regions that this store leads and whose status has changed since the store last
    /// reported them to the scheduler.
    changed_leaders: Mutex<BTreeSet<u64>>,
    leader_changed: Notify,
    store_heartbeat: Notify,
    leader_changes: Counter,
    /// The number of transactions that this store has committed in one phase.
    pub(crate) one_phase_commits: Arc<Counter>,
    /// The metrics of the compactions of raftdb, the database that holds the Raft logs.
    pub(crate) raft_compactions: Arc<CompactionMetrics>,
    pub(crate) kv_compactions: Arc<CompactionMetrics>,
    /// The estimator of the free disk space that the databases need to merge their table files (LSM
    /// compaction).
    pub(crate) merges: Arc<MergeSpace>,
    pub(crate) stall: Stall,
    /// The latest GC safe point that the scheduler or another store has sent.
    pub(crate) safe_point: SafePoint,
    /// The store's certificates.
    pub security: Security,
    has_restore_marker: AtomicBool,
    halted_peer_ids: Mutex<BTreeSet<u64>>,
    mismatches: Mutex<Mismatches>,
    pub(crate) unsplittable: Unsplittable,
    fatal: watch::Sender<Option<String>>,
    has_failed_permanently: AtomicBool,
}

/// The text that says what the process is doing.
#[derive(Debug)]
struct Phase(String);

impl Default for Phase {
    fn default() -> Phase {
        Phase("starting".to_owned())
    }
}

impl Board {
    /// Creates the board of a store with the certificates `security`.
    pub(crate) fn with_security(security: Security) -> Board {
        Board { security, ..Board::default() }
    }

    /// Returns whether the store's data contains the key that marks a restore as unfinished.
    pub(crate) fn has_restore_marker(&self) -> bool {
        self.has_restore_marker.load(Ordering::Relaxed)
    }

    /// Sets the value of [`Board::has_restore_marker`], and reports a change to the scheduler at once.
    pub(crate) fn set_has_restore_marker(&self, has_marker: bool) {
        if self.has_restore_marker.swap(has_marker, Ordering::Relaxed) != has_marker {
            self.request_store_heartbeat();
        }
    }

    /// Returns the ids of the store's peers that a consistency check has halted.
    pub(crate) fn halted_peer_ids(&self) -> Vec<u64> {
        lock(&self.halted_peer_ids).iter().copied().collect()
    }

    /// Locks and returns the cluster's regions whose replicas disagree.
    pub(crate) fn mismatches(&self) -> MutexGuard<'_, Mismatches> {
        lock(&self.mismatches)
    }

    /// Returns a sentence for each region that this store leads and cannot split.
    pub(crate) fn unsplittable_regions(&self) -> Vec<String> {
        self.unsplittable.problems(|region_id| self.peer(region_id))
    }

    /// Returns the store's identity.
    pub fn identity(&self) -> Identity {
        lock(&self.identity).clone()
    }

    /// Records the store's id, addresses and cluster id, for the status page and for heartbeats.
    pub fn set_identity(&self, identity: Identity) {
        *lock(&self.identity) = identity;
    }

    /// Returns the phase of the process, such as starting, serving or stopping, or why it cannot serve.
    pub fn phase(&self) -> String {
        let problem = self.stall.reason().or_else(|| self.security.blocking_expiry());
        problem.unwrap_or_else(|| lock(&self.phase).0.clone())
    }

    /// Sets the text that says what the server is doing, such as "serving" or "stopping". If the text has
    /// changed, it is also added to the store's event log.
    pub fn set_phase(&self, phase: &str) {
        let mut current = lock(&self.phase);
        if current.0 != phase {
            phase.clone_into(&mut current.0);
            drop(current);
            self.log_event(phase.to_owned());
        }
    }

    /// Returns the status of all peers on this store, ordered by region id.
    pub fn peers(&self) -> Vec<PeerStatus> {
        lock(&self.peers).values().cloned().collect()
    }

    /// Returns the status of the peers on this store that lead their regions, ordered by region id.
    pub(crate) fn leaders(&self) -> Vec<PeerStatus> {
        lock(&self.peers).values().filter(|peer| peer.raft.role == raft::Role::Leader).cloned().collect()
    }

    /// Returns the facts about all peers that a store heartbeat needs.
    pub(crate) fn peer_summary(&self) -> PeerSummary {
        lock(&self.summary).clone()
    }

    /// Requests a store heartbeat ahead of the next periodic one.
    pub(crate) fn request_store_heartbeat(&self) {
        self.store_heartbeat.notify_one();
    }

    /// Waits for a call of [`Board::request_store_heartbeat`].
    pub(crate) async fn store_heartbeat_requested(&self) {
        self.store_heartbeat.notified().await;
    }

    /// Returns the status of this store's peer of a region, if it has one.
    pub fn peer(&self, region_id: u64) -> Option<PeerStatus> {
        lock(&self.peers).get(&region_id).cloned()
    }

    /// Returns whether this store leads a region that has other peers.
    pub fn leads_replicated_region(&self) -> bool {
        let is_leader =
            |peer: &PeerStatus| peer.raft.role == raft::Role::Leader && peer.region.peers.len() > 1;
        lock(&self.peers).values().any(is_leader)
    }

    /// Returns how many times a peer on this store has learned of a new leader.
    pub fn leader_changes(&self) -> u64 {
        self.leader_changes.get()
    }

    /// Returns the cluster's stores, as last fetched from the scheduler.
    pub fn stores(&self) -> Vec<Store> {
        lock(&self.stores).clone()
    }

    /// Replaces the list of the cluster's stores, which is fetched after each store heartbeat.
    pub fn set_stores(&self, stores: Vec<Store>) {
        *lock(&self.stores) = stores;
        *lock(&self.heartbeat_at) = Some(Instant::now());
    }

    /// Returns the time since the scheduler last responded to a store heartbeat, or `None` if it never has.
    pub fn heartbeat_age(&self) -> Option<Duration> {
        lock(&self.heartbeat_at).map(|at| at.elapsed())
    }

    /// Returns the regions in which this store's peer has known no leader for longer than an election takes.
    pub fn leaderless_regions(&self) -> BTreeSet<u64> {
        let leaderless = lock(&self.leaderless);
        leaderless.iter().filter(|(_, since)| since.elapsed() >= ELECTION_GRACE).map(|(id, _)| *id).collect()
    }

    /// Returns the recent events, newest first.
    pub fn events(&self) -> Vec<Event> {
        lock(&self.events).iter().rev().cloned().collect()
    }

    /// Logs an event, and keeps it for the status page.
    pub fn log_event(&self, text: String) {
        log::info!("{text}");
        let mut events = lock(&self.events);
        if events.len() == EVENTS_MAX {
            events.pop_front();
        }
        events.push_back(Event { at: SystemTime::now(), text });
    }

    /// Waits until a region heartbeat is due, and returns the peers that need one. These are the peers that,
    /// since the last call, have become leader, or are leaders whose term, region, pending peers or down
    /// peers changed.
    pub async fn new_leaders(&self) -> Vec<PeerStatus> {
        self.leader_changed.notified().await;
        let (changed_leaders, peers) = (std::mem::take(&mut *lock(&self.changed_leaders)), lock(&self.peers));
        changed_leaders.iter().filter_map(|region_id| peers.get(region_id)).cloned().collect()
    }

    /// Sets or removes the status of a region's peer, and returns the previous one.
    fn replace_peer(&self, region_id: u64, status: Option<PeerStatus>) -> Option<PeerStatus> {
        let mut peers = lock(&self.peers);
        lock(&self.summary).update(peers.get(&region_id), status.as_ref());
        match status {
            Some(status) => peers.insert(region_id, status),
            None => peers.remove(&region_id),
        }
    }

    /// Reports a fatal error, which stops the store. Only the first reason is kept.
    pub fn fail(&self, reason: String) {
        log::error!("the store stops: {reason}");
        self.fatal.send_if_modified(|first_reason| {
            let is_first = first_reason.is_none();
            first_reason.get_or_insert(reason);
            is_first
        });
    }

    /// Like [`Board::fail`], for an error that needs an administrator.
    pub(crate) fn fail_permanently(&self, reason: String) {
        self.has_failed_permanently.store(true, Ordering::Relaxed);
        self.fail(reason);
    }

    /// Returns whether [`Board::fail_permanently`] was called.
    pub(crate) fn has_failed_permanently(&self) -> bool {
        self.has_failed_permanently.load(Ordering::Relaxed)
    }

    /// Waits for a fatal error, and returns its reason.
    pub async fn failed(&self) -> String {
        let mut fatal = self.fatal.subscribe();
        let reason = fatal.wait_for(Option::is_some).await;
        reason.map_or_else(|_| String::new(), |reason| reason.clone().unwrap_or_default())
    }
}

impl Observer for Board {
    fn on_event(&self, event: StoreEvent) {
        match event {
            StoreEvent::Fatal { reason } => self.fail(reason),
            // A busy store would log little else.
            StoreEvent::LogCompacted { .. } => log::debug!("{}", describe(&event)),
            _ => {
                match event {
                    StoreEvent::PeerDestroyed { region_id, peer_id } => {
                        lock(&self.halted_peer_ids).remove(&peer_id);
                        self.replace_peer(region_id, None);
                        lock(&self.leaderless).remove(&region_id);
                    }
                    StoreEvent::RoleChanged { leader_id, .. } if leader_id != 0 => self.leader_changes.add(1),
                    _ => {}
                }
                self.log_event(describe(&event));
            }
        }
    }

    fn on_peer_halted(&self, peer_id: u64) {
        lock(&self.halted_peer_ids).insert(peer_id);
    }

    fn on_replicas_compared(&self, region_id: u64, are_consistent: bool) {
        self.mismatches().record(region_id, are_consistent);
    }

    fn on_peer(&self, status: PeerStatus) {
        let has_leader_role = |status: &PeerStatus| status.raft.role == raft::Role::Leader;
        let (is_leader, current) = (has_leader_role(&status), status.clone());
        let before = self.replace_peer(status.region.id, Some(status));
        let had_leader = before.as_ref().is_none_or(|before| before.raft.leader_id != raft::NONE);
        match (had_leader, current.raft.leader_id != raft::NONE) {
            (true, false) => drop(lock(&self.leaderless).insert(current.region.id, Instant::now())),
            (false, true) => drop(lock(&self.leaderless).remove(&current.region.id)),
            _ => {}
        }
        let has_changed = before.is_none_or(|before| {
            // If the term has changed, the scheduler may have seen another leader in between.
            !has_leader_role(&before)
                || before.raft.term != current.raft.term
                || before.region != current.region
                || before.pending != current.pending
                || before.down != current.down
        });
        if is_leader && has_changed {
            lock(&self.changed_leaders).insert(current.region.id);
            self.leader_changed.notify_one();
        }
    }
}

fn describe(event: &StoreEvent) -> String {
    match event {
        StoreEvent::PeerStarted { region_id, peer_id } => {
            format!("region {region_id}: peer {peer_id} started")
        }
        StoreEvent::RoleChanged { region_id, peer_id, term, role, leader_id } => {
            let role = role_name(*role);
            let leader_suffix = match leader_id {
                0 => String::new(),
                leader if leader == peer_id => String::new(),
                leader => format!(", led by peer {leader}"),
            };
            format!("region {region_id}: peer {peer_id} is {role} in term {term}{leader_suffix}")
        }
        StoreEvent::PeerDestroyed { region_id, peer_id } => {
            format!("region {region_id}: peer {peer_id} was destroyed on this store")
        }
        StoreEvent::ReplicaDiffers { region_id, peer_id, index } => {
            format!(
                "region {region_id}: peer {peer_id} differs from the majority at entry {index} and halts, \
                 because its data failed the consistency check"
            )
        }
        StoreEvent::LeaderMissing { region_id } => {
            format!("region {region_id}: no leader is known, so the outcome of pending proposals is unknown")
        }
        StoreEvent::RegionSplit { region_id, parts } => {
            format!("region {region_id}: split into {} regions", parts.len())
        }
        StoreEvent::SnapshotGenerated { region_id, index } => {
            format!("region {region_id}: snapshot generated, up to entry {index}")
        }
        StoreEvent::SnapshotInstalled { region_id, index } => {
            format!("region {region_id}: snapshot installed, up to entry {index}")
        }
        StoreEvent::LogCompacted { region_id, index } => {
            format!("region {region_id}: log deleted up to entry {index}")
        }
        StoreEvent::Fatal { reason } => format!("the store stops: {reason}"),
    }
}

/// Returns the name of a Raft role, which is also its CSS class.
pub(super) fn role_name(role: raft::Role) -> &'static str {
    match role {
        raft::Role::Follower => "follower",
        raft::Role::PreCandidate => "precandidate",
        raft::Role::Candidate => "candidate",
        raft::Role::Leader => "leader",
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_events_are_dropped() {
        let board = Board::default();
        for number in 0..EVENTS_MAX + 5 {
            board.log_event(number.to_string());
        }
        let events = board.events();
        assert_eq!((events.len(), events[0].text.as_str()), (EVENTS_MAX, "204"));
        assert_eq!(events.last().unwrap().text, "5");
    }

    #[test]
    fn peer_summary_is_updated_when_peers_change() {
        let board = Board::default();
        let report = |id: u64, peer_id: u64, applying_snapshot: bool| {
            let peer = proto::metapb::Peer::voter(peer_id, 1);
            board.on_peer(PeerStatus {
                region: Arc::new(Region { id, peers: vec![peer], ..Region::default() }),
                peer,
                raft: raft::Status::default(),
                apply_state: Default::default(),
                applying_snapshot,
                pending: Vec::new(),
                down: Vec::new(),
                approximate_bytes: 0,
            });
        };
        let summary = || {
            let summary = board.peer_summary();
            (summary.count, summary.applying_snapshots, summary.with_highest_id.unwrap().id)
        };
        report(2, 90, true);
        report(5, 6, true);
        assert_eq!(summary(), (2, 2, 2));
        report(2, 90, false);
        report(5, 91, true);
        assert_eq!(summary(), (2, 1, 5));
        board.on_event(StoreEvent::PeerDestroyed { region_id: 5, peer_id: 91 });
        assert_eq!(summary(), (1, 0, 5));
    }

    #[test]
    fn log_compaction_is_not_recorded_as_an_event() {
        let board = Board::default();
        board.on_event(StoreEvent::LogCompacted { region_id: 2, index: 9 });
        assert!(board.events().is_empty());
    }

    #[test]
    fn repeated_store_phase_is_recorded_once() {
        let board = Board::default();
        board.set_phase("serving");
        board.set_phase("serving");
        assert_eq!(board.events().len(), 1);
    }

    #[tokio::test]
    async fn first_fatal_error_is_kept_as_the_failure_reason() {
        let board = Board::default();
        board.on_event(StoreEvent::Fatal { reason: "disk full".to_owned() });
        board.on_event(StoreEvent::Fatal { reason: "later".to_owned() });
        assert_eq!(board.failed().await, "disk full");
    }
}
