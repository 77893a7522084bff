//! Checks the cluster and the protocol version of each stream from another store.
//!
//! Raft messages name regions and peers by ids that other clusters use as well, and an address may be
//! reassigned to a store of another cluster. kvproto's messages have no field for a cluster or a version, so
//! both are in the stream's metadata ([`rpc::streams`]).

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use rpc::streams::{CLUSTER_ID, PROTOCOL, PROTOCOL_VERSION};
use runtime::connections::ConnectionSlot;
use tonic::{Request, Status};

/// The maximum number of rejected connections that are remembered so that each is logged only once. Beyond
/// it, a connection's rejection may be logged again.
const LOGGED_SENDERS_MAX: usize = 1024;

/// A check on the gRPC streams that other stores open to this store. It rejects a stream if the sender
/// belongs to another cluster, or uses a newer protocol version than this store.
pub struct ClusterGate {
    cluster_id: u64,
    /// The remote addresses whose streams were rejected, remembered so that each address is logged only once.
    /// `None` stands for a connection whose address is unknown.
    logged_senders: Mutex<BTreeSet<Option<SocketAddr>>>,
}

impl ClusterGate {
    /// Creates the check that rejects incoming streams from clusters other than `cluster_id`.
    pub fn new(cluster_id: u64) -> ClusterGate {
        ClusterGate { cluster_id, logged_senders: Mutex::default() }
    }

    /// Checks an incoming stream from another store, and returns it if the sender belongs to this cluster and
    /// uses a protocol version that this store supports. A rejection is logged once for each connection.
    ///
    /// # Errors
    /// `FailedPrecondition`. Its metadata has this store's protocol version, so that a newer sender can fall
    /// back to that version.
    pub fn admit<S>(&self, request: Request<S>) -> Result<S, Status> {
        let Err(reason) = self.check(&request) else { return Ok(request.into_inner()) };
        let mut rejection = Status::failed_precondition(reason);
        rejection.metadata_mut().insert(PROTOCOL, PROTOCOL_VERSION.into());
        self.log_rejection(sender_of(&request), &rejection);
        Err(rejection)
    }

    fn check<S>(&self, request: &Request<S>) -> Result<(), String> {
        let value = |key| request.metadata().get(key).map(|value| value.to_str().unwrap_or_default());
        // The version comes first, because a newer protocol may identify its cluster in another way.
        if let Some(version) = value(PROTOCOL)
            && !version.parse().is_ok_and(|version: u32| version <= PROTOCOL_VERSION)
        {
            return Err(format!(
                "the stream has protocol {version:.20}, and this store knows protocols up to {PROTOCOL_VERSION}: \
                 upgrade this store"
            ));
        }
        let local_id = self.cluster_id;
        let sender_cluster = match value(CLUSTER_ID) {
            Some(claimed) if claimed == local_id.to_string() => return Ok(()),
            Some(claimed) => format!("cluster {claimed:.20}"),
            None => "no cluster".to_owned(),
        };
        Err(format!("this store belongs to cluster {local_id}, and the stream to {sender_cluster}"))
    }

    /// Logs why a stream was rejected, unless it has been logged for this connection.
    fn log_rejection(&self, from: Option<SocketAddr>, rejection: &Status) {
        if self.is_first_rejection(from) {
            let from = from.map_or_else(|| "an unknown address".to_owned(), |from| from.to_string());
            log::warn!("rejected Raft messages from {from}: {}", rejection.message());
        }
    }

    fn is_first_rejection(&self, from: Option<SocketAddr>) -> bool {
        let mut logged_senders = self.logged_senders.lock().unwrap_or_else(PoisonError::into_inner);
        if logged_senders.len() >= LOGGED_SENDERS_MAX && !logged_senders.contains(&from) {
            logged_senders.clear();
        }
        logged_senders.insert(from)
    }
}

/// Returns the address from which a stream comes.
fn sender_of<S>(request: &Request<S>) -> Option<SocketAddr> {
    let slot = request.extensions().get::<Arc<ConnectionSlot>>();
    slot.map_or_else(|| request.remote_addr(), |slot| slot.ends.remote_addr)
}

#[cfg(test)]
mod tests {
    use rpc::streams::stream_of;

    use super::*;

    #[test]
    fn only_streams_with_the_local_cluster_id_are_admitted() {
        let gate = ClusterGate::new(7);
        assert_eq!(gate.admit(stream_of(7, 0, "messages")).unwrap(), "messages");
        let status = gate.admit(stream_of(8, 0, "messages")).unwrap_err();
        assert_eq!(status.code(), tonic::Code::FailedPrecondition);
        assert_eq!(status.message(), "this store belongs to cluster 7, and the stream to cluster 8");
        let status = gate.admit(Request::new("messages")).unwrap_err();
        assert_eq!(status.code(), tonic::Code::FailedPrecondition);
        assert!(
            status.message().starts_with("this store belongs to cluster 7, and the stream to no cluster")
        );
        for claimed in ["", "07", "+7", "7 ", "seven", "18446744073709551616"] {
            let mut request = Request::new("messages");
            request.metadata_mut().insert(CLUSTER_ID, claimed.parse().unwrap());
            assert!(gate.admit(request).is_err(), "{claimed:?}");
        }
    }

    #[test]
    fn a_newer_protocol_is_rejected_with_the_version_to_fall_back_to() {
        let stream = |version: Option<&str>| {
            let mut request = Request::new(());
            request.metadata_mut().insert("tinykv-cluster-id", 7.into());
            version.map(|version| request.metadata_mut().insert("tinykv-protocol", version.parse().unwrap()));
            ClusterGate::new(7).admit(request)
        };
        assert_eq!(stream_of(7, 0, ()).metadata().get("tinykv-protocol").unwrap(), "2");
        assert!(stream(None).is_ok() && stream(Some("2")).is_ok());
        for version in ["3", "4294967296", "two", ""] {
            let rejected = stream(Some(version)).unwrap_err();
            assert!(
                rejected.message().ends_with("knows protocols up to 2: upgrade this store"),
                "{rejected}"
            );
            assert_eq!(rejected.metadata().get("tinykv-protocol").unwrap(), "2");
        }
    }

    #[test]
    fn rejection_is_logged_once_per_connection() {
        let gate = ClusterGate::new(7);
        let port = |port: u16| Some(SocketAddr::from(([127, 0, 0, 1], port)));
        assert!(gate.is_first_rejection(port(1)));
        assert!(!gate.is_first_rejection(port(1)));
        assert!(gate.is_first_rejection(port(2)));
        assert!(!gate.is_first_rejection(port(1)));
        for sender_port in 0..2 * LOGGED_SENDERS_MAX {
            gate.is_first_rejection(port(sender_port as u16));
            assert!(gate.logged_senders.lock().unwrap().len() <= LOGGED_SENDERS_MAX);
        }
    }
}
