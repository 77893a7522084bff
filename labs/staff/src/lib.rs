//! Tools for the course's maintainers. Student trees do not have this crate.
//!
//! | module | purpose |
//! |---|---|
//! | [`checks`], [`shard`] | `make test` and `make test-full` |
//! | [`check`] | checks that the manifests, planted bugs and variants match the source |
//! | [`zoo`], [`planted`] | one build in which any planted bug, legal variant or open hole can be switched on |
//! | [`selftest`], [`levels`] | tests that bugs are caught, that variants pass, and that student trees work |
//! | [`matrix`] | the kill matrix: which check catches which planted bug |
//! | [`mutants`] | mutation testing of the functions that students write |
//! | [`soak`] | long simulations of the reference solution |
//! | [`wait`] | a benchmark of the time from a student's edit to the scorecard |

pub mod check;
pub mod checks;
pub mod levels;
pub mod matrix;
pub mod mutants;
pub mod planted;
pub mod selftest;
pub mod shard;
pub mod soak;
pub mod wait;
pub mod zoo;

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::Subcommand;

use labs::stamp::{Level, Open, Stamper};
use selftest::Checkpoints;
use shard::Shard;

/// What the makers of the course do.
#[derive(Subcommand)]
pub enum Staff {
    /// Write a student tree.
    Stamp {
        /// The parts before this one are solved; it and the later ones are open.
        #[arg(long, value_name = "PART", required_unless_present = "solved")]
        from: Option<String>,
        /// Exactly these parts are solved.
        #[arg(long, value_name = "PARTS", value_delimiter = ',', conflicts_with = "from")]
        solved: Option<Vec<String>>,
        /// Refresh an earlier stamp instead of asking for a new folder.
        #[arg(long)]
        again: bool,
        /// How much of the open parts is left.
        #[arg(long, default_value = "guided")]
        level: Level,
        /// Nobody is to read how the solved parts are solved: they have no points either.
        #[arg(long)]
        sealed: bool,
        /// Where.
        out: PathBuf,
    },
    /// Check that manifest, planted bugs and variants fit the source, and that stamping changes nothing but holes.
    Check,
    /// Run the checks of `make test`.
    Test,
    /// Run the checks of `make test-full` that have not yet passed on this tree.
    TestFull(checks::FullOptions),
    /// Test the course itself.
    Selftest {
        /// What of it.
        #[command(subcommand)]
        what: Selftest,
    },
    /// The kill matrix: every planted bug, and what catches it. Written to labs/bugs/matrix.md.
    Bugs {
        /// Only bugs whose ids hold this; then nothing is written.
        #[arg(long)]
        only: Option<String>,
        /// Leave out the hundred base seeds for bugs that only random runs catch.
        #[arg(long)]
        quick: bool,
    },
    /// Simulated runs of the reference until so many have passed; goes on where it was stopped.
    Soak {
        /// Which suite's parts.
        #[arg(default_value = "raft")]
        suite: String,
        /// How many.
        #[arg(long, default_value_t = 300_000, value_parser = clap::value_parser!(u64).range(1..))]
        runs: u64,
        /// Only simulations of this name, or whose names hold it.
        #[arg(long)]
        test: Option<String>,
    },
    /// How long a student waits for the scorecard after an edit, for each hole of a part.
    BenchEdit {
        /// Which.
        part: String,
    },
    /// Small mistakes, made by machine, in all functions that students write: does their part catch each? Results are kept in
    /// target/, so that a stop loses none. Without a choice, writes labs/mutants/table.md.
    Mutants(mutants::Wanted),
    /// Build the program that holds all planted bugs, variants and open holes; list them with their numbers.
    Zoo,
}

/// Tests of the course.
#[derive(Subcommand)]
pub enum Selftest {
    /// Each bug is caught by its part.
    Bugs {
        /// Run only shard `i` of `n`, such as `2/14`.
        #[arg(long, default_value = "0/1")]
        shard: Shard,
    },
    /// Unit tests and simulations are judged without any code that students write.
    Judges,
    /// Each hole, open alone, makes its part fail.
    Holes {
        /// Only holes of this part.
        part: Option<String>,
    },
    /// Each legal variant has full points in every part.
    Variants {
        /// Only variants whose ids hold this.
        #[arg(long, default_value = "")]
        only: String,
        /// Only in this part.
        #[arg(long)]
        part: Option<String>,
        /// Seeds of each simulation.
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        seeds: Option<u64>,
    },
    /// Each checkpoint builds without warnings, passes the parts before it and fails the others.
    Parts {
        /// Only this checkpoint.
        part: Option<String>,
        /// Run only shard `i` of `n`, such as `2/3`.
        #[arg(long, default_value = "0/1")]
        shard: Shard,
        /// In trees whose solved parts are sealed.
        #[arg(long)]
        sealed: bool,
        /// Seeds of each simulation.
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        seeds: Option<u64>,
    },
    /// The same for the open level; also that our files put back, and other cores, have full points there.
    Open {
        /// Only the tree from this part on, or this core.
        name: Option<String>,
        /// Run only shard `i` of `n`, such as `2/9`.
        #[arg(long, default_value = "0/1")]
        shard: Shard,
        /// Seeds of each simulation.
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        seeds: Option<u64>,
    },
}

/// Runs one of them; returns the exit status.
pub fn run(root: &Path, command: Staff) -> Result<u8> {
    match command {
        Staff::Stamp { from, solved, again, level, sealed, out } => {
            let stamper = level.stamper(root)?;
            let stamper = if sealed { stamper.sealed() } else { stamper };
            let open = match (from, solved) {
                (Some(from), _) => Open::From(from),
                (None, solved) => Open::AllBut(solved.unwrap_or_default()),
            };
            ensure!(out != root, "a tree cannot be stamped onto itself");
            let holes = stamper.stamp(&open, &out, again)?;
            println!("{}: {holes} functions are yours to write", out.display());
            Ok(0)
        }
        Staff::Test => checks::test(root),
        Staff::TestFull(options) => checks::test_full(root, &options),
        Staff::Check => check::check(root),
        Staff::Selftest { what } => match what {
            Selftest::Bugs { shard } => selftest::bugs(root, shard),
            Selftest::Judges => selftest::judges(root),
            Selftest::Holes { part } => selftest::holes(root, part.as_deref()),
            Selftest::Variants { only, part, seeds } => {
                selftest::variants(root, &only, part.as_deref(), seeds)
            }
            Selftest::Parts { part, shard, sealed, seeds } => {
                selftest::parts(root, &Checkpoints { only: part.as_deref(), shard, seeds }, sealed)
            }
            Selftest::Open { name, shard, seeds } => {
                levels::open(root, &Checkpoints { only: name.as_deref(), shard, seeds })
            }
        },
        Staff::Bugs { only, quick } => matrix::run(root, only.as_deref(), !quick),
        Staff::Soak { suite, runs, test } => soak::soak(root, &suite, runs, test.as_deref()),
        Staff::BenchEdit { part } => wait::measure(root, &part),
        Staff::Mutants(wanted) => mutants::run(root, &wanted),
        Staff::Zoo => {
            let zoo = zoo::Zoo::open(root, &Stamper::new(root)?)?;
            for animal in &zoo.animals {
                println!(
                    "{:4}  {:8} {:7} {:42} {}",
                    animal.number,
                    format!("{:?}", animal.kind),
                    animal.part,
                    animal.id,
                    animal.title
                );
            }
            Ok(0)
        }
    }
}
