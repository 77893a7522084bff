//! Deadlines, extensions, overrides and feedback.

use std::collections::BTreeMap;

use course::handout;

use crate::classes::stub::{Term, handin};

const DEADLINES: &str = "part,due,penalty_per_day\n2aa,2026-10-15 23:59,10%\n2ab,2026-10-25 23:59,12.5%\n";

/// Returns a term in which Ann is 1 and then 3 days late, Bo 3 and 0 days, and Zoë 20 days and has no 2ab.
fn term() -> Term {
    let term = Term::new("name,login,id\nAnn Ames,ann,001\nBo Li,bo,002\nZoë Wu,zoe,003");
    for file in ["one/Lab_ann_attempt_2026-10-16-00-00-00", "one/Lab_bo_attempt_2026-10-18-23-59-59"] {
        term.put(&format!("{file}_handin.zip"), handin(80));
    }
    term.put("one/Lab_zoe_attempt_2026-11-04-12-00-00_handin.zip", handin(80));
    term.put("two/Lab_ann_attempt_2026-10-28-08-00-00_handin.zip", handin(80));
    term.put("two/Lab_bo_attempt_2026-10-25-23-59-59_handin.zip", handin(80));
    term.date("2ab", "two", "2026-11-05 12:00").grade("2ab", "two");
    term.grade("2aa", "one");
    term
}

#[test]
fn penalties_free_days_extensions_and_overrides_add_up() {
    let term = term();
    assert_eq!(term.cells(), "80 80, 80 80, 80 0");
    assert_eq!(term.put("out/deadlines.csv", DEADLINES).cells(), "72 50, 56 80, 0 0");
    assert_eq!(term.put("out/policy.toml", "free_late_days = 2").cells(), "80 60, 72 80, 0 0");
    let extensions = "student,part,due,days\nann,2aa,,1\nZoe Wu,2aa,2026-11-01,\n3,2ab,2999-01-01,";
    assert_eq!(term.put("out/extensions.csv", extensions).cells(), "80 70, 72 80, 72 ?");
    let overrides = "student,part,points,reason\nzoe,2ab,50%,oral exam\nbo,2aa,75.5,=appeal";
    assert_eq!(term.put("out/overrides.csv", overrides).cells(), "80 70, 75.5 80, 72 50");
    term.grade("2aa", "one");
    assert_eq!(
        (term.cells(), term.read("out/overrides.csv")),
        ("80 70, 75.5 80, 72 50".into(), overrides.into())
    );
    let expected = "\u{feff}name,id,login,email,section,2aa raw,2aa penalty,2aa,2ab raw,2ab penalty,2ab,total,remarks\n\
        Ann Ames,001,ann,,,80,0,80,80,10,70,150,\"2ab: 3 days late (2 free), which costs 12.5% of 80 points\"\n\
        Bo Li,002,bo,,,80,,75.5,80,0,80,155.5,2aa: set by the instructor: =appeal\n";
    assert!(term.read("out/gradebook.csv").starts_with(expected), "{}", term.read("out/gradebook.csv"));
}

#[test]
fn unknown_submission_time_leaves_dependent_grades_empty() {
    let term = Term::new("Student,ID,SIS User ID\nAnn Ames,101,1\nBo Li,102,2");
    term.put("out/deadlines.csv", DEADLINES).put("out/policy.toml", "free_late_days = 1");
    term.put("one/amesann_LATE_101_1_a.zip", handin(80))
        .put("one/libo_102_2_a.zip", handin(80))
        .grade("2aa", "one");
    term.put("two/amesann_LATE_101_3_a.zip", handin(80)).grade("2ab", "two");
    let times = "part,submission,submitted\n2ab,two,2026-10-30 12:00\n2ab,amesann_LATE_101_3_a.zip,2026-10-26T23:30:00Z\n";
    assert_eq!(term.put("out/submissions.csv", times).cells(), "? ?, 80 0");
    term.assert_page_contains("set `time_zone`");
    assert_eq!(term.put("out/policy.toml", "free_late_days = 1\ntime_zone = 'UTC'").cells(), "? ?, 80 0");
    term.assert_page_contains("depend on an earlier part");
    term.put("out/submissions.csv", format!("{times}2aa,amesann_LATE_101_1_a.zip,16 Oct 2026 9:00"));
    assert_eq!(term.cells(), "80 70, 80 0");
}

#[test]
fn policy_files_parse_the_same_in_every_spreadsheet_dialect() {
    let term = term();
    let utf16 = |text: &str| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let saved: [(Vec<u8>, Vec<u8>); 3] = [
        (DEADLINES.into(), "student,part,points,reason\nZoë Wu,2aa,7.5,ill".into()),
        (
            "\u{feff}Fristen;;\r\n;;\r\nPart;Due;Penalty per day\r\n2AA;15.10.2026;10\r\n2ab;25.10.2026 23:59:00;12,5 %\r\n".into(),
            "sep=;\rReason;Points;Part;Student\rill;7,50;2aa;Wu, Zoë\r;;;\r".into(),
        ),
        (
            utf16("part\tdue\tpenalty_per_day\n2aa\tOct 15, 2026 11:59 PM\t10.00%\n2ab\t10/25/2026\t12.5\n"),
            utf16("student\tpart\tpoints\treason\tnote\n3.0\tproject2aa\t7.5%\till\n"),
        ),
    ];
    for (deadlines, overrides) in saved {
        assert_eq!(
            term.put("out/deadlines.csv", deadlines).put("out/overrides.csv", overrides).cells(),
            "72 50, 56 80, 7.5 0"
        );
    }
}

#[test]
fn policy_file_errors_name_their_cause() {
    let term = term();
    for (file, rows, cause) in [
        ("deadlines.csv", "2aa,10/11/2026,10%", "line 2: cannot read the time `10/11/2026`"),
        ("deadlines.csv", "2aa,2026-10-15,0.1", "a fraction or a percentage"),
        ("deadlines.csv", "2aa,2026-10-15,5%\n2aa,2026-10-16,5%", "line 3: 2aa has two deadlines"),
        ("deadlines.csv", "2x,2026-10-15,5%", "no target `2x`"),
        ("extensions.csv", "ann,2b,2026-10-15", "no deadline to extend"),
        ("extensions.csv", "eve,2aa,2026-10-15", "line 2: the student `eve` is not in the roster"),
        ("overrides.csv", "ann,2aa,5,", "the column `reason` is empty"),
        ("overrides.csv", "ann,2aa,7,5,ill", "more cells than the header"),
        ("overrides.csv", "ann,2aa,-5,ill", "without a sign"),
        ("overrides.csv", "ann,2a,5,ill", "one row for each"),
        ("overrides.csv", "ann,2aa,5,ill\n001,2aa,6,ill", "line 3: Ann Ames already has a row"),
        ("Override.xlsx", "", "save it as overrides.csv"),
        ("policy.toml", "late_days = 2", "unknown field `late_days`"),
        ("policy.toml", "time_zone = 'Mars'", "`Mars` is unknown"),
    ] {
        let header = match file {
            "deadlines.csv" => "part,due,penalty_per_day\n",
            "extensions.csv" => "student,part,due\n",
            "overrides.csv" => "student,part,points,reason\n",
            _ => "",
        };
        let file = format!("out/{file}");
        term.put("out/deadlines.csv", DEADLINES).put(&file, format!("{header}{rows}"));
        let error = format!("{:#}", term.rewrite().err().expect(rows));
        assert!(error.contains(cause) && error.contains(&file), "{error}");
        std::fs::remove_file(term.path(&file)).unwrap();
    }
}

#[test]
fn feedback_has_the_layout_that_each_platform_accepts() {
    let unpack = |bytes: &[u8]| -> BTreeMap<String, Vec<u8>> {
        let files = handout::unpack(bytes).unwrap().into_iter();
        files.map(|(name, content)| (name.display().to_string(), content.bytes)).collect()
    };
    let folder = "27180-44235 - Ann Ames - Oct 5, 2026 1159 PM";
    for (platform, upload, expected) in [
        (
            "moodle",
            "Ann Ames_7_assignsubmission_file/a.zip",
            "Ann Ames_7_assignsubmission_file/feedback.html",
        ),
        (
            "moodle",
            "Ann Ames_7_assignsubmission_file_a.zip",
            "Ann Ames_7_assignsubmission_file_feedback.html",
        ),
        ("canvas", "amesann_101_5001_a.zip", "amesann_101_5001_feedback.zip"),
        ("brightspace", &format!("{folder}/a.zip"), &format!("{folder}/feedback.html")),
    ] {
        let term = Term::new("name\nAnn Ames\nBo Li");
        term.put("out/overrides.csv", "student,part,points,reason\nAnn Ames,2aa,75,<b>appeal");
        term.put(&format!("all/{upload}"), handin(70)).grade("2aa", "all");
        let packed =
            || unpack(&std::fs::read(term.path(&format!("out/feedback/project2aa/{platform}.zip"))).unwrap());
        let page = || {
            let page = packed().remove(expected).expect(expected);
            String::from_utf8(if platform == "canvas" {
                unpack(&page).remove("feedback.html").unwrap()
            } else {
                page
            })
            .unwrap()
        };
        assert_eq!((packed().len(), page()), (1, term.read("out/feedback/project2aa/Ann_Ames.html")));
        assert!(
            page().contains("<td>70</td>") && page().contains("75") && page().contains("&lt;b&gt;appeal")
        );
        assert!(term.read("out/feedback/project2aa/Bo_Li.html").contains("No submission"));
        term.put("roster.csv", "name,partner\nAnn Ames,Bo Li\nBo Li,").grade("2aa", "all");
        assert!(!page().contains("appeal"), "a team's page shows the override of one member");
    }
}
