//! Traces the failure of a unit test back to a *basic step* that the test takes for granted, such as an
//! election or a plain put.
//!
//! A fixture declares each basic step that a test uses. Only if the test fails are these steps tried alone.
//! If one of them fails too, the report is about that step. They never decide whether a test passes.

use std::cell::RefCell;

use verdict::{Failure, FailureKind, TASK_VARIABLE};

use crate::evidence::{self, Mode};
use crate::exact::{self, Check};
use crate::panics::{self, Panic};
use crate::rewording;
use crate::suite::{Suites, Test};

/// A step that many tests depend on.
#[derive(Debug)]
pub struct Basic {
    part: &'static str,
    task: usize,
    section: &'static str,
    check: fn() -> Check,
}

thread_local! {
    /// The basic steps of the running test, in the order of their first use.
    static USED: RefCell<Vec<&'static Basic>> = const { RefCell::new(Vec::new()) };
}

impl Basic {
    /// Creates a step that students implement in `part`, so that it never explains a test of an earlier part.
    /// `check` takes the step in the simplest possible scenario, and must accept every correct solution.
    /// The report cites `section` if the code under test panics in it.
    pub const fn new(part: &'static str, section: &'static str, check: fn() -> Check) -> Basic {
        Basic { part, task: 1, section, check }
    }

    /// Names the task of its part after which this step works, so that it never explains a test of an earlier task.
    pub const fn in_task(self, task: usize) -> Basic {
        Basic { task, ..self }
    }

    /// Declares that the running test depends on this step.
    pub fn is_used(&'static self) {
        USED.with_borrow_mut(|used| {
            if !used.iter().any(|other| std::ptr::eq(*other, self)) {
                used.push(self);
            }
        });
    }
}

/// Forgets the steps that the running test has used, because its failure needs no further explanation.
pub fn forget() {
    USED.take();
}

/// Returns the failure of the first basic step of `test` that also fails alone, followed by the findings of
/// the test's own `failure`. Returns `failure` itself if there is no such step. `panicked` builds the
/// report of a panic. The result is reworded for students.
pub(crate) fn find_failing_basic_step(
    suites: &Suites,
    test: &Test,
    failure: Failure,
    panicked: fn(&Test, &Panic) -> Failure,
) -> Failure {
    let mut failure = find_cause(suites, test, failure, panicked);
    rewording::apply(&mut failure);
    failure
}

fn find_cause(
    suites: &Suites,
    test: &Test,
    failure: Failure,
    panicked: fn(&Test, &Panic) -> Failure,
) -> Failure {
    let used = USED.take();
    // A replay of recorded return values cannot make further calls into the code under test.
    if failure.kind == FailureKind::Harness || evidence::mode() == Mode::Read {
        return failure;
    }
    let position = |part: &str| suites.parts.iter().position(|(other, _)| *other == part);
    let task = std::env::var(TASK_VARIABLE).ok().and_then(|task| task.parse().ok()).unwrap_or(usize::MAX);
    let mut used =
        used.into_iter().filter(|basic| (position(basic.part), basic.task) <= (position(test.part), task));
    let run = |basic: &Basic| match panics::catch(|| exact::run(&test.full_name(), test.about, basic.check)) {
        Ok(result) => result.err().map(|cause| *cause),
        Err(panic) if panic.not_implemented().is_some() || panic.is_ours() => None,
        Err(panic) => {
            let mut cause = panicked(test, &panic);
            basic.section.clone_into(&mut cause.findings[0].section);
            Some(cause)
        }
    };
    let Some(mut cause) = used.find_map(run) else { return failure };
    cause.story.insert(0, "... the test depends on a basic step, which also fails alone:".to_owned());
    cause.findings.extend(failure.findings);
    cause
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exact::Promise;
    use crate::suite::exact;

    const SUITES: Suites =
        Suites { program: "", parts: &[("a", 1), ("b", 1), ("c", 1)], tests: &[], limit_ms: 0 };

    static WORKS: Basic = Basic::new("a", "", || Ok(()));
    #[expect(clippy::todo, reason = "this is how a function that is not written yet fails")]
    static UNWRITTEN: Basic = Basic::new("a", "", || todo!("a: election"));
    // Unwinding without the panic hook has no source location, so it does not count as a harness bug.
    static PANICS: Basic = Basic::new("a", "roles", || std::panic::resume_unwind(Box::new("boom")));
    static ELECTION: Basic = Basic::new("a", "", || fails("election"));
    static PUT: Basic = Basic::new("b", "", || fails("put"));
    static SPLIT: Basic = Basic::new("c", "", || fails("split"));

    fn fails(name: &'static str) -> Check {
        Err(Promise::new(name, name, "").broken(String::new()))
    }

    /// Returns the sections in the report of a failed test of part b that has used the steps `used`.
    fn sections(used: &[&'static Basic]) -> Vec<String> {
        forget();
        used.iter().for_each(|basic| basic.is_used());
        let failure = *exact::run("b::test", "", || fails("own")).unwrap_err();
        let panicked = |_: &Test, _: &Panic| *exact::run("b::test", "", || fails("")).unwrap_err();
        let failure =
            find_failing_basic_step(&SUITES, &exact("b", "test", 1, "", "", || Ok(())), failure, panicked);
        failure.findings.into_iter().map(|finding| finding.section).collect()
    }

    #[test]
    fn first_failing_basic_step_that_the_test_uses_is_the_cause() {
        assert_eq!(sections(&[&WORKS, &UNWRITTEN, &PUT, &ELECTION]), ["put", "own"]);
        assert_eq!(sections(&[&ELECTION, &PUT]), ["election", "own"]);
        assert_eq!(sections(&[&PANICS, &PUT]), ["roles", "own"]);
    }

    #[test]
    fn unused_unimplemented_or_later_basic_steps_are_not_blamed() {
        assert_eq!(sections(&[&WORKS, &UNWRITTEN, &SPLIT]), ["own"]);
    }
}
