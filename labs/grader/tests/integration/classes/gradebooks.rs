//! Tests the gradebook, its export formats and the page that summarizes a class's grades. No code is graded:
//! the tests make up each student's results.

use std::fs;

use course::config::CourseConfig;
use course::tree;
use grader::class;
use grader::commands::gradebook::rewrite;
use grader::results::store::ResultStore;
use grader::sources::download::Download;
use grader::submission::key::{Key, Seeds};
use labs::grade::Graded;
use labs::grade::build::CompileErrors;
use serde_json::json;
use tempfile::TempDir;

use crate::classes::stub::{COURSE, Term, handin};
use crate::classes::{folder, root, write};

/// The fake grading outcome that a test stores for a submission.
#[derive(Clone, Copy)]
enum FakeOutcome {
    /// The made-up student earns this many points, out of 90, in every part of the assignment.
    Points(u32),
    Rejected,
    NotGraded,
}
use FakeOutcome::{NotGraded, Points, Rejected};

fn seeds() -> Seeds {
    Seeds::Hidden(Key::new(&"k".repeat(32)).unwrap())
}

struct OutputFolder(TempDir);

impl OutputFolder {
    fn new() -> OutputFolder {
        OutputFolder(folder(&[]))
    }

    /// Simulates `grade-all` on the folder `from` without running any tests. The submissions in that folder
    /// are sorted by name, and each is recorded with the corresponding element of `outcomes` as its result.
    fn grade(&self, target: &str, from: &TempDir, outcomes: &[FakeOutcome]) {
        let download = Download::open(from.path(), &[]).unwrap();
        let (target, parts) = COURSE.target(target).unwrap();
        assert_eq!(download.with_code().count(), outcomes.len());
        let mut outcomes = outcomes.iter();
        let run = class::record_run(self.0.path(), &target, &download, None, |results, submission, _| {
            let mut graded = Graded { max: 90, ..Graded::new(&target) };
            let mut earned = Vec::new();
            match outcomes.next().unwrap() {
                Points(n) => {
                    earned.extend(parts.iter().map(|p| json!({ "part": p.id, "points": n, "max": 90 })))
                }
                Rejected => {
                    graded.broken = Some(CompileErrors { crate_name: "submission".into(), errors: vec![] })
                }
                NotGraded => return Err("the disk is full".into()),
            }
            let notes =
                ["review", "ignored"].map(|e| json!({ "effect": e, "at": "", "message": format!("<{e}>") }));
            let result = json!({ "schema": "tinykv/result/2", "target": target, "points": 0, "max": 90,
                "status": 1, "whole": true, "base": 1, "tests": [], "parts": earned, "notes": notes });
            results.add(&submission.name, &target, &graded, &result.to_string(), &seeds()).unwrap();
            Ok(true)
        });
        run.unwrap();
    }

    /// Writes the gradebook for a course that grades only parts 2aa and 2ab, with the weights 10 and 20.
    /// Returns its rows without the header.
    fn rows(&self, roster: Option<&str>) -> Vec<String> {
        let weights = [("2aa".to_owned(), 10.0), ("2ab".to_owned(), 20.0)].into();
        let config =
            CourseConfig { parts: Some(vec!["2aa".into(), "2ab".into()]), weights, ..Default::default() };
        let file = self.0.path().join("roster.csv");
        let roster = roster.map(|text| std::fs::write(&file, text).map(|()| &*file).unwrap());
        rewrite(self.0.path(), roster, None, &COURSE, &config).unwrap();
        self.read("gradebook.csv").lines().skip(1).map(Into::into).collect()
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).unwrap()
    }
}

#[test]
fn grading_two_parts_gives_one_gradebook_row_per_student() {
    let out = OutputFolder::new();
    let first = folder(&["al.zip", "bo (1).zip", "bo.zip", "cy.zip", "di.pdf", "zed.zip"]);
    out.grade("2aa", &first, &[Points(90), Points(30), Points(90), Rejected, Points(90)]);
    write(&out.0.path().join("submissions.csv"), "part,submission,student\n2aa,zed.zip,ignore");
    out.rows(Some("name,id,login\nAl A,01,al\nBo B,2,bo\n=Cy,3,cy\nDi D,4,di"));
    out.grade("2ab", &folder(&["al.zip", "bo.zip"]), &[Points(60), NotGraded]);
    let expected = [
        "Al A,01,al,,,10,13.33,23.33,",
        "Bo B,2,bo,,,3.33,,,2ab: not graded",
        "'=Cy,3,cy,,,0,0,0,2aa: rejected; 2ab: no submission",
        "Di D,4,di,,,0,0,0,2aa: the submission contains no code: it is empty or has only documents; 2ab: no submission",
    ];
    assert_eq!(out.rows(None), expected);
    assert!(
        out.read("al.zip.json").contains("project2aa") && out.read("project2ab/al.zip.json").contains("2ab")
    );
    let canvas = "Student,ID,SIS User ID,SIS Login ID,Section,TinyKV 2ab\nPoints Possible,,,,,20\nAl A,,01,al,,13.33\n";
    assert!(out.read("canvas.csv").starts_with(canvas));
    assert!(out.read("moodle.csv").contains("\nAl A,01,al,,13.33\n"));
    let page = out.read("project2aa.html");
    let order = ["Rejected (1)", "Missing (1)", "&lt;review", ">Students<", ">Tests<", ">Similar"];
    assert!(order.map(|text| page.find(text).expect(text)).is_sorted());
    assert!(page.contains("./project2ab.html") && !page.contains("&lt;ignored"));
    let index = out.read("index.html");
    assert!(index.contains("the disk is full") && index.contains("./project2ab/al.zip.json"));
}

#[test]
fn overlapping_targets_count_once() {
    let out = OutputFolder::new();
    out.grade("2aa", &folder(&["al.zip", "bo.zip"]), &[Points(45), Points(45)]);
    out.grade("2a", &folder(&["al.zip"]), &[Points(90)]);
    assert!(
        out.rows(None)[0].starts_with("al,,,,,,20,,\"2aa: the submissions for project2a and project2aa have")
    );
    let times = "part,submission,submitted\n2aa,al.zip,2026-10-01 12:00\n2a,al.zip,2026-10-20 12:00";
    write(&out.0.path().join("submissions.csv"), times);
    let expected = [
        "al,,,,,10,20,30,2aa: the later result from project2a is used for the grade",
        "bo,,,,,5,0,5,2a: no submission",
    ];
    assert_eq!(out.rows(None), expected);
}

#[test]
fn the_latest_attempt_counts_across_downloads() {
    let out = OutputFolder::new();
    out.grade("2aa", &folder(&["libo_LATE_7_30_a.zip"]), &[Points(45)]);
    out.grade("2aa", &folder(&["libo_7_20_a.zip", "libo_8_21_a.zip"]), &[Points(90), Points(9)]);
    let late_row =
        "libo,7,,,,5,5,\"2aa: marked as late, but the part has no deadline, so there is no penalty\"";
    assert_eq!(out.rows(None), [late_row, "libo,8,,,,1,1,"]);
    let out = OutputFolder::new();
    out.grade("2aa", &folder(&["bo (1).zip", "bo.zip", "cy.zip"]), &[Points(9), Points(18), Points(90)]);
    assert_eq!(out.rows(Some("login\nbo\ncy")), ["bo,,bo,,,1,1,", "cy,,cy,,,10,10,"]);
}

#[test]
fn students_with_the_same_name_are_not_merged() {
    let out = OutputFolder::new();
    let from = folder(&["Al Kim_1_assignsubmission_file/a.zip", "Al Kim_2_assignsubmission_file/a.zip"]);
    out.grade("2aa", &from, &[Points(90), Points(45)]);
    assert_eq!(out.rows(None), ["Al Kim,1,,,,10,10,", "Al Kim,2,,,,5,5,"]);
    assert_eq!(
        out.rows(Some("name\nAl Kim")),
        ["Al Kim,,,,,,,\"2aa: no submission was found, but an unmatched one may be this student's\""]
    );
    let worksheet = "Identifier,Full name\nParticipant 2,Al Kim\nParticipant 1,Al Kim";
    assert_eq!(out.rows(Some(worksheet)), ["Al Kim,2,,,,5,5,", "Al Kim,1,,,,10,10,"]);
}

#[test]
fn each_moodle_assignment_keeps_its_participant_numbers() {
    let out = OutputFolder::new();
    for (target, [a, b]) in [("2aa", [1, 2]), ("2ab", [3, 4])] {
        let names = [a, b].map(|n| format!("Al Kim_{n}_assignsubmission_file/a.zip"));
        out.grade(target, &folder(&[&names[0], &names[1]]), &[Points(90), Points(45)]);
        out.rows(Some(&format!(
            "Identifier,Name,Email\nParticipant {a},Al Kim,a@x\nParticipant {b},Al Kim,b@x"
        )));
    }
    assert_eq!(out.rows(None), ["Al Kim,3,,a@x,,10,20,30,", "Al Kim,4,,b@x,,5,10,15,"]);
}

#[test]
fn partners_share_the_latest_submission_if_the_order_is_known() {
    let roster = "login,id,partner\nal,1,bo\nbo,2,\ncy,3,";
    let (out, from) =
        (OutputFolder::new(), folder(&["export/submission_1/a.rs", "export/submission_2/a.rs"]));
    let metadata = "---
submission_1:
  :submitters:
  - :name: A
    :sid: '1'
  - :sid: 3
  :created_at: 2026-03-01 23:00:00.000000000 -08:00
submission_2:
  :submitters:
  - :sid: '2'
  :created_at: 2026-03-02 01:00:00.000000000 Z
";
    write(&from.path().join("export/submission_metadata.yml"), metadata);
    out.grade("2aa", &from, &[Points(45), Points(90)]);
    let expected = [
        "al,1,al,,,5,5,",
        "bo,2,bo,,,5,5,2aa: the partner's submission submission_1 is used for the grade",
        "cy,3,cy,,,5,5,",
    ];
    assert_eq!(out.rows(Some(roster)), expected);
    let out = OutputFolder::new();
    out.grade("2aa", &folder(&["al.zip", "bo.zip", "cy.tgz", "cy.zip"]), &[45, 90, 9, 18].map(Points));
    let rows = out.rows(Some(roster));
    for (row, start) in rows.iter().zip(["al,1,al,,,5,5,", "bo,2,bo,,,10,10,", "cy,3,cy,,,,,"]) {
        assert!(row.starts_with(start) && row.contains("unknown which is the latest"), "{row}");
    }
}

#[test]
fn a_folder_of_release_50af263_opens_and_keeps_its_signatures() {
    let out = OutputFolder::new();
    let golden = root().join("labs/grader/tests/golden/grades-50af263");
    tree::write(&tree::files(&golden, &[]).unwrap(), out.0.path(), false).unwrap();
    assert_eq!(out.rows(None), ["alice,,,,,10,10,", "\"bob, jr\",,,,,3.33,3.33,"]);
    out.grade("2ab", &folder(&["alice.zip"]), &[Points(45)]);
    assert_eq!(out.rows(None)[0], "alice,,,,,10,10,20,");
    let results = ResultStore::open(out.0.path()).unwrap();
    assert_eq!((results.grades().count(), results.grade("alice.zip").unwrap().points), (3, 90));
    for grade in results.grades() {
        assert_eq!(grade.signature(&seeds(), &results.result(grade).unwrap()), grade.seal);
    }
}

/// The fixture has late submissions that were ordered by their run, teams from a roster column, and downloads
/// from Canvas and Gradescope. Its `gradebook.csv` is the one that the release wrote.
#[test]
fn a_folder_of_release_e380d085_gives_the_same_gradebook() {
    let out = OutputFolder::new();
    let golden = root().join("labs/grader/tests/golden/grades-e380d085");
    tree::write(&tree::files(&golden, &[]).unwrap(), out.0.path(), false).unwrap();
    let before: Vec<String> = out.read("gradebook.csv").lines().skip(1).map(Into::into).collect();
    for _ in ["version 1", "the current version"] {
        assert_eq!(out.rows(None), before);
    }
    assert!(
        out.read("class.toml").starts_with("version = 9") && out.read("index.html").contains("teams = true")
    );
    let results = ResultStore::open(out.0.path()).unwrap();
    assert!(
        results
            .grades()
            .all(|grade| grade.signature(&seeds(), &results.result(grade).unwrap()) == grade.seal)
    );
}

/// The fixture has penalties, free days, an extension, an override, missing submissions and changed teams.
/// Its `gradebook.csv` is the one that the release wrote.
#[test]
fn a_folder_of_release_fd29a721_gives_the_same_gradebook() {
    let term = Term::new("Student,ID,SIS User ID,SIS Login ID\nBo Li,102,2,bo\nCy Wu,103,3,cy");
    let golden = root().join("labs/grader/tests/golden/grades-fd29a721");
    tree::write(&tree::files(&golden, &[]).unwrap(), &term.path("out"), false).unwrap();
    let before = term.read("out/gradebook.csv");
    for _ in ["version 2", "the current version"] {
        term.rewrite().unwrap();
        assert_eq!(term.read("out/gradebook.csv"), before);
    }
    // Bo's first partner has dropped, and so has the student with the override.
    term.put("three/bo.zip", handin(50)).grade("2ac", "three");
    assert_eq!(term.cells(), "100 0 50, 70 81 0");
    assert!(!term.entries().iter().any(|entry| entry.contains("overrides.csv")));
}

/// The fixture has two downloads, of which one is dated only by its files, and a student whose extension is open.
/// Its `gradebook.csv` is the one that the release wrote.
#[test]
fn a_folder_of_release_db97552a_gives_the_same_grades() {
    let term = Term::new("");
    let golden = root().join("labs/grader/tests/golden/grades-db97552a");
    tree::write(&tree::files(&golden, &[]).unwrap(), &term.path("out"), false).unwrap();
    // The advice for the open extension has been reworded.
    let grades = || term.read("out/gradebook.csv").split(": grade a").next().unwrap().to_owned();
    let before = grades();
    for _ in ["version 3", "the current version"] {
        assert_eq!((term.cells().as_str(), grades()), ("90, 80, 50, 0, ?", before.clone()));
    }
}
