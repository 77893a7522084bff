//! Which file and which student count, in the layouts of each platform.

use std::process::Command;

use crate::classes::root;
use crate::classes::stub::{Term, archive, handin, source};

const CANVAS: &str =
    "Student,ID,SIS User ID,SIS Login ID,Section\n\"Ames, Ann\",101,1,ann,A\n\"Li, Bo\",102,2,bo,A\n";

#[test]
fn the_files_of_a_canvas_submission_belong_together() {
    for (name, content, expected) in [
        ("output.log", b"fn main() { failed }".to_vec(), "70, 0"),
        ("report.tex", b"\\section{Raft}".to_vec(), "70, 0"),
        ("screenshots.zip", archive("one.png", "picture"), "70, 0"),
        ("notes", Vec::new(), "70, 0"),
        ("kv.zip", archive("kv/src/lib.rs", ""), "70, 0"),
        ("election.rs", source(70), "70, 0"),
        ("election.rs", source(80), "?, 0"),
        ("old.zip", handin(10), "?, 0"),
        ("handin-1.zip", handin(100), "100, 0"),
        ("handin-1.zip", handin(80), "?, 0"),
        ("more.7z", b"7z\xbc\xaf\x27\x1c".to_vec(), "?, 0"),
    ] {
        let term = Term::new(CANVAS);
        term.put("all/amesann_101_5001_handin.zip", handin(70))
            .put(&format!("all/amesann_101_5002_{name}"), content);
        term.grade("2aa", "all");
        assert_eq!(term.cells(), expected, "{name}");
    }
}

#[test]
fn code_uploads_are_recognised_by_content_not_by_extension() {
    let term = Term::new(CANVAS);
    term.put("all/amesann_101_5001_work.pdf", handin(70))
        .put("all/libo_102_link.html", "https://git.example/bo");
    term.grade("2aa", "all");
    assert_eq!(term.cells(), "70, ?");
}

#[test]
fn a_canvas_team_has_the_id_of_one_member() {
    let term = Term::new(CANVAS);
    term.put("all/team1_101_5001_handin.zip", handin(70)).grade("2aa", "all");
    assert_eq!(term.cells(), "70, ?");
    term.put("roster.csv", "Student,ID,SIS User ID,Team\nAnn Ames,101,1,Team 1\nBo Li,102,2,Team 1")
        .grade("2aa", "all");
    assert_eq!(term.cells(), "70, 70");
}

#[test]
fn anonymous_canvas_submissions_are_unmatched_until_names_are_revealed() {
    let term = Term::new(CANVAS);
    term.put("all/anon_12345_5001_handin.zip", handin(70))
        .put("all/anon_12345_5002_a.log", "")
        .grade("2aa", "all");
    assert_eq!(term.cells(), "?, ?");
    term.assert_page_contains("anonymous");
    term.put("named/amesann_101_5001_handin.zip", handin(70)).grade("2aa", "named");
    assert_eq!(term.cells(), "70, 0");
}

#[test]
fn the_number_of_a_moodle_group_is_not_that_of_a_participant() {
    let rows = "Participant 15,Ann Ames,Team 1\nParticipant 16,Bo Li,Team 1\nParticipant 17,Cy Wu,Team 2";
    let term = Term::new(format!("Identifier,Full name,Group\n{rows}"));
    term.put("all/Team 1_17_assignsubmission_file/handin.zip", handin(70)).grade("2aa", "all");
    assert_eq!(term.cells(), "70, 70, 0");
    term.put("roster.csv", format!("Identifier,Full name,Other\n{rows}")).grade("2aa", "all");
    assert_eq!(term.cells(), "?, ?, ?");
    term.assert_page_contains("has the id or account of Cy Wu, but another name");
}

#[test]
fn a_name_that_contradicts_an_id_gives_no_points() {
    for (roster, file) in [
        (CANVAS, "libo_101_5001_handin.zip"),
        ("name,id\nAnn Ames,101\nBo Li,2", "wucy_101_5001_handin.zip"),
        (
            "Identifier,Name\nParticipant 1,Ann Ames\nParticipant 2,Bo Li",
            "Bo Li_1_assignsubmission_file/a.zip",
        ),
        ("name\nJo Li\nBo Li", "Mary-Jo Li_1_assignsubmission_file/a.zip"),
        ("name\n王薇\n李华", "王伟_1_assignsubmission_file/a.zip"),
        ("login\njo\nbo", "cs451-raft-mary-jo/handin.zip"),
        ("login,group\nann,2\nbo,2", "handin-2.zip"),
        ("login,id\n77,1\nbo,77", "77.zip"),
    ] {
        let term = Term::new(roster);
        term.put(&format!("all/{file}"), handin(70)).grade("2aa", "all");
        assert_eq!(term.cells(), "?, ?", "{file}");
    }
}

#[test]
fn resubmission_with_an_ambiguous_owner_leaves_the_grade_undecided() {
    let term = Term::new("name,login\nAl Kim,al\nAl Kim,kim\nBo Li,bo");
    term.put("one/al.zip", handin(50))
        .put("one/bo.zip", handin(30))
        .put("one/._al.zip", "")
        .grade("2aa", "one");
    term.put("two/Al Kim.zip", handin(70))
        .put("out/.DS_Store", "")
        .put("out/._overrides.csv", "")
        .grade("2aa", "two");
    assert_eq!(term.cells(), "?, ?, 30");
}

#[test]
fn moodles_german_worksheet_gives_names_numbers_and_times() {
    let term = Term::new(
        "ID,Vollständiger Name,E-Mail-Adresse,Status,Zuletzt geändert (Abgabe),Zuletzt geändert (Bewertung)\n\
         Teilnehmer/in8801,Jörg Müller,j@x.de,Zur Bewertung abgegeben,\"Montag, 5. Oktober 2026, 23:59\",-\n\
         Teilnehmer/in8802,Jörg Müller,m@x.de,Zur Bewertung abgegeben,\"Dienstag, 6. Oktober 2026, 00:10\",-\n",
    );
    term.put("all/Jörg Müller_8801_assignsubmission_file/handin.zip", handin(70));
    term.put("all/Teilnehmerin_8802_assignsubmission_file/handin.zip", handin(50));
    term.put("out/deadlines.csv", "part,due,penalty_per_day\n2aa,2026-10-05,10%").grade("2aa", "all");
    assert_eq!(term.cells(), "70, 45");
    assert!(term.read("out/moodle.csv").starts_with("\u{feff}Full name,"));
}

#[test]
fn classroom_50_clones_are_matched_with_their_teams_and_times() {
    let roster = "username,first_name,last_name,email,section,github_id,role\nann,Ann,Ames,,,9001,student\n\
                  mary-jo,Mary,Jo,,,9002,\njo,Jo,Li,,,9003,\ncy,Cy,Wu,,,9004,\nprof,P,Q,,,9005,teacher\n";
    let term = Term::new(roster);
    term.put("all/cs451-hello-ann/raft/src/election.rs", source(70));
    term.put("all/cs451-hello-mary-jo/raft/src/election.rs", source(50)).grade("2aa", "all");
    assert_eq!(term.cells(), "70, 50, 0, 0");
    let row = |login, time, repository| {
        format!(
            "{login},{time},submit/2026-abc1234,https://github.com/org/cs451-hello-{repository}/commit/abc\n"
        )
    };
    let rows = [
        row("ann", "2026-10-06T04:00:00Z", "ann"),
        row("ann", "2026-10-01T04:00:00Z", "ann"),
        row("cy", "2026-10-06T04:00:00Z", "ann"),
        row("mary-jo", "2026-10-01T04:00:00Z", "mary-jo"),
    ];
    term.put(
        "all/scores.csv",
        format!("username,datetime,submission_tag,review_url\n{}jo,,,\n", rows.concat()),
    );
    term.put("all/cs451-hello-mary-jo/.git/HEAD", "ref: refs/heads/main\n");
    term.put("all/cs451-hello-mary-jo/.git/refs/heads/main", "fff0000000\n");
    term.put("out/deadlines.csv", "part,due,penalty_per_day\n2aa,2026-10-05 23:59 -04:00,10%")
        .grade("2aa", "all");
    assert_eq!(term.cells(), "?, ?, ?, ?");
    term.assert_page_contains("the ungraded attempt of 2026-10-01");
    term.put("out/submissions.csv", "part,submission,student\n2aa,cs451-hello-ann,ann; cy");
    assert_eq!(term.cells(), "63, ?, ?, 63");
}

#[test]
fn brightspace_gives_the_latest_attempt_with_code() {
    let term = Term::new(
        "OrgDefinedId,Username,Last Name,First Name,End-of-Line Indicator\n#001,#ann,Ames,Ann,#\n#002,#bo,Li,Bo,#\n\
         #003,#cy,Wu,Cy,#\n",
    );
    term.put("all/27180-44235 - Ann Ames - Oct 5, 2026 959 AM/handin.zip", handin(10));
    term.put("all/27180-44235 - Ann Ames - Oct 5, 2026 1159 PM/handin.zip", handin(70));
    term.put("all/27180-44235 - Ann Ames - Oct 10, 2026 100 PM/output.log", "ok");
    term.put("all/27181-44235 - Bo Li- Oct 6, 2026 1201 AM - my - work.zip", handin(50));
    term.put("all/27182-44235 - Cy Wu - Oct 1, 2026 100 PM/handin.zip", handin(50));
    term.put("all/27182-44235 - Cy Wu - Oct 2, 2026 100 PM/log.rs", "// a fix").put("all/index.html", "");
    term.put("out/deadlines.csv", "part,due,penalty_per_day\n2aa,2026-10-05,10%").grade("2aa", "all");
    assert_eq!(term.cells(), "70, 45, ?");
    let brightspace = "OrgDefinedId,Username,TinyKV 2aa Points Grade <Numeric MaxPoints:100>,End-of-Line Indicator\n\
                       #001,#ann,70,#\n#002,#bo,45,#\n";
    assert_eq!(term.read("out/brightspace.csv"), brightspace);
    let blackboard =
        "\"Username\",\"Student ID\",\"TinyKV 2aa [Total Pts: 100 Score]\"\n\"ann\",\"001\",\"70\"\n";
    assert!(term.read("out/blackboard.csv").starts_with(blackboard));
}

#[test]
fn order_of_grading_runs_does_not_decide_which_submission_is_latest() {
    for runs in [["ontime", "late", "ontime"], ["late", "ontime", "late"]] {
        let term = Term::new("login\nann\nbo");
        term.put("ontime/ann.zip", handin(50)).put("ontime/bo.zip", handin(30));
        term.put("late/ann.zip", handin(70)).put("late/bo.zip", handin(30));
        runs.iter().for_each(|from| drop(term.grade("2aa", from)));
        assert_eq!(term.cells(), "?, 30");
        term.put(
            "out/submissions.csv",
            "part,submission,submitted\n2aa,ontime,2026-10-05 12:00\n2aa,late/,2026-10-06 12:00",
        );
        assert_eq!(term.cells(), "70, 30");
        term.put("out/deadlines.csv", "part,due,penalty_per_day\n2aa,2026-10-05,10%");
        assert_eq!(term.cells(), "63, 30");
        term.put("late/ann.zip", handin(80)).grade("2aa", "late");
        assert_eq!(term.cells(), "?, 30");
        assert_eq!(term.date("2aa", "late", "2026-10-06 18:00").cells(), "72, 30");
    }
}

#[test]
fn a_team_column_alone_shares_no_points() {
    let term = Term::new("login,group\nann,Tue\nbo,Tue\ncy,individual\ndi,individual\ned,Wed");
    term.put("all/ann.zip", handin(70)).put("all/cy.zip", handin(50)).grade("2aa", "all");
    assert_eq!(term.cells(), "70, ?, 50, 0, 0");
    term.assert_page_contains("teams = true");
    assert_eq!(term.put("out/policy.toml", "teams = false").cells(), "70, 0, 50, 0, 0");
    assert_eq!(term.put("out/policy.toml", "teams = true").cells(), "70, 70, 50, 0, 0");
}

#[test]
fn new_teams_do_not_change_an_earlier_assignment() {
    let term = Term::new("login,partner\nann,bo\nbo,\ncy,");
    term.put("one/ann.zip", handin(70)).grade("2aa", "one");
    term.put("roster.csv", "login,partner\ncy,ann\nbo,\nann,")
        .put("two/ann.zip", handin(50))
        .grade("2ab", "two");
    assert_eq!(term.cells(), "0 50, 70 0, 70 50");
    term.grade("2aa", "one");
    assert_eq!(term.cells(), "70 50, 0 0, 70 50");
}

#[test]
fn last_output_line_reports_an_unmatched_submission_until_it_is_resolved() {
    let term = Term::new("login\nann\nbo\ncy");
    term.put("all/ann.zip", handin(70)).put("all/final.zip", handin(50)).grade("2aa", "all");
    let last_line = || {
        let mut grader = Command::new(env!("CARGO_BIN_EXE_grader"));
        let output =
            grader.args(["gradebook", "--out"]).arg(term.path("out")).current_dir(root()).output().unwrap();
        String::from_utf8(output.stdout).unwrap().lines().last().unwrap().to_owned()
    };
    assert!(last_line().starts_with("1 submission is unmatched"), "{}", last_line());
    assert_eq!(term.cells(), "70, ?, ?");
    assert_eq!(
        term.put("out/submissions.csv", "part,submission,student\n2aa,final.zip,bo; cy").cells(),
        "70, 50, 50"
    );
    term.put("out/submissions.csv", "");
    std::fs::rename(term.path("all/final.zip"), term.path("all/bo.zip")).unwrap();
    term.grade("2aa", "all");
    assert_eq!(term.cells(), "70, 50, 0");
    assert!(!last_line().contains("unmatched"));
}
