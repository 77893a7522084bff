//! Tests that the saved simulation runs, grading results and signed grading results of each release can still
//! be read without loss.

use course::manifest::Course;
use grader::results::report::{Report, Status};
use grader::results::store::{ResultStore, Standing};
use grader::submission::key::{Key, Seeds};
use labs::grade::{self, Options};
use labs::report::json;
use serde_json::Value;

use crate::support::{FIRST, fixture, program, read, releases, root};

const FAILED_TEST: &str = "2aa::elections_of_three";

/// Panics unless the JSON value `new` contains every field and value of `old`. This detects fields that serde
/// ignores or renames when it reads `old` and writes it back.
fn expect_subset(old: &Value, new: &Value, at: &str) {
    match old {
        Value::Object(old) => {
            old.iter().for_each(|(key, old)| expect_subset(old, &new[key], &format!("{at}.{key}")))
        }
        Value::Array(old) => old.iter().enumerate().for_each(|(n, old)| expect_subset(old, &new[n], at)),
        _ => assert_eq!(old, new, "{at}"),
    }
}

#[test]
fn saved_plans_of_all_releases_can_be_read_and_replayed() {
    let course = Course::load(root()).unwrap();
    for release in releases() {
        let text = read(&fixture(release, "plan.json"));
        let plan = json::plan(text.as_bytes(), None).unwrap_or_else(|error| panic!("{release}: {error:#}"));
        expect_subset(&serde_json::from_str(&text).unwrap(), &serde_json::to_value(&plan).unwrap(), release);
        assert_eq!(plan.test, FAILED_TEST);
        // The plan made a faulty solution fail, and the reference solution passes it.
        let (worker, part) = (grade::program(program("raft-worker")), course.part("2aa").unwrap());
        let (failed, _) = grade::fixcheck(&course, worker, part, &plan, 1, &Options::bare()).unwrap();
        assert_eq!(failed, 0, "{release}");
    }
}

#[test]
fn results_of_all_releases_can_be_read() {
    for release in releases() {
        let text = read(&fixture(release, "result.json"));
        let report = Report::read(&text).unwrap_or_else(|error| panic!("{release}: {error:#}"));
        assert_eq!((report.target.as_str(), report.points, report.status), ("project2aa", 0, 1), "{release}");
        let test = &report.tests[0];
        assert_eq!((test.name.as_str(), test.status), (FAILED_TEST, Status::Failed), "{release}");
        assert!(!test.failure.as_ref().unwrap().findings[0].seen.is_empty(), "{release}");
        assert_eq!(json::plan(text.as_bytes(), None).unwrap().test, FAILED_TEST, "{release}");
    }
}

#[test]
fn signed_results_keep_their_signatures() {
    for release in releases().filter(|release| *release != FIRST) {
        let seeds = Seeds::Hidden(Key::read(&fixture(release, "course.key")).unwrap());
        let book = ResultStore::open(&fixture(release, "grades")).unwrap();
        let grade = book.grade_for("alice", "project2aa").unwrap();
        assert_eq!((grade.points, grade.max, grade.status), (0, 90, Standing::Partial), "{release}");
        let result = book.result(grade).unwrap();
        assert_eq!(grade.signature(&seeds, &result), grade.seal, "{release}");
        assert_ne!(
            grade.signature(&seeds, &result.replacen("\"points\": 0", "\"points\": 9", 1)),
            grade.seal
        );
        let report = Report::read(&result).unwrap();
        assert_eq!(report.tests.iter().map(|test| test.max).sum::<u32>(), 90, "{release}");
    }
}
