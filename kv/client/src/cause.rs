//! Describes gRPC errors.

use std::error::Error;

use tonic::Status;

/// Returns the message of `status` with its root cause. tonic's own message may be only "transport error".
pub(crate) fn describe(status: &Status) -> String {
    let root = std::iter::successors(status.source(), |&cause| cause.source()).last();
    match root.map(ToString::to_string).filter(|root| !status.message().contains(root)) {
        Some(root) => format!("{}: {root}", status.message()),
        None => status.message().to_owned(),
    }
}
