//! Pairs each part with the command that runs its tests.

use std::path::PathBuf;

use anyhow::Result;
use course::manifest::Part;

use super::Options;
use super::build::{Build, CompileErrors};
use super::worker::Program;

/// Parts of the course, each with the executable that runs its tests.
type Programs<'a> = Vec<(&'a Part, Program)>;

/// Returns the command that starts `program`: in the instructor's sandbox if there is one, and otherwise with
/// its output captured for the student.
pub(super) fn launcher(program: Program, options: &Options) -> Program {
    if options.starter.is_empty() { program.capturing_output() } else { program.by(&options.starter) }
}

/// Calls `build` once for each test suite that `parts` need. Returns each part with its test executable, or
/// the errors of the first suite that does not compile.
pub(super) fn build_suites<'a>(
    parts: &[&'a Part],
    build: impl Fn(&str) -> Result<Build>,
) -> Result<Result<Programs<'a>, CompileErrors>> {
    let mut programs: Programs<'a> = Vec::new();
    for &part in parts {
        let program = match programs.iter().find(|(earlier, _)| earlier.suite == part.suite) {
            Some((_, program)) => program.clone(),
            None => match build(&part.suite)? {
                Build::Done { worker, .. } => program(worker),
                Build::Broken(errors) => return Ok(Err(errors)),
            },
        };
        programs.push((part, program));
    }
    Ok(Ok(programs))
}

/// Returns the command that starts the test executable at `path`, with a minimal environment.
pub fn program(path: PathBuf) -> Program {
    Program { path, args: vec![], env: vec![("RUST_BACKTRACE".into(), "0".into())] }
}
