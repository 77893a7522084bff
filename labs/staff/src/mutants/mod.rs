//! Mutation testing of the functions that students write.
//!
//! A *mutant* is such a function with one small, generated change. A test *kills* it by failing. The mutants that
//! survive measure what the tests miss. They are reported, and fail nothing.
//!
//! | module | purpose |
//! |---|---|
//! | [`owned`] | decides which functions belong to each part |
//! | `operators` | the mutation operators |
//! | [`mutant`] | generates the mutants |
//! | `build` | builds one test executable that contains many mutants |
//! | `coverage` | finds code in these functions that no graded test reaches |
//! | `fate` | runs the tests against a mutant, and saves the result |
//! | [`legal`] | reads `labs/mutants`, which lists the mutants that are still correct code |
//! | `table` | the table of results in the book |

pub(crate) mod build;
pub(crate) mod coverage;
pub(crate) mod fate;
pub mod legal;
pub mod mutant;
pub(crate) mod operators;
pub mod owned;
pub(crate) mod table;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Mutex;
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use course::manifest::Part;
use labs::grade::build::{Build, build as build_reference};
use labs::grade::program;
use labs::parallel::{self, lock};
use progress::{Progress, time_left};
use stamper::Stamper;

use super::planted;
use super::shard::Shard;
use coverage::{Entered, Watched};
use fate::{Fates, MutantRunner};
use legal::List;
use mutant::Mutant;
use table::Row;

/// The options of `lab mutants`.
#[derive(clap::Args)]
pub struct Wanted {
    /// Test only the mutants of these parts, or of groups of parts such as `2a`, separated by commas.
    #[arg(long, value_delimiter = ',')]
    part: Vec<String>,
    /// Test only the mutants of functions whose paths contain this text.
    #[arg(long, default_value = "")]
    only: String,
    /// Run only shard `i` of `n`, such as `2/14`.
    #[arg(long, default_value = "0/1")]
    shard: Shard,
    /// Test only the mutants that no earlier run has killed.
    #[arg(long)]
    survivors: bool,
    /// Report the results of earlier runs, without testing any mutant.
    #[arg(long, conflicts_with = "shard")]
    known: bool,
    /// Only report the code that no graded test reaches in the functions that students write.
    #[arg(long, conflicts_with = "known")]
    coverage: bool,
    /// The number of seeds per simulation for harmless mutants: code changes that labs/mutants lists as still
    /// correct. With 0, all mutants are checked by unit tests only.
    #[arg(long)]
    seeds: Option<u64>,
    /// Run all tests only on shard `i` of `n` of the harmless mutants. The others get only unit tests.
    #[arg(long, value_name = "I/N", default_value = "0/1")]
    legal_shard: Shard,
}

impl Wanted {
    /// Returns the parts that `--part` selects. The default is every part, including the optional ones.
    fn parts<'a>(&self, stamper: &'a Stamper) -> Result<Vec<&'a Part>> {
        if self.part.is_empty() {
            return Ok(stamper.course().parts.iter().collect());
        }
        let groups = self.part.iter().map(|name| Ok(stamper.course().target(name)?.1));
        Ok(groups.collect::<Result<Vec<_>>>()?.concat())
    }

    /// Returns whether this run tests every mutant of the selected course parts and shard. That is the case
    /// unless `--only`, `--survivors`, `--known` or `--coverage` is given.
    fn covers_selected_parts(&self) -> bool {
        self.only.is_empty() && !self.survivors && !self.known && !self.coverage
    }
}

/// Runs mutation testing on the mutants that `options` selects, and prints those that no test catches.
/// Rewrites the table's row of each part whose mutants were all selected.
///
/// Returns exit status 1 if a test fails a mutant that `labs/mutants` lists as correct, or if an entry there no longer
/// matches the code.
pub fn run(root: &Path, options: &Wanted) -> Result<u8> {
    let stamper = Stamper::new(root)?;
    let all = mutant::all(root, &stamper)?;
    let (legal, mut problems) = read_legal_mutants(root, &stamper, &all)?;
    let parts = options.parts(&stamper)?;
    let mut rows = Vec::new();
    for suite in stamper.course().suites() {
        let (mut results, uncompilable) = (Fates::load(root, suite), build::refused(root, suite));
        let survived = |mutant: &Mutant| results.get(mutant).is_none_or(|result| result.killed.is_none());
        let is_wanted = |(n, mutant): &(usize, &Mutant)| {
            options.shard.contains(*n)
                && parts.iter().any(|part| mutant.part == part.id && part.suite == suite)
                && mutant.path.contains(&options.only)
                && !uncompilable.contains(&mutant.key())
                && (!options.survivors || survived(mutant))
                && (!options.known || results.get(mutant).is_some())
                && !options.coverage
        };
        let mutants: Vec<Mutant> =
            all.iter().enumerate().filter(is_wanted).map(|(_, mutant)| mutant.clone()).collect();
        if !mutants.is_empty() || options.coverage {
            let mutation_run = MutationRun::new(root, &stamper, suite, &legal, options)?;
            rows.extend(mutation_run.run(mutants, &mut results, &mut problems)?);
        }
    }
    ensure!(!rows.is_empty() || options.survivors, "no mutant is selected: correct PART, ONLY or SHARD");
    problems.iter().for_each(|problem| println!("  ✘ {problem}"));
    let unexplained: usize = rows.iter().map(|row| row.open).sum();
    // With `--seeds 0`, a simulation might still kill the survivors, so the table would be wrong.
    let is_final = options.seeds != Some(0) || unexplained == 0;
    if options.covers_selected_parts() && options.shard.is_all() && is_final {
        table::write(root, &rows)?;
    }
    print!("{}", table::render(&rows));
    Ok(u8::from(!problems.is_empty()))
}

/// Reports entries in `labs/mutants` that match no mutant of the reference, and a table that is not current.
pub(crate) fn complaints(root: &Path, stamper: &Stamper) -> Result<Vec<String>> {
    let (_, mut problems) = read_legal_mutants(root, stamper, &mutant::all(root, stamper)?)?;
    problems.extend(table::staleness_error(root)?);
    Ok(problems)
}

/// Reads `labs/mutants`, which lists the mutants whose change is harmless, so that no test should catch them.
/// Returns a map from each such mutant's key to the reason why it is harmless, and a message for each invalid
/// entry.
fn read_legal_mutants(
    root: &Path,
    stamper: &Stamper,
    all: &[Mutant],
) -> Result<(BTreeMap<String, String>, Vec<String>)> {
    let (mut legal, mut problems) = (BTreeMap::new(), Vec::new());
    for part in &stamper.course().parts {
        for entry in List::read(root, &part.id)?.mutants {
            match mutant::listed(&entry, stamper, all) {
                Ok(mutants) => {
                    let misplaced = mutants.iter().filter(|mutant| mutant.part != part.id);
                    problems.extend(misplaced.map(|m| {
                        format!(
                            "{}: its mutants belong to part {}, but are listed in another part's file in \
                             labs/mutants",
                            m.path, m.part
                        )
                    }));
                    legal.extend(mutants.iter().map(|mutant| (mutant.key(), entry.why.clone())));
                }
                Err(stale) => {
                    problems.push(format!("labs/mutants/{}.toml: {}: {stale:#}", part.id, entry.path))
                }
            }
        }
    }
    Ok((legal, problems))
}

/// One mutation testing run over the mutants of one test suite.
struct MutationRun<'a> {
    root: &'a Path,
    stamper: &'a Stamper,
    suite: &'a str,
    legal_mutants: &'a BTreeMap<String, String>,
    /// The code coverage records, one for each course part being measured. Each says which code the part's
    /// tests have entered.
    coverage: Vec<Entered<'a>>,
    /// A hash of this test suite's executable without any mutations. It is saved with each mutant's test
    /// results, to tell whether they are out of date.
    build_hash: String,
    options: &'a Wanted,
}

impl<'a> MutationRun<'a> {
    fn new(
        root: &'a Path,
        stamper: &'a Stamper,
        suite: &'a str,
        legal: &'a BTreeMap<String, String>,
        options: &'a Wanted,
    ) -> Result<MutationRun<'a>> {
        let build = match options.known {
            true => String::new(),
            false => baseline_build_hash(root, suite)?,
        };
        let parts = options.parts(stamper)?.into_iter().enumerate();
        let parts = parts.filter(|(n, part)| part.suite == suite && options.shard.contains(*n));
        let measures_coverage = options.coverage || options.covers_selected_parts();
        let coverage =
            parts.filter(|_| measures_coverage).map(|(_, part)| Entered::new(root, part, &build)).collect();
        Ok(MutationRun { root, stamper, suite, legal_mutants: legal, coverage, build_hash: build, options })
    }

    fn run(
        &self,
        mut mutants: Vec<Mutant>,
        results: &mut Fates,
        problems: &mut Vec<String>,
    ) -> Result<Vec<Row>> {
        let instrumented = Watched::new(self.stamper, self.suite)?;
        let is_done = self.options.known || !mutants.iter().any(|mutant| self.needs_testing(results, mutant));
        if !is_done || self.coverage.iter().any(|entered| !entered.is_known()) {
            let worker = build::build(self.root, self.stamper, self.suite, &instrumented, &mut mutants)?;
            for entered in self.coverage.iter().filter(|entered| !entered.is_known()) {
                eprintln!("  {}: measuring code coverage", entered.part.id);
                entered.run(self.stamper, program(worker.clone()))?;
            }
            self.test_pending_mutants(&worker, &mutants, results)?;
        }
        problems.extend(mutants.iter().filter_map(|mutant| self.unexpected_result(results, mutant)));
        let mut rows = table::rows(self.stamper, &mutants, results, self.legal_mutants);
        for entered in &self.coverage {
            let (count, mut missing) = entered.missing(&instrumented.places)?;
            let id = &entered.part.id;
            let unreached = missing.len();
            let list = List::read(self.root, id)?.unreached;
            let stale = coverage::explain(&mut missing, &list);
            problems.extend(stale.iter().map(|entry| {
                format!(
                    "{id}: the code `{}` is listed as unreached in labs/mutants, but a test reaches it or \
                     it no longer exists",
                    entry.find
                )
            }));
            for place in &missing {
                println!("{id}: no test reaches the code `{}` in the function {}", place.text, place.path);
            }
            let entered = Some((count - unreached, count));
            match rows.iter_mut().find(|row| row.part == *id) {
                Some(row) => row.entered = entered,
                None => rows.push(Row { part: id.clone(), entered, ..Row::default() }),
            }
        }
        Ok(rows)
    }

    fn runner_for(&self, mutant: &Mutant) -> Result<MutantRunner<'_>> {
        // A legal mutant passes every test, which takes long. Outside the sample, only the unit tests check it.
        let is_listed = self.legal_mutants.contains_key(&mutant.key());
        let is_sampled =
            self.options.shard.is_all() && self.options.legal_shard.contains(mutant.number.into());
        let exact = self.options.seeds == Some(0) || (is_listed && !is_sampled);
        Ok(MutantRunner {
            stamper: self.stamper,
            part: self.stamper.course().part(&mutant.part)?,
            build: &self.build_hash,
            topic: self.stamper.course().handout_of(&mutant.path),
            exact,
            seeds: self.options.seeds.filter(|_| is_listed),
        })
    }

    fn needs_testing(&self, results: &Fates, mutant: &Mutant) -> bool {
        self.runner_for(mutant).is_ok_and(|runner| runner.is_needed(results.get(mutant)))
    }

    /// Returns a message if a test caught `mutant`, although `labs/mutants` lists it as correct code. Prints a
    /// surviving mutant that is not listed there, in the form of an entry.
    fn unexpected_result(&self, results: &Fates, mutant: &Mutant) -> Option<String> {
        let killed = results.get(mutant).and_then(|result| result.killed.as_ref());
        match (self.legal_mutants.get(&mutant.key()), killed) {
            (Some(_), Some(kill)) => Some(format!(
                "{}: the mutant `{}` is listed as a correct implementation in labs/mutants, but fails the \
                 test {} ({})",
                mutant.path, mutant.replace, kill.test, kill.by
            )),
            (None, None) => {
                println!("{}", mutant::entry(mutant));
                None
            }
            _ => None,
        }
    }

    /// Tests every mutant that has no final result yet, on two threads.
    fn test_pending_mutants(&self, worker: &Path, mutants: &[Mutant], results: &mut Fates) -> Result<()> {
        let pending: Vec<&Mutant> =
            mutants.iter().filter(|mutant| self.needs_testing(results, mutant)).collect();
        let (total, started_at) = (pending.len() as u64, Instant::now());
        let progress = Progress::new(self.suite, total);
        let shared = Mutex::new((results, 0, 0));
        parallel::map(pending.into_iter(), 2, |mutant| {
            let saved = lock(&shared).0.get(mutant).cloned();
            let mutant_program = planted::alive(program(worker.into()), mutant.number);
            let result = self.runner_for(mutant)?.run(&mutant_program, saved.as_ref())?;
            let (results, done, survivors) = &mut *lock(&shared);
            (*done, *survivors) = (*done + 1, *survivors + u64::from(result.killed.is_none()));
            let estimate = time_left(started_at.elapsed(), *done, total - *done);
            progress
                .update(*done, format!("{done} of {total} mutants tested, {survivors} survived{estimate}"));
            results.set(mutant, result)
        })?;
        lock(&shared).0.save()
    }
}

/// Builds the suite's test executable without mutants, and returns its hash.
fn baseline_build_hash(root: &Path, suite: &str) -> Result<String> {
    match build_reference(root, suite)? {
        Build::Done { worker, .. } => Ok(blake3::hash(&std::fs::read(worker)?).to_hex()[..16].to_owned()),
        Build::Broken(_) => bail!("the reference solution does not compile"),
    }
}
