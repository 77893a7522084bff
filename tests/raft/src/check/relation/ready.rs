//! Checks that a peer's `Ready`s return each entry and snapshot once, in order and without gaps, and
//! every state change.

use proto::eraftpb::{EntryType, HardState};
use raft::{LogId, NONE, Ready, Role, SoftState, Status};

use super::super::{Violation, record_advisory, rules};
use super::{RuleSettings, Verdict};
use crate::check::ghost::GroupHistory;
use crate::check::view::{CLEAN, PeerView};
use crate::disk::{chain, snapshot_digest, snapshot_id};

/// The role and leader that the application assumes for a peer until a `Ready` reports them: a follower
/// without a leader.
const INITIAL_SOFT_STATE: SoftState = SoftState { leader_id: NONE, role: Role::Follower };

fn hard_state(status: &Status) -> HardState {
    HardState { term: status.term, vote: status.vote, commit: status.commit }
}

fn soft_state(status: &Status) -> SoftState {
    SoftState { leader_id: status.leader_id, role: status.role }
}

fn ensure(settings: &RuleSettings, condition: bool, id: u64, describe: impl FnOnce() -> String) -> Verdict {
    settings.ensure(condition, &rules::READY, id, || format!("Peer {id}: {}", describe()))
}

/// Checks that no work is pending when `has_ready()` returns false.
pub fn check_no_pending_work(settings: &RuleSettings, view: &PeerView, id: u64, status: &Status) -> Verdict {
    let reported = &view.ready_record;
    if reported.is_outstanding {
        return Ok(());
    }
    let describe_missing = |reason: &str| format!("the caller is given no work, although {reason}");
    let hard = hard_state(status);
    let vote_changed = (hard.term, hard.vote) != (reported.hard_state.term, reported.hard_state.vote);
    let changed = vote_changed || (hard.commit != reported.hard_state.commit && !reported.is_first_ready);
    ensure(settings, !changed, id, || {
        describe_missing(&format!(
            "the hard state (term, vote and commit index) changed from {:?} to {hard:?}",
            reported.hard_state
        ))
    })?;
    let soft = soft_state(status);
    let last_soft_state = reported.soft_state.unwrap_or(INITIAL_SOFT_STATE);
    ensure(settings, soft == last_soft_state, id, || {
        describe_missing(&format!(
            "the soft state (leader and role) changed from {last_soft_state:?} to {soft:?}"
        ))
    })?;
    ensure(settings, reported.snapshot.is_none(), id, || {
        describe_missing("a snapshot waits to be installed")
    })?;
    ensure(settings, reported.unstable_from.1 == CLEAN, id, || {
        describe_missing(&format!(
            "the entries from index {} on have not been returned for persisting",
            reported.unstable_from.1
        ))
    })?;
    // A core may hold back committed entries until the earlier ones are applied.
    let pending = status.commit > reported.committed && status.applied == reported.committed;
    ensure(settings, !pending, id, || {
        describe_missing(&format!(
            "entries up to index {} are committed, but were returned for applying only up to {}",
            status.commit, reported.committed
        ))
    })
}

/// Checks that a `Ready` of peer `id` reports the soft state and hard state when they have changed, sets
/// `must_sync` if an fsync is needed, and has something new. It may repeat an unchanged state. A needless
/// `must_sync` is only added to `findings`, as advice.
pub fn check_soft_and_hard_state(
    settings: &RuleSettings,
    view: &mut PeerView,
    id: u64,
    ready: &Ready,
    findings: &mut Vec<Violation>,
) -> Verdict {
    let reported = &mut view.ready_record;
    ensure(settings, !reported.is_outstanding, id, || {
        "two Readys are outstanding at once (a bug in the test harness)".to_owned()
    })?;
    let (hard, soft) = (hard_state(&view.now), soft_state(&view.now));
    let before = reported.hard_state;
    let vote_changed = (hard.term, hard.vote) != (before.term, before.vote);
    let changed = hard != before;
    // At the start, the commit index may be that of the snapshot rather than the one on disk.
    let is_reported = match ready.hard_state {
        Some(in_ready) => in_ready == hard,
        None => !changed || (reported.is_first_ready && !vote_changed),
    };
    ensure(settings, is_reported, id, || {
        format!(
            "The Ready's hard_state is {:?}, but should be {:?}: the last reported one was {before:?}",
            ready.hard_state,
            changed.then_some(hard)
        )
    })?;
    reported.hard_state = hard;
    let last_soft_state = reported.soft_state.unwrap_or(INITIAL_SOFT_STATE);
    let is_reported = match ready.soft_state {
        Some(in_ready) => in_ready == soft,
        None => soft == last_soft_state,
    };
    ensure(settings, is_reported, id, || {
        format!(
            "The Ready's soft_state is {:?}, but should be {:?}: the last reported one was \
             {last_soft_state:?}",
            ready.soft_state,
            (soft != last_soft_state).then_some(soft)
        )
    })?;
    reported.soft_state = Some(soft);
    let needs_sync = vote_changed || !ready.entries.is_empty() || ready.snapshot.is_some();
    settings.ensure(ready.must_sync || !needs_sync, &rules::MUST_SYNC, id, || {
        format!(
            "Peer {id}: must_sync is false, although the Ready needs an fsync (term or vote changed: \
             {vote_changed}; {} entries; a snapshot: {})",
            ready.entries.len(),
            ready.snapshot.is_some()
        )
    })?;
    if ready.must_sync && !needs_sync {
        record_advisory(findings, &rules::SYNC_NEEDED, id, || {
            format!("Peer {id} sets must_sync, although at most the commit index has changed")
        });
    }
    let reports_start = reported.is_first_ready && (ready.hard_state.is_some() || ready.soft_state.is_some());
    let idle = !changed && soft == last_soft_state && !reports_start && ready.snapshot.is_none();
    let idle = idle && ready.entries.is_empty() && ready.messages.is_empty();
    let idle = idle && ready.committed_entries.is_empty() && ready.read_states.is_empty();
    ensure(settings, !idle, id, || {
        "the caller is told that there is work but is given none, so it would loop forever".to_owned()
    })
}

/// Checks that a `Ready` of peer `id` contains the snapshot that the peer has accepted, or none if no
/// snapshot is pending.
pub fn check_snapshot(settings: &RuleSettings, view: &mut PeerView, id: u64, ready: &Ready) -> Verdict {
    let expected = view.ready_record.snapshot.take();
    let ready_snapshot_id = ready.snapshot.as_ref().map(snapshot_id);
    ensure(settings, ready_snapshot_id == expected, id, || match (ready_snapshot_id, expected) {
        (None, Some(snapshot_at)) => {
            format!(
                "the snapshot at {}@{} (index@term) was accepted, but is not in the Ready",
                snapshot_at.index, snapshot_at.term
            )
        }
        (Some(snapshot_at), None) => {
            format!(
                "the Ready has a snapshot at {}@{} (index@term), although none is pending",
                snapshot_at.index, snapshot_at.term
            )
        }
        _ => format!("the Ready has the snapshot {ready_snapshot_id:?}, but {expected:?} was accepted"),
    })?;
    let chain = view.log.prefix_digest(view.log.base_index());
    let digest_matches = ready.snapshot.as_ref().is_none_or(|snapshot| snapshot_digest(snapshot) == chain);
    settings.ensure(digest_matches, &rules::SNAPSHOT_SOUND, id, || {
        format!("Peer {id}: the snapshot's data is not what was received")
    })
}

/// Checks `ready.entries`, the entries that peer `id` asks the application to persist. They must be the
/// entries that were added to its log since its previous `Ready`, without gaps or needless repeats. They must
/// also satisfy the Log Matching property.
///
/// `view` is the checker's record of this peer, and `history` is its history of the whole group.
pub fn check_entries(
    settings: &RuleSettings,
    view: &mut PeerView,
    history: &mut GroupHistory,
    id: u64,
    ready: &Ready,
) -> Verdict {
    let (lowest, highest) = view.ready_record.unstable_from;
    let Some(first) = ready.entries.first() else {
        ensure(settings, highest == CLEAN, id, || {
            format!("entries from index {highest} on are new, but are not returned for persisting")
        })?;
        view.ready_record.outstanding_entries = None;
        view.ready_record.is_outstanding = true;
        return Ok(());
    };
    ensure(settings, first.index >= lowest, id, || {
        format!(
            "entry {} is returned for persisting again, although it has not changed; the new entries are: {}",
            first.index,
            describe_new_entries(highest)
        )
    })?;
    ensure(settings, first.index <= highest, id, || {
        format!(
            "the entries to persist start at {}, but the new entries start at {highest}, so some are missing",
            first.index
        )
    })?;
    let mut index = first.index;
    let mut digest = view.log.prefix_digest(index - 1);
    for entry in &ready.entries {
        let term = view.log.term(entry.index);
        ensure(settings, entry.index == index && term == Some(entry.term), id, || {
            format!(
                "entry {}@{} (index@term) is returned for persisting, but the next one has index {index} \
                 and term {term:?}",
                entry.index, entry.term
            )
        })?;
        if let Some(before) = digest {
            let after = chain(before, entry);
            view.log.set_prefix_digest(index, after);
            let recorded_digest = history.record_prefix_digest(index, entry.term, after);
            settings.ensure(recorded_digest, &rules::LOG_MATCHING, id, || {
                format!(
                    "Peer {id} has an entry at index {index} of term {}, but its log up to there differs \
                     from another log with the same index and term",
                    entry.term
                )
            })?;
            digest = Some(after);
        }
        if entry.entry_type() == EntryType::EntryConfChange && !view.conf_changes.contains(&index) {
            view.conf_changes.push(index);
        }
        index += 1;
    }
    view.ready_record.unstable_from =
        if index > view.now.last.index { (CLEAN, CLEAN) } else { (index, index) };
    view.set_outstanding_ready(ready);
    Ok(())
}

fn describe_new_entries(from: u64) -> String {
    if from == CLEAN { "none".to_owned() } else { format!("those from {from} on") }
}

/// Checks that the committed entries in a `Ready` of peer `id` continue where the previous ones ended, match
/// its log, and do not go past its commit index.
pub fn check_committed_entries(
    settings: &RuleSettings,
    view: &mut PeerView,
    id: u64,
    ready: &Ready,
) -> Verdict {
    for entry in &ready.committed_entries {
        let next = view.ready_record.committed + 1;
        ensure(settings, entry.index == next, id, || {
            format!(
                "the committed entry {} is returned for applying, but the next one is {next}: an entry \
                 would be applied twice, or never",
                entry.index
            )
        })?;
        settings.ensure(next <= view.now.commit, &rules::STATE_MACHINE_SAFETY, id, || {
            format!(
                "Peer {id} returns entry {next} as committed, but its commit index is {}",
                view.now.commit
            )
        })?;
        let at = LogId { term: entry.term, index: entry.index };
        let before = view.log.prefix_digest(next - 1).or_else(|| view.log.prefix_digest(next).map(|_| 0));
        let digest_matches = match (before, view.log.prefix_digest(next)) {
            (Some(before), Some(after)) if next > view.log.base_index() => chain(before, entry) == after,
            _ => view.log.term(next).is_none_or(|term| term == at.term),
        };
        ensure(settings, digest_matches, id, || {
            let difference = match view.log.term(next) {
                Some(term) if term != at.term => format!("which has term {term}"),
                _ => "which has other data".to_owned(),
            };
            format!(
                "the committed entry {}@{} (index@term) that is returned is not the one in the log, {difference}",
                at.index, at.term
            )
        })?;
        view.ready_record.committed = next;
    }
    Ok(())
}
