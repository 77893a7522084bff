//! The modes that the product offers, drawn for a student's runs: reads without an entry, several pollers, logs that are cut for
//! their size. With dice of their own, so that nothing of it shifts the other draws.

use harness::rng::{self, Dice};
use verdict::Plan;

use super::beyond;
use super::profile::{Kinds, StoreTest, Story};

/// Bytes of a log from which on it is compacted, so few that runs come to it.
const LOG_BYTES: [u64; 3] = [1_000, 3_000, 20_000];

/// Adds them to a plan.
pub fn draw(test: &StoreTest, seed: u64, plan: &mut Plan) {
    // The script of a sweep is the same for all its seeds.
    if matches!(test.profile.story, Story::PowerSweep | Story::NamedPlaces | Story::RegionSweep) {
        return;
    }
    let mut dice = Dice::new(seed, rng::name(test.name) ^ rng::name("modes"));
    // Half of the runs read as the chapter does, the others as stores are run.
    plan.knobs.store.read_mode = dice.pick(&[0, 1]);
    if test.profile.story == Story::Random(Kinds::ALL) && dice.one_in(3) {
        beyond::draw_pollers(&mut plan.knobs, &mut dice);
    }
    if test.profile.snapshots && dice.one_in(3) {
        let limit = ("raft_log_gc_bytes_limit".to_owned(), dice.pick(&LOG_BYTES));
        plan.knobs.store.beyond.limits.extend([limit]);
    }
}
