//! Reads without a log entry (thesis §6.4).

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::eraftpb::{Entry, Message, MessageType::*};

use super::{Raft, new_message};
use crate::config::ReadMode;
use crate::ready::ReadState;
use crate::status::Role;
use crate::storage::Storage;
use crate::types::{Index, LogId, NONE, PeerId};

/// A read that waits for a quorum to confirm the leader.
#[derive(Clone, Debug, Hash)]
pub struct Read {
    number: u64,
    requester: PeerId,
    context: Bytes,
    index: Index,
    confirmed_by: BTreeSet<PeerId>,
}

impl<S: Storage> Raft<S> {
    /// Starts a linearizable read that the application on this peer has requested. `context` identifies the
    /// request.
    pub(crate) fn read(&mut self, context: Bytes) {
        let request =
            Message { entries: vec![Entry { data: context, ..Entry::default() }], ..Message::default() };
        let messages = if self.role == Role::Leader {
            self.on_read(&Message { from: self.config.id, ..request })
        } else if self.leader != NONE {
            vec![Message { to: self.leader, msg_type: MsgReadIndex as i32, ..request }]
        } else {
            Vec::new()
        };
        self.enqueue(messages);
    }

    pub(super) fn on_read(&mut self, request: &Message) -> Vec<Message> {
        let index = self.log.committed();
        // A leader's commit index may be stale until it commits an entry of its own term.
        let has_committed_in_term = self.log.contains(LogId { term: self.term, index });
        let (Role::Leader, true, Some(entry)) = (self.role, has_committed_in_term, request.entries.first())
        else {
            return Vec::new();
        };
        self.last_sequence_number += 1;
        let confirmed_by = BTreeSet::from([self.config.id]);
        let (requester, context) = (request.from, entry.data.clone());
        self.reads.retain(|read| (read.requester, &read.context) != (requester, &context));
        self.reads.push(Read { number: self.last_sequence_number, requester, context, index, confirmed_by });
        let read_states = self.release_confirmed_reads();
        if self.reads.is_empty() { read_states } else { self.heartbeats() }
    }

    /// Returns the context to attach to a round of heartbeats. With lease reads, each round gets a new
    /// sequence number. Otherwise the context is the number of the last pending read, or empty if no read is
    /// pending.
    pub(super) fn context(&mut self) -> Bytes {
        if self.config.read_mode == ReadMode::Lease {
            self.last_sequence_number += 1;
            return Bytes::copy_from_slice(&self.last_sequence_number.to_be_bytes());
        }
        self.reads.last().map_or(Bytes::new(), |read| Bytes::copy_from_slice(&read.number.to_be_bytes()))
    }

    /// Handles a heartbeat response, which confirms the leader for all reads that began before that
    /// heartbeat.
    pub(super) fn on_confirmation(&mut self, response: &Message) -> Vec<Message> {
        let Ok(number) = response.context.as_ref().try_into().map(u64::from_be_bytes) else {
            return Vec::new();
        };
        for read in self.reads.iter_mut().filter(|read| read.number <= number) {
            read.confirmed_by.insert(response.from);
        }
        self.release_confirmed_reads()
    }

    pub(super) fn release_confirmed_reads(&mut self) -> Vec<Message> {
        let group = &self.group;
        let is_confirmed = |read: &mut Read| group.has_majority(|peer| read.confirmed_by.contains(&peer));
        let confirmed: Vec<Read> = self.reads.extract_if(.., is_confirmed).collect();
        let mut messages = Vec::new();
        for read in confirmed {
            if read.requester == self.config.id {
                self.read_states.push(ReadState { index: read.index, context: read.context });
                continue;
            }
            let entries = vec![Entry { data: read.context, ..Entry::default() }];
            messages.push(Message {
                index: read.index,
                entries,
                ..new_message(read.requester, MsgReadIndexResp)
            });
        }
        messages
    }

    pub(super) fn on_read_response(&mut self, response: Message) -> Vec<Message> {
        let read_states = response
            .entries
            .into_iter()
            .map(|entry| ReadState { index: response.index, context: entry.data });
        self.read_states.extend(read_states);
        Vec::new()
    }
}
