//! A second look at what has passed, in processes that know nothing of the first.
//!
//! - The first seed of a simulation must give the same run there. Within one process, code could keep what it needs to look alike.
//! - Where there is a judge without any of the code under test ([`Options::judges`](super::Options::judges)), the run must pass there as
//!   well, by the answers that this code has given. The process that has run it may say whatever that code has made it say.

use std::collections::BTreeSet;

use anyhow::Result;
use verdict::{Evidence, Failure, FailureKind, Finding, Job, Run, Strength, TestInfo, TestKind};

use super::run::{Runner, Said, Verdict};
use super::worker::Program;
use super::{Status, TestResult};

/// Seeds of a simulation that a judge looks at: the first, and others that the test's name and the base seed choose.
const JUDGED: u64 = 3;
/// A second look may take so many times as long as the first: writing down what is answered must not fail anybody.
const SLOWER: u64 = 3;
/// What is broken by a verdict that does not follow from the run.
const RULE: &str = "evidence";

impl Runner<'_> {
    /// Looks again at a test that has passed: it fails if it does not bear that.
    pub(super) fn confirm(&self, info: &TestInfo, result: &mut TestResult) -> Result<()> {
        let is_judged = self.judge_of(info).is_some();
        let seeds = match info.kind {
            TestKind::Simulation if !is_judged => vec![0],
            TestKind::Simulation => (0..JUDGED).map(|nth| self.chosen(info, result.seeds, nth)).collect(),
            TestKind::Unit | TestKind::Search if is_judged => vec![0],
            TestKind::Unit | TestKind::Search => return Ok(()),
        };
        self.look_again(info, result, &seeds).map(drop)
    }

    fn judge_of(&self, info: &TestInfo) -> Option<&Program> {
        let part = info.name.split("::").next().unwrap_or_default();
        self.options.judges.get(&self.course.part(part).ok()?.suite)
    }

    /// Looks again at seeds that have passed: false if one does not bear that, and then the test has failed by it.
    pub(super) fn look_again(&self, info: &TestInfo, result: &mut TestResult, seeds: &[u64]) -> Result<bool> {
        let judge = self.judge_of(info);
        for &seed in BTreeSet::from_iter(seeds) {
            let run = Run { evidence: judge.is_some(), ..self.job(info, seed, 1) };
            let mut said =
                self.work(&self.program, info, SLOWER, &Job::Run(run.clone()), &|| false, |_| {})?;
            let is_same = seed != 0 || said.hash == result.hash;
            let failure = match (&said.verdict, judge) {
                (Some(Verdict::Cancelled), _) => return Ok(true),
                (Some(Verdict::Died(how)), _) => return Ok(died(result, seed, how)),
                (Some(Verdict::Passed(_)), None) if is_same => continue,
                (Some(Verdict::Passed(_)), Some(judge)) if is_same => {
                    let evidence = said.evidence.take().unwrap_or(Evidence(Vec::new()));
                    let judged = Job::Judge { run, evidence };
                    let judged = self.work(judge, info, SLOWER, &judged, &|| false, |_| {})?;
                    match judged.verdict {
                        Some(Verdict::Cancelled) => return Ok(true),
                        // Want of time or memory says nothing about the answers: nobody is accused.
                        Some(Verdict::Died(how)) => return Ok(died(result, seed, &how)),
                        Some(Verdict::Passed(_)) if judged.hash == said.hash => continue,
                        _ => forged(&judged),
                    }
                }
                _ => two_runs(),
            };
            (result.status, result.points, result.seed) = (Status::Failed, 0, Some(seed));
            result.failure = Some(Failure { seed: Some(seed), ..failure });
            return Ok(false);
        }
        Ok(true)
    }

    /// One of so many seeds, which the test's name and the base seed choose.
    pub(super) fn chosen(&self, info: &TestInfo, seeds: u64, nth: u64) -> u64 {
        if nth == 0 {
            return 0;
        }
        let text = format!("{} {} {nth}", info.name, self.options.base_seed);
        let digest = blake3::hash(text.as_bytes());
        let number = digest.as_bytes().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte));
        number % seeds.max(1)
    }
}

/// The test has not been confirmed, as a process came to no end. Returns false.
fn died(result: &mut TestResult, seed: u64, how: &str) -> bool {
    (result.status, result.points, result.seed) = (Status::Crashed, 0, Some(seed));
    result.died = Some(how.to_owned());
    false
}

/// If one verdict was forged, none of the others is worth anything.
pub(super) fn distrust(results: &mut [TestResult]) {
    let is_forged = |result: &TestResult| {
        result.failure.iter().flat_map(|failure| &failure.findings).any(|finding| finding.rule == RULE)
    };
    let Some(found) = results.iter().find(|result| is_forged(result)).and_then(|found| found.failure.clone())
    else {
        return;
    };
    for result in results.iter_mut().filter(|result| result.points > 0) {
        (result.status, result.points, result.failure) = (Status::Failed, 0, Some(found.clone()));
    }
}

fn two_runs() -> Failure {
    Failure::new(FailureKind::NotDeterministic, Finding {
        rule: "determinism".to_owned(),
        title: "the same seed gives the same run".to_owned(),
        layer: "determinism".to_owned(),
        promised: "A run depends on its seed alone.".to_owned(),
        seen: "The same run differed in another process, although it was the same twice within one.".to_owned(),
        why: "Something differs from process to process, or outlives a run: the order of a HashMap, an address, a static. No \
              failure could be shown again."
            .to_owned(),
        ..blank()
    })
}

fn forged(judged: &Said) -> Failure {
    let found = match &judged.verdict {
        Some(Verdict::Failed(failure)) => failure.findings.first().map(|finding| finding.seen.clone()),
        _ => None,
    };
    Failure::new(
        FailureKind::Broken,
        Finding {
            rule: RULE.to_owned(),
            title: "a verdict follows from what the code answers".to_owned(),
            layer: "evidence".to_owned(),
            promised: "A test passes because of what your code answers, and for no other reason.".to_owned(),
            seen: format!(
                "The process that ran your code reported that it had passed. Judged without your code, by the answers that it gave, it has not: {}",
                found.unwrap_or_else(|| "they are no answers to these questions".to_owned())
            ),
            why: "Something has changed the process from within. No test of this part counts.".to_owned(),
            ..blank()
        },
    )
}

fn blank() -> Finding {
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
