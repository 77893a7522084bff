//! Unit tests of part 3a: leader transfer and membership change.

pub mod backlog;
pub mod events;
pub mod joint;
pub mod members;
pub mod pending;
pub mod transfer;
pub mod transfer_ends;

use super::Check;
use super::fixture::{Peer, Setup};
use super::msg;

/// Returns the leader of term 1 in the group `1..=voters`. Its empty entry is on all peers and committed.
fn leader(voters: u64) -> Check<Peer> {
    let mut peer = Setup::raw(1, voters).leader()?;
    for follower in 2..=voters {
        peer.hears(msg::append_ok(follower, 1, 1, 1))?;
    }
    peer.sends();
    Ok(peer)
}
