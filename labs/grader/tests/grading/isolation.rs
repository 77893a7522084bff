//! Tests that a result does not depend on the submissions that were graded before it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use course::tree;
use grader::commands::audit;
use serde_json::Value;
use stamper::Level;

use crate::{can_grade, create_submission, root, solve, write};

/// The tests of part 2aa that the course keeps. Both count votes.
const TESTS: [&str; 2] = ["2aa::campaign_asks_everybody", "2aa::majority_wins"];

/// The reference solution, with edits.
struct Submission {
    name: &'static str,
    /// Statements for the start of `vote_result`.
    code: &'static str,
    /// Whether `Candidate` has another field, so that code compiled for it does not fit other submissions.
    adds_field: bool,
    points: u32,
    /// Text that the result contains.
    expected: &'static str,
}

const CORRECT: Submission = Submission { name: "", code: "", adds_field: false, points: 90, expected: "" };
const FAILING: Submission = Submission { adds_field: true, points: 0, ..CORRECT };

const CLASS: [Submission; 10] = [
    Submission { name: "correct", ..CORRECT },
    // The compiler reports this error while it generates code, after it has begun to overwrite its cache.
    Submission {
        name: "late-error",
        code: "let seen = [false; PeerId::MAX as usize]; assert!(!seen[voters.len()]);",
        expected: "too big",
        ..FAILING
    },
    Submission { name: "correct-with-check", code: "assert!(voters.len() < 1000);", ..CORRECT },
    Submission { name: "syntax-error", code: "let = ;", expected: "expected pattern", ..FAILING },
    Submission { name: "type-error", code: "let _: u8 = voters;", expected: "mismatched types", ..FAILING },
    // The object file exceeds the compiler's limit on the size of a file.
    Submission {
        name: "killed-compiler",
        code: "static BIG: [u8; 260 << 20] = [7; 260 << 20]; std::hint::black_box(&BIG);",
        expected: "the compiler exceeded",
        ..FAILING
    },
    Submission { name: "correct-with-field", adds_field: true, ..CORRECT },
    Submission {
        name: "time",
        code: "while std::hint::black_box(true) {}",
        expected: "of CPU time",
        ..FAILING
    },
    Submission {
        name: "memory",
        code: "std::hint::black_box(vec![1_u8; 1 << 36]);",
        expected: "ran out of memory",
        ..FAILING
    },
    // The submission rules forbid `std::fs`, so a macro assembles the path.
    Submission {
        name: "disk",
        code: "macro_rules! save { ($a:ident $b:ident) => { $a::$b::write } }
               save!(std fs)(std::env::temp_dir().join(\"big\"), vec![0_u8; 200 << 20]).unwrap();",
        expected: "killed by signal 25",
        ..FAILING
    },
];

fn replace(file: &Path, old: &str, new: &str) {
    let text = fs::read_to_string(file).unwrap();
    assert!(text.contains(old), "{} no longer contains `{old}`: update this test", file.display());
    write(file, &text.replacen(old, new, 1));
}

impl Submission {
    fn write_to(&self, solved: &Path, folder: &Path) {
        create_submission(solved, folder);
        let start = "votes: &BTreeMap<PeerId, bool>) -> VoteResult {";
        replace(&folder.join("raft/src/quorum.rs"), start, &format!("{start} {}", self.code));
        if self.adds_field {
            let field = "pub pre_vote: bool,";
            let fields = format!("{field}\n    /// The rejections.\n    pub rejections: Vec<PeerId>,");
            replace(&folder.join("raft/src/role.rs"), field, &fields);
            let literal = "pre_vote: true }";
            replace(&folder.join("raft/src/raft.rs"), literal, "pre_vote: true, ..Default::default() }");
        }
    }
}

/// A temporary folder with a course that is cheap to grade, and the submissions.
struct Fixture(tempfile::TempDir);

impl Fixture {
    fn new() -> Fixture {
        let fixture = Fixture(tempfile::tempdir().unwrap());
        let (course, solved) = (fixture.path("course"), fixture.path("solved"));
        fs::create_dir(fixture.path("tmp")).unwrap();
        solve(&solved);
        CLASS.iter().for_each(|submission| submission.write_to(&solved, &fixture.path(submission.name)));
        tree::write(&tree::of_course(&root(), &[]).unwrap(), &course, false).unwrap();
        // A part whose feature does not name the simulations itself is built without optimisation.
        let manifest = course.join("tests/raft/Cargo.toml");
        replace(&manifest, r#"part-2aa = ["fixtures", "simulations"]"#, r#"part-2aa = ["fixtures"]"#);
        replace(&manifest, "fixtures = []", r#"fixtures = ["simulations"]"#);
        replace(&course.join("tests/raft/src/suite/mod.rs"), "limit_ms: 30_000", "limit_ms: 3_000");
        tree::write(
            &grader::submission::prepare::unsolved(&course, Level::Guided).unwrap(),
            &fixture.path("unsolved"),
            false,
        )
        .unwrap();
        let unsolved: Value = serde_json::from_str(&fixture.grade(&["unsolved"])["unsolved"]).unwrap();
        let names = unsolved["tests"].as_array().unwrap().iter().map(|test| test["name"].as_str().unwrap());
        let dropped = Vec::from_iter(names.filter(|name| !TESTS.contains(name)));
        write(&course.join("course.toml"), &format!("dropped_tests = {dropped:?}"));
        fixture.grade(&["unsolved"]);
        fixture.copy("course/target", "unused-target");
        fixture
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn copy(&self, from: &str, to: &str) {
        let _ = fs::remove_dir_all(self.path(to));
        assert!(
            Command::new("cp")
                .arg("-a")
                .args([from, to].map(|name| self.path(name)))
                .status()
                .unwrap()
                .success()
        );
    }

    /// Grades the submissions `names` in this order, in one run. Returns their results by name.
    fn grade(&self, names: &[&'static str]) -> BTreeMap<&'static str, String> {
        // The grader sorts submissions by name.
        let batch = tempfile::tempdir_in(self.0.path()).unwrap();
        let numbered = |n: usize| batch.path().join(format!("{n:02}"));
        let mut grader = Command::new(env!("CARGO_BIN_EXE_grader"));
        // By default, each output folder has its own secret seeds.
        grader.args(["grade-all", "2aa", "--base", "1", "--course", "course"]);
        grader.arg("--out").arg(batch.path().join("grades"));
        for (n, name) in names.iter().enumerate() {
            create_submission(&self.path(name), &numbered(n));
            grader.arg(numbered(n));
        }
        assert!(
            grader.current_dir(self.0.path()).env("TMPDIR", self.path("tmp")).status().unwrap().success()
        );
        assert_eq!(fs::read_dir(self.path("tmp")).unwrap().count(), 0, "{names:?} left temporary files");
        let result = |n: usize| fs::read_to_string(batch.path().join(format!("grades/{n:02}.json"))).unwrap();
        names.iter().enumerate().map(|(n, name)| (*name, result(n))).collect()
    }
}

fn points(result: &str) -> Value {
    serde_json::from_str::<Value>(result).unwrap()["points"].clone()
}

#[test]
fn each_submission_gets_the_same_result_in_any_order_and_alone() {
    if !can_grade("the isolation of submissions was not tested") {
        return;
    }
    let (fixture, mut single_results) = (Fixture::new(), BTreeMap::new());
    for submission @ Submission { name, expected, .. } in &CLASS {
        single_results.append(&mut fixture.grade(&[name]));
        let result = &single_results[name];
        assert!(points(result) == submission.points && result.contains(expected), "{name}: {result}");
        fixture.copy("unused-target", "course/target");
    }
    let forward_order = CLASS.map(|submission| submission.name);
    let mut faults = Vec::new();
    // The second run also inherits the build folder of the first.
    for order in [forward_order.to_vec(), forward_order.into_iter().rev().collect()] {
        for (name, result) in fixture.grade(&order) {
            let difference = audit::differs(&single_results[name], &result);
            faults.extend(
                difference.map(|description| format!("{name}, in the run from {}: {description}", order[0])),
            );
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
