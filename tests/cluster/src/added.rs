//! Lets an instructor's added test run on a cluster; see [`raft_tests::added`].

/// The part of the crate `scenarios` that a test of a part of the store can use.
pub mod scenarios {
    use raft_tests::added::run_scenario;
    pub use raft_tests::added::scenarios::{Control, MessageType, Packet, Role};
    use raft_tests::script::checked_size;

    pub use crate::sim::scripted::{Cluster, Request, Response};
    use crate::sim::scripted::{knobs, play};

    /// Runs `test` on `size` stores that replicate one region.
    pub fn cluster(size: u64, test: impl Fn(&mut Cluster<'_>) + Sync) {
        cluster_with_spares(size, 0, test);
    }

    /// Works like [`cluster`], with `spares` more stores that start empty and have the highest ids.
    pub fn cluster_with_spares(size: u64, spares: u64, test: impl Fn(&mut Cluster<'_>) + Sync) {
        let knobs = knobs(checked_size(size.saturating_add(spares)), checked_size(size));
        run_scenario(knobs, |plan, record| play(plan, record, &test));
    }
}
