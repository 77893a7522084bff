//! Restricts what rustc can read for each crate, and reports if it exceeds a limit, as cargo's `RUSTC_WRAPPER`.
//!
//! Students' code is compiled only into libraries, and the instructor's added tests only into the program that runs the
//! tests. So rustc cannot read the folder of those tests while it compiles a library. It can never read cargo's
//! configuration.
//!
//! Version 1 of Landlock denies every rename across directories, and rustc renames its outputs out of temporary
//! directories. With that version, the wrapper runs rustc twice for each crate:
//!
//! 1. The first run is inside Landlock, with `--emit=dep-info`. It expands all macros and loads all modules,
//!    so it fails if the source includes a forbidden file.
//! 2. If the first run succeeds, the second compiles the crate with the original arguments. Only seccomp and
//!    the resource limits restrict it.
//!
//! The first run does not cover inline assembly (`.incbin`) and `#[link]`, which read files later. Both count
//! as unsafe code, which the course's manifest forbids.
//!
//! Cargo's fingerprints do not include `RUSTC_WRAPPER`, so turning this wrapper on or off causes no rebuild.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

use anyhow::{Context, Result, anyhow};
use rustix::process::Signal;

use super::{environment, files};

const ABI_VARIABLE: &str = "TINYKV_SANDBOX_ABI";
const TREE_VARIABLE: &str = "TINYKV_SANDBOX_TREE";
const TOOLCHAIN_VARIABLE: &str = "TINYKV_SANDBOX_TOOLCHAIN";
/// The signals that end rustc at its limits on CPU time, file size, address space and stack.
const LIMIT_SIGNALS: [Signal; 4] = [Signal::XCPU, Signal::XFSZ, Signal::ABORT, Signal::SEGV];

/// Makes cargo call rustc through this program in the command `build`, with version `abi` of Landlock, or 0 for
/// none. Rustc may read the source folder `tree` and the folder `toolchain`.
pub fn install(build: &mut Command, abi: u8, tree: &Path, toolchain: &Path) -> Result<()> {
    build.env("RUSTC_WRAPPER", std::env::current_exe()?).env(ABI_VARIABLE, abi.to_string());
    build.env(TREE_VARIABLE, std::path::absolute(tree)?).env(TOOLCHAIN_VARIABLE, toolchain);
    Ok(())
}

/// Acts as cargo's `RUSTC_WRAPPER` if the environment variables from [`install`] are set, and returns `None`
/// if they are not. As the wrapper, it runs rustc and does not return, except with an error.
pub fn run_if_asked(rustc: &OsStr, arguments: impl Iterator<Item = OsString>) -> Option<anyhow::Error> {
    let abi = std::env::var(ABI_VARIABLE).ok()?.parse().ok()?;
    let (tree, toolchain) = (std::env::var_os(TREE_VARIABLE)?, std::env::var_os(TOOLCHAIN_VARIABLE)?);
    let Err(error) = run(rustc, &arguments.collect::<Vec<_>>(), abi, tree.as_ref(), toolchain.as_ref());
    Some(error)
}

fn run(rustc: &OsStr, arguments: &[OsString], abi: u8, tree: &Path, toolchain: &Path) -> Result<!> {
    // Cargo's queries compile nothing, and it caps lints only for third-party crates, which hold no student
    // code.
    let is_exempt = |word: &OsString| word == "-vV" || word == "--print=cfg" || word == "--cap-lints";
    let mut command = Command::new(rustc);
    if arguments.iter().any(is_exempt) {
        return Err(command.args(arguments).exec()).context("cannot run rustc");
    }
    let is_program = arguments.windows(2).any(|pair| pair == ["--crate-type", "bin"]);
    let mut hidden = files::cargo_secrets(tree);
    hidden.extend((!is_program).then(|| tree.join(course::added_tests::FOLDER)));
    if abi > 0 {
        command.env_clear().envs(environment::for_rustc());
    }
    if abi > 1 {
        files::restrict_compiler(abi, &std::env::temp_dir(), tree, toolchain, &hidden)?;
    } else if abi == 1 {
        exit_on_failure(check_included_files(rustc, arguments, tree, toolchain, &hidden)?);
    }
    exit_on_failure(command.args(arguments).status().context("cannot run rustc")?);
    std::process::exit(0)
}

/// Ends this process unless rustc has succeeded. If rustc has exceeded a limit, reports that as a compile error, so that
/// only a build which the machine has stopped fails without one.
fn exit_on_failure(status: ExitStatus) {
    if LIMIT_SIGNALS.iter().any(|signal| status.signal() == Some(signal.as_raw())) {
        let message = "the compiler exceeded its time or memory limit: look for macros, constants or types that expand forever";
        let error = serde_json::json!({
            "level": "error", "message": message, "rendered": message, "code": null, "spans": [], "children": [],
        });
        anstream::eprintln!("\n{error}");
    }
    if !status.success() {
        std::process::exit(status.code().unwrap_or(1));
    }
}

/// Checks that a crate includes no forbidden file, and returns the status of the check. It runs rustc
/// only far enough to expand macros, with file access restricted by Landlock.
///
/// The real compilation follows as a second rustc run, which repeats any warnings. So this run's diagnostics
/// are shown only if it fails.
fn check_included_files(
    rustc: &OsStr,
    arguments: &[OsString],
    tree: &Path,
    toolchain: &Path,
    hidden: &[PathBuf],
) -> Result<ExitStatus> {
    let scratch = tempfile::tempdir()?;
    let diagnostics = scratch.path().join("diagnostics");
    let mut first_pass = Command::new(rustc);
    first_pass.args(without_outputs(arguments)).args(["--emit=dep-info", "--out-dir"]).arg(scratch.path());
    first_pass.env_clear().envs(environment::for_rustc()).stderr(File::create(&diagnostics)?);
    // Landlock restricts the calling thread and its children, so the second pass is not affected.
    let run_sandboxed = || {
        files::restrict_compiler(1, scratch.path(), tree, toolchain, hidden)?;
        first_pass.status().context("cannot run rustc")
    };
    let joined = std::thread::scope(|scope| scope.spawn(run_sandboxed).join());
    let status = joined.map_err(|_| anyhow!("the thread that runs rustc panicked"))??;
    if !status.success() {
        std::io::copy(&mut File::open(diagnostics)?, &mut std::io::stderr())?;
    }
    Ok(status)
}

/// Removes the arguments that say what rustc writes, and where.
fn without_outputs(arguments: &[OsString]) -> Vec<&OsString> {
    let starts = |argument: &OsString, start: &str| argument.as_encoded_bytes().starts_with(start.as_bytes());
    let (mut kept_arguments, mut rest) = (Vec::new(), arguments.iter().peekable());
    while let Some(argument) = rest.next() {
        let is_incremental = argument == "-C" && rest.peek().is_some_and(|next| starts(next, "incremental="));
        if is_incremental || argument == "--out-dir" {
            rest.next();
        } else if !starts(argument, "--emit=") {
            kept_arguments.push(argument);
        }
    }
    kept_arguments
}
