//! Exact tests: one promise each, told as a short scene.

use std::any::Any;
use std::cell::RefCell;
use std::panic::{catch_unwind, resume_unwind};

use verdict::{Cost, Failure, FailureKind, Finding, Strength};

use crate::story;

/// Lines of a story that are shown: the last ones.
const STORY_LINES: usize = 40;

/// Result of an exact test, and of each step of it.
pub type Check<T = ()> = Result<T, Fail>;

/// What the paper, the thesis or the handout promises, and why it matters.
#[derive(Clone, Copy, Debug)]
pub struct Promise {
    /// Where it stands, as in `§5.2`.
    pub section: &'static str,
    /// The promise, in words.
    pub text: &'static str,
    /// What goes wrong if it is broken.
    pub why: &'static str,
}

/// A broken promise: what a student reads.
#[derive(Clone, Debug)]
pub struct Fail {
    /// What was promised.
    pub promised: String,
    /// What was seen instead.
    pub seen: String,
    /// Where the promise stands.
    pub section: &'static str,
    /// What goes wrong later.
    pub why: String,
}

impl Promise {
    /// A promise: where it stands, what it says, and what goes wrong if it is broken.
    pub const fn new(section: &'static str, text: &'static str, why: &'static str) -> Promise {
        Promise { section, text, why }
    }

    /// It was broken: this was seen instead.
    pub fn broken(&self, seen: String) -> Fail {
        Fail { promised: self.text.to_owned(), seen, section: self.section, why: self.why.to_owned() }
    }
}

impl Fail {
    /// Ends the test from where no [`Check`] can be returned. A panic there would pass for a bug of the checks.
    pub fn raise(self) -> ! {
        resume_unwind(Box::new(self))
    }
}

/// Ends the test with a broken promise unless the condition holds: `ensure!(promise, condition, "what was seen")`.
#[macro_export]
macro_rules! ensure {
    ($promise:expr, $condition:expr, $($seen:tt)+) => {
        if !$condition {
            return Err($promise.broken(format!($($seen)+)));
        }
    };
}

thread_local! {
    static MEASURED: RefCell<Cost> = RefCell::default();
}

/// Adds to what the test at hand has measured, for the scorecard.
pub fn measure(cost: Cost) {
    MEASURED.with_borrow_mut(|all| *all += &cost);
}

/// Runs an exact test, and returns what it has measured. A panic of the code under test passes through; the story so far can then still be taken from
/// [`story::take_last`].
///
/// # Errors
/// The broken promise, ready to be shown.
pub fn run(full_name: &str, about: &str, body: fn() -> Check) -> Result<Cost, Box<Failure>> {
    MEASURED.set(Cost { runs: 1, ..Cost::default() });
    story::forget();
    let raised = |payload: Box<dyn Any + Send>| {
        payload.downcast().map_or_else(|panic| resume_unwind(panic), |fail| Err(*fail))
    };
    catch_unwind(body)
        .unwrap_or_else(raised)
        .map(|()| MEASURED.take())
        .map_err(|fail| Box::new(failure(full_name, about, fail)))
}

fn failure(full_name: &str, about: &str, fail: Fail) -> Failure {
    let Fail { promised, seen, section, why } = fail;
    let (story, events) = story::take_last(STORY_LINES, &seen);
    let finding = Finding {
        rule: full_name.to_owned(),
        title: about.to_owned(),
        strength: Strength::Contract,
        layer: "exact".to_owned(),
        section: section.to_owned(),
        promised,
        seen,
        why,
        node: 0,
    };
    Failure { events, story, ..Failure::new(FailureKind::Broken, finding) }
}

#[cfg(test)]
mod tests {
    use super::{Promise, run};
    use crate::panics::catch;

    #[test]
    fn what_is_raised_is_a_broken_promise_and_a_panic_is_none() {
        let failure = run("a::b", "", || Promise::new("", "", "").broken("this".to_owned()).raise());
        assert_eq!(failure.unwrap_err().findings[0].seen, "this");
        assert_eq!(catch(|| run("a::b", "", || panic!("that"))).unwrap_err().message, "that");
    }
}
