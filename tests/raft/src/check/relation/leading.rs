//! Checks of a leader's duties: to track every member, to contact each regularly, and to commit what a
//! majority has stored.

use proto::eraftpb::MessageType;
use raft::{Index, Ready, Role, Status};

use super::super::rules;
use super::{RuleSettings, Transition, Verdict, describe_status};
use crate::check::view::PeerView;
use crate::core::{Core, Input};

/// Checks that a leader tracks all members of its group, when it is elected and when the membership
/// changes.
pub fn check_tracks_members(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let (pre, post) = (case.pre, case.post);
    let elected = (pre.role, pre.term) != (post.role, post.term);
    if post.role != Role::Leader || !(elected || matches!(case.input, Input::ApplyConfChange(..))) {
        return Ok(());
    }
    let members = case.view.group.members();
    let untracked = members.without(case.id).iter().find(|&peer| case.core.progress(peer).is_none());
    settings.ensure(untracked.is_none(), &rules::MEMBERS_KNOWN, case.id, || {
        let peer = untracked.unwrap_or_default();
        case.describe_failure(&format!(
            "The leader of the members {members} does not track the progress of {peer}"
        ))
    })
}

/// Checks that leader `id` contacts every member at least once per heartbeat interval. The checker counts the
/// ticks since each member was last contacted. Before the check, it resets that count for each member to
/// which `ready` sends an append, a heartbeat or a snapshot.
pub fn check_heartbeat_interval(
    settings: &RuleSettings,
    view: &mut PeerView,
    id: u64,
    ready: &Ready,
) -> Verdict {
    use MessageType::{MsgAppend, MsgHeartbeat, MsgSnapshot};
    for message in &ready.messages {
        if matches!(message.msg_type(), MsgAppend | MsgHeartbeat | MsgSnapshot) {
            view.leader_record.ticks_since_sent.clear(message.to);
        }
    }
    check_contacts_members(settings, view, id)
}

/// Checks that a leader with no pending `Ready` has left no work undone. It must have contacted every
/// member within the last heartbeat interval. After a tick, it must also have committed every entry of its
/// term that it knows to be stored on a majority.
pub fn check_idle_leader(
    settings: &RuleSettings,
    view: &PeerView,
    id: u64,
    core: &Core,
    status: &Status,
) -> Verdict {
    if !view.is_leader() || view.ready_record.is_outstanding {
        return Ok(());
    }
    check_contacts_members(settings, view, id)?;
    if status.commit == status.last.index || !view.leader_record.has_just_ticked {
        return Ok(());
    }
    let match_index = |voter: u64| match voter == id {
        true => status.last.index,
        false => core.progress(voter).map_or(0, |progress| progress.matched),
    };
    let mut matched: Vec<Index> = view.group.voters.iter().map(match_index).collect();
    matched.sort_unstable_by(|a, b| b.cmp(a));
    let index = matched.get(matched.len() / 2).copied().unwrap_or(0);
    let is_committable = index > status.commit && core.log_term(index) == Some(status.term);
    settings.ensure(!is_committable, &rules::COMMITS, id, || {
        format!(
            "Peer {id} knows that a majority of the voters {} holds entry {index}, which is of its term, \
             but has not committed it at its next tick: {}",
            view.group.voters,
            describe_status(status)
        )
    })
}

fn check_contacts_members(settings: &RuleSettings, view: &PeerView, id: u64) -> Verdict {
    if !view.is_leader() {
        return Ok(());
    }
    let ticks_max = u64::from(settings.heartbeat_ticks);
    let mut members = view.group.members().without(id).iter();
    let uncontacted = members.find(|&member| view.leader_record.ticks_since_sent.get(member) > ticks_max);
    settings.ensure(uncontacted.is_none(), &rules::MEMBERS_HEAR, id, || {
        let member = uncontacted.unwrap_or_default();
        format!(
            "The leader {id} has sent member {member} neither heartbeat nor append for {} ticks; \
             heartbeat_ticks is {ticks_max}",
            view.leader_record.ticks_since_sent.get(member)
        )
    })
}
