//! A test helper that runs shell commands, so that tests can use the course and the grader exactly as
//! students and instructors do.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard};

use course::tree;
use tempfile::TempDir;

use crate::root;

/// Shell functions for the test scripts: `add FILE TEXT` appends to a file, and `change FILE OLD NEW`
/// replaces the first occurrence of a text. `commit` commits all files of a repository.
const FUNCTIONS: &str = r#"
add() { mkdir -p "$(dirname "$1")"; printf '\n%s\n' "$2" >>"$1"; }
commit() { git add -A; git -c user.name=a -c user.email=a@example.invalid commit -qm work; }
change() {
    text=$(cat "$1")
    case $text in *"$2"*) ;; *) echo "$1 has no $2" >&2; exit 9 ;; esac
    printf '%s%s%s\n' "${text%%"$2"*}" "$3" "${text#*"$2"}" >"$1"
}
"#;

/// A lock that lets only one test compile at a time. The tests' copies of the starter code all share one
/// Cargo target folder.
static BUILD_LOCK: Mutex<()> = Mutex::new(());

/// A temporary folder in which commands run.
pub struct Shell {
    temp_dir: TempDir,
    _build_guard: MutexGuard<'static, ()>,
}

impl Shell {
    pub fn new() -> Shell {
        let build_guard = BUILD_LOCK.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        let shell = Shell { temp_dir: tempfile::tempdir().unwrap(), _build_guard: build_guard };
        // The instructor's `make` would rebuild the grader while other tests run it. This cargo reports it as
        // built.
        let grader =
            shell.script("grader", &format!("unset CARGO; exec '{}' \"$@\"", env!("CARGO_BIN_EXE_grader")));
        shell.script("cargo", &format!("echo '{{\"executable\":\"{}\"}}'", grader.display()));
        shell
    }

    pub fn path(&self, relative: &str) -> PathBuf {
        self.temp_dir.path().join(relative)
    }

    pub fn read(&self, relative: &str) -> String {
        fs::read_to_string(self.path(relative)).expect(relative)
    }

    /// Runs a shell script in `folder`, with the additional environment `variables`. Returns whether it
    /// succeeded, and its output.
    ///
    /// In the script, `$PLACE` is this shell's temporary folder, and the function `staff` runs `make` with
    /// its arguments in the course's own tree.
    pub fn try_run(&self, folder: &str, script: &str, variables: &[(&str, &Path)]) -> (bool, String) {
        let staff = "staff() { (unset CARGO_TARGET_DIR; CARGO=$PLACE/cargo make -s -C \"$ROOT\" \"$@\"); }";
        let mut shell = Command::new("sh");
        shell
            .args(["-ec", &format!("exec 2>&1\n{FUNCTIONS}\n{staff}\n{script}")])
            .current_dir(self.path(folder));
        // `make test` and `cargo test` pass their own settings down.
        let is_kept = |name: &str| {
            ["PATH", "HOME", "TMPDIR", "CARGO_HOME", "RUSTUP_HOME"].contains(&name)
                || name.starts_with("SSL_")
                || name.to_lowercase().ends_with("_proxy")
        };
        shell
            .env_clear()
            .envs(std::env::vars().filter(|(name, _)| is_kept(name)))
            .envs(variables.iter().copied());
        shell.env("PLACE", self.temp_dir.path()).env("ROOT", root()).env("GIT_CONFIG_GLOBAL", "/dev/null");
        let output = shell.env("CARGO_TARGET_DIR", root().join("target/students")).output().unwrap();
        (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Runs a script that must succeed and print `expected`.
    pub fn run(&self, folder: &str, script: &str, expected: &str) -> String {
        let (succeeded, output) = self.try_run(folder, script, &[]);
        assert!(succeeded && output.contains(expected), "{script}\nshould print `{expected}`:\n{output}");
        output
    }

    /// Runs a script that must fail and print `expected`.
    pub fn expect_failure(&self, folder: &str, script: &str, expected: &str) {
        let (succeeded, output) = self.try_run(folder, script, &[]);
        assert!(
            !succeeded && output.contains(expected),
            "{script}\nshould fail with `{expected}`:\n{output}"
        );
    }

    /// Copies the course to the folder `instructor`, where the test can edit it as an instructor would. The copy
    /// shares the original's `target` folder.
    pub fn copy_course(&self) {
        tree::write(&tree::of_course(&root(), &[]).unwrap(), &self.path("instructor"), false).unwrap();
        symlink(root().join("target"), self.path("instructor/target")).unwrap();
    }

    /// Returns whether `program` is installed. If it is not, reports that a test was skipped.
    pub fn has(&self, program: &str) -> bool {
        let (is_installed, _) = self.try_run(".", &format!("command -v {program}"), &[]);
        if !is_installed {
            launcher::skip(format!("a test of submissions needs `{program}`"));
        }
        is_installed
    }

    /// Extracts the course at the git commit `release` into a new folder, which is also named `release`.
    /// Returns `false` if the local git history does not contain that commit.
    pub fn check_out(&self, release: &str) -> bool {
        if !self.try_run(".", &format!("git -C \"$ROOT\" cat-file -e {release}"), &[]).0 {
            launcher::skip(format!("release {release} is not in the git history"));
            return false;
        }
        // Cargo compares modification times, and another release may have been built in the same target
        // folder.
        self.run(
            ".",
            &format!("mkdir {release}; git -C \"$ROOT\" archive {release} | tar -xm -C {release}"),
            "",
        );
        self.run(release, "git init -q; git add -A", "");
        true
    }

    fn script(&self, name: &str, text: &str) -> PathBuf {
        let file = self.path(name);
        fs::write(&file, format!("#!/bin/sh\n{text}\n")).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).unwrap();
        file
    }
}
