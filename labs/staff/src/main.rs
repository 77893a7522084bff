//! `lab-staff`, the command-line tool for the course's maintainers. In the instructor's repository, the
//! students' tool `lab` forwards every command that it does not know to this program.

mod pages;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};
use staff::scope::Scope;
use staff::switchable::SwitchableBuild;
use staff::{check, check_off, check_part, checks, matrix, soak, wait};
use stamper::Stamper;

/// Generates student trees and tests the course.
#[derive(Parser)]
#[command(name = "lab-staff", version, max_term_width = 108)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Write a student tree.
    Stamp(stamper::command::Stamp),
    /// Check that the part descriptions, planted bugs and alternative solutions match the source, and that
    /// generating a student tree changes only the functions that students write.
    Check,
    /// Run the checks of `make test`.
    Test,
    /// Run the checks of `make ci`.
    Ci,
    /// Run the checks of `make test-full`, except those that have passed in this unchanged tree.
    TestFull(checks::FullOptions),
    /// Run one check of `make test-full` that needs no other program, or a share of it.
    Step {
        /// The check's name, such as `variants`.
        name: String,
        #[command(flatten)]
        scope: Scope,
    },
    /// Check one part's solution, planted bugs and variants, after a change to its tests or functions.
    CheckPart {
        /// The part, such as 2ac.
        part: String,
    },
    /// Find out which checks catch each planted bug, and write this kill matrix to labs/bugs/matrix.md.
    Bugs {
        /// Test only the planted bugs whose ids contain this text, and do not write labs/bugs/matrix.md.
        #[arg(long)]
        only: Option<String>,
        /// Test only the planted bugs that have no current row in labs/bugs/matrix.md, and update their rows.
        #[arg(long, conflicts_with = "only")]
        missing: bool,
        /// Also update all rows of this part, because its tests have changed.
        #[arg(long, requires = "missing")]
        part: Option<String>,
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
    /// Build test executables with switchable changes to the reference solution, and list the changes. Each
    /// is a planted bug, an alternative solution, or a function body replaced by `todo!`. To switch one on at
    /// run time, set `TINYKV_PLANTED` to its listed value.
    Zoo,
    /// Rewrite the excerpts, tasks and other generated text in the book's pages.
    Pages {
        /// Change nothing, and fail if a page is stale.
        #[arg(long)]
        check: bool,
    },
    /// Write question pages and an answer sheet, for a conversation with a student about one part.
    CheckOff {
        /// The part, such as `2ab`. It must have simulations.
        #[arg(long)]
        part: String,
        /// Chooses the planted bugs and their runs. The default is random, and the answer sheet records it.
        #[arg(long)]
        seed: Option<u64>,
        /// A new or empty folder to write to.
        out: PathBuf,
    },
}

fn main() -> ExitCode {
    let arguments = course::version::parse::<Arguments>();
    labs::run_at_root(|root| run(root, arguments.command))
}

/// Runs a command in the tree at `root`, and returns the exit status.
fn run(root: &Path, command: Command) -> Result<u8> {
    match command {
        Command::Stamp(command) => command.run(root).map(|()| 0),
        Command::Check => check::check(root),
        Command::Test => checks::test(root),
        Command::Ci => checks::ci(root),
        Command::TestFull(options) => checks::test_full(root, &options),
        Command::Step { name, scope } => checks::list::run(root, &name, &scope).map(report),
        Command::CheckPart { part } => check_part::check(root, &part).map(report),
        Command::Pages { check } => pages::run(root, check),
        Command::CheckOff { part, seed, out } => check_off::run(root, &part, seed, &out),
        Command::Bugs { missing: true, part, quick, .. } => {
            matrix::add_missing(root, part.as_deref(), !quick)
        }
        Command::Bugs { only, quick, .. } => matrix::run(root, only.as_deref(), !quick),
        Command::Soak { suite, runs, test } => soak::soak(root, &suite, runs, test.as_deref()),
        Command::BenchEdit { part } => wait::measure(root, &part),
        Command::Zoo => {
            let switchable = SwitchableBuild::open(root, &Stamper::new(root)?.with_holes_of_both_levels()?)?;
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

/// Prints the number of `problems`, and returns the exit status.
fn report(problems: usize) -> u8 {
    println!("{problems} problems found");
    u8::from(problems > 0)
}
