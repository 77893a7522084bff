//! Restricts which files rustc can read for each crate, as cargo's `RUSTC_WRAPPER`.
//!
//! Students' code is compiled only into libraries, and the instructor's added tests only into the program that runs the
//! tests. So rustc cannot read the folder of those tests while it compiles a library.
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
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, anyhow};

use super::files;

const ABI_VARIABLE: &str = "TINYKV_SANDBOX_ABI";
const TREE_VARIABLE: &str = "TINYKV_SANDBOX_TREE";
const TOOLCHAIN_VARIABLE: &str = "TINYKV_SANDBOX_TOOLCHAIN";

/// Makes cargo call rustc through this program in the command `build`, with version `abi` of Landlock. Rustc may read the
/// source folder `tree` and the folder `toolchain`.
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
    if !arguments.iter().any(is_exempt) {
        let is_program = arguments.windows(2).any(|pair| pair == ["--crate-type", "bin"]);
        let sources = if is_program { vec![tree.to_owned()] } else { without_added_tests(tree)? };
        if abi > 1 {
            files::restrict_compiler(abi, &std::env::temp_dir(), tree, toolchain, sources)?;
        } else if !check_included_files(rustc, arguments, tree, toolchain, sources)? {
            std::process::exit(1);
        }
    }
    Err(Command::new(rustc).args(arguments).exec()).context("cannot run rustc")
}

/// Returns paths that cover all of `tree` but the folder of the added tests, because Landlock has no rule that denies.
fn without_added_tests(tree: &Path) -> Result<Vec<PathBuf>> {
    let (mut folder, mut paths) = (tree.to_owned(), Vec::new());
    for name in Path::new(course::added_tests::FOLDER) {
        let entries = std::fs::read_dir(&folder)?.collect::<Result<Vec<_>, _>>()?;
        paths.extend(entries.iter().filter(|entry| entry.file_name() != name).map(std::fs::DirEntry::path));
        folder.push(name);
        if !folder.exists() {
            break;
        }
    }
    Ok(paths)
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
    sources: Vec<PathBuf>,
) -> Result<bool> {
    let scratch = tempfile::tempdir()?;
    let diagnostics = scratch.path().join("diagnostics");
    let mut first_pass = Command::new(rustc);
    first_pass.args(without_outputs(arguments)).args(["--emit=dep-info", "--out-dir"]).arg(scratch.path());
    first_pass.stderr(File::create(&diagnostics)?);
    // Landlock restricts the calling thread and its children, so the second pass is not affected.
    let run_sandboxed = || -> Result<bool> {
        files::restrict_compiler(1, scratch.path(), tree, toolchain, sources)?;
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
