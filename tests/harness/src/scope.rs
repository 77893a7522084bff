//! The scope of a requirement in code that several unit tests share.
//!
//! A requirement that safety, liveness or the given code depends on is *needed*, and may fail any test. Every
//! other one has an *owner*, the only test that enforces it. A design that departs from it therefore loses one
//! test, however many tests pass through the check.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use crate::exact::{self, Check, Fail, Promise};

/// A [`Promise`] together with the tests that it may fail.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Scoped {
    promise: Promise,
    owner: Option<&'static str>,
}

thread_local! {
    /// Whether an owned requirement has been violated since [`only_owned`] began.
    static IS_OWNED_BROKEN: Cell<bool> = const { Cell::new(false) };
    /// For the text of each owned requirement that a test has reached, whether its owner has reached it too.
    static REACHED: RefCell<Option<BTreeMap<&'static str, bool>>> = const { RefCell::new(None) };
}

impl Promise {
    /// Lets every test enforce this requirement.
    pub const fn needed(self) -> Scoped {
        Scoped { promise: self, owner: None }
    }

    /// Lets only one test enforce this requirement. `test` is a full name, such as `2ab::majority_commits`.
    pub const fn owned_by(self, test: &'static str) -> Scoped {
        Scoped { promise: self, owner: Some(test) }
    }
}

impl Scoped {
    /// Returns whether [`ensure!`](crate::ensure) enforces this requirement in the running test.
    pub fn is_enforced(&self) -> bool {
        let Some(owner) = self.owner else { return true };
        let is_running = exact::is_running(owner);
        REACHED.with_borrow_mut(|reached| {
            if let Some(reached) = reached {
                *reached.entry(self.promise.text).or_default() |= is_running;
            }
        });
        is_running
    }

    /// Returns a violation of this requirement. `observation` describes the observed behavior.
    ///
    /// # Panics
    /// Another test owns the requirement.
    pub fn broken(&self, observation: String) -> Fail {
        assert!(self.is_enforced(), "check an owned requirement with `ensure!`: {}", self.promise.text);
        IS_OWNED_BROKEN.set(self.owner.is_some());
        self.promise.broken(observation)
    }
}

/// Runs a shared `scenario` for the requirements that the running test owns. Any other violation only ends the
/// scenario, so another test must run it in full.
pub fn only_owned(scenario: impl FnOnce() -> Check) -> Check {
    IS_OWNED_BROKEN.set(false);
    scenario().or_else(|fail| if IS_OWNED_BROKEN.get() { Err(fail) } else { Ok(()) })
}

/// Runs `tests`, and returns the text of each owned requirement that they reach, but never in its owner.
pub(crate) fn never_enforced(tests: impl FnOnce()) -> Vec<&'static str> {
    REACHED.set(Some(BTreeMap::new()));
    tests();
    REACHED.take().into_iter().flatten().filter(|(_, by_owner)| !by_owner).map(|(text, _)| text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensure;

    fn violate(text: &'static str, scope: fn(Promise) -> Scoped) -> Check {
        ensure!(scope(Promise::new(text, text, text)), text.is_empty(), "{text}");
        Ok(())
    }

    fn owned() -> Check {
        violate("owned", |promise| promise.owned_by("a::owner"))
    }

    fn needed() -> Check {
        violate("needed", Promise::needed)
    }

    #[test]
    fn owned_requirement_fails_only_the_test_that_owns_it() {
        let fails = |body| ["a::owner", "a::other"].map(|test| exact::run(test, "", body).is_err());
        assert_eq!(fails(owned), [true, false]);
        assert_eq!(fails(needed), [true, true]);
        assert_eq!(fails(|| only_owned(owned)), [true, false]);
        assert_eq!(fails(|| only_owned(needed)), [false, false]);
    }

    #[test]
    fn requirement_never_checked_by_its_owning_test_is_reported() {
        let run = |test| drop(exact::run(test, "", owned));
        assert_eq!(never_enforced(|| run("a::other")), ["owned"]);
        assert_eq!(never_enforced(|| ["a::owner", "a::other"].into_iter().for_each(run)), [""; 0]);
    }
}
