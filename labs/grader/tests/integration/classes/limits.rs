//! Very deep folders, very large classes, and little memory.

use std::process::Command;

use grader::class;
use grader::sources::download::{Download, Origin, Submission};
use grader::sources::roster::Roster;

use crate::classes::stub::{Term, archive, handin};

#[test]
fn very_deep_folder_affects_only_its_own_submission() {
    let term = Term::new("login\nann\nbo");
    let deep_path = format!("bo/{}log.rs", "d/".repeat(2_500));
    let mut files = course::handout::unpack(&archive("ann.zip", handin(70))).unwrap();
    files.insert(deep_path.into(), course::tree::Content::new(""));
    term.put("all.zip", course::handout::zip(&files).unwrap()).grade("2aa", "all.zip");
    assert_eq!(term.cells(), "70, ?");
    term.assert_page_contains("no code was found in the first 64 levels");

    // No path may be that long, so the folder grows at its top.
    let term = Term::new("login\nann\nbo");
    term.put("all/ann.zip", handin(70)).put("all/bo/log.rs", "");
    let [top, spare] = ["all/bo", "spare"].map(|folder| term.path(folder));
    for _ in 0..2_500 {
        std::fs::create_dir(&spare).unwrap();
        std::fs::rename(&top, spare.join("d")).unwrap();
        std::fs::rename(&spare, &top).unwrap();
    }
    term.grade("2aa", "all");
    assert_eq!(term.cells(), "70, ?");
    assert!(Command::new("rm").arg("-r").arg(top).status().unwrap().success());
}

#[test]
fn the_largest_class_is_matched_and_a_larger_one_is_rejected() {
    let roster = |students: usize| {
        let rows = (0..students).map(|n| format!("u{n},{n},Tue,u{}\n", n ^ 1));
        format!("login,id,group,partner\n{}", rows.collect::<String>())
    };
    let error = Roster::parse(roster(20_002).as_bytes()).unwrap_err().to_string();
    assert!(error.contains("more than 20000 students"), "{error}");
    let (term, mut download) = (Term::new(""), Download::default());
    let submission = |n| {
        let name = format!("u{n}.pdf");
        Submission { origin: Origin::plain(&name), name, path: None, error: None, remark: String::new() }
    };
    download.submissions = (0..20_000).step_by(2).map(submission).collect();
    let roster = Roster::parse(roster(20_000).as_bytes()).unwrap();
    class::record_run(&term.path("out"), "project2aa", &download, Some(roster), |_, _, _| Ok(true)).unwrap();
    let scores = term.rewrite().unwrap();
    assert!(scores.rows.iter().all(|row| row.remarks[0].contains("contains no code")));
}

#[cfg(target_os = "linux")]
#[test]
fn the_grader_starts_with_a_limited_address_space() {
    let mut shell = Command::new("sh");
    let output = shell
        .args(["-c", "ulimit -v 1000000; exec \"$0\" --version", env!("CARGO_BIN_EXE_grader")])
        .output()
        .unwrap();
    assert!(output.status.success() && output.stdout.starts_with(b"grader"), "{output:?}");
}
