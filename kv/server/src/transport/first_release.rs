//! Accepts the streams of stores that run TinyKV's first release (protocol 1), so that their cluster can be
//! upgraded one store at a time.
//!
//! Newer stores send their cluster id with each stream, so that the receiver can reject other clusters.
//! Stores of the first release do not. Their store, region and peer ids prove nothing, because other clusters
//! use the same ids. The receiving store therefore applies three other checks:
//!
//! 1. The cluster's scheduler must be of the first release as well. The scheduler is upgraded last, so a
//!    cluster with a newer one has no such stores. They could not apply its splits and membership changes
//!    either.
//! 2. A Raft stream must pass a challenge. Suppose that it claims to come from store 5. This store looks up
//!    the address of store 5 in its own cluster, and sends an outdated append there, from a made-up peer. The
//!    real store 5 responds with a rejection. A store has only one Raft stream to each other store, so the
//!    stream that delivers this rejection is genuine. Messages that arrive before the rejection are dropped.
//! 3. A snapshot is accepted only from a store whose verified Raft stream is open. A store of another cluster
//!    does not send one, because a leader sends snapshots only to followers that have responded to it.
//!
//! `docs/src/upgrading.md` describes the case that these checks do not cover.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use client::pd::Pd;
use proto::eraftpb::{Message, MessageType};
use proto::metapb::Peer;
use proto::raft_serverpb::{RaftMessage, StoreIdent};
use rpc::tikvpb::tikv_client::TikvClient;
use tonic::{Status, Streaming};

use super::{cluster, connection};
use crate::resolver::Resolver;
use crate::stopping::{Stop, Stopping};

/// The timeout for the response to a challenge, the Raft message with which this store checks that a stream's
/// sender belongs to its cluster. A sender that responds too late reconnects.
const CHALLENGE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time between two checks whether the scheduler has been upgraded.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A check that keeps out streams from other clusters when the sender gives no cluster id. Stores that run
/// TinyKV's first release give none.
///
/// The check sends a test message to the address that this cluster has on record for the sender. It accepts
/// the Raft stream only if the reply arrives on that stream. Snapshots are accepted only from a store that
/// has passed this test.
pub struct FirstReleaseGate {
    /// The made-up peer in whose name this store sends test messages, to verify the sender of a Raft stream.
    ///
    /// Suppose that a stream claims to come from store 5. This store sends a test message to the registered
    /// address of store 5. Only the real store 5 can reply. So the stream is genuine if the reply arrives on
    /// it.
    ///
    /// The peer's id is above all real ids, and differs between clusters.
    challenger: Peer,
    resolver: Resolver,
    closed: Stopping,
    /// Maps a store id to the number of verified Raft streams that this sender has open. A verified stream
    /// has proved that it comes from this cluster.
    verified: Mutex<BTreeMap<u64, usize>>,
}

/// An incoming Raft stream from a store that runs TinyKV's first release. Such a store sends no cluster id,
/// so a test message has been used to verify that it belongs to this cluster.
pub(crate) struct VerifiedStream<'a> {
    gate: &'a FirstReleaseGate,
    store_id: u64,
    messages: Streaming<RaftMessage>,
}

impl FirstReleaseGate {
    /// Creates the check for incoming streams from stores of TinyKV's first release, which send no cluster
    /// id. `ident` identifies the local store, and `resolver` looks up the addresses of other stores. After
    /// the signal `closed` has been sent, the check rejects all such streams.
    pub fn new(ident: StoreIdent, resolver: Resolver, closed: Stopping) -> FirstReleaseGate {
        let challenger = Peer::voter(ident.cluster_id | 1 << 63, ident.store_id);
        FirstReleaseGate { challenger, resolver, closed, verified: Mutex::default() }
    }

    /// Verifies the sender of the stream `messages`. It sends a challenge to the store that the messages
    /// claim to come from, and expects the response on this stream.
    ///
    /// # Errors
    /// `FailedPrecondition` if the stream does not come from that store of this cluster.
    pub(crate) async fn verify(
        &self,
        mut messages: Streaming<RaftMessage>,
    ) -> Result<VerifiedStream<'_>, Status> {
        let verified = tokio::select! {
            biased;
            () = self.closed.wait() => return Err(closed()),
            verified = tokio::time::timeout(CHALLENGE_TIMEOUT, self.challenge(&mut messages)) => verified,
        };
        let verified = verified.unwrap_or_else(|_| {
            Err("the sender did not respond in time to the message that verifies its cluster".to_owned())
        });
        let store_id = verified.map_err(|reason| unverified_sender_status(&reason))?;
        log::info!(
            "store {store_id} uses the old protocol version 1: upgrade that store before you upgrade \
             the scheduler"
        );
        *self.verified().entry(store_id).or_default() += 1;
        Ok(VerifiedStream { gate: self, store_id, messages })
    }

    /// Verifies that the Raft stream `messages` really comes from the store that its first message names as
    /// the sender, and returns that store's id. To do so, sends a Raft message (the challenge) to that
    /// store's address in this cluster, and waits until the response arrives on `messages`.
    async fn challenge(&self, messages: &mut Streaming<RaftMessage>) -> Result<u64, String> {
        let mut next = async || messages.message().await.ok().flatten().ok_or("the stream was closed");
        let first = next().await?;
        let sender = first.from_peer.ok_or("the stream's first message has no sender")?;
        let append = Message {
            msg_type: MessageType::MsgAppend.into(),
            from: self.challenger.id,
            to: sender.id,
            // Every region starts at a higher term, so the append changes nothing.
            term: 1,
            ..Message::default()
        };
        let challenge = RaftMessage {
            region_id: first.region_id,
            from_peer: Some(self.challenger),
            to_peer: Some(sender),
            region_epoch: first.region_epoch,
            message: Some(append),
            ..RaftMessage::default()
        };
        // Later releases reject the stream, so ids that another cluster chose never reach a raftstore that
        // creates and destroys peers.
        let challenge = rpc::streams::stream_of(cluster::NO_CLUSTER, tokio_stream::once(challenge));
        let store_id = sender.store_id;
        self.resolver.mark_stale(store_id);
        let mut store = TikvClient::new(connection::connect(&self.resolver, store_id).await?);
        let sent = store.raft(challenge).await;
        sent.map_err(|_| format!("store {store_id} of this cluster does not accept protocol version 1"))?;
        while next().await?.to_peer != Some(self.challenger) {}
        Ok(store_id)
    }

    /// Checks that a snapshot from the store `store_id` may be accepted although it carries no cluster id. In
    /// place of the id, that store must have an open stream of Raft messages that has already been proven to
    /// come from this cluster.
    ///
    /// # Errors
    /// `FailedPrecondition` if the store has no such stream.
    pub(crate) fn admit_snapshot(&self, store_id: u64) -> Result<(), Status> {
        match self.verified().get(&store_id) {
            Some(1..) => Ok(()),
            _ => Err(unverified_sender_status(&format!(
                "store {store_id} has no verified Raft stream open, which is required before it sends a \
                 snapshot"
            ))),
        }
    }

    fn verified(&self) -> MutexGuard<'_, BTreeMap<u64, usize>> {
        self.verified.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl VerifiedStream<'_> {
    /// Returns the next message, or `None` at the end of the stream.
    pub(crate) async fn message(&mut self) -> Result<Option<RaftMessage>, Status> {
        loop {
            let message = tokio::select! {
                biased;
                () = self.gate.closed.wait() => return Err(closed()),
                message = self.messages.message() => message?,
            };
            // A response to another challenge must not reach the raftstore, which would replace its peer by
            // the challenger.
            if message.as_ref().is_none_or(|message| message.to_peer != Some(self.gate.challenger)) {
                return Ok(message);
            }
        }
    }
}

impl Drop for VerifiedStream<'_> {
    fn drop(&mut self) {
        self.gate.verified().entry(self.store_id).and_modify(|streams| *streams -= 1);
    }
}

/// Waits until the scheduler has been upgraded from TinyKV's first release, and then sends the signal
/// `close`. The signal makes this store reject streams from stores that still run the first release.
///
/// If the server is shutting down (`stopping`), sends the signal without waiting any longer.
pub(crate) async fn close_after_upgrade(mut pd: Pd, close: Stop, stopping: Stopping) {
    let upgraded = async {
        while !matches!(pd.is_first_release().await, Ok(false)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        () = upgraded => log::info!(
            "the scheduler has been upgraded, so stores that use protocol version 1 are no longer accepted: \
             they cannot apply its splits and membership changes. Upgrade any such store that remains"
        ),
        () = stopping.wait() => {}
    }
    close.stop();
}

fn closed() -> Status {
    Status::failed_precondition(cluster::UPGRADE_THE_SENDER)
}

fn unverified_sender_status(reason: &str) -> Status {
    Status::failed_precondition(format!(
        "the stream has no cluster id, and its sender cannot be verified as a store of this cluster: {reason}"
    ))
}
