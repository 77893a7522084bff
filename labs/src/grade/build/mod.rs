//! Compiles the graded test suites against the student's code.

mod cargo;
mod executable;
mod lock;
mod messages;
mod profile;
mod timestamps;

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use course::added_tests;
pub use course::manifest::suite_manifest;

use self::cargo::{cargo_command, run_cargo};
pub(super) use self::executable::copy_program;
use self::executable::{remove_executable, save_executable};
pub(super) use self::lock::is_a_build_waiting;
use self::lock::lock_profile;
pub use self::messages::{CompileError, CompileErrors};
use self::messages::{collect_errors, collect_warnings, find_executable, limit_exceeded_error};
use self::timestamps::redate_reused_metadata;
pub(crate) use self::timestamps::touch_changed_crates;
use super::cargo_dirs::CargoDirs;
pub use super::selection::Effort;
use super::selection::Selection;

/// The limit on the elapsed time of compiling one suite in the sandbox: several times what a slow core needs for the
/// largest suite, with all of its tests and no cache.
pub const COMPILING_MAX: Duration = Duration::from_mins(30);

/// The outcome of a build.
#[derive(Debug)]
pub enum Build {
    /// The build succeeded.
    Done {
        /// The path of the compiled test executable (the worker).
        worker: PathBuf,
        /// The warnings, as the compiler prints them.
        warnings: Vec<String>,
    },
    /// The code does not compile.
    Broken(CompileErrors),
}

/// The parameters of one cargo build of a suite's test executable.
pub(super) struct BuildRequest<'a> {
    pub selection: &'a Selection,
    pub worker: String,
    /// Set when building a copy of a source tree. Holds the root of the original tree, with which the copy
    /// shares cargo's target folder.
    pub copy_of: Option<&'a Path>,
    /// Cargo's folders, if the caller has already asked for them.
    pub dirs: Option<&'a CargoDirs>,
    /// A wrapper command with its arguments, such as a sandbox launcher. The build runs cargo through
    /// `sh -c`, and these words are put in front of that command line. Empty for no wrapper.
    pub command_prefix: &'a [String],
    /// Maximum number of concurrent compiler processes, if cargo's default does not apply.
    pub jobs: Option<usize>,
    /// Whether the build runs at a low CPU priority and prints nothing.
    pub in_background: bool,
    /// The packages that get full debug information. The others are shared with the usual build.
    pub with_debug_info: Vec<String>,
    pub is_cancelled: &'a (dyn Fn() -> bool + Sync),
}

impl<'a> BuildRequest<'a> {
    pub fn new(selection: &'a Selection) -> BuildRequest<'a> {
        BuildRequest {
            selection,
            worker: format!("{}-worker", selection.suite),
            copy_of: None,
            dirs: None,
            command_prefix: &[],
            jobs: None,
            in_background: false,
            with_debug_info: Vec::new(),
            is_cancelled: &|| false,
        }
    }
}

impl Selection {
    /// Builds the selected tests in the tree at `root`. `command_prefix` sandboxes the
    /// compiler, or empty.
    ///
    /// # Errors
    /// The build failed for another reason than an error in the source code.
    pub fn build(&self, root: &Path, command_prefix: &[String]) -> Result<Build> {
        let time = if command_prefix.is_empty() { Duration::MAX } else { COMPILING_MAX };
        build_selection_within(root, self, command_prefix, time)
    }

    /// Does what [`Selection::build`] does, for trusted code whose first build may take any time.
    ///
    /// # Errors
    /// Those of [`Selection::build`].
    pub fn build_without_time_limit(&self, root: &Path, command_prefix: &[String]) -> Result<Build> {
        build_selection_within(root, self, command_prefix, Duration::MAX)
    }
}

/// Builds the tests of `selection` from untrusted code. `command_prefix` starts the compiler, which may run for at most
/// `time`. A compiler that exceeds its limits counts as a compile error.
pub(super) fn build_selection_within(
    root: &Path,
    selection: &Selection,
    command_prefix: &[String],
    time: Duration,
) -> Result<Build> {
    let started_at = Instant::now();
    let cancelled = || started_at.elapsed() > time;
    run_build(
        root,
        &BuildRequest { command_prefix, is_cancelled: &cancelled, ..BuildRequest::new(selection) },
    )
}

/// Builds the test executable (worker) of `suite` in the tree at `root`. Compile errors are returned as
/// [`Build::Broken`]; `Err` means a failure that the student did not cause.
pub fn build(root: &Path, suite: &str, effort: Effort) -> Result<Build> {
    run_build(root, &BuildRequest::new(&Selection { effort, ..Selection::whole(suite) }))
}

/// Builds the test executable of `suite` from a modified copy of the source code. `root` is the copy's
/// folder, and `original_root` is the original's folder.
///
/// Both share one Cargo target folder, so that libraries are compiled only once. The copy's executable
/// therefore needs a different name: `<suite>-worker-<name>`. The caller must first set that name in the copy
/// with [`rename_worker`].
pub fn build_copy(
    original_root: &Path,
    root: &Path,
    suite: &str,
    name: &str,
    effort: Effort,
) -> Result<Build> {
    let selection = Selection { effort, ..Selection::whole(suite) };
    let worker = format!("{suite}-worker-{name}");
    run_build(root, &BuildRequest { worker, copy_of: Some(original_root), ..BuildRequest::new(&selection) })
}

/// Returns the folder into which cargo writes the programs of the tree at `root`.
pub fn target_folder(root: &Path) -> PathBuf {
    CargoDirs::of(root).target
}

/// Type-checks a suite in the tree at `root`, in folders that neither an editor nor grading uses. Returns the errors, if any.
pub fn check(root: &Path, suite: &str) -> Result<Option<CompileErrors>> {
    let mut cargo = cargo_command(root, &[], "INT");
    cargo.args(["check", "--message-format=json", "-p", &format!("{suite}-tests")]);
    let check_folder =
        |folder: PathBuf| if folder.starts_with(root) { folder } else { folder.join("submission-check") };
    let CargoDirs { target, build } = CargoDirs::of(root);
    cargo.envs(CargoDirs { target: check_folder(target), build: check_folder(build) }.variables());
    let (passed, lines) = run_cargo(&mut cargo, &|| false)?;
    let errors = collect_errors(&lines);
    ensure!(passed || errors.has_place(), "`cargo check` failed: see its errors above");
    Ok((!passed).then_some(errors))
}

/// Downloads the dependencies of a suite in advance, because the sandboxed compiler has no network access.
pub fn fetch(root: &Path, suite: &str) -> Result<()> {
    // `cargo fetch` would download the dependencies of the whole workspace.
    let mut cargo = Command::new("cargo");
    cargo.args(["tree", "--quiet", "--edges", "no-dev", "-p", &format!("{suite}-tests")]).current_dir(root);
    let status = cargo.stdout(Stdio::null()).status().context("cannot run cargo")?;
    ensure!(status.success(), "cannot download the dependencies of the tests: see cargo's errors above");
    Ok(())
}

/// Renames the test executable of `suite` from `<suite>-worker` to `<suite>-worker-<name>`, as [`build_copy`]
/// requires. `manifest` is the text of the suite's `Cargo.toml`, and the result is the changed text.
pub fn rename_worker(manifest: &str, suite: &str, name: &str) -> Result<String> {
    let old = format!("name = \"{suite}-worker\"");
    ensure!(
        manifest.contains(&old),
        "the test suite's Cargo.toml does not define the executable that runs its tests (`<suite>-worker`)"
    );
    Ok(manifest.replace(&old, &format!("name = \"{suite}-worker-{name}\"")))
}

/// Returns the command that builds `request` with `profile`.
fn build_command(root: &Path, request: &BuildRequest<'_>, profile: &str) -> Command {
    let nice = ["nice".to_owned()];
    // A compiler may ignore an interrupt, and one in the sandbox would then write into the next submission's build.
    let stop_signal = match request.command_prefix {
        [_, ..] => "KILL",
        [] if request.in_background => "TERM",
        [] => "INT",
    };
    let mut cargo =
        cargo_command(root, if request.in_background { &nice } else { request.command_prefix }, stop_signal);
    cargo.args(["build", "-p", &format!("{}-tests", request.selection.suite), "--bin", &request.worker]);
    cargo.args(["--profile", profile]).args(request.jobs.map(|jobs| format!("--jobs={jobs}")));
    if request.selection.effort == Effort::Usual {
        cargo.args(profile::simulation_options(root));
    }
    if let Some(features) = &request.selection.features {
        cargo.args(["--no-default-features", "--features", &features.join(",")]);
    }
    for package in &request.with_debug_info {
        cargo.arg(format!("--config=profile.{profile}.package.{package}.debug=true"));
    }
    let is_terminal = std::io::stderr().is_terminal();
    cargo.arg(if is_terminal {
        "--message-format=json-diagnostic-rendered-ansi"
    } else {
        "--message-format=json"
    });
    if request.in_background {
        cargo.stderr(Stdio::null());
    }
    cargo
}

pub(super) fn run_build(root: &Path, request: &BuildRequest<'_>) -> Result<Build> {
    let BuildRequest { ref worker, copy_of, command_prefix: prefix, is_cancelled: cancelled, .. } = *request;
    let effort = request.selection.effort;
    let profile = profile::name(effort);
    // Sandboxed builds belong to the grader, which locks its own target folder.
    let find_dirs = || request.dirs.cloned().unwrap_or_else(|| CargoDirs::of(copy_of.unwrap_or(root)));
    let dirs = prefix.is_empty().then(find_dirs);
    let _lock =
        dirs.as_ref().map(|dirs| lock_profile(&dirs.target, profile, request.in_background, cancelled));
    let (mut cargo, added) = (build_command(root, request, profile), request.selection.added_tests(root)?);
    // Build the copy as if it were the original tree, so that the compiled libraries are reused.
    if let (Some(original_root), Some(dirs)) = (copy_of, &dirs) {
        cargo.envs(dirs.variables()).env("TINYKV_TREE", original_root.join(""));
    }
    if !added.is_empty() {
        added_tests::write_index(root, &request.selection.suite, &added)?;
        cargo.arg("--features=added");
    }
    let started_at = SystemTime::now();
    let (built, lines) = run_cargo(&mut cargo, cancelled)?;
    redate_reused_metadata(&lines, started_at)?;
    if built {
        let artifact = find_executable(&lines, worker);
        let artifact = artifact.with_context(|| format!("cargo did not produce the program {worker}"))?;
        let worker = save_executable(&artifact, root, effort)?;
        if !prefix.is_empty() && added.iter().any(|test| test.hidden) {
            remove_executable(&artifact).with_context(|| format!("cannot delete {}", artifact.display()))?;
        }
        return Ok(Build::Done { worker, warnings: collect_warnings(&lines) });
    }
    let errors = collect_errors(&lines);
    // An error without a source location, such as a killed linker or a full disk, is not the student's fault.
    if !errors.has_place()
        && prefix.is_empty()
        && let Some(first) = errors.errors.first()
    {
        bail!("the build failed for a reason other than an error in the source code:\n{}", first.rendered);
    }
    if !errors.errors.is_empty() {
        return Ok(Build::Broken(errors));
    }
    ensure!(
        !prefix.is_empty(),
        "the build failed: see cargo's errors above. SIGKILL there usually means too little memory, so try \
         again with JOBS=1"
    );
    Ok(Build::Broken(limit_exceeded_error()))
}
