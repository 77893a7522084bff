//! Checks that a leader contacts each member regularly.

use proto::eraftpb::MessageType;
use raft::Ready;

use super::super::rules;
use super::{RuleSettings, Verdict};
use crate::check::view::PeerView;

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

/// Checks that a leader with no pending `Ready` has contacted every member within the last heartbeat interval.
pub fn check_idle_leader(settings: &RuleSettings, view: &PeerView, id: u64) -> Verdict {
    if view.ready_record.is_outstanding { Ok(()) } else { check_contacts_members(settings, view, id) }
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
