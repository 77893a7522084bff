//! Which cluster a stream of raft messages comes from.
//!
//! Raft messages name regions and peers by numbers that another cluster uses as well, and an address may be given to a store of
//! another cluster. So each stream between stores says at its start, in its metadata, of which cluster it is; kvproto's messages
//! have no field for it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};

use rpc::streams::CLUSTER_ID;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

/// So many connections of strangers are remembered. After that, one may be told of again.
const STRANGERS_MAX: usize = 1024;

/// Keeps the streams of other clusters out.
pub struct ClusterGate {
    cluster_id: u64,
    /// Connections that the log tells of already.
    strangers: Mutex<BTreeSet<Option<SocketAddr>>>,
}

impl ClusterGate {
    /// The gate of a store of this cluster.
    pub fn new(cluster_id: u64) -> ClusterGate {
        ClusterGate { cluster_id, strangers: Mutex::default() }
    }

    /// Takes the stream, if it is of this cluster. The log tells of each connection that brings others, once.
    ///
    /// # Errors
    /// `FailedPrecondition` for a stream of another cluster, or one that does not say of which it is.
    pub fn admit<S>(&self, request: Request<S>) -> Result<S, Status> {
        let own = self.cluster_id;
        let whose = match claimed(request.metadata()) {
            Some(claimed) if claimed == own.to_string() => return Ok(request.into_inner()),
            Some(claimed) => format!("cluster {claimed:.20}"),
            None => "no cluster".to_owned(),
        };
        let from = request.remote_addr();
        if self.is_first_of(from) {
            let from = from.map_or_else(|| "nowhere".to_owned(), |from| from.to_string());
            log::warn!("refused raft messages of {whose} from {from}: this store belongs to cluster {own}");
        }
        Err(Status::failed_precondition(format!(
            "this store belongs to cluster {own}, and the stream to {whose}"
        )))
    }

    fn is_first_of(&self, from: Option<SocketAddr>) -> bool {
        let mut strangers = self.strangers.lock().unwrap_or_else(PoisonError::into_inner);
        if strangers.len() >= STRANGERS_MAX && !strangers.contains(&from) {
            strangers.clear();
        }
        strangers.insert(from)
    }
}

fn claimed(metadata: &MetadataMap) -> Option<&str> {
    metadata.get(CLUSTER_ID)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use rpc::streams::stream_of;

    use super::*;

    #[test]
    fn a_stream_of_the_own_cluster_is_taken_and_no_other() {
        let gate = ClusterGate::new(7);
        assert_eq!(gate.admit(stream_of(7, "messages")).unwrap(), "messages");
        let refused = gate.admit(stream_of(8, "messages")).unwrap_err();
        assert_eq!(refused.code(), tonic::Code::FailedPrecondition);
        assert_eq!(refused.message(), "this store belongs to cluster 7, and the stream to cluster 8");
        let refused = gate.admit(Request::new("messages")).unwrap_err();
        assert_eq!(refused.code(), tonic::Code::FailedPrecondition);
        assert_eq!(refused.message(), "this store belongs to cluster 7, and the stream to no cluster");
        for claimed in ["", "07", "+7", "7 ", "seven", "18446744073709551616"] {
            let mut request = Request::new("messages");
            request.metadata_mut().insert(CLUSTER_ID, claimed.parse().unwrap());
            assert!(gate.admit(request).is_err(), "{claimed:?}");
        }
    }

    #[test]
    fn the_log_tells_of_a_connection_once() {
        let gate = ClusterGate::new(7);
        let port = |port: u16| Some(SocketAddr::from(([127, 0, 0, 1], port)));
        assert!(gate.is_first_of(port(1)));
        assert!(!gate.is_first_of(port(1)));
        assert!(gate.is_first_of(port(2)));
        assert!(!gate.is_first_of(port(1)));
        for other in 0..2 * STRANGERS_MAX {
            gate.is_first_of(port(other as u16));
            assert!(gate.strangers.lock().unwrap().len() <= STRANGERS_MAX);
        }
    }
}
