//! R1, Election Safety: at most one leader in a term (paper §5.2).

use super::super::rules::ONE_LEADER;
use super::{GroupHistory, PeerView, RuleSettings, Verdict};

/// Checks that no other peer has led the term in which peer `id` has just become leader.
pub fn check_one_leader_per_term(
    settings: &RuleSettings,
    history: &mut GroupHistory,
    view: &PeerView,
    id: u64,
) -> Verdict {
    let term = view.now.term;
    let other = history.record_leader(term, id);
    settings.ensure(other.is_none(), &ONE_LEADER, id, || {
        format!(
            "Peer {id} has become leader of term {term}, which peer {} led already",
            other.unwrap_or_default()
        )
    })
}
