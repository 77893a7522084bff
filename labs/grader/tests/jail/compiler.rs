//! Tests the sandbox in which the grader compiles student code, by building a tiny crate inside it.

use std::fs;
use std::path::Path;
use std::process::Command;

use grader::sandbox;
use tempfile::TempDir;

use crate::{levels, sandboxed, text};

const MANIFEST: &str = "[package]\nname = \"tiny\"\nedition = \"2024\"\n\
                        [lints.rust]\nunsafe_code = \"forbid\"\n[workspace]\n";

/// Creates a temporary directory for testing the compiler's sandbox. Its subfolder `tree` holds a small crate
/// to compile. The file `secret.rs` lies outside that crate, and the sandboxed compiler must not be able to
/// read it.
fn place() -> TempDir {
    let place = tempfile::tempdir().unwrap();
    for directory in ["tree/src", "scratch"] {
        fs::create_dir_all(place.path().join(directory)).unwrap();
    }
    for (file, content) in [
        ("tree/Cargo.toml", MANIFEST),
        ("tree/Cargo.lock", "version = 4\n[[package]]\nname = \"tiny\"\nversion = \"0.0.0\"\n"),
        ("tree/src/main.rs", "fn main() { print!(\"{}\", tiny::TEXT); }"),
        ("tree/src/own.txt", "own"),
        ("secret.rs", "pub const SECRET: u8 = 42;"),
    ] {
        fs::write(place.path().join(file), content).unwrap();
    }
    place
}

/// Runs the command line `words` in the folder `place/tree`, inside the compiler's sandbox of the strength
/// `level`. Returns whether it succeeded, and what it printed.
fn run(place: &Path, level: &str, words: &[&str]) -> (bool, String) {
    run_with(sandboxed(sandbox::BUILD_ARGUMENT, level), place, words)
}

fn run_with(mut command: Command, place: &Path, words: &[&str]) -> (bool, String) {
    command.arg(place.join("scratch")).arg(place.join("tree")).args(words).current_dir(place.join("tree"));
    let output = command.env("CARGO_TERM_COLOR", "never").output().unwrap();
    (output.status.success(), text(&output))
}

const BUILD: [&str; 4] = ["cargo", "build", "--locked", "--offline"];

#[test]
fn a_crate_builds_at_every_level_and_stays_fresh_at_the_others() {
    let levels = levels();
    for level in &levels {
        let place = place();
        let source = "pub const TEXT: &str = include_str!(\"own.txt\");";
        fs::write(place.path().join("tree/src/lib.rs"), source).unwrap();
        let (built, said) = run(place.path(), level, &BUILD);
        assert!(built && said.contains("Compiling tiny"), "{level}: {said}");
        assert_eq!(run(place.path(), level, &["target/debug/tiny"]), (true, "own".to_owned()));
        for other in &levels {
            let (built, said) = run(place.path(), other, &BUILD);
            assert!(built && !said.contains("Compiling"), "{other} after {level}: {said}");
        }
    }
}

#[test]
fn a_crate_builds_with_a_moved_cargo_home_whose_configuration_names_other_folders() {
    for level in levels() {
        let (place, mut command) = (place(), sandboxed(sandbox::BUILD_ARGUMENT, &level));
        let (home, elsewhere) = (place.path().join("cargo"), place.path().join("elsewhere"));
        let config = format!(
            "[build]\ntarget-dir = {elsewhere:?}\nbuild-dir = {elsewhere:?}\nrustc-workspace-wrapper = 'none'"
        );
        fs::create_dir(&home).unwrap();
        fs::write(home.join("config.toml"), config).unwrap();
        fs::write(place.path().join("tree/src/lib.rs"), "pub const TEXT: u8 = 1;").unwrap();
        command.env("CARGO_HOME", home);
        let (built, said) = run_with(command, place.path(), &BUILD);
        assert!(built && place.path().join("tree/target/debug/tiny").exists(), "{level}: {said}");
        assert!(!elsewhere.exists(), "{level}");
    }
}

#[test]
fn source_cannot_read_outside_the_tree_under_landlock() {
    let place = place();
    let secret = place.path().join("secret.rs");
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
        fs::write(place.path().join("tree/src/lib.rs"), source).unwrap();
        run(place.path(), level, &[&BUILD[..], &["--lib"]].concat())
    };
    for level in levels().iter().filter(|level| *level != "limits") {
        for source in &sources {
            let (built, said) = build(level, source);
            let has_landlock = level.starts_with("landlock");
            assert_eq!(built, !has_landlock, "{level}: {source}\n{said}");
            assert_eq!(said.contains("Permission denied"), has_landlock, "{level}: {source}\n{said}");
        }
        // The assembler reads files after macro expansion, so `landlock-1` depends on this lint.
        let (built, said) = build(level, &format!("core::arch::global_asm!(r#\".incbin {secret:?}\"#);"));
        assert!(!built && said.contains("unsafe-code"), "{level}: {said}");
    }
}

#[test]
fn the_compiler_has_limits_at_every_level() {
    let place = place();
    for level in levels() {
        let limits = run(place.path(), &level, &["sh", "-c", "ulimit -t; ulimit -c"]);
        assert_eq!(limits, (true, "300\n0\n".to_owned()), "{level}");
    }
}

#[test]
fn a_build_writes_only_below_target_from_landlock_2() {
    let place = place();
    for level in levels().iter().filter(|level| level.starts_with("landlock") && *level != "landlock-1") {
        let script = "for file in target/a src/a ../a; do (: >$file) 2>/dev/null && echo $file; done";
        assert_eq!(run(place.path(), level, &["sh", "-c", script]).1, "target/a\n", "{level}");
    }
}
