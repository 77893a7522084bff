//! Tests the submission rules on whole student trees. The cases include the starting tree of each part, trees
//! with obfuscated solutions, trees in which the student added code to files that the course provides, and
//! trees from before a change to the course.

use std::fs;
use std::path::{Path, PathBuf};

use course::manifest::Course;
use course::{handout, seal, tree};
use grader::submission::build_dir::BuildDir;
use grader::submission::prepare::Preparer;
use labs::submission::Effect;
use stamper::{Level, Open, Stamper};

use crate::submissions::{GRADER, SOLVED_2AA, append, notes, on_disk, replace, root, stamp, text};

const ALL_SUITES: &[&str] = &["raft", "cluster", "client"];

#[test]
fn reference_solution_is_accepted_without_notes_at_both_levels_obfuscated_or_not() {
    let all_parts = Course::load(&root()).unwrap().parts.into_iter().map(|part| part.id).collect();
    let solved =
        handout::add_to(Stamper::new(&root()).unwrap().files(&Open::AllBut(all_parts)).unwrap().0).unwrap();
    let [guided, open] = [Level::Guided, Level::Open].map(|level| level.stamper(&root()).unwrap().sealed());
    for files in [solved, stamp(&guided, "4c"), stamp(&open, "3c")] {
        assert_eq!(GRADER.prepare(on_disk(&files).path(), ALL_SUITES).unwrap().assembly.notes, []);
    }
}

#[test]
fn part_5_is_handed_out_as_a_skeleton_and_accepts_student_modules() {
    let folder = Path::new("kv/percolator/src");
    let handed_out = SOLVED_2AA.keys().filter_map(|file| file.strip_prefix(folder).ok()?.to_str());
    assert_eq!(Vec::from_iter(handed_out), ["client.rs", "cluster.rs", "error.rs", "lib.rs", "rpc.rs"]);
    let skeleton = text(&SOLVED_2AA, "kv/percolator/src/client.rs");
    assert!(!skeleton.contains("mod ") && skeleton.contains("pub struct Transaction {}"), "{skeleton}");

    // The student's module has the name of one in the reference solution.
    let tree = on_disk(&SOLVED_2AA);
    append(&tree.path().join("kv/percolator/src/client.rs"), "mod locks;");
    append(&tree.path().join("kv/percolator/src/client/locks.rs"), "fn mine() {}");
    let assembly = GRADER.prepare(tree.path(), &["client"]).unwrap().assembly;
    assert_eq!(assembly.notes, []);
    assert!(text(&assembly.files, "kv/percolator/src/client/locks.rs").contains("fn mine"));
}

#[test]
fn forbidden_code_in_part_5_costs_only_the_points_of_part_5() {
    let tree = on_disk(&SOLVED_2AA);
    append(&tree.path().join("kv/percolator/src/client.rs"), crate::submissions::code::FORBIDDEN[0].0);
    let is_rejected = |suite: &&str| GRADER.prepare(tree.path(), &[suite]).unwrap().assembly.is_rejected();
    assert_eq!(Vec::from_iter(ALL_SUITES.iter().copied().filter(is_rejected)), ["client"]);
}

#[test]
fn a_tree_without_part_5_is_graded_for_the_other_parts() {
    let tree = on_disk(&SOLVED_2AA);
    for folder in ["kv/percolator", "tests/client"] {
        fs::remove_dir_all(tree.path().join(folder)).unwrap();
    }
    assert_eq!(GRADER.prepare(tree.path(), ALL_SUITES).unwrap().assembly.notes, []);
}

#[test]
fn obfuscated_body_must_be_safe_code_and_name_its_own_part() {
    let hole = "todo!(\"2ab: raft::quorum::committed_index\")";
    for (part, body, cause) in [
        ("2ab", "{ 7 }", None),
        ("4c", "{ 7 }", Some("does not belong")),
        ("none", "{ 7 }", Some("does not belong")),
        ("2ab", "{ unsafe { 7 } }", Some("Unsafe code")),
        ("2ab", "{ sealed_body::sealed!(\"2ab 00\") }", Some("does not belong")),
    ] {
        let tree = on_disk(&SOLVED_2AA);
        replace(&tree, "raft/src/quorum.rs", hole, &seal::close(part, body));
        let rejections = notes(&GRADER.prepare(tree.path(), &["raft"]).unwrap(), Effect::Rejected);
        assert!(
            cause.map_or(rejections.is_empty(), |cause| rejections.contains(cause)),
            "{part} {body}: {rejections}"
        );
    }
}

#[test]
fn a_correction_reaches_an_older_tree_and_keeps_its_additions() {
    let course = on_disk(&tree::of_course(&root(), &[]).unwrap());
    replace(&course, "Cargo.toml", "fjall = { opt-level = 2 }", "fjall = { opt-level = 3 }");
    replace(
        &course,
        "kv/src/raftstore/peer.rs",
        "    region_id: RegionId,",
        "region_id: RegionId, newer: u8,",
    );
    replace(&course, "kv/src/raftstore/peer.rs", "Ok(Peer {", "Ok(Peer { newer: 1,");
    replace(&course, "raft/src/role.rs", "=> Role::Leader", "=> { Role::Leader.clone() }");
    append(&course.path().join("raft/src/types.rs"), "pub const NEWER: u8 = 1;");
    let student = on_disk(&SOLVED_2AA);
    replace(&student, "kv/src/raftstore/peer.rs", "    tag: String,", "tag: String, own: u8,");
    replace(&student, "kv/src/raftstore/peer.rs", "Ok(Peer {", "Ok(Peer { own: 2,");
    replace(&student, "raft/src/role.rs", "    pub unsent: bool,", "pub unsent: bool, pub acks: u8,");

    let prepared = Preparer::new(course.path()).unwrap().prepare(student.path(), ALL_SUITES).unwrap();
    assert_eq!(prepared.assembly.notes, [], "the course's changes are not the student's");
    assert!(prepared.may_be_outdated);
    for (file, expected) in [
        ("kv/src/raftstore/peer.rs", &["newer: u8", "newer: 1", "own: u8", "own: 2"][..]),
        ("raft/src/role.rs", &["Role::Leader.clone()", "pub acks: u8"]),
        ("raft/src/types.rs", &["NEWER"]),
    ] {
        let merged = text(&prepared.assembly.files, file);
        assert!(expected.iter().all(|piece| merged.contains(piece)), "{merged}");
    }
}

#[test]
fn every_given_file_keeps_a_new_module_and_new_fields() {
    let tree = on_disk(&SOLVED_2AA);
    let is_given = |file: &&PathBuf| GRADER.rules.is_source(file) && !GRADER.rules.is_students(file);
    let given_files: Vec<&PathBuf> = SOLVED_2AA.keys().filter(is_given).collect();
    for file in &given_files {
        let original = fs::read_to_string(tree.path().join(file)).unwrap();
        let opens_struct = |line: &str| line.starts_with("pub struct ") && line.ends_with(" {");
        let lines = original
            .lines()
            .map(|line| format!("{line}{}\n", if opens_struct(line) { "\nstudents_field: u8," } else { "" }));
        fs::write(tree.path().join(file), lines.collect::<String>() + "mod own { fn helper() {} }\n")
            .unwrap();
    }
    let assembly = GRADER.prepare(tree.path(), ALL_SUITES).unwrap().assembly;
    assert!(assembly.notes.iter().all(|note| note.message.contains("completed for")), "{:?}", assembly.notes);
    // The conformance suite of the engines is behind a feature, so it is not compiled.
    for file in given_files.into_iter().filter(|file| !file.ends_with("conformance.rs")) {
        // The grader completes the literals and patterns of the structs, which this student has not done.
        let tokens = |text: &[u8]| {
            let text = String::from_utf8_lossy(text).split_whitespace().collect::<String>();
            let text = text.replace("students_field:0,", "").replace("pubstudents_field", "students_field");
            text.replace("..}", "}").replace(",}", "}")
        };
        let expected = tokens(&fs::read(tree.path().join(file)).unwrap());
        assert!(tokens(&assembly.files[file].bytes) == expected, "{} differs", file.display());
    }
}

#[test]
fn changes_that_are_not_used_are_listed_with_file_and_line() {
    let tree = on_disk(&SOLVED_2AA);
    replace(&tree, "raft/src/role.rs", "=> Role::Leader", "=> Role::Follower");
    replace(&tree, "rustfmt.toml", "\"Max\"", "\"Off\"");
    let prepared = GRADER.prepare(tree.path(), &["raft"]).unwrap();
    let role = text(&SOLVED_2AA, "raft/src/role.rs");
    let line = role.lines().position(|line| line.contains("pub fn role(")).unwrap() + 1;
    assert!(
        notes(&prepared, Effect::Replaced)
            .starts_with(&format!("raft/src/role.rs:{line} You changed `fn role`"))
    );
    assert!(notes(&prepared, Effect::Ignored).starts_with("rustfmt.toml:2 You changed"));
    assert_eq!(text(&prepared.assembly.files, "raft/src/role.rs"), role);
}

#[test]
fn a_tree_of_a_newer_format_is_not_graded() {
    let tree = on_disk(&SOLVED_2AA);
    replace(&tree, "labs/stamped.toml", "format = 1", "format = 2");
    assert!(GRADER.prepare(tree.path(), &["raft"]).err().unwrap().to_string().contains("newer format"));
}

#[test]
fn omitted_parts_are_never_handed_out_readable() {
    let course = on_disk(&tree::of_course(&root(), &[]).unwrap());
    fs::write(course.path().join("course.toml"), "parts = ['2b']").unwrap();
    let files = stamp(&Stamper::new(course.path()).unwrap(), "1");
    assert!(text(&files, "raft/src/election.rs").contains("sealed_body::sealed!"));
    assert!(text(&files, "kv/src/txn/commands/get.rs").contains("todo!"));
    fs::remove_file(course.path().join("labs/parts/4b.toml")).unwrap();
    assert!(Stamper::new(course.path()).err().unwrap().to_string().contains("labs/parts/4b.toml is missing"));
}

#[test]
fn seeds_depend_only_on_the_students_code() {
    let (tree, other_course) = (on_disk(&SOLVED_2AA), on_disk(&SOLVED_2AA));
    let digests = |course: &Path| {
        let build_dir = BuildDir::open(course).unwrap();
        build_dir.digests(&build_dir.preparer.prepare(tree.path(), ALL_SUITES).unwrap())
    };
    let (original_digests, other_course_digests) = (digests(&root()), digests(other_course.path()));
    assert_eq!(original_digests.source, other_course_digests.source);
    assert_ne!(original_digests.all, other_course_digests.all);
    fs::write(other_course.path().join("grades.csv"), "").unwrap();
    assert_eq!(
        digests(other_course.path()).all,
        other_course_digests.all,
        "results beside a course do not change it"
    );
    fs::remove_file(tree.path().join("Cargo.toml")).unwrap();
    assert_eq!(digests(&root()).source, original_digests.source);
    append(&tree.path().join("raft/src/role.rs"), "fn helper() {}");
    assert_ne!(
        digests(&root()).source,
        original_digests.source,
        "an addition to a given file could exploit known seeds"
    );
}

#[test]
fn no_build_sees_what_an_earlier_build_has_left() {
    let course = on_disk(&SOLVED_2AA);
    let folder = course.path().join("target/grader");
    let leftovers =
        ["tree/target/debug/incremental/state", "tree/raft/src/target/own.rs", "judge-raft-guided-0"];
    let create_files = |names: &[&str]| {
        for file in names.iter().map(|name| folder.join(name)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        }
    };
    let leftovers_exist = || leftovers.map(|name| folder.join(name).exists());
    create_files(&leftovers);
    let build_dir = BuildDir::open(course.path()).unwrap();
    let tree = build_dir.write_tree(&SOLVED_2AA).unwrap();
    assert_eq!(leftovers_exist(), [false; 3]);
    create_files(&leftovers[..2]);
    build_dir.write_tree(&SOLVED_2AA).unwrap();
    assert_eq!(leftovers_exist(), [false; 3]);
    assert!(tree.join("raft/src/election.rs").exists());
}

#[test]
fn students_are_told_about_finished_code_that_the_build_does_not_use() {
    let (unsolved, election) = (stamp(&Stamper::new(&root()).unwrap(), "2aa"), "raft/src/election.rs");
    let (solved, archive) = (text(&SOLVED_2AA, election), handout::zip(&SOLVED_2AA).unwrap());
    for (file, content) in [("raft/src/election (1).rs", solved.as_bytes()), ("handin.zip", &archive)] {
        let tree = on_disk(&unsolved);
        fs::write(tree.path().join(file), content).unwrap();
        let at_home = labs::home::check(tree.path(), &["raft"], false);
        let is_told =
            |note: &labs::submission::Note| note.at.starts_with(file) && note.message.contains(election);
        assert!(at_home.iter().any(is_told), "{at_home:?}");
        assert!(GRADER.prepare(tree.path(), &["raft"]).unwrap().assembly.notes.iter().any(is_told));
    }
    // After `make handin`, the student goes on working.
    let tree = on_disk(&SOLVED_2AA);
    fs::write(tree.path().join("handin.zip"), &archive).unwrap();
    append(&tree.path().join(election), "// More.");
    assert_eq!(labs::home::check(tree.path(), &["raft"], false), []);
}
