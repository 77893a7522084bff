//! Runs passed tests again in fresh processes, to detect passes that are faked or cannot be repeated. There
//! are two checks:
//!
//! - The first seed of a simulation must produce the same run in a new process. Within one process, student
//!   code could keep state that makes two runs look identical.
//! - Student code can make its own process report anything, even a false pass. So the values that the
//!   student's code returns to the test are recorded. A second executable, built without student code, then
//!   runs the same test on the recorded values, and must pass too. This executable is called a *judge*
//!   ([`Options::judges`](super::Options::judges)). The check is skipped for a suite without a judge.

use std::collections::BTreeSet;

use anyhow::Result;
use verdict::{Evidence, Failure, FailureKind, Finding, Job, Run, Strength, TestInfo, TestKind};

use super::run::{Runner, Verdict, WorkerReport};
use super::worker::Program;
use super::{Status, TestResult};

/// How many runs of a passed simulation test are checked again, in case student code faked the pass. A
/// process that contains no student code replays each of these runs. The run with seed 0 is always checked.
/// The other seeds are picked by a hash of the test's name and the grading's base random seed.
const VERIFIED_RUNS: u64 = 3;
/// The factor by which a test's time limit is multiplied when a passed test is run again to verify it. That
/// run also records every response of the student's code, and this overhead must not make a correct solution
/// time out.
const TIME_LIMIT_FACTOR: u64 = 3;
/// The rule id in the failure report for a test whose pass was faked by student code.
///
/// To detect this, the grader records the values that the student's code returns. It then repeats the test on
/// those values, in a process that contains no student code.
const RULE: &str = "evidence";

impl Runner<'_> {
    /// Guards against faked or unrepeatable passes by running a passed test again in new processes. Changes
    /// `result` to a failure unless the test passes there too, with the same outcome.
    pub(super) fn verify_pass(&self, info: &TestInfo, result: &mut TestResult) -> Result<()> {
        let has_verifier = self.verifier_for(info).is_some();
        let seeds = match info.kind {
            TestKind::Simulation if !has_verifier => vec![0],
            TestKind::Simulation => {
                (0..VERIFIED_RUNS).map(|nth| self.pick_seed(info, result.seeds, nth)).collect()
            }
            TestKind::Unit | TestKind::Search if has_verifier => vec![0],
            TestKind::Unit | TestKind::Search => return Ok(()),
        };
        self.rerun_with_seeds(info, result, &seeds).map(drop)
    }

    fn verifier_for(&self, info: &TestInfo) -> Option<&Program> {
        let part = info.name.split("::").next().unwrap_or_default();
        self.options.judges.get(&self.course.part(part).ok()?.suite)
    }

    /// Repeats a passed test in new processes, once for each of `seeds`. Each repetition must pass again, and
    /// so must its replay in a process without student code, if the test suite has one. Otherwise, records
    /// the failure in `result` and returns `false`.
    pub(super) fn rerun_with_seeds(
        &self,
        info: &TestInfo,
        result: &mut TestResult,
        seeds: &[u64],
    ) -> Result<bool> {
        let verifier = self.verifier_for(info);
        for &seed in BTreeSet::from_iter(seeds) {
            let run = Run { evidence: verifier.is_some(), ..self.new_job(info, seed, 1) };
            let mut report = self.run_worker(
                &self.program,
                info,
                TIME_LIMIT_FACTOR,
                &Job::Run(run.clone()),
                &|| false,
                |_| {},
            )?;
            let is_same = seed != 0 || report.hash == result.hash;
            let failure = match (&report.verdict, verifier) {
                (Some(Verdict::Cancelled), _) => return Ok(true),
                (Some(Verdict::Died(reason)), _) => return Ok(mark_crashed(result, seed, reason)),
                (Some(Verdict::Passed(_)), None) if is_same => continue,
                (Some(Verdict::Passed(_)), Some(verifier)) if is_same => {
                    let evidence = report.evidence.take().unwrap_or(Evidence(Vec::new()));
                    let verification = Job::Judge { run, evidence };
                    let verification =
                        self.run_worker(verifier, info, TIME_LIMIT_FACTOR, &verification, &|| false, |_| {})?;
                    match verification.verdict {
                        Some(Verdict::Cancelled) => return Ok(true),
                        // Running out of time or memory is no evidence of forgery, so it is reported as a
                        // crash.
                        Some(Verdict::Died(reason)) => return Ok(mark_crashed(result, seed, &reason)),
                        Some(Verdict::Passed(_)) if verification.hash == report.hash => continue,
                        _ => forged_pass_failure(&verification),
                    }
                }
                _ => nondeterminism_failure(),
            };
            (result.status, result.points, result.seed) = (Status::Failed, 0, Some(seed));
            result.failure = Some(Failure { seed: Some(seed), ..failure });
            return Ok(false);
        }
        Ok(true)
    }

    /// Picks a seed in `0..seeds` for re-running a simulation that passed, to check that the pass was real.
    ///
    /// `nth` counts the re-runs from 0. The first re-run always uses seed 0. The others use a pseudo-random
    /// seed, which depends on `nth`, the test's name and the grading's base seed.
    pub(super) fn pick_seed(&self, info: &TestInfo, seeds: u64, nth: u64) -> u64 {
        if nth == 0 {
            return 0;
        }
        let text = format!("{} {} {nth}", info.name, self.options.base_seed);
        let digest = blake3::hash(text.as_bytes());
        let number = digest.as_bytes().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte));
        number % seeds.max(1)
    }
}

/// Marks the test in `result` as crashed, with 0 points, because the process that re-ran it as a check died.
/// `seed` is the seed of that run, and `reason` describes how the process died.
///
/// Always returns `false`, which the caller passes on to mean "the pass is not confirmed".
fn mark_crashed(result: &mut TestResult, seed: u64, reason: &str) -> bool {
    (result.status, result.points, result.seed) = (Status::Crashed, 0, Some(seed));
    result.died = Some(reason.to_owned());
    false
}

/// Marks every test that earned points as failed, with 0 points, if `results` shows that student code faked
/// even one pass.
///
/// Fakes are detected earlier, by repeating a test in a trusted process on the values that the student's code
/// returned. If the test fails there, the student's process lied about its result.
pub(super) fn revoke_points(results: &mut [TestResult]) {
    let is_forged = |result: &TestResult| {
        result.failure.iter().flat_map(|failure| &failure.findings).any(|finding| finding.rule == RULE)
    };
    let Some(forged) =
        results.iter().find(|result| is_forged(result)).and_then(|forged| forged.failure.clone())
    else {
        return;
    };
    for result in results.iter_mut().filter(|result| result.points > 0) {
        (result.status, result.points, result.failure) = (Status::Failed, 0, Some(forged.clone()));
    }
}

fn nondeterminism_failure() -> Failure {
    Failure::new(
        FailureKind::NotDeterministic,
        Finding {
            rule: "determinism".to_owned(),
            title: "the same seed gives the same run".to_owned(),
            layer: "determinism".to_owned(),
            promised: "A simulated run depends only on its seed.".to_owned(),
            seen:
                "The same seed gave a different run in another process, although two runs within one process \
             were identical."
                    .to_owned(),
            why: "Failures could not be reproduced if runs of one seed differ. Look for something that \
                 differs between processes or outlives a run: the iteration order of a HashMap, a memory \
                 address, or a static."
                .to_owned(),
            ..empty_finding()
        },
    )
}

fn forged_pass_failure(verification: &WorkerReport) -> Failure {
    let observed = match &verification.verdict {
        Some(Verdict::Failed(failure)) => failure.findings.first().map(|finding| finding.seen.clone()),
        _ => None,
    };
    Failure::new(
        FailureKind::Broken,
        Finding {
            rule: RULE.to_owned(),
            title: "a test's result follows from your code's outputs".to_owned(),
            layer: "evidence".to_owned(),
            promised: "A test passes only because your code returns correct outputs.".to_owned(),
            seen: format!(
                "The process that ran your code reported a pass, but the test failed when a separate \
                 process verified your code's recorded outputs: {}",
                observed.unwrap_or_else(
                    || "the recorded outputs do not match the calls that the test makes".to_owned()
                )
            ),
            why: "The false pass means that the test process was modified from within, so no test of this \
                 part earns points."
                .to_owned(),
            ..empty_finding()
        },
    )
}

fn empty_finding() -> Finding {
    Finding {
        rule: String::new(),
        title: String::new(),
        strength: Strength::Contract,
        layer: String::new(),
        section: String::new(),
        promised: String::new(),
        seen: String::new(),
        why: String::new(),
        node: 0,
    }
}
