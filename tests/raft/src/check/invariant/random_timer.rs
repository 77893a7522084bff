//! Checks that election timeouts are random (Raft paper §5.2). Failure reports call this rule R43.

use raft::Role;

use crate::check::relation::Case;
use crate::core::Input;

/// Number of election timeouts that must all have the same length before the checker reports them as not
/// random. Even with only eight possible lengths, that happens by chance in fewer than one run in 10¹⁴.
const ENOUGH: u32 = 16;

/// The election timeouts seen in one run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timeouts {
    seen: u32,
    first: u32,
    all_equal: bool,
}

impl Timeouts {
    /// Records the length of a peer's election timeout, if `case` describes a tick that made the peer
    /// campaign. Does nothing unless the checker knows exactly when the timer was last reset.
    pub fn note(&mut self, case: &Case<'_>) {
        let timers = &case.view.timers;
        let ran_out = matches!(case.input, Input::Tick)
            && matches!(case.post.role, Role::Candidate)
            && case.post.term > case.pre.term
            && timers.since_reset == timers.since_excuse;
        if !ran_out {
            return;
        }
        if self.seen == 0 {
            (self.first, self.all_equal) = (timers.since_reset, true);
        }
        self.all_equal &= self.first == timers.since_reset;
        self.seen += 1;
    }

    /// Returns whether the election timeouts observed in this run look randomized, and the failure message to
    /// report if they do not.
    pub fn verdict(&self) -> (bool, String) {
        let fixed = self.seen >= ENOUGH && self.all_equal;
        (
            !fixed,
            format!(
                "All {} campaigns of the run began exactly {} ticks after the election timer started, so \
                 the timeout is not random",
                self.seen, self.first
            ),
        )
    }
}
