//! Tells the errors after which a change may have taken effect from all others.

use client::{TransactionError, pd};

/// Returns whether `error` says that the outcome of a change is unknown.
pub(crate) fn is_unknown(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        matches!(cause.downcast_ref(), Some(client::Error::Unknown(_)))
            || matches!(cause.downcast_ref(), Some(TransactionError::Unknown(_)))
    })
}

/// Returns the error for a change that may have taken effect, although it has failed with `cause`.
pub(crate) fn unknown(cause: impl ToString) -> anyhow::Error {
    client::Error::Unknown(cause.to_string()).into()
}

/// Converts the error of a request that changes the scheduler's state.
pub(crate) fn of_scheduler_change(error: pd::Error) -> anyhow::Error {
    match error {
        pd::Error::Unavailable { .. } => unknown(error),
        pd::Error::NotYet(_) | pd::Error::Refused(_) => error.into(),
    }
}
