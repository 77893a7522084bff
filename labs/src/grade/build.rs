//! Compiles the graded test suites against the student's code, and collects compile errors for the report.
//!
//! Cargo is started through the script `labs/cargo`, which prints progress during long builds.

use std::fs::{File, TryLockError};
use std::io::{IsTerminal, Read};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use serde::{Deserialize, Serialize};

use super::cargo_dirs::CargoDirs;
pub use super::selection::Effort;
use course::added_tests;

use super::selection::Selection;
pub use course::manifest::suite_manifest;

/// Time limit for compiling one suite in the sandbox: about ten times the normal duration.
pub const COMPILING_MAX: Duration = Duration::from_secs(900);

/// The name of the lock that builds share while they wait for another one.
const WAITING: &str = "waiting";

const CARGO: &str = include_str!("../../cargo");

/// Returns the shell code that is prepended to the script `labs/cargo`. It sends `signal` to the script's process
/// group when standard input is closed, so the build stops when the parent process closes the pipe or dies.
fn kill_on_stdin_close(signal: &str) -> String {
    format!("exec 3<&0 </dev/null\n{{ cat <&3; kill -{signal} 0; }} >/dev/null 2>&1 &\nexec 3<&-\n")
}

/// Maximum number of bytes read from cargo's output. A macro can generate errors that do not fit into memory.
const OUTPUT_BYTES_MAX: u64 = 64 << 20;
/// Maximum number of compile errors that are reported.
const ERRORS_MAX: usize = 200;
/// Maximum length of one reported compile error, in bytes.
const ERROR_BYTES_MAX: usize = 16 << 10;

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

/// The errors of a failed build.
#[derive(Clone, Debug, Default, Serialize)]
pub struct CompileErrors {
    /// Crate that did not compile.
    pub crate_name: String,
    /// The errors, in the compiler's order.
    pub errors: Vec<CompileError>,
}

impl CompileErrors {
    /// Returns whether at least one error has a source location.
    pub fn has_place(&self) -> bool {
        self.errors.iter().any(|error| !error.at.is_empty())
    }
}

/// One error of the compiler.
#[derive(Clone, Debug, Serialize)]
pub struct CompileError {
    /// File and line, as in `raft/src/log.rs:12`; empty if the error has no source location.
    pub at: String,
    /// The first line of the compiler's error message.
    pub message: String,
    /// The whole message as the compiler prints it.
    pub rendered: String,
}

#[derive(Deserialize)]
struct CargoMessage {
    reason: String,
    target: Option<Target>,
    message: Option<Message>,
    executable: Option<PathBuf>,
    /// Whether an artifact was up to date.
    fresh: Option<bool>,
    #[serde(default)]
    filenames: Vec<PathBuf>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
}

#[derive(Deserialize)]
struct Message {
    level: String,
    message: String,
    rendered: Option<String>,
    spans: Vec<Span>,
}

#[derive(Deserialize)]
struct Span {
    file_name: String,
    line_start: u64,
    is_primary: bool,
    /// The macro call that generated this code, if a macro did.
    expansion: Option<Box<Expansion>>,
}

#[derive(Deserialize)]
struct Expansion {
    span: Span,
}

impl Span {
    /// Returns the location of this span in the code that the programmer wrote. For code that a macro
    /// generated, that is the outermost macro call.
    fn source_span(&self) -> &Span {
        self.expansion.as_ref().map_or(self, |expansion| expansion.span.source_span())
    }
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

/// Builds the test executable (worker) of `suite` in the tree at `root`. Compile errors are returned as
/// [`Build::Broken`]; `Err` means a failure that the student did not cause.
pub fn build(root: &Path, suite: &str) -> Result<Build> {
    build_until(root, suite, Effort::Usual, &|| false)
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

/// Builds the test executable (worker) of a suite, but stops with an error as soon as the caller cancels the
/// build.
pub fn build_until(
    root: &Path,
    suite: &str,
    effort: Effort,
    cancelled: &(dyn Fn() -> bool + Sync),
) -> Result<Build> {
    let selection = Selection { effort, ..Selection::whole(suite) };
    run_build(root, &BuildRequest { is_cancelled: cancelled, ..BuildRequest::new(&selection) })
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

/// Makes cargo rebuild the crates whose files have changed in the tree at `root`, whatever their dates. Trees
/// that [`course::tree::write`] keeps up to date, such as the grader's, do not need this.
pub(crate) fn touch_changed_crates(root: &Path, dirs: &CargoDirs) {
    // The build itself reports a missing shell.
    let _ = Command::new("sh").args([&root.join("labs/touch-changed"), &dirs.target, &dirs.build]).output();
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
    let errors = collect_errors(&lines, ERRORS_MAX);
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

/// Returns the cargo profile for `effort`.
fn profile(effort: Effort) -> &'static str {
    match effort {
        Effort::Quick | Effort::Usual => "quick",
        Effort::Soak => "soak",
    }
}

/// Returns cargo's options that give the packages in the profile `quick` the optimisation levels that they have in
/// `dev`, in the tree at `root`. Cargo shares no build between two profiles, not even that of a macro.
fn optimisation_options(root: &Path) -> Vec<String> {
    // Cargo reports a manifest that cannot be read.
    let manifest = std::fs::read(root.join("Cargo.toml")).unwrap_or_default();
    let manifest = toml::from_slice::<toml::Table>(&manifest).unwrap_or_default();
    let packages = || manifest.get("profile")?.get("dev")?.get("package")?.as_table();
    let option = |(name, settings): (&String, &toml::Value)| {
        Some(format!("--config=profile.quick.package.{name:?}.opt-level={}", settings.get("opt-level")?))
    };
    packages().into_iter().flatten().filter_map(option).collect()
}

/// Takes the lock that a build holds until it has saved its executable. Cargo writes every selection of a
/// suite to the same file, and releases its own lock earlier. Returns `None` if the file system has no locks,
/// or if the build is cancelled.
fn lock_profile(target: &Path, profile: &str, request: &BuildRequest<'_>) -> Option<File> {
    std::fs::create_dir_all(target).ok()?;
    let file = lock_file(target, profile)?;
    // This makes a build in the background give way.
    let _waiting =
        lock_file(target, WAITING).filter(|file| !request.in_background && file.lock_shared().is_ok());
    for attempt in 0.. {
        match file.try_lock() {
            Ok(()) => break,
            Err(TryLockError::WouldBlock) if !(request.is_cancelled)() => {}
            Err(_) => return None,
        }
        if attempt == 20 && !request.in_background {
            eprintln!("waiting for another build in {}", target.display());
            eprintln!("If you have suspended that build with Ctrl-Z, press Ctrl-C and run `fg`.");
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Some(file)
}

/// Returns whether a build in the foreground waits for another one in cargo's `target` folder.
pub(super) fn is_a_build_waiting(target: &Path) -> bool {
    lock_file(target, WAITING).is_some_and(|file| matches!(file.try_lock(), Err(TryLockError::WouldBlock)))
}

fn lock_file(target: &Path, name: &str) -> Option<File> {
    File::options().append(true).read(true).create(true).open(target.join(format!("{name}.lock"))).ok()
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
        cargo.args(optimisation_options(root));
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
    // Copies contain only the course's own code, so all errors are kept. Thousands of mutants fail to
    // compile, and each error that is not reported would cost another build.
    let errors_max = if copy_of.is_some() { usize::MAX } else { ERRORS_MAX };
    let profile = profile(effort);
    // Sandboxed builds belong to the grader, which locks its own target folder.
    let find_dirs = || request.dirs.cloned().unwrap_or_else(|| CargoDirs::of(copy_of.unwrap_or(root)));
    let dirs = prefix.is_empty().then(find_dirs);
    let _lock = dirs.as_ref().map(|dirs| lock_profile(&dirs.target, profile, request));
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
        let warning = |line: &CargoMessage| {
            let message = line.message.as_ref().filter(|message| message.level == "warning")?;
            Some(truncate_message(message.rendered.as_ref().unwrap_or(&message.message)))
        };
        let warnings = lines.iter().filter_map(warning).collect();
        let built = |line: &CargoMessage| line.reason == "compiler-artifact" && target_name(line) == worker;
        let artifact = lines.into_iter().find(built).and_then(|line| line.executable);
        let artifact = artifact.with_context(|| format!("cargo did not produce the program {worker}"))?;
        let worker = save_executable(&artifact, root, effort)?;
        if !prefix.is_empty() && added.iter().any(|test| test.hidden) {
            remove_executable(&artifact).with_context(|| format!("cannot delete {}", artifact.display()))?;
        }
        return Ok(Build::Done { worker, warnings });
    }
    let errors = collect_errors(&lines, errors_max);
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

/// Gives the metadata of each rebuilt crate a modification time of at least `started_at`, the start of its build.
///
/// The compiler may take that file from its incremental cache, with the old time. In the grader, this cache is from
/// another build than the libraries. Cargo would then not rebuild the crate's dependents for the next suite, which
/// would fail to link.
fn redate_reused_metadata(lines: &[CargoMessage], started_at: SystemTime) -> Result<()> {
    let files = lines.iter().filter(|line| line.fresh == Some(false)).flat_map(|line| &line.filenames);
    for file in files.filter(|file| file.extension().is_some_and(|extension| extension == "rmeta")) {
        if file.metadata().and_then(|metadata| metadata.modified()).is_ok_and(|time| time < started_at) {
            let redated = File::open(file).and_then(|file| file.set_modified(started_at));
            redated.with_context(|| format!("cannot set the modification time of {}", file.display()))?;
        }
    }
    Ok(())
}

/// Returns a command that runs cargo in the folder `root`. `command_prefix` is a command to run cargo under,
/// such as a sandbox program and its arguments. It may be empty. `stop_signal` is for
/// [`kill_on_stdin_close`].
fn cargo_command(root: &Path, command_prefix: &[String], stop_signal: &str) -> Command {
    let shell = "sh".to_owned();
    let mut words = command_prefix.iter().chain([&shell]);
    let mut cargo = Command::new(words.next().unwrap_or(&shell));
    cargo.args(words).args(["-c", &(kill_on_stdin_close(stop_signal) + CARGO), "cargo"]).current_dir(root);
    // The variables that `cargo run` set for `lab` itself must not reach the build.
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|n| n.starts_with("CARGO_PKG_") || n.starts_with("CARGO_MANIFEST_")) {
            cargo.env_remove(name);
        }
    }
    // Cargo sets this variable for each tree; see `.cargo/config.toml`.
    cargo.env_remove("TINYKV_TREE");
    cargo
}

/// Runs a command from [`cargo_command`]. Returns whether it succeeded, and its JSON messages.
fn run_cargo(
    cargo: &mut Command,
    cancelled: &(dyn Fn() -> bool + Sync),
) -> Result<(bool, Vec<CargoMessage>)> {
    let (succeeded, output) = run_script(cargo, cancelled).context("cannot run cargo")?;
    let lines = output.split(|b| *b == b'\n').filter_map(|line| serde_json::from_slice(line).ok());
    Ok((succeeded, lines.collect()))
}

/// Runs a shell script that stops when its standard input is closed (see [`kill_on_stdin_close`]). Returns
/// whether it succeeded, and its standard output. No process of the script keeps running afterwards.
fn run_script(
    script: &mut Command,
    cancelled: &(dyn Fn() -> bool + Sync),
) -> std::io::Result<(bool, Vec<u8>)> {
    let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0).spawn()?;
    let (mut input, mut output, mut captured) = (child.stdin.take(), child.stdout.take(), Vec::new());
    let has_exited = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !has_exited.load(Ordering::Relaxed) && !cancelled() {
                std::thread::sleep(Duration::from_millis(20));
            }
            input.take();
        });
        let read = output.iter_mut().try_for_each(|output| {
            // The pipe is closed after this limit, which ends a process that keeps writing to it.
            output.by_ref().take(OUTPUT_BYTES_MAX).read_to_end(&mut captured).map(drop)
        });
        output.take();
        let status = child.wait();
        // If cargo was killed, its compilers are still running.
        let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
        has_exited.store(true, Ordering::Relaxed);
        read?;
        Ok((status?.success(), captured))
    })
}

/// Saves a test executable under a unique name and returns its path. A rebuild of this tree, or of another
/// one that shares the target folder, could otherwise replace it while the tests run. Also deletes the saved
/// executables of finished grading runs.
fn save_executable(worker: &Path, root: &Path, effort: Effort) -> Result<PathBuf> {
    let mut tree = blake3::Hasher::new();
    let tree = tree.update(root.as_os_str().as_encoded_bytes()).update(&[effort as u8]).finalize().to_hex();
    let name = |pid: &str| worker.with_extension(format!("{}-{pid}", &tree[..8]));
    let (saved_path, prefix) = (name(&std::process::id().to_string()), name(""));
    let prefix = prefix.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let folder = worker.parent().map(std::fs::read_dir);
    for entry in folder.into_iter().flatten().flatten().flatten() {
        let number =
            entry.file_name().to_string_lossy().strip_prefix(&prefix).and_then(|suffix| suffix.parse().ok());
        let process = number.and_then(Pid::from_raw);
        let has_exited =
            |process| rustix::process::test_kill_process(process) == Err(rustix::io::Errno::SRCH);
        if process.is_some_and(has_exited) {
            // Another process may be deleting the same file.
            let _ = std::fs::remove_file(entry.path());
        }
    }
    copy_program(worker, &saved_path)?;
    Ok(saved_path)
}

/// Copies the executable `from` to `to`, through a new file that is then renamed. On Apple silicon, the kernel
/// remembers the signature of a file that has run, and kills a program that was written over it.
pub(super) fn copy_program(from: &Path, to: &Path) -> Result<()> {
    let new = to.with_added_extension(format!("new-{}", std::process::id()));
    let copied = std::fs::copy(from, &new).and_then(|_| std::fs::rename(&new, to));
    copied.with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
}

/// Deletes an executable that cargo has built, and its original. The next submission could otherwise include the hidden
/// tests in it. The original has the name of the crate, and its folder depends on the course's version of cargo.
fn remove_executable(artifact: &Path) -> std::io::Result<()> {
    let crate_name = artifact.file_name().unwrap_or_default().to_string_lossy().replace('-', "_");
    std::fs::remove_file(artifact)?;
    let mut folders = Vec::from_iter(artifact.parent().map(Path::to_owned));
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                folders.push(entry.path());
            } else if entry.file_name().to_string_lossy().starts_with(&crate_name) {
                std::fs::remove_file(entry.path())?;
            }
        }
    }
    Ok(())
}

/// Truncates a compiler message that may be very long.
fn truncate_message(text: &str) -> String {
    let end = text.floor_char_boundary(ERROR_BYTES_MAX);
    if end < text.len() { format!("{}…", &text[..end]) } else { text.to_owned() }
}

/// Returns the error that is reported when the compiler was stopped for exceeding its limits.
fn limit_exceeded_error() -> CompileErrors {
    let message = "the compiler exceeded its time or memory limit: look for macros, constants or types that \
         expand forever";
    let error = CompileError { at: String::new(), message: message.to_owned(), rendered: message.to_owned() };
    CompileErrors { crate_name: String::new(), errors: vec![error] }
}

fn target_name(line: &CargoMessage) -> &str {
    line.target.as_ref().map_or("", |target| target.name.as_str())
}

fn collect_errors(lines: &[CargoMessage], max: usize) -> CompileErrors {
    let mut found = CompileErrors::default();
    for line in lines {
        let Some(message) = &line.message else { continue };
        if line.reason != "compiler-message" || message.level != "error" {
            continue;
        }
        let at = message.spans.iter().find(|span| span.is_primary).map(Span::source_span);
        // The closing "aborting due to 2 previous errors" has no source location and adds no information.
        if at.is_none() && message.message.starts_with("aborting due to") {
            continue;
        }
        found.crate_name = target_name(line).to_string();
        if found.errors.len() == max {
            break;
        }
        found.errors.push(CompileError {
            at: at.map(|span| format!("{}:{}", span.file_name, span.line_start)).unwrap_or_default(),
            message: truncate_message(&message.message),
            rendered: truncate_message(message.rendered.as_deref().unwrap_or_default()),
        });
    }
    found
}

#[cfg(test)]
mod tests {
    use course::read_text;

    use super::*;

    #[test]
    fn a_copied_program_replaces_the_old_file_instead_of_changing_it() {
        let folder = tempfile::tempdir().unwrap();
        let [from, to, old] = ["from", "to", "old"].map(|name| folder.path().join(name));
        std::fs::write(&from, "new").unwrap();
        std::fs::write(&to, "old").unwrap();
        std::fs::hard_link(&to, &old).unwrap();
        copy_program(&from, &to).unwrap();
        assert_eq!([read_text(to).unwrap(), read_text(old).unwrap()], ["new", "old"]);
    }
}
