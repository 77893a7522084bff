//! Recovers from interrupted builds, with the script `labs/repair-cache`.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

const SCRIPT: &str = include_str!("../../repair-cache");

/// Discards the incremental caches that an interrupted build has damaged in cargo's `build` folder.
pub(super) fn repair(build: &Path) {
    // The build itself reports a missing shell.
    let _ = script(build).status();
}

/// Discards the incremental caches that may have caused the compiler's `errors`. Returns whether there was one.
pub(super) fn repair_after(build: &Path, errors: &str) -> bool {
    let Ok(mut child) = script(build).arg("--failed").stdin(Stdio::piped()).spawn() else { return false };
    let is_sent = child.stdin.take().is_some_and(|mut input| input.write_all(errors.as_bytes()).is_ok());
    child.wait().is_ok_and(|status| status.success()) && is_sent
}

fn script(build: &Path) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", SCRIPT, "repair-cache"]).arg(build).stdin(Stdio::null());
    shell
}
