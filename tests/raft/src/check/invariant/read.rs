//! Checks that reads are not stale (Raft thesis §6.4). When a peer returns a read index, that index must
//! cover every entry that was committed before the read was requested. Failure reports call this rule R41.

use raft::Ready;

use super::super::rules::READ_FRESH;
use super::{PeerView, RuleSettings, Verdict};

/// Checks that each confirmed read in a `Ready` of peer `id` covers everything that was committed before the
/// read was requested.
pub fn check_read_states(settings: &RuleSettings, view: &mut PeerView, id: u64, ready: &Ready) -> Verdict {
    for state in &ready.read_states {
        let request_position =
            view.reads.iter().position(|(context, _)| context.as_slice() == state.context.as_ref());
        let Some(request_position) = request_position else { continue };
        let (_, committed) = view.reads.remove(request_position);
        settings.ensure(state.index >= committed, &READ_FRESH, id, || {
            format!(
                "Peer {id} confirms a read at index {}, but index {committed} was already committed when \
                 the read was requested",
                state.index
            )
        })?;
    }
    Ok(())
}
