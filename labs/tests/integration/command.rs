//! Tests that `lab`, the course's command-line grading tool, rejects bad arguments and prints its version.

use std::process::{Command, Output};

fn lab(arguments: &[&str]) -> (Option<i32>, String) {
    let tree = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    let lab = Command::new(env!("CARGO_BIN_EXE_lab")).args(arguments).current_dir(tree).output();
    let Output { status, stderr, .. } = lab.expect("lab starts");
    (status.code(), String::from_utf8_lossy(&stderr).into_owned())
}

#[test]
fn grading_with_zero_seeds_is_a_usage_error() {
    let (status, stderr_text) = lab(&["grade", "2aa", "--seeds", "0"]);
    assert_eq!(status, Some(2));
    assert!(stderr_text.contains("--seeds"), "{stderr_text}");
}

#[test]
fn an_unwritable_result_file_is_reported_before_grading() {
    let (status, stderr_text) = lab(&["grade", "2aa", "--json", "no/such/folder/result.json"]);
    assert_eq!(status, Some(3));
    assert!(stderr_text.contains("cannot write no/such/folder/result.json"), "{stderr_text}");
}

#[test]
fn the_version_names_the_commit() {
    let tree = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let commit = course::tree::commit(&tree).unwrap_or("unknown commit".into());
    let output = Command::new(env!("CARGO_BIN_EXE_lab")).arg("--version").output().expect("lab starts");
    let expected = format!("lab {} (development build, tree at {commit})\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected);
}
