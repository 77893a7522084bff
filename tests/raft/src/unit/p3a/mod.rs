//! Unit tests of part 3a: leader transfer and membership change.

pub mod backlog;
pub mod events;
pub mod joint;
pub mod members;
pub mod pending;
pub mod transfer;
pub mod transfer_ends;

use prost::Message as _;
use proto::eraftpb::EntryType;

use super::Check;
use super::fixture::{Peer, Setup};
use super::msg;

/// Returns the leader of term 1 in the group `1..=voters`. Its empty entry is on all peers and committed.
fn leader(voters: u64) -> Check<Peer> {
    let mut peer = Setup::raw(1, voters).leader()?;
    for follower in 2..=voters {
        peer.receive(msg::append_ok(follower, 1, 1, 1))?;
    }
    peer.take_messages();
    Ok(peer)
}

/// Returns a leader of the group {1, 2, 3}, or a follower, with a membership change at index 2. The entry is
/// committed and was returned for applying, but is not applied yet.
fn peer_with_unapplied_change(is_leader: bool) -> Check<Peer> {
    let change = msg::add(4);
    let mut append = msg::append(2, 1, 1, msg::at(0, 0), &[1, 1], 2);
    append.entries[1].set_entry_type(EntryType::EntryConfChange);
    append.entries[1].data = change.encode_to_vec().into();
    let mut peer = if is_leader { leader(3)? } else { Setup::raw(1, 3).start()? };
    if is_leader {
        peer.propose_conf_change(&change)?;
    }
    peer.answer = peer.call().step(if is_leader { msg::append_ok(2, 1, 1, 2) } else { append });
    // An entry may be returned for applying in the `Ready` that persists it, or in a later one.
    for _ in 0..3 {
        let ready = peer.call().ready();
        peer.persist_ready(&ready);
        peer.call().advance(ready);
    }
    Ok(peer)
}
