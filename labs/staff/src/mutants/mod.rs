//! Mutants: every small mistake that a machine can think of in the functions that students write, each of which their part
//! must catch. Hand-made lists of bugs find what their authors think of; these do not.
//!
//! | module | what it does |
//! |---|---|
//! | [`owned`] | the functions that a part answers for |
//! | [`operators`] | the mistakes |
//! | [`mutant`] | a function with one of them |
//! | [`build`] | one program with many |
//! | [`coverage`] | the code of holes that no run enters |
//! | [`fate`] | which test fails each |
//! | [`legal`] | `labs/mutants`: those that no test may fail, with reasons |
//! | [`table`] | what is published |

pub mod build;
pub mod coverage;
pub mod fate;
pub mod legal;
pub mod mutant;
pub mod operators;
pub mod owned;
pub mod table;

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use anyhow::{Result, bail};
use progress::{Progress, time_left};

use super::planted;
use super::shard::Shard;
use coverage::{Entered, Watched};
use fate::{Fates, Judge};
use labs::grade::build::{Build, build as build_reference};
use labs::grade::program;
use labs::manifest::Part;
use labs::stamp::Stamper;
use legal::List;
use mutant::Mutant;
use table::Row;

/// Which mutants are tried, and how hard.
#[derive(clap::Args)]
pub struct Wanted {
    /// Only those of this part, or of these, as in `2a`.
    #[arg(long)]
    part: Option<String>,
    /// Only those in functions whose paths hold this.
    #[arg(long, default_value = "")]
    only: String,
    /// Run only shard `i` of `n`, such as `2/14`.
    #[arg(long, default_value = "0/1")]
    shard: Shard,
    /// Only those that nothing has failed so far.
    #[arg(long)]
    survivors: bool,
    /// None now: tell what earlier calls have found.
    #[arg(long, conflicts_with = "shard")]
    known: bool,
    /// None: only ask which code of the holes the runs of their parts enter.
    #[arg(long, conflicts_with = "known")]
    coverage: bool,
    /// Seeds of each simulation for those that are listed as legal, and pass them all; with 0, only exact tests judge.
    #[arg(long)]
    seeds: Option<u64>,
}

impl Wanted {
    fn parts<'a>(&self, stamper: &'a Stamper) -> Result<Vec<&'a Part>> {
        Ok(stamper.course().target(self.part.as_deref().unwrap_or("course"))?.1)
    }

    /// Nothing is left out that the table tells?
    fn is_all(&self) -> bool {
        self.is_whole() && self.part.is_none() && self.shard.is_all()
    }

    /// Are parts tried as a whole?
    fn is_whole(&self) -> bool {
        self.only.is_empty() && !self.survivors && !self.known && !self.coverage
    }
}

/// Tries mutants, tells which are open, and writes the table if these are all. Status 1 if one is open, if a hole has code that
/// no run enters, or if an entry of a list is wrong.
pub fn run(root: &Path, wanted: &Wanted) -> Result<u8> {
    let stamper = Stamper::new(root)?;
    let all = mutant::all(root, &stamper)?;
    let (legal, mut complaints) = listed(root, &stamper, &all)?;
    let parts = wanted.parts(&stamper)?;
    let mut rows = Vec::new();
    for suite in stamper.course().suites() {
        let (mut fates, refused) = (Fates::load(root, suite), build::refused(root, suite));
        let survived = |mutant: &Mutant| fates.get(mutant).is_none_or(|fate| fate.killed.is_none());
        let is_wanted = |(n, mutant): &(usize, &Mutant)| {
            wanted.shard.contains(*n)
                && parts.iter().any(|part| mutant.part == part.id && part.suite == suite)
                && mutant.path.contains(&wanted.only)
                && !refused.contains(&mutant.key())
                && (!wanted.survivors || survived(mutant))
                && (!wanted.known || fates.get(mutant).is_some())
                && !wanted.coverage
        };
        let mutants: Vec<Mutant> =
            all.iter().enumerate().filter(is_wanted).map(|(_, mutant)| mutant.clone()).collect();
        if !mutants.is_empty() || wanted.coverage {
            let trial = Trial::new(root, &stamper, suite, &legal, wanted)?;
            rows.extend(trial.run(mutants, &mut fates, &mut complaints)?);
        }
    }
    complaints.iter().for_each(|complaint| println!("  ✘ {complaint}"));
    let open: usize = rows.iter().map(|row| row.open).sum();
    // What exact tests leave open, others may still fail.
    let is_final = wanted.seeds != Some(0) || open == 0;
    if wanted.is_all() && is_final {
        table::write(root, &rows)?;
    }
    print!("{}", table::render(&rows));
    Ok(u8::from(open > 0 || !complaints.is_empty()))
}

/// Complaints about entries of the lists that fit no mutant of the reference.
pub fn complaints(root: &Path, stamper: &Stamper) -> Result<Vec<String>> {
    Ok(listed(root, stamper, &mutant::all(root, stamper)?)?.1)
}

/// Reasons of the legal mutants by their keys, and what is wrong with the lists.
fn listed(root: &Path, stamper: &Stamper, all: &[Mutant]) -> Result<(BTreeMap<String, String>, Vec<String>)> {
    let (mut legal, mut complaints) = (BTreeMap::new(), Vec::new());
    for part in &stamper.course().parts {
        for entry in List::read(root, &part.id)?.mutants {
            match entry.find(stamper, all) {
                Ok(mutants) => {
                    let strangers = mutants.iter().filter(|mutant| mutant.part != part.id);
                    complaints
                        .extend(strangers.map(|m| format!("{}: its mutants belong to {}", m.path, m.part)));
                    legal.extend(mutants.iter().map(|mutant| (mutant.key(), entry.why.clone())));
                }
                Err(stale) => {
                    complaints.push(format!("labs/mutants/{}.toml: {}: {stale:#}", part.id, entry.path))
                }
            }
        }
    }
    Ok((legal, complaints))
}

/// The mutants of one suite's parts, on trial.
struct Trial<'a> {
    root: &'a Path,
    stamper: &'a Stamper,
    suite: &'a str,
    legal: &'a BTreeMap<String, String>,
    /// Parts of which it is asked what their runs enter.
    entered: Vec<Entered<'a>>,
    /// Digest of the suite's program without mutants.
    build: String,
    wanted: &'a Wanted,
}

impl<'a> Trial<'a> {
    fn new(
        root: &'a Path,
        stamper: &'a Stamper,
        suite: &'a str,
        legal: &'a BTreeMap<String, String>,
        wanted: &'a Wanted,
    ) -> Result<Trial<'a>> {
        let build = match wanted.known {
            true => String::new(),
            false => digest(root, suite)?,
        };
        let parts = wanted.parts(stamper)?.into_iter().enumerate();
        let parts = parts.filter(|(n, part)| part.suite == suite && wanted.shard.contains(*n));
        let asked = wanted.coverage || wanted.is_whole();
        let entered = parts.filter(|_| asked).map(|(_, part)| Entered::new(root, part, &build)).collect();
        Ok(Trial { root, stamper, suite, legal, entered, build, wanted })
    }

    fn run(
        &self,
        mut mutants: Vec<Mutant>,
        fates: &mut Fates,
        complaints: &mut Vec<String>,
    ) -> Result<Vec<Row>> {
        let watched = Watched::new(self.stamper, self.suite)?;
        let is_done = self.wanted.known || !mutants.iter().any(|mutant| self.is_open(fates, mutant));
        if !is_done || self.entered.iter().any(|entered| !entered.is_known()) {
            let worker = build::build(self.root, self.stamper, self.suite, &watched, &mut mutants)?;
            for entered in self.entered.iter().filter(|entered| !entered.is_known()) {
                eprintln!("  {}: which code is entered", entered.part.id);
                entered.run(self.stamper, program(worker.clone()))?;
            }
            self.judge_all(&worker, &mutants, fates)?;
        }
        complaints.extend(mutants.iter().filter_map(|mutant| self.complaint(fates, mutant)));
        let mut rows = table::rows(self.stamper, &mutants, fates, self.legal);
        for entered in &self.entered {
            let (count, mut missing) = entered.missing(&watched.places)?;
            let id = &entered.part.id;
            let known = missing.len();
            let list = List::read(self.root, id)?.unreached;
            let stale = coverage::explain(&mut missing, &list);
            complaints
                .extend(stale.iter().map(|entry| format!("{id}: `{}` is entered, or gone", entry.find)));
            complaints.extend(
                missing.iter().map(|place| format!("{id}: no run enters `{}` of {}", place.text, place.path)),
            );
            let entered = Some((count - known, count));
            match rows.iter_mut().find(|row| row.part == *id) {
                Some(row) => row.entered = entered,
                None => rows.push(Row { part: id.clone(), entered, ..Row::default() }),
            }
        }
        Ok(rows)
    }

    fn judge(&self, mutant: &Mutant) -> Result<Judge<'_>> {
        // A legal mutant passes every test, which takes long. In a shard, only the unit tests check it.
        let is_listed = self.legal.contains_key(&mutant.key());
        let exact = self.wanted.seeds == Some(0) || (is_listed && !self.wanted.shard.is_all());
        Ok(Judge {
            stamper: self.stamper,
            part: self.stamper.course().part(&mutant.part)?,
            build: &self.build,
            topic: self.stamper.course().handout_of(&mutant.path),
            exact,
            seeds: self.wanted.seeds.filter(|_| is_listed),
        })
    }

    fn is_open(&self, fates: &Fates, mutant: &Mutant) -> bool {
        self.judge(mutant).is_ok_and(|judge| judge.is_needed(fates.get(mutant)))
    }

    /// What is wrong with a mutant's fate, if something is. One that is open is printed for the lists.
    fn complaint(&self, fates: &Fates, mutant: &Mutant) -> Option<String> {
        let killed = fates.get(mutant).and_then(|fate| fate.killed.as_ref());
        match (self.legal.get(&mutant.key()), killed) {
            (Some(_), Some(kill)) => Some(format!(
                "{}: `{}` is listed as legal, and {} fails it ({})",
                mutant.path, mutant.replace, kill.test, kill.by
            )),
            (None, None) => {
                println!("{}", legal::entry(mutant));
                None
            }
            _ => None,
        }
    }

    /// Has all mutants judged of which something is still to be learnt, two at a time.
    fn judge_all(&self, worker: &Path, mutants: &[Mutant], fates: &mut Fates) -> Result<()> {
        let open: VecDeque<&Mutant> = mutants.iter().filter(|mutant| self.is_open(fates, mutant)).collect();
        let (all, began) = (open.len() as u64, Instant::now());
        let progress = Progress::new(self.suite, all);
        let (open, shared) = (Mutex::new(open), Mutex::new((fates, 0, 0)));
        let work = || -> Result<()> {
            while let Some(mutant) = { lock(&open).pop_front() } {
                let known = lock(&shared).0.get(mutant).cloned();
                let alive = planted::alive(program(worker.into()), mutant.number);
                let fate = self.judge(mutant)?.run(&alive, known.as_ref())?;
                let (fates, done, survivors) = &mut *lock(&shared);
                (*done, *survivors) = (*done + 1, *survivors + u64::from(fate.killed.is_none()));
                let left = time_left(began.elapsed(), *done, all - *done);
                progress.update(*done, format!("{done} of {all} mutants, {survivors} alive{left}"));
                fates.set(mutant, fate)?;
            }
            Ok(())
        };
        std::thread::scope(|scope| {
            let other = scope.spawn(work);
            work().and(other.join().expect("mutants are judged without panics"))
        })?;
        lock(&shared).0.save()
    }
}

/// Tells the program that judges the reference from those of other sources.
fn digest(root: &Path, suite: &str) -> Result<String> {
    match build_reference(root, suite)? {
        Build::Done { worker, .. } => Ok(blake3::hash(&std::fs::read(worker)?).to_hex()[..16].to_owned()),
        Build::Broken(_) => bail!("the reference does not compile"),
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
