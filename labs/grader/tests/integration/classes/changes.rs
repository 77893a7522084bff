//! Rosters, deadlines and submissions that change between two runs.

use std::process::Command;

use crate::classes::root;
use crate::classes::stub::{TEMPLATE, Term, archive, handin, source};

const CANVAS: &str = "Student,ID,SIS User ID\nAnn Ames,101,1";
const WORKSHEET: &str = "Identifier,Full name,Email address,Status,Last modified (submission)";

/// Returns a term in which 2aa is due on 6 October 2025, and 2ac and 2c-raft on the 20th.
pub fn term(roster: &str, free_days: u32) -> Term {
    let term = Term::new(roster);
    term.put("out/policy.toml", format!("free_late_days = {free_days}\ntime_zone = 'UTC'"));
    let rows = "2aa,2025-10-06,10%\n2ac,2025-10-20,10%\n2c-raft,2025-10-20 23:59Z,10%";
    term.put("out/deadlines.csv", format!("part,due,penalty_per_day\n{rows}"));
    term
}

/// Grades a Blackboard download in which Ann has submitted `content` on `day` of October.
pub fn submit(term: &Term, part: &str, day: u32, content: Vec<u8>) {
    term.put(&format!("{day}/Lab_ann_attempt_2025-10-{day:02}-12-00-00_a.zip"), content);
    term.grade(part, &day.to_string());
}

/// Runs `grader gradebook`, and returns its standard error.
pub fn gradebook(term: &Term, flag: &str) -> String {
    let mut grader = Command::new(env!("CARGO_BIN_EXE_grader"));
    grader.current_dir(term.path("")).args(["gradebook", "--out=out", flag, "--course"]).arg(root());
    String::from_utf8(grader.output().unwrap().stderr).unwrap()
}

#[test]
fn the_submission_of_a_dropped_student_does_not_pass_to_a_namesake() {
    for ([first, second], number, expected) in
        [(["a@x", "b@x"], 7, "0 50"), (["a@x", "b@x"], 1, "0 50"), (["", ""], 7, "? 50")]
    {
        let term =
            Term::new(format!("{WORKSHEET}\nParticipant 1,Sam Lee,{first}\nParticipant 2,Sam Lee,{second}"));
        term.put("one/Sam Lee_1_assignsubmission_file/a.zip", handin(100)).grade("2aa", "one");
        term.put("roster.csv", format!("{WORKSHEET}\nParticipant {number},Sam Lee,{second}"));
        term.put(&format!("two/Sam Lee_{number}_assignsubmission_file/a.zip"), handin(50))
            .grade("2ac", "two");
        assert_eq!(term.cells(), expected);
    }
}

#[test]
fn a_namesake_who_is_not_in_the_worksheet_is_unmatched() {
    let term = Term::new(format!("{WORKSHEET}\nParticipant 2,Sam Lee,b@x\nParticipant 3,Bo Li,c@x"));
    term.put("one/Sam Lee_1_assignsubmission_file/a.zip", handin(100));
    term.put("one/Bo Li_3_assignsubmission_file/a.zip", handin(50)).grade("2aa", "one");
    assert_eq!(term.cells(), "?, 50");
}

#[test]
fn namesakes_with_identical_files_keep_their_own_submissions() {
    let (term, mut metadata) = (Term::new("name,email\nSam Lee,1@x\nSam Lee,2@x"), String::new());
    for n in 1..=2 {
        term.put(&format!("one/submission_{n}/a.zip"), handin(50));
        metadata += &format!("submission_{n}:\n  :submitters:\n  - :name: Sam Lee\n    :email: {n}@x\n");
    }
    term.put("one/submission_metadata.yml", metadata).record("2aa", "one");
    term.record("2aa", "one");
    assert_eq!(term.cells(), "50, 50");
}

#[test]
fn a_new_roster_never_moves_a_submission_silently() {
    for (roster, expected) in [
        ("name,id,login\nSam Lee,3,lee\nSam Lee,1,sam\nBo Li,2,bo", "?, 70, 50"),
        ("name,id,login\nSam Lee,3,lee\nBo Li,2,bo", "?, 50"),
        ("name,id,login\nSam Ray,1,sam\nBo Li,2,li", "70, 50"),
        ("name,id,login\nSam Lee,1,bo\nBo Li,2,sam", "?, ?"),
        ("name,id\nSam Lee,11\nBo Li,2", "?, 50"),
        ("email\nsam@x\nbo@x", "?, 50"),
    ] {
        let term = Term::new("name,id,login\nSam Lee,1,sam\nBo Li,2,bo");
        term.put("one/Sam Lee.zip", handin(70)).put("one/bo.zip", handin(50)).grade("2aa", "one");
        for _ in 0..2 {
            term.put("roster.csv", roster).grade("2aa", "one");
            assert_eq!(term.cells(), expected, "{roster}");
        }
    }
}

#[test]
fn dropped_student_changes_no_other_grade_and_can_reenrol() {
    let roster = "login,id,partner\nann,1,bo\nbo,2,\ncy,3,";
    let term = term(roster, 0);
    term.date("2aa", "6", "2025-10-07 08:00");
    term.put("out/overrides.csv", "student,part,points,reason\nann,2aa,75,appeal");
    term.put("out/extensions.csv", "student,part,days\nann,2aa,1");
    for (roster, expected) in
        [(roster, "75, 70, 0"), ("login,id\ncy,3\nbo,2", "0, 70"), (roster, "75, 70, 0")]
    {
        submit(term.put("roster.csv", roster), "2aa", 6, handin(70));
        assert_eq!(term.cells(), expected);
    }
}

#[test]
fn a_student_who_enrols_late_does_not_get_the_earlier_points_of_a_partner() {
    let term = term("login\nann", 0);
    submit(term.date("2aa", "6", "2025-10-07 08:00"), "2aa", 6, handin(70));
    submit(term.put("roster.csv", "login,partner\nann,bo\nbo,"), "2ac", 20, handin(50));
    assert_eq!(term.cells(), "70 50, 0 50");
}

/// Grades a late Canvas attachment and then the one called `second`, in either order and from one folder.
fn assert_full_points_on_canvas(first_points: u32, second: &str) {
    for (folder, runs) in [("two", ["one", "two"]), ("two", ["two", "one"]), ("one", ["one", "one"])] {
        let term = term(CANVAS, 0);
        term.put("out/submissions.csv", "part,submission,submitted\n2aa,one,2025-10-08 12:00");
        term.put("one/amesann_LATE_101_5002_a.zip", handin(first_points));
        term.put(&format!("{folder}/{second}"), handin(100));
        runs.iter().for_each(|from| term.record("2aa", from));
        assert_eq!(term.cells(), "100", "{runs:?}");
    }
}

#[test]
fn attachment_ids_order_canvas_submissions() {
    assert_full_points_on_canvas(0, "amesann_101_5009_a.zip");
}

#[test]
fn canvas_attachment_that_loses_its_late_mark_has_no_penalty() {
    assert_full_points_on_canvas(100, "amesann_101_5002_a.zip");
    // A submission of several files has the same name with and without the mark.
    let term = term(CANVAS, 0);
    term.put("out/submissions.csv", "part,submission,submitted\n2aa,amesann_101_2,2025-10-08 12:00");
    for (mark, expected) in [("_LATE", "80"), ("", "100"), ("_LATE", "100")] {
        term.put(&format!("all{mark}/amesann{mark}_101_1_a.zip"), handin(100));
        term.put(&format!("all{mark}/amesann{mark}_101_2_election.rs"), source(100));
        term.grade("2aa", &format!("all{mark}"));
        assert_eq!(term.cells(), expected);
    }
}

#[test]
fn an_extension_in_moodles_worksheet_is_used_or_listed() {
    let worksheet = |status: &str| {
        format!("{WORKSHEET}\nParticipant 1,Ann Ames,a@x,\"{status}\",\"Sunday, 12 October 2025, 9:00 AM\"")
    };
    for (status, expected) in [
        ("Submitted for grading - Extension granted until: Sunday, 12 October 2025, 11:59 PM", "100"),
        ("Extension granted until 12 October 2025", "100"),
        ("Abgegeben - Erweiterung der Abgabe möglich bis: Samstag, 11. Oktober 2025, 23:59", "90"),
        ("Pateikta - Darbo įkėlimas pratęstas iki: 2025 spalio 12, 23:59", "?"),
    ] {
        let late_worksheet = worksheet("Submitted for grading - 5 days 9 hours late");
        let term = term(&late_worksheet, 0);
        term.put("one/Ann Ames_1_assignsubmission_file/a.zip", handin(100)).grade("2aa", "one");
        assert_eq!(term.cells(), "40");
        assert_eq!(gradebook(term.put("roster.csv", worksheet(status)), "--roster=roster.csv"), "");
        assert_eq!(term.cells(), expected, "{status}");
        // This worksheet is outdated, or the extension has been revoked.
        term.put("roster.csv", late_worksheet).grade("2aa", "one");
        assert_eq!(term.cells(), "?");
        assert_eq!(term.put("out/extensions.csv", "student,part,days\na@x,2aa,4").cells(), "80");
    }
}

#[test]
fn a_later_due_date_in_moodles_worksheet_is_used_or_listed() {
    let (class_due, student_due) =
        ("\"Monday, 6 October 2025, 11:59 PM\"", "\"Sunday, 12 October 2025, 11:59 PM\"");
    let (opens, submitted) = ("\"1 October 2025, 8:00 AM\"", "\"Sunday, 12 October 2025, 9:00 AM\"");
    for (titles, first, last, expected) in [
        ("Allow submissions from,Due date,Cut-off date", opens, "", "100, 40"),
        ("Nuo,Iki,Galutinė data", opens, student_due, "100, 40"),
        ("Nuo,Iki,Galutinė data", "-", "-", "?, 40"),
    ] {
        let row = |n, name, due| {
            format!("\nParticipant {n},{name},{n}@x,Submitted,{first},{due},{last},{submitted}")
        };
        let header = format!("Identifier,Full name,Email address,Status,{titles},Last modified (submission)");
        let term = term(&(header + &row(1, "Ann Ames", student_due) + &row(2, "Bo Li", class_due)), 0);
        term.put("one/Ann Ames_1_assignsubmission_file/a.zip", handin(100));
        term.put("one/Bo Li_2_assignsubmission_file/a.zip", handin(100)).grade("2aa", "one");
        assert_eq!(term.cells(), expected, "{titles}");
        // Without the override, the worksheet has no such columns. Bo's date was that of the class.
        let rows = format!("Participant 1,Ann Ames,1@x,,{submitted}\nParticipant 2,Bo Li,2@x,,{submitted}");
        term.put("roster.csv", format!("{WORKSHEET}\n{rows}")).grade("2aa", "one");
        assert_eq!(term.cells(), "?, 40");
    }
}

#[test]
fn results_of_older_tests_are_not_mixed_with_new_ones() {
    let term = Term::new("login\nann\nbo");
    term.put("hand-ins/ann.zip", handin(50)).grade("2aa", "hand-ins");
    term.put("late/bo.zip", handin(50)).grade("2aa", "late");
    term.grade("2ab", "late");
    term.correct_tests("2aa").grade("2aa", "hand-ins");
    assert_eq!(term.cells(), "70 0, ? 50");
    assert!(term.entries().iter().any(|entry| entry.contains("older tests: run `grade-all` on late again")));
    term.grade("2aa", "late");
    assert_eq!(term.cells(), "70 0, 70 50");
}

#[test]
fn unfinished_work_has_no_points_while_the_student_has_time() {
    let term = term("login\nann\nbo\ncy\ndi", 0);
    term.put("out/extensions.csv", "student,part,days\nann,2aa,5\nbo,2aa,5\ncy,2aa,5");
    term.put("all/ann.zip", archive("raft/src/election.rs", TEMPLATE)).put("all/cy.zip", handin(50));
    term.put("all/bo/raft/src/election.rs", source(50)).put("all/bo/.git/HEAD", "");
    term.put("all/di/raft/src/election.rs", TEMPLATE).put("all/di/.git/HEAD", "");
    term.date("2aa", "all", "2025-10-06 23:59").grade("2aa", "all");
    assert_eq!(term.cells(), "?, ?, 50, 0");
    term.date("2aa", "all", "2025-10-11 23:59").grade("2aa", "all");
    assert_eq!(term.cells(), "0, 50, 50, 0");
}

#[test]
fn submission_time_of_a_folder_does_not_apply_to_files_added_later() {
    for is_row_moved in [false, true] {
        let term = term("login\nann\nbo\ncy\ndi", 0);
        let put = |student: &str, points| {
            term.put(&format!("clones/{student}/raft/src/election.rs"), source(points))
        };
        [("ann", 0), ("bo", 100), ("di", 100)]
            .into_iter()
            .for_each(|(student, points)| _ = put(student, points));
        term.date("2aa", "clones", "2025-10-06 23:59").grade("2aa", "clones");
        assert_eq!(term.cells(), "0, 100, 0, 100");
        put("ann", 100).put("clones/di/raft/src/log.rs", "// The next part.");
        put("cy", 100).grade("2aa", "clones");
        assert_eq!(term.cells(), "?, 100, ?, 100");
        if is_row_moved {
            std::fs::remove_file(term.path("out/submissions.csv")).unwrap();
        }
        assert_eq!(term.date("2aa", "clones", "2025-10-10 12:00").cells(), "60, 100, 60, 100");
    }
}

#[test]
fn free_late_days_are_refunded_by_an_excuse_but_not_by_an_override() {
    let term = term("login\nann", 2);
    submit(&term, "2aa", 8, handin(100));
    submit(&term, "2ac", 22, handin(100));
    let header = "student,part,points,reason";
    assert_eq!(term.put("out/overrides.csv", format!("{header}\nann,2aa,0,copied")).cells(), "0 80");
    assert_eq!(term.put("out/overrides.csv", format!("{header}\nann,2aa,Excused,ill")).cells(), "EX 100");
    assert!(term.read("out/gradebook.csv").contains(",100,,excused,100,0,100,100,"));
    assert!(term.read("out/moodle.csv").ends_with("\nann,,ann,,100\n"));
    assert!(term.read("out/project2aa.html").contains("excuse the student on the platform"));
    term.assert_page_contains(">excused<");
}

#[test]
fn grade_is_empty_while_its_free_late_days_depend_on_an_undecided_part() {
    for (day, unreadable, corrected) in [(8, "? ?", "100 80"), (6, "? 100", "100 100")] {
        let term = term("login\nann", 2);
        submit(&term, "2ac", 22, handin(100));
        assert_eq!(term.cells(), "?");
        submit(&term, "2aa", day, b"PK\x03\x04 damaged".to_vec());
        assert_eq!(term.cells(), unreadable);
        submit(&term, "2aa", day, handin(100));
        assert_eq!(term.cells(), corrected);
    }
}

#[test]
fn parts_that_are_due_together_use_free_late_days_once() {
    let term = term("login\nann", 2);
    [("2aa", 6), ("2ac", 22), ("2c-raft", 22)]
        .iter()
        .for_each(|(part, day)| submit(&term, part, *day, handin(100)));
    assert_eq!(term.cells(), "100 100 100");
}

#[test]
fn extension_that_ends_before_the_deadline_is_flagged() {
    for (day, expected) in [(6, "100"), (8, "?")] {
        let term = term("login\nann", 0);
        submit(&term, "2aa", day, handin(100));
        assert_eq!(term.put("out/extensions.csv", "student,part,due\nann,2aa,2024-10-09").cells(), expected);
        term.assert_page_contains("line 2: the extension ends before the deadline");
        // This row extends 2aa, although 2ac is due later.
        term.put("out/extensions.csv", "student,part,due\nann,2a,2025-10-09");
        assert_eq!((term.cells(), term.entries()), ("100".into(), vec![]));
    }
}

#[test]
fn missing_submission_gets_zero_only_from_a_download_after_the_late_cutoff() {
    let term = term("login\nann\nbo", 2);
    term.put("one/Lab_ann_attempt_2025-10-06-12-00-00_a.zip", handin(100));
    // The files have just been written, but so would be a copy of an old download.
    term.grade("2aa", "one");
    assert_eq!(term.cells(), "100, ?");
    for (time, expected) in [("07T08:00", "100, ?"), ("08T23:58", "100, ?"), ("08T23:59", "100, 0")] {
        assert_eq!(term.date("2aa", "one", &format!("2025-10-{time}Z")).cells(), expected, "{time}");
    }
    term.put("out/extensions.csv", "student,part,due\nbo,2aa,2025-10-10");
    assert_eq!(
        term.put("out/deadlines.csv", "part,due,penalty_per_day\n2aa,2025-10-10,10%").cells(),
        "100, ?"
    );
    term.assert_page_contains("has time until 2025-10-12 23:59");
    // A file that arrived by email says nothing about the other students.
    term.put("mail/ann.zip", handin(100)).grade("2aa", "mail");
    assert_eq!(term.cells(), "100, ?");
    term.put("out/submissions.csv", "part,submission,submitted\n2aa,one,2025-10-12 23:59");
    assert_eq!(term.cells(), "100, 0");
}

#[test]
fn a_later_push_never_lowers_a_grade_silently() {
    for (is_first_graded, points, expected, accepted) in
        [(true, 100, "100", "100"), (true, 50, "?", "35"), (false, 100, "?", "70")]
    {
        let term = term("login\nann", 0);
        let mut scores = "username,datetime,submission_tag\nann,2025-10-04T12:00:00Z,submit/a\n".to_owned();
        term.put("all/cs451-raft-ann/raft/src/election.rs", source(100)).put("all/scores.csv", &scores);
        if is_first_graded {
            term.grade("2aa", "all");
        }
        scores += "ann,2025-10-09T12:00:00Z,submit/b\n";
        term.put("all/cs451-raft-ann/raft/src/election.rs", source(points)).put("all/scores.csv", &scores);
        term.put("all/cs451-raft-ann/raft/src/log.rs", "// The next part.").grade("2aa", "all");
        assert_eq!(term.cells(), expected);
        let name = if is_first_graded { "cs451-raft-ann~all" } else { "cs451-raft-ann" };
        term.put("out/submissions.csv", format!("part,submission,student\n2aa,{name},ann"));
        assert_eq!(term.cells(), accepted);
    }
}

#[test]
fn overwriting_a_download_never_lowers_a_grade_silently() {
    let term = term("login\nann", 0);
    for day in [5, 9] {
        let file = format!("all/Lab_ann_attempt_2025-10-0{day}-12-00-00_a.zip");
        term.put(&file, handin(100)).grade("2aa", "all");
        std::fs::remove_file(term.path(&file)).unwrap();
    }
    [100, 50, 50].iter().for_each(|points| term.put("two/ann.zip", handin(*points)).record("2ab", "two"));
    assert_eq!(term.cells(), "100 50");
    term.assert_page_contains("earned more points before its files changed");
}

#[test]
fn grades_that_moodle_cannot_import_cause_a_warning() {
    let term = Term::new("Identifier,Status\nParticipant 1,Submitted");
    term.put("one/Participant_1_assignsubmission_file/a.zip", handin(100)).grade("2ab", "one");
    term.assert_page_contains("reveal the identities");
    term.put("roster.csv", format!("{WORKSHEET}\nParticipant 1,Ann Ames,a@x"));
    assert!(gradebook(&term, "--roster=roster.csv").contains("Moodle rejects grades above 100"));
    assert!(term.read("out/moodle.csv").contains("Ann Ames,,,a@x,120"));
    assert!(!term.read("out/index.html").contains("reveal the identities"));
}

#[test]
fn one_setting_gives_the_order_of_day_and_month() {
    let term = term("login\nann", 0);
    submit(&term, "2aa", 8, handin(100));
    for (order, due) in
        [("month-day", "10/6/2025 23:59"), ("day-month", "06/10/25"), ("month-day", "6-Oct-25")]
    {
        term.put("out/policy.toml", format!("date_order = '{order}'"));
        assert_eq!(
            term.put("out/deadlines.csv", format!("part,due,penalty_per_day\n2aa,{due},10%")).cells(),
            "80"
        );
    }
}
