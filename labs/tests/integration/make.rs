//! Tests the scripts that start `lab`: the Makefile, `labs/run` and `labs/cargo`. A shell script stands in
//! for cargo.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

const TREE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Writes an executable shell script to `folder`, and returns its path.
fn script(folder: &Path, name: &str, text: &str) -> PathBuf {
    let file = folder.join(name);
    fs::write(&file, format!("#!/bin/sh\n{text}\n")).expect("the folder is writable");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).expect("it is ours");
    file
}

/// Runs `program` in the course's tree, with the shell script `cargo` in place of the real cargo.
fn run(program: &str, arguments: &[&str], cargo: &str) -> Output {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let mut command = Command::new(program);
    command.args(arguments).current_dir(TREE).env("CARGO", script(folder.path(), "cargo", cargo));
    // Under `make ci`, the outer make's flags are in the environment.
    command.env_remove("MAKEFLAGS").env_remove("MAKELEVEL").output().expect("it starts")
}

fn printed_text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

/// Returns a fake cargo that reports `program` as built.
fn cargo_for(program: &Path) -> String {
    format!("echo '{{\"executable\":\"{}\"}}'", program.display())
}

#[test]
fn the_exit_status_of_lab_is_propagated_by_run_and_make() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    for (status, make_status) in [(0, 0), (1, 2), (2, 2), (3, 2)] {
        let lab = script(folder.path(), "lab", &format!("echo \"asked: $*\"; exit {status}"));
        let cargo = cargo_for(&lab);
        let direct = run("labs/run", &["labs", "lab", "grade", "2aa"], &cargo);
        assert_eq!(direct.status.code(), Some(status), "{}", printed_text(&direct));
        let make_output = run("make", &["project2aa", "SEEDS=0", "TRACE=0", "AUDIT=1"], &cargo);
        assert_eq!(make_output.status.code(), Some(make_status), "{}", printed_text(&make_output));
        assert!(
            printed_text(&make_output).starts_with("asked: grade project2aa --seeds 0 --audit\n"),
            "{}",
            printed_text(&make_output)
        );
    }
}

#[test]
fn neither_make_nor_the_shell_evaluates_a_variable() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let program = script(folder.path(), "program", "printf '[%s]' \"$@\"");
    let (cargo, marker_file) = (cargo_for(&program), folder.path().join("evaluated"));
    let touch = format!("touch {}", marker_file.display());
    let value = format!("o'brien \"(1)\" $({touch}) `{touch}` $(shell {touch}); {touch} #\n{touch}");
    for (target, variables) in [
        ("project2aa", "SEEDS SEED BASE TEST PLAN JSON"),
        ("watch", "PART"),
        ("debug", "TEST PLAN SEED BASE DEBUGGER"),
        ("fixcheck", "PLAN RUNS"),
        ("handin", "PART"),
        ("grade", "PART SUBMISSION JSON COURSE KEY BASE JOBS"),
        ("grade-all", "PART SUBMISSIONS OUT ROSTER COMPARE"),
        ("audit", "PART SUBMISSIONS OUT SAMPLE"),
        ("gradebook", "OUT ROSTER COURSE"),
        ("init-course", "OUT PART LEVEL"),
        ("publish", "OUT PART"),
        ("lab", "FROM LEVEL OUT"),
        ("soak", "RUNS TEST"),
        ("bench-edit", "PART"),
    ] {
        let settings: Vec<String> = variables.split(' ').map(|name| format!("{name}={value}")).collect();
        let arguments: Vec<&str> = settings.iter().map(String::as_str).chain([target]).collect();
        let received = printed_text(&run("make", &arguments, &cargo));
        assert_eq!(received.matches(&format!("{value}]")).count(), settings.len(), "{target}: {received}");
        assert!(!marker_file.exists(), "{target} evaluated a value");
    }
}

#[test]
fn a_tilde_at_the_start_of_a_path_is_the_home_folder() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let cargo = cargo_for(&script(folder.path(), "program", "printf '[%s]' \"$@\""));
    let make = |arguments: &[&str]| {
        printed_text(&run("env", &[&["HOME=/my $home", "make"], arguments].concat(), &cargo))
    };
    let required = ["PART=1", "FROM=1", "TEST=t", "OUT=o", "SUBMISSION=s", "SUBMISSIONS=s", "ROSTER=r"];
    for (target, variables) in [
        ("lab", "OUT"),
        ("debug", "PLAN DEBUGGER"),
        ("grade", "SUBMISSION JSON COURSE KEY"),
        ("grade-all", "SUBMISSIONS OUT ROSTER COMPARE"),
        ("collect", "REPOSITORY"),
        ("playground", "DIR"),
        ("limits", "DATA"),
    ] {
        for name in variables.split(' ') {
            let received = make(&[&required[..], &[target, &format!("{name}=~/a  ~/$(b) #")]].concat());
            assert!(received.contains("/my $home/a  ~/$(b) #]"), "{target} {name}: {received}");
        }
    }
    for (setting, expected) in [
        ("JSON=~", "=/my $home]"),
        ("JSON=~draft", "=~draft]"),
        ("JSON=a ~/b", "=a ~/b]"),
        ("PART=~/a", "[~/a]"),
        ("FORMAT=junit=~/a/b", "=junit=/my $home/a/b]"),
    ] {
        let received = make(&[&required[..], &["grade", setting]].concat());
        assert!(received.contains(expected), "{setting}: {received}");
    }
}

#[test]
fn a_new_target_folder_is_tagged_as_a_cache() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    for (target, is_tagged) in [(folder.path().join("new"), true), (folder.path().to_owned(), false)] {
        run("env", &[&format!("CARGO_TARGET_DIR={}", target.display()), "sh", "labs/cargo"], "");
        assert_eq!(target.join("CACHEDIR.TAG").exists(), is_tagged);
    }
}

#[test]
fn a_failed_build_prints_the_cargo_error() {
    let cargo = "echo '   Compiling x v1' >&2; echo 'error: no linker' >&2; exit 101";
    let output = run("labs/run", &["labs", "lab"], cargo);
    assert_eq!((output.status.code(), printed_text(&output).as_str()), (Some(3), "error: no linker\n"));
}

#[test]
fn a_make_target_fails_early_without_its_required_variable() {
    for (target, variable) in [
        ("watch", "PART="),
        ("debug", "TEST="),
        ("fixcheck", "PLAN="),
        ("lab", "FROM="),
        ("grade", "PART="),
        ("grade-all", "PART="),
    ] {
        let output = run("make", &[target], "echo 'cargo was started' >&2");
        let message = printed_text(&output);
        assert_eq!(output.status.code(), Some(2), "{message}");
        assert!(message.contains(variable) && message.lines().count() == 1, "{message}");
    }
}

/// Tests that a long build prints its progress, even if the output is not a terminal. The fake cargo waits
/// until the test has read the progress line, or for at most 30 seconds.
#[test]
fn a_long_build_prints_progress_without_a_terminal() {
    for (cargo_output, expected) in [
        ("    Building [=====>    ] 5/99: kv, raft\\r", "building 5/99: kv, raft, "),
        ("    Blocking waiting for file lock on build directory\\n", "waiting for another cargo, "),
        ("       Fetch [==>       ] 1 complete; 2 pending\\r", "fetching: 1 complete; 2 pending, "),
    ] {
        let folder = tempfile::tempdir().expect("a folder for the test");
        let marker_file = folder.path().join("read");
        let wait =
            format!("for n in $(seq 300); do [ -e '{}' ] && exit; sleep 0.1; done", marker_file.display());
        let cargo = script(folder.path(), "cargo", &format!("printf '{cargo_output}' >&2\n{wait}"));
        let mut child = Command::new("labs/cargo")
            .arg("build")
            .current_dir(TREE)
            .env("CARGO", cargo)
            .stderr(Stdio::piped())
            .spawn()
            .expect("it starts");
        let mut first = String::new();
        let read_result = BufReader::new(child.stderr.take().expect("it is a pipe")).read_line(&mut first);
        fs::write(&marker_file, "").expect("the folder is writable");
        child.wait().expect("it was started here");
        assert!(read_result.is_ok() && first.starts_with(expected), "{first:?}");
    }
}

/// The fake cargo interrupts `labs/cargo`, in one case after the caller has ended. `script` provides the
/// terminal. The signal is SIGTERM, because a test that runs in a background job ignores SIGINT.
#[test]
#[cfg(target_os = "linux")]
fn an_interrupted_build_erases_its_progress_but_not_the_prompt() {
    let end_caller = "kill $CALLER; while kill -0 $CALLER 2>/dev/null; do sleep 0.05; done";
    for (before, is_erased) in [("true", true), (end_caller, false)] {
        let session = "TERM=xterm sh -c 'CALLER=$$ sh labs/cargo build; true' | cat";
        let output = run("script", &["-qc", session, "/dev/null"], &format!("{before}; kill $PPID"));
        assert_eq!(printed_text(&output).ends_with("\r\x1b[K"), is_erased, "{output:?}");
    }
}

#[test]
fn help_fits_the_terminal() {
    let too_wide_line = |text: &str, width: usize| {
        let line = text.lines().find(|line| line.chars().count() > width);
        line.map(str::to_owned)
    };
    let help = run("make", &[], "exit 1");
    assert_eq!(too_wide_line(&printed_text(&help), 80), None);
    for (columns, width) in [("80", 80), ("300", 108)] {
        for command in [&["--help"][..], &["grade", "--help"]] {
            let help = Command::new(env!("CARGO_BIN_EXE_lab")).args(command).env("COLUMNS", columns).output();
            let help = printed_text(&help.expect("lab starts"));
            assert!(help.contains("Usage"), "{help}");
            assert_eq!(too_wide_line(&help, width), None);
        }
    }
}

/// Runs `sh` like [`run`]. Returns the exit status, standard output, and standard error without the progress
/// lines that a slow machine adds.
fn sh(arguments: &[&str], cargo: &str) -> (Option<i32>, String, String) {
    let output = run("sh", arguments, cargo);
    let errors = String::from_utf8_lossy(&output.stderr);
    let errors = errors.split_inclusive('\n').filter(|line| !line.ends_with(" s\n")).collect();
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned(), errors)
}

/// Runs the wrapper script `labs/cargo` with a fake cargo that prints `errors` and fails. Returns what the
/// wrapper prints to standard error. `errors` is passed to the shell's `printf`, so it may contain escapes
/// such as `\n`.
fn filtered_stderr(errors: &str) -> String {
    let (status, _, filtered_stderr) =
        sh(&["labs/cargo", "build"], &format!("printf '{errors}' >&2; exit 101"));
    assert_eq!(status, Some(101));
    filtered_stderr
}

#[test]
fn every_line_of_a_cargo_error_is_kept() {
    for error in [
        "error: failed to write `x`\n\nCaused by:\n  No space left on device (os error 28)\n",
        "error: failed to run custom build command\n\nCaused by:\n  --- stderr\n  Compiling it failed\n",
        "error: failed to download\n\nCaused by:\n    Permission denied\n  Running out of retries\n",
    ] {
        assert_eq!(filtered_stderr(&format!("   Compiling x v1\n{error}")), error);
    }
}

#[test]
fn status_lines_and_progress_bars_are_dropped() {
    let cargo_output = "    Updating crates.io index\n  Downloaded x v1\n\\033[1m\\033[92m   Compiling\\033[0m x v1\n    \
                Building [=>  ] 1/9: x  \\r    Building [==> ] 2/9: y  \\r\\033[K\\033[91merror\\033[0m: no linker\n    \
                Finished in 1s\n    Building [===>] 8/9: z  \\r";
    assert_eq!(filtered_stderr(cargo_output), "error: no linker\n");
}

#[test]
fn invalid_utf8_in_cargo_output_drops_no_line() {
    assert_eq!(filtered_stderr("error: \\377\n  Is a directory\n"), "error: \u{fffd}\n  Is a directory\n");
}

#[test]
fn a_log_that_cannot_be_written_is_reported() {
    let script = "trap '' XFSZ; ulimit -f 0; exec sh labs/cargo build";
    let (status, _, errors) = sh(&["-c", script], "echo 'error: lost' >&2; exit 101");
    assert_eq!(status, Some(101));
    assert!(errors.ends_with("so cargo's messages may be incomplete. Is the disk full?\n"), "{errors}");
}

#[test]
fn an_outdated_toolchain_is_reported_with_the_required_version() {
    for (version, is_old) in [("1.75.0", true), (env!("CARGO_PKG_RUST_VERSION"), false), ("1.200.0", false)] {
        let cargo = format!("echo 'cargo {version}.0 (1d8b05cdd 2023-11-20)'; exit 101");
        let (_, _, errors) = sh(&["labs/cargo", "build"], &cargo);
        let advice = errors.contains(concat!("needs Rust ", env!("CARGO_PKG_RUST_VERSION"), ","));
        assert_eq!((advice, errors.contains("https://rustup.rs")), (is_old, is_old), "{errors}");
    }
}

#[test]
fn a_full_disk_is_reported_after_any_failure() {
    let folder = tempfile::tempdir().unwrap();
    let path = format!("PATH={}:{}", folder.path().display(), std::env::var("PATH").unwrap());
    for (free_kib, is_full) in [(16_384, true), (9_000_000, false)] {
        script(folder.path(), "df", &format!("echo 'a disk  9999999 1234 {free_kib}  99% /my disk'"));
        for command in [&["sh", "labs/cargo", "build"], &[env!("CARGO_BIN_EXE_lab"), "grade", "6"]] {
            let errors = printed_text(&run("env", &[&[&*path], &command[..]].concat(), "exit 101"));
            let advice = errors.contains("only 16 MB are free") && errors.contains("`cargo clean`");
            assert_eq!(advice, is_full, "{errors}");
        }
    }
}

#[test]
fn the_run_script_needs_no_executable_bits() {
    let copy = tempfile::tempdir().unwrap();
    for name in ["run", "cargo"] {
        fs::write(copy.path().join(name), fs::read(Path::new(TREE).join("labs").join(name)).unwrap())
            .unwrap();
    }
    let script = copy.path().join("run");
    let result = sh(&[script.to_str().unwrap(), "p", "b", "hello"], r#"echo '{"executable":"/bin/echo"}'"#);
    assert_eq!(result, (Some(0), "hello\n".to_owned(), String::new()));
}

#[test]
fn the_checks_build_as_students_do_and_skip_no_test_in_ci() {
    let folder = tempfile::tempdir().unwrap();
    let show = r#"echo "<${CI-unset} ${CARGO_INCREMENTAL-unset} ${TINYKV_NO_SKIPS-unset}>""#;
    let cargo = cargo_for(&script(folder.path(), "show", show));
    for target in ["test", "ci", "test-full"] {
        let arguments = ["-u", "TINYKV_NO_SKIPS", "CI=true", "CARGO_INCREMENTAL=0", "make", "-s", target];
        let printed = printed_text(&run("env", &arguments, &cargo));
        assert!(printed.contains("<unset unset 1>"), "make {target}: {printed}");
    }
}
