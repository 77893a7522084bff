//! The errors that an application sees.

/// The reason why an operation of a transaction failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Another transaction prevented the commit. This transaction has no effect, now or later.
    #[error("the transaction conflicts with another one: restart it")]
    Conflict,
    /// The operation has tried for at least 10 seconds without success. The transaction has no effect, now or
    /// later.
    #[error("the cluster is unavailable, and the transaction has no effect")]
    Unavailable,
    /// The commit has tried for at least 10 seconds, and a request that may have committed the transaction
    /// got no response.
    #[error("the cluster is unavailable, and the transaction may or may not be committed")]
    Unknown,
}

/// The result of an operation of a transaction.
pub type Result<T> = std::result::Result<T, Error>;
