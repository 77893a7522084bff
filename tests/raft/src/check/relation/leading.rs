//! Checks of a leader's duties: to track every member, to contact each regularly, and to commit what a
//! majority has stored.

use proto::eraftpb::MessageType;
use raft::{Index, Ready, Role, Status};

use super::super::rules;
use super::{Case, Judge, Verdict, describe_status};
use crate::check::peers::PEERS_MAX;
use crate::check::view::View;
use crate::core::{Core, Input};

/// Checks that a leader tracks exactly the group's members, when it is elected and when the membership
/// changes.
pub fn knows_members(judge: &Judge, case: &Case<'_>) -> Verdict {
    let (pre, post) = (case.pre, case.post);
    let elected = (pre.role, pre.term) != (post.role, post.term);
    if post.role != Role::Leader || !(elected || matches!(case.input, Input::ApplyConfChange(..))) {
        return Ok(());
    }
    let members = case.view.group.members();
    let mut others = (1..PEERS_MAX as u64).filter(|&peer| peer != case.id);
    let wrong = others.find(|&peer| case.core.progress(peer).is_some() != members.has(peer));
    judge.ensure(wrong.is_none(), &rules::MEMBERS_KNOWN, case.id, || {
        let peer = wrong.unwrap_or_default();
        let what = if members.has(peer) {
            "does not track the progress of"
        } else {
            "tracks the progress of the non-member"
        };
        case.tell(&format!("The leader of the members {members} {what} {peer}"))
    })
}

/// Checks that leader `id` contacts every member at least once per heartbeat interval. The checker counts the
/// ticks since each member was last contacted. Before the check, it resets that count for each member to
/// which `ready` sends an append, a heartbeat or a snapshot.
pub fn on_ready(judge: &Judge, view: &mut View, id: u64, ready: &Ready) -> Verdict {
    use MessageType::{MsgAppend, MsgHeartbeat, MsgSnapshot};
    for message in &ready.messages {
        if matches!(message.msg_type(), MsgAppend | MsgHeartbeat | MsgSnapshot) {
            view.lead.silent.clear(message.to);
        }
    }
    is_heard(judge, view, id)
}

/// Checks that a leader with no pending `Ready` has left no work undone. It must have committed every entry
/// of its term that it knows to be stored on a majority. It must also have contacted every member within the
/// last heartbeat interval.
pub fn at_rest(judge: &Judge, view: &View, id: u64, core: &Core, status: &Status) -> Verdict {
    if !view.leads() || view.handed.is_out {
        return Ok(());
    }
    is_heard(judge, view, id)?;
    if status.commit == status.last.index {
        return Ok(());
    }
    let held = |voter: u64| match voter == id {
        true => status.last.index,
        false => core.progress(voter).map_or(0, |progress| progress.matched),
    };
    let mut matched: Vec<Index> = view.group.voters.iter().map(held).collect();
    matched.sort_unstable_by(|a, b| b.cmp(a));
    let index = matched.get(matched.len() / 2).copied().unwrap_or(0);
    let waits = index > status.commit && core.log_term(index) == Some(status.term);
    judge.ensure(!waits, &rules::COMMITS, id, || {
        format!(
            "Peer {id} knows that a majority of the voters {} holds entry {index}, which is of its term, \
             but does not commit it: {}",
            view.group.voters,
            describe_status(status)
        )
    })
}

fn is_heard(judge: &Judge, view: &View, id: u64) -> Verdict {
    if !view.leads() {
        return Ok(());
    }
    let most = u64::from(judge.heartbeat_ticks);
    let mut members = view.group.members().without(id).iter();
    let forgotten = members.find(|&member| view.lead.silent.get(member) > most);
    judge.ensure(forgotten.is_none(), &rules::MEMBERS_HEAR, id, || {
        let member = forgotten.unwrap_or_default();
        format!(
            "The leader {id} has sent member {member} neither heartbeat nor append for {} ticks; heartbeat_ticks is {most}",
            view.lead.silent.get(member)
        )
    })
}
