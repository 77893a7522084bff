//! Tests that a peer does not campaign while any of its committed but unapplied entries is a membership
//! change. Ordinary unapplied entries must not prevent a campaign.

use bytes::Bytes;
use prost::Message as _;
use proto::eraftpb::{Entry, EntryType, Message};
use raft::{Index, Role};

use crate::unit::fixture::{Peer, Setup, allow_panic};
use crate::unit::msg::at;
use crate::unit::{Check, Promise, ensure, msg};

/// > A peer does not campaign while it has a committed but unapplied change, even if it is told to campaign.
/// > That change can be anywhere among its unapplied entries. Unapplied entries of other types do not prevent
/// > a campaign, and neither do entries that a snapshot has replaced.
const ANY_UNAPPLIED_CHANGE_BLOCKS: Promise = Promise::new(
    "thesis §4.1, 3a-membership.md#conf-change",
    "a peer does not campaign while any entry after its applied index and up to its commit index is a \
     membership change; other unapplied entries do not prevent a campaign",
    "the peer would count votes in an outdated membership, or a slow state machine would leave the group \
     without a leader",
);

/// Returns a follower in term 1 that has received `entries`, with the given commit and applied indexes.
fn follower(entries: &[Entry], commit: Index, applied: Index, max_message_bytes: u64) -> Check<Peer> {
    let mut setup = Setup::raw(1, 3);
    setup.config.max_message_bytes = max_message_bytes;
    let mut peer = setup.start()?;
    let append = msg::append(2, 1, 1, at(0, 0), &[], commit);
    peer.answer = peer.call().step(Message { entries: entries.to_vec(), ..append });
    while peer.core.has_ready() {
        let ready = peer.call().ready();
        peer.persist_ready(&ready);
        peer.call().advance(ready);
    }
    for entry in entries.iter().filter(|entry| entry.index <= applied) {
        if entry.entry_type() == EntryType::EntryConfChange {
            peer.call().apply_conf_change(entry.index, &msg::add(4));
        }
        peer.call().advance_apply(entry.index);
    }
    Ok(peer)
}

fn entry(index: Index, change: bool, data: Bytes) -> Entry {
    let (entry_type, data) = match change {
        true => (EntryType::EntryConfChange, msg::add(4).encode_to_vec().into()),
        false => (EntryType::EntryNormal, data),
    };
    Entry { entry_type: entry_type as i32, term: 1, index, data }
}

fn check_campaign_with_backlog(mut peer: Peer, change: Index, commit: Index, applied: Index) -> Check {
    let is_unapplied = (applied + 1..=commit).contains(&change);
    peer.answer = peer.call().campaign();
    let is_candidate = peer.role() == Role::Candidate && peer.term() == 2;
    let name = format!(
        "a peer with a membership change at index {change}, commit index {commit} and applied index \
         {applied} was told to campaign"
    );
    ensure!(ANY_UNAPPLIED_CHANGE_BLOCKS, is_candidate != is_unapplied, "{name}; {}", peer.describe());
    Ok(())
}

/// The test tries four entries with the change at each position and every commit and applied index, then
/// several megabytes of unapplied entries.
pub fn change_anywhere_in_the_backlog_counts() -> Check {
    for change in 1..=4 {
        let entries: Vec<Entry> =
            (1..=4).map(|index| entry(index, index == change, Bytes::from_static(b"data"))).collect();
        for commit in 1..=4 {
            for applied in 0..=commit {
                for max_message_bytes in [0, 1 << 20] {
                    let peer = follower(&entries, commit, applied, max_message_bytes)?;
                    check_campaign_with_backlog(peer, change, commit, applied)?;
                }
            }
        }
    }
    // The bytes are letters because `{:?}` prints most other bytes as four characters. A solution that prints
    // every message would then exceed the output limit.
    let megabytes = Bytes::from(vec![b'v'; 3 << 20]);
    let entries: Vec<Entry> = (1..=3).map(|index| entry(index, index == 3, megabytes.clone())).collect();
    check_campaign_with_backlog(follower(&entries, 3, 0, 1 << 20)?, 3, 3, 0)?;
    snapshot_is_no_backlog()?;
    unreadable_backlog_is_reported()
}

/// Tests that `campaign()` returns no error while a snapshot is persisted but not yet applied. Before it
/// campaigns, a peer searches its unapplied entries for membership changes. Here the snapshot has replaced
/// those entries, so an attempt to read them would fail.
fn snapshot_is_no_backlog() -> Check {
    let mut peer = Setup::raw(1, 3).start()?;
    peer.answer = peer.call().step(msg::snapshot(2, 1, 1, at(10, 1), &[1, 2, 3]));
    let ready = peer.call().ready();
    peer.persist_ready(&ready);
    peer.call().advance(ready);
    // The peer may also wait for the host instead of campaigning.
    let result = peer.call().campaign();
    ensure!(
        ANY_UNAPPLIED_CHANGE_BLOCKS,
        result.is_ok(),
        "a snapshot at index 10 is persisted but not applied; campaign() returned {result:?}"
    );
    Ok(())
}

/// > `Storage` if the log cannot be read.
const RETURNS_READ_ERROR: Promise = Promise::new(
    "raft::raw_node::RawNode::campaign",
    "if a peer cannot read its log to check for an unapplied membership change, campaign() returns the \
     storage error",
    "the application would wait for a leader, and the disk failure would go unnoticed",
);

/// Tests that `campaign()` does not fail silently if the disk cannot read the committed but unapplied
/// entries. The peer needs to know whether these entries contain a membership change. `campaign()` may return
/// an error or panic, or the peer may campaign because it already knows that there is no such change.
fn unreadable_backlog_is_reported() -> Check {
    let command = entry(1, false, Bytes::from_static(b"data"));
    let mut peer = follower(&[command], 1, 0, 1 << 20)?;
    peer.core.storage_mut().unreadable = true;
    let Some(result) = allow_panic(|| peer.call().campaign()) else { return Ok(()) };
    peer.answer = result;
    peer.core.storage_mut().unreadable = false;
    let errs_or_campaigns = peer.answer.is_err() || peer.role() == Role::Candidate;
    ensure!(
        RETURNS_READ_ERROR,
        errs_or_campaigns,
        "entry 1 is not applied and cannot be read; campaign() returned {:?}; state now: {}",
        peer.answer,
        peer.describe()
    );
    Ok(())
}
