//! The promises about the appends, heartbeats and snapshots that a peer receives, which hold in every state.

use proto::eraftpb::MessageType::{
    MsgAppend, MsgAppendResponse, MsgHeartbeat, MsgReadIndexResp, MsgSnapshot,
};
use proto::eraftpb::{ConfState, Message};
use raft::{Index, NONE, Status};

use super::driver::{Driver, ID};
use super::{election, history};
use crate::unit::{Check, Convention, Promise, Scoped, advise, ensure, msg};

/// > A follower that has this preceding entry accepts the append. It responds with the last index that this
/// > message proves to match, which is `index + entries.len()`.
const ACCEPTS_MATCHING_APPEND: Scoped = Promise::new(
    "2a-replication.md#append",
    "a follower that has the entry before an append stores and acknowledges the append, even if it is late \
     or duplicated",
    "the leader could not commit, or would search for a match that it has already found",
)
.needed();
/// > A follower that does not have the preceding entry rejects the append.
///
/// > `index` repeats the `index` of the rejected append.
///
/// > A rejected append changes neither the follower's log nor its commit index.
const REJECTS_MISMATCH: Scoped = Promise::new(
    "2a-replication.md#append, 2a-replication.md#conflicts",
    "a follower that lacks the entry before an append rejects it, and keeps its log and its commit index",
    "the logs would diverge, or the leader could not find where they match",
)
.needed();
/// > `log_term` is the term of the follower's entry at `reject_hint`
///
/// > A rejection's hint is never below the last entry that the two logs share
const HINTS: Convention = Convention::new(
    "2a-replication.md#conflicts, conventions.md#replication",
    "the hint of a rejection is not below the last entry that the logs share, and has the follower's term \
     at that index",
    "the leader would send entries again that the follower already has",
)
.owned_by("2ab::refusal_hints_honestly");
/// > An append carries the leader's commit index, and the follower commits up to that index or to the end of
/// > the append, whichever is lower.
const COMMITS: Scoped = Promise::new(
    "2a-replication.md#commit",
    "a follower adopts the commit index of an accepted append, as far as the append reaches",
    "the follower would apply entries late, or never",
)
.needed();
/// > A heartbeat carries `min(matched, commit)`, and the follower commits up to that index.
const HEARTBEAT_COMMITS: Scoped = Promise::new(
    "2a-replication.md#commit",
    "if heartbeats deliver the commit index, a peer adopts it in every state",
    "the peer would apply the last write only when a client writes again",
)
.owned_by("2ab::heartbeat_raises_the_commit");
/// > If its index is at or below the commit index, ignore it, and respond with the commit index.
///
/// > If the snapshot lists this peer neither as a voter nor as a learner, ignore it in the same way.
const IGNORES_STALE_SNAPSHOT: Scoped = Promise::new(
    "2c-snapshots.md#restore",
    "a snapshot that is stale, or that omits its receiver, changes neither the log nor the commit index nor \
     the membership",
    "the peer would move backwards",
)
.needed();
/// > Commit up to that entry, and keep the entries after it (§7).
const KEEPS_LATER_ENTRIES: Scoped = Promise::new(
    "2c-snapshots.md#restore",
    "a follower whose log has the snapshot's last entry keeps the later entries, persisted or not",
    "acknowledged entries could be lost",
)
.needed();
/// > Commit up to that entry, and keep the entries after it (§7).
const SNAPSHOT_COMMITS: Scoped = Promise::new(
    "2c-snapshots.md#restore",
    "a follower whose log has the snapshot's last entry commits it",
    "the follower would apply those entries only after the leader's next append",
)
.owned_by("2c-raft::matching_entries_behind_a_snapshot_are_kept");
/// > Discard the whole log, adopt the snapshot's membership, commit the snapshot's index, and continue the
/// > log after it.
///
/// > Until more entries follow, the snapshot's last entry counts as the last entry of the log, including in
/// > elections and after a restart.
const RESTORES_SNAPSHOT: Scoped = Promise::new(
    "2c-snapshots.md#restore",
    "any other snapshot replaces the membership and the whole log, including entries that are not persisted \
     yet",
    "entries of a deposed leader would follow the snapshot, and the peer could vote for a candidate that \
     lacks committed entries",
)
.needed();
/// > Whether it installs the snapshot or not, the follower sends a `MsgAppendResponse` with the last index
/// > that is now known to match the leader's log.
const ACKNOWLEDGES: Convention = Convention::new(
    "2c-snapshots.md#restore",
    "a follower responds to every snapshot with the last index that is known to match",
    "the leader would send no entries until its caller reports the snapshot's outcome",
)
.owned_by("2c-raft::snapshot_is_answered");

/// > A follower keeps no record of its requests, and treats every such response as a confirmed read.
///
/// > The next `Ready` returns all confirmed reads in `read_states`, in order and only once, even if there is
/// > no other work.
const READS: Scoped = Promise::new(
    "2a-extensions.md#read-index",
    "a confirmed read is returned once, whatever other work is pending",
    "the read would never be served, or be served twice",
)
.needed();

/// The state of the peer just before a message.
struct StateBefore {
    status: Status,
    members: ConfState,
    /// Whether the log had the entry before the append, or the snapshot's last entry.
    has_matching_entry: bool,
}

/// Delivers `message`, handles all `Ready`s, and checks what the peer must have done.
pub fn deliver_and_check(peer: &mut Driver, message: &Message) -> Check {
    let (status, kind) = (peer.status(), message.msg_type());
    let matches = match kind {
        MsgAppend => peer.core().log_term(message.index) == Some(message.log_term),
        MsgSnapshot => {
            peer.core().log_term(msg::snapshot_id(message).index) == Some(msg::snapshot_id(message).term)
        }
        _ => false,
    };
    let before = StateBefore { status, members: peer.core().conf_state(), has_matching_entry: matches };
    let mut responses = election::deliver_and_check(peer, message)?;
    responses.retain(|sent| msg::is(sent, MsgAppendResponse) && sent.term == message.term);
    match kind {
        _ if message.term < status.term => {}
        MsgAppend => check_append(peer, &before, message, &responses)?,
        MsgSnapshot => check_snapshot(peer, &before, message, &responses)?,
        MsgHeartbeat => {
            ensure!(HEARTBEAT_COMMITS, peer.status().commit >= message.commit, "now {}", peer.describe())
        }
        _ => {}
    }
    peer.check_persisted()
}

fn acknowledges(responses: &[Message], index: Index) -> bool {
    responses.iter().any(|response| !response.reject && response.index >= index)
}

fn describe(peer: &Driver, responses: &[Message]) -> String {
    format!("now {}; it responded {}", peer.describe(), msg::describe_all(responses))
}

fn check_append(peer: &Driver, before: &StateBefore, append: &Message, responses: &[Message]) -> Check {
    let (after, end) = (peer.status(), msg::end_of(append));
    let observed = || describe(peer, responses);
    if append.index < before.status.commit {
        // The follower may ignore the entries of such an append, but must not reject it.
        let rejects = responses.iter().any(|response| response.reject);
        ensure!(
            ACCEPTS_MATCHING_APPEND,
            !rejects && acknowledges(responses, end.min(before.status.commit)),
            "{}",
            observed()
        );
    } else if before.has_matching_entry {
        let is_stored =
            append.entries.iter().all(|entry| peer.core().log_term(entry.index) == Some(entry.term));
        ensure!(ACCEPTS_MATCHING_APPEND, is_stored && acknowledges(responses, end), "{}", observed());
        ensure!(COMMITS, after.commit >= append.commit.min(end), "{}", observed());
    } else {
        let is_unchanged = (after.last, after.commit) == (before.status.last, before.status.commit);
        let rejection = responses.iter().find(|response| response.reject && response.index == append.index);
        let Some(rejection) = rejection.filter(|_| is_unchanged) else {
            return Err(REJECTS_MISMATCH.broken(observed()));
        };
        let (hint, shared) = (rejection.reject_hint, history::last_common_index(append.term, peer));
        // The paper's hint (§5.3) skips all entries of the conflicting term, although some may be shared.
        let term_at = |index| peer.core().log_term(index);
        let skipped = (0..=shared)
            .rev()
            .take_while(|&index| term_at(index) == term_at(append.index.min(after.last.index)));
        let is_valid = hint + skipped.count() as Index >= shared
            && term_at(hint).is_none_or(|term| term == rejection.log_term);
        advise!(HINTS, is_valid, "the logs match up to index {shared}; {}", observed());
    }
    Ok(())
}

fn check_snapshot(peer: &Driver, before: &StateBefore, message: &Message, responses: &[Message]) -> Check {
    let (after, id, members) = (peer.status(), msg::snapshot_id(message), peer.core().conf_state());
    let listed_members = message
        .snapshot
        .iter()
        .find_map(|snapshot| snapshot.metadata.clone()?.conf_state)
        .unwrap_or_default();
    let observed =
        || format!("{}; its members are {}", describe(peer, responses), msg::describe_members(&members));
    let log = (after.last, after.commit);
    if id.index <= before.status.commit
        || !(listed_members.voters.contains(&ID) || listed_members.learners.contains(&ID))
    {
        ensure!(
            IGNORES_STALE_SNAPSHOT,
            log == (before.status.last, before.status.commit) && members == before.members,
            "{}",
            observed()
        );
    } else if before.has_matching_entry {
        ensure!(KEEPS_LATER_ENTRIES, after.last == before.status.last, "{}", observed());
        ensure!(SNAPSHOT_COMMITS, after.commit == id.index, "{}", observed());
    } else {
        // The checker compares the membership, in which the order of the peers does not matter.
        ensure!(
            RESTORES_SNAPSHOT,
            log == (id, id.index) && after.first_index == id.index + 1,
            "{}; its first index is {}",
            observed(),
            after.first_index
        );
    }
    advise!(ACKNOWLEDGES, acknowledges(responses, after.commit), "{}", observed());
    Ok(())
}

/// Proposes an entry to a peer that is not the leader. The checker verifies that its log stays the same.
pub fn appends_no_proposal(peer: &mut Driver) -> Check {
    if peer.is_leader() { Ok(()) } else { peer.propose().map(drop) }
}

/// Checks that a peer that follows a leader returns a read that this leader confirms.
pub fn returns_reads(peer: &mut Driver) -> Check {
    let Status { term, leader_id, commit, .. } = peer.status();
    if leader_id == NONE || leader_id == ID {
        return Ok(());
    }
    let request = msg::read_index(leader_id, ID, term, "a read");
    peer.step(&Message { msg_type: MsgReadIndexResp as i32, index: commit, ..request })?;
    peer.handle_readys()?;
    ensure!(READS, peer.read_count == 1, "peer {ID} returned {} reads", peer.read_count);
    Ok(())
}
