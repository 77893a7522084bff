//! The follower: handling heartbeats, appends and snapshots (paper §5.3, §7).

use proto::eraftpb::{Message, MessageType::*};

use super::group::Group;
use super::{Raft, new_message};
use crate::status::Role;
use crate::storage::{Storage, position};
use crate::types::{Index, LogId, Ticks};

impl<S: Storage> Raft<S> {
    /// Handles a message from the leader of the current term.
    pub(super) fn on_leader_message(&mut self, message: Message) -> Vec<Message> {
        match self.role {
            Role::Leader => return Vec::new(),
            Role::Follower => self.leader = message.from,
            Role::Candidate | Role::PreCandidate => self.become_role(self.term, Role::Follower, message.from),
        }
        self.clock.election_elapsed = Ticks(0);
        self.clock.since_leader_message = Ticks(0);
        let response = match message.msg_type() {
            MsgHeartbeat => {
                self.log.commit(message.commit);
                Message { context: message.context, ..new_message(message.from, MsgHeartbeatResponse) }
            }
            MsgAppend => self.on_append(message),
            _ => self.on_snapshot(message),
        };
        vec![response]
    }

    fn on_append(&mut self, append: Message) -> Message {
        let response = new_message(append.from, MsgAppendResponse);
        let prev = LogId { term: append.log_term, index: append.index };
        let committed = self.log.committed();
        if prev.index < committed {
            // Committed entries are in every leader's log.
            return Message { index: committed, ..response };
        }
        if !self.log.contains(prev) {
            let hint = self.hint(prev.index);
            let log_term = self.log.term(hint).unwrap_or(0);
            return Message { reject: true, index: prev.index, reject_hint: hint, log_term, ..response };
        }
        let last = prev.index + append.entries.len() as u64;
        let differs = |entry: &_| {
            let &proto::eraftpb::Entry { term, index, .. } = entry;
            !self.log.contains(LogId { term, index })
        };
        if let Some(at) = append.entries.iter().position(differs) {
            self.log.overwrite(append.entries[at..].to_vec());
        }
        self.log.commit(append.commit.min(last));
        Message { index: last, ..response }
    }

    /// Returns the hint for a rejected append: the last index at which the logs may still match. It skips all
    /// uncommitted entries with the same term as the entry at `index` (end of §5.3). If the log ends before
    /// `index`, the hint is the last index.
    fn hint(&self, index: Index) -> Index {
        let last = self.log.last().index;
        if index > last {
            return last;
        }
        let Ok(conflict_term) = self.log.term(index) else { return self.log.committed() };
        let mut hint = index;
        while hint > self.log.committed() && self.log.term(hint) == Ok(conflict_term) {
            hint -= 1;
        }
        hint
    }

    fn on_snapshot(&mut self, message: Message) -> Message {
        let response = new_message(message.from, MsgAppendResponse);
        let Some(snapshot) = message.snapshot else { return response };
        let members = snapshot.metadata.as_ref().and_then(|meta| meta.conf_state.as_ref());
        let group = members.map(Group::from_conf_state).filter(|group| group.has(self.config.id));
        let end = position(&snapshot);
        if self.log.contains(end) {
            self.log.commit(end.index);
        } else if let Some(group) = group.filter(|_| end.index > self.log.committed()) {
            self.log.replace(snapshot);
            self.group = group;
            self.applied_change_index = end.index;
        }
        Message { index: self.log.committed(), ..response }
    }
}
