//! Reads without a log entry: read index and leases (thesis §6.4).

use std::cmp::Reverse;

use bytes::Bytes;
use proto::eraftpb::{Entry, Message, MessageType};

use super::{Duty, Raft};
use crate::config::ReadMode;
use crate::message::addressed;
use crate::ready::ReadState;
use crate::storage::Storage;
use crate::types::{NONE, PeerId, Ticks};

/// A read that waits until the leader knows that it still leads.
#[derive(Clone, Debug, Hash)]
pub(super) struct PendingRead {
    /// The number of the read within this leadership.
    pub round: u64,
    reader: PeerId,
    state: ReadState,
}

/// The context of a heartbeat, which comes back in the response. Its length shows which parts it has.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Beacon {
    /// The leader's clock when it sent the heartbeat, in four bytes.
    pub sent_at: Option<Ticks>,
    /// The number of the latest waiting read, in eight bytes.
    pub read_round: Option<u64>,
}

impl Beacon {
    pub fn encode(self) -> Bytes {
        let stamp = self.sent_at.into_iter().flat_map(|ticks| ticks.0.to_be_bytes());
        stamp.chain(self.read_round.into_iter().flat_map(u64::to_be_bytes)).collect()
    }

    pub fn decode(context: &[u8]) -> Beacon {
        let sent_at = context.first_chunk().filter(|_| matches!(context.len(), 4 | 12));
        let read_round = context.last_chunk().filter(|_| matches!(context.len(), 8 | 12));
        Beacon {
            sent_at: sent_at.map(|bytes| Ticks(u32::from_be_bytes(*bytes))),
            read_round: read_round.map(|bytes| u64::from_be_bytes(*bytes)),
        }
    }
}

/// Returns a message that carries the context of a read.
fn about_read(kind: MessageType, to: PeerId, context: Bytes) -> Message {
    Message { entries: vec![Entry { data: context, ..Entry::default() }], ..addressed(kind, to) }
}

impl<S: Storage> Raft<S> {
    /// Starts a read of this peer's own application.
    pub(crate) fn read_index(&mut self, context: Bytes) {
        match self.duty {
            Duty::Follow { leader } if leader != NONE => {
                self.send(about_read(MessageType::MsgReadIndex, leader, context));
            }
            _ => self.admit_read(self.config.id, context),
        }
    }

    /// Queues a read of `reader`, if this peer leads and knows all committed entries.
    pub(super) fn admit_read(&mut self, reader: PeerId, context: Bytes) {
        let has_lease = self.lease_age().is_some_and(|age| age.0 < self.config.lease_ticks());
        let index = self.log.commit();
        let Duty::Lead(reign) = &mut self.duty else { return };
        if index < reign.first_own {
            return;
        }
        reign.read_round += 1;
        let round = reign.read_round;
        reign.reads.retain(|read| read.reader != reader || read.state.context != context);
        reign.reads.push_back(PendingRead { round, reader, state: ReadState { index, context } });
        if has_lease || self.members.majority(|id| id == self.config.id) {
            self.release_reads(round);
        } else {
            self.send_heartbeats();
        }
    }

    /// Releases the reads whose heartbeats a majority has answered.
    pub(super) fn confirm_reads(&mut self) {
        let Duty::Lead(reign) = &self.duty else { return };
        let answered = |id| reign.followers.get(&id).map_or(reign.read_round, |f| f.read_round);
        self.release_reads(self.members.reached_by_majority(answered).unwrap_or(0));
    }

    fn release_reads(&mut self, up_to_round: u64) {
        while let Duty::Lead(reign) = &mut self.duty
            && let Some(read) = reign.reads.pop_front_if(|read| read.round <= up_to_round)
        {
            if read.reader == self.config.id {
                self.confirmed_reads.push(read.state);
            } else {
                let response = about_read(MessageType::MsgReadIndexResp, read.reader, read.state.context);
                self.send(Message { index: read.state.index, ..response });
            }
        }
    }

    /// See [`RawNode::lease_age`](crate::RawNode::lease_age).
    pub(crate) fn lease_age(&self) -> Option<Ticks> {
        let Duty::Lead(reign) = &self.duty else { return None };
        if self.config.read_mode != ReadMode::Lease || self.log.commit() < reign.first_own {
            return None;
        }
        // A lower age is better, and any age is better than none.
        let age = |id| reign.followers.get(&id).map_or(Some(Ticks(0)), |f| f.heartbeat_age).map(Reverse);
        self.members.reached_by_majority(age).flatten().map(|Reverse(age)| age)
    }
}
