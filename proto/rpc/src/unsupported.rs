//! The errors that TinyKV returns for those RPCs of TiKV, PD and etcd that it does not implement.

use tonic::Status;
use tonic::codegen::http;

/// The features of TiKV and PD that TinyKV does not implement. Each element has a list of keywords and a
/// description. An RPC belongs to the feature if its gRPC path contains one of the keywords. The description
/// goes into the error message for that RPC.
const FEATURES: [(&[&str], &str); 9] = [
    (&["Coprocessor", "MPP"], "the coprocessor, which TiDB needs"),
    (&["Keyspace"], "keyspaces, so use API V1"),
    (&["TTL"], "a TTL (time to live) for raw keys"),
    (&["CheckSecondaryLocks"], "async commit"),
    (&["Flashback"], "flashback"),
    (&["Import"], "bulk import"),
    (&["/KvGC"], "garbage collection on request, because stores follow the scheduler's GC safe point"),
    (&["/cdcpb."], "change data capture"),
    (&["/etcdserverpb."], "etcd's API, apart from reading the GC safe point and listing the schedulers"),
];

/// Returns the `Unimplemented` status for a call of the unsupported RPC `path`, such as
/// `/tikvpb.Tikv/Coprocessor`. Its message names the missing feature.
pub fn status(path: &str) -> Status {
    let feature = FEATURES.iter().find(|(words, _)| words.iter().any(|word| path.contains(word)));
    let feature = feature.map_or("this part of TiKV's protocol", |(_, feature)| feature);
    Status::unimplemented(format!("cannot serve the RPC {path}: TinyKV does not support {feature}"))
}

/// Improves the error for a call of an unsupported RPC. If `response`, the response to a gRPC call of `path`,
/// only says that the method or service is unknown, returns a response that names the missing feature.
/// Otherwise returns `response` unchanged.
pub fn explain<B: Default>(path: &str, response: http::Response<B>) -> http::Response<B> {
    let is_bare = |status: Status| status.code() == tonic::Code::Unimplemented && status.message().is_empty();
    let is_unknown = response.status() == http::StatusCode::NOT_FOUND
        || Status::from_header_map(response.headers()).is_some_and(is_bare);
    if is_unknown { status(path).into_http() } else { response }
}
