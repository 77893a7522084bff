//! Randomly enables three production features in the simulated runs of graded tests: read index, several
//! poller threads, and log compaction by size. This module has its own RNG, so it does not affect the other
//! random choices of a run.

use harness::rng::{self, Rng};
use verdict::Plan;

use super::extra;
use super::profile::{Kinds, StoreTest, Story};
use crate::sim::read_modes;

/// Log size limits, in bytes, that are small enough for a run to reach.
const LOG_BYTES: [u64; 3] = [1_000, 3_000, 20_000];

/// Randomly enables some of these features in the run that `plan` describes: ReadIndex reads, several poller
/// threads per store, and log compaction by size.
pub fn draw_optional_features(test: &StoreTest, seed: u64, plan: &mut Plan) {
    // The script of a sweep is the same for all its seeds.
    if matches!(test.profile.story, Story::PowerSweep | Story::NamedPlaces | Story::RegionSweep) {
        return;
    }
    let mut rng = Rng::new(seed, rng::name(test.name) ^ rng::name("modes"));
    // Half of the runs read through the log, as the chapter does, and half use read index, as real stores do.
    plan.knobs.store.read_mode = rng.pick(&[read_modes::LOG, read_modes::INDEX]);
    if test.profile.story == Story::Random(Kinds::ALL) && rng.one_in(3) {
        extra::draw_pollers(&mut plan.knobs, &mut rng);
    }
    if test.profile.snapshots && rng.one_in(3) {
        let limit = ("raft_log_gc_bytes_limit".to_owned(), rng.pick(&LOG_BYTES));
        plan.knobs.store.extra.limits.extend([limit]);
    }
}
