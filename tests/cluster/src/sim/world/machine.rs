//! The disks and process of a running store. The simulation calls the store's code only through
//! [`Machine::call`].

use std::sync::Arc;

use kv::engine::{Engine, Engines};
use kv::raftstore::context::{Observer, Placement, Transport};
use kv::raftstore::msg::Dropped;

use super::process::{Disks, StoreProcess};
use super::seam::{DiskHooks, IoHooks};
use super::side_effect::SideEffect;
use crate::check::observe::Db;
use crate::disk::{Disk, SimEngine};
use crate::files::FileGate;
use crate::witness::{self, Evidence};

/// A simulated store while it is up: its two open databases, and the process that uses them.
pub struct Machine {
    /// The engine of raftdb.
    pub raft: Arc<SimEngine>,
    /// The engine of kvdb.
    pub kv: Arc<SimEngine>,
    io_hooks: IoHooks,
    /// The store's process, which runs the code under test. It is `None` when the grader verifies a result by
    /// replaying a recording of the run.
    process: Option<Box<StoreProcess>>,
}

impl Machine {
    /// Opens the disks, and starts a process on them.
    ///
    /// # Errors
    /// The error with which the store fails to start.
    pub fn start(
        disks: Disks,
        io_hooks: IoHooks,
        start: impl FnOnce(Engines) -> kv::raftstore::Result<Box<StoreProcess>>,
    ) -> Result<Machine, String> {
        let open = |disk: Disk, db| {
            Arc::new(SimEngine::open(disk, Arc::new(DiskHooks { io_hooks: io_hooks.clone(), db })))
        };
        let (raft, kv) = (open(disks.raft, Db::Raft), open(disks.kv, Db::Kv));
        let engines = Engines { raft: raft.clone(), kv: kv.clone() };
        let mut process = None;
        let start =
            || start(engines).map(|started| process = Some(started)).map_err(|error| error.to_string());
        witness::watch(start, &|side_effect| replay_side_effect(side_effect, &io_hooks, [&raft, &kv]))?;
        Ok(Machine { raft, kv, io_hooks, process })
    }

    /// Runs `action` on this simulated store, and returns its result.
    ///
    /// During grading, the result is recorded, along with the store's disk writes, messages and other output.
    /// The grader then repeats the run in a second process that lacks the student's code, and uses the
    /// recording in place of `action`.
    pub fn call<T: Evidence>(&mut self, action: impl FnOnce(&mut StoreProcess) -> T) -> T {
        let Machine { raft, kv, io_hooks, process } = self;
        let action = || action(process.as_mut().expect("the verifier must not run the code under test"));
        witness::watch(action, &|side_effect| replay_side_effect(side_effect, io_hooks, [raft, kv]))
    }

    /// Shuts down this simulated store, and returns its two disks for a later restart.
    pub fn stop(self) -> Disks {
        Disks { raft: self.raft.disk(), kv: self.kv.disk() }
    }
}

/// Performs one recorded action of a store again, such as a disk write or the sending of a message. The
/// grader uses this to repeat a run without the student's code.
///
/// Errors from the action are ignored, because the recording already contains the store's reaction to them.
fn replay_side_effect(side_effect: SideEffect, io_hooks: &IoHooks, engines: [&SimEngine; 2]) {
    match side_effect {
        SideEffect::Write(db, batch) => _ = engines[db as usize].write(batch),
        SideEffect::Sync(db) => _ = engines[db as usize].sync(),
        SideEffect::Grow(bytes) => _ = io_hooks.has_room(bytes),
        SideEffect::Change => _ = io_hooks.before_change(),
        SideEffect::File(file, event) => io_hooks.on_file(file, event),
        SideEffect::Send(message) => io_hooks.send(message),
        SideEffect::Tell(event) => io_hooks.on_event(event),
        SideEffect::Show(peer) => io_hooks.on_peer(peer),
        SideEffect::Membership(region, membership) => {
            io_hooks.on_raft_membership(region, &|| membership.clone());
        }
        SideEffect::ComeBy(fail_point) => io_hooks.on_fail_point(fail_point),
        SideEffect::AskSplit(region, leader, keys) => io_hooks.ask_split(region, leader, keys),
        SideEffect::Validate(region, peer) => io_hooks.validate_peer(region, peer),
        SideEffect::AskTimestamp(request) => io_hooks.request_timestamp(request),
        SideEffect::Command(request) => _ = io_hooks.on_command(request),
        SideEffect::Result(id, result) => io_hooks.on_result(id, result.as_ref().ok_or(Dropped)),
        SideEffect::Answer(attempt, reply) => io_hooks.queue_raw_response(attempt, reply),
        SideEffect::Serve(slot, answer) => io_hooks.serve(slot, answer),
    }
}
