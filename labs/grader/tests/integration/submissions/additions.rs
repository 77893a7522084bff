//! Fields and variants that students add to the course's types.

use std::path::Path;

use labs::submission::Effect;

use crate::submissions::{GRADER, SOLVED_2AA, notes, on_disk, replace, text};

#[test]
fn struct_literals_in_tests_get_the_field_that_a_student_added() {
    let tree = on_disk(&SOLVED_2AA);
    replace(&tree, "raft/src/types.rs", "pub struct LogId {", "pub struct LogId { own: u8,");
    let prepared = GRADER.prepare(tree.path(), &["raft"]).unwrap();
    let files = &prepared.assembly.files;
    assert!(notes(&prepared, Effect::Assumed).contains("your additions to `LogId`"));
    assert!(text(files, "raft/src/types.rs").contains("pub own: u8"));
    assert!(text(files, "tests/raft/src/core/answer.rs").contains("LogId { term index  + own }"));
    let is_completed = |file: &Path| text(files, file).contains("LogId { own: 0, ");
    assert!(files.keys().any(|file| file.starts_with("tests/raft/src") && is_completed(file)));
}

#[test]
fn match_arms_for_an_added_variant_are_kept_in_given_code() {
    let tree = on_disk(&SOLVED_2AA);
    let file = "kv/src/raftstore/error.rs";
    replace(&tree, file, "    Invalid(String),", "    Invalid(String), #[error(\"own\")] Own,");
    replace(
        &tree,
        file,
        "Error::Invalid(_) | Error::Raft(_)",
        "Error::Own | Error::Invalid(_) | Error::Raft(_)",
    );
    let prepared = GRADER.prepare(tree.path(), &["cluster"]).unwrap();
    assert_eq!(notes(&prepared, Effect::Replaced), "");
    assert!(text(&prepared.assembly.files, file).contains("Error::Own | Error::Invalid(_)"));
}
