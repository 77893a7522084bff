//! Planted bugs in the linearizability checker. They can be switched on only in its tests.

/// Ways in which the checker can be broken on purpose, so that its tests can be tested. Each of them must be noticed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Breakage {
    /// Two sets of done operations with the same state count as the same.
    CacheWithoutSet,
    /// Two states with the same set of done operations count as the same.
    CacheWithoutState,
    /// Any order will do, also against time.
    NoRealTime,
    /// An operation that begins when another one ends counts as later.
    TouchingIsLater,
    /// What has no answer has not happened.
    UnknownIsFailed,
    /// What has no answer happened before it was given up.
    UnknownIsDone,
    /// An error without effect counts as an unknown outcome.
    FailedIsUnknown,
    /// Unknown writes are left out although somebody saw them.
    DropObserved,
    /// Unknown writes count as seen by whoever saw that value, even if others wrote it too.
    SharedValues,
    /// Only ok reads count as having seen a value, not compare-and-swaps that depend on it.
    SwapsSeeNothing,
    /// Every read is fine.
    ReadsAlwaysFit,
    /// A compare-and-swap sets its key whatever it holds.
    SwapAlwaysSets,
    /// A compare-and-swap that did not swap says nothing.
    RefusedSwapIsFree,
    /// A compare-and-swap of unknown outcome never takes effect.
    UnknownSwapIsFailed,
    /// Keys that a scan should have found, and did not, are not looked at.
    ScanSeesNoAbsence,
    /// A scan that its limit has cut short counts as one of its whole range.
    ScanIgnoresLimit,
    /// The order of a scan's pairs does not matter.
    ScanIgnoresOrder,
    /// Scans are never judged as a whole.
    KeysOnly,
    /// Going back in the search leaves the state as it is.
    NoUndo,
    /// All keys are absent at the start.
    EmptyStart,
    /// A budget that ran out means that all is well.
    BudgetIsOk,
    /// Once an operation has been tried and failed, what was tried before it is not tried differently.
    NoBacktracking,
}

#[cfg(test)]
thread_local! {
    pub static BROKEN: std::cell::Cell<Option<Breakage>> = const { std::cell::Cell::new(None) };
}

#[cfg(test)]
pub fn broken(how: Breakage) -> bool {
    BROKEN.get() == Some(how)
}

#[cfg(not(test))]
pub const fn broken(_: Breakage) -> bool {
    false
}
