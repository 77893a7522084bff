//! The errors of requests to the scheduler.

/// The result of a request to the scheduler.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why a request to the scheduler failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The scheduler is unreachable, timed out, or failed the TLS handshake. Retry later.
    #[error("{}", describe_unavailable(address, why))]
    Unavailable {
        /// The address at which the scheduler was contacted.
        address: String,
        /// The underlying error message.
        why: String,
    },
    /// The scheduler cannot serve the request yet. For example, the cluster is waiting for more stores, or a
    /// store asks for a new address and may still be running at its old one. Retry later.
    #[error("{0}")]
    NotYet(String),
    /// The scheduler rejected the request. Retrying will not help.
    #[error("the scheduler rejected the request: {0}")]
    Refused(String),
}

pub(super) const STANDALONE_STORE: &str =
    "this is a standalone store, and only raw requests work without a scheduler";
pub(super) const CLUSTER_STORE: &str = "this is a store of a cluster: use the address of its scheduler";

fn describe_unavailable(address: &str, reason: &str) -> String {
    if runtime::tls::is_tls_error(reason) {
        return format!("cannot connect to the scheduler at {address}: {reason}");
    }
    if reason.contains("is stalled") || [STANDALONE_STORE, CLUSTER_STORE].contains(&reason) {
        return format!("{address}: {reason}");
    }
    format!("the scheduler at {address} does not respond ({reason}): is it running?")
}
