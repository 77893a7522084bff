//! Checks that election timeouts are random (Raft paper §5.2). Failure reports call this rule R43.

use raft::Role;

use crate::check::relation::Transition;
use crate::core::Input;

/// Number of election timeouts that must all have the same length before the checker reports them as not
/// random. Even with only eight possible lengths, that happens by chance in fewer than one run in 10¹⁴.
const SAMPLES_MIN: u32 = 16;

/// The election timeouts seen in one run.
#[derive(Clone, Copy, Debug, Default)]
pub struct ObservedTimeouts {
    count: u32,
    first_ticks: u32,
    all_equal: bool,
}

impl ObservedTimeouts {
    /// Records the length of a peer's election timeout, if `case` describes a tick that made the peer
    /// campaign. Does nothing unless the checker knows exactly when the timer was last reset.
    pub fn record_timeout(&mut self, case: &Transition<'_>) {
        let timers = &case.view.timers;
        let timed_out = matches!(case.input, Input::Tick)
            && matches!(case.post.role, Role::Candidate)
            && case.post.term > case.pre.term
            && timers.since_required_reset == timers.since_allowed_reset;
        if !timed_out {
            return;
        }
        if self.count == 0 {
            (self.first_ticks, self.all_equal) = (timers.since_required_reset, true);
        }
        self.all_equal &= self.first_ticks == timers.since_required_reset;
        self.count += 1;
    }

    /// Returns whether the election timeouts observed in this run look randomized, and the failure message to
    /// report if they do not.
    pub fn check_randomized(&self) -> (bool, String) {
        let is_constant = self.count >= SAMPLES_MIN && self.all_equal;
        (
            !is_constant,
            format!(
                "All {} campaigns of the run began exactly {} ticks after the election timer started, so \
                 the timeout is not random",
                self.count, self.first_ticks
            ),
        )
    }
}
