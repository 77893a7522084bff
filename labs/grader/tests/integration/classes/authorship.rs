//! A class on git: every reference is collected, and only a plain submission counts by itself.

use crate::classes::git::{after, noon};
use crate::classes::repositories::{assert_only_entry, class, commit_name, graded};
use crate::classes::stub::Term;

/// Returns a term in which Ann's `main` earns 24% at the deadline.
fn term_with_unfinished_work() -> Term {
    let term = class(&["ann"], 0);
    term.push("ann", noon(3), 24);
    term
}

/// Pushes a finished commit on `day`, to which only `reference` points.
fn push_finished(term: &Term, reference: &str, day: i64) {
    term.branch("ann", "work", "main").push_to("ann", "work", noon(day), 100);
    term.git("ann", &["update-ref", reference, "work"], "");
    term.git("ann", &["update-ref", "-d", "refs/heads/work"], "");
}

fn choose(term: &Term, commit: &str) -> (String, Vec<String>) {
    term.put("out/submissions.csv", format!("part,submission,student\n2aa,{commit},ann"));
    (term.cells(), term.entries())
}

#[test]
fn tag_pushed_on_time_counts_even_after_it_is_deleted() {
    let term = term_with_unfinished_work();
    push_finished(&term, "refs/tags/light", 5);
    let tag = |arguments: &[&str]| {
        term.git("ann", &[&["-c", "user.name=a", "-c", "user.email=a@x", "tag"], arguments].concat(), "");
    };
    tag(&["-m", "Done", "final", "light"]);
    tag(&["-d", "light"]);
    tag(&["folder", "main^{tree}"]);
    assert_eq!(term.collect(after(6)), 0);
    tag(&["-d", "final"]);
    term.collect(after(7));
    assert_eq!((graded(&term), term.entries()), ("100".into(), vec![]));
    assert!(term.read("out/feedback/project2aa/ann.html").contains("of the tag final"));
}

#[test]
fn commit_outside_branches_and_tags_needs_instructor_review() {
    for reference in ["refs/pull/1/head", "refs/merge-requests/1/head", "refs/default", "refs/collected/x/y"]
    {
        let term = term_with_unfinished_work();
        push_finished(&term, reference, 5);
        assert_eq!((term.collect(after(6)), graded(&term)), (0, "?".into()));
        assert_only_entry(&term, &format!("`{reference}` would give 100%, but it was on no branch or tag"));
        assert_eq!(choose(&term, &commit_name(&term, "ann")), ("100".into(), vec![]));
    }
}

#[test]
fn late_work_outside_the_default_branch_needs_instructor_review() {
    let term = term_with_unfinished_work();
    term.collect(after(6));
    push_finished(&term, "refs/heads/feedback", 7);
    term.collect(after(7));
    assert_eq!(graded(&term), "?");
    assert_only_entry(&term, "`feedback` would give 90%, but it is late, and was not on the default branch");
    let on_time_commit = format!("ann@{}", &term.read("server/ann.git/refs/heads/main")[..10]);
    assert_only_entry(&term, &format!("{on_time_commit} to give 24%"));
    assert_eq!(choose(&term, &on_time_commit), ("24".into(), vec![]));
}

#[test]
fn part_handed_out_solved_needs_instructor_review_and_later_parts_do_not() {
    let term = term_with_unfinished_work();
    term.collect(after(6));
    let solved = [("raft/src/election.rs", "// earns 100"), ("labs/stamped.toml", "open = ['2ab', '2ac']")];
    term.push_files("ann", "main", noon(7), &solved);
    // `make update` may restore the course's version of the file.
    term.push_files("ann", "main", noon(7), &[("labs/stamped.toml", "open = ['1', '2aa', '2ab', '2ac']")]);
    term.collect(after(7));
    term.grade_commits("2ac");
    assert_eq!(graded(&term), "? 100");
    assert_only_entry(&term, "handed out solved");
}

#[test]
fn a_commit_is_named_by_any_leading_digits_of_its_id() {
    let term = class(&["ann"], 0);
    let id = term.push("ann", noon(4), 100).read("server/ann.git/refs/heads/main");
    term.push("ann", noon(5), 70).collect(after(6));
    for digits in [&id[..7], &id[..40], &id[..12].to_uppercase()] {
        term.put("out/submissions.csv", format!("part,submission,student\n2aa,ann@{digits},ann"));
        assert_eq!((graded(&term), term.entries()), ("100".into(), vec![]), "{digits}");
    }
    assert_eq!(choose(&term, &format!("ann@{}x", &id[..10])).0, "70");
    assert_only_entry(&term, "there is no submission");
}

#[test]
fn released_solution_folder_is_not_mistaken_for_a_second_course_tree() {
    let term = class(&["ann", "bo"], 0);
    for (student, folder) in [("ann", "docs/solutions"), ("bo", "backup")] {
        let copy = format!("{folder}/raft/src/election.rs");
        let files = [("Makefile", ""), ("raft/src/election.rs", "// earns 70"), (&copy, "// earns 100")];
        term.push_files(student, "main", noon(5), &files);
    }
    term.collect(after(6));
    assert_eq!(graded(&term), "70, 70");
    assert_only_entry(&term, "two course trees, the top folder and `backup`");
}

#[test]
fn choosing_a_commit_resolves_the_grades_of_both_partners() {
    let term = class(&["ann", "bo"], 0);
    term.put("roster.csv", "login,team\nann,Red\nbo,Red");
    term.put("out/policy.toml", "teams = true\ntime_zone = 'UTC'");
    term.push("bo", noon(3), 24);
    push_finished(&term, "refs/pull/1/head", 5);
    term.collect(after(6));
    assert_eq!(graded(&term), "?, ?");
    let main_commit = &term.read("server/bo.git/refs/heads/main")[..10];
    term.put("out/submissions.csv", format!("part,submission,student\n2aa,bo@{main_commit},ann; bo"));
    assert_eq!((graded(&term), term.entries()), ("24, 24".into(), vec![]));
}

#[test]
fn manual_submission_time_after_the_commit_was_fetched_is_flagged() {
    let term = term_with_unfinished_work();
    term.collect(after(6));
    assert_eq!(graded(&term), "24");
    let commit = &term.read("server/ann.git/refs/heads/main")[..10];
    term.put("out/submissions.csv", format!("part,submission,submitted\n2aa,ann@{commit},2099-01-01 12:00"));
    graded(&term);
    assert_only_entry(&term, "already had it: correct the row");
}

#[test]
fn the_tags_that_classroom_50_gives_to_every_push_are_not_candidates() {
    let term = class(&["ann"], 0);
    for hour in 0..12 {
        term.push("ann", noon(4) + hour * 3600, 70 + hour as u32);
        term.git("ann", &["tag", &format!("submit/2025-10-04T{:02}-00-00Z-a1b2c3d", hour + 12), "main"], "");
    }
    term.collect(after(6));
    assert_eq!((term.grade_commits("2aa"), term.cells(), term.entries()), (1, "81".into(), vec![]));
}

#[test]
fn a_reference_that_the_server_cannot_deliver_loses_no_other() {
    for (reference, status, cell) in [("pull/9/merge", 0, "70"), ("heads/broken", 3, "?")] {
        let term = term_with_unfinished_work();
        term.branch("ann", "work", "main").push_to("ann", "work", noon(5), 70);
        // This commit lacks its tree.
        let commit =
            format!("tree {}\nauthor a <a@x> 1 +0000\ncommitter a <a@x> 1 +0000\n\nx\n", "1".repeat(40));
        let mut git = std::process::Command::new("git");
        git.arg("--git-dir").arg(term.path("server/ann.git")).args(["hash-object", "-w", "-t", "commit"]);
        let id = git.arg(term.put("commit", commit).path("commit")).output().unwrap().stdout;
        term.put(&format!("server/ann.git/refs/{reference}"), id);
        assert_eq!((term.collect(after(6)), graded(&term)), (status, cell.into()), "{:?}", term.entries());
        assert_eq!(term.entries().concat().contains("cannot deliver refs/heads/broken"), status == 3);
    }
}
