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
        let mut says = SentMessage { settings, view, id, message };
        says.check_well_formed()?;
        match message.msg_type() {
            MessageType::MsgAppend => {
                says.check_sender_is_leader()?;
                says.check_append(history)?;
            }
            MessageType::MsgHeartbeat => {
                says.check_sender_is_leader()?;
                says.check_heartbeat()?;
            }
            MessageType::MsgSnapshot => {
                says.check_sender_is_leader()?;
                says.check_snapshot(history)?;
            }
            MessageType::MsgTimeoutNow => {
                says.check_sender_is_leader()?;
                says.check_timeout_now()?;
            }
            MessageType::MsgRequestVote => {
                says.check_vote_request()?;
                if !view.group.voters.contains(id) {
                    record_advisory(findings, &rules::VOTERS_CAMPAIGN, id, || {
                        says.describe_failure("A peer that is not a voter campaigned")
                    });
                }
            }
            MessageType::MsgRequestVoteResponse => says.check_vote_response()?,
            MessageType::MsgAppendResponse => says.check_append_response()?,
            MessageType::MsgTransferLeader => says.check_transfer_request()?,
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
    fn ensure(&self, holds: bool, rule: &'static Rule, seen: impl FnOnce() -> String) -> Verdict {
        self.settings.ensure(holds, rule, self.id, || self.describe_failure(&seen()))
    }

    fn describe_failure(&self, what: &str) -> String {
        let SentMessage { view, message, .. } = self;
        format!("{what}. Message: {}. Sender: {}", describe_message(message), describe_status(&view.now))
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
        let passed_on = matches!(kind, MsgTransferLeader | MsgReadIndex);
        let addressed = message.to != 0 && message.to != id && (message.from == id || passed_on);
        self.ensure(addressed, &rules::MESSAGE_FORM, || {
            format!("A message of peer {id} must have `from` = {id}, and another peer's id in `to`")
        })?;
        // Pre-vote requests and grants carry the next term, and a forwarded message may carry no term.
        let other_term = passed_on || matches!(kind, MsgRequestPreVote | MsgRequestPreVoteResponse);
        let was_in =
            message.term != 0 && (self.has_current_term() || view.term_record(message.term).is_some());
        self.ensure(other_term || was_in, &rules::MESSAGE_FORM, || {
            format!(
                "The message has term {}, but the sender has not been in that term since it started",
                message.term
            )
        })?;
        let repeated = is_vote_or_heartbeat(kind)
            && view.ready_record.vote_and_heartbeat_hashes.contains(&hash_message_header(message));
        self.ensure(!repeated, &rules::READY, || {
            "The previous Ready already contained this message, and the peer has had no input since"
                .to_owned()
        })
    }

    fn check_sender_is_leader(&self) -> Verdict {
        let Message { term, .. } = *self.message;
        let leads = self.view.leader_record.term == term && term != 0;
        // A peer may have led several terms since the last `Ready`, so consult its per-term history.
        let led = || {
            self.view.term_record(term).is_some_and(|note| note.last_id_at_campaign.is_some())
                && self.view.now.term > term
        };
        self.ensure(leads || led(), &rules::LEADER_ONLY, || format!("The sender does not lead term {term}"))
    }

    fn check_append(&self, history: &mut GroupHistory) -> Verdict {
        let SentMessage { view, message, .. } = *self;
        let rule = &rules::APPEND_HONEST;
        let own = message.commit <= view.now.commit;
        self.ensure(own, rule, || "The message's commit index is beyond the sender's own".to_owned())?;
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
            let known = view.log.term(prev.index);
            let below = prev.index < view.log.base_index();
            self.ensure(below || known == Some(prev.term), rule, || match known {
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
            let known = history.record_prefix_digest(entry.index, entry.term, digest);
            self.ensure(known, rule, || {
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
        let own = message.commit <= view.now.commit;
        self.ensure(own, &rules::APPEND_HONEST, || {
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
        let sound = committed.is_none_or(|entry| {
            entry.term == id.term && snapshot_digest(snapshot) == Some(entry.prefix_digest)
        });
        self.ensure((1..=view.now.commit).contains(&id.index), &rules::SNAPSHOT_SOUND, || {
            format!("The snapshot's index {} is not between 1 and the sender's commit index", id.index)
        })?;
        self.ensure(sound, &rules::SNAPSHOT_SOUND, || {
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
        let note = view.term_record(message.term);
        let Some(last) = note.and_then(|note| note.last_id_at_campaign) else {
            return self.ensure(false, &rules::REQUEST_HONEST, || {
                format!("The sender is not a candidate in term {}", message.term)
            });
        };
        let honest = (message.index, message.log_term) == (last.index, last.term);
        self.ensure(honest, &rules::REQUEST_HONEST, || {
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
        let vote = view.term_record(message.term).map_or(0, |note| note.vote);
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
        let proved =
            view.term_record(message.term).map_or(0, |note| note.proven_match_index).max(view.now.commit);
        self.ensure(message.index <= proved, &rules::ACK_PROVED, || {
            format!(
                "The sender acknowledges too much: its log (last index {}) is known to match the log of the \
                 leader of term {} only up to index {proved}",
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
