//! `lab-staff`, the command-line tool for the course's maintainers. In the instructor's repository, the
//! students' tool `lab` forwards every command that it does not know to this program.

mod pages;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use staff::Staff;
use staff::sample::{self, Sample};

/// Generates student trees and tests the course.
#[derive(Parser)]
#[command(name = "lab-staff", version, max_term_width = 108)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    #[command(flatten)]
    Staff(Staff),
    /// Run a short form of a self-test, as `make test` and `make test-full` do.
    #[command(subcommand)]
    Sample(Sample),
    /// Run only the part of `check` that compares the book and the doc comments with the tests and the code.
    CheckText,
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
    /// Run the checks of `make ci`.
    Ci,
    /// Fill in the solution in each chapter's order, and check that each task ends with newly passing tests.
    /// Also measure how many first reports of planted bugs lead to the faulty function.
    Feedback(staff::feedback::FeedbackOptions),
}

fn main() -> ExitCode {
    let arguments = labs::version::parse::<Arguments>();
    labs::run_at_root(|root| match arguments.command {
        Command::Staff(command) => staff::run(root, command),
        Command::Sample(kind) => sample::run(root, kind),
        Command::Pages { check } => pages::run(root, check),
        Command::CheckOff { part, seed, out } => staff::check_off::run(root, &part, seed, &out),
        Command::Ci => staff::checks::ci(root),
        Command::CheckText => staff::text::check(root),
        Command::Feedback(options) => staff::feedback::run(root, &options),
    })
}
