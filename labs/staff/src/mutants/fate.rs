//! Runs the tests against a mutant, and saves the results between runs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use course::manifest::Part;
use labs::grade::worker::Program;
use labs::grade::{Options, TestResult};
use labs::report::scorecard::short;
use serde::{Deserialize, Serialize};
use stamper::Stamper;
use verdict::TestKind;

use super::mutant::Mutant;
use crate::grading::{cause, detections};

/// The kinds of test, from the fastest to the slowest.
const KINDS: [TestKind; 3] = [TestKind::Unit, TestKind::Search, TestKind::Simulation];

fn test_kinds(unit_only: bool) -> &'static [TestKind] {
    if unit_only { &KINDS[..1] } else { &KINDS }
}

/// The test results of one mutant.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MutantResult {
    /// A hash of the test executable without any mutations. It identifies the version of the code and tests
    /// with which this mutant was tested.
    pub build: String,
    /// The test that killed the mutant, if any.
    pub killed: Option<Kill>,
    /// The kinds of test that the mutant has passed.
    pub passed: Vec<TestKind>,
}

/// A test that killed a mutant.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Kill {
    /// The course part that the test belongs to. It is a later part than the mutant's if the mutant passed
    /// all tests of its own part.
    pub part: String,
    /// The test's name.
    pub test: String,
    /// The test's kind.
    pub kind: TestKind,
    /// The reason why the test failed: the correctness rule that the mutant violated, or the way in which the
    /// test process ended.
    pub by: String,
}

impl MutantResult {
    /// Returns whether testing of this mutant is finished: a test has caught it, or it has survived every
    /// required kind of test. Without `unit_only`, simulations and
    /// exhaustive searches are required too.
    fn is_final(&self, unit_only: bool) -> bool {
        self.killed.is_some() || test_kinds(unit_only).iter().all(|kind| self.passed.contains(kind))
    }
}

/// The test results for the mutants of one suite, by each mutant's identifying key. They are saved in a file
/// in `target`.
pub struct Fates {
    file: PathBuf,
    by_key: BTreeMap<String, MutantResult>,
    saved_at: Instant,
}

impl Fates {
    /// Loads the results that earlier runs saved for `suite`.
    pub fn load(root: &Path, suite: &str) -> Fates {
        let file = root.join(format!("target/mutants-{suite}.json"));
        let saved = std::fs::read(&file).ok().and_then(|text| serde_json::from_slice(&text).ok());
        Fates { file, by_key: saved.unwrap_or_default(), saved_at: Instant::now() }
    }

    /// Returns the saved test results of `mutant`, if it has been tested. The code or the tests may have
    /// changed since then.
    pub fn get(&self, mutant: &Mutant) -> Option<&MutantResult> {
        self.by_key.get(&mutant.key())
    }

    /// Records the results of a mutant. Saves the file if the last save was more than two seconds ago.
    pub fn set(&mut self, mutant: &Mutant, result: MutantResult) -> Result<()> {
        self.by_key.insert(mutant.key(), result);
        if self.saved_at.elapsed() > Duration::from_secs(2) { self.save() } else { Ok(()) }
    }

    /// Writes the test results of all mutants to `target/mutants-<suite>.json`, so that a later run can reuse
    /// them.
    pub fn save(&mut self) -> Result<()> {
        self.saved_at = Instant::now();
        std::fs::write(&self.file, serde_json::to_vec(&self.by_key)?)
            .with_context(|| format!("cannot write {}", self.file.display()))
    }
}

/// Runs the tests of one part against its mutants.
pub struct MutantRunner<'a> {
    /// The starter code generator. It is used here only to look up the course's parts.
    pub stamper: &'a Stamper,
    /// The part whose tests run.
    pub part: &'a Part,
    /// A hash of the part's unmutated test executable, which identifies the build that results belong to.
    pub build: &'a str,
    /// The section of the course book that explains the mutated function. The tests that belong to this
    /// section run first.
    pub topic: String,
    /// Whether only unit tests run.
    pub exact: bool,
    /// The number of seeds per simulation, or `None` for the number that grading uses.
    ///
    /// With a custom number, the result "no simulation caught this mutant" is not saved. Real grading uses a
    /// different number of seeds, and might still catch the mutant.
    pub seeds: Option<u64>,
}

impl MutantRunner<'_> {
    /// Returns whether a mutant still needs testing. `saved` is its result from an earlier mutation
    /// testing run, if any. That result suffices only if it is complete and comes from the current build.
    pub fn is_needed(&self, saved: Option<&MutantResult>) -> bool {
        saved.is_none_or(|result| result.build != self.build || !result.is_final(self.exact))
    }

    /// Tests one mutant, and stops at the first failing test. `program` is the test executable with that
    /// mutant switched on. If a test caught the mutant in an earlier build (see `saved`), that test runs
    /// first. The unit tests of later course parts run last.
    pub fn run(&self, program: &Program, saved: Option<&MutantResult>) -> Result<MutantResult> {
        let mut result = MutantResult { build: self.build.into(), ..MutantResult::default() };
        if let Some(kill) =
            saved.and_then(|result| result.killed.as_ref()).filter(|kill| kill.part == self.part.id)
        {
            result.killed = self.first_failure(self.part, program, kill.kind, Some(&kill.test))?;
        }
        if let Some(saved) = saved.filter(|saved| saved.build == self.build) {
            result.passed = saved.passed.clone();
        }
        for &kind in test_kinds(self.exact) {
            if result.killed.is_none() && !result.passed.contains(&kind) {
                result.killed = self.first_failure(self.part, program, kind, None)?;
                if result.killed.is_none() && (self.seeds.is_none() || kind != TestKind::Simulation) {
                    result.passed.push(kind);
                }
            }
        }
        let parts = &self.stamper.course().parts;
        let others =
            parts.iter().filter(|part| part.suite == self.part.suite && part.order > self.part.order);
        for other in others {
            if result.killed.is_none() {
                result.killed = self.first_failure(other, program, TestKind::Unit, None)?;
            }
        }
        Ok(result)
    }

    fn first_failure(
        &self,
        part: &Part,
        program: &Program,
        kind: TestKind,
        test: Option<&str>,
    ) -> Result<Option<Kill>> {
        let options = Options {
            kinds: vec![kind],
            seeds: self.seeds,
            test: test.map(Into::into),
            jobs: 1,
            stop_early: true,
            topics: vec![self.topic.clone()],
            ..Options::bare()
        };
        let failed = detections(self.stamper, part, program.clone(), &options)?;
        let kill = |result: TestResult| Kill {
            part: part.id.clone(),
            test: short(&result.info.name).into(),
            kind,
            by: cause(&result),
        };
        Ok(failed.into_iter().next().map(kill))
    }
}
