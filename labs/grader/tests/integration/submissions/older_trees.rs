//! Tests trees in which the course has moved or removed a given file since it was handed out.

use std::path::Path;

use course::handout;
use course::tree::{Content, Files};
use labs::submission::Effect;

use crate::submissions::{GRADER, SOLVED_2AA, append, notes, on_disk};

/// Returns a tree that was handed out with the given `file`, which the current course lacks.
fn handed_out_with(file: &str, text: &str) -> Files {
    let mut files = SOLVED_2AA.clone();
    files.remove(Path::new(handout::FILE));
    files.insert(file.into(), Content::new(text));
    let manifest = super::text(&files, "labs/parts/2b.toml").replacen(
        "restore = [",
        &format!("restore = [{file:?},"),
        1,
    );
    files.insert("labs/parts/2b.toml".into(), Content::new(manifest));
    handout::add_to(files).unwrap()
}

#[test]
fn a_removed_file_is_not_the_students_code_and_a_change_to_it_is_reported() {
    let removed = "kv/src/raftstore/removed.rs";
    let tree = on_disk(&handed_out_with(removed, "struct Given;"));
    let prepared = GRADER.prepare(tree.path(), &["cluster"]).unwrap();
    assert_eq!(prepared.assembly.notes, []);
    assert!(!prepared.written.contains_key(Path::new(removed)), "the file would change the student's seeds");

    append(&tree.path().join(removed), "fn added() {}");
    let replaced = notes(&GRADER.prepare(tree.path(), &["cluster"]).unwrap(), Effect::Replaced);
    assert!(replaced.starts_with(&format!("{removed}:1 The course no longer has this file")), "{replaced}");
}

#[test]
fn a_tree_without_its_handout_may_be_outdated() {
    let tree = on_disk(&SOLVED_2AA);
    assert!(!GRADER.prepare(tree.path(), &["raft"]).unwrap().may_be_outdated);
    std::fs::remove_file(tree.path().join(handout::FILE)).unwrap();
    assert!(GRADER.prepare(tree.path(), &["raft"]).unwrap().may_be_outdated);
}
