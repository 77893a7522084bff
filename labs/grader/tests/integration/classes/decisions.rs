//! "Needs action" has what needs action: a decision settles an entry, and new facts reopen it.

use std::process::Command;

use grader::class::actions::{Action, Problem};

use crate::classes::changes::{submit, term};
use crate::classes::git::{after, noon};
use crate::classes::repositories::{assert_only_entry, class, commit_name, graded};
use crate::classes::root;
use crate::classes::stub::{BROKEN, TEMPLATE, Term, archive, handin};

const OVERRIDES: &str = "student,part,points,reason";

fn changes(term: &Term) -> Vec<Action> {
    term.actions().into_iter().filter(|action| action.problem == Problem::Changed).collect()
}

#[track_caller]
fn assert_only_change(term: &Term, text: &str) {
    let changes = changes(term);
    assert!(matches!(&changes[..], [only] if only.what.contains(text)), "{changes:#?}");
}

/// Adds a row that acknowledges all entries that have a code.
pub fn acknowledge(term: &Term) {
    let codes = Vec::from_iter(term.actions().into_iter().filter_map(|action| action.code));
    let rows = std::fs::read_to_string(term.path("out/acknowledged.csv")).unwrap_or("entry".into());
    term.put("out/acknowledged.csv", format!("{rows}\n{}", codes.join(" ")));
}

#[test]
fn a_changed_cell_is_listed_with_its_cause_until_it_is_acknowledged() {
    let term = term("login\nann", 0);
    submit(&term, "2aa", 5, handin(50));
    for (earlier, later) in [(50, 70), (70, 50), (50, 70)] {
        submit(term.correct_tests("2aa"), "2aa", 5, handin(50));
        assert_only_change(
            &term,
            &format!("{earlier} was written for import, and the cell is now {later}, because ann_"),
        );
        assert_only_change(&term, "with other tests");
        acknowledge(&term);
        assert_eq!(term.actions(), []);
    }
    submit(&term, "2aa", 7, handin(100));
    assert_only_change(&term, "counts instead of");
    assert_only_change(&term, "it is 1 day late");
    // The import file has had 90 meanwhile.
    term.put("out/submissions.csv", "part,submission,student\n2aa,ann_attempt_20251007120000,ignore");
    assert_only_change(&term, "90 was written for import, and the cell is now 70");
}

#[test]
fn a_change_follows_its_student_through_a_new_roster() {
    let term = class(&["ann", "bo"], 0);
    term.push("ann", noon(5), 80).push("bo", noon(7), 50).collect(after(7));
    assert_eq!(graded(&term), "80, 45");
    term.enrol("login,name\nbo,Bo Li\nann,Ann Ames")
        .put("out/extensions.csv", "student,part,days\nbo,2aa,1")
        .collect(after(8));
    assert_eq!(graded(&term), "50, 80");
    assert_only_change(
        &term,
        "45 was written for import, and the cell is now 50, because it is no longer 1 day late",
    );
}

#[test]
fn the_released_grades_of_each_format_are_kept() {
    let golden = std::fs::read(root().join("labs/grader/tests/golden/released-format-8.json")).unwrap();
    for (file, content) in [
        ("gradebook.csv", &b"name,id,login,email,section,2aa,total\nann,,ann,,,73,73"[..]),
        ("released.json", &golden),
    ] {
        let term = term("login\nann", 0);
        term.put("5/Lab_ann_attempt_2025-10-05-12-00-00_a.zip", handin(59)).record("2aa", "5");
        assert_only_change(
            term.put(&format!("out/{file}"), content),
            "73 was returned or written for import, and the cell is now 59",
        );
    }
}

#[test]
fn an_untouched_handout_is_missing() {
    let term = term("login\nann\nbo", 0);
    term.push_files("ann", "main", noon(1), &[("raft/src/election.rs", TEMPLATE)])
        .push("bo", noon(5), 0)
        .collect(after(6));
    assert_eq!(graded(&term), "0, 0");
    assert_eq!(
        Vec::from_iter(term.actions().iter().map(|action| (action.problem, &*action.who))),
        [(Problem::Missing, "ann")]
    );

    let term = self::term("login\nann", 0);
    submit(term.date("2aa", "5", "2025-10-08 12:00"), "2aa", 5, archive("raft/src/election.rs", TEMPLATE));
    assert_only_entry(&term, "has no work on this part");
}

#[test]
fn an_override_or_a_drop_settles_an_entry_until_there_is_new_work() {
    let term = class(&["ann", "bo", "cy"], 0);
    for student in ["ann", "bo"] {
        term.push_files(student, "main", noon(5), &[("raft/src/election.rs", BROKEN)]);
    }
    term.put("out/extensions.csv", "student,part,days\nbo,2aa,0").collect(after(6));
    term.grade_commits("2aa");
    assert_eq!(term.actions().iter().filter(|action| action.problem == Problem::DoesNotCompile).count(), 2);
    term.put("out/overrides.csv", format!("{OVERRIDES}\nann,2aa,40,oral exam")).enrol("login\nann\ncy");
    assert_eq!((graded(&term), term.actions()), ("40, 0".into(), vec![]));
    term.push("ann", noon(7), 100).collect(after(7));
    assert_eq!(graded(&term), "40, 0");
    assert_only_entry(&term, "the override still applies, but the student's work now gives 90");
    assert_eq!(term.put("out/overrides.csv", format!("{OVERRIDES}\nann,2aa,90,late work")).actions(), []);
    assert_only_change(
        term.put("out/overrides.csv", "").put("out/extensions.csv", "student,part,days\nann,2aa,1"),
        "now 100",
    );
}

#[test]
fn a_corrected_address_settles_the_entry_about_the_old_one() {
    let term = class(&["ann"], 0);
    term.push("ann", noon(5), 60).collect(after(6));
    std::fs::rename(term.path("server/ann.git"), term.path("server/renamed.git")).unwrap();
    assert_eq!((term.collect(after(7)), graded(&term)), (3, "?".into()));
    term.enrol("login,repository\nann,@renamed").collect(after(8));
    assert_eq!((graded(&term), term.entries()), ("60".into(), vec![]));
}

#[test]
fn a_roster_with_one_sorted_column_gives_nobody_anothers_grade_and_can_be_undone() {
    let (term, roster) = (class(&["ann", "bo", "cy"], 0), "id,login\n1,ann\n2,bo\n3,cy");
    term.enrol(roster).push("ann", noon(5), 90).push("bo", noon(5), 80).collect(after(6));
    assert_eq!(graded(&term), "90, 80, 0");
    term.enrol("id,login\n1,cy\n2,ann\n3,bo").collect(after(7));
    assert_eq!(graded(&term), "?, ?, ?");
    term.enrol(roster).collect(after(8));
    assert_eq!(graded(&term), "90, 80, 0");
}

#[test]
fn each_date_that_no_collection_confirms_has_an_entry() {
    for (collections, dated, expected) in [
        (&[after(6) + 3599][..], noon(6), None),
        (&[after(7) + 9 * 3600], noon(6), Some("on time only by the dates")),
        (&[after(6), after(7)], noon(7), None),
        (&[after(6), after(9)], noon(7), Some("may have more late days")),
    ] {
        let (term, (last, earlier)) = (class(&["ann"], 0), collections.split_last().unwrap());
        earlier.iter().for_each(|time| _ = term.collect(*time));
        term.push("ann", dated, 100).collect(*last);
        term.grade_commits("2aa");
        expected.into_iter().for_each(|text| assert_only_entry(&term, text));
        assert_eq!(term.entries().len(), expected.iter().len());
    }
}

#[test]
fn an_acknowledged_entry_returns_with_new_facts_and_an_empty_cell_keeps_its_entry() {
    let term = class(&["ann", "bo", "cy"], 0);
    term.put("out/extensions.csv", "student,part,days\ncy,2aa,30")
        .push("ann", noon(6), 100)
        .collect(after(8));
    term.grade_commits("2aa");
    acknowledge(&term);
    assert_only_entry(&term, "cy: 2aa: the student has time until");
    term.put("out/extensions.csv", "").git("bo", &["update-ref", "-d", "refs/heads/main"], "");
    term.push("bo", noon(9), 100).collect(after(12));
    term.grade_commits("2aa");
    assert!(term.entries().iter().any(|entry| entry.contains("more late days: bo")));
    let error = term.put("out/acknowledged.csv", "entry\nann").rewrite().err().unwrap();
    assert!(format!("{error:#}").contains("line 2: `ann` is not the code of an entry"), "{error:#}");
}

#[test]
fn a_folder_of_uploads_refuses_the_deadlines_of_a_later_term() {
    let term = term("login\nann", 0);
    submit(&term, "2aa", 5, handin(90));
    let error =
        term.put("out/deadlines.csv", "part,due,penalty_per_day\n2a,2999-10-06,10%").rewrite().err().unwrap();
    assert!(format!("{error:#}").contains("start the new term in a new folder"), "{error:#}");
}

#[test]
fn a_collected_commit_can_be_checked_out_and_its_repository_is_no_submission() {
    let term = class(&["ann"], 0);
    term.push("ann", noon(5), 70).push("ann", noon(9), 10).collect(after(9));
    term.grade_commits("2aa");
    let commit = commit_name(&term, "part 2aa").trim_matches(['(', ')', '.']).to_owned();
    let grader = |arguments: &[&str]| {
        let output =
            Command::new(env!("CARGO_BIN_EXE_grader")).current_dir(term.path("")).args(arguments).output();
        String::from_utf8(output.unwrap().stderr).unwrap()
    };
    assert_eq!(grader(&["checkout", "--from=repos", &commit, "appeal"]), "");
    assert_eq!(term.read("appeal/raft/src/election.rs"), "// earns 70");
    assert!(
        grader(&["checkout", "--from=repos", &commit, "appeal"]).contains("cannot create the new folder")
    );
    assert!(grader(&["checkout", "--from=repos", "ann@00000000", "other"]).contains("was not collected"));
    assert!(grader(&["grade", "2aa", "repos/ann.git"]).contains("grader checkout"));
}

#[test]
fn a_row_that_is_corrected_or_removed_before_the_first_grading_leaves_no_entry() {
    for first in ["login\nann\nboo", "name,id,login\nAnn,1,ann\nBo,2,boo", "login\nann\nbo\ncy"] {
        let term = class(&["ann", "bo", "cy"], 0);
        term.enrol(first).collect(noon(2));
        term.enrol(&first.replace("boo", "bo").replace("\ncy", "")).push("bo", noon(5), 70).collect(after(6));
        assert_eq!((graded(&term), term.entries()), ("0, 70".into(), vec![]), "{first}");
    }
}
