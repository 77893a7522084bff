//! Every row of the instructor's files takes effect or is reported.

use crate::classes::changes::{submit, term};
use crate::classes::git::{after, noon};
use crate::classes::repositories::{assert_only_entry, class, graded};
use crate::classes::stub::{Term, handin};

const NAME: &str = "Lab_ann_attempt_2025-10-08-12-00-00_a.zip";

/// Returns a term in which Ann has submitted 2aa two days late.
fn late_term() -> (Term, String) {
    let term = term("login\nann", 0);
    term.put(&format!("late/{NAME}"), handin(100));
    let name = term.grade("2aa", "late").targets[0].entries[0].name.clone();
    (term, name)
}

#[test]
fn the_last_row_about_a_submission_counts_and_the_others_are_reported() {
    for (first, second, cell) in
        [(",2025-10-07 12:00", ",2025-10-06 12:00", "100"), ("ignore,", "ann,", "80")]
    {
        let (term, name) = late_term();
        let rows = format!("part,submission,student,submitted\n2aa,{name},{first}\n2aa,{name},{second}");
        assert_eq!(term.put("out/submissions.csv", rows).cells(), cell);
        assert_only_entry(&term, "line 2: ");
    }
}

#[test]
fn a_row_or_column_without_effect_is_reported() {
    let deadlines = |row: &str| format!("part,due,penalty_per_day\n2aa,2025-10-06,10%\n{row}");
    for (file, text, entry) in [
        (
            "submissions",
            "part,submission,submitted\n2a,NAME,2025-10-06 12:00".into(),
            "2a has not been graded",
        ),
        (
            "submissions",
            "part,submission,student,time\n2aa,NAME,ann,2025-10-06 12:00".into(),
            "column `time` is not read",
        ),
        (
            "submissions",
            "part,submission,login,submitted\n2aa,NAME,bob,2025-10-08 12:00".into(),
            "column `login`",
        ),
        ("submissions", "part,submission,student\n2aa,late,ann".into(), "there is no submission `late`"),
        ("overrides", "student,part,points,reason\nann,2ac,5,oral exam".into(), "2ac has not been graded"),
        ("extensions", "student,part,days,hours\nann,2aa,0,48".into(), "column `hours` is not read"),
        (
            "deadlines",
            deadlines("2ab,2025-10-13,10%\n2ac,2025-10-13,10%\n2a,2025-10-30,0%"),
            "line 5: the row has no",
        ),
    ] {
        let (term, name) = late_term();
        let text: String = text;
        assert_eq!(term.put(&format!("out/{file}.csv"), text.replace("NAME", &name)).cells(), "80", "{text}");
        assert_only_entry(&term, entry);
    }
}

#[test]
fn notes_and_rows_for_later_parts_are_not_reported() {
    let (term, name) = late_term();
    term.put("out/extensions.csv", "student,part,days,approved by,note\nann,2ac,2,Dean,3 days ill");
    term.put(
        "out/submissions.csv",
        format!("part,submission,submitted,Comments\n2aa,{name},2025-10-06 12:00,mail"),
    );
    assert_eq!((term.cells(), term.entries()), ("100".into(), vec![]));
}

#[test]
fn a_part_that_the_deadlines_lack_is_reported() {
    let term = term("login\nann", 0);
    submit(&term, "2ab", 30, handin(100));
    assert_only_entry(&term, "2ab has no deadline, so late work costs nothing");
    assert_eq!(
        term.put("out/deadlines.csv", "part,due,penalty_per_day\n2a,2025-10-06,0%").entries(),
        [""; 0]
    );
}

#[test]
fn of_two_commits_chosen_for_one_student_the_unused_one_is_reported() {
    let term = class(&["ann"], 0);
    let mut rows = "part,submission,student".to_owned();
    for (day, percent) in [(4, 100), (5, 70)] {
        rows += &format!(
            "\n2aa,ann@{},ann",
            &term.push("ann", noon(day), percent).read("server/ann.git/refs/heads/main")[..10]
        );
    }
    term.put("out/submissions.csv", rows).collect(after(6));
    assert_eq!(graded(&term), "70");
    assert_only_entry(&term, "line 2: the row has no effect");
}
