//! Runs your own tests in the simulator of the graded tests, with all of its checkers.
//! `docs/src/writing-tests.md` is the introduction.
//!
//! Each function here runs a test with several seeds, and panics with the report of the first run
//! that fails. The test gets a [`Group`] or a `Cluster`, whose faults are the methods of [`Control`].

mod runner;

#[cfg(feature = "cluster")]
use cluster_tests::sim::scripted as stores;
use harness::plan::calm_knobs;
use raft_tests::core::CoreApi;
use raft_tests::script::checked_size;
use raft_tests::sim::scripted as peers;

#[cfg(feature = "cluster")]
pub use cluster_tests::sim::scripted::{Cluster, Request, Response};
pub use proto::eraftpb::MessageType;
pub use raft::Role;
pub use raft_tests::script::{Control, Packet};
pub use raft_tests::sim::scripted::{Group, Proposal};

/// Runs `test` on a group of `size` peers that call `Raft` directly. Needs part 2aa, and 2ab for proposals.
#[track_caller]
pub fn group(size: u64, test: impl Fn(&mut Group<'_>) + Sync) {
    runner::run(calm_knobs(checked_size(size)), &|plan, record| {
        peers::play(CoreApi::Bare, plan, record, &test)
    });
}

/// Runs `test` on a group of `size` peers that use `RawNode`. Needs part 2ac.
#[track_caller]
pub fn raw_node_group(size: u64, test: impl Fn(&mut Group<'_>) + Sync) {
    runner::run(calm_knobs(checked_size(size)), &|plan, record| {
        peers::play(CoreApi::Raw, plan, record, &test)
    });
}

/// Runs `test` on `size` stores that replicate one region. Needs part 2b.
#[cfg(feature = "cluster")]
#[track_caller]
pub fn cluster(size: u64, test: impl Fn(&mut Cluster<'_>) + Sync) {
    cluster_with_spares(size, 0, test);
}

/// Works like [`cluster`], with `spares` more stores that start empty and have the highest ids.
#[cfg(feature = "cluster")]
#[track_caller]
pub fn cluster_with_spares(size: u64, spares: u64, test: impl Fn(&mut Cluster<'_>) + Sync) {
    let knobs = stores::knobs(checked_size(size.saturating_add(spares)), checked_size(size));
    runner::run(knobs, &|plan, record| stores::play(plan, record, &test));
}
