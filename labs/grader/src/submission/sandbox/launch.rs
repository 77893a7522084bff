//! Confines this process at a given sandbox strength, and then executes a test program or the compiler in it.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use labs::grade::COMPILING_MAX;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::environment::is_allowed_variable;
use super::{Level, Role, files, rustc_wrapper, syscalls};

/// Limits for each process of a build, in seconds and bytes: several times what the course's own code needs.
const COMPILER_LIMITS: &[(Resource, u64)] = &[
    // An endless compiler must reach this limit first, because only this one counts against the submission.
    // It is tried twice, and both tries must fit into one run of the staff's job.
    (Resource::Cpu, COMPILING_MAX.as_secs() / 2),
    (Resource::Fsize, 256 << 20),
    (Resource::Core, 0),
    // macOS does not enforce this limit.
    #[cfg(target_os = "linux")]
    (Resource::As, 8 << 30),
];

/// Executes a test program (worker) in the sandbox. The arguments are the scratch directory, the program and
/// the program's arguments.
pub fn exec_worker(level: Level, mut arguments: impl Iterator<Item = OsString>) -> Result<!> {
    let (Some(scratch), Some(worker)) = (arguments.next(), arguments.next()) else {
        bail!("the sandbox needs a scratch directory and a program");
    };
    // A worker must not outlive a killed grader, and use the next one's CPU time, memory or disk space.
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
    // Each worker gets an empty directory, even if an earlier process had the same id.
    let process_dir = Path::new(&scratch).join(std::process::id().to_string());
    let _ = std::fs::remove_dir_all(&process_dir);
    create_directory(&process_dir)?;
    if let Level::Landlock(abi) = level {
        files::restrict_worker(abi, &process_dir, Path::new(&worker))?;
    }
    execute(level, Role::Worker, command(&worker, &process_dir).args(arguments))
}

/// Enters the sandbox, and replaces this process with the command that compiles a submission. `arguments`
/// holds, in order: a scratch directory, the source directory to build, the program to run (such as cargo),
/// and that program's arguments.
pub fn exec_compiler(level: Level, mut arguments: impl Iterator<Item = OsString>) -> Result<!> {
    let (Some(scratch), Some(tree), Some(program)) = (arguments.next(), arguments.next(), arguments.next())
    else {
        bail!(
            "the compiler's sandbox needs at least three arguments: a scratch directory, the source \
             directory to build, and the program to run"
        );
    };
    let (scratch, tree) = (Path::new(&scratch), Path::new(&tree));
    create_directory(&tree.join("target"))?;
    for &(resource, limit) in COMPILER_LIMITS {
        let capped =
            |limit: u64| Some(getrlimit(resource).maximum.map_or(limit, |inherited| inherited.min(limit)));
        // The soft limit on CPU time sends SIGXCPU, which tells it from a kill by the machine.
        let maximum = capped(limit + u64::from(resource == Resource::Cpu));
        setrlimit(resource, Rlimit { current: capped(limit), maximum })
            .context("cannot set the compiler's resource limits")?;
    }
    let mut build = command(&program, scratch);
    // Only the tree's own target directory is writable. These variables overrule the user's cargo configuration.
    let target = std::path::absolute(tree.join("target"))?;
    build.envs(["CARGO_TARGET_DIR", "CARGO_BUILD_BUILD_DIR"].map(|name| (name, &target)));
    // A submission shares most of its code with the baseline, so incremental compilation pays. A wrapper such as sccache
    // would compile outside the sandbox.
    build.env("CARGO_INCREMENTAL", "1").env("RUSTC_WORKSPACE_WRAPPER", "");
    let (abi, toolchain) = match level {
        Level::Landlock(abi) => (abi, toolchain_directory(tree)?),
        Level::Limits | Level::Seccomp => (0, PathBuf::new()),
    };
    rustc_wrapper::install(&mut build, abi, tree, &toolchain)?;
    if abi > 1 {
        // The wrapper narrows this for the course's crates.
        files::restrict_compiler(abi, scratch, tree, &toolchain, &[])?;
    }
    execute(level, Role::Compiler, build.args(arguments))
}

fn execute(level: Level, role: Role, command: &mut Command) -> Result<!> {
    if level != Level::Limits {
        syscalls::restrict(role).context("cannot install the seccomp filter")?;
    }
    Err(command.exec()).with_context(|| format!("cannot start {}", command.get_program().display()))
}

fn command(program: &OsStr, scratch: &Path) -> Command {
    let mut command = Command::new(program);
    let variables = std::env::vars_os().filter(|(name, _)| is_allowed_variable(&name.to_string_lossy()));
    command.env_clear().envs(variables).env("TMPDIR", scratch);
    command
}

fn create_directory(path: &Path) -> Result<()> {
    std::fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))
}

/// Returns the directory of the toolchain that builds `tree`, which need not belong to rustup or the system.
pub fn toolchain_directory(tree: &Path) -> Result<PathBuf> {
    let output = Command::new("rustc").args(["--print", "sysroot"]).current_dir(tree).output();
    let output = output.context("cannot run rustc")?;
    ensure!(output.status.success(), "rustc failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(OsStr::from_bytes(output.stdout.trim_ascii_end()).into())
}
