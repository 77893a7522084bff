//! Unit tests of part 2ac, `RawNode`: the contents of `Ready`, and the effects of `advance` and
//! `advance_apply`.

pub mod changes;
pub mod entries;
pub mod reads;
pub mod restart;

use super::fixture::Peer;
use super::{Check, Promise, ensure};
use raft::Ready;

/// Returns the peer's next `Ready` without persisting or advancing it. If there is none, fails with a
/// violation of the requirement `promise`. `description` describes the event that should have produced the
/// `Ready`.
fn expect_ready(promise: Promise, peer: &mut Peer, description: &str) -> Check<Ready> {
    ensure!(promise, peer.core.has_ready(), "{description}, but has_ready() is false");
    Ok(peer.call().ready())
}

/// Returns the work that the peer still has pending, as its next `Ready`. Returns an empty `Ready` if nothing
/// is left.
fn pending_ready(peer: &mut Peer) -> Ready {
    if peer.core.has_ready() { peer.call().ready() } else { Ready::default() }
}

/// Persists and advances `ready` without applying its committed entries.
fn persist_and_advance(peer: &mut Peer, ready: Ready) {
    peer.persist_ready(&ready);
    peer.call().advance(ready);
}
