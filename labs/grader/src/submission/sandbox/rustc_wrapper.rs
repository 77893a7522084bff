//! Restricts which files the compiler can read, on kernels that have only the first version (ABI 1) of
//! Landlock, Linux's file access sandbox.
//!
//! A complete build cannot run under that version. It denies every rename across directories, and rustc
//! renames its outputs out of temporary directories. So the grader acts as cargo's `RUSTC_WRAPPER`, and runs
//! rustc twice for each crate:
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

use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, anyhow};

use super::files;

const TREE_VARIABLE: &str = "TINYKV_SANDBOX_TREE";
const TOOLCHAIN_VARIABLE: &str = "TINYKV_SANDBOX_TOOLCHAIN";

/// Sets this program as `RUSTC_WRAPPER` in the environment of the command `build`, so that cargo calls rustc
/// through it. Also passes on the source folder `tree` and the folder `toolchain`, which rustc may read.
pub fn install(build: &mut Command, tree: &Path, toolchain: &Path) -> Result<()> {
    build.env("RUSTC_WRAPPER", std::env::current_exe()?);
    build.env(TREE_VARIABLE, std::path::absolute(tree)?).env(TOOLCHAIN_VARIABLE, toolchain);
    Ok(())
}

/// Acts as cargo's `RUSTC_WRAPPER` if the environment variables from [`install`] are set, and returns `None`
/// if they are not. As the wrapper, it runs rustc and does not return, except with an error.
pub fn run_if_asked(rustc: &OsStr, arguments: impl Iterator<Item = OsString>) -> Option<anyhow::Error> {
    let (tree, toolchain) = (std::env::var_os(TREE_VARIABLE)?, std::env::var_os(TOOLCHAIN_VARIABLE)?);
    let Err(error) = run(rustc, &arguments.collect::<Vec<_>>(), tree.as_ref(), toolchain.as_ref());
    Some(error)
}

fn run(rustc: &OsStr, arguments: &[OsString], tree: &Path, toolchain: &Path) -> Result<Infallible> {
    // Cargo's queries compile nothing, and it caps lints only for third-party crates, which hold no student
    // code.
    let is_exempt = |word: &OsString| word == "-vV" || word == "--print=cfg" || word == "--cap-lints";
    if !arguments.iter().any(is_exempt) && !check_included_files(rustc, arguments, tree, toolchain)? {
        std::process::exit(1);
    }
    Err(Command::new(rustc).args(arguments).exec()).context("cannot run rustc")
}

/// Checks that a crate includes no forbidden file, and returns whether the check succeeded. It runs rustc
/// only far enough to expand macros, with file access restricted by Landlock.
///
/// The real compilation follows as a second rustc run, which repeats any warnings. So this run's diagnostics
/// are shown only if it fails.
fn check_included_files(
    rustc: &OsStr,
    arguments: &[OsString],
    tree: &Path,
    toolchain: &Path,
) -> Result<bool> {
    let scratch = tempfile::tempdir()?;
    let diagnostics = scratch.path().join("diagnostics");
    let mut first_pass = Command::new(rustc);
    first_pass.args(without_outputs(arguments)).args(["--emit=dep-info", "--out-dir"]).arg(scratch.path());
    first_pass.stderr(File::create(&diagnostics)?);
    // Landlock restricts the calling thread and its children, so the second pass is not affected.
    let run_sandboxed = || -> Result<bool> {
        files::restrict_compiler(1, scratch.path(), tree, toolchain)?;
        Ok(first_pass.status().context("cannot run rustc")?.success())
    };
    let joined = std::thread::scope(|scope| scope.spawn(run_sandboxed).join());
    let has_expanded = joined.map_err(|_| anyhow!("the thread that runs rustc panicked"))??;
    if !has_expanded {
        std::io::copy(&mut File::open(diagnostics)?, &mut std::io::stderr())?;
    }
    Ok(has_expanded)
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
