//! Conventions, which unit tests check only in order to give advice.
//!
//! A convention is our choice among several sound behaviors. Unlike a [`Promise`], it offers no way to build a
//! [`Fail`](crate::exact::Fail), so it cannot fail a test.

use std::cell::RefCell;

use verdict::{Finding, Strength};

use crate::exact::Promise;
use crate::scope::Scoped;
use crate::suite::Test;

/// A behavior that the book recommends, and the reason for it. Check it with [`advise!`](crate::advise).
///
/// Like a [`Promise`], it is a constant whose doc comment quotes the sentences that state it.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Convention {
    promise: Promise,
    scope: Scoped,
}

thread_local! {
    /// The first departure from each convention in the running test.
    static VIOLATIONS: RefCell<Vec<(Promise, String)>> = const { RefCell::new(Vec::new()) };
}

impl Convention {
    /// Creates a convention. `section` lists the places that state it, as [`Promise::section`] does. `text` is
    /// the recommended behavior, and `consequence` is the drawback of another one.
    pub const fn new(section: &'static str, text: &'static str, consequence: &'static str) -> Convention {
        let promise = Promise::new(section, text, consequence);
        Convention { promise, scope: promise.needed() }
    }

    /// Lets only one test give this advice, if several tests share the check. `test` is a full name, such as
    /// `2ab::majority_commits`.
    pub const fn owned_by(self, test: &'static str) -> Convention {
        Convention { scope: self.promise.owned_by(test), ..self }
    }

    /// Returns whether the running test gives this advice.
    pub fn is_checked(&self) -> bool {
        self.scope.is_enforced()
    }

    /// Records a departure from this convention. `observation` describes the observed behavior.
    pub fn note(&self, observation: String) {
        VIOLATIONS.with_borrow_mut(|violations| {
            if self.is_checked() && violations.iter().all(|(other, _)| other.text != self.promise.text) {
                violations.push((self.promise, observation));
            }
        });
    }
}

/// Records a departure from a [`Convention`] unless the condition holds:
/// `advise!(convention, condition, "what was seen")`. The test goes on in either case. Evaluates to the
/// condition, so that the test can skip the steps that assume it.
#[macro_export]
macro_rules! advise {
    ($convention:expr, $condition:expr, $($seen:tt)+) => {{
        let (convention, holds): ($crate::convention::Convention, bool) = ($convention, $condition);
        if convention.is_checked() && !holds {
            convention.note(format!($($seen)+));
        }
        holds
    }};
}

/// Calls `run`, which runs the unit test `test`. Returns its result, and its departures from conventions.
pub(crate) fn with_advice<T>(test: &Test, run: impl FnOnce() -> T) -> (T, Vec<Finding>) {
    VIOLATIONS.take();
    let result = run();
    let findings = VIOLATIONS.take().into_iter().map(|(promise, observation)| Finding {
        strength: Strength::Should,
        ..promise.broken(observation).into_finding(&test.full_name(), test.about)
    });
    (result, findings.collect())
}

/// Prints the advice of a passed test, in a run without a supervisor.
pub(crate) fn print(advice: Vec<Finding>) {
    for Finding { rule, seen, promised, .. } in advice {
        println!("{rule}: advice, which costs no points: {seen}. By convention, {promised}.");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exact::{self, Check};

    const SHARED: Convention = Convention::new("", "shared", "");
    const OWNED: Convention = Convention::new("", "owned", "").owned_by("a::owner");

    fn violate_conventions() -> Check {
        assert!(advise!(SHARED, true, "followed"));
        assert!(!advise!(SHARED, false, "first"));
        advise!(SHARED, false, "second");
        assert!(!advise!(OWNED, false, "third"));
        Ok(())
    }

    fn advice(name: &'static str, body: fn() -> Check) -> Vec<String> {
        let test = crate::suite::exact("a", name, 1, "", "", body);
        let (result, advice) = with_advice(&test, || exact::run(&test.full_name(), "", body));
        assert!(result.is_ok() && advice.iter().all(|finding| finding.strength == Strength::Should));
        advice.into_iter().map(|finding| finding.seen).collect()
    }

    #[test]
    fn test_passes_and_reports_the_first_violation_of_each_convention() {
        assert_eq!(advice("owner", violate_conventions), ["first", "third"]);
        assert_eq!(advice("other", violate_conventions), ["first"]);
    }

    #[test]
    fn convention_violations_do_not_carry_over_to_the_next_test() {
        exact::run("a::owner", "", violate_conventions).unwrap();
        assert_eq!(advice("other", || Ok(())), [""; 0]);
    }
}
