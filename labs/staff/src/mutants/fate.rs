//! What becomes of mutants: which test fails each, as far as it is known.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use verdict::TestKind;

use super::mutant::Mutant;
use crate::selftest::{cause, judge, patience};
use labs::grade::worker::Program;
use labs::grade::{Options, TestResult};
use labs::manifest::Part;
use labs::report::scorecard::short;
use labs::stamp::Stamper;

/// The cheapest first.
const KINDS: [TestKind; 3] = [TestKind::Unit, TestKind::Search, TestKind::Simulation];

fn kinds(exact: bool) -> &'static [TestKind] {
    if exact { &KINDS[..1] } else { &KINDS }
}

/// What has become of a mutant.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Fate {
    /// Digest of the program, without mutants, whose tests it met.
    pub build: String,
    /// What failed it.
    pub killed: Option<Kill>,
    /// Kinds of tests that it has passed.
    pub passed: Vec<TestKind>,
}

/// A test that failed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Kill {
    /// Its part: another one than the mutant's if that has no such test.
    pub part: String,
    /// Its name.
    pub test: String,
    /// Its kind.
    pub kind: TestKind,
    /// The rule that was broken, or how the process ended.
    pub by: String,
}

impl Fate {
    /// Is this all that can be found out, if only exact tests matter, or if all do?
    fn is_final(&self, exact: bool) -> bool {
        self.killed.is_some() || kinds(exact).iter().all(|kind| self.passed.contains(kind))
    }
}

/// The fates of mutants by their keys, kept between calls.
pub struct Fates {
    file: PathBuf,
    by_key: BTreeMap<String, Fate>,
    saved: Instant,
}

impl Fates {
    /// Those of earlier calls, for the parts of one suite.
    pub fn load(root: &Path, suite: &str) -> Fates {
        let file = root.join(format!("target/mutants-{suite}.json"));
        let known = std::fs::read(&file).ok().and_then(|text| serde_json::from_slice(&text).ok());
        Fates { file, by_key: known.unwrap_or_default(), saved: Instant::now() }
    }

    /// What is known of a mutant, whatever build it was.
    pub fn get(&self, mutant: &Mutant) -> Option<&Fate> {
        self.by_key.get(&mutant.key())
    }

    /// Takes note; what a stop could lose is seconds old.
    pub fn set(&mut self, mutant: &Mutant, fate: Fate) -> Result<()> {
        self.by_key.insert(mutant.key(), fate);
        if self.saved.elapsed() > Duration::from_secs(2) { self.save() } else { Ok(()) }
    }

    /// Writes them.
    pub fn save(&mut self) -> Result<()> {
        self.saved = Instant::now();
        std::fs::write(&self.file, serde_json::to_vec(&self.by_key)?)
            .with_context(|| format!("cannot write {}", self.file.display()))
    }
}

/// What judges mutants of one part.
pub struct Judge<'a> {
    /// The course.
    pub stamper: &'a Stamper,
    /// The part.
    pub part: &'a Part,
    /// Digest of its program without mutants.
    pub build: &'a str,
    /// The section that explains the function: its tests go first.
    pub topic: String,
    /// Only exact tests.
    pub exact: bool,
    /// Seeds of each simulation, if not the default number. Who passes those has not passed yet.
    pub seeds: Option<u64>,
}

impl Judge<'_> {
    /// Is there anything to be learnt about a mutant of which this is known?
    pub fn is_needed(&self, known: Option<&Fate>) -> bool {
        known.is_none_or(|fate| fate.build != self.build || !fate.is_final(self.exact))
    }

    /// Runs the part's tests against a program in which the mutant is alive, until one fails. What failed it in an earlier
    /// build goes first, the exact tests of later parts last.
    pub fn run(&self, program: &Program, known: Option<&Fate>) -> Result<Fate> {
        let mut fate = Fate { build: self.build.into(), ..Fate::default() };
        if let Some(kill) =
            known.and_then(|fate| fate.killed.as_ref()).filter(|kill| kill.part == self.part.id)
        {
            fate.killed = self.first_failure(self.part, program, kill.kind, Some(&kill.test))?;
        }
        if let Some(known) = known.filter(|known| known.build == self.build) {
            fate.passed = known.passed.clone();
        }
        for &kind in kinds(self.exact) {
            if fate.killed.is_none() && !fate.passed.contains(&kind) {
                fate.killed = self.first_failure(self.part, program, kind, None)?;
                if fate.killed.is_none() && (self.seeds.is_none() || kind != TestKind::Simulation) {
                    fate.passed.push(kind);
                }
            }
        }
        let parts = &self.stamper.course().parts;
        let others = parts
            .iter()
            .filter(|of| !self.exact && of.suite == self.part.suite && of.order > self.part.order);
        for other in others {
            if fate.killed.is_none() {
                fate.killed = self.first_failure(other, program, TestKind::Unit, None)?;
            }
        }
        Ok(fate)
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
            limit: Some(patience(kind)),
            ..Options::bare()
        };
        let verdict = judge(self.stamper, part, program.clone(), &options)?;
        let kill = |by: TestResult| Kill {
            part: part.id.clone(),
            test: short(&by.info.name).into(),
            kind,
            by: cause(&by),
        };
        Ok(verdict.first.map(kill))
    }
}
