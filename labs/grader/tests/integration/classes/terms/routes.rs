//! Generates classes that submit the same work at the same time as uploads and on git. Both must get the same cells.

use std::path::Path;

use course::handout;
use course::tree::{Content, Files, MARK};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::classes::changes::term;
use crate::classes::git::{after, noon};
use crate::classes::stub::Term;
use crate::submissions::GRADER;

const ELECTION: &str = "raft/src/election.rs";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Work {
    Own,
    /// The tree came with the part solved.
    SolvedTree,
    /// The finished file is at this path, and not where the build takes it from.
    Misplaced(&'static str),
    /// The finished file is in an archive with this name.
    Archived(&'static str),
    /// An archive has an older, less finished version of the file.
    OldArchive,
    OnlyReadme,
}

/// Returns the course's file with the elections, which earns `percent` and has `unwritten` functions.
fn election(percent: u32, unwritten: usize) -> Content {
    let text = String::from_utf8_lossy(&GRADER.rules.files()[Path::new(ELECTION)].bytes)
        .replace("todo!(", "written!(");
    Content::new(format!("// earns {percent}\n{text}{}", "// todo!(\"\")\n".repeat(unwritten)))
}

fn files(work: Work, percent: u32) -> Files {
    let mark =
        if work == Work::SolvedTree { "open = ['2ab', '2ac']" } else { "open = ['1', '2aa', '2ab', '2ac']" };
    let mut files = Files::from([(ELECTION.into(), election(percent, 1)), (MARK.into(), Content::new(mark))]);
    let archive = |file| Content::new(handout::zip(&Files::from([(ELECTION.into(), file)])).unwrap());
    match work {
        Work::Own | Work::SolvedTree => {}
        Work::Misplaced(path) => _ = files.insert(path.into(), election(100, 0)),
        Work::Archived(name) => _ = files.insert(name.into(), archive(election(100, 0))),
        Work::OldArchive => _ = files.insert("handin.zip".into(), archive(election(0, 2))),
        Work::OnlyReadme => return Files::from([("README.md".into(), Content::new("Soon."))]),
    }
    files.insert("Makefile".into(), Content::new(GRADER.rules.files()[Path::new("Makefile")].bytes.clone()));
    files
}

fn commit(term: &Term, day: i64, files: &Files) {
    course::tree::write(files, &term.path("work"), true).unwrap();
    let work_tree = format!("--work-tree={}", term.path("work").display());
    term.git("ann", &[&work_tree, "add", "--all"], "");
    let mut git = std::process::Command::new("git");
    git.arg("--git-dir")
        .arg(term.path("server/ann.git"))
        .env("GIT_COMMITTER_DATE", format!("{} +0000", noon(day)));
    git.args([
        &work_tree,
        "-c",
        "user.name=a",
        "-c",
        "user.email=a@x",
        "commit",
        "-q",
        "--allow-empty",
        "-m",
        "work",
    ]);
    assert!(git.status().unwrap().success());
}

fn cell_as_upload(free_days: u32, day: i64, files: &Files) -> String {
    let term = term("login\nann", free_days);
    term.put("all/ann.zip", handout::zip(files).unwrap()).record("2aa", "all");
    term.date("2aa", "ann.zip", &format!("2025-10-{day:02} 12:00"))
        .date("2aa", "all", "2025-10-25 12:00")
        .cells()
}

fn cell_on_git(free_days: u32, day: i64, files: &Files) -> String {
    let term = term("login\nann", free_days);
    commit(&term, day, files);
    term.collect(after(24));
    term.grade_commits("2aa");
    term.cells()
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 40,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        max_shrink_iters: 20,
        ..ProptestConfig::default()
    })]

    #[test]
    fn an_upload_and_a_repository_with_the_same_work_and_time_get_the_same_cell(
        work in select(&[
            Work::Own,
            Work::SolvedTree,
            Work::Misplaced("raft/src/election (1).rs"),
            Work::Misplaced("election.rs"),
            Work::Misplaced("tinykv/raft/src/election.rs"),
            Work::Archived("handin.zip"),
            Work::OldArchive,
            Work::OnlyReadme,
        ][..]),
        percent in select(&[0, 16, 100][..]),
        day in select(&[5, 6, 7, 9, 20][..]),
        free_days in 0..3u32,
    ) {
        let files = files(work, percent);
        let cell = cell_as_upload(free_days, day, &files);
        prop_assert_eq!(&cell, &cell_on_git(free_days, day, &files));
        let remaining = 10 - (day as u32).saturating_sub(6 + free_days).min(10);
        let is_in_doubt = match work {
            Work::Own | Work::OldArchive => false,
            Work::SolvedTree => percent * remaining > 0,
            Work::Misplaced(_) | Work::Archived(_) => percent < 100,
            Work::OnlyReadme => true,
        };
        let expected = if is_in_doubt { "?".to_owned() } else { (f64::from(percent * remaining) / 10.0).to_string() };
        prop_assert_eq!(cell, expected);
    }
}

#[test]
fn unused_code_in_a_late_commit_is_reported_although_an_earlier_commit_counts() {
    let term = term("login\nann", 0);
    commit(&term, 5, &files(Work::Own, 16));
    commit(&term, 7, &files(Work::Archived("handin.zip"), 16));
    term.collect(after(7));
    term.grade_commits("2aa");
    assert_eq!(term.cells(), "?");
    term.assert_page_contains("handin.zip/raft/src/election.rs is a second version of a file");
}

#[test]
fn the_instructor_can_accept_an_upload_that_is_in_doubt() {
    for work in [Work::SolvedTree, Work::Misplaced("election.rs")] {
        let term = Term::new("login\nann");
        term.put("all/ann.zip", handout::zip(&files(work, 50)).unwrap()).record("2aa", "all");
        assert_eq!(term.cells(), "?");
        term.put("out/submissions.csv", "part,submission,student\n2aa,ann.zip,ann");
        assert_eq!((term.cells(), term.entries()), ("50".into(), vec![]));
    }
}
