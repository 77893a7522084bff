//! The gRPC metadata of the streams between stores, `Raft` and `Snapshot`.
//!
//! Each stream carries [`CLUSTER_ID`], [`PROTOCOL`] and [`SAFE_POINT`]. A `Raft` stream may also carry
//! [`VOTE_DELAY_MS`].

use tonic::Request;

/// The metadata key for the id of the sender's cluster, in decimal.
pub const CLUSTER_ID: &str = "tinykv-cluster-id";
/// The metadata key for the version of the protocol, in decimal.
pub const PROTOCOL: &str = "tinykv-protocol";
/// The gRPC metadata key under which a store announces for how long its peers grant no vote after a message
/// from a leader. The value is a decimal number of milliseconds. The key is optional, and is sent only on
/// `Raft` streams.
pub const VOTE_DELAY_MS: &str = "tinykv-vote-delay-ms";
/// The metadata key for a GC safe point, in decimal. It is at least the one that the sender knew when it created any
/// message of the stream.
pub const SAFE_POINT: &str = "tinykv-safe-point";
/// The version of the protocol between stores that this release uses, which is also the highest that it
/// accepts. Increase it when a store of the previous release could misinterpret a message. An addition that
/// such a store safely ignores needs no new version.
pub const PROTOCOL_VERSION: u32 = 2;

/// Wraps `stream`, the messages for another store, in a gRPC request. The request's metadata carries
/// `cluster_id`, `safe_point` and this release's protocol version.
pub fn stream_of<S>(cluster_id: u64, safe_point: u64, stream: S) -> Request<S> {
    let mut request = Request::new(stream);
    request.metadata_mut().insert(CLUSTER_ID, cluster_id.into());
    request.metadata_mut().insert(PROTOCOL, PROTOCOL_VERSION.into());
    request.metadata_mut().insert(SAFE_POINT, safe_point.into());
    request
}

/// Returns the GC safe point that `stream` carries, or 0 if it has none.
pub fn safe_point_of<S>(stream: &Request<S>) -> u64 {
    stream.metadata().get(SAFE_POINT).and_then(|value| value.to_str().ok()?.parse().ok()).unwrap_or(0)
}
