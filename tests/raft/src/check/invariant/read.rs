//! Checks that reads are not stale (Raft thesis §6.4). When a peer returns a read index, that index must
//! cover every entry that was committed before the read was requested. Failure reports call this rule R41.

use raft::Ready;

use super::super::rules::READ_FRESH;
use super::{Judge, Verdict, View};

/// Checks that each confirmed read in a `Ready` of peer `id` covers everything that was committed before the
/// read was requested.
pub fn on_ready(judge: &Judge, view: &mut View, id: u64, ready: &Ready) -> Verdict {
    for state in &ready.read_states {
        let asked = view.reads.iter().position(|(context, _)| context.as_slice() == state.context.as_ref());
        let Some(asked) = asked else { continue };
        let (_, committed) = view.reads.remove(asked);
        judge.ensure(state.index >= committed, &READ_FRESH, id, || {
            format!(
                "Peer {id} confirms a read at index {}, but index {committed} was already committed when \
                 the read was requested",
                state.index
            )
        })?;
    }
    Ok(())
}
