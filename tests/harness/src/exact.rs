//! Support for unit tests, each of which checks one requirement in a short scenario.

use std::any::Any;
use std::cell::RefCell;
use std::panic::{catch_unwind, resume_unwind};

use verdict::{Cost, Failure, FailureKind, Finding, Strength};

use crate::story;

/// Maximum number of event log lines that a failure shows. The last lines are kept.
const EVENT_LOG_LINES: usize = 40;

/// The result of a unit test, or of one of its steps.
pub type Check<T = ()> = Result<T, Fail>;

/// A requirement that a unit test checks, and the reason for it.
///
/// Students must be able to read every requirement. Each promise is therefore a constant whose doc comment
/// quotes the sentences that state it, and `lab check` verifies that student trees contain them:
///
/// ```text
/// /// > It wins with a majority of all voters, not merely of those that responded.
/// const WINS: Promise = Promise::new("§5.2, 2a-election.md#campaign", "a majority elects …", "…");
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Promise {
    /// The places that state the requirement, separated by commas: sections of the Raft paper or thesis
    /// (`§5.2`), sections of the course book (`2a-election.md#votes`), and items with a doc comment
    /// (`raft::raw_node::RawNode::ready`).
    pub section: &'static str,
    /// The required behavior.
    pub text: &'static str,
    /// The consequence of violating the requirement.
    pub why: &'static str,
}

/// A violated requirement, as it is shown to the student.
#[derive(Clone, Debug)]
pub struct Fail {
    /// The behavior that the failed test requires of the code under test.
    pub promised: String,
    /// The wrong behavior that the failed test observed.
    pub seen: String,
    /// The section of the Raft paper, the Raft thesis or the course book that states the requirement.
    pub section: &'static str,
    /// The consequence of violating the requirement.
    pub why: String,
}

impl Promise {
    /// Creates a `Promise`, which describes a requirement that a unit test checks. `section` cites where the
    /// Raft paper, the Raft thesis or the course book states it. `text` is the required behavior, and
    /// `consequence` is what goes wrong if it is violated.
    pub const fn new(section: &'static str, text: &'static str, consequence: &'static str) -> Promise {
        Promise { section, text, why: consequence }
    }

    /// Returns true: a requirement without a [scope](crate::scope) is enforced wherever it is checked.
    pub fn is_enforced(&self) -> bool {
        true
    }

    /// Returns a violation of this requirement. `observation` describes the observed behavior.
    pub fn broken(&self, observation: String) -> Fail {
        Fail {
            promised: self.text.to_owned(),
            seen: observation,
            section: self.section,
            why: self.why.to_owned(),
        }
    }
}

impl Fail {
    /// Fails the test by unwinding, for code that cannot return a [`Check`]. An ordinary panic would be
    /// reported as a harness bug.
    pub fn raise(self) -> ! {
        resume_unwind(Box::new(self))
    }

    /// Converts this violation into the entry of a report on the test `full_name`.
    pub(crate) fn into_finding(self, full_name: &str, description: &str) -> Finding {
        let Fail { promised, seen, section, why } = self;
        Finding {
            rule: full_name.to_owned(),
            title: description.to_owned(),
            strength: Strength::Contract,
            layer: "exact".to_owned(),
            section: section.to_owned(),
            promised,
            seen,
            why,
            node: 0,
        }
    }
}

/// Fails the test with a violation of `promise` unless the condition holds:
/// `ensure!(promise, condition, "what was seen")`. The promise may be [`Scoped`](crate::scope::Scoped).
#[macro_export]
macro_rules! ensure {
    ($promise:expr, $condition:expr, $($seen:tt)+) => {
        if (!$condition, $promise.is_enforced()) == (true, true) {
            return Err($promise.broken(format!($($seen)+)));
        }
    };
}

thread_local! {
    static MEASURED: RefCell<Cost> = RefCell::default();
    /// The full name of the running test.
    static RUNNING: RefCell<String> = RefCell::default();
}

pub(crate) fn is_running(full_name: &str) -> bool {
    RUNNING.with_borrow(|running| running == full_name)
}

/// Adds `cost` to the current unit test's resource usage, which is shown with the student's grade.
pub fn measure(cost: Cost) {
    MEASURED.with_borrow_mut(|total| *total += &cost);
}

/// Runs a unit test and returns its resource usage. A panic of the code under test propagates to the caller,
/// which can still get the event log from [`story::take_last`].
///
/// # Errors
/// The failure report, if the test violates a requirement.
pub fn run(full_name: &str, description: &str, body: fn() -> Check) -> Result<Cost, Box<Failure>> {
    MEASURED.set(Cost { runs: 1, ..Cost::default() });
    RUNNING.set(full_name.to_owned());
    story::forget();
    let downcast_violation = |payload: Box<dyn Any + Send>| {
        payload.downcast().map_or_else(|panic| resume_unwind(panic), |fail| Err(*fail))
    };
    catch_unwind(body)
        .unwrap_or_else(downcast_violation)
        .map(|()| MEASURED.take())
        .map_err(|fail| Box::new(build_failure(full_name, description, fail)))
}

fn build_failure(full_name: &str, description: &str, fail: Fail) -> Failure {
    let (event_log, events) = story::take_last(EVENT_LOG_LINES, &fail.seen);
    let finding = fail.into_finding(full_name, description);
    Failure { events, story: event_log, ..Failure::new(FailureKind::Broken, finding) }
}

#[cfg(test)]
mod tests {
    use super::{Promise, run};
    use crate::panics::catch;

    #[test]
    fn raised_violation_becomes_a_failure_and_a_panic_propagates() {
        let failure = run("a::b", "", || Promise::new("", "", "").broken("this".to_owned()).raise());
        assert_eq!(failure.unwrap_err().findings[0].seen, "this");
        assert_eq!(catch(|| run("a::b", "", || panic!("that"))).unwrap_err().message, "that");
    }
}
