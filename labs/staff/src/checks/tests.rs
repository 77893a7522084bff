//! Tests that `make test-full` can resume an interrupted run and can split its checks into shards. The tests
//! use trivial commands in a temporary folder in place of the real checks.

use std::fs;
use std::time::Duration;

use super::*;

fn options(shard: &str, only: &str) -> FullOptions {
    FullOptions { quick: false, shard: shard.parse().unwrap(), only: only.into(), list: false }
}

fn course() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

fn tree() -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    fs::write(root.path().join("Cargo.toml"), "[workspace]\nmembers = []\n").unwrap();
    fs::write(root.path().join("Makefile"), "first").unwrap();
    root
}

/// Runs the shell commands `steps` as `make test-full` would, skipping those that have already passed.
/// Returns the exit status and the names of the commands that ran.
fn run(root: &Path, steps: &[Step]) -> (u8, Vec<String>) {
    let runner = Runner::new(root, "test-full").unwrap();
    let outcomes = run_pending_steps(&runner, &Passed::open(root).unwrap(), steps).unwrap();
    (runner.summarize(&outcomes), outcomes.into_iter().map(|outcome| outcome.step.name).collect())
}

#[test]
fn a_second_run_repeats_only_the_failed_steps_until_the_tree_changes() {
    let root = tree();
    let steps = [Step::new("a", "test -e target/fixed"), Step::new("b", "true")];
    assert_eq!(run(root.path(), &steps), (1, vec!["a".into(), "b".into()]));
    fs::write(root.path().join("target/fixed"), "").unwrap();
    assert_eq!(run(root.path(), &steps), (0, vec!["a".into()]));
    assert_eq!(run(root.path(), &steps), (0, vec![]));
    for file in ["Makefile", "README.md", "deploy/alerts.yml", ".ci/run", "labs/cores/second/core.toml"] {
        fs::create_dir_all(root.path().join(file).parent().unwrap()).unwrap();
        fs::write(root.path().join(file), "second").unwrap();
        assert_eq!(run(root.path(), &steps), (0, vec!["a".into(), "b".into()]), "{file}");
    }
}

#[test]
fn a_pass_of_one_size_does_not_count_for_the_other() {
    let root = tree();
    let (small, full) = ([Step::new("a", "true small")], [Step::new("a", "true full")]);
    assert_eq!([&small, &full, &small, &full].map(|steps| run(root.path(), steps).1.len()), [1, 1, 0, 0]);
}

#[test]
fn a_step_that_skips_a_test_is_repeated_and_one_that_runs_none_fails() {
    let root = tree();
    let skips = [Step::new("skips", "echo '..SKIPPED: install etcd'")];
    for _ in 0..2 {
        assert_eq!(run(root.path(), &skips), (0, vec!["skips".into()]));
    }
    let empty = Step::new("empty", "echo 'test result: ok. 0 passed; 0 failed; 0 ignored; 9 filtered out'");
    assert_eq!(run(root.path(), &[empty]).0, 1);
}

#[test]
fn a_skipped_test_does_not_count_as_passed() {
    let log = ".SKIPPED: install etcd\ntest result: ok. 12 passed; 0 failed; 0 ignored; 0 measured\n\
               SKIPPED: install etcd\ntest result: FAILED. 3 passed; 1 failed; 0 ignored; 0 measured\n";
    let summary = "  2 skipped: install etcd\ntests: 13 passed, 1 failed, 2 skipped";
    assert_eq!(tally::Tally::of(log).to_string(), summary);
}

#[test]
fn a_step_is_not_recorded_if_the_tree_changes_while_it_runs() {
    let root = tree();
    let steps = [Step::new("edit", "echo second > Makefile")];
    run(root.path(), &steps);
    fs::write(root.path().join("Makefile"), "first").unwrap();
    assert_eq!(run(root.path(), &steps).1, ["edit"]);
}

#[test]
fn a_hanging_step_is_stopped_with_its_processes_and_names_its_test() {
    let root = tree();
    let (mut runner, long_limit) = (Runner::new(root.path(), "test").unwrap(), Duration::from_hours(1));
    let hanging_command = "(trap '' TERM; exec 4>fifo; echo 'test a::b has been running for over 60 seconds'; sleep 3600) & wait";
    let problem_of = |runner: &Runner, command: &str| {
        let outcome = runner.run(&Step::new("hangs", command)).unwrap();
        assert!(!outcome.passed);
        outcome.problem.unwrap()
    };
    assert!(runner.run(&Step::new("prepare", "mkfifo fifo")).unwrap().passed);
    let fifo = root.path().join("fifo");
    // The read ends when the step's last process has exited.
    let reader = std::thread::spawn(move || fs::read(fifo).unwrap());
    runner.limits = TimeLimits { step: long_limit, test: Duration::ZERO };
    assert!(problem_of(&runner, hanging_command).contains("The test a::b hangs"));
    reader.join().unwrap();
    runner.limits = TimeLimits { step: Duration::ZERO, test: long_limit };
    assert!(problem_of(&runner, "sleep 3600").contains("The step hangs was stopped"));
}

#[test]
fn the_progress_of_a_step_counts_its_tests_and_names_the_slow_ones() {
    let program = "     Running unittests src/lib.rs (target/debug/build/tinykv-kv/0123/out/kv-0123)\n\nrunning 3 tests\ntest a ... ok\n";
    let slow = format!("{program}test b has been running for over 60 seconds\n");
    for (log, expected) in [
        ("building 70/111: serde, syn, 25 s\n", "building 70/111"),
        (program, "kv: 1 of 3 tests"),
        (&slow, "kv: 1 of 3 tests, running b"),
        (&format!("{slow}test b - should panic ... FAILED\n"), "kv: 2 of 3 tests"),
        (&format!("{program}test b ... "), "kv: 1 of 3 tests, running b"),
        (&format!("{program}test b ... some output\nok\n"), "kv: 2 of 3 tests"),
        (
            "project2b: the store   14 tests, 9 points\n  ✔ chaos  2 runs\n c36a53c0\n",
            "project2b: 1 of 14 tests",
        ),
        ("  ✔ from 2aa\n  ✘ from 2ab\n", "2 checks done"),
        ("c36a53c0633f6084\n", ""),
    ] {
        assert_eq!(position::Position::of(log).to_string(), expected);
    }
}

#[test]
fn cpu_time_sums_the_shell_and_its_children() {
    assert_eq!(super::runner::cpu_seconds("0m0.25s 0m0,250s\n2m1.000000s 0m3.5s\n"), 125.0);
}

#[test]
fn the_shards_together_have_every_step_once() {
    let all = list::steps(course(), false).unwrap();
    let mut names: Vec<String> = all.iter().map(|step| step.name.clone()).collect();
    names.sort();
    names.dedup();
    assert_eq!(names.len(), all.len(), "two steps would share a log and a record");
    for count in [1, 2, 7] {
        let shard = |index| select_steps(all.clone(), &options(&format!("{index}/{count}"), "")).unwrap();
        let mut found: Vec<String> = (1..=count).flat_map(shard).map(|step| step.name).collect();
        found.sort();
        assert_eq!(found, names);
    }
    assert!(select_steps(all, &options("1/1", "no such step")).is_err());
}

#[test]
fn make_lists_every_target_that_the_manual_names() {
    let help = std::process::Command::new("make").current_dir(course()).output().unwrap().stdout;
    let help = String::from_utf8(help).unwrap();
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || c == '-';
    let pages = fs::read_dir(course().join("docs/src")).unwrap().map(|entry| entry.unwrap().path());
    for page in pages.chain(["README.md", "CONTRIBUTING.md"].map(|name| course().join(name))) {
        let text = if page.is_file() { fs::read_to_string(&page).unwrap() } else { continue };
        for command in text.split("`make ").skip(1) {
            let target = command.split(|c| !is_in_name(c)).next().unwrap();
            let is_listed = target == "projectX" || help.contains(&format!("  make {target} "));
            assert!(is_listed, "{} names `make {target}`", page.display());
        }
    }
}

/// The steps select the core's test programs by name, so they would miss a new one.
#[test]
fn every_test_program_of_the_core_crates_is_run_by_a_step() {
    let steps = [steps::workspace_tests(), list::steps(course(), true).unwrap()].concat();
    for package in ["raft", "kv", "kv/percolator", "scheduler"] {
        let folder = course().join(package).join("tests");
        for path in fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path()) {
            let is_program = course::syntax::is_rust(&path) || path.join("main.rs").exists();
            let option = format!("--test {}", path.file_stem().unwrap().display());
            assert!(
                !is_program || steps.iter().any(|step| step.command.contains(&option)),
                "{}",
                path.display()
            );
        }
    }
}

#[test]
fn the_name_of_a_step_selects_only_that_step() {
    let names = |only| -> Vec<String> {
        let all = Vec::from(["guided-1", "guided-2aa", "guide"].map(|name| Step::new(name, "true")));
        select_steps(all, &options("1/1", only)).unwrap().into_iter().map(|step| step.name).collect()
    };
    assert_eq!(names("guide"), ["guide"]);
    assert_eq!(names("guided"), ["guided-1", "guided-2aa"]);
}
