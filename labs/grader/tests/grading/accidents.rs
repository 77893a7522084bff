//! Kills the compilers and the test processes of a real grading, as a machine does that runs out of memory.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use grader::results::store::ResultStore;
use rustix::process::{Pid, Signal, kill_process};

use crate::{can_grade, create_submission, grader, solve};

/// Returns the processes that `parent` has started, directly or not.
fn descendants(parent: i32) -> Vec<i32> {
    let threads = fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten();
    let lists =
        Vec::from_iter(threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok()));
    let children = lists.iter().flat_map(|list| list.split_whitespace()).filter_map(|id| id.parse().ok());
    children.flat_map(|child| [vec![child], descendants(child)].concat()).collect()
}

/// Grades `submission` into `out`, and kills each of the grader's processes whose command line `is_killed`. Returns
/// the points, if there is a result, and the number of kills.
fn grade(submission: &Path, out: &Path, mut is_killed: impl FnMut(&str) -> bool) -> (Option<u32>, usize) {
    let mut command = grader("grade-all");
    let mut grading =
        command.arg("2aa").arg(submission).arg("--out").arg(out).stdout(Stdio::null()).spawn().unwrap();
    let (mut seen, mut kills) = (BTreeSet::new(), 0);
    while grading.try_wait().unwrap().is_none() {
        for process in descendants(grading.id().cast_signed()) {
            let line =
                fs::read_to_string(format!("/proc/{process}/cmdline")).unwrap_or_default().replace('\0', " ");
            if seen.insert((process, line.clone())) && is_killed(&line) {
                kills += usize::from(kill_process(Pid::from_raw(process).unwrap(), Signal::KILL).is_ok());
            }
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    (ResultStore::open(out).unwrap().grade("ann").map(|grade| grade.points), kills)
}

#[test]
fn a_killed_compiler_or_test_process_costs_no_points() {
    if !can_grade("no process was killed") {
        return;
    }
    let temp_dir = tempfile::tempdir().unwrap();
    let path = |name: &str| temp_dir.path().join(name);
    solve(&path("solved"));
    create_submission(&path("solved"), &path("ann"));
    let is_test = |line: &str| line.split(' ').next().unwrap().contains("/raft-worker.");
    let is_compiler = |line: &str| {
        line.contains("--crate-name raft ") && line.split(' ').next().unwrap().ends_with("rustc")
    };
    // This also builds the unsolved course, so that the compilers of the next runs are those of the submission.
    let mut tests = 0;
    let every_third_test = |line: &str| {
        tests += usize::from(is_test(line));
        is_test(line) && tests % 3 == 0
    };
    let with_killed_tests = grade(&path("ann"), &path("tests"), every_third_test);
    let mut is_first = true;
    let with_killed_compiler =
        grade(&path("ann"), &path("compiler"), |line| is_compiler(line) && std::mem::take(&mut is_first));
    let with_all_killed = grade(&path("ann"), &path("all"), is_test);
    let outcomes = [with_killed_tests, with_killed_compiler, with_all_killed];
    assert_eq!(
        outcomes.map(|(points, kills)| (points, kills > 0)),
        [(Some(90), true), (Some(90), true), (None, true)]
    );
    assert!(fs::read_to_string(path("all/index.html")).unwrap().contains("was killed by signal 9"));
}
