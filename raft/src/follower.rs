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
            RoleState::Follower(follower) => {
                follower.leader_id = leader;
                self.election_elapsed = Ticks(0);
                true
            }
            RoleState::Candidate(_) => {
                self.become_follower(self.term, leader);
                true
            }
            RoleState::Leader(_) => {
                log::error!("peers {} and {leader} both claim to lead term {}", self.config.id, self.term);
                false
            }
        }
    }

    /// Handles a heartbeat: adopts its commit index, and sends a response with the same `context`. The
    /// response shows the leader that this peer is alive. The commit index matters from part 2ab on.
    pub(crate) fn handle_heartbeat(&mut self, heartbeat: &Message) {
        self.log.commit_to(heartbeat.commit);
        let mut response = message_to(heartbeat.from, MessageType::MsgHeartbeatResponse);
        response.context = heartbeat.context.clone();
        self.send(response);
    }

    /// Handles an append from the leader. Accepts the entries if the logs match at the entry before them.
    /// Then adopts the leader's commit index, but only as far as the last entry of this message, because
    /// later entries may not match the leader's (paper, figure 2).
    ///
    /// Responds with the last index that is known to match. A rejection carries a hint instead: an index at
    /// or below which the logs may match, and this log's term at that index.
    pub(crate) fn handle_append(&mut self, append: Message) {
        let mut response = message_to(append.from, MessageType::MsgAppendResponse);
        let prev = LogId { term: append.log_term, index: append.index };
        if prev.index < self.log.committed {
            // The append is stale. Committed entries match every leader's log, and may already be compacted.
            response.index = self.log.committed;
        } else if let Some(last_new) = self.log.try_append(prev, append.entries) {
            self.log.commit_to(append.commit.min(last_new));
            response.index = last_new;
        } else {
            let hint = self.log.last_agreeable(prev.index, prev.term);
            response.reject = true;
            response.index = prev.index;
            response.reject_hint = hint.index;
            response.log_term = hint.term;
        }
        self.send(response);
    }
}
