//! Checkers for whole stores. Each side effect of a store is verified at the moment it happens.
//!
//! | module | contents |
//! |---|---|
//! | `observe` | the types of the events that the checker receives |
//! | `rules` | every rule, with its explanation |
//! | `invariant` | the invariants checked at each event, one file per topic |
//! | `ghost` | the cluster-wide history, which no single store knows |
//! | `mirror` | a copy of each store's databases, both as written and as durable |
//! | `model` | the data that results from applying the committed log |
//! | `decisions` | which writes with an outdated epoch the stores execute |
//! | `lineage` | the results that the stores give membership changes and splits |
//! | [`history`] | the requests of clients and their outcomes |
//! | [`linear`] | the linearizability checker |
//! | `log_order` | the check that the order of the log explains every response |
//! | `isolation`, `cycles` | snapshot isolation checkers, with and without timestamps |
//! | `records` | the consistency check of locks, write records and values |
//! | `inspect` | read access to the checker's state, for traces |
//! | `words` | formatting of regions, peers and messages for reports |
//!
//! A [`Checker`] observes one run of one cluster. The simulation reports every side effect of every store to
//! it: writes and syncs of both databases, messages, commands and their responses, snapshot file events, and
//! peer status updates. After each call, [`Checker::violation`] returns the first violated rule. Once an
//! injected crash has hit a store, its further side effects must not be reported.
//!
//! The checker does not compare replicas with each other. It applies the log to its own model and compares
//! each store with that, so it can name the first store that goes wrong, even if there is only one.
//!
//! A rule fails only for harm, or for a state from which some schedule leads to harm. Where several decisions
//! are safe, the checker adopts that of the first store, and verifies its consequences.

pub(crate) mod cycles;
mod decisions;
mod ensure;
mod ghost;
pub mod history;
mod inspect;
mod invariant;
pub(crate) mod isolation;
pub(crate) mod keys;
mod lineage;
pub mod linear;
pub(crate) mod log_order;
mod mirror;
mod model;
pub(crate) mod observe;
pub(crate) mod records;
pub(crate) mod rules;
#[cfg(test)]
mod tests;
pub(crate) mod words;
mod world;

use ::kv::engine::{Read, WriteBatch};
use ::kv::raftstore::StoreId;
use ::kv::raftstore::context::PeerStatus;
use ::kv::raftstore::msg::{CmdResult, Dropped};
use ::raft::Index;

pub use harness::rule::{Rule, Violation};
use proto::eraftpb::ConfState;
use proto::raft_cmdpb::RaftCmdRequest;
use proto::raft_serverpb::RaftMessage;

use ensure::{Verdict, ensure};
use observe::{CommandId, Db, FileEvent, Micros, SnapshotFile};
use world::World;

/// The invariant checker for one run, with all its state.
#[derive(Default)]
pub struct Checker {
    world: World,
    violation: Option<Violation>,
}

impl Checker {
    /// Returns a checker for a new cluster.
    pub fn new() -> Checker {
        Checker::default()
    }

    /// Returns a checker for a new cluster whose leaders serve reads locally under a lease.
    ///
    /// Without leases, a read must reflect every entry that any store has applied. This checker demands less:
    /// a read must reflect only the entries whose effects a client may already have seen.
    pub fn with_lease_reads() -> Checker {
        let mut checker = Checker::default();
        checker.world.lease_reads = true;
        checker
    }

    /// Returns the first violation. Its `node` is the store at fault, or 0 if no single store is. Nothing is
    /// checked after the first violation.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// Returns the highest index of a region that any store has applied.
    pub fn committed(&self, region_id: u64) -> Index {
        self.world.history.regions.get(&region_id).map_or(0, |group| group.commit())
    }

    /// Returns the entries applied so far, in the order in which any store first applied them. This is the
    /// input of `log_order::check`.
    pub fn log(&self) -> Vec<log_order::Applied> {
        log_order::data_changing_entries(self.world.history.regions.values())
    }

    /// Returns whether an append has left the entry at `index` on `store` after the end of a region's log.
    pub(crate) fn is_leftover_entry(&self, store: StoreId, region_id: u64, index: Index) -> bool {
        self.world.history.leaked_entries.contains(&(store, region_id, index))
    }

    /// Sets the current simulated time.
    pub fn on_time(&mut self, now: Micros) {
        self.world.now = now;
    }

    /// Checks that the two databases of `store` are consistent when it is about to start or restart. Each
    /// region's Raft log must agree with its applied state, and its data must match its applied index.
    pub fn on_open(&mut self, store: StoreId, raft: &dyn Read, kv: &dyn Read) {
        self.run_check(|world| invariant::restart::check_recovered_store(world, store, raft, kv));
    }

    /// Records that `store` has crashed, been killed or shut down. Its pending commands are lost.
    pub fn on_stop(&mut self, store: StoreId) {
        self.update_unless_violated(|world| world.mark_stopped(store));
    }

    /// Checks a `batch` that `store` has written. The batch is visible but not yet durable.
    pub fn on_write(&mut self, store: StoreId, db: Db, batch: &WriteBatch) {
        self.run_check(|world| {
            invariant::fail_stop::check_no_write_after_failure(world, store, db)?;
            match db {
                Db::Raft => invariant::on_raft_write(world, store, batch),
                Db::Kv => invariant::on_kv_write(world, store, batch),
            }
        });
    }

    /// Records that everything `store` has written to `db` is now durable.
    pub fn on_sync(&mut self, store: StoreId, db: Db) {
        self.update_unless_violated(|world| world.store(store).sync(db));
    }

    /// Records that a write or sync on `db` has returned an error to `store`.
    pub fn on_engine_failure(&mut self, store: StoreId, db: Db) {
        self.update_unless_violated(|world| world.store(store).failed_db = Some(db));
    }

    /// Checks a `message` that `store` passes to its transport.
    pub fn on_send(&mut self, store: StoreId, message: &RaftMessage) {
        self.run_check(|world| invariant::on_send(world, store, message));
    }

    /// Records that `store` has received the command `id`. The id is also in the command's header (see
    /// `observe::stamp`).
    pub fn on_command(&mut self, store: StoreId, id: CommandId, request: &RaftCmdRequest) {
        self.update_unless_violated(|world| invariant::answer::record_command(world, store, id, request));
    }

    /// Checks the response of `store` to the command `id`. If the store dropped the command's callback
    /// without responding, checks that this was allowed.
    pub fn on_answer(&mut self, store: StoreId, id: CommandId, result: Result<&CmdResult, Dropped>) {
        self.run_check(|world| invariant::answer::check_response(world, store, id, result));
    }

    /// Records that `store` opens, closes or deletes a snapshot file, and checks that it deletes no file that
    /// is still needed.
    pub fn on_snapshot_file(&mut self, store: StoreId, file: SnapshotFile, event: FileEvent) {
        self.run_check(|world| invariant::snapshot_file::check_file_event(world, store, file, event));
    }

    /// Records that `store` abandons a region's proposals because the region has had no leader for a long
    /// time.
    pub fn on_leader_missing(&mut self, store: StoreId, region_id: u64) {
        let now = self.world.now;
        self.world.store(store).proposals_abandoned_at.insert(region_id, now);
    }

    /// Checks the Raft status that a peer on `store` reports. Each term may have only one leader, and the
    /// peer's term, commit index and applied index must never decrease.
    pub fn on_peer(&mut self, store: StoreId, status: &PeerStatus) {
        self.run_check(|world| invariant::peer::check_peer_status(world, store, status));
    }

    /// Checks that `membership`, the voters and learners of a peer's Raft core, agrees with the region in the
    /// peer's `status`. Both must be from the same moment, at which the peer has finished its `Ready`.
    pub fn on_raft_membership(&mut self, store: StoreId, status: &PeerStatus, membership: &ConfState) {
        self.run_check(|_| invariant::membership::check_membership(store, status, membership));
    }

    /// Runs the final checks. Call it when the faults have long ended and nothing is in flight.
    pub fn end_of_run(&mut self) {
        self.run_check(|world| {
            invariant::answer::check_all_commands_answered(world)?;
            invariant::data::check_applied_indexes_recorded(world)?;
            invariant::life::check_removed_peers_cleaned_up(world)
        });
    }

    fn update_unless_violated(&mut self, update: impl FnOnce(&mut World)) {
        if self.violation.is_none() {
            update(&mut self.world);
        }
    }

    fn run_check(&mut self, check: impl FnOnce(&mut World) -> Verdict) {
        if self.violation.is_none() {
            self.violation = check(&mut self.world).err();
        }
    }
}
