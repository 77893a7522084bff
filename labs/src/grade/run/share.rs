//! Awards partial credit for a simulation test, in proportion to the seeds that pass. This applies to the
//! course parts whose file in `labs/parts` sets `share = true`.

use anyhow::Result;
use verdict::TestInfo;

use super::{Runner, Verdict};
use crate::grade::TestResult;

impl Runner<'_> {
    /// Awards partial credit for a simulation that has failed with some seed. Runs the seeds that were
    /// skipped after that failure, and awards points in proportion to the seeds that pass.
    ///
    /// Awards nothing if a test process dies, or if fewer than half of the seeds pass. Such a bug is not
    /// rare, and running all remaining seeds could take long.
    pub(super) fn award_partial_credit(&self, info: &TestInfo, result: &mut TestResult) -> Result<()> {
        let gives_partial_credit = info
            .name
            .split_once("::")
            .is_some_and(|(part, _)| self.course.part(part).is_ok_and(|part| part.share));
        if !gives_partial_credit || info.seeds == 0 {
            return Ok(());
        }
        // If the failure came from a saved run, no seed has run yet, so start with seed 0.
        let (count, mut next, mut failed) = match result.seed {
            Some(seed) if !result.saved => (result.seeds, seed + 1, vec![seed]),
            _ => (info.seeds, 0, Vec::new()),
        };
        let is_rare = |failed: &[u64]| 2 * failed.len() as u64 <= count;
        while next < count && is_rare(&failed) {
            match self.run_process(info, self.new_job(info, next, count - next), &|| false, |_| {})?.verdict {
                Some(Verdict::Passed(_)) => break,
                Some(Verdict::Failed(failure)) if failure.seed.is_some_and(|seed| seed >= next) => {
                    next = failure.seed.unwrap_or(next) + 1;
                    failed.push(next - 1);
                }
                _ => return Ok(()),
            }
        }
        let passed: Vec<u64> = (1..count).filter(|seed| !failed.contains(seed)).collect();
        let seeds_to_verify: Vec<u64> = (1..=2)
            .filter_map(|nth| passed.get(self.pick_seed(info, passed.len() as u64, nth) as usize).copied())
            .collect();
        if is_rare(&failed) && self.rerun_with_seeds(info, result, &seeds_to_verify)? {
            let passed = count - failed.len() as u64;
            result.passed = Some(passed);
            result.points = (u64::from(info.points) * passed / count) as u32;
        }
        Ok(())
    }
}
