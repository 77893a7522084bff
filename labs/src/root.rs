//! Startup code for the course's two command-line tools, `lab` (for students) and `lab-staff` (for
//! maintainers). It finds the repository's top folder, runs a command there, and determines the exit status.

use std::path::Path;
use std::process::ExitCode;

use anyhow::Result;

use crate::grade::cargo_dirs::CargoDirs;

/// Changes the working directory to the top folder of the enclosing TinyKV repository, and runs `command`
/// there. Returns the command's exit status. On an error, prints it and returns status 3.
pub fn run_at_root(command: impl FnOnce(&Path) -> Result<u8>) -> ExitCode {
    course::enter_root().and_then(|root| command(&root)).map(ExitCode::from).unwrap_or_else(|error| {
        anstream::eprintln!("lab: {error:#}");
        CargoDirs::of(Path::new(".")).check_setup();
        ExitCode::from(3)
    })
}
