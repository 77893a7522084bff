//! The errors of requests to the scheduler.

/// Result of questions to the scheduler.
pub type Result<T> = std::result::Result<T, Error>;

/// Why the scheduler did not answer as hoped.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It cannot be reached, or is too slow: ask again later.
    #[error("the scheduler at {address} does not answer ({why}): is it running?")]
    Unavailable {
        /// Where it should be.
        address: String,
        /// What happened instead.
        why: String,
    },
    /// Not yet: the cluster waits for more stores, or it is not decided whether this one may move. Ask again later.
    #[error("{0}")]
    NotYet(String),
    /// It refuses: asking again does not help.
    #[error("the scheduler refuses: {0}")]
    Refused(String),
}
