//! `lab-staff`, the command-line tool for the course's maintainers. In the instructor's repository, the
//! students' tool `lab` forwards every command that it does not know to this program.

use std::process::ExitCode;

use clap::Parser;
use staff::Staff;

/// Generates student trees and tests the course.
#[derive(Parser)]
#[command(name = "lab-staff", version, max_term_width = 108)]
struct Arguments {
    #[command(subcommand)]
    command: Staff,
}

fn main() -> ExitCode {
    let arguments = labs::version::parse::<Arguments>();
    labs::run_at_root(|root| staff::run(root, arguments.command))
}
