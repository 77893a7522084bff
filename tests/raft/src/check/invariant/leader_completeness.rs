//! R4, Leader Completeness: a new leader holds all that was committed in earlier terms (paper §5.4).
//!
//! A leader of an *old* term may well lack what a later term has committed: it just has not heard of it yet.

use super::super::rules::LEADER_COMPLETENESS;
use super::{GroupHistory, PeerView, RuleSettings, Verdict};

/// Checks that peer `id`, which has just become leader, has all entries committed in earlier terms.
pub fn check_leader_completeness(
    settings: &RuleSettings,
    history: &GroupHistory,
    view: &PeerView,
    id: u64,
) -> Verdict {
    let index = history.commit_before_term(view.now.term);
    let Some(committed) = history.committed_entry(index) else { return Ok(()) };
    let term = view.log.term(index);
    let is_compacted = index < view.log.base_index();
    settings.ensure(is_compacted || term == Some(committed.term), &LEADER_COMPLETENESS, id, || {
        let entry_text = term.map_or("nothing".to_owned(), |term| format!("an entry of term {term}"));
        format!(
            "Peer {id} has become leader of term {} and holds {entry_text} at index {index}. An entry of \
             term {} was committed at that index, in term {} or earlier",
            view.now.term, committed.term, committed.commit_term
        )
    })
}
