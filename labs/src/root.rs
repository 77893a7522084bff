//! Startup code for the course's two command-line tools, `lab` (for students) and `lab-staff` (for
//! maintainers). It finds the repository's top folder, runs a command there, and determines the exit status.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result};

use crate::grade::cargo_dirs::CargoDirs;

/// Changes the working directory to the top folder of the enclosing TinyKV repository, and runs `command`
/// there. Returns the command's exit status. On an error, prints it and returns status 3.
pub fn run_at_root(command: impl FnOnce(&Path) -> Result<u8>) -> ExitCode {
    enter_root().and_then(|root| command(&root)).map(ExitCode::from).unwrap_or_else(|error| {
        anstream::eprintln!("lab: {error:#}");
        CargoDirs::of(Path::new(".")).check_setup();
        ExitCode::from(3)
    })
}

fn enter_root() -> Result<PathBuf> {
    let current_dir = std::env::current_dir()?;
    let root = current_dir.ancestors().find(|folder| folder.join("labs/parts").is_dir());
    let root = root.context("run this command inside a TinyKV tree: no parent folder has labs/parts")?;
    std::env::set_current_dir(root)?;
    Ok(root.into())
}
