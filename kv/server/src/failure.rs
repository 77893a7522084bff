//! Decides which of a store's errors need an administrator, so that a service manager does not restart it.

use std::error::Error;

use anyhow::anyhow;
use client::pd;
use kv::{engine, raftstore};
use runtime::program::permanent;

use crate::status::Board;

/// Marks an error from opening the backend as permanent if it would recur at every start.
pub(crate) fn classify_start_error(error: anyhow::Error) -> anyhow::Error {
    let is_permanent = |cause: &(dyn Error + 'static)| {
        matches!(cause.downcast_ref(), Some(pd::Error::Refused(_)))
            || matches!(
                cause.downcast_ref(),
                Some(raftstore::Error::Corrupt(_) | raftstore::Error::Invalid(_))
            )
            || matches!(
                cause.downcast_ref(),
                Some(
                    engine::Error::Foreign { .. }
                        | engine::Error::NewerFormat { .. }
                        | engine::Error::Corrupt { .. }
                )
            )
    };
    if error.chain().any(is_permanent) { permanent(error) } else { error }
}

/// Returns the error of a store that `board` has stopped for `reason`.
pub(crate) fn fatal_error(board: &Board, reason: &str) -> anyhow::Error {
    let error = anyhow!("the store cannot continue: {reason}");
    // The raftstore reports only a text, in which this advice identifies damaged data and old copies.
    let advice = [engine::AFTER_DAMAGE, raftstore::restore_guard::AFTER_RESTORE];
    let is_permanent = board.has_failed_permanently() || advice.iter().any(|text| reason.contains(text));
    if is_permanent { permanent(error) } else { error }
}
