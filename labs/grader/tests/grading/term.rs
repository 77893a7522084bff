//! Tests that the grader still accepts submissions that are based on the starter code of old course releases.
//!
//! One test simulates a whole semester in which students work on the starter code of release 50af263. The
//! other tests grade the unedited starter code of each release. To get that code, the tests
//! build each release's generator from the git history and run it.

use std::collections::BTreeMap;
use std::path::Path;

use labs::manifest::Course;
use labs::submission::handout;
use labs::syntax::Crates;
use staff::planted::hand_written;

use crate::shell::Shell;
use crate::{can_grade, write};

const ROSTER: &str = "\u{feff}Distributed systems;;;\r\n;;;\r\nFirst name;Last name;ID number;Partner\r\n\
                      Alice;Åberg;001;Bob O'Brien\r\nBob;O'Brien;002;\r\nCarol;Chen;003;\r\nDan;Diaz;004;\r\n";

const VARIABLES: &str =
    "COURSE=$PLACE/instructor KEY=$PLACE/course/course.key OUT=$PLACE/grades ROSTER=$PLACE/roster.csv";

/// Packs the submissions `archives` into a bulk download as Moodle does, together with a grading worksheet
/// that has their times. Grades the download, and returns the grader's output.
fn grade_download(shell: &Shell, part: &str, archives: &[(&str, &str, &str)]) -> String {
    let mut worksheet = "Identifier,Full name,Last modified (submission),Last modified (grade)\n".to_owned();
    for (n, (student, archive, time)) in archives.iter().enumerate() {
        let number = format!("{}{n}", part.as_bytes()[2]);
        let folder = shell.path(&format!("moodle-{part}/{student}_{number}_assignsubmission_file"));
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::copy(shell.path(archive), folder.join("handin.zip")).unwrap();
        worksheet += &format!("Participant {number},{student},\"{time}\",-\n");
    }
    write(&shell.path(&format!("moodle-{part}/Grades.csv")), &worksheet);
    shell.run(&format!("moodle-{part}"), &format!("zip -qr '../DS-{part} (1).zip' ."), "");
    shell.run(
        ".",
        &format!("staff grade-all PART={part} SUBMISSIONS=\"$PLACE/DS-{part} (1).zip\" {VARIABLES}"),
        "",
    )
}

/// The instructor's files in the output folder.
const POLICY: [(&str, &str); 5] = [
    ("policy.toml", "free_late_days = 1"),
    ("deadlines.csv", "part,due,penalty_per_day\n2aa,2025-10-06 23:59,10%\n2ab,2025-10-20 23:59,10%"),
    ("extensions.csv", "student,part,due,reason\nAlice Åberg,2ab,2025-10-22,ill"),
    ("submissions.csv", "part,submission,submitted\n2ab,DS-2ab (1).zip,2025-10-23 08:00"),
    ("overrides.csv", "student,part,points,reason\n004,2aa,12.5,oral exam"),
];

/// Checks the gradebook and the feedback at the end of the term.
fn check_totals(shell: &Shell) {
    let mut gradebook = csv::Reader::from_path(shell.path("grades/gradebook.csv")).unwrap();
    let rows = gradebook.deserialize().map(|row: Result<BTreeMap<String, String>, _>| {
        let row = row.unwrap();
        ["name", "2aa raw", "2aa penalty", "2aa", "2ab raw", "2ab penalty", "2ab", "total"]
            .map(|column| row[column].as_str())
            .join(",")
    });
    let expected = [
        // The team's 2ab is two days late, which Alice's extension covers.
        "Alice Åberg,30,0,30,50,0,50,80",
        // Bob has one free day, and the other costs 10% of 50.
        "Bob O'Brien,30,0,30,50,5,45,75",
        // Carol's 2aa is three days late. One is free, and two cost 20% of 30.
        "Carol Chen,30,6,24,0,0,0,24",
        // Dan has submitted nothing. That gives 0 only for 2ab, whose download is dated after the deadline.
        "Dan Diaz,,,12.5,0,0,0,12.5",
    ];
    assert_eq!(rows.collect::<Vec<_>>(), expected);
    let feedback =
        handout::unpack(&std::fs::read(shell.path("grades/feedback/project2aa/moodle.zip")).unwrap())
            .unwrap();
    let carol = &feedback[Path::new("Carol Chen_971_assignsubmission_file/feedback.html")];
    let carol = String::from_utf8_lossy(&carol.bytes);
    assert!(
        feedback.len() == 2 && carol.contains("3 days late (1 free)") && carol.contains("2aa::"),
        "{carol}"
    );
    assert!(shell.read("grades/feedback/project2ab/Carol_Chen.html").contains("make project2ab TEST="));
}

#[test]
fn full_semester_produces_the_expected_totals() {
    let shell = Shell::new();
    if !can_grade("no term was run") || !shell.has("zip") || !shell.check_out("50af263") {
        return;
    }
    shell.run("50af263", "make -s init-course OUT=../course PART=2aa", "is ready");
    shell.run(
        "50af263",
        "make -s lab FROM=2ab OUT=../solved-2aa; make -s lab FROM=2ac OUT=../solved-2ab",
        "",
    );
    // Alice and Carol get the tree without git. Alice solves 2aa and commits nothing; Carol never updates.
    shell.run(".", "for student in alice carol; do cp -R course/students $student; cp solved-2aa/raft/src/* $student/raft/src; done", "");
    shell.run("alice", "add NOTES.md 'my notes'; add raft/src/election.rs '// My comment.'", "");

    shell.copy_course();
    write(&shell.path("roster.csv"), ROSTER);
    POLICY.iter().for_each(|(file, text)| write(&shell.path("grades").join(file), text));
    write(
        &shell.path("instructor/course.toml"),
        "parts = ['1', '2a']\ndropped_tests = ['2aa::election_walks']\n[weights]\n2aa = 30\n2ab = 50\n",
    );
    shell.run(
        "instructor",
        "change raft/src/election.rs '//! ' '//! Corrected. '; add raft/src/types.rs '// Corrected.'",
        "",
    );
    let publish = "staff publish COURSE=$PLACE/instructor OUT=$PLACE/course";
    shell.run(".", publish, "git show FETCH_HEAD:labs/update");
    shell.run("alice", "git init -q; git fetch -q ../course/students; git show FETCH_HEAD:labs/update | sh -s ../course/students", "is updated");
    // The book shows the students' version of each source file.
    shell.run("alice/book", "test -f index.html; test ! -e grading.html; grep -rl 'todo!' .", "election.rs");
    let election = shell.read("alice/raft/src/election.rs");
    assert!(election.starts_with("//! Corrected.") && election.contains("// My comment."), "{election}");

    shell.run("instructor", "add raft/src/types.rs '// Corrected again.'", "");
    shell.run(".", &format!("{publish} FLAGS=--no-book"), "committed 1 changed");
    shell.run("alice", "add NOTES.md 'more notes'; make -s update; cat raft/src/types.rs", "Corrected again");
    assert!(shell.read("alice/NOTES.md").contains("my notes\n\nmore notes"));
    let output = shell.run("alice", "make -s project2aa", "project2aa: 90/90 points");
    assert!(!output.contains("election_walks") && !output.contains("Submission rules"), "{output}");
    shell.run("alice", "make -s progress", "that is 30.00 of 180");
    shell.run("alice", "make -s handin", "Wrote handin.zip");
    shell.run(".", "zip -qr carol.zip carol", "");
    let first = [
        ("Alice Åberg", "alice/handin.zip", "Monday, 6 October 2025, 11:59 PM"),
        ("Carol Chen", "carol.zip", "Thursday, 9 October 2025, 8:00 AM"),
    ];
    grade_download(&shell, "2aa", &first);
    shell.run(".", "cp 'DS-2aa (1).zip' first.zip", "");

    // Bob submits 2ab for the team. Carol submits her tree again, in which 2ab is not solved.
    shell.run(
        ".",
        &format!("{publish} PART=2ab FLAGS=--no-book; cat course/grader/run_autograder"),
        "PART=2ab",
    );
    // Alice copies outdated given files over her tree too. It no longer compiles, but the grader accepts it.
    shell.run(
        "alice",
        "cp ../solved-2ab/raft/src/* raft/src; git checkout raft/src/types.rs; make -s update handin",
        "Wrote handin.zip",
    );
    let second = [
        ("Bob O'Brien", "alice/handin.zip", "Wednesday, 22 October 2025, 9:30 AM"),
        ("Carol Chen", "carol.zip", "Monday, 20 October 2025, 1:00 PM"),
    ];
    grade_download(&shell, "2ab", &second);
    check_totals(&shell);

    // A regrade after a correction, from a copy of the download, changes no grade.
    shell.run("instructor", "add raft/src/types.rs '// Corrected a third time.'", "");
    shell.run(
        ".",
        &format!("staff grade-all PART=2aa SUBMISSIONS=$PLACE/first.zip {VARIABLES}"),
        "graded 2 submissions",
    );
    check_totals(&shell);
    check_drops(&shell);
}

/// Drops Alice, who has submitted 2aa for Bob and has an extension, and Dan, who has an override.
fn check_drops(shell: &Shell) {
    write(&shell.path("roster.csv"), "name,id\nBob O'Brien,002\nCarol Chen,003\n");
    shell.run(".", &format!("staff gradebook PART=2aa {VARIABLES}"), "the grades of 2 students");
    let rows =
        "Full name,ID number,Username,Email address,TinyKV 2aa\nBob O'Brien,002,,,30\nCarol Chen,003,,,24\n";
    assert_eq!(shell.read("grades/moodle.csv"), rows);
}

/// Grades the tree in `folder` with the current grader. The output must contain each of `expected`.
fn grade(shell: &Shell, part: &str, folder: &str, expected: &[&str]) {
    let (_, output) = shell.try_run(".", &format!("staff grade PART={part} SUBMISSION=$PLACE/{folder}"), &[]);
    assert!(
        expected.iter().all(|text| output.contains(text)),
        "{folder} should give {expected:?}:\n{output}"
    );
}

#[test]
fn a_tree_of_release_db97552a_keeps_its_points_and_can_be_updated() {
    grade_and_update("db97552a");
}

#[test]
fn a_tree_of_release_fb1d24d4_keeps_its_points_and_can_be_updated() {
    grade_and_update("fb1d24d4");
}

#[test]
fn a_tree_of_release_8501972f_keeps_its_points_and_can_be_updated() {
    grade_and_update("8501972f");
}

#[test]
fn an_open_tree_of_release_db97552a_keeps_its_helpers_and_points() {
    let shell = Shell::new();
    if !can_grade("no old tree was graded") || !shell.check_out("db97552a") {
        return;
    }
    shell.run("db97552a", "make -s lab FROM=3a LEVEL=open OUT=../course; cp -R ../course ../alice", "");
    shell.run("alice", "git apply ../db97552a/labs/cores/regions-and-transactions/solution.patch", "");
    shell.run("alice", "add .vscode/settings.json '{}'", "");
    grade(&shell, "3b", "alice", &["project3b: 140/140 points"]);

    shell.run(".", "staff publish FLAGS=--no-book OUT=$PLACE/course", "committed");
    shell.run("alice", "make -s update UPSTREAM=../course", "is updated");
    shell.run("alice", "cat docs/src/3b-regions.md", "Hint 2");
    grade(&shell, "3b", "alice", &["project3b: 140/140 points"]);
}

#[test]
fn a_tree_of_release_fd29a721_keeps_its_points_and_can_be_updated() {
    grade_and_update("fd29a721");
}

#[test]
fn a_tree_of_release_e380d085_keeps_its_points_and_can_be_updated() {
    grade_and_update("e380d085");
}

fn grade_and_update(release: &str) {
    let shell = Shell::new();
    if !can_grade("no old tree was graded") || !shell.check_out(release) {
        return;
    }
    shell.run(release, "make -s lab FROM=1 OUT=../course", "");
    shell.run(
        release,
        "cp -R ../course ../alice; cp -R raft/src ../alice/raft; cp -R kv/src ../alice/kv",
        "",
    );
    shell.run("alice", "add raft/src/election.rs '// My comment.'", "");
    grade(&shell, "2a", "alice", &["project2a: 250/250 points"]);
    grade(&shell, "1", "alice", &["project1: 60/60 points"]);

    shell.run(".", "staff publish FLAGS=--no-book OUT=$PLACE/course", "committed");
    shell.run("alice", "make -s update UPSTREAM=../course", "is updated");
    shell.run("alice", "cat raft/src/election.rs", "// My comment.");
    shell.run("alice", "make -s project1", "project1: 60/60 points");
    shell.run("alice", "make -s project2aa", "project2aa: 90/90 points");
    assert_eq!(shell.run("alice", "git status --porcelain", ""), "");
}

#[test]
fn trees_of_release_50af263_keep_their_points() {
    let shell = Shell::new();
    if !can_grade("no old tree was graded") || !shell.check_out("50af263") {
        return;
    }
    // An obfuscated body from another version of the function must stay valid.
    shell.run(
        "50af263",
        "change raft/src/election.rs 'self.become_candidate();' 'let () = self.become_candidate();'",
        "",
    );
    shell.run(
        "50af263",
        "make -s lab FROM=2ac OUT=../mixed; make -s lab FROM=2ac SEALED=1 OUT=../sealed",
        "",
    );
    let (mixed, sealed) = (shell.path("mixed"), Crates::find(&shell.path("sealed")).unwrap());
    let holes = Course::load(&mixed).unwrap().part("2aa").unwrap().holes.clone();
    let bodies =
        holes.into_iter().map(|hole| (hole.path.clone(), sealed.body(&hole.path).unwrap())).collect();
    for (file, text) in hand_written(&mixed, &Crates::find(&mixed).unwrap(), &bodies).unwrap() {
        write(&mixed.join(file), &text);
    }
    grade(&shell, "2ab", "mixed", &["project2ab: 120/120 points"]);
    grade(&shell, "2aa", "mixed", &["0/90 points; no points for the parts that were given solved"]);

    shell.run(
        "50af263",
        "make -s lab FROM=2aa LEVEL=open OUT=../open; cp -R labs/cores/second/raft ../open",
        "",
    );
    grade(&shell, "2aa", "open", &["project2aa: 90/90 points"]);
    grade(&shell, "2aa", "open/raft", &["project2aa: 90/90 points"]);
}

#[test]
fn the_raft_parts_of_release_03cb27d_keep_their_points() {
    let shell = Shell::new();
    if !can_grade("no old tree was graded") || !shell.check_out("03cb27d") {
        return;
    }
    shell.run("03cb27d", "cargo run -q -p labs --bin lab -- stamp --from 2b ../solved", "");
    grade(&shell, "2a", "solved", &["project2a: 250/250 points", "release 03cb27d"]);
    shell.run("solved", "change raft/src/log.rs 'other >= self.last_id()' true", "");
    grade(&shell, "2aa", "solved/raft", &["release 03cb27d", "promised"]);
}
