//! Tests two shell scripts. `labs/cargo`, a wrapper around cargo, must show errors and hide progress lines.
//! `labs/run` must work even if the scripts have lost their executable permission. The tests replace cargo
//! with a stub script.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

const LABS: &str = env!("CARGO_MANIFEST_DIR");

/// Runs `sh` with `arguments`, and with the script `cargo` in place of the real cargo. Returns the exit
/// status, standard output, and standard error without the progress lines that a slow machine adds.
fn run(arguments: &[&str], cargo: &str) -> (Option<i32>, String, String) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("cargo");
    fs::write(&file, format!("#!/bin/sh\n{cargo}\n")).unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).unwrap();
    let output = Command::new("sh").args(arguments).env("CARGO", file).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    let errors = errors.split_inclusive('\n').filter(|line| !line.ends_with(" s\n")).collect();
    (output.status.code(), String::from_utf8(output.stdout).unwrap(), errors)
}

/// Runs the wrapper script `labs/cargo` with a fake cargo that prints `errors` and fails. Returns what the
/// wrapper prints to standard error. `errors` is passed to the shell's `printf`, so it may contain escapes
/// such as `\n`.
fn shown(errors: &str) -> String {
    let (status, _, shown) =
        run(&[&format!("{LABS}/cargo"), "build"], &format!("printf '{errors}' >&2; exit 101"));
    assert_eq!(status, Some(101));
    shown
}

#[test]
fn every_line_of_an_error_is_kept() {
    for error in [
        "error: failed to write `x`\n\nCaused by:\n  No space left on device (os error 28)\n",
        "error: failed to run custom build command\n\nCaused by:\n  --- stderr\n  Compiling it failed\n",
        "error: failed to download\n\nCaused by:\n    Permission denied\n  Running out of retries\n",
    ] {
        assert_eq!(shown(&format!("   Compiling x v1\n{error}")), error);
    }
}

#[test]
fn status_lines_and_progress_bars_are_dropped() {
    let said = "    Updating crates.io index\n  Downloaded x v1\n\\033[1m\\033[92m   Compiling\\033[0m x v1\n    \
                Building [=>  ] 1/9: x  \\r    Building [==> ] 2/9: y  \\r\\033[K\\033[91merror\\033[0m: no linker\n    \
                Finished in 1s\n    Building [===>] 8/9: z  \\r";
    assert_eq!(shown(said), "error: no linker\n");
}

#[test]
fn bytes_that_are_not_text_lose_no_line() {
    assert_eq!(shown("error: \\377\n  Is a directory\n"), "error: \u{fffd}\n  Is a directory\n");
}

#[test]
fn a_log_that_cannot_be_written_is_reported() {
    let script = format!("trap '' XFSZ; ulimit -f 0; exec sh '{LABS}/cargo' build");
    let (status, _, errors) = run(&["-c", &script], "echo 'error: lost' >&2; exit 101");
    assert_eq!(status, Some(101));
    assert!(errors.ends_with("so cargo's messages may be incomplete. Is the disk full?\n"), "{errors}");
}

#[test]
fn run_needs_no_executable_bits() {
    let copy = tempfile::tempdir().unwrap();
    for name in ["run", "cargo"] {
        fs::write(copy.path().join(name), fs::read(Path::new(LABS).join(name)).unwrap()).unwrap();
    }
    let script = copy.path().join("run");
    let result = run(&[script.to_str().unwrap(), "p", "b", "hello"], r#"echo '{"executable":"/bin/echo"}'"#);
    assert_eq!(result, (Some(0), "hello\n".to_owned(), String::new()));
}
