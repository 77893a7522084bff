//! The follower's side of replication: appends and heartbeats (paper §5.3).

use proto::eraftpb::{Message, MessageType};

use crate::raft::{Raft, message_to};
use crate::role::RoleState;
use crate::storage::Storage;
use crate::types::{LogId, PeerId, Ticks};

impl<S: Storage> Raft<S> {
    /// Becomes or remains a follower of `leader`, which has sent a leader's message in the current term, and
    /// restarts the election timer. A candidate gives up its campaign (paper §5.2). Returns false, and
    /// changes nothing, if this peer is itself the leader, because a term cannot have two leaders.
    pub(crate) fn follow(&mut self, leader: PeerId) -> bool {
        match &mut self.role {
            RoleState::Leader(_) => return false,
            RoleState::Candidate(_) => self.become_follower(self.term, leader),
            RoleState::Follower(follower) => follower.leader_id = leader,
        }
        self.election_elapsed = Ticks(0);
        true
    }

    /// Handles a heartbeat: adopts its commit index, and sends a response with the same `context`. The
    /// response shows the leader that this peer is alive.
    pub(crate) fn handle_heartbeat(&mut self, heartbeat: &Message) {
        self.log.commit_to(heartbeat.commit);
        let mut answer = message_to(heartbeat.from, MessageType::MsgHeartbeatResponse);
        answer.context = heartbeat.context.clone();
        self.send(answer);
    }

    /// Handles an append from the leader. Accepts the entries if the logs match at the entry before them.
    /// Then adopts the leader's commit index, but only as far as the last entry of this message, because
    /// later entries may not match the leader's (paper, figure 2).
    ///
    /// Responds with the last index that is known to match. A rejection carries a hint instead: an index at
    /// or below which the logs may match, and this log's term at that index.
    pub(crate) fn handle_append(&mut self, append: Message) {
        let mut answer = message_to(append.from, MessageType::MsgAppendResponse);
        let mut prev = LogId { term: append.log_term, index: append.index };
        let mut entries = append.entries;

        // Committed entries match the leader's, and may be compacted here. Skip them without comparing.
        let committed = self.log.committed;
        let known = entries.partition_point(|entry| entry.index <= committed);
        if let Some(last) = entries.drain(..known).next_back() {
            prev = LogId { term: last.term, index: last.index };
        }

        if prev.index < committed {
            answer.index = committed;
        } else if let Some(matched) = self.log.try_append(prev, entries) {
            self.log.commit_to(append.commit.min(matched));
            answer.index = matched;
        } else {
            let hint = self.log.last_agreeable(append.index, append.log_term);
            answer.reject = true;
            answer.index = append.index;
            answer.reject_hint = hint.index;
            answer.log_term = hint.term;
        }
        self.send(answer);
    }
}
