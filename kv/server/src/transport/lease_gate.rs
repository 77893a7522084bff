//! Keeps a leader's lease from depending on a follower that may vote for a new leader before the lease
//! expires.
//!
//! A leader computes the length of its lease from its own election timeout. The lease is safe only if the
//! followers that confirm it withhold their votes for at least as long. Each Raft stream therefore announces
//! its sender's *vote delay*: the time for which that store grants no vote after a message from a leader
//! ([`RaftStoreConfig::vote_delay_ms`]).
//!
//! If that delay is shorter than the receiver's own, or the sender runs a release that announces none, the
//! stream's heartbeat responses do not extend leases. They still confirm ReadIndex requests. If the remaining
//! followers are too few for a quorum, the leader has no lease, and serves its reads with ReadIndex.

use kv::config::{RaftStoreConfig, ReadMode};
use kv::raftstore::peer::quorum_probe::is_probe_context;
use proto::eraftpb::{Message, MessageType};
use rpc::streams::VOTE_DELAY_MS;
use tonic::Request;

/// A timestamp that Raft ignores, because it lies in the future.
///
/// A heartbeat response echoes the heartbeat's timestamp, and the leader extends its lease from that time. To
/// prevent an extension, the store overwrites the echoed timestamp with this value.
const IGNORED_STAMP: [u8; 4] = u32::MAX.to_be_bytes();

/// The possible lengths in bytes of a heartbeat's `context` field when lease reads are on. The field holds a
/// 4-byte lease timestamp, which may be followed by the 8-byte sequence number of a ReadIndex request.
const CONTEXT_BYTES: [usize; 2] = [4, 12];

/// A check that protects leader leases from stores with a shorter election timeout.
///
/// A lease is safe only if the followers vote for no other candidate until it expires. Each incoming Raft
/// stream announces how long its sender waits before voting. If that is too short, the stream's heartbeat
/// responses do not extend the leases of this store's leaders.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LeaseGate {
    /// How long a follower must refuse to vote after a heartbeat, in milliseconds. With a shorter wait, a new
    /// leader could be elected while a leader on this store still serves reads under its lease. It is `None`
    /// if this store uses no leases.
    needed_ms: Option<u64>,
}

impl LeaseGate {
    /// Creates the check that other stores wait long enough before voting to keep this store's leader leases
    /// safe. `config` determines the required wait. If it turns lease reads off, every store passes.
    pub(crate) fn new(config: &RaftStoreConfig) -> LeaseGate {
        LeaseGate { needed_ms: (config.read_mode == ReadMode::Lease).then(|| config.vote_delay_ms()) }
    }

    /// Checks that the store that opened `stream` waits long enough after a heartbeat before it votes. An
    /// earlier vote could elect a new leader while a leader on this store still holds a lease.
    ///
    /// Returns `None` if the wait is long enough. Otherwise returns a description of the problem. The caller
    /// must then pass each message of the stream to [`withhold_lease`], so that it extends no lease.
    pub(crate) fn problem_of<S>(&self, stream: &Request<S>) -> Option<String> {
        let needed_ms = self.needed_ms?;
        let announced = stream.metadata().get(VOTE_DELAY_MS);
        match announced.and_then(|value| value.to_str().ok()?.parse::<u64>().ok()) {
            Some(delay_ms) if delay_ms >= needed_ms => None,
            Some(delay_ms) => Some(format!(
                "it may vote {delay_ms} ms after a heartbeat, and the leases need {needed_ms} ms. Use the same \
                 raft_base_tick_ms and raft_election_timeout_ticks on all stores"
            )),
            None => Some("it does not announce its election timeout. Upgrade it".to_owned()),
        }
    }
}

/// Changes `message` so that it cannot extend a leader's lease, if it is the response to a Raft heartbeat.
/// With lease reads, the `context` field of such a response starts with the lease timestamp, which this
/// function overwrites. The rest of the field, which confirms ReadIndex requests, is kept.
///
/// A student's own Raft core may use another layout, which this function must not damage. It therefore
/// changes only a context that has one of the lengths in [`CONTEXT_BYTES`].
pub(crate) fn withhold_lease(message: &mut Message) {
    if message.msg_type() == MessageType::MsgHeartbeatResponse
        && !is_probe_context(&message.context)
        && CONTEXT_BYTES.contains(&message.context.len())
    {
        let rest = &message.context[IGNORED_STAMP.len()..];
        message.context = [&IGNORED_STAMP, rest].concat().into();
    }
}

#[cfg(test)]
mod tests {
    use kv::raftstore::peer::quorum_probe::probe_context;

    use super::*;

    fn stream(delay_ms: Option<&'static str>) -> Request<()> {
        let mut stream = Request::new(());
        delay_ms.map(|value| stream.metadata_mut().insert(VOTE_DELAY_MS, value.parse().unwrap()));
        stream
    }

    #[test]
    fn leases_depend_only_on_stores_that_announce_a_long_enough_vote_delay() {
        let gate =
            LeaseGate::new(&RaftStoreConfig { read_mode: ReadMode::Lease, ..RaftStoreConfig::default() });
        for long_delay in ["900", "5000"] {
            assert_eq!(gate.problem_of(&stream(Some(long_delay))), None);
        }
        for insufficient_delay in [Some("899"), Some("soon"), None] {
            assert!(gate.problem_of(&stream(insufficient_delay)).is_some(), "{insufficient_delay:?}");
        }
        assert_eq!(LeaseGate::new(&RaftStoreConfig::default()).problem_of(&stream(None)), None);
    }

    #[test]
    fn only_a_context_with_a_lease_timestamp_is_changed() {
        for (length, changed) in [(0, 0), (4, 4), (8, 0), (12, 4)] {
            let msg_type = MessageType::MsgHeartbeatResponse.into();
            let mut response = Message { msg_type, context: vec![0; length].into(), ..Message::default() };
            withhold_lease(&mut response);
            assert_eq!(response.context, [vec![0xff; changed], vec![0; length - changed]].concat());
        }
    }

    #[test]
    fn withholding_a_lease_leaves_probe_responses_unchanged() {
        let msg_type = MessageType::MsgHeartbeatResponse.into();
        let mut response = Message { msg_type, context: probe_context(7, 1), ..Message::default() };
        withhold_lease(&mut response);
        assert_eq!(response.context, probe_context(7, 1));
    }
}
