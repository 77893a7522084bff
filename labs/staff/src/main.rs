//! The `lab-staff` program. In the reference tree, `lab` passes it every command that `lab` does not know.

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
