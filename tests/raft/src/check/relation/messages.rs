//! Checks the messages in a `Ready` against the sender's state.

use harness::rule::Rule;
use proto::eraftpb::{Message, MessageType};
use raft::{LogId, Ready};

use super::super::{Violation, describe_message, describe_status, record_advisory, rules};
use super::{RuleSettings, Verdict};
use crate::check::describe::describe_invalid_snapshot;
use crate::check::ghost::GroupHistory;
use crate::check::observe::{hash_message_header, is_vote_or_heartbeat};
use crate::check::view::PeerView;
use crate::disk::{chain, snapshot_digest, snapshot_id};

/// Checks that every message in peer `id`'s `ready` is well formed and agrees with the peer's state. For
/// example, only a leader may send appends and heartbeats.
pub fn check_messages(
    settings: &RuleSettings,
    view: &PeerView,
    history: &mut GroupHistory,
    id: u64,
    ready: &Ready,
    findings: &mut Vec<Violation>,
) -> Verdict {
    // A follower may forward proposals. The host drops them, as a network could.
    for message in ready.messages.iter().filter(|message| message.msg_type() != MessageType::MsgPropose) {
        let mut sent = SentMessage { settings, view, id, message };
        sent.check_well_formed()?;
        match message.msg_type() {
            MessageType::MsgAppend => {
                sent.check_sender_is_leader()?;
                sent.check_append(history)?;
            }
            MessageType::MsgHeartbeat => {
                sent.check_sender_is_leader()?;
                sent.check_heartbeat()?;
            }
            MessageType::MsgSnapshot => {
                sent.check_sender_is_leader()?;
                sent.check_snapshot(history)?;
            }
            MessageType::MsgTimeoutNow => {
                sent.check_sender_is_leader()?;
                sent.check_timeout_now()?;
            }
            MessageType::MsgRequestVote => {
                sent.check_vote_request()?;
                if !view.group.voters.contains(id) {
                    record_advisory(findings, &rules::VOTERS_CAMPAIGN, id, || {
                        sent.describe_failure("A peer that is not a voter campaigned")
                    });
                }
            }
            MessageType::MsgRequestVoteResponse => sent.check_vote_response()?,
            MessageType::MsgAppendResponse => sent.check_append_response()?,
            MessageType::MsgTransferLeader => sent.check_transfer_request()?,
            _ => {}
        }
    }
    Ok(())
}

/// One outgoing message, with the context needed to check it.
struct SentMessage<'a> {
    settings: &'a RuleSettings,
    view: &'a PeerView,
    id: u64,
    message: &'a Message,
}

impl SentMessage<'_> {
    fn ensure(&self, condition: bool, rule: &'static Rule, describe: impl FnOnce() -> String) -> Verdict {
        self.settings.ensure(condition, rule, self.id, || self.describe_failure(&describe()))
    }

    fn describe_failure(&self, problem: &str) -> String {
        let SentMessage { view, message, .. } = self;
        format!("{problem}. Message: {}. Sender: {}", describe_message(message), describe_status(&view.now))
    }

    /// Returns whether the message has the sender's current term, rather than being left over from an earlier
    /// one.
    fn has_current_term(&self) -> bool {
        self.message.term == self.view.now.term
    }

    fn check_well_formed(&mut self) -> Verdict {
        use MessageType::*;
        let SentMessage { message, id, view, .. } = *self;
        let kind = message.msg_type();
        let local = matches!(kind, MsgHup | MsgBeat | MsgUnreachable | MsgSnapStatus | MsgCheckQuorum);
        self.ensure(!local, &rules::MESSAGE_FORM, || "The peer sent a local message type".to_owned())?;
        let is_forwarded = matches!(kind, MsgTransferLeader | MsgReadIndex);
        let addressed = message.to != 0 && message.to != id && (message.from == id || is_forwarded);
        self.ensure(addressed, &rules::MESSAGE_FORM, || {
            format!("A message of peer {id} must have `from` = {id}, and another peer's id in `to`")
        })?;
        // Pre-vote requests and grants carry the next term, and a forwarded message may carry no term.
        let other_term = is_forwarded || matches!(kind, MsgRequestPreVote | MsgRequestPreVoteResponse);
        let is_known_term =
            message.term != 0 && (self.has_current_term() || view.term_record(message.term).is_some());
        self.ensure(other_term || is_known_term, &rules::MESSAGE_FORM, || {
            format!(
                "The message has term {}, but the sender has not been in that term since it started",
                message.term
            )
        })?;
        let repeated = is_vote_or_heartbeat(kind)
            && view.ready_record.vote_and_heartbeat_hashes.contains(&hash_message_header(message));
        self.ensure(!repeated, &rules::READY, || {
            "The peer has already returned this message, and the peer has had no input since".to_owned()
        })
    }

    fn check_sender_is_leader(&self) -> Verdict {
        let Message { term, .. } = *self.message;
        let is_leader = self.view.leader_record.term == term && term != 0;
        // A peer may have led several terms since the last `Ready`, so consult its per-term history.
        let campaigned_in_term = || {
            self.view.term_record(term).is_some_and(|record| record.last_id_at_campaign.is_some())
                && self.view.now.term > term
        };
        self.ensure(is_leader || campaigned_in_term(), &rules::LEADER_ONLY, || {
            format!("The sender does not lead term {term}")
        })
    }

    fn check_append(&self, history: &mut GroupHistory) -> Verdict {
        let SentMessage { view, message, .. } = *self;
        let rule = &rules::APPEND_HONEST;
        let is_commit_valid = message.commit <= view.now.commit;
        self.ensure(is_commit_valid, rule, || {
            "The message's commit index is beyond the sender's own".to_owned()
        })?;
        for (entry, index) in message.entries.iter().zip(message.index + 1..) {
            self.ensure(entry.index == index && entry.term <= message.term, rule, || {
                format!(
                    "The append has the entry {}@{} (index@term) in the place of index {index}. Its entries must \
                     follow its `index` field without a gap, and have no term above the message's",
                    entry.index, entry.term
                )
            })?;
        }
        let prev = LogId { term: message.log_term, index: message.index };
        if self.has_current_term() {
            let prev_term = view.log.term(prev.index);
            let is_compacted = prev.index < view.log.base_index();
            self.ensure(is_compacted || prev_term == Some(prev.term), rule, || match prev_term {
                Some(term) => format!(
                    "The append's `log_term` is wrong: the sender's entry at index {} has term {term}",
                    prev.index
                ),
                None => format!(
                    "The append's previous index is {}, but the sender has no entry there",
                    prev.index
                ),
            })?;
        }
        let Some(mut digest) = history.prefix_digest(prev.index, prev.term) else { return Ok(()) };
        for entry in &message.entries {
            digest = chain(digest, entry);
            let recorded_digest = history.record_prefix_digest(entry.index, entry.term, digest);
            self.ensure(recorded_digest, rule, || {
                format!(
                    "The message's entry at index {} differs from the entry in the sender's log",
                    entry.index
                )
            })?;
        }
        Ok(())
    }

    fn check_heartbeat(&self) -> Verdict {
        let SentMessage { view, message, .. } = *self;
        let is_commit_valid = message.commit <= view.now.commit;
        self.ensure(is_commit_valid, &rules::APPEND_HONEST, || {
            "The message's commit index is beyond the sender's own".to_owned()
        })?;
        if view.leader_record.term != message.term {
            return Ok(());
        }
        let acked = view.leader_record.acked.get(message.to);
        self.ensure(message.commit <= acked, &rules::HEARTBEAT_COMMIT, || {
            format!(
                "The heartbeat's commit index is too high: peer {} has acknowledged only index {acked} in \
                 this term",
                message.to
            )
        })
    }

    fn check_snapshot(&self, history: &GroupHistory) -> Verdict {
        let SentMessage { view, message, .. } = *self;
        let Some(snapshot) = &message.snapshot else {
            return self
                .ensure(false, &rules::SNAPSHOT_SOUND, || "The message carries no snapshot".to_owned());
        };
        let id = snapshot_id(snapshot);
        let committed = history.committed_entry(id.index);
        let matches_committed = committed.is_none_or(|entry| {
            entry.term == id.term && snapshot_digest(snapshot) == Some(entry.prefix_digest)
        });
        self.ensure((1..=view.now.commit).contains(&id.index), &rules::SNAPSHOT_SOUND, || {
            format!("The snapshot's index {} is not between 1 and the sender's commit index", id.index)
        })?;
        self.ensure(matches_committed, &rules::SNAPSHOT_SOUND, || {
            format!("The snapshot {}", describe_invalid_snapshot(id, committed.map_or(0, |entry| entry.term)))
        })
    }

    fn check_timeout_now(&self) -> Verdict {
        let SentMessage { view, message, .. } = *self;
        if view.leader_record.term != message.term {
            return Ok(());
        }
        self.ensure(view.leader_record.caught_up.contains(message.to), &rules::TRANSFER, || {
            let acked = view.leader_record.acked.get(message.to);
            format!(
                "Peer {} is sent MsgTimeoutNow, but is not the transfer target or does not have the whole \
                 log: it has acknowledged index {acked}, and the target is {} (0: none)",
                message.to, view.now.transferee
            )
        })
    }

    fn check_vote_request(&self) -> Verdict {
        let SentMessage { view, message, .. } = *self;
        let record = view.term_record(message.term);
        let Some(last) = record.and_then(|record| record.last_id_at_campaign) else {
            return self.ensure(false, &rules::REQUEST_HONEST, || {
                format!("The sender is not a candidate in term {}", message.term)
            });
        };
        let names_last_entry = (message.index, message.log_term) == (last.index, last.term);
        self.ensure(names_last_entry, &rules::REQUEST_HONEST, || {
            format!(
                "The vote request names the wrong last entry: the log ended with {}@{} (index@term) when \
                 the sender campaigned",
                last.index, last.term
            )
        })
    }

    fn check_vote_response(&self) -> Verdict {
        let SentMessage { view, message, .. } = *self;
        if message.reject {
            return Ok(());
        }
        let vote = view.term_record(message.term).map_or(0, |record| record.vote);
        self.ensure(vote == message.to, &rules::ONE_VOTE, || {
            format!(
                "The message grants the vote of term {} to {}, but the peer voted for {vote}",
                message.term, message.to
            )
        })
    }

    fn check_append_response(&self) -> Verdict {
        let SentMessage { view, message, .. } = *self;
        if message.reject {
            return Ok(());
        }
        let proven_match =
            view.term_record(message.term).map_or(0, |record| record.proven_match_index).max(view.now.commit);
        self.ensure(message.index <= proven_match, &rules::ACK_PROVED, || {
            format!(
                "The sender acknowledges too much: its log (last index {}) is known to match the log of the \
                 leader of term {} only up to index {proven_match}",
                view.now.last.index, message.term
            )
        })
    }

    fn check_transfer_request(&self) -> Verdict {
        let SentMessage { view, message, .. } = *self;
        self.ensure(view.requested_transferees.contains(message.from), &rules::TRANSFER, || {
            format!(
                "The forwarded transfer request has the target {}, but the requested targets were {}",
                message.from, view.requested_transferees
            )
        })
    }
}
