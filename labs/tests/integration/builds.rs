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
    let manifest =
        format!("[workspace]\nresolver = '3'\nmembers = ['kv/cli']\nexclude = ['foreign']\n{profiles}");
    fs::write(root.path().join("Cargo.toml"), manifest).unwrap();
    let script = r#"
        package() {
            mkdir -p $1/src && touch $1/src/lib.rs
            printf '[package]\nname = "%s"\nedition = "2024"\n%b\n' "$2" "$3" >$1/Cargo.toml
        }
        package own own '[lib]\nproc-macro = true'
        package foreign foreign '[lib]\nproc-macro = true'
        package kv/cli show '[dependencies]\nown.path = "../../own"\nforeign.path = "../../foreign"'
        mkdir labs kv/cli/src/inner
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

/// Runs a script that must succeed, and returns its standard output.
fn run(root: &TempDir, script: &str) -> String {
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).current_dir(root).env("TREE", TREE).env("CARGO_TARGET_DIR", "target");
    let output = shell.output().unwrap();
    assert!(output.status.success(), "{script}\n{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

const SHOW: &str = "sh labs/run --profile=quick show show";

#[test]
fn a_file_with_an_old_date_is_compiled() {
    let root = workspace();
    let value_after = |edit: &str| {
        let old = "old() { echo \"pub const N: u8 = $1;\" >$2; touch -t 198001020000 $2; }";
        run(&root, &format!("{old}; (cd kv/cli/src; {edit}); {SHOW}"))[..1].to_owned()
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
fn saved_and_unchanged_files_keep_their_dates() {
    let root = workspace();
    let files = ["kv/cli/src/lib.rs", "kv/cli/src/inner/value.rs", "kv/cli/build.rs"];
    let dates = || files.map(|file| fs::metadata(root.path().join(file)).unwrap().modified().unwrap());
    let save = "for file in kv/cli/build.rs kv/cli/src/inner/value.rs; do cp $file new; mv new $file; done";
    // The clock of the sources is ahead of that of the target folders.
    let skew = "find target other -type f -exec touch -t 198001020000 {} +";
    for change in ["true", save, skew] {
        run(&root, change);
        let before = dates();
        run(&root, "for to in target other target; do CARGO_TARGET_DIR=$to sh labs/touch-changed; done");
        assert_eq!(dates(), before, "{change}");
    }
}

#[test]
fn only_a_release_depends_on_the_repository() {
    let root = workspace();
    assert_eq!(run(&root, &format!("git init -q; {SHOW}")), "1 None");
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
fn preferences_for_releases_do_not_change_the_graded_tests() {
    let commands = compiler_commands(&workspace(), "quick");
    let library = commands.iter().find(|line| line.contains("--crate-name show")).unwrap();
    assert!(["panic=", "strip=", "plugin-lto"].iter().all(|flag| !library.contains(flag)), "{library}");
}

#[test]
fn no_profile_strips_a_procedural_macro() {
    let root = workspace();
    for profile in ["dev", "test", "quick", "soak", "release"] {
        let mut macros = compiler_commands(&root, profile);
        macros.retain(|line| line.contains("--crate-type proc-macro"));
        assert_eq!(macros.len(), 2, "{macros:#?}");
        assert!(macros.iter().all(|line| !line.contains("strip=")), "{profile}: {macros:#?}");
    }
}
