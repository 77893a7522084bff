//! Runs the graded tests under `cargo test`. In a student tree, the file `tests/graded.rs` of this package has
//! a `#[test]` function for each of them, which calls [`run`].
//!
//! The suites are not linked into that program. It starts `lab grade` instead, and so shares the builds, the
//! limits and the reports of `make`.

use std::path::Path;
use std::process::Command;

/// Runs the test `name` of the course part `part`, as `make project<part> TEST=<name>` does.
///
/// # Panics
/// The test does not pass. Its report is printed first.
#[track_caller]
pub fn run(part: &str, name: &str) {
    let mut lab = Command::new("sh");
    lab.args(["labs/run", "--profile=quick", "labs", "lab", "grade", part, "--test", name]);
    lab.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
    // The variables that cargo has set for this package must not reach the builds of other packages.
    for (variable, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|start| variable.to_string_lossy().starts_with(start))
        {
            lab.env_remove(variable);
        }
    }
    let output = lab.output().expect("sh can be started");
    print!("{}", String::from_utf8_lossy(&output.stdout));
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{part}::{name} did not pass: see its report");
}
