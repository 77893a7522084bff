//! The sandbox in which student code is compiled and run.
//!
//! The grader starts a second copy of itself with [`ARGUMENT`] or [`BUILD_ARGUMENT`]. That process drops the
//! rights that it does not need, and then replaces itself with a test process (a worker) or with the
//! compiler. None of this needs root.
//!
//! | restricted | by | module |
//! |---|---|---|
//! | reading and writing files | Landlock | `files` |
//! | the hidden tests and cargo's configuration, while a student's crate is compiled | Landlock | `rustc_wrapper` |
//! | other processes, the network, file metadata | seccomp | `syscalls` |
//! | the environment | `exec` | `environment` |
//! | the compiler's time and memory | resource limits | `launch` |
//! | a worker's time, memory and output | the supervisor | `labs::grade::worker` |
//!
//! Not every kernel supports all of these mechanisms, so the sandbox has several levels of strength. A
//! process applies exactly the level that its command line names, or fails. `docs/src/sandbox.md` lists what
//! each level enforces.

mod environment;
#[cfg(target_os = "linux")]
mod files;
mod launch;
mod level;
mod rustc_wrapper;
#[cfg(target_os = "linux")]
mod syscalls;
#[cfg(not(target_os = "linux"))]
mod unsupported;

use std::ffi::OsString;
use std::iter::Peekable;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use level::{Level, Role};
#[cfg(not(target_os = "linux"))]
use unsupported::{files, syscalls};

/// The first command-line argument that makes the grader enter the sandbox and execute a test program
/// (worker). It is followed by an optional `--level=LEVEL`, the scratch directory, the worker and the
/// worker's arguments.
pub const ARGUMENT: &str = "--jailed";

/// The first command-line argument that makes the grader enter the sandbox and execute a build. It is
/// followed by an optional `--level=LEVEL`, the scratch directory, the tree to build, the program and the
/// program's arguments.
pub const BUILD_ARGUMENT: &str = "--jailed-build";

/// The Landlock ABI versions that the sandbox uses. A kernel's version is rounded down to one of them.
pub const LANDLOCK_LEVELS: [u8; 4] = [1, 2, 4, 6];

/// The environment variable that caps the Landlock ABI version. With 0, the kernel appears to have no
/// Landlock.
pub const ABI_VARIABLE: &str = "TINYKV_LANDLOCK_ABI";

const LEVEL_OPTION: &str = "--level=";

/// The confinement that this machine applies to student code and to the compiler.
#[derive(Clone, Debug)]
pub struct Sandbox {
    level: Level,
}

impl Sandbox {
    /// Selects the strongest sandbox that this machine offers. It uses Landlock, Linux's file access control,
    /// only if `use_landlock` is set. The environment variable [`ABI_VARIABLE`] can cap the Landlock version.
    ///
    /// # Errors
    /// Landlock is requested but not available, or the cap is not a number.
    pub fn detect(use_landlock: bool) -> Result<Sandbox> {
        let (cap, has_seccomp) = (max_landlock_abi()?, syscalls::is_available());
        if !use_landlock {
            return Ok(Sandbox { level: if has_seccomp { Level::Seccomp } else { Level::Limits } });
        }
        let remedy = "Grade on Linux 5.13 or later with Landlock enabled, or pass --no-jail, which lets student \
                      code read and write your files (see docs/src/sandbox.md)";
        ensure!(cap > 0, "{ABI_VARIABLE}=0 turns Landlock off. {remedy}");
        let abi = LANDLOCK_LEVELS.into_iter().rfind(|&abi| u32::from(abi) <= cap && files::is_available(abi));
        let abi = abi.with_context(|| format!("this system does not offer Landlock. {remedy}"))?;
        ensure!(
            has_seccomp,
            "this system does not accept seccomp filters, which the sandbox needs. {remedy}"
        );
        Ok(Sandbox { level: Level::Landlock(abi) })
    }

    /// Returns the name of the sandbox's strength, which is recorded in results: `landlock-N`, `seccomp` or
    /// `limits`.
    pub fn level(&self) -> String {
        self.level.to_string()
    }

    /// Returns whether Landlock restricts access to files.
    pub fn has_landlock(&self) -> bool {
        matches!(self.level, Level::Landlock(_))
    }

    /// Checks that Landlock keeps student code from `paths`, which need not exist yet. `what` names them in the error.
    /// The `course` selects the toolchain.
    ///
    /// # Errors
    /// One of them is in a directory that the compiler may read.
    pub fn check_private<'a>(
        &self,
        course: &Path,
        what: &str,
        paths: impl IntoIterator<Item = &'a Path>,
    ) -> Result<()> {
        if !self.has_landlock() {
            return Ok(());
        }
        let shared = files::shared_paths(&launch::toolchain_directory(course)?);
        let shared = Vec::from_iter(shared.iter().filter_map(|path| path.canonicalize().ok()));
        for path in paths {
            let existing =
                std::path::absolute(path)?.ancestors().find_map(|folder| folder.canonicalize().ok());
            if let Some(folder) =
                shared.iter().find(|folder| existing.as_ref().is_some_and(|path| path.starts_with(folder)))
            {
                bail!(
                    "student code could read {what}, because the compiler has access to {}: move {} out of it, for \
                     example into your home folder",
                    folder.display(),
                    path.display()
                );
            }
        }
        Ok(())
    }

    /// Returns the command prefix that starts a test process (worker) in the sandbox. The process may write
    /// below `scratch`.
    ///
    /// # Errors
    /// The path of this program is unknown.
    pub fn worker_prefix(&self, scratch: &Path) -> Result<Vec<String>> {
        self.command_prefix(ARGUMENT, &[scratch])
    }

    /// Returns the command prefix that starts a build of `tree` in the sandbox.
    ///
    /// # Errors
    /// The path of this program is unknown.
    pub(crate) fn build_prefix(&self, scratch: &Path, tree: &Path) -> Result<Vec<String>> {
        self.command_prefix(BUILD_ARGUMENT, &[scratch, tree])
    }

    fn command_prefix(&self, argument: &str, directories: &[&Path]) -> Result<Vec<String>> {
        let program = std::env::current_exe()?.display().to_string();
        let mut prefix = vec![program, argument.to_owned(), format!("{LEVEL_OPTION}{}", self.level)];
        prefix.extend(directories.iter().map(|directory| directory.display().to_string()));
        Ok(prefix)
    }
}

fn max_landlock_abi() -> Result<u32> {
    let Some(value) = std::env::var_os(ABI_VARIABLE).filter(|value| !value.is_empty()) else {
        return Ok(u32::MAX);
    };
    let cap = value.to_str().and_then(|value| value.parse().ok());
    cap.with_context(|| {
        format!("{ABI_VARIABLE} is {value:?}: set it to a whole number such as 4, or unset it")
    })
}

/// Enters the sandbox and executes another program, if this process's command line asks for that. On success
/// it does not return, and on failure it returns the error. Returns `None` for an ordinary command line.
pub fn enter_if_asked() -> Option<anyhow::Error> {
    let mut arguments = std::env::args_os().skip(1);
    match arguments.next()? {
        first if first == ARGUMENT => Some(enter(arguments)),
        first if first == BUILD_ARGUMENT => Some(enter_build(arguments)),
        first => rustc_wrapper::run_if_asked(&first, arguments),
    }
}

/// Checks that this machine offers a sandbox with Landlock.
///
/// # Errors
/// Fails if [`Sandbox::detect`] fails with Landlock requested.
pub fn check() -> Result<()> {
    Sandbox::detect(true).map(drop)
}

/// Enters the sandbox and executes a test program; see [`ARGUMENT`]. Returns only if that fails.
pub(crate) fn enter(arguments: impl Iterator<Item = OsString>) -> anyhow::Error {
    let mut arguments = arguments.peekable();
    let Err(error) = take_level(&mut arguments).and_then(|level| launch::exec_worker(level, arguments));
    error
}

/// Enters the compiler's sandbox and executes a program; see [`BUILD_ARGUMENT`]. Returns only if that fails.
pub(crate) fn enter_build(arguments: impl Iterator<Item = OsString>) -> anyhow::Error {
    let mut arguments = arguments.peekable();
    let Err(error) = take_level(&mut arguments).and_then(|level| launch::exec_compiler(level, arguments));
    error
}

/// Returns the sandbox level that a leading `--level=LEVEL` in `arguments` names, and consumes that argument.
/// Without it, returns the strongest available level, and fails if Landlock is not available.
fn take_level(arguments: &mut Peekable<impl Iterator<Item = OsString>>) -> Result<Level> {
    let Some(option) = arguments.next_if(|word| word.to_string_lossy().starts_with(LEVEL_OPTION)) else {
        return Ok(Sandbox::detect(true)?.level);
    };
    let mut levels = [Level::Limits, Level::Seccomp].into_iter().chain(LANDLOCK_LEVELS.map(Level::Landlock));
    let level = levels.find(|level| option == *format!("{LEVEL_OPTION}{level}"));
    level.with_context(|| {
        format!(
            "{} does not name a sandbox level: use limits, seccomp, or landlock-N with N = 1, 2, 4 or 6",
            option.display()
        )
    })
}
