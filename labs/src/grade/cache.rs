//! Recovers from interrupted builds, with the script `labs/repair-cache`.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

/// The script is embedded because trees of earlier releases lack it.
const SCRIPT: &str = include_str!("../../repair-cache");

/// Discards the incremental caches that an interrupted build has damaged in the tree at `root`.
pub(super) fn repair(root: &Path) {
    // The build itself reports a missing shell.
    let _ = script(root).status();
}

/// Discards the incremental caches that may have caused the compiler's `errors`. Returns whether there was one.
pub(super) fn repair_after(root: &Path, errors: &str) -> bool {
    let Ok(mut child) = script(root).arg("--failed").stdin(Stdio::piped()).spawn() else { return false };
    let is_sent = child.stdin.take().is_some_and(|mut input| input.write_all(errors.as_bytes()).is_ok());
    child.wait().is_ok_and(|status| status.success()) && is_sent
}

fn script(root: &Path) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", SCRIPT, "repair-cache"]).current_dir(root).stdin(Stdio::null());
    shell
}
