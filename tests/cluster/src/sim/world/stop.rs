//! The reasons for which a run ends early.

use harness::panics::Panic;
use harness::rule::Violation;

/// The reason why a run stopped in the middle of an event.
#[derive(Debug)]
pub enum Stop {
    /// A rule was violated.
    Broken(Box<Violation>),
    /// Code under test panicked.
    Panicked(Box<Panic>),
}

impl From<Violation> for Stop {
    fn from(violation: Violation) -> Stop {
        Stop::Broken(Box::new(violation))
    }
}
