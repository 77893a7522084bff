//! The part of the protocol that finds a *hang*: a call into the student's code that does not return.
//!
//! A student's own grading sets the environment variable [`Watchdog::VARIABLE`] for its workers. The
//! instructor's grader does not, so its results depend only on the limits of a whole process.

use serde::{Deserialize, Serialize};

use crate::failure::{Failure, FailureKind, Finding, Strength};

/// The task of the thread in a worker that watches the calls into the student's code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Watchdog {
    /// Run the job as usual, and report a [`Hang`] if one call takes seconds.
    Limit,
    /// Repeat one run that did not finish, and report its first slow call as a [`Hang`] with a backtrace.
    Locate,
    /// Repeat that run again, and fail it just before the call with this number, to get its event log.
    InterruptAt(u64),
}

impl Watchdog {
    /// The environment variable that holds the watchdog's task. Without it, a worker has no watchdog.
    pub const VARIABLE: &str = "TINYKV_WATCHDOG";

    /// Returns the value of [`Watchdog::VARIABLE`] for this task.
    pub fn encode(self) -> String {
        serde_json::to_string(&self).expect("an enum of numbers can be serialized")
    }

    /// Returns the task that this process's environment names.
    pub fn from_environment() -> Option<Watchdog> {
        serde_json::from_str(&std::env::var(Watchdog::VARIABLE).ok()?).ok()
    }
}

/// A call into the student's code that has not returned. A worker sends it in the form of a [`Failure`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Hang {
    /// The number that identifies the call within its process.
    pub call: u64,
    /// Whether the call was waiting, instead of using the CPU.
    pub is_blocked: bool,
    /// The functions on the stack, innermost first. Empty if no backtrace was taken.
    pub frames: Vec<String>,
}

impl Hang {
    /// The rule that a hang violates, as [`Finding::rule`] names it.
    pub const RULE: &str = "hang";
    /// The requirement of unit tests that a store violates if all its calls return, but it never runs out of work.
    pub const BECOMES_IDLE: &str =
        "after an event, a store becomes idle once everything that the event caused is done";

    /// Returns the violation in a report, in which `observation` describes this hang.
    pub fn finding(&self, observation: String) -> Finding {
        let explanation = match self.is_blocked {
            true => {
                "The tests run all peers on one thread, so a call that waits is never woken. Look for a lock \
                 that is taken twice, a `recv` or a `sleep`."
            }
            false => {
                "A peer that is stuck in a call serves no request. Look for a loop whose condition stays true."
            }
        };
        Finding {
            rule: Hang::RULE.to_owned(),
            title: "every call returns".to_owned(),
            strength: if self.is_blocked { Strength::Liveness } else { Strength::Contract },
            layer: "budget".to_owned(),
            section: "reading-a-failure.md#your-code-hangs".to_owned(),
            promised: "Every call into your code returns, without waiting for anything.".to_owned(),
            seen: observation,
            why: explanation.to_owned(),
            node: 0,
        }
    }

    /// Converts this hang into the failure that a worker sends.
    pub fn into_failure(self) -> Failure {
        let failure = Failure::new(FailureKind::Broken, self.finding(String::new()));
        Failure { events: self.call, story: self.frames, ..failure }
    }

    /// Returns the hang that a worker has sent as `failure`, or `None` if that is another failure.
    pub fn from_failure(failure: &Failure) -> Option<Hang> {
        let finding = failure.findings.first().filter(|finding| finding.rule == Hang::RULE)?;
        let is_blocked = finding.strength == Strength::Liveness;
        Some(Hang { call: failure.events, is_blocked, frames: failure.story.clone() })
    }
}
