//! Tests `cargo test` in a real student tree. Only the test harness is built, and a script stands in for `lab`.

use std::fs;
use std::path::Path;
use std::process::Command;

use stamper::{Level, Open};
use tempfile::TempDir;

/// Records its arguments, and fails the parts that the file `failing` lists.
const LAB: &str =
    r#"shift 4; echo "$*${RUSTC_BOOTSTRAP:+ with RUSTC_BOOTSTRAP}" >>calls; ! grep -qsx "$1" failing"#;

struct Tree(TempDir);

/// The result of one command.
struct Run {
    has_passed: bool,
    output: String,
    /// The arguments of each `lab grade`.
    calls: Vec<String>,
}

impl Tree {
    fn new(level: Level, from: &str) -> Tree {
        let (root, tree) = (Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), Tree(TempDir::new().unwrap()));
        level.stamper(&root).unwrap().stamp(&Open::From(from.into()), tree.0.path(), false).unwrap();
        tree.write("labs/run", LAB);
        tree
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.0.path().join(file), text).unwrap();
    }

    /// Replaces the bodies whose `todo!` message starts with `label`.
    fn solve(&self, label: &str) {
        for (file, content) in course::tree::files(self.0.path(), &[]).unwrap() {
            let (text, todo) = (String::from_utf8_lossy(&content.bytes), format!("todo!(\"{label}"));
            if !file.starts_with("tests") && text.contains(&todo) {
                self.write(file.to_str().unwrap(), &text.replace(&todo, "panic!(\""));
            }
        }
    }

    fn update_lock_file(&self) {
        let mut cargo = Command::new(env!("CARGO"));
        assert!(
            cargo
                .args(["update", "-q", "--workspace", "--offline"])
                .current_dir(&self.0)
                .status()
                .unwrap()
                .success()
        );
    }

    fn cargo_test(&self, arguments: &str) -> Run {
        self.write("calls", "");
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["test", "--offline", "--locked"]).args(arguments.split_whitespace());
        // Editors set this.
        cargo.env("RUSTC_BOOTSTRAP", "1");
        let output = cargo.current_dir(&self.0).env("CARGO_TARGET_DIR", "target").output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(errors.contains("Running") && !errors.contains("warning"), "{errors}");
        let calls = fs::read_to_string(self.0.path().join("calls")).unwrap();
        Run {
            has_passed: output.status.success(),
            output: String::from_utf8(output.stdout).unwrap(),
            calls: calls.lines().map(str::to_owned).collect(),
        }
    }

    fn check(&self, arguments: &str, has_passed: bool, calls: &[&str], printed: &str) {
        let run = self.cargo_test(arguments);
        assert_eq!(run.calls, calls, "{arguments}");
        assert!(run.has_passed == has_passed && run.output.contains(printed), "{arguments}: {}", run.output);
    }
}

#[test]
fn cargo_test_runs_only_started_parts_and_prints_the_next_step() {
    let tree = Tree::new(Level::Guided, "2aa");
    let first = "Next: write raft::raft::Raft::draw_election_timeout, then run `make project2aa TEST=task1`.";
    tree.check("", false, &[], first);
    let source = fs::read_to_string(tree.0.path().join("raft/src/raft.rs")).unwrap();
    let line = source.lines().position(|line| line.contains("Raft::draw_election_timeout\")")).unwrap() + 1;
    tree.check("", false, &[], &format!("raft/src/raft.rs:{line}\n"));
    tree.check("majority_commits", false, &[], "0 passed; 1 not implemented yet");
    tree.check("-- --format json --exact project2ab::majority_commits", false, &[], r#""failed": 1"#);
    tree.check("-- --list --format terse", true, &[], "\nproject2ab::majority_commits: test\n");

    tree.solve("2aa");
    tree.check("", false, &["2aa"], "then run `make project2ab TEST=task1`");
    tree.check("project2aa -- --nocapture --test-threads 1", true, &["2aa"], "test result: ok");

    // The unfinished part comes first.
    tree.solve("3a: raft::leader_transfer");
    tree.write("failing", "3a");
    tree.check("", false, &["3a"], "FAILED in 3a");
    tree.check("project2aa -- project3a", false, &["3a", "2aa"], "FAILED in 3a");

    tree.solve("2ab");
    let single_test_call = ["2ab --test majority_commits"];
    tree.check(
        "-- project2ab::majority_commits --exact --show-output",
        true,
        &single_test_call,
        "ok. 1 passed",
    );
    tree.check("-- project2ab::majority_commits --format=json", true, &single_test_call, r#""passed": 1"#);
    tree.check("-- majority_comm --exact", false, &[], "no test matches");
    tree.check("-- majority_commits nothing_like_it", false, &[], "no test matches `nothing_like_it`");
    tree.check("majority_commits -- --ignored", false, &[], "no test matches");
    tree.check("project2ab::task9", false, &[], "Did you mean `cargo test project2ab::task1`?");
    tree.check("majority_comits", false, &[], "Did you mean `cargo test majority_commits`?");
    tree.check("--lib majority_comits", false, &[], "no test matches");
    tree.check("2ab::majority_commits", true, &single_test_call, "ok. 1 passed");
    tree.check("project2c-raft", false, &[], "not implemented yet");
    tree.check("project2aa::task1", true, &["2aa --test starts_as_follower"], "ok. 1 passed");
    let calls = tree.cargo_test("project2ab -- --skip majority_commits").calls;
    assert!(
        calls.len() == 1 && calls[0].contains(',') && !calls[0].contains("majority_commits"),
        "{calls:?}"
    );
}

#[test]
fn an_optional_part_is_tested_if_it_is_started_or_selected() {
    let tree = Tree::new(Level::Open, "4c");
    tree.check("", false, &[], "then run `make project4c");
    tree.solve("4c");
    tree.check("", true, &["4c"], "test result: ok");
    tree.check("project5", false, &[], "then run `make project5`");
    let ignored = tree.cargo_test("-- --list --ignored").output;
    assert!(ignored.starts_with("project5::"), "{ignored}");
    let name = ignored.split(": ").next().unwrap();
    tree.check(&format!("-- --exact {name} --ignored"), false, &[], "1 not implemented yet");
    tree.solve("5");
    tree.check("", true, &["4c", "5"], "0 ignored");
}

#[test]
fn a_part_that_extends_the_students_design_names_its_first_step() {
    let tree = Tree::new(Level::Open, "2aa");
    let step = "write raft::raw_node::RawNode::report_snapshot, then run `make project2c-raft TEST=task1`";
    tree.check("project2c_raft", false, &[], step);
}

fn without_dependencies(manifest: &str) -> String {
    format!("{}[lints]\n", manifest.split("[dependencies]").next().unwrap())
}

#[test]
fn a_students_own_tests_run_before_the_graded_ones() {
    let tree = Tree::new(Level::Guided, "3c");
    // The real crate would take long to compile.
    let manifest = fs::read_to_string(tree.0.path().join("scheduler/Cargo.toml")).unwrap();
    tree.write("scheduler/Cargo.toml", &without_dependencies(&manifest));
    tree.write("scheduler/src/lib.rs", "#[test] fn mine() {}");
    tree.update_lock_file();
    for (arguments, parts) in [("", "3c, 4a"), ("-p tinykv-scheduler", "3c\n")] {
        let Run { has_passed, output, .. } = tree.cargo_test(arguments);
        let (_, rest) = output.split_once("test mine ... ok").expect(&output);
        assert!(!has_passed && rest.contains(&format!("Not begun: {parts}")), "{output}");
        assert_eq!(output.matches("Next:").count(), 1, "{output}");
    }
    tree.check("mine", true, &[], "test mine ... ok");
    tree.check("-p tinykv-scheduler mine", true, &[], "test mine ... ok");
    tree.check("-p tinykv-scheduler project4a", false, &[], "`cargo test project4a` in the top folder");
    tree.check("-- mine -Z unstable-options --format json", true, &[], r#""name": "mine", "event": "ok""#);
    tree.check("--lib", true, &[], "test mine ... ok");
    tree.check("-- --list", true, &[], "mine: test");
    tree.write("scheduler/src/lib.rs", "#[test] fn mine() { panic!() }");
    tree.check("mine", false, &[], "test mine ... FAILED");
}

#[test]
fn a_filter_selects_the_scripted_tests() {
    let tree = Tree::new(Level::Guided, "2aa");
    // The real crate would take long to compile.
    let manifest = fs::read_to_string(tree.0.path().join("tests/scenarios/Cargo.toml")).unwrap();
    tree.write(
        "tests/scenarios/Cargo.toml",
        &without_dependencies(&manifest).replace("\"dep:cluster-tests\"", ""),
    );
    tree.write("tests/scenarios/src/lib.rs", "");
    tree.write("tests/scenarios/tests/mine.rs", "#[test] fn my_good() {} #[test] fn my_bad() { panic!() }");
    tree.update_lock_file();
    tree.check("my_good", true, &[], "test my_good ... ok");
    tree.check("my_bad", false, &[], "test my_bad ... FAILED");
    assert!(!tree.cargo_test("").output.contains("my_bad"));
}

#[test]
fn only_unwritten_functions_may_ignore_their_parameters() {
    let tree = Tree::new(Level::Guided, "2ab");
    let warnings = || {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["check", "-q", "--offline", "--profile=quick", "-p", "tinykv-raft"]).current_dir(&tree.0);
        String::from_utf8(cargo.env("CARGO_TARGET_DIR", env!("CARGO_TARGET_TMPDIR")).output().unwrap().stderr)
            .unwrap()
    };
    assert_eq!(warnings(), "");
    let source = fs::read_to_string(tree.0.path().join("raft/src/log.rs")).unwrap();
    let body = "todo!(\"2ab: raft::log::RaftLog::maybe_commit\")";
    let (before, after) = source.split_once(body).unwrap();
    let (before, signature) = before.rsplit_once("#[allow(unused)]").unwrap();
    tree.write("raft/src/log.rs", &format!("{before}{signature}self.commit_to(index); true{after}"));
    assert!(warnings().contains("unused variable: `term`"));
}

#[test]
fn student_crates_run_the_graded_tests_and_ignore_given_doc_tests() {
    let tree = Tree::new(Level::Guided, "1");
    let read = |file: &str| fs::read_to_string(tree.0.path().join(file)).unwrap();
    for folder in ["raft", "kv", "kv/percolator", "scheduler"] {
        let manifest: toml::Table = read(&format!("{folder}/Cargo.toml")).parse().unwrap();
        let main = Path::new(folder).join(manifest["test"][0]["path"].as_str().unwrap());
        assert!(read(main.to_str().unwrap()).contains("graded_tests::run_graded"), "{folder}");
    }
    assert!(read("raft/src/lib.rs").contains("//! ```ignore\n//! use raft::"));
}
