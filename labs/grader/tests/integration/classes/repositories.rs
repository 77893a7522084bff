//! A class on git: collecting the repositories, and choosing the commits that count.

use std::process::Command;

use crate::classes::changes::term;
use crate::classes::git::{after, noon};
use crate::classes::stub::Term;

const SOLVED: (&str, &str) = ("raft/src/election.rs", "// earns 100");

/// Returns a term of the `students`, in which 2aa is due on the 6th. Each has the template since the 1st.
pub fn class(students: &[&str], free_days: u32) -> Term {
    let term = term(&format!("login\n{}", students.join("\n")), free_days);
    students.iter().for_each(|student| _ = term.push(student, noon(1), 0));
    term
}

/// Grades 2aa, and returns the cells.
pub fn graded(term: &Term) -> String {
    term.grade_commits("2aa");
    term.cells()
}

#[track_caller]
pub fn assert_only_entry(term: &Term, text: &str) {
    let entries = term.entries();
    assert!(matches!(&entries[..], [only] if only.contains(text)), "{entries:#?}");
}

/// Returns the name of the first commit that the entry for `student` names.
pub fn commit_name(term: &Term, student: &str) -> String {
    let entry = term.entries().into_iter().find(|entry| entry.starts_with(student)).unwrap();
    entry.split(' ').find(|word| word.contains('@')).unwrap().to_owned()
}

#[test]
fn ordinary_class_flags_only_the_students_who_need_instructor_review() {
    let students = Vec::from_iter((0..60).map(|n| format!("s{n:02}")));
    let term = class(&Vec::from_iter(students.iter().map(String::as_str)), 0);
    term.put("out/extensions.csv", "student,part,days\ns50,2aa,3\ns51,2aa,9");
    let on_time = |n: usize| if n % 5 == 4 { 80 } else { 100 };
    (0..45).for_each(|n| _ = term.push(&students[n], noon(6), on_time(n)));
    std::fs::remove_dir_all(term.path("server/s59.git")).unwrap();
    assert_eq!(term.collect(after(6)), 3);
    // A third of the class starts on the next part, and half of those break this one.
    (0..20).for_each(|n| _ = term.push(&students[n], noon(8), if n % 2 == 0 { on_time(n) } else { 0 }));
    (45..52).for_each(|n| _ = term.push(&students[n], noon(8), if n == 51 { 50 } else { 100 }));
    term.push("s52", noon(5), 100).collect(after(9));
    let mut expected = Vec::from_iter((0..45).map(|n| on_time(n).to_string()));
    expected.extend("80 80 80 80 80 100 ? ? 0 0 0 0 0 0 ?".split(' ').map(str::to_owned));
    // Of the later commits, only those of the late students and the backdated one can gain points.
    assert_eq!((term.grade_commits("2aa"), term.cells()), (59 + 5 + 1, expected.join(", ")));
    let entries = term.entries();
    assert_eq!(entries.len(), 4, "{entries:#?}");
    for (student, cause) in [
        ("part 2aa", "more late days: s45 "),
        ("s51", "has time until"),
        ("s52", "lacks it"),
        ("s59", "cannot be fetched"),
    ] {
        assert!(
            entries.iter().any(|entry| entry.starts_with(student) && entry.contains(cause)),
            "{entries:#?}"
        );
    }
}

#[test]
fn the_best_of_each_days_last_commit_counts() {
    let term = class(&["ann", "bo", "cy"], 1);
    term.push("ann", noon(7), 50).push("ann", noon(8), 100).push("ann", noon(11), 100);
    term.push("bo", noon(6), 90).push("bo", noon(10), 100);
    term.push("cy", noon(5), 100).push("cy", after(6) - 1, 70).collect(after(12));
    assert_eq!(graded(&term), "90, 90, 70");
    term.assert_page_contains("late only by the dates of their commits");
    // The commit that now counts has never been graded.
    assert_eq!(term.put("out/extensions.csv", "student,part,days\nbo,2aa,4").cells(), "90, ?, 70");
    term.assert_page_contains("run `grade-all` again");
    assert_eq!(graded(&term), "90, 100, 70");
}

#[test]
fn each_part_of_an_assignment_has_its_own_commit() {
    let term = class(&["ann"], 0);
    term.push("ann", noon(6), 50).push("ann", noon(20), 100).collect(after(20));
    term.put("out/deadlines.csv", "part,due,penalty_per_day\n2aa,2025-10-06,10%\n2a,2025-10-20,10%");
    term.grade_commits("2");
    assert_eq!(term.cells(), "50 100 100 100 100 100");
}

#[test]
fn backdated_commit_needs_a_submission_time_from_the_instructor() {
    for has_collected in [true, false] {
        let term = class(&["ann"], 0);
        if has_collected {
            term.collect(after(6));
        } else {
            term.push("ann", noon(8), 0);
        }
        term.push("ann", noon(5), 100).collect(after(8));
        assert_eq!(graded(&term), "?");
        assert_only_entry(&term, if has_collected { "lacks it" } else { "an ancestor is dated" });
        assert_eq!(term.date("2aa", &commit_name(&term, "ann"), "2025-10-08 13:00").cells(), "80");
    }
}

#[test]
fn future_commit_date_is_capped_at_the_collection_time() {
    let term = class(&["ann", "bo"], 0);
    term.push("ann", noon(30), 100).push("bo", i64::MAX, 100).collect(noon(6));
    assert_eq!(graded(&term), "100, 100");
}

#[test]
fn a_rewritten_or_deleted_repository_loses_nothing() {
    let term = class(&["ann"], 0);
    term.push("ann", noon(5), 100).collect(after(6));
    term.git("ann", &["update-ref", "-d", "refs/heads/main"], "");
    term.push("ann", noon(7), 50).collect(after(7));
    let mut prune = Command::new("git");
    assert!(
        prune
            .args(["gc", "-q", "--prune=now"])
            .current_dir(term.path("repos/ann.git"))
            .status()
            .unwrap()
            .success()
    );
    assert_eq!(graded(&term), "100");
    assert_only_entry(&term, "history of ann.git rewritten");

    let term = class(&["ann", "bo"], 0);
    term.push("ann", noon(5), 100).push("bo", noon(5), 50).collect(after(6));
    std::fs::remove_dir_all(term.path("server")).unwrap();
    assert_eq!((term.collect(after(7)), graded(&term)), (3, "100, ?".into()));
    assert_eq!(term.entries().iter().filter(|entry| entry.contains("cannot be fetched")).count(), 2);
}

#[test]
fn branches_and_empty_repositories_are_handled() {
    let term = term("login\nann\nbo\ncy", 0);
    // The default branch `main` was never pushed.
    term.push_files("ann", "trunk", noon(5), &[SOLVED]);
    term.push("bo", noon(1), 0).push_files("bo", "solution", noon(5), &[SOLVED]);
    term.git("cy", &["rev-parse"], "");
    assert_eq!((term.collect(after(6)), graded(&term)), (0, "100, 100, 0".into()));
}

#[test]
fn a_shared_repository_counts_for_each_member_by_their_own_deadline() {
    let term = class(&["ann"], 0);
    let address = term.path("server/ann.git").display().to_string();
    term.put("roster.csv", format!("login,team,repository\nann,Red,{address}\nbo,RED,{address}"));
    term.put("out/extensions.csv", "student,part,days\nbo,2aa,2");
    term.collect(after(6));
    term.push("ann", noon(8), 100).collect(after(8));
    assert_eq!((graded(&term), term.entries()), ("80, 100".into(), vec![]));
    term.put("roster.csv", format!("login,repository\nann,{address}\nbo,{address}")).collect(after(20));
    term.grade_commits("2ac");
    assert_eq!(term.cells(), "80 100, 100 100");
    term.assert_page_contains("no team in the roster");
}

#[test]
fn nothing_that_a_student_configures_or_names_is_executed() {
    let term = class(&["ann"], 0);
    let (mark, script) = (term.path("executed"), term.path("script"));
    term.put("script", format!("#!/bin/sh\ntouch {}\ncat", mark.display()));
    assert!(Command::new("chmod").arg("+x").arg(&script).status().unwrap().success());
    let (mark, script) = (mark.display().to_string(), script.display().to_string());
    let attributes = (".gitattributes", "* filter=own\nraft export-ignore");
    term.push_files("ann", "main", noon(5), &[SOLVED, attributes]);
    let keys =
        ["core.fsmonitor", "uploadpack.packObjectsHook", "filter.own.smudge", "core.alternateRefsCommand"];
    keys.iter().for_each(|key| term.git("ann", &["config", key, &script], ""));
    let addresses = [format!("ext::{script}"), format!("--upload-pack={script}"), format!("$(touch {mark})")];
    let rows = addresses.iter().enumerate().map(|(n, address)| format!("\n../s{n},{address}"));
    term.put("roster.csv", format!("login,repository\nann,{}", String::from_iter(rows)));
    assert_eq!(term.collect(after(6)), 3);
    // Grading does not trust the mirror's configuration either.
    term.put("repos/ann.git/config", format!("[core]\nbare = true\n[filter \"own\"]\nsmudge = {script}"));
    assert_eq!(graded(&term), "100, ?, ?, ?");
    assert!(!term.path("executed").exists() && term.path("repos/s0.toml").exists());
}

#[test]
fn collect_errors_name_their_cause() {
    let term = class(&["ann"], 0);
    let (roster, folder) = (term.path("roster.csv"), term.path("repos"));
    for (pattern, folder, cause) in [
        (None, &folder, "add a column `repository`"),
        (Some("server/{github}.git"), &folder, "whose fields the roster has"),
        (Some("server/ann.git"), &folder, "the same for all students"),
        (Some("server/{name}.git"), &folder, "unknown field {name}"),
        (Some("server/{login}.git"), &term.path("out"), "holds other files"),
    ] {
        let error = grader::sources::collection::collect(&roster, pattern, folder).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    assert!(!folder.exists());
    term.put("repos/collection.toml", "version = 5");
    let error = grader::sources::collection::Collection::open(&folder).err().unwrap().to_string();
    assert!(error.contains("use a newer grader"), "{error}");
}
