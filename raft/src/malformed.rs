//! Validation of incoming messages, before Raft acts on them.
//!
//! A message can be malformed because its sender has the wrong disk or another version, or because it was
//! corrupted. Such a message must not cause a panic or change any state. These checks detect impossible
//! values. They cannot detect a plausible but false message, such as a vote that was never granted.

use proto::eraftpb::{Message, MessageType, Snapshot};

use crate::error::{Error, Result};
use crate::raft::Raft;
use crate::storage::Storage;
use crate::types::{NONE, Term};

/// The largest term or index that is accepted. Real counters never reach it, and adding 1 to it cannot
/// overflow.
const COUNT_MAX: u64 = u64::MAX / 2;

impl<S: Storage> Raft<S> {
    /// Rejects a message that no correct peer could have sent.
    ///
    /// # Errors
    /// `Malformed`, with the type of the message and the problem.
    pub(crate) fn check_message(&self, message: &Message) -> Result<()> {
        let problem = self.envelope_problem(message).or_else(|| self.content_problem(message));
        problem.map_or(Ok(()), |reason| Err(Error::Malformed(message.msg_type().as_str_name(), reason)))
    }

    /// Returns the problem with the message's sender, receiver or numeric fields, if any.
    fn envelope_problem(&self, message: &Message) -> Option<&'static str> {
        // A leader transfer request has the transferee in `from`, which may be this peer.
        let is_transfer = message.msg_type() == MessageType::MsgTransferLeader;
        let Message { term, index, log_term, commit, commit_term, reject_hint, .. } = *message;
        let counts = [term, index, log_term, commit, commit_term, reject_hint];
        first_problem(&[
            (message.from == NONE, "the sender's id is 0"),
            (message.to != self.id(), "the message is addressed to another peer"),
            (message.from == self.id() && !is_transfer, "the sender's id is this peer's own id"),
            (counts.into_iter().any(|count| count > COUNT_MAX), "a term or an index is too large to be real"),
        ])
    }

    /// Returns the problem with the fields that are specific to the message's type, if any.
    fn content_problem(&self, message: &Message) -> Option<&'static str> {
        use MessageType::*;
        match message.msg_type() {
            MsgAppend => append_problem(message),
            MsgHeartbeat => first_problem(&[
                (message.term == 0, "the leader's term is 0"),
                (
                    message.commit > self.log.last_index(),
                    "the commit index is beyond the end of this peer's log",
                ),
            ]),
            MsgSnapshot => snapshot_problem(message.term, message.snapshot.as_ref()),
            MsgRequestVote | MsgRequestPreVote => first_problem(&[
                (message.term == 0, "the candidate's term is 0"),
                (message.log_term > message.term, "the candidate's last log term is higher than its term"),
                (message.commit > message.index, "the candidate's commit index is beyond its last log index"),
                (
                    message.commit_term > message.log_term,
                    "the term of the candidate's last committed entry is higher than its last log term",
                ),
            ]),
            MsgRequestVoteResponse | MsgRequestPreVoteResponse => first_problem(&[(
                message.commit_term > message.term,
                "the term of the sender's last committed entry is higher than the message's term",
            )]),
            MsgAppendResponse => {
                let is_for_this_leader = self.is_leader() && message.term == self.term;
                first_problem(&[(
                    is_for_this_leader && message.index > self.log.last_index(),
                    "the response refers to an index beyond the end of the leader's log",
                )])
            }
            MsgReadIndex | MsgReadIndexResp => first_problem(&[(
                message.entries.len() != 1,
                "the message must have exactly one entry, which identifies the read",
            )]),
            MsgHeartbeatResponse | MsgTransferLeader | MsgTimeoutNow => None,
            MsgHup | MsgBeat | MsgPropose | MsgUnreachable | MsgSnapStatus | MsgCheckQuorum => {
                Some("this message type is local, and is never sent between peers")
            }
        }
    }
}

/// Returns the problem with an append, if any. Its indexes must be consecutive, and its terms must not
/// decrease.
fn append_problem(message: &Message) -> Option<&'static str> {
    let mut before = (message.index, message.log_term);
    for entry in &message.entries {
        if entry.index != before.0 + 1 {
            return Some("the indexes of the entries are not consecutive");
        }
        if entry.term < before.1.max(1) {
            return Some("the terms of the entries decrease, or are 0");
        }
        before = (entry.index, entry.term);
    }
    first_problem(&[
        (message.term == 0, "the leader's term is 0"),
        (before.1 > message.term, "an entry's term is higher than the message's term"),
        (
            message.index == 0 && message.log_term != 0,
            "the previous log index is 0, but the previous log term is not",
        ),
    ])
}

/// Returns the problem with a snapshot from the leader of `term`, if any.
fn snapshot_problem(term: Term, snapshot: Option<&Snapshot>) -> Option<&'static str> {
    let Some(meta) = snapshot.and_then(|snapshot| snapshot.metadata.as_ref()) else {
        return Some("the snapshot or its metadata is missing");
    };
    let voters = meta.conf_state.as_ref().map_or(&[][..], |members| members.voters.as_slice());
    first_problem(&[
        (meta.index == 0 || meta.index > COUNT_MAX, "the snapshot's index is 0 or too large"),
        (meta.term == 0 || meta.term > term, "the snapshot's term is 0, or higher than the message's term"),
        (voters.is_empty() || voters.contains(&NONE), "the snapshot has no voters, or a voter with id 0"),
    ])
}

/// Takes pairs of a condition and an error message, and returns the message of the first condition that is
/// true.
fn first_problem(checks: &[(bool, &'static str)]) -> Option<&'static str> {
    checks.iter().find(|(is_violated, _)| *is_violated).map(|(_, reason)| *reason)
}
