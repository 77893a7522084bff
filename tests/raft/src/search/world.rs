//! A small simulated Raft group in which the caller chooses every step. Tests use it to try many different
//! orders of events, exhaustively or at random.
//!
//! There is no clock: a timeout is a step like any other. A message can be delivered, duplicated or lost.
//! After each step, the affected peer handles its `Ready`s immediately, unless its disk is stalled or it
//! crashes meanwhile.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use proto::eraftpb::{ConfChange, Entry, Message, MessageType};
use raft::{Config, Index, NONE, Ready, Role, SnapshotStatus, Status, Term};

use super::Scope;
use super::act::{Act, CrashBefore, Step};
use super::hash::{DigestHasher, message_key};
use crate::check::rules::READY;
use crate::check::{Checker, Setup, Violation};
use crate::core::{CoreApi, Input};
use crate::disk::Disk;
use crate::host::Host;

/// Maximum number of `Ready`s that a peer may produce after one step of a search before it counts as looping
/// forever. No correct peer reaches it.
const ROUNDS_MAX: usize = 64;
/// Maximum number of in-flight messages. Beyond it, the network drops the oldest.
const IN_FLIGHT_MAX: usize = 48;

/// One peer of the group that a search explores, with its pending writes and unapplied entries.
#[derive(Clone, Default)]
pub struct Node {
    host: Option<Host>,
    /// The `Ready` that is written but not synced yet.
    unsynced_ready: Option<Box<Ready>>,
    is_disk_stalled: bool,
    is_apply_stalled: bool,
    /// The committed entries that are not applied yet.
    unapplied_entries: Vec<Entry>,
    proposal_count: u64,
}

/// An in-flight message.
#[derive(Clone)]
pub struct Flight {
    /// A hash that identifies the message by its contents.
    pub key: u64,
    /// The message.
    pub message: Arc<Message>,
    /// Number of identical copies in flight.
    pub copies: u32,
}

/// The terms and logs with which the peers start in a search over event orders.
#[derive(Clone, Copy, Debug)]
pub enum Start {
    /// Every peer starts with an empty log.
    Fresh,
    /// Each peer starts in the given term with the given log.
    Logs {
        /// The initial term of every peer, which is stored on its disk before the run starts.
        term: Term,
        /// The initial log of each peer, given as the terms of its entries.
        logs: &'static [&'static [Term]],
    },
}

/// The Raft flow control limits of all peers in one random walk or search.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// The limit on the entry data in one message, in bytes, as in `raft::Config`.
    pub max_message_bytes: u64,
    /// The maximum number of appends in flight to one follower, as in `raft::Config`.
    pub max_inflight_messages: usize,
}

/// One state in a search over event orders: the Raft peers, their in-flight messages and the checker.
#[derive(Clone)]
pub struct World {
    api: CoreApi,
    tuning: Tuning,
    nodes: Vec<Arc<Node>>,
    node_hashes: Vec<u64>,
    /// The in-flight messages, oldest first.
    pub net: Vec<Flight>,
    /// The checker, which verifies every call to a peer.
    pub checker: Checker,
    /// Number of messages sent so far.
    pub sent: u64,
    /// The events that count towards an exhaustive search's limits so far, as four counts: campaigns,
    /// requests, crashes, and others (heartbeat intervals, duplicated messages and disk stalls).
    pub used: [u8; 4],
}

impl World {
    /// Creates a group in its initial state.
    ///
    /// # Errors
    /// The rule that a peer violates when it starts.
    pub fn new(
        api: CoreApi,
        scope: &Scope,
        start: Start,
        tuning: Tuning,
        layers: verdict::Layers,
    ) -> Result<World, Violation> {
        let voters: Vec<u64> = (1..=scope.voters).collect();
        let setup = Setup {
            voters: voters.clone(),
            election_ticks: ELECTION_TICKS,
            heartbeat_ticks: HEARTBEAT_TICKS,
            check_quorum: false,
        };
        let mut world = World {
            api,
            tuning,
            nodes: Vec::new(),
            node_hashes: Vec::new(),
            net: Vec::new(),
            checker: Checker::new(setup, layers),
            sent: 0,
            used: [0; 4],
        };
        for id in 1..=scope.voters + scope.spares {
            let disk = initial_disk(id, &voters, start);
            let host = Host::boot(id, api, &world.config(id), disk, &mut world.checker)?;
            world.nodes.push(Arc::new(Node { host: Some(host), ..Node::default() }));
            world.node_hashes.push(0);
        }
        Ok(world)
    }

    pub(super) fn config(&self, id: u64) -> Config {
        Config {
            election_ticks: ELECTION_TICKS,
            heartbeat_ticks: HEARTBEAT_TICKS,
            max_message_bytes: self.tuning.max_message_bytes,
            max_inflight_messages: self.tuning.max_inflight_messages,
            ..Config::new(id)
        }
    }

    /// Ids of all peers.
    pub fn ids(&self) -> std::ops::RangeInclusive<u64> {
        1..=self.nodes.len() as u64
    }

    fn node_mut(&mut self, id: u64) -> &mut Node {
        Arc::make_mut(&mut self.nodes[id as usize - 1])
    }

    /// Returns the `Host` of peer `id`, which holds its Raft core and its disk.
    pub fn host(&self, id: u64) -> &Host {
        self.nodes[id as usize - 1].host.as_ref().expect("crashed peers restart immediately")
    }

    /// Returns the status of peer `id`.
    pub fn status(&self, id: u64) -> Status {
        self.host(id).status()
    }

    /// Returns whether the role of peer `id` is leader.
    pub fn is_leader(&self, id: u64) -> bool {
        self.status(id).role == Role::Leader
    }

    /// Returns whether the state machine of peer `id` is lagging.
    pub fn is_apply_stalled(&self, id: u64) -> bool {
        self.nodes[id as usize - 1].is_apply_stalled
    }

    /// Returns whether peer `id` has a `Ready` that is written but not synced.
    pub fn has_unsynced_ready(&self, id: u64) -> bool {
        self.nodes[id as usize - 1].unsynced_ready.is_some()
    }

    /// Returns the term of the entry at `index` in the log of peer `id`.
    pub fn log_term(&self, id: u64, index: Index) -> Option<Term> {
        self.host(id).core().log_term(index)
    }

    /// Returns whether `act` is possible now, for example whether its message is in flight.
    pub fn is_enabled(&self, act: Act) -> bool {
        match act {
            Act::Deliver { key, .. } | Act::Lose { key } => {
                self.net.iter().any(|in_flight| in_flight.key == key)
            }
            _ => true,
        }
    }

    /// Returns the id of the peer at which the event `act` happens. For a message delivery, this is the
    /// receiver. Returns 0 if the event involves no peer, as when the network drops a message.
    pub fn peer_of(&self, act: Act) -> u64 {
        match act {
            Act::Deliver { key, .. } => self
                .net
                .iter()
                .find(|in_flight| in_flight.key == key)
                .map_or(0, |in_flight| in_flight.message.to),
            Act::Lose { .. } => 0,
            Act::Campaign(id) | Act::Beat(id) | Act::Wait(id) | Act::Propose(id) => id,
            Act::Hold(id) | Act::Release(id) | Act::Lag(id) | Act::Compact(id) => id,
            Act::Crash { node, .. } => node,
            Act::Transfer { at, .. } | Act::Change { at, .. } | Act::Report { at, .. } => at,
        }
    }

    /// Executes `step` on the Raft group. A step that is not possible, such as the delivery of a message that
    /// is not in flight, does nothing.
    ///
    /// # Errors
    /// The rule that the step violates.
    pub fn execute(&mut self, step: Step) -> Result<(), Violation> {
        let id = self.peer_of(step.act);
        match step.act {
            Act::Deliver { key, again } => {
                let Some(message) = self.take_message(key, again) else { return Ok(()) };
                self.call(id, Input::Step(&message))?;
            }
            Act::Lose { key } => {
                self.take_message(key, false);
                return Ok(());
            }
            Act::Campaign(_) => self.call(id, Input::Campaign)?,
            Act::Beat(_) => {
                if self.is_leader(id) {
                    self.call(id, Input::Tick)?;
                }
            }
            Act::Wait(_) => {
                for _ in 0..=2 * ELECTION_TICKS + 3 {
                    if self.is_leader(id) {
                        self.call(id, Input::Tick)?;
                    }
                }
            }
            Act::Propose(_) => {
                let node = self.node_mut(id);
                node.proposal_count += 1;
                let data = Bytes::copy_from_slice(&(id << 32 | node.proposal_count).to_be_bytes());
                self.call(id, Input::Propose(&data))?;
            }
            Act::Hold(_) => self.node_mut(id).is_disk_stalled = true,
            Act::Release(_) => return self.resume_disk(id),
            Act::Lag(_) => self.toggle_apply_stall(id)?,
            Act::Crash { keep, .. } => return self.crash(id, keep),
            Act::Compact(_) => {
                let World { nodes, checker, .. } = self;
                let host = Arc::make_mut(&mut nodes[id as usize - 1])
                    .host
                    .as_mut()
                    .expect("crashed peers restart immediately");
                let applied = host.disk().view().applied.index;
                host.compact(applied, checker)?;
            }
            Act::Transfer { to, .. } => self.call(id, Input::TransferLeader(to))?,
            Act::Change { kind, node, .. } => {
                let change = ConfChange { change_type: kind, node_id: node, ..ConfChange::default() };
                self.call(id, Input::ProposeConfChange(&change))?;
            }
            Act::Report { peer, failed, .. } => {
                let status = if failed { SnapshotStatus::Failure } else { SnapshotStatus::Finish };
                self.call(id, Input::ReportSnapshot(peer, status))?;
            }
        }
        self.handle_readys(id, step.fuse)
    }

    fn call(&mut self, id: u64, input: Input<'_>) -> Result<(), Violation> {
        let World { nodes, checker, .. } = self;
        let host = Arc::make_mut(&mut nodes[id as usize - 1])
            .host
            .as_mut()
            .expect("crashed peers restart immediately");
        // An error from the core is a legal outcome of the call.
        host.call(input, checker)?.ok();
        Ok(())
    }

    /// Removes the in-flight message whose hash is `key` from the network, and returns it. If `keep_copy` is
    /// set, a duplicate stays in the network.
    fn take_message(&mut self, key: u64, keep_copy: bool) -> Option<Arc<Message>> {
        let at = self.net.iter().position(|in_flight| in_flight.key == key)?;
        if keep_copy {
            return Some(self.net[at].message.clone());
        }
        if self.net[at].copies > 1 {
            self.net[at].copies -= 1;
            return Some(self.net[at].message.clone());
        }
        Some(self.net.remove(at).message)
    }

    /// Handles the `Ready`s of peer `id` until it has none left or its disk stalls. `crash_point`, if given,
    /// is the point at which the peer crashes while it handles a `Ready`.
    fn handle_readys(&mut self, id: u64, crash_point: Option<CrashBefore>) -> Result<(), Violation> {
        for _ in 0..ROUNDS_MAX {
            let World { nodes, checker, .. } = self;
            let node = Arc::make_mut(&mut nodes[id as usize - 1]);
            if node.unsynced_ready.is_some() {
                return Ok(());
            }
            let host = node.host.as_mut().expect("crashed peers restart immediately");
            let Some(ready) = host.take_ready(checker)? else { return Ok(()) };
            if crash_point == Some(CrashBefore::Write) {
                return self.crash(id, 0);
            }
            host.write(&ready);
            if let Some(CrashBefore::Sync(keep)) = crash_point {
                return self.crash(id, keep);
            }
            if node.is_disk_stalled {
                node.unsynced_ready = Some(Box::new(ready));
                return Ok(());
            }
            if self.finish_ready(id, ready, crash_point)? {
                return Ok(());
            }
        }
        let seen =
            format!("Peer {id}: the caller is still given work after {ROUNDS_MAX} rounds without input");
        Err(Violation { rule: &READY, node: id, seen })
    }

    /// Finishes a `Ready` whose writes peer `id` has issued: syncs the disk, sends the messages, applies the
    /// committed entries and calls `advance`. `crash_point`, if given, is a point at which the peer crashes
    /// instead. Returns whether it crashed.
    fn finish_ready(
        &mut self,
        id: u64,
        mut ready: Ready,
        crash_point: Option<CrashBefore>,
    ) -> Result<bool, Violation> {
        let World { nodes, checker, .. } = self;
        let node = Arc::make_mut(&mut nodes[id as usize - 1]);
        let host = node.host.as_mut().expect("crashed peers restart immediately");
        if ready.must_sync {
            host.sync();
        }
        if crash_point == Some(CrashBefore::Send) {
            return self.crash(id, u8::MAX).map(|()| true);
        }
        let messages = std::mem::take(&mut ready.messages);
        host.send(&messages, checker)?;
        if crash_point == Some(CrashBefore::Apply) {
            self.send_messages(messages);
            return self.crash(id, 0).map(|()| true);
        }
        let mut committed = std::mem::take(&mut ready.committed_entries);
        host.advance(ready, checker)?;
        node.unapplied_entries.append(&mut committed);
        if !node.is_apply_stalled {
            host.apply(&std::mem::take(&mut node.unapplied_entries), checker)?;
        }
        self.send_messages(messages);
        Ok(false)
    }

    fn send_messages(&mut self, messages: Vec<Message>) {
        for message in messages {
            if !self.ids().contains(&message.to) {
                continue;
            }
            self.sent += 1;
            let key = message_key(&message);
            match self.net.iter_mut().find(|in_flight| in_flight.key == key) {
                Some(in_flight) => in_flight.copies = (in_flight.copies + 1).min(2),
                None => self.net.push(Flight { key, message: Arc::new(message), copies: 1 }),
            }
        }
        if self.net.len() > IN_FLIGHT_MAX {
            self.net.drain(..self.net.len() - IN_FLIGHT_MAX);
        }
    }

    fn resume_disk(&mut self, id: u64) -> Result<(), Violation> {
        let node = self.node_mut(id);
        node.is_disk_stalled = false;
        if let Some(ready) = node.unsynced_ready.take() {
            self.finish_ready(id, *ready, None)?;
        }
        self.handle_readys(id, None)
    }

    fn toggle_apply_stall(&mut self, id: u64) -> Result<(), Violation> {
        let World { nodes, checker, .. } = self;
        let node = Arc::make_mut(&mut nodes[id as usize - 1]);
        node.is_apply_stalled = !node.is_apply_stalled;
        if !node.is_apply_stalled {
            let host = node.host.as_mut().expect("crashed peers restart immediately");
            host.apply(&std::mem::take(&mut node.unapplied_entries), checker)?;
        }
        Ok(())
    }

    fn crash(&mut self, id: u64, keep: u8) -> Result<(), Violation> {
        let config = self.config(id);
        let api = self.api;
        let World { nodes, checker, .. } = self;
        let node = Arc::make_mut(&mut nodes[id as usize - 1]);
        node.unsynced_ready = None;
        node.is_disk_stalled = false;
        node.is_apply_stalled = false;
        node.unapplied_entries.clear();
        let host = node.host.take().expect("crashed peers restart immediately");
        let disk = host.crash(usize::from(keep));
        node.host = Some(Host::boot(id, api, &config, disk, checker)?);
        self.handle_readys(id, None)
    }

    /// Returns a digest of all state that affects later steps, so that a search can skip states that it has
    /// already visited. It must be called after each step, with the id of the peer that took the step as
    /// `changed_node`.
    pub fn digest(&mut self, changed_node: u64) -> u64 {
        if changed_node != NONE {
            let node = &self.nodes[changed_node as usize - 1];
            let mut hasher = DigestHasher::default();
            node.host.hash(&mut hasher);
            (node.is_disk_stalled, node.is_apply_stalled, node.unsynced_ready.is_some()).hash(&mut hasher);
            self.node_hashes[changed_node as usize - 1] = hasher.finish();
        }
        let mut hasher = DigestHasher::default();
        self.node_hashes.hash(&mut hasher);
        self.checker.hash(&mut hasher);
        self.used.hash(&mut hasher);
        // The order of messages does not matter.
        let net = self.net.iter().fold(0u64, |sum, in_flight| {
            sum.wrapping_add(in_flight.key.wrapping_mul(u64::from(in_flight.copies)))
        });
        net.hash(&mut hasher);
        hasher.finish()
    }

    /// Returns whether a message of type `kind` is in flight from `from` to `to`.
    pub fn is_in_flight(&self, kind: MessageType, from: u64, to: u64) -> bool {
        let is_same_message = |in_flight: &Flight| {
            let message = &in_flight.message;
            (message.msg_type(), message.from, message.to) == (kind, from, to)
        };
        self.net.iter().any(is_same_message)
    }
}

/// The election timeout, in ticks, in tests that try different orders of events. These tests start each
/// election explicitly and never tick a follower. The value therefore only determines when a leader transfer
/// times out.
pub const ELECTION_TICKS: u32 = 10;
/// The heartbeat interval in ticks. Each tick of a leader produces heartbeats.
const HEARTBEAT_TICKS: u32 = 1;

fn initial_disk(id: u64, voters: &[u64], start: Start) -> Disk {
    match start {
        Start::Logs { term, logs } if (id as usize) <= logs.len() => {
            Disk::with_log(voters, term, logs[id as usize - 1])
        }
        _ => Disk::new(voters),
    }
}
