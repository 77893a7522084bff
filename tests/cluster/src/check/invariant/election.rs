//! Checks Raft's election guarantees: one vote per term (rule R14 in failure reports), one leader per term
//! (R1), and leader completeness (R4).
//!
//! A leader of an *old* term may lack entries that a later term has committed, because it has not yet learned
//! of that term.

use ::kv::raftstore::StoreId;
use ::raft::Term;
use proto::eraftpb::MessageType;
use proto::raft_serverpb::RaftMessage;
use raft_tests::check::rules::{LEADER_COMPLETENESS, ONE_LEADER, ONE_VOTE};

use super::super::world::World;
use super::super::{Verdict, ensure};

/// Checks Raft's election rules for a message that `store` sends.
///
/// - A peer votes at most once per term. Only a leader sends appends, heartbeats and snapshots, so each of
///   these counts as the sender's vote for itself.
/// - A peer that sends one of these messages must be the only leader of its term.
/// - That leader must hold all entries that were committed in earlier terms.
pub fn check_election_rules(world: &mut World, store: StoreId, message: &RaftMessage) -> Verdict {
    use MessageType::*;
    let region_id = message.region_id;
    let Some(message) = &message.message else { return Ok(()) };
    let candidate = match message.msg_type() {
        MsgRequestVoteResponse if !message.reject => message.to,
        MsgAppend | MsgHeartbeat | MsgSnapshot => message.from,
        _ => return Ok(()),
    };
    let Some(group) = world.history.regions.get_mut(&region_id) else { return Ok(()) };
    let other = group.record_vote(message.from, message.term, candidate);
    ensure(other.is_none(), &ONE_VOTE, store, || {
        let states = world.stores[&store].region_states(region_id);
        format!(
            "Store {store} votes for store {} in region {region_id} and term {}, but already voted for \
             store {} in that term",
            states.store_of(candidate),
            message.term,
            states.store_of(other.unwrap_or_default())
        )
    })?;
    if candidate == message.from { check_leader(world, store, region_id, message.term) } else { Ok(()) }
}

/// Checks that `store` is the region's only leader in `term`, and holds the entries committed in earlier
/// terms.
pub fn check_leader(world: &mut World, store: StoreId, region_id: u64, term: Term) -> Verdict {
    let Some(group) = world.history.regions.get_mut(&region_id) else { return Ok(()) };
    let is_new = !group.is_known_leader(term);
    let other = group.record_leader(term, store);
    ensure(other.is_none(), &ONE_LEADER, store, || {
        format!(
            "Store {store} leads region {region_id} in term {term}, but store {} was already the leader in \
             that term",
            other.unwrap_or_default()
        )
    })?;
    if is_new { check_leader_completeness(world, store, region_id, term) } else { Ok(()) }
}

fn check_leader_completeness(world: &mut World, store: StoreId, region_id: u64, term: Term) -> Verdict {
    let group = &world.history.regions[&region_id];
    let index = group.commit_before_term(term);
    let Some(committed) = group.committed_entry(index) else { return Ok(()) };
    let view = &world.stores[&store];
    let is_compacted = index <= view.region_states(region_id).truncated_id().index;
    let stored = view.raft.get(&region_id).and_then(|group| group.term(index));
    ensure(is_compacted || stored == Some(committed.term), &LEADER_COMPLETENESS, store, || {
        let stored = stored.map_or("nothing".to_owned(), |term| format!("an entry of term {term}"));
        format!(
            "Store {store} has become leader of region {region_id} in term {term} without a committed entry. \
             It holds {stored} at index {index}, but an entry of term {} was committed there in term {} or \
             earlier",
            committed.term, committed.commit_term
        )
    })
}
