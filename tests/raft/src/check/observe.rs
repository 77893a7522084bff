//! Updates the checker's record of each peer. This module checks no rules.

use proto::eraftpb::{EntryType, Message, MessageType};
use raft::{Config, Index, LogId, NONE, Ready, Role, Status, Term};

use super::ghost::GroupHistory;
use super::peers::{Group, PeerSet};
use super::view::{CLEAN, LeaderRecord, PeerView, ReadyRecord, ShadowLog};
use crate::core::{Core, Input};
use crate::disk::{Image, chain, mix, snapshot_digest, snapshot_id};

/// How one call to a Raft peer changed its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The log did not change.
    None,
    /// The call into the peer that is being checked appended or replaced log entries, starting at this index.
    From(Index),
    /// A snapshot at this position replaced the log, or the entries up to it.
    Restored(LogId),
}

/// Initializes `view`, the checker's record of a peer, when that peer is about to start from `disk`.
pub fn init_view(view: &mut PeerView, history: &mut GroupHistory, id: u64, disk: &Image, config: &Config) {
    let durable = std::mem::take(&mut view.durable);
    *view = PeerView { durable, ..PeerView::default() };
    let base_chain = if disk.base.index == 0 {
        0
    } else {
        let base_digest = (disk.applied == disk.base).then_some(disk.digest);
        history.prefix_digest(disk.base.index, disk.base.term).or(base_digest).unwrap_or_default()
    };
    view.log = ShadowLog::new(disk.base, base_chain);
    let mut digest = base_chain;
    for entry in &disk.entries {
        digest = chain(digest, entry);
        view.log.push(entry.term);
        view.log.set_prefix_digest(entry.index, digest);
        history.record_prefix_digest(entry.index, entry.term, digest);
        if entry.entry_type() == EntryType::EntryConfChange {
            view.conf_changes.push(entry.index);
        }
    }
    view.group = Group::from_conf_state(&disk.conf_state);
    view.ready_record = ReadyRecord {
        hard_state: disk.hard_state,
        unstable_from: (CLEAN, CLEAN),
        committed: config.applied.max(disk.base.index),
        is_first_ready: true,
        ..ReadyRecord::default()
    };
    view.now = Status { id, ..Status::default() };
}

/// Records the votes and acknowledgements that a peer receives, so that later checks can tell whether it had
/// a majority when it became leader or committed an entry.
pub fn record_responses(view: &mut PeerView, history: &GroupHistory, input: Input<'_>) {
    let now = &view.now;
    if !matches!(input, Input::Ready | Input::Advance | Input::AdvanceApply(_)) {
        let record = &mut view.ready_record;
        record.vote_and_heartbeat_hashes.clear();
        let is_persisted = !record.is_outstanding && record.unstable_from.1 == CLEAN;
        view.leader_record.has_just_ticked = matches!(input, Input::Tick) && is_persisted;
        if let Input::Step(message) = input
            && message.term >= now.term
        {
            record.owes_vote_response |= message.msg_type() == MessageType::MsgRequestVote;
            record.owes_append_response |= message.msg_type() == MessageType::MsgAppend;
        }
    }
    match input {
        Input::Tick if now.role == Role::Leader => {
            view.timers.since_transfer_start += 1;
            view.leader_record.ticks_since_sent.increment_all();
        }
        Input::Tick => {
            view.timers.since_required_reset = view.timers.since_required_reset.saturating_add(1);
            view.timers.since_allowed_reset = view.timers.since_allowed_reset.saturating_add(1);
        }
        Input::Step(message) if message.term == now.term => {
            let granted = message.msg_type() == MessageType::MsgRequestVoteResponse && !message.reject;
            if granted && now.role == Role::Candidate {
                view.votes_granted = view.votes_granted.with(message.from);
            }
            if now.role == Role::Leader {
                let acked = message.msg_type() == MessageType::MsgAppendResponse && !message.reject;
                // A commit index also proves a match, because committed entries are in every later leader's
                // log.
                let index = if acked { message.index.max(message.commit) } else { message.commit };
                view.leader_record.acked.raise_to(message.from, index);
            }
        }
        Input::TransferLeader(target) => view.requested_transferees = view.requested_transferees.with(target),
        Input::ReadIndex(context) => view.reads.push((context.to_vec(), history.commit())),
        _ => {}
    }
    if let Input::Step(message) = input
        && message.msg_type() == MessageType::MsgTransferLeader
    {
        view.requested_transferees = view.requested_transferees.with(message.from);
    }
}

/// Returns how a call changed the peer's log, by comparing the log with the checker's copy from before the
/// call.
pub fn log_change(view: &PeerView, input: Input<'_>, post: &Status, core: &Core) -> Change {
    let last = view.log.last_id();
    if let Input::Step(message) = input {
        if let Some(snapshot) = &message.snapshot {
            let id = snapshot_id(snapshot);
            // Only committed entries are compacted, so nothing else moves the start of the log this far.
            let starts_after = id.index > view.now.commit && post.first_index == id.index + 1;
            if starts_after || (post.last == id && last != id) {
                return Change::Restored(id);
            }
        }
        if message.msg_type() == MessageType::MsgAppend && message.term >= view.now.term {
            let end = message.index + message.entries.len() as u64;
            // Compacted entries cannot be queried and cannot change.
            let start = message.index.max(view.log.base_index() + 1).max(post.first_index);
            let differs = |&index: &Index| view.log.term(index) != core.log_term(index);
            if let Some(from) = (start..=end.min(last.index).min(post.last.index)).find(differs) {
                return Change::From(from);
            }
        }
    }
    if post.last == last {
        return Change::None;
    }
    let mut from = last.index.min(post.last.index) + 1;
    while from > view.log.base_index() + 1 && view.log.term(from - 1) != core.log_term(from - 1) {
        from -= 1;
    }
    Change::From(from)
}

/// Updates the list of group members in `view`, the checker's record of a peer, after the peer has handled
/// `input`. `change` is the effect of that input on the peer's log. The list is read from the peer's Raft
/// implementation, `core`, but only if the peer applied a membership change or installed a snapshot.
pub fn update_membership(view: &mut PeerView, input: Input<'_>, change: &Change, core: &Core) {
    if matches!(input, Input::ApplyConfChange(..)) || matches!(change, Change::Restored(_)) {
        view.group = Group::from_conf_state(&core.conf_state());
    }
}

/// Updates `view`, the checker's record of a peer, with the effects of a call that passed the checks.
pub fn update_view(
    view: &mut PeerView,
    input: Input<'_>,
    pre: &Status,
    post: &Status,
    change: Change,
    proven_match: Option<Index>,
    core: &Core,
) {
    if (pre.term, pre.role) != (post.term, post.role) {
        observe_role_change(view, pre, post);
    }
    if pre.vote != post.vote || pre.term != post.term {
        view.term_record_mut(post.term).vote = post.vote;
    }
    if let Some(index) = proven_match {
        let term_record = view.term_record_mut(post.term);
        term_record.proven_match_index = term_record.proven_match_index.max(index);
    }
    if let Change::Restored(id) = change {
        let Input::Step(Message { snapshot: Some(snapshot), .. }) = input else {
            unreachable!("only snapshots restore")
        };
        view.log = ShadowLog::new(id, snapshot_digest(snapshot).unwrap_or_default());
        view.ready_record.snapshot = Some(id);
        view.ready_record.committed = id.index;
        view.ready_record.unstable_from = (CLEAN, CLEAN);
        view.conf_changes.retain(|index| (id.index + 1..=post.last.index).contains(index));
        // The snapshot replaces the log on disk, so the entries that the peer keeps must be written again.
        for index in id.index + 1..=post.last.index {
            view.log.push(core.log_term(index).unwrap_or_default());
            view.mark_dirty(index, index);
        }
    }
    if let Change::From(from) = change {
        let lowest = match input {
            Input::Step(message) if message.msg_type() == MessageType::MsgAppend => message.index + 1,
            _ => from,
        };
        if post.last.index >= from {
            view.mark_dirty(lowest.max(view.log.base_index() + 1), from);
        } else if view.ready_record.unstable_from.1 > post.last.index {
            // The log was truncated without new entries, so none are pending.
            view.ready_record.unstable_from = (CLEAN, CLEAN);
        }
        view.log.truncate(from);
        view.conf_changes.retain(|&index| index < from);
        for index in from..=post.last.index {
            view.log.push(core.log_term(index).unwrap_or_default());
        }
    }
    let compacted = core.storage().view().base.index;
    if matches!(input, Input::Tick) && post.role == Role::Leader && compacted > 0 {
        // A snapshot may take the place of a member's heartbeats, and takes time to generate and to arrive.
        for member in view.group.members().iter() {
            if core.progress(member).is_some_and(|progress| progress.matched < compacted) {
                view.leader_record.ticks_since_sent.clear(member);
            }
        }
    }
    if let Input::ApplyConfChange(_, change) = input {
        view.leader_record.ticks_since_sent.clear(change.node_id);
    }
    // A transfer may end, or even begin and end, in the call that sends `MsgTimeoutNow`.
    let target = requested_transferee(input, pre.term).filter(|_| post.transferee == NONE);
    for target in [pre.transferee, post.transferee].into_iter().chain(target) {
        if pre.role == Role::Leader && view.is_caught_up(target, post) {
            view.leader_record.caught_up = view.leader_record.caught_up.with(target);
        }
    }
    if pre.transferee != post.transferee {
        view.timers.since_transfer_start = 0;
    }
    if post.commit > pre.commit {
        view.commit_voters = if post.role == Role::Leader { view.group.voters } else { PeerSet::default() };
    }
    if matches!(input, Input::Advance) {
        view.advance(post.last.index);
    }
    view.now = *post;
}

fn observe_role_change(view: &mut PeerView, pre: &Status, post: &Status) {
    if pre.term != post.term {
        view.votes_granted = PeerSet::default();
    }
    if post.role == Role::Leader {
        view.leader_record = LeaderRecord { term: post.term, ..LeaderRecord::default() };
    }
    let campaigned = matches!(post.role, Role::Candidate | Role::Leader);
    let last = pre.last;
    let term_record = view.term_record_mut(post.term);
    if campaigned && term_record.last_id_at_campaign.is_none() {
        term_record.last_id_at_campaign = Some(last);
    }
}

/// Records the messages that a peer has returned in `ready`, including its acknowledgements of appends. They
/// are stored in `view`, the checker's record of the peer, for later checks. Call this only after the checker
/// has found `ready` to be valid.
pub fn record_sent_messages(view: &mut PeerView, ready: &Ready) {
    view.ready_record.acks.clear();
    view.ready_record.vote_and_heartbeat_hashes.clear();
    for message in &ready.messages {
        let kind = message.msg_type();
        view.ready_record.owes_vote_response &= kind != MessageType::MsgRequestVoteResponse;
        view.ready_record.owes_append_response &= kind != MessageType::MsgAppendResponse;
        if kind == MessageType::MsgAppendResponse && !message.reject {
            let term = view.log.term(message.index).unwrap_or_default();
            view.ready_record.acks.push((message.term, message.index, term));
        }
        if is_vote_or_heartbeat(kind) {
            view.ready_record.vote_and_heartbeat_hashes.push(hash_message_header(message));
        }
    }
    view.ready_record.is_first_ready = false;
}

/// Returns whether `kind` is a vote, pre-vote or heartbeat message, or a response to one. The checker looks
/// for duplicates of these: if two consecutive `Ready`s contain the same one, and the peer got no tick or
/// other input in between, the peer has a bug.
pub fn is_vote_or_heartbeat(kind: MessageType) -> bool {
    use MessageType::*;
    matches!(
        kind,
        MsgRequestVote
            | MsgRequestVoteResponse
            | MsgHeartbeat
            | MsgHeartbeatResponse
            | MsgRequestPreVote
            | MsgRequestPreVoteResponse
    )
}

/// Returns a hash of a message's type, receiver, terms, indexes and `reject` flag. Log entries are not
/// hashed. The checker compares these hashes to detect the same message in two `Ready`s.
pub fn hash_message_header(message: &Message) -> u64 {
    let Message { msg_type, to, term, index, log_term, commit, .. } = *message;
    let parts: [Term; 6] = [msg_type as u64, to, term, index, log_term, commit];
    parts.iter().fold(u64::from(message.reject), |digest, &part| mix(digest ^ part))
}

/// Returns the requested transfer target, if `input` is a transfer request to a peer in `term`.
pub fn requested_transferee(input: Input<'_>, term: Term) -> Option<u64> {
    match input {
        Input::TransferLeader(target) => Some(target),
        Input::Step(message) if message.msg_type() == MessageType::MsgTransferLeader => {
            (message.term == term).then_some(message.from)
        }
        _ => None,
    }
}
