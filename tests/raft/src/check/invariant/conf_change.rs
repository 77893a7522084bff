//! R23: at most one membership change is pending, and each has exactly its stated effect (thesis §4.1).

use proto::eraftpb::EntryType;
use raft::Ready;

use super::super::rules::ONE_CONF_CHANGE;
use super::{PeerView, RuleSettings, Verdict};

/// Checks that leader `id` appends a membership change only after it has applied all earlier ones. Entries of
/// earlier terms in `ready` are skipped, because other leaders appended them.
pub fn check_one_pending_conf_change(
    settings: &RuleSettings,
    view: &PeerView,
    id: u64,
    ready: &Ready,
) -> Verdict {
    if view.conf_changes.len() < 2 || !view.is_leader() {
        return Ok(());
    }
    for entry in &ready.entries {
        let is_current_term_change =
            entry.entry_type() == EntryType::EntryConfChange && entry.term == view.now.term;
        if !is_current_term_change || entry.data.is_empty() {
            continue;
        }
        let is_earlier_pending = |&&index: &&u64| view.now.applied < index && index < entry.index;
        let pending = view.conf_changes.iter().find(is_earlier_pending);
        settings.ensure(pending.is_none(), &ONE_CONF_CHANGE, id, || {
            format!(
                "Peer {id} appends a membership change at index {}, but the change at index {} is not \
                 applied yet (the applied index is {})",
                entry.index,
                pending.copied().unwrap_or_default(),
                view.now.applied
            )
        })?;
    }
    Ok(())
}
