//! Messages from peers on other stores. A [`PeerMessage`] is validated once, when it enters the store, so it
//! has all required fields and is addressed to this store.

use bytes::Bytes;
use proto::disk_usage::DiskUsage;
use proto::eraftpb::{Message, Snapshot};
use proto::metapb::{Peer, RegionEpoch};
use proto::raft_serverpb::{ExtraMessage, ExtraMessageType, RaftMessage};

use super::{RegionId, StoreId};

/// Estimated memory use of a log entry apart from its data, in bytes.
pub const ENTRY_OVERHEAD_BYTES: usize = 64;
/// The size limit for control messages, in bytes of payload. A control message is a Raft message that has no
/// log entries and is within this limit, such as a heartbeat or a vote. A mailbox accepts control messages
/// even when it is too full for data.
const CONTROL_MESSAGE_BYTES_MAX: usize = 4 << 10;

/// A message that a peer on this store has received from a peer on another store.
#[derive(Clone, Debug, PartialEq)]
pub struct PeerMessage {
    /// Id of the region that both peers belong to. Never 0.
    pub region_id: RegionId,
    /// The sending peer.
    pub from: Peer,
    /// The receiving peer.
    pub to: Peer,
    /// The region epoch that the sender knew.
    pub epoch: RegionEpoch,
    /// The region's start key. It is sent only with messages that may make the receiving store create a new
    /// peer.
    ///
    /// A [`PeerContent::WakeUp`] message needs no key range, so it reuses this field for another purpose.
    /// There the field can hold an encoded `ChecksumReport`, with which a replica sends its checksum to the
    /// leader during a consistency check.
    pub start_key: Bytes,
    /// The region's end key, where empty means no upper bound. It is sent only with messages that may make
    /// the receiving store create a new peer. The store needs the key range to decide whether it may do so.
    pub end_key: Bytes,
    /// How full the disk of the sender's store is.
    pub disk_usage: DiskUsage,
    /// The payload of the message.
    pub content: PeerContent,
}

/// The payload of a message between two peers.
#[derive(Clone, Debug, PartialEq)]
#[expect(
    clippy::large_enum_variant,
    reason = "nearly all messages are large, and the enclosing message is boxed"
)]
pub enum PeerContent {
    /// A message of the Raft protocol.
    Raft(Message),
    /// A notice that the receiver has been removed from the region.
    Tombstone,
    /// A request from the leader of an idle region, which asks the receiving peer to hibernate.
    HibernateRequest {
        /// The last index of the leader's log.
        index: u64,
    },
    /// A message with which a peer that knows no leader wakes a hibernating peer. The receiver wakes because
    /// a message has arrived, so the content needs no handling.
    WakeUp,
    /// The confirmation that the sender hibernates.
    HibernateResponse {
        /// The last index of the sender's log.
        index: u64,
    },
}

/// The reason why a store rejects an incoming `RaftMessage`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPeerMessage {
    /// The message lacks the named required field.
    #[error("the Raft message has no {0}")]
    Incomplete(&'static str),
    /// The message is for another store, so the sender has an outdated address for that store.
    #[error("the Raft message is addressed to store {meant}, but this is store {actual}")]
    OtherStore {
        /// Id of the store that the message is addressed to.
        meant: StoreId,
        /// Id of the store that received the message.
        actual: StoreId,
    },
}

impl PeerMessage {
    /// Validates a `RaftMessage` that store `store_id` has received.
    ///
    /// # Errors
    /// Fails if the message lacks a required field, or is addressed to another store.
    pub fn parse(message: RaftMessage, store_id: StoreId) -> Result<PeerMessage, InvalidPeerMessage> {
        use InvalidPeerMessage::{Incomplete, OtherStore};
        let disk_usage = message.disk_usage();
        let RaftMessage {
            region_id,
            from_peer,
            to_peer,
            message,
            region_epoch,
            is_tombstone,
            start_key,
            end_key,
            extra_msg,
            ..
        } = message;
        if region_id == 0 {
            return Err(Incomplete("region"));
        }
        let content = match message {
            _ if is_tombstone => PeerContent::Tombstone,
            Some(message) => PeerContent::Raft(message),
            None => parse_extra_message(extra_msg).ok_or(Incomplete("content"))?,
        };
        let valid = |peer: Option<Peer>| peer.filter(|peer| peer.id != 0);
        let (Some(from), Some(to)) = (valid(from_peer), valid(to_peer)) else {
            return Err(Incomplete("sender or receiver"));
        };
        if to.store_id != store_id {
            return Err(OtherStore { meant: to.store_id, actual: store_id });
        }
        let epoch = region_epoch.ok_or(Incomplete("epoch"))?;
        Ok(PeerMessage { region_id, from, to, epoch, start_key, end_key, disk_usage, content })
    }

    /// Returns the approximate size of the message's payload in bytes. Small messages without entries, such
    /// as heartbeats, votes and responses, count as 0.
    pub fn bytes(&self) -> u64 {
        let PeerContent::Raft(message) = &self.content else { return 0 };
        let other_bytes =
            message.context.len() + message.snapshot.as_ref().map_or(0, |snapshot| snapshot.data.len());
        if message.entries.is_empty() && other_bytes <= CONTROL_MESSAGE_BYTES_MAX {
            return 0;
        }
        let entries = message.entries.iter().map(|entry| ENTRY_OVERHEAD_BYTES + entry.data.len());
        (other_bytes + entries.sum::<usize>()) as u64
    }

    /// Returns the snapshot in the message, if it has one.
    pub fn snapshot(&self) -> Option<&Snapshot> {
        match &self.content {
            PeerContent::Raft(message) => message.snapshot.as_ref(),
            PeerContent::Tombstone
            | PeerContent::WakeUp
            | PeerContent::HibernateRequest { .. }
            | PeerContent::HibernateResponse { .. } => None,
        }
    }
}

fn parse_extra_message(message: Option<ExtraMessage>) -> Option<PeerContent> {
    let message = message?;
    let index = message.index;
    match message.r#type() {
        ExtraMessageType::MsgHibernateRequest => Some(PeerContent::HibernateRequest { index }),
        ExtraMessageType::MsgHibernateResponse => Some(PeerContent::HibernateResponse { index }),
        ExtraMessageType::MsgRegionWakeUp => Some(PeerContent::WakeUp),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complete_message() -> RaftMessage {
        RaftMessage {
            region_id: 9,
            from_peer: Some(Peer::voter(20, 2)),
            to_peer: Some(Peer::voter(10, 1)),
            region_epoch: Some(RegionEpoch { conf_ver: 1, version: 2 }),
            message: Some(Message { term: 7, ..Message::default() }),
            start_key: "a".into(),
            end_key: "m".into(),
            ..RaftMessage::default()
        }
    }

    #[test]
    fn parsing_a_complete_message_keeps_all_fields() {
        let message = PeerMessage::parse(complete_message(), 1).unwrap();
        assert_eq!((message.region_id, message.from.id, message.to.id), (9, 20, 10));
        assert_eq!(message.epoch, RegionEpoch { conf_ver: 1, version: 2 });
        assert_eq!((&message.start_key[..], &message.end_key[..]), (&b"a"[..], &b"m"[..]));
        assert_eq!(message.content, PeerContent::Raft(Message { term: 7, ..Message::default() }));
        assert_eq!(message.snapshot(), None);
        let snapshot = Message { snapshot: Some(Snapshot::default()), ..Message::default() };
        let message =
            PeerMessage::parse(RaftMessage { message: Some(snapshot), ..complete_message() }, 1).unwrap();
        assert!(message.snapshot().is_some());
    }

    #[test]
    fn only_payload_counts_towards_message_bytes() {
        let bytes = |message| {
            PeerMessage::parse(RaftMessage { message: Some(message), ..complete_message() }, 1)
                .unwrap()
                .bytes()
        };
        assert_eq!(bytes(Message { context: vec![0; 16].into(), ..Message::default() }), 0);
        assert_eq!(bytes(Message { context: vec![0; 5000].into(), ..Message::default() }), 5000);
        let entry = proto::eraftpb::Entry { data: vec![0; 100].into(), ..Default::default() };
        let entries = vec![entry.clone(), entry];
        assert_eq!(bytes(Message { entries, ..Message::default() }), 2 * (100 + ENTRY_OVERHEAD_BYTES as u64));
        let tombstone = RaftMessage { is_tombstone: true, ..complete_message() };
        assert_eq!(PeerMessage::parse(tombstone, 1).unwrap().bytes(), 0);
    }

    #[test]
    fn message_carries_the_senders_disk_usage() {
        let parsed_usage = |disk_usage| {
            PeerMessage::parse(RaftMessage { disk_usage, ..complete_message() }, 1).unwrap().disk_usage
        };
        assert_eq!(parsed_usage(0), DiskUsage::Normal);
        assert_eq!(parsed_usage(1), DiskUsage::AlmostFull);
        assert_eq!(parsed_usage(2), DiskUsage::AlreadyFull);
        assert_eq!(parsed_usage(9), DiskUsage::Normal, "a word that is not known");
    }

    #[test]
    fn tombstone_message_parses_without_a_raft_message() {
        let tombstone = RaftMessage { is_tombstone: true, message: None, ..complete_message() };
        assert_eq!(PeerMessage::parse(tombstone, 1).unwrap().content, PeerContent::Tombstone);
        let tombstone = RaftMessage { is_tombstone: true, ..complete_message() };
        assert_eq!(PeerMessage::parse(tombstone, 1).unwrap().content, PeerContent::Tombstone);
    }

    #[test]
    fn message_with_a_missing_field_is_rejected() {
        let incomplete = [
            (RaftMessage::default(), "region"),
            (RaftMessage { region_id: 0, ..complete_message() }, "region"),
            (RaftMessage { message: None, ..complete_message() }, "content"),
            (RaftMessage { from_peer: None, ..complete_message() }, "sender or receiver"),
            (RaftMessage { to_peer: None, ..complete_message() }, "sender or receiver"),
            (RaftMessage { from_peer: Some(Peer::voter(0, 2)), ..complete_message() }, "sender or receiver"),
            (RaftMessage { region_epoch: None, ..complete_message() }, "epoch"),
        ];
        for (message, missing_field) in incomplete {
            assert_eq!(PeerMessage::parse(message, 1), Err(InvalidPeerMessage::Incomplete(missing_field)));
        }
    }

    #[test]
    fn message_for_another_store_is_rejected() {
        let error = PeerMessage::parse(complete_message(), 3).unwrap_err();
        assert_eq!(error, InvalidPeerMessage::OtherStore { meant: 1, actual: 3 });
        assert_eq!(error.to_string(), "the Raft message is addressed to store 1, but this is store 3");
    }
}
