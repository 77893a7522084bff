//! Groups the failed tests by their reason, and orders the groups so that the most basic failure comes first.

use verdict::{Finding, TestKind};

use crate::grade::{Status, TestResult, task_of};

/// The layer of the findings of unit tests.
const UNIT: &str = "exact";

/// The reason for a failure. Tests with equal reasons share one report.
#[derive(PartialEq)]
enum Reason<'a> {
    /// The id of a simulation's rule.
    Rule(&'a str),
    /// The text and the sections of a unit test's promise.
    Promise(&'a str, &'a str),
    /// The source location of a panic.
    Panic(&'a str),
    /// The way in which the process ended, and its last output.
    Died(Option<&'a str>, &'a str),
}

/// Returns the test that the student should make pass first, or `None` if all `tests` have passed.
///
/// That is the most basic failure, up to the first task that has an unwritten function. The tests of later tasks
/// may fail until it is written. Without such a failure, it is a test that needs the function.
pub(crate) fn first(tests: &[TestResult]) -> Option<&TestResult> {
    let not_passed = in_order(tests);
    let needs_code = |test: &TestResult| test.status == Status::NotImplemented || !test.inert.is_empty();
    let unwritten = not_passed.iter().filter(|(_, test)| needs_code(test));
    let unwritten = unwritten.min_by_key(|(position, test)| (*position, !test.has_failed()));
    let precedes_unwritten = |position: &CoursePosition| unwritten.is_none_or(|(limit, _)| position <= limit);
    let bug = not_passed.iter().find(|(position, test)| !needs_code(test) && precedes_unwritten(position));
    bug.or(unwritten).map(|(_, test)| *test)
}

/// A test's place in the course: whether it is optional, the position of its part, and its task.
type CoursePosition = (bool, Option<usize>, Option<usize>);

/// Returns the tests that have not passed, the most basic one first.
///
/// Optional tests come last. Unit tests come before the others, and earlier parts and tasks before later ones.
/// Within a task, failures that were traced back to a basic step come first, unless the student has yet to
/// replace stubs, which may be all that the step lacks. Otherwise the order of `tests` is kept.
fn in_order(tests: &[TestResult]) -> Vec<(CoursePosition, &TestResult)> {
    let mut parts = Vec::from_iter(tests.iter().map(TestResult::target));
    parts.dedup();
    let position = |test: &TestResult| {
        let target = test.target();
        (test.info.points == 0, parts.iter().position(|part| *part == target), task_of(&test.info))
    };
    let not_passed = tests.iter().filter(|test| test.status != Status::Passed);
    let mut not_passed = Vec::from_iter(not_passed.map(|test| (position(test), test)));
    not_passed.sort_by_key(|(position, test)| {
        let is_basic = failed_in_basic_step(test) && test.inert.is_empty();
        (position.0, test.info.kind != TestKind::Unit, *position, !is_basic)
    });
    not_passed
}

/// Returns the failed tests among `tests`, grouped by their reason. A group is never empty. The [`first`] test
/// leads if it has failed, and the others follow [in order](in_order).
pub(super) fn group_by_reason(tests: &[TestResult]) -> Vec<Vec<&TestResult>> {
    let first = first(tests).map(|test| &test.info.name);
    let mut failed = Vec::from_iter(in_order(tests).into_iter().map(|(_, test)| test));
    failed.retain(|test| test.has_failed());
    failed.sort_by_key(|test| Some(&test.info.name) != first);
    let mut groups: Vec<Vec<&TestResult>> = Vec::new();
    for test in failed {
        match groups.iter_mut().find(|group| reason(group[0]) == reason(test)) {
            Some(group) => group.push(test),
            None => groups.push(vec![test]),
        }
    }
    groups
}

/// Returns whether `test` failed in a basic step (see `harness::basics`). Its own finding is then the second.
fn failed_in_basic_step(test: &TestResult) -> bool {
    test.info.kind == TestKind::Unit && findings(test).len() > 1
}

fn findings(test: &TestResult) -> &[Finding] {
    test.failure.as_ref().map_or(&[], |failure| &failure.findings)
}

fn reason(test: &TestResult) -> Reason<'_> {
    findings(test).first().map_or(Reason::Died(test.died.as_deref(), &test.printed), reason_of)
}

/// Returns whether two findings have the same reason.
pub(super) fn is_same(finding: &Finding, other: &Finding) -> bool {
    reason_of(finding) == reason_of(other)
}

fn reason_of(finding: &Finding) -> Reason<'_> {
    match finding.layer.as_str() {
        UNIT => Reason::Promise(&finding.promised, &finding.section),
        "panic" => Reason::Panic(panic_location(finding)),
        _ => Reason::Rule(&finding.rule),
    }
}

/// Returns the `file.rs:line` in the description of a panic, or the whole description if it has none.
fn panic_location(finding: &Finding) -> &str {
    finding.seen.split(' ').find(|word| word.contains(".rs:")).unwrap_or(&finding.seen)
}

#[cfg(test)]
mod tests {
    use verdict::{Failure, FailureKind, Strength, TestInfo};

    use super::*;
    use crate::grade::{Graded, Options};
    use crate::report::explain;

    /// Returns a failed test with one finding for each layer and text in `findings`. Tests whose names end
    /// in `sim` are simulations.
    fn failed(name: &str, findings: &[(&str, &str)]) -> TestResult {
        let kind = if name.ends_with("sim") { TestKind::Simulation } else { TestKind::Unit };
        let (about, handout) = Default::default();
        let info = TestInfo { name: name.into(), points: 1, about, handout, kind, seeds: 0, limit_ms: 0 };
        let finding = |(layer, text): &(&str, &str)| Finding {
            rule: if *layer == UNIT { name } else { text }.into(),
            title: String::new(),
            strength: Strength::Contract,
            layer: (*layer).into(),
            section: String::new(),
            promised: (*text).into(),
            seen: format!("{name} saw {text}"),
            why: String::new(),
            node: 0,
        };
        let failure = findings.first().map(|first| Failure {
            findings: findings.iter().map(finding).collect(),
            ..Failure::new(FailureKind::Broken, finding(first))
        });
        TestResult { status: Status::Failed, failure, ..TestResult::new(&info) }
    }

    fn names(tests: &[TestResult]) -> Vec<String> {
        let names =
            |group: Vec<&TestResult>| Vec::from_iter(group.iter().map(|test| &*test.info.name)).join(" ");
        group_by_reason(tests).into_iter().map(names).collect()
    }

    #[test]
    fn the_most_basic_failure_comes_first() {
        let tests = [
            TestResult { status: Status::Passed, ..failed("a::passes", &[]) },
            failed("a::detail", &[(UNIT, "detail")]),
            failed("a::epoch", &[(UNIT, "put"), (UNIT, "epoch")]),
            failed("a::sim", &[("liveness", "SL1"), ("relation", "R2")]),
            failed("b::size", &[(UNIT, "snapshot"), (UNIT, "size")]),
        ];
        assert_eq!(names(&tests), ["a::epoch", "a::detail", "b::size", "a::sim"]);
        let unfinished = tests.map(|test| TestResult { inert: vec!["stub".into()], ..test });
        assert_eq!(names(&unfinished), ["a::detail", "a::epoch", "b::size", "a::sim"]);
    }

    #[test]
    fn a_failure_of_an_earlier_task_comes_first() {
        let tests =
            [failed("2b::of_the_last_task", &[(UNIT, "a")]), failed("2b::vote_is_saved", &[(UNIT, "b")])];
        assert_eq!(names(&tests), ["2b::vote_is_saved", "2b::of_the_last_task"]);
    }

    #[test]
    fn a_failure_ranks_first_unless_an_unwritten_function_precedes_it() {
        let first = |tests: &[TestResult]| first(tests).unwrap().info.name.clone();
        let todo = |name| TestResult { status: Status::NotImplemented, ..failed(name, &[]) };
        let (sim, unit) = (failed("a::sim", &[("liveness", "SL1")]), failed("b::unit", &[(UNIT, "put")]));
        let stub = TestResult { inert: vec!["stub".into()], ..unit.clone() };
        assert_eq!(first(&[sim.clone(), unit.clone()]), "b::unit");
        assert_eq!(first(&[sim.clone(), todo("b::todo")]), "a::sim");
        assert_eq!(names(&[sim, stub]), ["a::sim", "b::unit"]);
        assert_eq!(first(&[todo("a::todo"), unit.clone()]), "a::todo");
        assert_eq!(first(&[todo("b::todo"), unit]), "b::unit");
    }

    #[test]
    fn only_failures_with_equal_reasons_are_grouped() {
        let crashed = |name, reason: &str| TestResult { died: Some(reason.into()), ..failed(name, &[]) };
        let tests = [
            failed("a::term", &[(UNIT, "put"), (UNIT, "term")]),
            failed("a::panic", &[("panic", "log.rs:7: index 3")]),
            failed("a::other_panic", &[("panic", "log.rs:70: index 3")]),
            failed("a::epoch", &[(UNIT, "put"), (UNIT, "epoch")]),
            crashed("a::loop", "did not finish"),
            crashed("a::exit", "exited"),
            crashed("a::other_loop", "did not finish"),
            failed("a::panic_sim", &[("panic", "log.rs:7: index 9")]),
            failed("a::first_sim", &[("liveness", "SL1")]),
            failed("a::second_sim", &[("liveness", "SL2")]),
            failed("a::third_sim", &[("liveness", "SL1")]),
        ];
        let expected = [
            "a::term a::epoch",
            "a::panic a::panic_sim",
            "a::other_panic",
            "a::loop a::other_loop",
            "a::exit",
            "a::first_sim a::third_sim",
            "a::second_sim",
        ];
        assert_eq!(names(&tests), expected);
    }

    #[test]
    fn a_shared_failure_reason_is_explained_once_and_lists_its_other_tests() {
        let mut graded = Graded::new("a");
        graded.add(vec![failed("a::detail", &[(UNIT, "detail")])]);
        graded
            .add((1..=40).map(|n| failed(&format!("a::put_{n}"), &[(UNIT, "put"), (UNIT, "own")])).collect());
        let options = Options { width: 80, ..Options::bare() };
        let plain = |text: String| anstream::adapter::strip_str(&text).to_string();
        let all = plain(explain::failures(&graded, &options));
        assert!(all.starts_with("\n✘ a::put_1 "), "{all}");
        assert!(
            all.contains(
                "\n  same cause  39 more tests: put_2, put_3, put_4, put_5, put_6, put_7, put_8, …\n"
            ),
            "{all}"
        );
        assert_eq!(all.matches('✘').count(), 2, "{all}");
        let (first, early) = explain::first_failure(&graded.tests, &options, None).unwrap();
        assert!(all.starts_with(&plain(early)));
        let rest =
            plain(explain::other_failures(&graded, &options, None, std::slice::from_ref(&first.info.name)));
        assert!(
            !rest.contains("saw put") && rest.contains("saw detail") && rest.contains("a::put_1"),
            "{rest}"
        );
    }
}
