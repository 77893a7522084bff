//! The Landlock rules: the files that a test process and the compiler may open.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use landlock::{
    ABI, Access, AccessFs, AccessNet, BitFlags, CompatLevel, Compatible, Ruleset, RulesetAttr,
    RulesetCreated, RulesetCreatedAttr, RulesetStatus, Scope, path_beneath_rules,
};

/// Shared libraries and the dynamic loader's index of them.
const LIBRARIES: [&str; 5] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64", "/etc/ld.so.cache"];
/// The system paths that hold the shell, the linker and the files that they read.
const TOOLS: [&str; 7] = ["/usr", "/bin", "/sbin", "/opt", "/nix", "/etc/ld.so.conf", "/etc/ld.so.conf.d"];
/// The entries of `CARGO_HOME` that a build reads, besides the configuration. Registry credentials are left
/// out.
const CARGO_FILES: [&str; 6] =
    ["bin", "registry", "git", ".global-cache", ".package-cache", ".package-cache-mutate"];
const CARGO_CONFIGS: [&str; 2] = ["config.toml", "config"];
/// The other entries of `CARGO_HOME` that may hold a token, or an address with a password.
const CARGO_SECRETS: [&str; 4] = ["credentials.toml", "credentials", "git/db", "registry/index"];
/// The programs that a build starts by name. Rustup's proxies stay where they are when `CARGO_HOME` is moved.
const PROGRAMS: [&str; 3] = ["cargo", "rustc", "rustup"];
const DEVICES: [&str; 3] = ["/dev/null", "/dev/zero", "/dev/urandom"];

/// Returns whether the kernel enforces everything in Landlock ABI `abi`.
pub fn is_available(abi: u8) -> bool {
    ruleset(landlock_abi(abi)).is_ok()
}

/// Restricts this thread to reading libraries, executing `worker` and writing below `scratch`.
pub fn restrict_worker(abi: u8, scratch: &Path, worker: &Path) -> Result<()> {
    let abi = landlock_abi(abi);
    let rules = ruleset(abi)?
        .add_rules(path_beneath_rules(LIBRARIES, AccessFs::from_read(abi)))?
        .add_rules(path_beneath_rules([worker], AccessFs::ReadFile | AccessFs::Execute))?
        .add_rules(path_beneath_rules([scratch], AccessFs::from_all(abi) & !AccessFs::Execute))?;
    enforce(rules)
}

/// Restricts the file access of this thread to what a build needs, with version `abi` of Landlock. The thread
/// may read the [`shared_paths`], `tree` and this program, but not the paths `hidden`. It may write below `scratch` and
/// `tree/target`.
pub fn restrict_compiler(
    abi: u8,
    scratch: &Path,
    tree: &Path,
    toolchain: &Path,
    hidden: &[PathBuf],
) -> Result<()> {
    let abi = landlock_abi(abi);
    let resolved =
        |paths: &[PathBuf]| Vec::from_iter(paths.iter().filter_map(|path| path.canonicalize().ok()));
    let own = vec![tree.to_owned(), std::env::current_exe()?];
    let readable = [shared_paths(toolchain), own, tree_configs(tree)].concat();
    let readable = without(resolved(&readable), &resolved(hidden))?;
    let rules = ruleset(abi)?
        .add_rules(path_beneath_rules(readable, AccessFs::from_read(abi)))?
        .add_rules(path_beneath_rules([scratch, &tree.join("target")], AccessFs::from_all(abi)))?;
    enforce(rules)
}

/// Returns paths that cover `paths` except for `hidden`, because Landlock has no rule that denies. All are canonical.
fn without(mut paths: Vec<PathBuf>, hidden: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let mut kept = Vec::new();
    while let Some(path) = paths.pop() {
        if !hidden.iter().any(|hidden| hidden.starts_with(&path) || path.starts_with(hidden)) {
            kept.push(path);
        } else if !hidden.iter().any(|hidden| path.starts_with(hidden)) {
            let entries = std::fs::read_dir(&path)?.collect::<Result<Vec<_>, _>>()?;
            // A rule for a link would apply to its target.
            paths.extend(entries.iter().map(std::fs::DirEntry::path).filter(|path| !path.is_symlink()));
        }
    }
    Ok(kept)
}

/// Returns the files that cargo reads to build `tree`, and that may hold a token or a password. Rustc needs none of them.
pub fn cargo_secrets(tree: &Path) -> Vec<PathBuf> {
    let in_home = |home: PathBuf| CARGO_CONFIGS.iter().chain(&CARGO_SECRETS).map(move |name| home.join(name));
    home_directory("CARGO_HOME", ".cargo").into_iter().flat_map(in_home).chain(tree_configs(tree)).collect()
}

/// Returns the files in `tree` and its ancestors in which cargo looks for its configuration.
fn tree_configs(tree: &Path) -> Vec<PathBuf> {
    tree.ancestors().flat_map(|folder| CARGO_CONFIGS.map(|name| folder.join(".cargo").join(name))).collect()
}

/// Returns the paths outside the source tree that the compiler may read: the build tools and third-party crates.
pub fn shared_paths(toolchain: &Path) -> Vec<PathBuf> {
    let mut readable: Vec<PathBuf> = LIBRARIES.iter().chain(&TOOLS).map(PathBuf::from).collect();
    readable.push(toolchain.to_owned());
    readable.extend(home_directory("RUSTUP_HOME", ".rustup"));
    for folder in std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()) {
        readable.extend(PROGRAMS.map(|name| folder.join(name)).into_iter().filter(|path| path.is_file()));
    }
    if let Some(cargo) = home_directory("CARGO_HOME", ".cargo") {
        readable.extend(CARGO_FILES.iter().chain(&CARGO_CONFIGS).map(|name| cargo.join(name)));
    }
    readable
}

fn home_directory(variable: &str, default: &str) -> Option<PathBuf> {
    let default = std::env::var_os("HOME").map(|home| Path::new(&home).join(default));
    std::env::var_os(variable).map(PathBuf::from).or(default)
}

fn landlock_abi(abi: u8) -> ABI {
    ABI::from(i32::from(abi))
}

/// Returns a Landlock ruleset that denies every kind of access that the Landlock version `abi` can restrict.
/// The caller then adds rules that allow specific paths.
fn ruleset(abi: ABI) -> Result<RulesetCreated> {
    let strict_ruleset = Ruleset::default().set_compatibility(CompatLevel::HardRequirement);
    let mut ruleset = strict_ruleset.handle_access(AccessFs::from_all(abi))?;
    let (network, scopes): (BitFlags<AccessNet>, BitFlags<Scope>) =
        (Access::from_all(abi), Access::from_all(abi));
    if !network.is_empty() {
        ruleset = ruleset.handle_access(network)?;
    }
    if !scopes.is_empty() {
        ruleset = ruleset.scope(scopes)?;
    }
    Ok(ruleset.create()?)
}

fn enforce(rules: RulesetCreated) -> Result<()> {
    let rules = rules.add_rules(path_beneath_rules(DEVICES, AccessFs::ReadFile | AccessFs::WriteFile))?;
    let status = rules.restrict_self()?;
    ensure!(status.ruleset == RulesetStatus::FullyEnforced, "the kernel does not enforce all Landlock rules");
    Ok(())
}
