//! Planted bugs in the linearizability checker. They can be switched on only in its tests.

/// A bug that can be planted in the checker. The checker's tests must detect each of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckerBug {
    /// A planted bug: the checker's cache of explored search states compares only the keys' values, and
    /// ignores which operations have been ordered.
    CacheWithoutSet,
    /// A planted bug: the checker's cache of explored search states compares only which operations have been
    /// ordered, and ignores the keys' values.
    CacheWithoutState,
    /// A planted bug: the checker ignores the real-time order of operations.
    NoRealTime,
    /// A planted bug: if one operation begins at the instant when another ends, the checker requires that
    /// order instead of treating the two as concurrent.
    TouchingIsLater,
    /// A planted bug: the checker assumes that an operation without a response had no effect.
    UnknownIsFailed,
    /// A planted bug: the checker assumes that an operation without a response took effect before the client
    /// gave up.
    UnknownIsDone,
    /// A planted bug: the checker treats a rejected request, which certainly had no effect, as if its outcome
    /// were unknown.
    FailedIsUnknown,
    /// A planted bug: the checker drops a write of unknown outcome from the history even if another operation
    /// observed its value.
    DropObserved,
    /// A planted bug: the checker assumes that a write of unknown outcome took effect whenever a read saw its
    /// value, even if another write wrote the same value.
    SharedValues,
    /// A planted bug: the checker accepts only successful reads as proof that a value was written, and
    /// ignores a compare-and-swap that found the value.
    SwapsSeeNothing,
    /// A planted bug: the checker accepts every read, whatever it returned.
    ReadsAlwaysFit,
    /// A bug that the linearizability checker's own tests switch on in the checker, to show that they detect
    /// it. With this bug, the checker treats a compare-and-swap as successful even if the key's value differs
    /// from the expected one.
    SwapAlwaysSets,
    /// A planted bug: the checker ignores the value returned by a compare-and-swap that did not swap.
    RefusedSwapIsFree,
    /// A planted bug: the checker assumes that a compare-and-swap of unknown outcome never takes effect.
    UnknownSwapIsFailed,
    /// A planted bug: the checker does not verify that the keys which a scan omits were absent.
    ScanSeesNoAbsence,
    /// A planted bug: the checker treats a scan that stopped at its limit as if it had covered its whole
    /// range.
    ScanIgnoresLimit,
    /// A planted bug: the checker ignores the order of a scan's pairs.
    ScanIgnoresOrder,
    /// A planted bug: the checker verifies a scan only key by key, never as one atomic read.
    KeysOnly,
    /// A planted bug: when the checker backtracks in its search for a valid order, it does not restore the
    /// keys' values.
    NoUndo,
    /// A planted bug: the checker ignores the history's initial data, and assumes that all keys are absent at
    /// the start.
    EmptyStart,
    /// A planted bug: the checker accepts a history when its search for a valid order reaches the step limit
    /// without a result.
    BudgetIsOk,
    /// A planted bug: the checker's search for a valid order gives up at its first dead end.
    NoBacktracking,
}

#[cfg(test)]
thread_local! {
    pub static BROKEN: std::cell::Cell<Option<CheckerBug>> = const { std::cell::Cell::new(None) };
}

#[cfg(test)]
pub fn broken(bug: CheckerBug) -> bool {
    BROKEN.get() == Some(bug)
}

#[cfg(not(test))]
pub const fn broken(_: CheckerBug) -> bool {
    false
}
