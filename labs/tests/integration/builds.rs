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
    // With CI set, cargo does not build incrementally.
    shell.env_remove("CI").env("CARGO_HOME", root.path().join("home"));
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

/// A build that is killed leaves its last cache in use, so the compiler must not have changed that cache through hard
/// links. A signal would not always arrive at the right moment, so the build completes, and the old cache is put back.
#[test]
fn an_edit_that_was_undone_after_an_interrupted_build_is_not_run() {
    let script = r#"
        set_value() { echo "pub fn get(n: usize) -> usize { n * $1 }" >kv/cli/src/inner/value.rs; }
        echo 'pub mod user { pub fn get(n: usize) -> usize { crate::inner::value::get(n) + 10 } }' >>kv/cli/src/lib.rs
        echo 'fn main() { print!("{}", show::user::get(std::env::args().count())) }' >kv/cli/src/main.rs
        set_value 3; sh labs/cargo build
        cp -pR target/debug/incremental old
        (cd target/debug/incremental; find . -name '*.bc' | while read -r file; do ln -f $file "../../../old/$file"; done)
        set_value 5; cargo build
        rm -r target/debug/incremental; find target -name 'libshow-*.rlib' -exec rm {} +
        mv old target/debug/incremental
        set_value 3; sh labs/run show show
    "#;
    assert_eq!(run(&workspace(), script), "13");
}

#[test]
fn a_restored_file_is_recompiled_wherever_cargo_puts_its_files() {
    let config =
        |folder: &str, line: &str| format!("mkdir -p {folder}; echo 'build.{line}' >{folder}/config.toml");
    for settings in [
        r#"export CARGO_TARGET_DIR='a "b" [c]'"#,
        "export CARGO_BUILD_TARGET_DIR=$PWD/moved",
        &config(".cargo", r#"target-dir = "moved""#),
        &config("home", r#"build-dir = "{cargo-cache-home}/{workspace-path-hash}""#),
        "export CARGO_BUILD_BUILD_DIR='{workspace-root}/moved' CARGO_BUILD_TARGET=host-tuple",
    ] {
        let root = workspace();
        fs::write(root.path().join("settings"), settings).unwrap();
        let file = "kv/cli/src/inner/value.rs";
        let restore = format!("echo 'pub const N: u8 = 4;' >{file}; touch -t 198001020000 {file}");
        let shown = run(&root, &format!("{RUN_SHOW_PROGRAM}; {restore}; {RUN_SHOW_PROGRAM}"));
        assert_eq!(shown, "1 None4 None", "{settings}");
    }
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
