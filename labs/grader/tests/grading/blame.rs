//! Tests `grader why`, the command that finds which of a student's functions makes a test fail. Each case
//! plants a bug in an early part of the course and grades a later part. The command must name the function
//! with the bug.
//!
//! The environment variable `BLAMED` is the number of bugs.

use std::fs;

use course::syntax::Crates;
use staff::planted::hand_written;
use staff::switchable::{self, Injection, Kind};
use stamper::Stamper;

use crate::{can_grade, create_submission, grader, number, root, solve, write};

/// The course parts that make up the Raft core, each of which depends on the previous ones. Grading one of
/// them takes about a tenth of the time needed for a part of the key-value store (`STORE`).
const CORE: &[&str] = &["2aa", "2ab", "2ac", "2c-raft", "3a"];
const STORE: [&[&str]; 3] = [&["2b", "2c-store", "3b"], &["4a", "4b", "4c"], &["2ab", "2b"]];

/// Returns a sequence of course parts that build on each other. The test plants a bug in one of them and
/// grades a later one.
///
/// `nth` counts the bugs that the test tries. The first four cover every sequence. Most later ones are in the
/// Raft core, because the parts of the key-value store are slow to grade.
fn row(nth: usize) -> &'static [&'static str] {
    match nth % 24 {
        n @ 1..=3 => STORE[n - 1],
        _ => CORE,
    }
}

/// Picks a course part that comes after the part in which `bug` is planted, or `None` if there is none. `row`
/// lists the candidate parts in course order. The pick depends on the bug's number, so that different bugs
/// exercise different parts.
fn later_part(row: &[&'static str], bug: &Injection) -> Option<&'static str> {
    let later_parts = &row[row.iter().position(|part| *part == bug.part)? + 1..];
    later_parts.iter().cycle().nth(bug.number.into()).copied()
}

#[test]
fn blame_locates_a_bug_in_an_earlier_part() {
    if !can_grade("nobody was blamed") {
        return;
    }
    let temp_dir = tempfile::tempdir().unwrap();
    let (solved, result) = (temp_dir.path().join("solved"), temp_dir.path().join("result.json"));
    solve(&solved);
    let (stamper, crates) = (Stamper::new(&root()).unwrap(), Crates::find(&solved).unwrap());
    let course = stamper.course();
    let injections = switchable::injections(&root(), &stamper).unwrap();
    let bugs = injections.iter().filter(|injection| injection.kind == Kind::Bug).filter_map(|bug| {
        let bodies = switchable::bodies(&stamper, bug).unwrap();
        // Use only bugs in functions that students write, since `grader why` blames no others.
        let is_in_student_code = bodies.keys().all(|path| course.hole(path).is_some());
        is_in_student_code.then_some((bug, bodies))
    });
    let mut bugs: Vec<_> = bugs.collect();
    // Shuffle deterministically, so that the sample covers all parts regardless of the order of the lists.
    bugs.sort_by_key(|(bug, ..)| *blake3::hash(bug.id.as_bytes()).as_bytes());
    let (requested_count, mut blamed_count, mut misattributed) = (number("BLAMED", 1), 0, Vec::new());
    assert!(requested_count > 0, "BLAMED must be at least 1");
    while blamed_count < requested_count {
        let next =
            bugs.iter().enumerate().find_map(|(n, (bug, _))| Some((n, later_part(row(blamed_count), bug)?)));
        let (n, part) = next.expect("there are so many bugs");
        let (bug, bodies) = bugs.remove(n);
        let submission = temp_dir.path().join(&bug.id);
        create_submission(&solved, &submission);
        for (file, text) in hand_written(&solved, &crates, &bodies).unwrap() {
            write(&submission.join(file), &text);
        }
        let graded = grader("grade").arg(part).arg(&submission).arg("--json").arg(&result).output();
        if graded.unwrap().status.code() != Some(1) {
            println!("{}: {part} does not notice", bug.id);
            continue;
        }
        blamed_count += 1;
        let output = grader("why").arg(&result).arg(&submission).output().unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let blamed_functions: Vec<&str> =
            stdout.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect();
        if !blamed_functions.is_empty() && blamed_functions.iter().all(|path| bodies.contains_key(*path)) {
            println!("{}: found in {part}", bug.id);
        } else {
            println!("{}: not found in {part}: {stdout}{}", bug.id, String::from_utf8_lossy(&output.stderr));
            misattributed.push(bug.id.clone());
        }
        fs::remove_dir_all(&submission).unwrap();
    }
    println!("{} of {blamed_count} were found", blamed_count - misattributed.len());
    assert!(10 * misattributed.len() <= blamed_count, "of {blamed_count}, not found: {misattributed:?}");
}
