//! Tools for the course's maintainers. Student trees do not have this crate.
//!
//! | module | purpose |
//! |---|---|
//! | [`checks`], [`shard`] | `make test` and `make test-full` |
//! | [`check`] | checks that the manifests, planted bugs and variants match the source |
//! | [`text`] | checks that the text of each student tree states the tests' requirements, and names only code that the tree has |
//! | [`switchable`], [`planted`] | one build that can switch on a deliberate ("planted") bug, an alternative correct solution ("variant"), or a `todo!` in place of a function that students write |
//! | `selftest`, [`levels`] | tests that bugs are caught, that variants pass, and that student trees work |
//! | `hunts` | tests that each bug hunt can be solved with each solution |
//! | [`feedback`] | checks that each task makes tests pass, and that reports lead to the planted bugs |
//! | [`sample`] | short forms of the self-tests |
//! | `shrinking` | tests that the reference solution passes the shrunk failing runs of planted bugs |
//! | [`check_off`] | `make check-off`: question pages and an answer sheet, from the planted bugs |
//! | `matrix` | the kill matrix: which check catches which planted bug |
//! | [`mutants`] | mutation testing of the functions that students write |
//! | `soak` | long simulations of the reference solution |
//! | [`wait`] | a benchmark of the time from a student's edit to the test results |

pub mod check;
pub mod check_off;
pub mod checks;
mod checksum;
pub mod feedback;
mod hunts;
pub mod levels;
mod matrix;
pub mod mutants;
pub mod planted;
pub mod sample;
mod selftest;
pub mod shard;
mod shrinking;
mod soak;
pub mod switchable;
pub mod text;
pub mod wait;

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::Subcommand;

use labs::stamp::{Level, Open, Stamper};
use shard::Shard;

/// The commands of `lab-staff`.
#[derive(Subcommand)]
pub enum Staff {
    /// Write a student tree.
    Stamp {
        /// The first part that students must write. The parts before it are solved.
        #[arg(long, value_name = "PART", required_unless_present = "solved")]
        from: Option<String>,
        /// The solved parts, separated by commas. Students must write all other parts.
        #[arg(long, value_name = "PARTS", value_delimiter = ',', conflicts_with = "from")]
        solved: Option<Vec<String>>,
        /// Update a student tree that was generated earlier, instead of requiring a new folder.
        #[arg(long)]
        again: bool,
        /// How much code students are given in the parts that they must implement.
        #[arg(long, default_value = "guided")]
        level: Level,
        /// Obfuscate the code of the parts that students receive already solved, and award no points for
        /// those parts.
        #[arg(long)]
        sealed: bool,
        /// The folder to write the tree to.
        out: PathBuf,
    },
    /// Check that the part descriptions, planted bugs and alternative solutions match the source, and that
    /// generating a student tree changes only the functions that students write.
    Check,
    /// Run the checks of `make test`.
    Test,
    /// Run the checks of `make test-full`, except those that have passed and whose inputs have not changed since.
    TestFull(checks::FullOptions),
    /// Test the course's tests and student trees.
    Selftest {
        /// The self-test to run.
        #[command(subcommand)]
        what: Selftest,
    },
    /// Find out which checks catch each planted bug, and write this kill matrix to labs/bugs/matrix.md.
    Bugs {
        /// Test only the planted bugs whose ids contain this text, and do not write labs/bugs/matrix.md.
        #[arg(long)]
        only: Option<String>,
        /// Test only the planted bugs that have no current row in labs/bugs/matrix.md, and update their rows.
        #[arg(long, conflicts_with = "only")]
        missing: bool,
        /// Skip the slow measurement of how reliably simulations catch planted bugs. It takes 100 gradings
        /// with different base seeds, and covers the bugs that no unit test catches.
        #[arg(long)]
        quick: bool,
    },
    /// Run simulation tests on the reference solution until `--runs` runs have succeeded. Resumes after an
    /// interruption.
    Soak {
        /// The test suite: `raft` or `cluster`.
        #[arg(default_value = "raft")]
        suite: String,
        /// The number of simulation runs that must pass before the soak test ends.
        #[arg(long, default_value_t = 300_000, value_parser = clap::value_parser!(u64).range(1..))]
        runs: u64,
        /// Run only the simulations whose names contain this text.
        #[arg(long)]
        test: Option<String>,
    },
    /// Measure the time from a student's edit to the test results, for each function that students write in a
    /// part.
    BenchEdit {
        /// The part, such as `2b`.
        part: String,
    },
    /// Run mutation tests on the functions that students write. Resumes after an interruption. A run over
    /// whole parts rewrites their rows in labs/mutants/table.md.
    Mutants(mutants::Wanted),
    /// Build test executables with switchable changes to the reference solution, and list the changes. Each
    /// is a planted bug, an alternative solution, or a function body replaced by `todo!`. To switch one on at
    /// run time, set `TINYKV_PLANTED` to its listed value.
    Zoo,
}

/// The self-tests of the course.
#[derive(Subcommand)]
pub enum Selftest {
    /// Check that each planted bug fails the part that it belongs to.
    Bugs {
        /// Run only shard `i` of `n`, such as `2/14`.
        #[arg(long, default_value = "0/1")]
        shard: Shard,
    },
    /// Check the grader's defense against faked passes. The grader records what a student's code returns in
    /// unit tests and simulations. It must be able to replay these tests from the recording alone.
    Judges,
    /// Check that each part's tests fail when any one of the functions that students write is left
    /// unimplemented.
    Holes {
        /// Check only the functions of this part.
        part: Option<String>,
    },
    /// Check that each alternative correct solution (variant) gets the advice and points that it lists.
    Variants {
        /// Check only the alternative correct solutions (variants) whose ids contain this text.
        #[arg(long, default_value = "")]
        only: String,
        /// Grade only this part.
        #[arg(long)]
        part: Option<String>,
        /// The number of seeds for each simulation.
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        seeds: Option<u64>,
    },
    /// Check that the reference solution passes the shrunk plan of each planted bug that a simulation
    /// catches.
    Shrinking {
        /// Check only the planted bugs whose ids contain this text.
        #[arg(long, default_value = "")]
        only: String,
        /// Check only the planted bugs of this part.
        #[arg(long)]
        part: Option<String>,
        /// The number of seeds for each simulation.
        #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..))]
        seeds: u64,
    },
    /// Check that each bug hunt shows its harm, is solved by its fix, and is not solved by a wrong fix.
    Hunts {
        /// A solution in labs/cores, or `reference`. By default, the hunts are checked with all solutions.
        solution: Option<String>,
        /// Check only the hunts whose names contain this text.
        #[arg(long, default_value = "")]
        only: String,
    },
    /// Check the starter repositories of the open level, where students design the internals. They are tested
    /// as handed out, with the reference solution, and with the alternative solutions in labs/cores.
    Open {
        /// A part, a solution in labs/cores, or `reference`. Check only the starter repository that begins at
        /// that part, or only that solution.
        name: Option<String>,
        /// The number of seeds for each simulation.
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        seeds: Option<u64>,
    },
}

/// Runs a command in the tree at `root`, and returns the exit status.
pub fn run(root: &Path, command: Staff) -> Result<u8> {
    match command {
        Staff::Stamp { from, solved, again: overwrite, level, sealed, out } => {
            let stamper = level.stamper(root)?;
            let stamper = if sealed { stamper.sealed() } else { stamper };
            let open = match (from, solved) {
                (Some(from), _) => Open::From(from),
                (None, solved) => Open::AllBut(solved.unwrap_or_default()),
            };
            ensure!(
                out != root,
                "cannot write the student tree over the reference solution that it is generated from. \
                 Choose another folder"
            );
            let holes = stamper.for_students()?.hand_out(&open, &out, overwrite)?;
            println!("{}: {holes} functions are yours to write", out.display());
            Ok(0)
        }
        Staff::Test => checks::test(root),
        Staff::TestFull(options) => checks::test_full(root, &options),
        Staff::Check => check::check(root),
        Staff::Selftest { what: selftest_kind } => match selftest_kind {
            Selftest::Bugs { shard } => selftest::bugs(root, shard),
            Selftest::Judges => selftest::judges(root),
            Selftest::Holes { part } => selftest::holes(root, part.as_deref()),
            Selftest::Variants { only, part, seeds } => {
                selftest::variants(root, &only, part.as_deref(), seeds)
            }
            Selftest::Shrinking { only, part, seeds } => {
                shrinking::check(root, &only, part.as_deref(), seeds)
            }
            Selftest::Hunts { solution, only } => hunts::check_all(root, solution.as_deref(), &only),
            Selftest::Open { name, seeds } => levels::open(root, name.as_deref(), seeds),
        },
        Staff::Bugs { missing: true, quick, .. } => matrix::add_missing(root, !quick),
        Staff::Bugs { only, quick, .. } => matrix::run(root, only.as_deref(), !quick),
        Staff::Soak { suite, runs, test } => soak::soak(root, &suite, runs, test.as_deref()),
        Staff::BenchEdit { part } => wait::measure(root, &part),
        Staff::Mutants(options) => mutants::run(root, &options),
        Staff::Zoo => {
            let switchable = switchable::SwitchableBuild::open(root, &Stamper::new(root)?)?;
            for injection in &switchable.injections {
                println!(
                    "{:4}  {:8} {:7} {:42} {}",
                    injection.number,
                    format!("{:?}", injection.kind),
                    injection.part,
                    injection.id,
                    injection.title
                );
            }
            Ok(0)
        }
    }
}
