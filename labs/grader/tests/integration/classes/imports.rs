//! An import changes only the grades that were just computed, and erases none.

use crate::classes::changes::{gradebook, submit, term};
use crate::classes::stub::handin;

const FILES: [&str; 4] = ["canvas", "moodle", "blackboard", "brightspace"];

#[test]
fn import_files_have_only_the_last_target_and_its_decided_students() {
    let term = term("login\nann\nbob", 0);
    submit(&term, "2aa", 8, handin(100));
    submit(&term, "2ac", 20, handin(50));
    assert_eq!(term.cells(), "80 50, ? ?");
    for text in FILES.map(|file| term.read(&format!("out/{file}.csv"))) {
        assert!(text.contains("2ac") && text.contains("ann"), "{text}");
        assert!(
            ["2aa", "bob", "Total,", "Feedback", "late"].iter().all(|word| !text.contains(word)),
            "{text}"
        );
    }
}

#[test]
fn another_target_or_the_whole_course_can_be_imported() {
    let term = term("login\nann", 0);
    submit(&term, "2aa", 6, handin(100));
    submit(&term, "2ac", 20, handin(50));
    for (flag, end) in
        [("--part=2aa", "2aa\nann,,ann,,90\n"), ("--part=course", "2ac,Total\nann,,ann,,90,20,110\n")]
    {
        assert_eq!(gradebook(&term, flag), "");
        assert!(term.read("out/moodle.csv").ends_with(end), "{}", term.read("out/moodle.csv"));
    }
    assert!(gradebook(&term, "--part=3a").contains("project3a has no results"));
}

#[test]
fn only_canvas_gets_a_row_for_an_excused_student() {
    let term = term("login\nann", 0);
    submit(&term, "2aa", 6, handin(100));
    assert_eq!(
        term.put("out/overrides.csv", "student,part,points,reason\nann,2aa,excused,ill").cells(),
        "EX"
    );
    assert_eq!(
        FILES.map(|file| term.read(&format!("out/{file}.csv")).contains("ann")),
        [true, false, false, false]
    );
}
