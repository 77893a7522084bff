//! Tests what the sandbox allows and denies to the compiler and to a test process that runs student code. The
//! tests repeat for each sandbox level (strength of isolation) that this machine's kernel supports.
//!
//! The sandboxed processes only try to access files, child processes and loopback sockets that the test has
//! created.

#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

#[path = "jail/compiler.rs"]
mod compiler;
#[cfg(target_os = "linux")]
#[path = "jail/leftovers.rs"]
mod leftovers;
#[cfg(target_os = "linux")]
#[path = "jail/syscalls.rs"]
mod syscalls;

use std::fs;
use std::io::{ErrorKind, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use grader::submission::sandbox::{self, Sandbox};

/// Some tests start this test executable again as a child process. They set this environment variable for the
/// child, so that it knows that it is the child. The value carries any data that the child needs.
const CHILD_VARIABLE: &str = "TINYKV_TEST_INNER";

/// Returns the sandbox levels that this machine supports, weakest first, and reports the others as skipped.
fn levels() -> Vec<String> {
    let mut level_names = vec!["limits".to_owned(), "seccomp".to_owned()];
    level_names.extend(sandbox::LANDLOCK_LEVELS.map(|abi| format!("landlock-{abi}")));
    let best = Sandbox::detect(true).or_else(|_| Sandbox::detect(false)).unwrap().level();
    let skipped = level_names.split_off(level_names.iter().position(|level| *level == best).unwrap() + 1);
    if !skipped.is_empty() {
        // The test runner would capture `eprintln!`.
        let _ = writeln!(std::io::stderr(), "SKIPPED: this system lacks the sandbox levels {skipped:?}");
    }
    level_names
}

/// Returns a command that starts the grader as a sandbox launcher. `argument` is the flag that selects the
/// sandbox for tests or the one for the compiler. `level` names the sandbox's strength. For `landlock-N`, an
/// environment variable limits the grader to version N of the kernel's Landlock interface.
fn sandboxed(argument: &str, level: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_grader"));
    command.arg(argument).stdin(Stdio::null());
    match level.strip_prefix("landlock-") {
        Some(abi) => command.env(sandbox::ABI_VARIABLE, abi),
        None => command.arg(format!("--level={level}")),
    };
    command
}

/// Runs the test named `test` from this test executable inside the sandbox, and returns its output. `command`
/// is the sandbox launcher, and `scratch` is the folder that the test may write to.
fn run_inside(command: &mut Command, scratch: &Path, test: &str) -> Output {
    command.arg(scratch).arg(std::env::current_exe().unwrap());
    command.args(["--exact", test, "--nocapture"]).output().unwrap()
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

#[test]
fn sandbox_level_follows_the_landlock_abi_cap() {
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        let describe = |sandbox: Sandbox| {
            let prefix = sandbox.worker_prefix(Path::new("/s")).unwrap();
            format!("{} {} {}", sandbox.level(), sandbox.has_landlock(), prefix[1..].join(" "))
        };
        let [with_landlock, without_landlock] =
            [true, false].map(|landlock| Sandbox::detect(landlock).map(describe));
        return println!("with: {with_landlock:?}\nwithout: {without_landlock:?}");
    }
    let detect = |cap: &str| {
        let mut inner = Command::new(std::env::current_exe().unwrap());
        inner.args(["--exact", "sandbox_level_follows_the_landlock_abi_cap", "--nocapture"]);
        text(&inner.env(CHILD_VARIABLE, "1").env(sandbox::ABI_VARIABLE, cap).output().unwrap())
    };
    let levels = levels();
    for (cap, abi) in [("1", 1), ("2", 2), ("3", 2), ("4", 4), ("5", 4), ("6", 6), ("99", 6)] {
        let level = format!("landlock-{abi}");
        if levels.contains(&level) {
            let stdout = detect(cap);
            assert!(
                stdout.contains(&format!("with: Ok(\"{level} true --jailed --level={level} /s\")")),
                "{stdout}"
            );
        }
    }
    let (stdout, weak_level) = (detect("0"), levels.get(1).unwrap_or(&levels[0]));
    assert!(stdout.contains("with: Err(") && stdout.contains("--no-jail"), "{stdout}");
    assert!(
        stdout.contains(&format!("without: Ok(\"{weak_level} false --jailed --level={weak_level} /s\")")),
        "{stdout}"
    );
    let stdout = detect("six");
    assert_eq!(stdout.matches("Err(TINYKV_LANDLOCK_ABI is \"six\"").count(), 2, "{stdout}");
}

#[test]
fn unknown_sandbox_level_is_an_error() {
    let output = sandboxed(sandbox::ARGUMENT, "strong").args(["scratch", "true"]).output().unwrap();
    assert_eq!(
        text(&output),
        "grader: --level=strong does not name a sandbox level: use limits, seccomp, or landlock-N with N = 1, \
         2, 4 or 6\n"
    );
    assert_eq!(output.status.code(), Some(3));
}

#[test]
fn ordinary_code_runs_and_can_abort_in_the_sandbox() {
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        let started = Instant::now();
        std::thread::spawn(|| std::thread::sleep(Duration::from_millis(5))).join().unwrap();
        assert!(started.elapsed() >= Duration::from_millis(5));
        assert!(std::env::var("DEPLOY_KEY").is_err() && std::env::var("CARGO_REGISTRY_TOKEN").is_err());
        assert!(!std::backtrace::Backtrace::force_capture().to_string().is_empty());
        let temp_dir = tempfile::tempdir().unwrap();
        let (first, second) = (temp_dir.path().join("first"), temp_dir.path().join("second"));
        fs::write(&first, "long").unwrap();
        fs::write(&first, "abc").unwrap();
        fs::File::options().write(true).open(&first).unwrap().set_len(2).unwrap();
        fs::rename(&first, &second).unwrap();
        println!("read back: {}.", fs::read_to_string(second).unwrap());
        std::process::abort();
    }
    for level in levels() {
        let scratch = tempfile::tempdir().unwrap();
        let mut command = sandboxed(sandbox::ARGUMENT, &level);
        command
            .env(CHILD_VARIABLE, "1")
            .env("DEPLOY_KEY", "x")
            .env("CARGO_REGISTRY_TOKEN", "x")
            .current_dir(&scratch);
        let output =
            run_inside(&mut command, scratch.path(), "ordinary_code_runs_and_can_abort_in_the_sandbox");
        assert!(text(&output).contains("read back: ab."), "{level}: {}", text(&output));
        assert_eq!(output.status.signal(), Some(6), "{level}");
    }
}

#[test]
fn worker_can_access_only_what_its_sandbox_level_allows() {
    if let Ok(value) = std::env::var(CHILD_VARIABLE) {
        let (address, outside) = value.split_once(' ').unwrap();
        return println!("allowed: {:?}", allowed_operations(address, Path::new(outside)));
    }
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let files = ["read", "list", "write", "create", "remove"];
    for level in levels() {
        let [scratch, outside] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        fs::write(outside.path().join("file"), "secret").unwrap();
        let mut command = sandboxed(sandbox::ARGUMENT, &level);
        command
            .env(CHILD_VARIABLE, format!("{} {}", listener.local_addr().unwrap(), outside.path().display()));
        let output =
            run_inside(&mut command, scratch.path(), "worker_can_access_only_what_its_sandbox_level_allows");
        let expected = match level.as_str() {
            "limits" => [&files[..], &["spawn", "connect", "listen", "udp"]].concat(),
            "seccomp" => files.to_vec(),
            _ => Vec::new(),
        };
        assert!(text(&output).contains(&format!("allowed: {expected:?}")), "{level}: {}", text(&output));
        assert_eq!(fs::read_dir(&scratch).unwrap().count(), 1, "each worker has its own directory");
    }
}

/// Runs in the sandbox, and returns the names of the operations that succeed.
fn allowed_operations(address: &str, outside: &Path) -> Vec<&'static str> {
    let file = outside.join("file");
    let results = [
        ("read", fs::read(&file).map(drop)),
        ("list", fs::read_dir(outside).map(drop)),
        ("write", fs::write(&file, "x")),
        ("create", fs::write(outside.join("new"), "x")),
        ("remove", fs::remove_file(&file)),
        ("spawn", Command::new("/bin/sh").args(["-c", ":"]).status().map(drop)),
        ("connect", TcpStream::connect(address).map(drop)),
        ("listen", TcpListener::bind("127.0.0.1:0").map(drop)),
        ("udp", UdpSocket::bind("127.0.0.1:0").map(drop)),
    ];
    let allowed = results.into_iter().filter(|(name, result)| {
        let is_unexpected = result.as_ref().is_err_and(|error| error.kind() != ErrorKind::PermissionDenied);
        assert!(!is_unexpected, "{name}: {result:?}");
        result.is_ok()
    });
    allowed.map(|(name, _)| name).collect()
}
