//! Tests of how a follower installs a snapshot that is ahead of its log.

use proto::eraftpb::MessageType::{MsgAppendResponse, MsgRequestVote, MsgRequestVoteResponse};
use raft::{Index, PeerId, Role, Term};

use crate::unit::fixture::{Peer, Setup};
use crate::unit::msg::{at, describe_entries, describe_log};
use crate::unit::{Check, Promise, ensure, msg, situations};

/// Returns peer 1 as a follower of peer 2 in term 4. `log` holds the term of each of its entries, and
/// `commit` is its commit index.
fn follower(log: &[Term], commit: Index) -> Check<Peer> {
    let mut peer = Setup::raw(1, 3).log(log).hard(4, 0, commit).start()?;
    peer.receive(msg::heartbeat(2, 1, 4, 0))?;
    peer.take_messages();
    Ok(peer)
}

/// > Discard the whole log, adopt the snapshot's membership, commit the snapshot's index, and continue the
/// > log after it.
///
/// > Until more entries follow, the snapshot's last entry counts as the last entry of the log, including in
/// > elections and after a restart.
const REPLACES_LOG: Promise = Promise::new(
    "§7, 2c-snapshots.md#restore",
    "a snapshot that is ahead of a follower replaces its log: no entries remain, the snapshot's index and \
     term become the log's last, and its index is committed",
    "old entries would remain at indexes that the snapshot covers, and the next append would be rejected",
);

/// The test delivers a snapshot to followers with empty logs, short logs and long conflicting logs.
pub fn snapshot_replaces_the_log() -> Check {
    let logs: [&[Term]; 4] = [&[], &[1, 1, 1], &[1; 10], &[1; 14]];
    for log in logs {
        let mut peer = follower(log, 0)?;
        peer.receive(msg::snapshot(2, 1, 4, at(10, 3), &[1, 2, 3]))?;
        let (status, name) = (
            peer.status(),
            format!(
                "a follower with {} entries of term 1 received a snapshot at 10@3 (index@term)",
                log.len()
            ),
        );
        let is_installed = (status.last, status.commit, status.first_index) == (at(10, 3), 10, 11);
        ensure!(
            REPLACES_LOG,
            is_installed,
            "{name}: the last entry is {:?}, the commit index is {}, and the first index is {}",
            status.last,
            status.commit,
            status.first_index
        );
        let terms = [9, 10, 11].map(|index| peer.core.log_term(index));
        ensure!(
            REPLACES_LOG,
            terms == [None, Some(3), None],
            "{name}: the terms of entries 9, 10 and 11 are {terms:?}"
        );
        let disk = peer.core.storage().durable();
        let installed = disk.base == at(10, 3) && disk.entries.is_empty();
        ensure!(
            REPLACES_LOG,
            installed,
            "{name}: its disk holds a snapshot at index {} and the entries {}",
            disk.base.index,
            describe_entries(&disk.entries)
        );
        ensure!(
            REPLACES_LOG,
            status.applied == 10,
            "{name} and installed it, but status().applied is {}",
            status.applied
        );
        ensure!(
            REPLACES_LOG,
            peer.applied.is_empty(),
            "{name}; it should have applied no entries, but applied {}",
            describe_entries(&peer.applied)
        );
    }
    Ok(())
}

/// > Discard the whole log, adopt the snapshot's membership, commit the snapshot's index, and continue the
/// > log after it.
const CONTINUES: Promise = Promise::new(
    "§7, 2c-snapshots.md#restore",
    "a follower continues its log after a snapshot",
    "the follower would never catch up",
);

pub fn snapshot_is_answered() -> Check {
    let mut peer = follower(&[1], 0)?;
    peer.receive(msg::snapshot(2, 1, 4, at(10, 3), &[1, 2, 3]))?;
    peer.take_messages();
    peer.receive(msg::append(2, 1, 4, at(10, 3), &[3, 4], 11))?;
    let sent = peer.take_messages_of_type(MsgAppendResponse);
    let is_acknowledged = sent.iter().any(|response| !response.reject && response.index == 12);
    ensure!(
        CONTINUES,
        is_acknowledged,
        "the follower then received 2 entries after 10@3 (index@term), and sent {}",
        msg::describe_all(&sent)
    );
    let log = describe_log(&peer.log());
    ensure!(
        CONTINUES,
        peer.log() == [at(11, 3), at(12, 4)],
        "the follower then received 2 entries after 10@3 (index@term); its disk holds {log}"
    );
    let applied_text = describe_entries(&peer.applied);
    ensure!(
        CONTINUES,
        peer.applied == msg::entries(11, &[3]),
        "the append carried the commit index 11; the follower applied {applied_text}; {}",
        msg::compare_entries(&msg::entries(11, &[3]), &peer.applied)
    );
    situations::only_owned(situations::check_some_snapshots)
}

/// > Discard the whole log, adopt the snapshot's membership, commit the snapshot's index, and continue the
/// > log after it.
///
/// > `progress` returns its record of each member, and `None` for any other peer.
const MEMBERS: Promise = Promise::new(
    "§7, 2c-snapshots.md#restore, 2a-election.md#roles",
    "the snapshot's membership replaces the follower's",
    "the follower would campaign and count votes in an outdated membership",
);

/// The test delivers a snapshot with a different membership, then lets the peer campaign.
pub fn snapshot_brings_the_members() -> Check {
    let mut peer = follower(&[], 0)?;
    let voters: [PeerId; 5] = [1, 2, 5, 6, 7];
    peer.receive(msg::snapshot(2, 1, 4, at(10, 3), &voters))?;
    let actual_voters = peer.core.conf_state().voters;
    ensure!(
        MEMBERS,
        actual_voters == voters,
        "the snapshot's voters are {voters:?}, but conf_state() returns {actual_voters:?}"
    );
    peer.campaign()?;
    let mut recipients: Vec<PeerId> =
        peer.take_messages_of_type(MsgRequestVote).iter().map(|request| request.to).collect();
    recipients.sort_unstable();
    recipients.dedup();
    ensure!(
        MEMBERS,
        recipients == voters[1..],
        "the members are {voters:?}, but candidate 1 requested votes from {recipients:?}"
    );
    for (voter, role) in [(3, Role::Candidate), (5, Role::Candidate), (7, Role::Leader)] {
        peer.receive(msg::grant(voter, 1, 5))?;
        ensure!(
            MEMBERS,
            peer.role() == role,
            "the members are {voters:?}, and voter {voter} granted its vote; state now: {}",
            peer.describe()
        );
    }
    for member in [2, 5, 6, 7] {
        ensure!(
            MEMBERS,
            peer.progress(member).is_some(),
            "the leader of the voters {voters:?} has no progress entry for member {member}"
        );
    }
    ensure!(
        MEMBERS,
        peer.progress(3).is_none(),
        "id 3 is not among the members {voters:?}, but the leader tracks its progress"
    );
    Ok(())
}

/// > The next `Ready` returns an accepted snapshot for installation, exactly once, and no entries are applied
/// > before it.
const RETURNED_ONCE: Promise = Promise::new(
    "2c-snapshots.md#restore",
    "a received snapshot is in the next Ready, even if that Ready contains nothing else, and in no later \
     one. No entry is applied before the snapshot",
    "the state machine would be reset repeatedly, or never receive the snapshot",
);

/// > It is set for a new term, vote, entry or snapshot, but not for a change of only the commit index.
const MUST_SYNC: Promise = Promise::new(
    "2a-rawnode.md#ready, raft::ready::Ready",
    "must_sync is set in a Ready that contains a snapshot",
    "a crash could lose a snapshot that the follower has acknowledged",
);

pub fn snapshot_is_handed_out_once() -> Check {
    let mut peer = follower(&[1, 1, 1], 0)?;
    peer.answer = peer.call().step(msg::snapshot(2, 1, 4, at(10, 3), &[1, 2, 3]));
    ensure!(RETURNED_ONCE, peer.core.has_ready(), "a snapshot arrived, but has_ready() is false");
    let mut returned = Vec::new();
    for _ in 0..4 {
        if !peer.core.has_ready() {
            break;
        }
        let ready = peer.call().ready();
        if let Some(meta) = ready.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref()) {
            returned.push(at(meta.index, meta.term));
            ensure!(MUST_SYNC, ready.must_sync, "a Ready contains a snapshot, but must_sync is not set");
        }
        let committed_text = describe_entries(&ready.committed_entries);
        ensure!(
            RETURNED_ONCE,
            ready.committed_entries.is_empty(),
            "the snapshot covers all committed entries, but the Ready returns these for applying: \
             {committed_text}"
        );
        peer.persist_ready(&ready);
        peer.call().advance(ready);
    }
    ensure!(
        RETURNED_ONCE,
        returned == [at(10, 3)],
        "a snapshot at 10@3 (index@term) arrived; the Readys contained {}",
        describe_log(&returned)
    );
    peer.call().advance_apply(10);
    ensure!(
        RETURNED_ONCE,
        !peer.core.has_ready(),
        "all committed entries were returned, but has_ready() is true"
    );
    Ok(())
}

/// > More entries can arrive before the caller has installed the snapshot.
///
/// > Neither the new entries nor the newer snapshot may be lost when the caller then reports the older
/// > snapshot, or older entries, as persisted.
const KEEPS_SNAPSHOT_AND_ENTRIES: Promise = Promise::new(
    "2c-snapshots.md#restore",
    "entries that follow a snapshot are kept if they arrive before it is installed. A snapshot is kept if \
     it arrives while older entries are being persisted",
    "the log would have a gap, or entries from before the snapshot",
);

/// The test delivers a snapshot and an append before one `ready()`, and a snapshot between `ready()` and
/// `advance()`.
pub fn snapshot_and_entries_come_together() -> Check {
    let mut peer = follower(&[1], 0)?;
    peer.answer = peer.call().step(msg::snapshot(2, 1, 4, at(10, 3), &[1, 2, 3]));
    peer.answer = peer.call().step(msg::append(2, 1, 4, at(10, 3), &[4, 4], 11));
    peer.handle_readys()?;
    let (base, log) = (peer.core.storage().durable().base, describe_log(&peer.log()));
    let is_installed = base == at(10, 3) && peer.log() == [at(11, 4), at(12, 4)];
    ensure!(
        KEEPS_SNAPSHOT_AND_ENTRIES,
        is_installed,
        "a snapshot at 10@3 (index@term) arrived, and then the entries 11@4 12@4; the disk holds a snapshot \
         at index {} and the log {log}",
        base.index
    );
    let applied_text = describe_entries(&peer.applied);
    ensure!(
        KEEPS_SNAPSHOT_AND_ENTRIES,
        peer.applied == msg::entries(11, &[4]),
        "the append carried the commit index 11; after the snapshot, the follower applied {applied_text}; {}",
        msg::compare_entries(&msg::entries(11, &[4]), &peer.applied)
    );
    let mut peer = follower(&[], 0)?;
    peer.answer = peer.call().step(msg::append(2, 1, 4, at(0, 0), &[1, 1, 1], 0));
    let first = peer.call().ready();
    peer.answer = peer.call().step(msg::snapshot(2, 1, 4, at(10, 3), &[1, 2, 3]));
    peer.persist_ready(&first);
    peer.call().advance(first);
    peer.handle_readys()?;
    let (base, log) = (peer.core.storage().durable().base, describe_log(&peer.log()));
    let is_installed = base == at(10, 3) && peer.log().is_empty() && peer.status().last == at(10, 3);
    ensure!(
        KEEPS_SNAPSHOT_AND_ENTRIES,
        is_installed,
        "3 entries arrived, and then a snapshot at 10@3 (index@term); the disk holds a snapshot at index \
         {} and the log {log}; {}",
        base.index,
        peer.describe()
    );
    situations::check_appends_after_snapshots(situations::UNPERSISTED)
}

/// > A newer snapshot can also arrive and replace it. Neither the new entries nor the newer snapshot may be
/// > lost when the caller then reports the older snapshot, or older entries, as persisted.
const NEWER_SNAPSHOT_KEPT: Promise = Promise::new(
    "2c-snapshots.md#restore",
    "a newer snapshot that comes while an older one is being installed is returned next",
    "the newer snapshot would never reach the state machine, although its entries are gone from the log, so \
     acknowledged writes would be lost",
);

/// The test delivers a second snapshot between `ready()` and `advance()` of the first.
pub fn newer_snapshot_is_not_lost() -> Check {
    let mut peer = follower(&[1], 0)?;
    peer.answer = peer.call().step(msg::snapshot(2, 1, 4, at(10, 3), &[1, 2, 3]));
    ensure!(NEWER_SNAPSHOT_KEPT, peer.core.has_ready(), "a snapshot arrived, but has_ready() is false");
    let first = peer.call().ready();
    peer.answer = peer.call().step(msg::snapshot(2, 1, 4, at(20, 4), &[1, 2, 3]));
    peer.persist_ready(&first);
    let applied = peer.apply_ready(&first);
    peer.call().advance(first);
    if applied > 0 {
        peer.call().advance_apply(applied);
    }
    peer.handle_readys()?;
    let (base, last) = (peer.core.storage().durable().base, peer.status().last);
    ensure!(
        NEWER_SNAPSHOT_KEPT,
        base == at(20, 4) && last == at(20, 4),
        "snapshots at 10@3 and 20@4 (index@term) arrived; the disk holds a snapshot at index {}, and the \
         last entry is {last:?}",
        base.index
    );
    situations::check_snapshots(situations::UNPERSISTED)
}

/// > Until more entries follow, the snapshot's last entry counts as the last entry of the log, including in
/// > elections and after a restart.
///
/// > Compacted entries are committed and applied, so a peer starts with commit and applied indexes of at
/// > least `first_index() - 1`.
const SNAPSHOT_COUNTS_AS_LOG: Promise = Promise::new(
    "§7, §5.4.1, 2c-snapshots.md#restore, 2c-snapshots.md#compaction",
    "after a snapshot is installed, its last entry counts as the log's last entry in elections and for the \
     commit index. This also holds after a restart",
    "a peer with only a snapshot could elect a leader that lacks committed entries, or could never be \
     elected itself",
);

/// The test checks the votes and vote requests of a peer with only a snapshot, before and after a restart.
pub fn snapshot_counts_as_log() -> Check {
    let mut peer = follower(&[1], 0)?;
    peer.receive(msg::snapshot(2, 1, 4, at(10, 3), &[1, 2, 3]))?;
    for restarted in [false, true] {
        if restarted {
            peer = peer.restart()?;
        }
        let status = peer.status();
        let is_installed =
            (status.last, status.commit, status.applied, status.first_index) == (at(10, 3), 10, 10, 11);
        ensure!(
            SNAPSHOT_COUNTS_AS_LOG,
            is_installed,
            "a snapshot at 10@3 (index@term) was installed (restarted since: {restarted}), but the status \
             is {status:?}"
        );
        peer.take_messages();
        let term = peer.term();
        peer.receive(msg::vote(3, 1, term + 1, at(9, 3)))?;
        peer.receive(msg::vote(3, 1, term + 2, at(10, 3)))?;
        let sent = peer.take_messages_of_type(MsgRequestVoteResponse);
        let granted: Vec<bool> = sent.iter().map(|response| !response.reject).collect();
        ensure!(
            SNAPSHOT_COUNTS_AS_LOG,
            sent.iter().filter(|response| !response.reject).map(|response| response.term).eq([term + 2]),
            "candidates with logs up to 9@3 and 10@3 (index@term) requested votes; responses: {}",
            msg::describe_votes(&granted)
        );
        peer.campaign()?;
        let requests = peer.take_messages_of_type(MsgRequestVote);
        let names_snapshot = requests.iter().all(|request| (request.index, request.log_term) == (10, 3));
        ensure!(
            SNAPSHOT_COUNTS_AS_LOG,
            names_snapshot,
            "the candidate's log ends with the snapshot at 10@3 (index@term); it sent {}",
            msg::describe_all(&requests)
        );
    }
    situations::check_elections_after_snapshots()
}

/// > A peer that receives a snapshot in its own or a higher term follows the sender.
const FOLLOWS_SNAPSHOT_SENDER: Promise = Promise::new(
    "§5.2, §7, 2c-snapshots.md#restore",
    "only leaders send snapshots: a peer that receives one with its own or a higher term follows the sender",
    "a candidate would go on campaigning against the leader of its term",
);

/// The test delivers a snapshot to a candidate, and to a leader of an older term.
pub fn snapshot_makes_a_follower() -> Check {
    for (is_leader, term) in [(false, 1), (false, 3), (true, 2)] {
        let mut peer = Setup::raw(1, 3).start()?;
        if is_leader {
            peer.win_election()?;
        } else {
            peer.campaign()?;
        }
        peer.receive(msg::snapshot(2, 1, term, at(10, 1), &[1, 2, 3]))?;
        let status = peer.status();
        let is_follower =
            status.role == Role::Follower && (status.term, status.leader_id, status.commit) == (term, 2, 10);
        ensure!(
            FOLLOWS_SNAPSHOT_SENDER,
            is_follower,
            "in term 1, the peer received a snapshot of term {term} from leader 2; state now: {}",
            peer.describe()
        );
    }
    situations::check_snapshots(situations::FOLLOWERS)?;
    situations::check_snapshots(situations::CAMPAIGNERS)?;
    situations::check_snapshot_timers()
}
