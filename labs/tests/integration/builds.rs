//! Tests the course's profiles and build scripts with the real cargo, in a workspace of a few lines.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

const TREE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Returns a workspace with the course's profiles and scripts. Its program `show` is in the place of `tinykv-cli`, and
/// prints the constant in `kv/cli/src/inner/value.rs` and the embedded commit.
fn workspace() -> TempDir {
    let root = tempfile::tempdir().unwrap();
    let manifest = fs::read_to_string(format!("{TREE}/Cargo.toml")).unwrap();
    let profiles = &manifest[manifest.find("[profile.dev]").unwrap()..];
    let manifest = format!("[workspace]\nresolver = '3'\nmembers = ['kv/cli']\n{profiles}");
    fs::write(root.path().join("Cargo.toml"), manifest).unwrap();
    let script = r#"
        mkdir -p labs kv/cli/src/inner
        printf '[package]\nname = "show"\nedition = "2024"\n' >kv/cli/Cargo.toml
        find "$TREE/labs" -maxdepth 1 -type f -exec cp {} labs ';'
        for file in rust-toolchain.toml kv/cli/build.rs kv/cli/src/origin.rs; do cp "$TREE/$file" $file; done
        cd kv/cli/src
        echo 'pub mod inner { pub mod value; }' >lib.rs
        echo 'pub const N: u8 = 1;' >inner/value.rs
        echo 'fn main() { print!("{} {:?}", show::inner::value::N, option_env!("TINYKV_COMMIT")) }' >main.rs
    "#;
    run(&root, script);
    root
}

/// Runs a script that must succeed, and returns its standard output. It has no settings of cargo but those that the
/// workspace's file `settings` exports.
fn run(root: &TempDir, script: &str) -> String {
    let mut shell = Command::new("sh");
    shell
        .args(["-ec", &format!("touch settings; . ./settings\n{script}")])
        .current_dir(root)
        .env("TREE", TREE);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("CARGO_")) {
        shell.env_remove(name);
    }
    shell.env("CARGO_HOME", root.path().join("home"));
    let output = shell.output().unwrap();
    assert!(output.status.success(), "{script}\n{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

const RUN_SHOW_PROGRAM: &str = "sh labs/run --profile=quick show show";

#[test]
fn an_edited_file_with_an_old_modification_time_is_recompiled() {
    let root = workspace();
    let value_after = |edit: &str| {
        let old = "old() { echo \"pub const N: u8 = $1;\" >$2; touch -t 198001020000 $2; }";
        run(&root, &format!("{old}; (cd kv/cli/src; {edit}); {RUN_SHOW_PROGRAM}"))[..1].to_owned()
    };
    assert_eq!(value_after("mkdir saved; old 4 saved/value.rs"), "1");
    assert_eq!(value_after("old 2 copy; mv copy inner/value.rs"), "2");
    assert_eq!(value_after("old 3 copy; cp -p copy inner/value.rs"), "3");
    assert_eq!(value_after("rm -r inner; mv saved inner"), "4");
    // Only cargo sees the version in between.
    let build = "(cd ../../..; cargo build --profile quick)";
    let edit = format!("old 5 inner/value.rs; touch inner/value.rs; {build}; old 4 inner/value.rs");
    assert_eq!(value_after(&edit), "4");
    // The restored copy is newer than the last run.
    let edit = format!("old 6 copy; touch copy inner/value.rs; {build}; sleep 2; mv copy inner/value.rs");
    assert_eq!(value_after(&edit), "6");
    let messages = run(&root, "sh labs/cargo build --profile quick --message-format=json");
    assert!(!messages.contains(r#""fresh":false"#), "unchanged code was compiled again: {messages}");
}

#[test]
fn an_edit_after_the_clock_has_stepped_back_is_compiled() {
    let root = workspace();
    run(&root, &format!("{RUN_SHOW_PROGRAM}; find target -type f -exec touch -t 209901020000 {{}} +"));
    let edit = "echo 'pub const N: u8 = 2;' >kv/cli/src/inner/value.rs";
    assert_eq!(&run(&root, &format!("{edit}; {RUN_SHOW_PROGRAM}"))[..1], "2");
}

#[test]
fn files_saved_without_changes_keep_their_modification_times() {
    let root = workspace();
    let files = ["kv/cli/src/lib.rs", "kv/cli/src/inner/value.rs", "kv/cli/build.rs"];
    let modification_times =
        || files.map(|file| fs::metadata(root.path().join(file)).unwrap().modified().unwrap());
    let save = "for file in kv/cli/build.rs kv/cli/src/inner/value.rs; do cp $file new; mv new $file; done";
    // The clock of the sources is ahead of that of the target folders.
    let skew = "find target other -type f -exec touch -t 198001020000 {} +";
    for change in ["true", save, skew] {
        run(&root, change);
        let before = modification_times();
        run(&root, "for to in target other target; do sh labs/touch-changed $to $to; done");
        assert_eq!(modification_times(), before, "{change}");
    }
}

#[test]
fn only_a_release_build_embeds_the_git_commit() {
    let root = workspace();
    assert_eq!(run(&root, &format!("git init -q; {RUN_SHOW_PROGRAM}")), "1 None");
    assert_eq!(run(&root, "sh labs/run --release show show"), r#"1 Some("unknown commit")"#);
}

/// Returns the compiler's command lines in a build with `profile`, for a user with preferences for releases.
fn compiler_commands(root: &TempDir, profile: &str) -> Vec<String> {
    let preferences =
        "CARGO_PROFILE_RELEASE_PANIC=abort CARGO_PROFILE_RELEASE_STRIP=true CARGO_PROFILE_RELEASE_LTO=true";
    let output = run(
        root,
        &format!("rm -rf target; {preferences} cargo build -v -p show --lib --profile {profile} 2>&1"),
    );
    output.lines().filter(|line| line.contains("Running `")).map(str::to_owned).collect()
}

#[test]
fn release_profile_overrides_do_not_affect_the_graded_build() {
    let commands = compiler_commands(&workspace(), "quick");
    let library = commands.iter().find(|line| line.contains("--crate-name show")).unwrap();
    assert!(["panic=", "strip=", "plugin-lto"].iter().all(|flag| !library.contains(flag)), "{library}");
}

/// Returns the command that makes the program of [`interrupt`] print `value`.
fn set_value(value: u8) -> String {
    format!("echo 'pub fn get(n: usize) -> usize {{ n * {value} }}' >kv/cli/src/inner/value.rs")
}

/// Interrupts an optimised build after the value has changed from 3 to 5. The compiler has then overwritten the files
/// `pattern` of its last cache through hard links, and has not replaced that cache.
///
/// A signal would not always arrive at that moment, so the build completes, and the old cache is put back.
fn interrupt(root: &TempDir, pattern: &str) {
    let (first, second) = (set_value(3), set_value(5));
    let script = format!(
        r#"
        echo 'pub mod inner {{ pub mod value; }}' >kv/cli/src/lib.rs
        echo 'pub mod user {{ pub fn get(n: usize) -> usize {{ crate::inner::value::get(n) + 10 }} }}' >>kv/cli/src/lib.rs
        echo 'fn main() {{ print!("{{}}", show::user::get(std::env::args().count()) - 10) }}' >kv/cli/src/main.rs
        {first}; sh labs/cargo build
        cache=$(find "$PWD" -path '*/incremental/show-*' -name thin-lto-past-keys.bin | head -n 1)
        profile=${{cache%/incremental/*}} old=$PWD/old
        cp -pR "$profile/incremental" old
        (cd "$profile/incremental"; find . -name '{pattern}' | while read -r file; do ln -f $file "$old/$file"; done)
        {second}; cargo build
        rm -r "$profile/incremental"; find "$profile" -name 'libshow-*.rlib' -exec rm {{}} +
        mv old "$profile/incremental"
        "#
    );
    run(root, &script);
}

/// Runs `before` and then the optimised program. Returns its output, and whether the build has reported a repair.
fn run_program_after(root: &TempDir, before: &str) -> (String, bool) {
    let output = run(root, &format!("{before}; sh labs/run show show 2>errors || true"));
    (output, run(root, "cat errors").contains("damaged the cache of show,"))
}

#[test]
fn an_edit_that_was_undone_after_an_interrupted_build_is_not_run() {
    let root = workspace();
    interrupt(&root, "*.bc");
    assert_eq!(run_program_after(&root, &set_value(3)), ("3".to_owned(), true));
    let compile_error =
        format!("echo broken >kv/cli/src/inner/value.rs; ! sh labs/cargo build; {}", set_value(4));
    assert_eq!(run_program_after(&root, &compile_error), ("4".to_owned(), false), "the cache was intact");
    assert_eq!(
        run_program_after(&root, &set_value(6)),
        ("6".to_owned(), false),
        "the last build was complete"
    );
}

#[test]
fn a_build_recovers_after_cargo_has_used_a_damaged_cache() {
    let root = workspace();
    interrupt(&root, "*lto*");
    assert!(run(&root, "! cargo build 2>&1").contains("ndefined"));
    assert_eq!(run_program_after(&root, "true"), ("5".to_owned(), true));
}

#[test]
fn builds_recover_wherever_cargo_puts_its_files() {
    let config =
        |folder: &str, line: &str| format!("mkdir -p {folder}; echo 'build.{line}' >{folder}/config.toml");
    let mut failures = Vec::new();
    for settings in [
        r#"export CARGO_TARGET_DIR='a "b" [c]'"#,
        "export CARGO_BUILD_TARGET_DIR=$PWD/moved",
        &config(".cargo", r#"target-dir = "moved""#),
        &config("home", r#"build-dir = "{cargo-cache-home}/{workspace-path-hash}""#),
        "export CARGO_BUILD_BUILD_DIR='{workspace-root}/moved' CARGO_BUILD_TARGET=host-tuple",
        "export RUSTC_BOOTSTRAP=1 CARGO_UNSTABLE_BUILD_DIR_NEW_LAYOUT=true",
    ] {
        let root = workspace();
        fs::write(root.path().join("settings"), settings).unwrap();
        interrupt(&root, "*.bc");
        let undone = run_program_after(&root, &set_value(3));
        let restore = format!("{}; touch -t 198001020000 kv/cli/src/inner/value.rs", set_value(4));
        let restored = run_program_after(&root, &restore);
        interrupt(&root, "*lto*");
        let unlinkable = run_program_after(&root, "if cargo build; then exit 1; fi");
        let shown = [&undone, &restored, &unlinkable].map(|(value, is_repaired)| (&**value, *is_repaired));
        if shown != [("3", true), ("4", false), ("5", true)] {
            failures.push(format!("{settings}: {shown:?}"));
        }
        assert!(!settings.contains("TARGET_DIR") || !root.path().join("target").exists(), "{settings}");
    }
    assert_eq!(failures, [""; 0]);
}

#[test]
fn the_second_workspace_builds_in_the_folders_of_the_first() {
    let script = r#"
        mkdir -p .cargo labs/programs/src; echo 'fn main() {}' >labs/programs/src/main.rs
        printf '[workspace]\n[package]\nname = "server"\nedition = "2024"' >labs/programs/Cargo.toml
        printf '[build]\nbuild-dir = "{workspace-root}/caches"' >.cargo/config.toml
        sh labs/run --manifest-path=labs/programs/Cargo.toml server server
        ls -d target/debug/server caches/debug/incremental/server-*; ls labs/programs
    "#;
    assert!(run(&workspace(), script).ends_with("\nCargo.lock\nCargo.toml\nsrc\n"));
}

#[test]
fn the_check_of_a_submission_does_not_replace_the_students_build() {
    let (root, build_dir) = (workspace(), tempfile::tempdir().unwrap());
    let script = format!(
        r#"mkdir -p .cargo suite/src; touch suite/src/lib.rs
        printf '[package]\nname = "raft-tests"\nedition = "2024"' >suite/Cargo.toml
        printf '[workspace]\nresolver = "3"\nmembers = ["suite"]' >Cargo.toml
        echo 'build.build-dir = {:?}' >.cargo/config.toml"#,
        build_dir.path()
    );
    run(&root, &script);
    assert!(labs::grade::build::check(root.path(), "raft").unwrap().is_none());
    assert!(!build_dir.path().join("debug").exists());
}

#[test]
fn a_real_linker_error_is_retried_once_and_shown() {
    let root = workspace();
    let script = r#"
        echo 'unsafe extern "C" { safe fn missing(); } fn main() { missing() }' >kv/cli/src/main.rs
        printf '#!/bin/sh\n[ $1 = -V ] || echo >>runs; exec cargo "$@"' >counting && chmod +x counting
        ! CARGO=./counting sh labs/cargo build 2>&1
    "#;
    assert!(run(&root, script).contains("missing"));
    assert_eq!(run(&root, "cat runs"), "\n\n");
}
