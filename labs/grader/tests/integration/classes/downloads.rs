//! Finding the submissions in folders and bulk downloads.

use std::fs;
use std::path::Path;
use std::process::Command;

use grader::sources::download::Download;

use crate::classes::{folder, write, zipped};

fn open(from: &Path) -> Download {
    Download::open(from, &[]).unwrap()
}

fn graded(download: &Download) -> Vec<&str> {
    download.with_code().map(|(submission, _)| submission.name.as_str()).collect()
}

fn without_code(download: &Download) -> Vec<&str> {
    download
        .submissions
        .iter()
        .filter(|submission| submission.path.is_none())
        .map(|submission| submission.name.as_str())
        .collect()
}

#[test]
fn canvas_download_yields_the_latest_archive_or_the_loose_files() {
    let dir = folder(&[
        "doejane_11_99_tinykv.zip",
        "doejane_LATE_11_100_tinykv-1.zip",
        "doejane_11_101_report.pdf",
        "kimalex_12_5_election.rs",
        "kimalex_12_6_log.rs",
        "kimalex_12_7_election-1.rs",
        "kimalex_13_8_my_work.rar",
        "roeann_14_9_report.docx",
        "poeed_15_text.html",
    ]);
    write(&dir.path().join("kimalex_12_5_election.rs"), "fn campaign() {}\n// The first version.");
    write(&dir.path().join("kimalex_12_7_election-1.rs"), "fn campaign() {}");
    let download = open(dir.path());
    assert_eq!(
        graded(&download),
        ["doejane_LATE_11_100_tinykv-1.zip", "kimalex_12_7", "kimalex_13_8_my_work.rar"]
    );
    assert_eq!(without_code(&download), ["poeed_15", "roeann_14"]);
    let loose = download.with_code().nth(1).unwrap().1;
    assert_eq!(fs::read_to_string(loose.join("election.rs")).unwrap(), "fn campaign() {}");
    assert_eq!(fs::read_dir(loose).unwrap().count(), 2);
    assert_eq!(download.skipped.len(), 5);
}

#[test]
fn moodle_download_is_found_in_a_zip_inside_a_folder() {
    let dir = folder(&["notes.txt"]);
    let bulk = zipped(&[
        "course\\Zoë O'Neil_1_assignsubmission_file_\\tinykv.zip",
        "course/Zoë O'Neil_1_assignsubmission_onlinetext_/onlinetext.html",
        "course/Bo Li_2_assignsubmission_file_my_tree.tar.gz",
        "course/Cy Wu_3_assignsubmission_file/report.pdf",
        "__MACOSX/course/._x",
    ]);
    write(&dir.path().join("bulk.zip"), bulk);
    let download = open(dir.path());
    assert_eq!(graded(&download), ["Bo Li_2", "Zoë O'Neil_1"]);
    assert_eq!(without_code(&download), ["Cy Wu_3"]);
    assert!(download.with_code().nth(1).unwrap().1.join("tinykv.zip").is_file());
}

#[test]
fn blackboard_gives_the_latest_attempt_of_each_username() {
    let dir = folder(&[
        "Lab_2a_j_doe_attempt_2026-03-01-10-00-00_old.zip",
        "Lab_2a_j_doe_attempt_2026-03-02-09-00-00_new.zip",
        "Lab_2a_bo_attempt_2026-03-01-11-00-00_a.zip",
    ]);
    write(
        &dir.path().join("Lab_2a_bo_attempt_2026-03-01-11-00-00.txt"),
        "Name: Bo Li (bo)\r\nAssignment: Lab_2a",
    );
    let download = open(dir.path());
    assert_eq!(graded(&download), ["bo_attempt_20260301110000", "j_doe_attempt_20260302090000"]);
    assert_eq!(download.submissions[0].origin.submitters[0].name, "Bo Li");
    assert!(download.with_code().nth(1).unwrap().1.to_str().unwrap().ends_with("_new.zip"));
}

#[test]
fn classroom_clones_are_named_by_login() {
    let dir = folder(&["lab-2-submissions/lab-2-mary-jo/raft/src/log.rs"]);
    assert_eq!(open(dir.path()).submissions[0].origin.submitters[0].label, "mary-jo");
}

#[test]
fn submissions_in_a_plain_folder_keep_their_file_names() {
    let long_name = format!("{}.zip", "é".repeat(125));
    let names = ["$(id).zip", "a\nb.zip", "a b.zip", "bob (1).zip", "bob.zip", "o'brien.7z", &long_name];
    let dir = folder(&[&names[..], &[".DS_Store", "bob.pdf", "eve.pdf", "runs/out/x.json", "list"]].concat());
    let download =
        Download::open(dir.path(), &[&dir.path().join("runs/out"), &dir.path().join("list")]).unwrap();
    let graded_names = graded(&download);
    assert_eq!(
        [graded_names[0], graded_names[1], graded_names[3], graded_names[4], graded_names[5]],
        [0, 2, 3, 4, 5].map(|n| names[n])
    );
    assert!(
        graded_names.len() == 7 && graded_names[2].starts_with("a b.zip~") && graded_names[6].len() <= 243,
        "{graded_names:?}"
    );
    assert_eq!(without_code(&download), ["eve.pdf"]);
}

#[test]
fn file_names_with_numbers_are_not_mistaken_for_a_canvas_download() {
    for names in [["lab_2_1001_al.zip", "lab_2_1002_bo.zip"], ["raft_2026_12_al.zip", "raft_2026_12_bo.zip"]]
    {
        assert_eq!(graded(&open(folder(&names).path())), names);
    }
}

#[cfg(target_os = "linux")]
#[test]
fn non_utf8_file_names_stay_distinct() {
    use std::os::unix::ffi::OsStrExt as _;
    let dir = folder(&[]);
    for name in [b"m\xfcller.zip", b"m\xf6ller.zip"] {
        write(&dir.path().join(std::ffi::OsStr::from_bytes(name)), "x");
    }
    assert_eq!(graded(&open(dir.path())).len(), 2);
}

#[test]
fn single_submission_is_not_mistaken_for_a_wrapper_folder() {
    let tree = zipped(&["tinykv/raft/src/lib.rs", "tinykv/kv/src/lib.rs"]);
    for (file, name) in [("alice.zip", "alice.zip"), ("alice/tinykv.zip", "alice")] {
        let dir = folder(&[]);
        write(&dir.path().join(file), &tree);
        assert_eq!(graded(&open(dir.path())), [name]);
    }
    assert_eq!(graded(&open(folder(&["alice/tinykv/raft/src/lib.rs"]).path())), ["alice"]);
    assert_eq!(graded(&open(folder(&["all/alice.zip", "all/bob.zip"]).path())), ["alice.zip", "bob.zip"]);
}

#[test]
fn bad_download_entry_does_not_affect_other_submissions() {
    let files = ["al/raft/src/target/a.rs", "al/target/debug/x", "al/.git/HEAD", "bo/b.rs", "../out.rs"];
    let mut bulk = zipped(&files);
    let offset = bulk.windows(13).position(|bytes| bytes == b"content of bo").unwrap();
    bulk[offset] = b'X';
    let dir = folder(&[]);
    write(&dir.path().join("all.zip"), bulk);
    let download = open(&dir.path().join("all.zip"));
    let [al, bo] = &download.submissions[..] else { panic!("{:?}", download.submissions) };
    let tree = al.path.as_ref().unwrap();
    assert!(al.error.is_none() && tree.join("raft/src/target/a.rs").is_file());
    assert_eq!(fs::read_dir(tree).unwrap().count(), 1);
    assert!(bo.error.as_ref().unwrap().starts_with("cannot unpack bo/b.rs"));
    assert_eq!(
        download.skipped,
        [("../out.rs".to_owned(), "the entry's path points outside the download".to_owned())]
    );
}

#[test]
fn the_instructors_mistakes_are_found_before_the_course_is_opened() {
    let dir = folder(&["empty/.DS_Store", "tree/raft/src/lib.rs", "class/a.zip", "roster.csv"]);
    write(&dir.path().join("one.zip"), zipped(&["tinykv/raft/src/lib.rs"]));
    write(&dir.path().join("newer/class.toml"), "version = 10");
    for (arguments, expected) in [
        ("--out out --from nowhere", "cannot open nowhere"),
        ("--out out nowhere.zip", "nowhere.zip does not exist"),
        ("--out out --from empty", "contains no submissions"),
        ("--out out --from tree", "is one course tree"),
        ("--out out --from one.zip", "is one course tree"),
        ("--out out --from class --roster roster.csv", "line 1: there is no header"),
        ("--out newer --from class", "use a newer grader"),
    ] {
        let mut grader = Command::new(env!("CARGO_BIN_EXE_grader"));
        let output =
            grader.current_dir(&dir).args(["grade-all", "2aa"]).args(arguments.split(' ')).output().unwrap();
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(3) && message.contains(expected), "{arguments}: {message}");
    }
}
