//! Tests the bug hunts as far as that needs no build. `lab-staff step hunts` plays them.

use std::path::Path;
use std::process::Command;

use course::tree::{self, Content};
use labs::hunt::{self, Hunt};
use stamper::{Level, Open};
use tempfile::TempDir;

fn student_tree(level: Level, from: &str) -> TempDir {
    let (root, tree) = (Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), tempfile::tempdir().unwrap());
    level.stamper(&root).unwrap().stamp(&Open::From(from.into()), tree.path(), false).unwrap();
    tree
}

/// Runs `lab hunt` with a cargo that always fails, and returns what it prints.
fn lab_hunt(tree: &TempDir, arguments: &[&str]) -> String {
    let mut lab = Command::new(env!("CARGO_BIN_EXE_lab"));
    let output = lab.arg("hunt").args(arguments).current_dir(tree).env("CARGO", "false").output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn each_bug_is_in_given_code_at_both_levels() {
    for level in [Level::Guided, Level::Open] {
        let tree = student_tree(level, "1");
        let hunts = Hunt::all(tree.path()).unwrap();
        assert!(hunts.len() >= 6);
        for hunt in &hunts {
            assert!(tree.path().join(format!("labs/hunts/{}.json", hunt.name)).exists());
            let mut files = hunt::files_of_copy(tree.path(), hunt).expect(&hunt.name);
            assert!(!files.keys().any(|file| file.starts_with("labs/hunts")), "the copy gives the bug away");
            hunt.wrong_fix.iter().for_each(|edit| edit.apply(&mut files).expect(&hunt.name));
        }
    }
}

#[test]
fn a_hunt_needs_its_part_and_changes_only_its_copy() {
    let tree = student_tree(Level::Guided, "2b");
    // As an editor on Windows saves it.
    let caller = tree.path().join("tests/raft/src/sim/drive.rs");
    std::fs::write(&caller, course::read_text(&caller).unwrap().replace('\n', "\r\n")).unwrap();
    let before = tree::files(tree.path(), &[]).unwrap();
    assert!(lab_hunt(&tree, &[]).ends_with("Next: make hunt HUNT=two-commands\n"));
    assert!(lab_hunt(&tree, &["stale-read"]).contains("needs full points in `make project2b`"));
    assert!(lab_hunt(&tree, &["two-history"]).contains("Did you mean `make hunt HUNT=two-histories`?"));

    let (copy, notes) = (tree.path().join("target/hunts/two-histories"), Path::new("notes.txt"));
    let edit = |folder: &Path| tree::files(folder, &[]).unwrap().remove(notes);
    assert!(lab_hunt(&tree, &["two-histories"]).contains("planted a bug"));
    std::fs::write(copy.join(notes), "mine").unwrap();
    assert!(!lab_hunt(&tree, &["two-histories"]).contains("planted a bug"));
    let status = Command::new("git").args(["status", "--short"]).current_dir(&copy).output().unwrap();
    assert_eq!(status.stdout, b"?? notes.txt\n");
    assert_eq!(edit(&copy), Some(Content::new("mine")));
    lab_hunt(&tree, &["two-histories", "--restart"]);
    assert_eq!((edit(&copy), edit(&copy.with_extension("old"))), (None, Some(Content::new("mine"))));
    assert!(tree::files(tree.path(), &[]).unwrap() == before);
}
