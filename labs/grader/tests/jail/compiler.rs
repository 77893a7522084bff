//! Tests the sandbox in which the grader compiles student code, by building a tiny crate inside it.

use std::fs;
use std::path::Path;
use std::process::Command;

use grader::submission::sandbox;
use tempfile::TempDir;

use crate::{levels, sandboxed, text};

const MANIFEST: &str = "[package]\nname = \"tiny\"\nedition = \"2024\"\n\
                        [lints.rust]\nunsafe_code = \"forbid\"\n[workspace]\n";

/// Creates a temporary directory for testing the compiler's sandbox. Its subfolder `tree` holds a small crate
/// to compile. The file `secret.rs` lies outside that crate, and the sandboxed compiler must not be able to
/// read it.
fn create_crate() -> TempDir {
    let temp_dir = tempfile::tempdir().unwrap();
    for directory in ["tree/src", "scratch"] {
        fs::create_dir_all(temp_dir.path().join(directory)).unwrap();
    }
    for (file, content) in [
        ("tree/Cargo.toml", MANIFEST),
        ("tree/Cargo.lock", "version = 4\n[[package]]\nname = \"tiny\"\nversion = \"0.0.0\"\n"),
        ("tree/src/main.rs", "fn main() { print!(\"{}\", tiny::TEXT); }"),
        ("tree/src/own.txt", "own"),
        ("secret.rs", "pub const SECRET: u8 = 42;"),
    ] {
        fs::write(temp_dir.path().join(file), content).unwrap();
    }
    temp_dir
}

/// Runs the command line `words` in the folder `place/tree`, inside the compiler's sandbox of the strength
/// `level`. Returns whether it succeeded, and what it printed.
fn run(temp_dir: &Path, level: &str, words: &[&str]) -> (bool, String) {
    run_with(sandboxed(sandbox::BUILD_ARGUMENT, level), temp_dir, words)
}

fn run_with(mut command: Command, temp_dir: &Path, words: &[&str]) -> (bool, String) {
    command
        .arg(temp_dir.join("scratch"))
        .arg(temp_dir.join("tree"))
        .args(words)
        .current_dir(temp_dir.join("tree"));
    let output = command.env("CARGO_TERM_COLOR", "never").output().unwrap();
    (output.status.success(), text(&output))
}

const BUILD: [&str; 4] = ["cargo", "build", "--locked", "--offline"];

#[test]
fn crate_builds_at_every_sandbox_level_and_is_not_rebuilt_at_the_others() {
    let levels = levels();
    for level in &levels {
        let temp_dir = create_crate();
        let source = "pub const TEXT: &str = include_str!(\"own.txt\");";
        fs::write(temp_dir.path().join("tree/src/lib.rs"), source).unwrap();
        let (succeeded, output) = run(temp_dir.path(), level, &BUILD);
        assert!(succeeded && output.contains("Compiling tiny"), "{level}: {output}");
        assert_eq!(run(temp_dir.path(), level, &["target/debug/tiny"]), (true, "own".to_owned()));
        for other in &levels {
            let (succeeded, output) = run(temp_dir.path(), other, &BUILD);
            assert!(succeeded && !output.contains("Compiling"), "{other} after {level}: {output}");
        }
    }
}

#[test]
fn a_crate_builds_with_a_moved_cargo_home_whose_configuration_names_other_folders() {
    for level in levels() {
        let (temp_dir, mut command) = (create_crate(), sandboxed(sandbox::BUILD_ARGUMENT, &level));
        let (home, other_folder) = (temp_dir.path().join("cargo"), temp_dir.path().join("elsewhere"));
        let config = format!(
            "[build]\ntarget-dir = {other_folder:?}\nbuild-dir = {other_folder:?}\nrustc-workspace-wrapper = 'none'"
        );
        fs::create_dir(&home).unwrap();
        fs::write(home.join("config.toml"), config).unwrap();
        fs::write(temp_dir.path().join("tree/src/lib.rs"), "pub const TEXT: u8 = 1;").unwrap();
        command.env("CARGO_HOME", home);
        let (succeeded, output) = run_with(command, temp_dir.path(), &BUILD);
        assert!(succeeded && temp_dir.path().join("tree/target/debug/tiny").exists(), "{level}: {output}");
        assert!(!other_folder.exists(), "{level}");
    }
}

#[test]
fn source_cannot_read_outside_the_tree_under_landlock() {
    let temp_dir = create_crate();
    let secret = temp_dir.path().join("secret.rs");
    let sources = [
        format!("pub const S: &str = include_str!({secret:?});"),
        "pub const S: &[u8] = include_bytes!(\"../../secret.rs\");".to_owned(),
        format!("include!({secret:?});"),
        format!("#[path = {secret:?}] pub mod secret;"),
        format!("#![doc = include_str!({secret:?})]"),
        format!("#![debugger_visualizer(gdb_script_file = {secret:?})]"),
    ];
    let build = |level: &str, source: &str| {
        let source = format!("{source}\npub const TEXT: &str = \"{level}\";");
        fs::write(temp_dir.path().join("tree/src/lib.rs"), source).unwrap();
        run(temp_dir.path(), level, &[&BUILD[..], &["--lib"]].concat())
    };
    for level in levels().iter().filter(|level| *level != "limits") {
        for source in &sources {
            let (succeeded, output) = build(level, source);
            let has_landlock = level.starts_with("landlock");
            assert_eq!(succeeded, !has_landlock, "{level}: {source}\n{output}");
            let is_denied = output.to_lowercase().contains("permission denied");
            assert_eq!(is_denied, has_landlock, "{level}: {source}\n{output}");
        }
        // The assembler reads files after macro expansion, so `landlock-1` depends on this lint.
        let (succeeded, output) =
            build(level, &format!("core::arch::global_asm!(r#\".incbin {secret:?}\"#);"));
        assert!(!succeeded && output.contains("unsafe-code"), "{level}: {output}");
    }
}

#[test]
fn source_cannot_read_the_secrets_of_cargo() {
    for level in levels().iter().filter(|level| level.starts_with("landlock")) {
        let temp_dir = create_crate();
        // As in the official image of Rust, cargo's home is in a folder that the compiler may read.
        let (readable, path) = (temp_dir.path().join("rustup"), |file: &str| temp_dir.path().join(file));
        let files = ["rustup/cargo/config.toml", "rustup/cargo/credentials.toml", ".cargo/config.toml"];
        for file in files.map(path) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "[env]\nSITE_KEY = 'secret'").unwrap();
        }
        let toolchain = Command::new("rustc").args(["--print", "sysroot"]).output().unwrap();
        let programs = format!("{}/bin:{}", text(&toolchain).trim(), std::env::var("PATH").unwrap());
        let build = |expression: &str| {
            fs::write(path("tree/src/lib.rs"), format!("pub const TEXT: &str = {expression};")).unwrap();
            let mut command = sandboxed(sandbox::BUILD_ARGUMENT, level);
            command
                .env("RUSTUP_HOME", &readable)
                .env("CARGO_HOME", readable.join("cargo"))
                .env("PATH", &programs);
            command.env("CARGO_HTTP_PROXY", "http://me:secret@proxy.invalid");
            run_with(command, temp_dir.path(), &[&BUILD[..], &["--lib"]].concat())
        };
        let included = files.map(|file| format!("include_str!({:?})", path(file)));
        for expression in
            included.iter().map(String::as_str).chain(["env!(\"SITE_KEY\")", "env!(\"CARGO_HTTP_PROXY\")"])
        {
            let (succeeded, output) = build(expression);
            assert!(!succeeded && output.contains("src/lib.rs:1"), "{level}: {expression}\n{output}");
        }
        let (succeeded, output) = build("include_str!(\"own.txt\")");
        assert!(succeeded, "{level}: {output}");
    }
}

#[test]
fn only_the_test_program_can_include_the_added_tests() {
    for level in levels().iter().filter(|level| level.starts_with("landlock")) {
        let (temp_dir, include) =
            (create_crate(), "pub const TEXT: &str = include_str!(\"../tests/added/own.rs\");");
        let tree = temp_dir.path().join("tree");
        fs::create_dir_all(tree.join("tests/added")).unwrap();
        fs::write(tree.join("tests/added/own.rs"), "hidden").unwrap();
        fs::write(tree.join("src/lib.rs"), include).unwrap();
        let (succeeded, output) = run(temp_dir.path(), level, &BUILD);
        assert!(!succeeded && output.contains("Permission denied"), "{level}: {output}");
        fs::write(tree.join("src/lib.rs"), "").unwrap();
        fs::write(tree.join("src/main.rs"), format!("{include} fn main() {{}}")).unwrap();
        let (succeeded, output) = run(temp_dir.path(), level, &BUILD);
        assert!(succeeded, "{level}: {output}");
    }
}

#[test]
fn a_secret_in_a_directory_that_the_compiler_can_read_is_refused() {
    let (Ok(sandbox), temp_dir) = (sandbox::Sandbox::detect(true), tempfile::tempdir().unwrap()) else {
        return;
    };
    std::os::unix::fs::symlink("/usr/share", temp_dir.path().join("link")).unwrap();
    let check = |path: &Path| {
        sandbox.check_private(Path::new("."), "the key", [path]).map_err(|error| error.to_string())
    };
    for path in [Path::new("/usr/src/course/course.key"), &temp_dir.path().join("link/course.key")] {
        assert!(
            check(path).unwrap_err().contains("could read the key, because the compiler has access to /usr")
        );
    }
    assert_eq!(check(&temp_dir.path().join("course.key")), Ok(()));
}

#[test]
fn compiler_has_resource_limits_at_every_sandbox_level() {
    let temp_dir = create_crate();
    for level in levels() {
        let limits = run(temp_dir.path(), &level, &["sh", "-c", "ulimit -t; ulimit -c"]);
        assert_eq!(limits, (true, "900\n0\n".to_owned()), "{level}");
    }
}

#[test]
fn only_a_compiler_that_exceeds_its_own_limit_gives_a_compile_error() {
    let temp_dir = create_crate();
    for (signal, is_error) in [("XCPU", true), ("ABRT", true), ("KILL", false), ("TERM", false)] {
        let script = format!("\"$RUSTC_WRAPPER\" sh -c 'kill -{signal} $$'");
        let (succeeded, output) = run(temp_dir.path(), "limits", &["sh", "-c", &script]);
        assert_eq!(
            (succeeded, output.contains("exceeded its time")),
            (false, is_error),
            "{signal}: {output}"
        );
    }
}

#[test]
fn build_writes_only_below_target_with_landlock_abi_2_or_later() {
    let temp_dir = create_crate();
    for level in levels().iter().filter(|level| level.starts_with("landlock") && *level != "landlock-1") {
        let script = "for file in target/a src/a ../a; do (: >$file) 2>/dev/null && echo $file; done";
        assert_eq!(run(temp_dir.path(), level, &["sh", "-c", script]).1, "target/a\n", "{level}");
    }
}
