//! Tests the HTML report that shows an instructor the grading results of a whole class of students.

use std::path::Path;

use course::tree;
use grader::class::actions::{Action, Problem};
use grader::class::entry::Entry;
use grader::class::scores::{Scores, Sheet};
use grader::output::class_page;
use grader::results::report::Report;
use grader::results::store::{Grade, Standing};
use grader::similarity::winnowing::{self, SimilarPair};
use serde_json::{Value, json};

const RESULT: &str = include_str!("../golden/result.json");

/// Returns the entry of the student `name`, whose result is `RESULT` with the fields in `changes` replaced.
fn entry(name: &str, changes: &Value) -> Entry {
    let mut value: Value = serde_json::from_str(RESULT).unwrap();
    value.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    let report = Report::read(&value.to_string()).unwrap();
    let status = [Standing::Full, Standing::Partial, Standing::Broken][usize::from(report.status)];
    let grade = Grade {
        submission: name.into(),
        target: report.target.clone(),
        points: report.points,
        max: report.max,
        status,
        digest: String::new(),
        seal: String::new(),
    };
    Entry { name: name.into(), graded: Ok((grade, report)) }
}

fn entries() -> Vec<Entry> {
    let mut tests = serde_json::from_str::<Value>(RESULT).unwrap()["tests"].take();
    tests[1]["failure"]["findings"][0]["seen"] = json!("Peers 4 and 5 both lead term 9.");
    let error = json!({ "at": "raft/src/log.rs:7", "message": "expected `;`", "rendered": "error" });
    vec![
        entry("alice", &json!({})),
        entry("<script>bob", &json!({ "tests": tests })),
        entry("carol", &json!({ "points": 45, "status": 0, "tests": [tests[0]] })),
        entry("dan", &json!({ "points": 0, "status": 2, "tests": [], "errors": [error] })),
        Entry { name: "eve".into(), graded: Err("the disk is full".into()) },
    ]
}

/// Renders the page of an assignment with the submissions `entries`. Each that has no result needs action.
fn render(entries: Vec<Entry>, similar: Vec<SimilarPair>) -> String {
    let action = |entry: &Entry| {
        let what = entry.graded.as_ref().err()?.clone();
        Some(Action { problem: Problem::NotGraded, who: entry.name.clone(), what, student: None, code: None })
    };
    let sheet = Sheet {
        target: "project2aa".into(),
        files: entries.iter().map(|entry| format!("{}.json", entry.name)).collect(),
        actions: entries.iter().filter_map(action).collect(),
        entries,
        counted: Vec::new(),
        percents: Vec::new(),
        superseded: Default::default(),
        skipped: Vec::new(),
        similar,
    };
    let scores = Scores {
        parts: Vec::new(),
        rows: Vec::new(),
        targets: vec![sheet],
        book: String::new(),
        not_fetched: Default::default(),
    };
    class_page::render(&scores, &scores.targets[0], &[], &|_, _| String::new())
}

#[test]
fn students_with_the_same_failure_cause_are_grouped() {
    let entries = entries();
    let causes = class_page::causes::causes(&entries);
    let students_with_cause = |title: &str| {
        let cause = causes.iter().find(|cause| cause.title.contains(title)).unwrap();
        cause.by.iter().map(String::as_str).collect::<Vec<_>>()
    };
    assert_eq!(students_with_cause("one leader per term"), ["<script>bob", "alice"]);
    assert_eq!(
        students_with_cause("not implemented yet: raft::log::RaftLog::append"),
        ["<script>bob", "alice"]
    );
    assert_eq!(students_with_cause("expected `;`"), ["dan"]);
    assert_eq!(causes.len(), 4, "{causes:?}");
    assert_eq!(causes.last().unwrap().by.len(), 1, "the most frequent ones come first");
}

#[test]
fn an_unwritten_function_is_listed_with_its_own_section() {
    let mut tests = serde_json::from_str::<Value>(RESULT).unwrap()["tests"].take();
    for test in tests.as_array_mut().unwrap() {
        test["handout"] = json!("2a-replication.md#search");
    }
    let causes = class_page::causes::causes(&[entry("alice", &json!({ "tests": tests }))]);
    let unwritten = causes.iter().find(|cause| cause.key == "raft::log::RaftLog::append").unwrap();
    assert_eq!(unwritten.section, "2a-replication.md#append");
}

#[test]
fn unit_tests_are_ordered_by_task_and_grouped_by_requirement() {
    let failed = |(name, promised): (&str, &str)| {
        let mut test = serde_json::from_str::<Value>(RESULT).unwrap()["tests"][1].take();
        let finding = &mut test["failure"]["findings"][0];
        (finding["rule"], finding["title"], finding["promised"]) =
            (json!(name), json!(name), json!(promised));
        test["name"] = json!(name);
        test
    };
    let tests = [
        ("2aa::vote_survives_a_crash", "it campaigns"),
        ("2aa::majority_wins", "it campaigns"),
        ("2aa::heartbeat_is_answered", "it responds"),
    ];
    let entries = [entry("alice", &json!({ "tests": tests.map(failed) }))];
    assert_eq!(entries[0].grade().unwrap().1.tests[0].name, "2aa::heartbeat_is_answered");
    let causes = class_page::causes::causes(&entries);
    let groups = Vec::from_iter(causes.iter().map(|cause| (&*cause.title, cause.tests.len())));
    assert_eq!(groups, [("it campaigns", 2), ("it responds", 1)]);
}

#[test]
fn class_page_lists_every_student_and_escapes_their_markup() {
    let similar_pair = SimilarPair {
        names: ["alice".into(), "<script>bob".into()],
        percent: 71,
        places: ["raft/src/log.rs:3-40".into(), "raft/src/log.rs:5-44".into()],
    };
    let page = render(entries(), vec![similar_pair]);
    assert!(!page.contains("<script"), "{page}");
    for expected in
        ["carol", "dan", "the disk is full", "raft/src/log.rs:5-44", "71 %", "one leader per term"]
    {
        assert!(page.contains(expected), "{expected} is missing");
    }
    assert!(page.contains("<dl id=\"cause-0\""), "a link opens a `details` only if its target is inside");
    // The cell of every failed test links to the cause of the failure.
    let targets =
        page.match_indices("href=\"#").map(|(offset, _)| page[offset + 7..].split('"').next().unwrap());
    for target in targets {
        assert!(page.contains(&format!("id=\"{target}\"")), "nothing is called {target}");
    }
}

#[test]
fn class_page_renders_without_submissions() {
    assert!(render(Vec::new(), Vec::new()).contains("0</strong> submissions"));
}

#[test]
fn independently_written_solutions_are_not_similar() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let fingerprints_of =
        |folder: &str| (folder.to_owned(), winnowing::prints(&tree::files(&root.join(folder), &[]).unwrap()));
    let (reference, second_core) =
        (fingerprints_of("raft/src"), fingerprints_of("labs/cores/second/raft/src"));
    assert!(second_core.1.len() > 100, "{} prints", second_core.1.len());
    let copy = ("copy".to_owned(), reference.1.clone());
    let similar_pairs = winnowing::pairs(&[reference, second_core, copy], &winnowing::Prints::new());
    assert_eq!(similar_pairs.len(), 1, "{similar_pairs:?}");
    assert_eq!((similar_pairs[0].names[1].as_str(), similar_pairs[0].percent), ("copy", 100));
}
