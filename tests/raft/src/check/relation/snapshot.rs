//! Checks of when a snapshot may replace the log.

use proto::eraftpb::MessageType;

use super::super::rules;
use super::{RuleSettings, Transition, Verdict};
use crate::check::describe::describe_invalid_snapshot;
use crate::check::observe::Change;
use crate::check::peers::Group;
use crate::disk::snapshot_digest;

/// Checks a call in which the peer installed a snapshot.
pub fn check_snapshot_install(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let Change::Restored(id) = case.log_change else { return Ok(()) };
    let describe = |problem: &str| {
        case.describe_failure(&format!("The snapshot at {}@{} (index@term) {problem}", id.index, id.term))
    };
    let ensure = |condition: bool, problem: &str| {
        settings.ensure(condition, &rules::SNAPSHOT_SOUND, case.id, || describe(problem))
    };
    ensure(
        case.current_term_message(MessageType::MsgSnapshot).is_some(),
        "came with an older term, but was accepted",
    )?;
    ensure(!case.acted_as_leader(), "was accepted by the leader itself")?;
    ensure(id.index > case.pre.commit, "is not ahead of the commit index, but replaced the log")?;
    if case.view.log.term(id.index) == Some(id.term) {
        ensure(
            case.post.last == case.view.log.last_id(),
            "covers only a prefix of the log, but the entries after it, which may be acknowledged, were \
             discarded",
        )?;
    } else {
        ensure(case.post.last == id, "does not match the log, but the log has entries after it")?;
    }
    ensure(case.post.commit >= id.index, "was accepted, but the commit index stayed below its index")?;
    let Some(snapshot) = case.message().and_then(|message| message.snapshot.as_ref()) else { return Ok(()) };
    let conf_state = snapshot.metadata.as_ref().and_then(|meta| meta.conf_state.clone()).unwrap_or_default();
    let (current_members, members) = (case.view.group, Group::from_conf_state(&conf_state));
    settings.ensure(current_members == members, &rules::SNAPSHOT_SOUND, case.id, || {
        describe(&format!(
            "has the voters {} and the learners {}. It was accepted, but the peer has {} and {}",
            members.voters, members.learners, current_members.voters, current_members.learners
        ))
    })?;
    let committed = case.history.committed_entry(id.index);
    let matches_committed = committed
        .is_none_or(|entry| entry.term == id.term && snapshot_digest(snapshot) == Some(entry.prefix_digest));
    settings.ensure(matches_committed, &rules::SNAPSHOT_SOUND, case.id, || {
        describe(&describe_invalid_snapshot(id, committed.map_or(0, |entry| entry.term)))
    })
}
