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
    // `make ci` turns the incremental caches off.
    shell.env_remove("CARGO_INCREMENTAL");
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

/// Returns the command that makes the program of [`interrupted_workspace`] print `value`.
fn set_value(value: u8) -> String {
    format!("echo 'pub fn get(n: usize) -> usize {{ n * {value} }}' >kv/cli/src/inner/value.rs")
}

/// Returns a workspace whose optimised build was interrupted after the value had changed from 3 to 5. The compiler has
/// overwritten the files `pattern` of its last cache through hard links, and has not replaced that cache.
///
/// A signal would not always arrive at that moment, so the build completes, and the old cache is put back.
fn interrupted_workspace(pattern: &str) -> TempDir {
    let (root, first, second) = (workspace(), set_value(3), set_value(5));
    let script = format!(
        r#"
        echo 'pub mod user {{ pub fn get(n: usize) -> usize {{ crate::inner::value::get(n) + 10 }} }}' >>kv/cli/src/lib.rs
        echo 'fn main() {{ print!("{{}}", show::user::get(std::env::args().count()) - 10) }}' >kv/cli/src/main.rs
        {first}; sh labs/cargo build
        cp -pR target/debug/incremental old
        (cd target/debug/incremental; find . -name '{pattern}' -exec ln -f {{}} ../../../old/{{}} ';')
        {second}; cargo build
        rm -r target/debug/incremental target/debug/deps/libshow-*.rlib
        mv old target/debug/incremental
        "#
    );
    run(&root, &script);
    root
}

/// Runs `before` and then the optimised program. Returns its output, and whether the build has reported a repair.
fn show_after(root: &TempDir, before: &str) -> (String, bool) {
    let output = run(root, &format!("{before}; sh labs/run show show 2>errors"));
    (output, run(root, "cat errors").contains("damaged the cache of show,"))
}

#[test]
fn an_edit_that_was_undone_after_an_interrupted_build_is_not_run() {
    let root = interrupted_workspace("*.bc");
    assert_eq!(show_after(&root, &set_value(3)), ("3".to_owned(), true));
    let compile_error =
        format!("echo broken >kv/cli/src/inner/value.rs; ! sh labs/cargo build; {}", set_value(4));
    assert_eq!(show_after(&root, &compile_error), ("4".to_owned(), false), "the cache was intact");
    assert_eq!(show_after(&root, &set_value(6)), ("6".to_owned(), false), "the last build was complete");
}

#[test]
fn a_build_recovers_after_cargo_has_used_a_damaged_cache() {
    let root = interrupted_workspace("*lto*");
    assert!(run(&root, "! cargo build 2>&1").contains("ndefined"));
    assert_eq!(show_after(&root, "true"), ("5".to_owned(), true));
}

#[test]
fn a_real_linker_error_is_retried_once_and_shown() {
    let root = workspace();
    let script = r#"
        echo 'unsafe extern "C" { safe fn missing(); } fn main() { missing() }' >kv/cli/src/main.rs
        printf '#!/bin/sh\necho >>runs; exec cargo "$@"' >counting && chmod +x counting
        ! CARGO=./counting sh labs/cargo build 2>&1
    "#;
    assert!(run(&root, script).contains("missing"));
    assert_eq!(run(&root, "cat runs"), "\n\n");
}
