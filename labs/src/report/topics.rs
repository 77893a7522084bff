//! Folds the scorecard: the tests of one topic that pass share a line, and so do those that stop at a
//! function that is not implemented yet. A *topic* is the section of the book that explains a test.

use verdict::{TestInfo, TestKind};

use super::text::{FAINT, GOOD, columns, count, paint};
use crate::grade::{Status, TestResult};

/// The topics of the tests under one heading of the scorecard.
#[derive(Default)]
pub(super) struct Topics(Vec<Topic>);

struct Topic {
    handout: String,
    /// Unit tests and simulations never share a line, because the former finish long before the latter.
    kind: TestKind,
    tests: usize,
    results: Vec<TestResult>,
}

impl Topics {
    /// Returns the topics of `tests`, which are about to run.
    pub fn of(tests: &[TestInfo]) -> Topics {
        let mut topics = Topics::default();
        for test in tests {
            match topics.find(test) {
                Some(topic) => topic.tests += 1,
                None => topics.0.push(Topic {
                    handout: test.handout.clone(),
                    kind: test.kind,
                    tests: 1,
                    results: Vec::new(),
                }),
            }
        }
        topics
    }

    /// Adds `result`. If it is the last of its topic, returns the topic's lines for a terminal of `width`
    /// columns. They leave out the tests that failed.
    pub fn add(&mut self, result: &TestResult, width: usize) -> Vec<String> {
        let name_width = self.0.iter().map(|topic| columns(topic.name())).max().unwrap_or(0);
        let Some(topic) = self.find(&result.info) else { return Vec::new() };
        topic.results.push(result.clone());
        if topic.results.len() < topic.tests {
            return Vec::new();
        }
        [Status::Passed, Status::NotImplemented]
            .iter()
            .filter_map(|status| topic.line(*status, name_width, width))
            .collect()
    }

    fn find(&mut self, test: &TestInfo) -> Option<&mut Topic> {
        self.0.iter_mut().find(|topic| topic.handout == test.handout && topic.kind == test.kind)
    }
}

impl Topic {
    fn name(&self) -> &str {
        self.handout.rsplit('#').next().unwrap_or_default()
    }

    /// Returns the line for the tests with `status`, if there are any.
    fn line(&self, status: Status, name_width: usize, width: usize) -> Option<String> {
        let results: Vec<&TestResult> =
            self.results.iter().filter(|result| result.status == status).collect();
        let first = results.first()?;
        let sum = |metric: fn(&TestResult) -> u64| results.iter().map(|result| metric(result)).sum::<u64>();
        let points =
            format!("{}/{}", sum(|result| result.points.into()), sum(|result| result.info.points.into()));
        let mut text =
            format!("{:name_width$}  {points:>7}  {}", self.name(), count(results.len(), "test", "tests"));
        if let Some(missing) = &first.missing {
            text += ", not implemented yet: ";
            let fits = "  · ".chars().count() + columns(&text) + columns(&missing.path) <= width;
            text += if fits { &missing.path } else { missing.path.rsplit("::").next().unwrap_or_default() };
        } else if self.kind != TestKind::Unit {
            text += &format!(", {}", count(sum(|result| result.cost.runs) as usize, "run", "runs"));
            if let undecided @ 1.. = sum(|result| result.cost.undecided) {
                text += &format!(", {} undecided", count(undecided as usize, "history", "histories"));
            }
        }
        let mark = if status == Status::Passed { paint(GOOD, '✔') } else { paint(FAINT, '·') };
        Some(format!("  {mark} {text}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grade::Missing;

    fn result(section: &str, kind: TestKind, status: Status) -> TestResult {
        let handout = format!("t.md#{section}");
        let info = TestInfo {
            name: "t::test".into(),
            points: 2,
            about: String::new(),
            handout,
            kind,
            seeds: 0,
            limit_ms: 0,
        };
        let mut result = TestResult { status, ..TestResult::new(&info) };
        (result.points, result.cost.runs) = if status == Status::Passed { (2, 30) } else { (0, 0) };
        let missing = Missing { path: "raft::election::Raft::campaign".into(), handout: String::new() };
        result.missing = (status == Status::NotImplemented).then_some(missing);
        result
    }

    fn lines(results: &[TestResult], width: usize) -> Vec<String> {
        let mut topics = Topics::of(&results.iter().map(|result| result.info.clone()).collect::<Vec<_>>());
        let lines = results.iter().flat_map(|result| topics.add(result, width));
        lines.map(|line| anstream::adapter::strip_str(&line).to_string()).collect()
    }

    #[test]
    fn a_topic_has_one_line_for_its_passed_tests_and_none_for_its_failures() {
        let results = [
            result("votes", TestKind::Unit, Status::Passed),
            result("terms", TestKind::Unit, Status::Failed),
            result("votes", TestKind::Unit, Status::Crashed),
            result("votes", TestKind::Unit, Status::Passed),
            result("votes", TestKind::Simulation, Status::Passed),
        ];
        assert_eq!(
            lines(&results, 80),
            ["  ✔ votes      4/4  2 tests", "  ✔ votes      2/2  1 test, 30 runs"]
        );
    }

    #[test]
    fn unimplemented_functions_are_named_within_the_width() {
        let results = [(); 2].map(|()| result("votes", TestKind::Unit, Status::NotImplemented));
        let head = "  · votes      0/4  2 tests, not implemented yet: ";
        assert_eq!(lines(&results, 80), [format!("{head}raft::election::Raft::campaign")]);
        assert_eq!(lines(&results, 79), [format!("{head}campaign")]);
    }
}
