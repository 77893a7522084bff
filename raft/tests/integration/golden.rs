//! Runs the golden scripts in `tests/golden/*.txt`, which together specify the behavior of this crate.
//!
//! A script is a list of blocks. Each block has a comment that says what will happen and what to look for,
//! then commands ([`env::syntax::Command`] lists them), and after `---` the resulting events, one per line.
//! The commands are written by hand, and this command generates the events:
//!
//! ```text
//! UPDATE_GOLDENFILES=1 cargo test -p tinykv-raft --test integration golden::
//! ```
//!
//! Review the generated output before you commit it, because a change in it is a change in behavior. The
//! scripts also fix choices that the protocol leaves open, such as the order of messages and the rejection
//! hints. They are therefore regression tests for this implementation, and are not used for grading.

use std::path::{Path, PathBuf};

use crate::env;

fn scripts() -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let entries = std::fs::read_dir(dir).expect("the folder of scripts is there");
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("a readable folder").path()).collect();
    paths.retain(|path| path.file_name().is_some_and(|name| !name.as_encoded_bytes().starts_with(b".")));
    paths.sort();
    paths
}

/// Runs every script, and lists all whose output differs from the recorded one. With the environment variable
/// `SCRIPT=name`, runs only the scripts whose file name contains `name`.
#[test]
fn golden_scripts_match_their_recorded_output() {
    let name_filter = std::env::var("SCRIPT").unwrap_or_default();
    let mut failures = Vec::new();
    for path in scripts() {
        let name = path.file_stem().expect("a file name").to_string_lossy().into_owned();
        if !name.contains(&name_filter) {
            continue;
        }
        let run = || goldenscript::run(&mut env::Cluster::default(), &path);
        match std::panic::catch_unwind(run) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => failures.push(format!("{name}: {error}")),
            Err(_) => failures.push(name),
        }
    }
    assert!(failures.is_empty(), "{} scripts differ or fail:\n{}", failures.len(), failures.join("\n"));
}

/// Checks that two runs of each script produce the same transcript, so that no ordering in the Raft core is
/// random.
#[test]
fn golden_scripts_are_deterministic() {
    for path in scripts() {
        let input = std::fs::read_to_string(&path).expect("a readable script");
        let run =
            || goldenscript::generate(&mut env::Cluster::default(), &input).expect("it ran a moment ago");
        assert_eq!(run(), run(), "{}", path.display());
    }
}
