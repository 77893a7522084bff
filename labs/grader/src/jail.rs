//! The jails in which student code runs, and is compiled: this program gives up what a worker, or the compiler, does not need, and becomes
//! it. A worker:
//!
//! | what | by | student code can |
//! |---|---|---|
//! | files | Landlock | read the libraries of the system, and read and write an empty folder of its own |
//! | other processes | Landlock, seccomp | neither start, signal nor look at one; threads are fine |
//! | the network | seccomp | open no socket |
//! | memory, time, output | the supervisor (`labs::grade::worker`) | use so much |
//!
//! The compiler reads the system, the toolchain, the packages of others and the tree, writes what it makes, and reaches no network; each of
//! its processes has limits of time, memory and the length of a file. None of what is compiled runs then, but constants are computed, and
//! macros write text.
//!
//! None of it needs rights that an ordinary user lacks. Whatever a kernel does not know is an error, and not left out.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, anyhow, ensure};
use landlock::{
    ABI, Access, AccessFs, AccessNet, BitFlags, CompatLevel, Compatible, RestrictionStatus, Ruleset,
    RulesetAttr, RulesetCreated, RulesetCreatedAttr, RulesetStatus, Scope, path_beneath_rules,
};
use rustix::process::{Resource, Rlimit};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
};

/// First argument of this program when it is to be a jail. Behind it: the folder for what a worker writes, the worker, its arguments.
pub const ARGUMENT: &str = "--jailed";

/// The same for the compiler. Behind it: the folder for what it writes, the tree that it builds, the program, its arguments.
pub const BUILD_ARGUMENT: &str = "--jailed-build";

/// What the kernel must know: files since 3, signals to others since 6.
const KERNEL: ABI = ABI::V6;
/// Where libraries are, and who finds them.
const LIBRARIES: [&str; 5] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64", "/etc/ld.so.cache"];
/// Where the system's programs are, and what they read.
const SYSTEM: [&str; 8] = ["/usr", "/bin", "/sbin", "/lib", "/lib64", "/etc", "/opt", "/nix"];
/// What each process of the compiler may use, in seconds and bytes: several times as much as it needs for the course's own code.
const COMPILER_MAX: [(Resource, u64); 4] =
    [(Resource::Cpu, 300), (Resource::As, 8 << 30), (Resource::Fsize, 256 << 20), (Resource::Core, 0)];
/// Devices that every program may use.
const DEVICES: [&str; 3] = ["/dev/null", "/dev/zero", "/dev/urandom"];

/// Calls that answer as if they were forbidden.
const FORBIDDEN: [i64; 24] = [
    libc::SYS_socket,
    libc::SYS_connect,
    libc::SYS_bind,
    libc::SYS_kill,
    libc::SYS_tkill,
    libc::SYS_ptrace,
    libc::SYS_process_vm_readv,
    libc::SYS_process_vm_writev,
    libc::SYS_pidfd_open,
    libc::SYS_pidfd_getfd,
    libc::SYS_pidfd_send_signal,
    libc::SYS_setsid,
    libc::SYS_setpgid,
    libc::SYS_prlimit64,
    libc::SYS_mount,
    libc::SYS_unshare,
    libc::SYS_setns,
    libc::SYS_bpf,
    libc::SYS_perf_event_open,
    libc::SYS_userfaultfd,
    libc::SYS_keyctl,
    libc::SYS_add_key,
    // Does what others do, past these rules.
    libc::SYS_io_uring_setup,
    libc::SYS_io_uring_enter,
];

/// The confinement that this machine applies to student code and to the compiler.
#[derive(Clone, Debug)]
pub struct Sandbox {
    has_landlock: bool,
}

impl Sandbox {
    /// Selects the strongest sandbox that this machine offers. Without `use_landlock`, Landlock is left out.
    ///
    /// # Errors
    /// Landlock is requested, but the kernel does not have it.
    pub fn detect(use_landlock: bool) -> Result<Sandbox> {
        if use_landlock {
            check()?;
        }
        Ok(Sandbox { has_landlock: use_landlock })
    }

    /// Returns the level as results record it, such as `landlock-6`.
    pub fn level(&self) -> String {
        if self.has_landlock { "landlock-6" } else { "limits" }.to_owned()
    }

    /// Returns the command prefix that starts a worker in the sandbox. The worker may write below `scratch`.
    ///
    /// # Errors
    /// The path of this program is unknown.
    pub fn worker_prefix(&self, scratch: &Path) -> Result<Vec<String>> {
        let program = std::env::current_exe()?.display().to_string();
        let prefix = vec![program, ARGUMENT.to_owned(), scratch.display().to_string()];
        Ok(if self.has_landlock { prefix } else { Vec::new() })
    }

    /// Returns the command prefix that starts a build of `tree` in the sandbox.
    ///
    /// # Errors
    /// The path of this program is unknown.
    pub fn build_prefix(&self, scratch: &Path, tree: &Path) -> Result<Vec<String>> {
        let program = std::env::current_exe()?.display().to_string();
        let folders = [scratch, tree].map(|folder| folder.display().to_string());
        let prefix = [[program, BUILD_ARGUMENT.to_owned()], folders].concat();
        Ok(if self.has_landlock { prefix } else { Vec::new() })
    }
}

/// If this process was started to confine another program, confines it and becomes that program; the error says
/// why that failed. Returns `None` for an ordinary command line.
pub fn enter_if_asked() -> Option<anyhow::Error> {
    let mut arguments = std::env::args_os().skip(1);
    match arguments.next() {
        Some(first) if first == ARGUMENT => Some(enter(arguments)),
        Some(first) if first == BUILD_ARGUMENT => Some(enter_build(arguments)),
        _ => None,
    }
}

/// Whether this kernel can do it.
///
/// # Errors
/// What it lacks.
pub fn check() -> Result<()> {
    ruleset()
        .map(drop)
        .context("this kernel has no Landlock, or an old one: Linux 6.12 or later has what is needed")
}

/// Goes to jail, and becomes the worker that `arguments` name. Returns only if that fails.
pub fn enter(mut arguments: impl Iterator<Item = OsString>) -> anyhow::Error {
    let (Some(scratch), Some(worker)) = (arguments.next(), arguments.next()) else {
        return anyhow!("a jail needs a folder and a program");
    };
    // Of each worker alone, so that none finds what another has left.
    let own = Path::new(&scratch).join(std::process::id().to_string());
    match confine(&own, Path::new(&worker)) {
        Ok(()) => {
            let mut command = Command::new(worker);
            command.args(arguments).env_clear().envs(harmless()).env("TMPDIR", own).exec().into()
        }
        Err(error) => error,
    }
}

/// Goes to the compiler's jail, and becomes the program that `arguments` name. Returns only if that fails.
pub fn enter_build(mut arguments: impl Iterator<Item = OsString>) -> anyhow::Error {
    let (Some(scratch), Some(tree), Some(program)) = (arguments.next(), arguments.next(), arguments.next())
    else {
        return anyhow!("a compiler's jail needs two folders and a program");
    };
    match confine_build(Path::new(&scratch), Path::new(&tree)) {
        // What it makes lies in the tree, wherever that of others does.
        Ok(()) => {
            let mut program = Command::new(program);
            program.args(arguments).env_clear().envs(harmless()).env("TMPDIR", scratch);
            // One submission after the other is built here, and most of each is as in the one before.
            program.env_remove("CARGO_TARGET_DIR").env("CARGO_INCREMENTAL", "1").exec().into()
        }
        Err(error) => error,
    }
}

/// What of this process's environment others may know: not its secrets, which a platform puts there as well.
fn harmless() -> impl Iterator<Item = (OsString, OsString)> {
    std::env::vars_os().filter(|(name, _)| {
        let name = name.to_string_lossy();
        let is_known = ["PATH", "HOME", "LANG", "LC_ALL", "LD_LIBRARY_PATH", "CC", "AR"].contains(&&*name);
        let is_ours = ["CARGO", "RUST", "TINYKV"].iter().any(|start| name.starts_with(start));
        is_known
            || is_ours
                && !["TOKEN", "SECRET", "PASSWORD", "CREDENTIAL"].iter().any(|word| name.contains(word))
    })
}

fn confine_build(scratch: &Path, tree: &Path) -> Result<()> {
    let made = tree.join("target");
    std::fs::create_dir_all(&made).with_context(|| format!("cannot make {}", made.display()))?;
    for (resource, most) in COMPILER_MAX {
        let limit = Rlimit { current: Some(most), maximum: Some(most) };
        rustix::process::setrlimit(resource, limit).context("cannot limit the compiler")?;
    }
    let home = |variable: &str, folder: &str| {
        let home = std::env::var_os("HOME").map(|home| Path::new(&home).join(folder));
        std::env::var_os(variable).map(PathBuf::from).or(home)
    };
    let mut read: Vec<PathBuf> = SYSTEM.iter().map(PathBuf::from).collect();
    read.extend(home("CARGO_HOME", ".cargo"));
    read.extend(home("RUSTUP_HOME", ".rustup"));
    read.push(toolchain(tree)?);
    // Cargo looks for its configuration in all folders above.
    read.extend(tree.ancestors().map(|above| above.join(".cargo")));
    read.push(tree.to_owned());
    let (reading, all) = (AccessFs::from_read(KERNEL), AccessFs::from_all(KERNEL));
    let status = ruleset_without(AccessNet::from_all(KERNEL))?
        .add_rules(path_beneath_rules(read.iter().filter(|path| path.exists()), reading))?
        .add_rules(path_beneath_rules(DEVICES, AccessFs::ReadFile | AccessFs::WriteFile))?
        .add_rules(path_beneath_rules([scratch, &made], all))?
        .restrict_self()?;
    ensure!(status.ruleset == RulesetStatus::FullyEnforced, "the kernel does not enforce all rules");
    Ok(())
}

/// Where the compiler of a tree is installed: not every one is rustup's, or the system's.
fn toolchain(tree: &Path) -> Result<PathBuf> {
    let asked = Command::new("rustc").args(["--print", "sysroot"]).current_dir(tree).output();
    Ok(OsStr::from_bytes(asked.context("cannot run rustc")?.stdout.trim_ascii_end()).into())
}

fn confine(scratch: &Path, worker: &Path) -> Result<()> {
    // An earlier process of the same number may have left something.
    let _ = std::fs::remove_dir_all(scratch);
    std::fs::create_dir_all(scratch).with_context(|| format!("cannot make {}", scratch.display()))?;
    let read = AccessFs::from_read(KERNEL);
    let write = AccessFs::from_all(KERNEL) & !AccessFs::Execute;
    let status: RestrictionStatus = ruleset()?
        .add_rules(path_beneath_rules(LIBRARIES.iter().filter(|path| Path::new(path).exists()), read))?
        .add_rules(path_beneath_rules(DEVICES, AccessFs::ReadFile | AccessFs::WriteFile))?
        .add_rules(path_beneath_rules([worker], AccessFs::ReadFile | AccessFs::Execute))?
        .add_rules(path_beneath_rules([scratch], write))?
        .restrict_self()?;
    ensure!(status.ruleset == RulesetStatus::FullyEnforced, "the kernel does not enforce all rules");
    for filter in filters()? {
        seccompiler::apply_filter(&filter)?;
    }
    Ok(())
}

fn ruleset() -> Result<RulesetCreated> {
    ruleset_without(BitFlags::EMPTY)
}

/// Rules that forbid all but what is added to them; of the network, only this.
fn ruleset_without(network: BitFlags<AccessNet>) -> Result<RulesetCreated> {
    let mut ruleset = Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::from_all(KERNEL))?
        .scope(Scope::from_all(KERNEL))?;
    if !network.is_empty() {
        ruleset = ruleset.handle_access(network)?;
    }
    Ok(ruleset.create()?)
}

/// Forbidden calls, and those that must seem not to exist, so that libraries take another way.
fn filters() -> Result<[BpfProgram; 2]> {
    let mut forbidden: BTreeMap<i64, Vec<SeccompRule>> = FORBIDDEN.map(|call| (call, Vec::new())).into();
    // A thread is fine, a process is not.
    let is_process = SeccompCondition::new(
        0,
        SeccompCmpArgLen::Qword,
        SeccompCmpOp::MaskedEq(libc::CLONE_THREAD as u64),
        0,
    )?;
    forbidden.insert(libc::SYS_clone, vec![SeccompRule::new(vec![is_process])?]);
    #[cfg(target_arch = "x86_64")]
    forbidden.extend([libc::SYS_fork, libc::SYS_vfork].map(|call| (call, Vec::new())));
    let missing = BTreeMap::from([(libc::SYS_clone3, Vec::new())]);
    let filter = |calls, error: i32| -> Result<BpfProgram> {
        let architecture = std::env::consts::ARCH.try_into()?;
        let (otherwise, then) = (SeccompAction::Allow, SeccompAction::Errno(error as u32));
        Ok(SeccompFilter::new(calls, otherwise, then, architecture)?.try_into()?)
    };
    Ok([filter(missing, libc::ENOSYS)?, filter(forbidden, libc::EPERM)?])
}
