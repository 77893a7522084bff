//! The gRPC metadata of the streams between stores, `Raft` and `Snapshot`.

use tonic::Request;

/// The metadata key for the id of the sender's cluster, in decimal.
pub const CLUSTER_ID: &str = "tinykv-cluster-id";

/// Returns a request that sends `stream` on behalf of the cluster `cluster_id`.
pub fn stream_of<S>(cluster_id: u64, stream: S) -> Request<S> {
    let mut request = Request::new(stream);
    request.metadata_mut().insert(CLUSTER_ID, cluster_id.into());
    request
}
