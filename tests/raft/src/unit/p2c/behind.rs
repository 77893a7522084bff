//! Tests of stale snapshots and appends, of log compaction, and of snapshots in a whole group.

use bytes::Bytes;
use harness::exact::measure;
use proto::eraftpb::MessageType::{MsgAppendResponse, MsgSnapshot};
use raft::{Index, Role, Term};
use verdict::{Cost, Rate};

use crate::unit::fixture::{HEARTBEAT, Peer, Setup};
use crate::unit::msg::{at, describe_entries, describe_log};
use crate::unit::net::Net;
use crate::unit::{Check, Promise, ensure, msg, situations, story};

fn follower(log: &[Term], commit: Index) -> Check<Peer> {
    let mut peer = Setup::raw(1, 3).log(log).hard(4, 0, commit).start()?;
    peer.receive(msg::heartbeat(2, 1, 4, 0))?;
    peer.take_messages();
    Ok(peer)
}

/// > If its index is at or below the commit index, ignore it, and respond with the commit index.
const OLD_SNAPSHOT_IGNORED: Promise = Promise::new(
    "§7, 2c-snapshots.md#restore",
    "a snapshot that is not ahead of the commit index is not installed: nothing changes",
    "the state machine would be rolled back, and committed entries would be lost",
);

/// Tests that a follower does not install a stale snapshot. The snapshots are at or below
/// the follower's commit index. The test covers both a follower that still has all its log entries and one
/// that has compacted entries 1 to 4.
pub fn old_snapshot_is_not_installed() -> Check {
    for (index, term, compacted) in [(2, 1, false), (4, 2, false), (5, 2, false), (2, 1, true), (4, 2, true)]
    {
        let mut peer = follower(&[1, 1, 1, 2, 2, 3], 5)?;
        if compacted {
            peer.compact(4)?;
        }
        let before = (peer.status(), peer.log());
        peer.answer = peer.call().step(msg::snapshot(2, 1, 4, at(index, term), &[1, 2, 3]));
        let ready = peer.call().ready();
        ensure!(
            OLD_SNAPSHOT_IGNORED,
            ready.snapshot.is_none(),
            "a follower with commit index 5 received a snapshot at index {index}, and returned it for \
             installation"
        );
        peer.persist_ready(&ready);
        peer.call().advance(ready);
        peer.handle_readys()?;
        let is_unchanged = (peer.status(), peer.log()) == before;
        ensure!(
            OLD_SNAPSHOT_IGNORED,
            is_unchanged,
            "a follower with commit index 5 received a snapshot at index {index}; {}; its log is {}",
            peer.describe(),
            describe_log(&peer.log())
        );
    }
    Ok(())
}

/// > Commit up to that entry, and keep the entries after it (§7).
///
/// > Whether it installs the snapshot or not, the follower sends a `MsgAppendResponse` with the last index
/// > that is now known to match the leader's log.
const KEEPS_LATER_ENTRIES: Promise = Promise::new(
    "§7, 2c-snapshots.md#restore",
    "if a follower has the snapshot's last entry with the same term, it keeps the later entries, which it \
     may have acknowledged",
    "a committed entry could be lost",
);

/// > Commit up to that entry, and keep the entries after it (§7).
const COMMITS: Promise = Promise::new(
    "2c-snapshots.md#restore",
    "a follower whose log has the snapshot's last entry commits it",
    "the follower would apply those entries only after the leader's next append",
);

/// > The membership changes only as those entries are applied.
const KEEPS_MEMBERS: Promise = Promise::new(
    "2c-snapshots.md#restore",
    "a follower that keeps its log does not adopt the snapshot's membership",
    "earlier membership changes would be applied on top of later ones",
);

/// The test delivers a snapshot that ends in the middle of a matching log.
pub fn matching_entries_behind_a_snapshot_are_kept() -> Check {
    let mut peer = follower(&[1, 1, 1, 2, 2, 2], 2)?;
    peer.receive(msg::snapshot(2, 1, 4, at(4, 2), &[1, 2, 3]))?;
    let sent = peer.take_messages_of_type(MsgAppendResponse);
    let acks_only_matched = sent.iter().all(|response| response.reject || response.index <= 4);
    ensure!(
        KEEPS_LATER_ENTRIES,
        acks_only_matched,
        "a snapshot at 4@2 (index@term) does not prove that entries 5@2 and 6@2 match, but the follower \
         responded {}",
        msg::describe_all(&sent)
    );
    let (status, log) = (peer.status(), describe_log(&peer.log()));
    let is_suffix_kept = status.last == at(6, 2) && peer.log().ends_with(&[at(5, 2), at(6, 2)]);
    ensure!(
        KEEPS_LATER_ENTRIES,
        is_suffix_kept,
        "a follower with the log 1@1 .. 4@2 5@2 6@2 (index@term) received a snapshot at 4@2; now its disk \
         holds {log}, {}",
        peer.describe()
    );
    ensure!(
        COMMITS,
        status.commit == 4,
        "a snapshot at 4@2 (index@term) arrived, so index 4 is committed; state now: {}",
        peer.describe()
    );
    let peer = peer.restart()?;
    ensure!(
        KEEPS_LATER_ENTRIES,
        peer.status().last == at(6, 2),
        "after a restart the log ends at {}",
        peer.status().last.index
    );
    let mut peer = follower(&[1, 1, 1, 2, 2, 2], 2)?;
    // The `Ready` is not handled, so none of the entries is applied.
    peer.receive_allowing_panic(msg::snapshot(2, 1, 4, at(4, 2), &[1, 2, 3, 4]));
    let members = peer.core.conf_state();
    ensure!(
        KEEPS_MEMBERS,
        !members.voters.contains(&4),
        "the log has the last entry of a snapshot that adds voter 4; before any entry is applied, the members \
         are {}",
        msg::describe_members(&members)
    );
    situations::only_owned(situations::check_some_snapshots)
}

/// > The log has the snapshot's last entry (same index and term).
///
/// > Discard the whole log, adopt the snapshot's membership, commit the snapshot's index, and continue the
/// > log after it.
const DIVERGENT: Promise = Promise::new(
    "§7, 2c-snapshots.md#restore",
    "a snapshot ahead of the commit index is installed unless the follower's log has the snapshot's last \
     entry. A log without that entry is replaced even if it is longer, because it then conflicts with the \
     leader's",
    "the follower would keep conflicting entries forever",
);

/// The test delivers a snapshot to followers whose long logs have a different term at its index: an older
/// term, or a newer one in which the follower was an isolated leader.
pub fn longer_log_that_differs_gives_way() -> Check {
    for (log_term, term) in [(1, 3), (3, 2)] {
        let mut terms = [log_term; 12];
        terms[..2].fill(1);
        let mut peer = follower(&terms, 2)?;
        peer.receive(msg::snapshot(2, 1, 4, at(8, term), &[1, 2, 3]))?;
        let status = peer.status();
        let is_installed = (status.last, status.commit) == (at(8, term), 8) && peer.log().is_empty();
        let log = describe_log(&peer.log());
        ensure!(
            DIVERGENT,
            is_installed,
            "a follower had 12 entries, with term {log_term} from index 3 on, and received a snapshot at \
             index 8 of term {term}; {}; its disk holds {log}",
            peer.describe()
        );
    }
    Ok(())
}

/// > The snapshot replaces the log on disk too. Every entry after it is new and must be persisted, even if the
/// > old log had an entry at that index.
const WRITES_LATER_ENTRIES: Promise = Promise::new(
    "§7, 2c-snapshots.md#restore",
    "the entries after a snapshot are returned for persisting, even if the log that it replaced was longer",
    "the peer would acknowledge or commit entries that a crash loses",
);

/// The test replaces a log of 12 entries with a snapshot at index 8, while those entries are being written or
/// afterwards. The peer then gets two entries as a follower, or creates them as the leader.
pub fn entries_after_a_snapshot_are_written() -> Check {
    for (is_writing, is_elected) in [(false, false), (false, true), (true, false), (true, true)] {
        story::forget();
        let mut peer = follower(&[1, 1], 2)?;
        peer.answer = peer.call().step(msg::append(2, 1, 4, at(2, 1), &[1; 10], 2));
        if !is_writing {
            peer.handle_readys()?;
        }
        let outstanding = peer.core.has_ready().then(|| peer.call().ready());
        peer.answer = peer.call().step(msg::snapshot(3, 1, 5, at(8, 3), &[1, 2, 3]));
        if let Some(ready) = outstanding {
            peer.persist_ready(&ready);
            peer.call().advance(ready);
        }
        peer.handle_readys()?;
        let base = peer.core.storage().durable().base;
        ensure!(
            DIVERGENT,
            base == at(8, 3),
            "a follower with 12 entries of term 1 received a snapshot at 8@3 (index@term); its disk holds a \
             snapshot at index {}",
            base.index
        );
        if is_elected {
            peer.win_election()?;
            peer.propose("a")?;
        } else {
            peer.receive(msg::append(3, 1, 5, base, &[5, 5], 8))?;
        }
        let expected = [9, 10].map(|index| at(index, peer.term()));
        ensure!(
            WRITES_LATER_ENTRIES,
            peer.log() == expected,
            "a snapshot at 8@3 (index@term) replaced 12 entries; the disk should now hold {}, but holds {}; {}",
            describe_log(&expected),
            describe_log(&peer.log()),
            peer.describe()
        );
    }
    Ok(())
}

/// > A stale message must not change any state, and must not restart the election timer.
///
/// > A response to a stale message carries the current term.
const STALE: Promise = Promise::new(
    "§5.1, 2c-snapshots.md#restore, 2a-election.md#terms",
    "a snapshot of an older term changes nothing, and any response to it carries the current term",
    "a deposed leader could replace the log of a peer that no longer follows it",
);

/// The test delivers a snapshot from a deposed leader.
pub fn snapshot_of_an_older_term_changes_nothing() -> Check {
    let mut peer = follower(&[1, 1], 1)?;
    let before = (peer.status(), peer.log());
    peer.receive(msg::snapshot(3, 1, 3, at(10, 3), &[1, 2, 3]))?;
    let is_unchanged = (peer.status(), peer.log()) == before;
    ensure!(
        STALE,
        is_unchanged,
        "in term 4 a snapshot of term 3 arrived; {}; its log is {}",
        peer.describe(),
        describe_log(&peer.log())
    );
    let sent = peer.take_messages();
    let has_current_term = sent.iter().all(|message| message.term == 4);
    ensure!(
        STALE,
        has_current_term,
        "in term 4 a snapshot of term 3 arrived from member 3; it sent {}",
        msg::describe_all(&sent)
    );
    Ok(())
}

/// > A follower must not reject an append that starts in the compacted part of its log.
///
/// > If its own commit index is higher, it may respond with that instead.
const APPEND_BELOW_SNAPSHOT: Promise = Promise::new(
    "§5.3, §7, 2c-snapshots.md#compaction, 2a-replication.md#append",
    "an append that begins before the follower's snapshot is not rejected, because the entries that the \
     snapshot covers are committed and therefore match every leader's log",
    "the leader would go further back, and fall back on a snapshot that the follower does not need",
);

/// The test delivers appends that start or end in the compacted part of the log.
pub fn append_below_the_snapshot_is_accepted() -> Check {
    let appends = [
        msg::append(2, 1, 4, at(5, 1), &[], 10),
        msg::append(2, 1, 4, at(5, 1), &[3, 3], 10),
        msg::append(2, 1, 4, at(8, 3), &[3, 3, 3, 3, 4], 10),
        msg::append(2, 1, 4, at(9, 3), &[], 10),
    ];
    for append in appends {
        let mut peer =
            Setup::raw(1, 3).compacted(at(10, 3)).log(&[3, 3]).hard(4, 0, 10).applied(10).start()?;
        let (append_text, end) = (msg::describe(&append), msg::end_of(&append));
        peer.receive(append)?;
        let sent = peer.take_messages_of_type(MsgAppendResponse);
        let is_in_range = |index: Index| (end.min(10)..=end.max(10)).contains(&index);
        let is_accepted =
            sent.len() == 1 && sent.iter().all(|response| !response.reject && is_in_range(response.index));
        ensure!(
            APPEND_BELOW_SNAPSHOT,
            is_accepted,
            "a follower with a snapshot at 10@3 (index@term) and the log 11@3 12@3 received {append_text}; \
             it sent {}",
            msg::describe_all(&sent)
        );
        let log = peer.log();
        let is_suffix_kept = log.starts_with(&[at(11, 3), at(12, 3)]);
        ensure!(
            APPEND_BELOW_SNAPSHOT,
            is_suffix_kept,
            "a follower with the log 11@3 12@3 (index@term) received {append_text}; now {}",
            describe_log(&log)
        );
    }
    situations::check_appends_after_snapshots(situations::FOLLOWERS)
}

/// > The caller may compact the log at any time, without telling Raft.
///
/// > The term at `first_index() - 1`, the last compacted entry, remains known.
///
/// > `Compacted` for an earlier index, and `Unavailable` for an index after the last entry.
const COMPACTED: Promise = Promise::new(
    "§7, 2c-snapshots.md#compaction, 2c-snapshots.md#invariants-to-keep-in-mind, raft::log::RaftLog::term",
    "entries that the application has compacted are no longer in the log; the term of the last compacted \
     entry is still known",
    "memory would grow forever, or appends right after the snapshot would be rejected",
);

/// The test compacts the log in several steps.
pub fn log_shrinks_when_the_host_compacts() -> Check {
    let mut peer = Setup::raw(1, 3).log(&[1, 1, 1, 2, 2, 2]).hard(2, 0, 6).start()?;
    for index in [3, 5, 6] {
        peer.compact(index)?;
        let status = peer.status();
        let is_compacted = status.first_index == index + 1 && status.last == at(6, 2);
        ensure!(
            COMPACTED,
            is_compacted,
            "the log was compacted up to {index}; its first index is {}, and its last entry is {:?}",
            status.first_index,
            status.last
        );
        let terms = [index - 1, index].map(|index| peer.core.log_term(index));
        let expected_term = Some(if index == 3 { 1 } else { 2 });
        ensure!(
            COMPACTED,
            terms == [None, expected_term],
            "the log was compacted up to {index}; the terms of entries {} and {index} are {terms:?}",
            index - 1
        );
    }
    peer.receive(msg::append(2, 1, 2, at(6, 2), &[2], 6))?;
    let is_rejected = peer.take_messages_of_type(MsgAppendResponse).iter().any(|response| response.reject);
    ensure!(
        COMPACTED,
        !is_rejected && peer.log() == [at(7, 2)],
        "the log was compacted up to 6, and then 7@2 (index@term) arrived; now the log is {}, and the \
         append was {}",
        describe_log(&peer.log()),
        if is_rejected { "rejected" } else { "accepted" }
    );
    compacted_entries_are_freed()
}

/// > A peer must also free its own copies of compacted entries.
///
/// > The tests compact 4,000 entries in small steps, and allow half of them to remain in memory.
const FREES_MEMORY: Promise = Promise::new(
    "§7, 2c-snapshots.md#compaction",
    "a peer frees its copies of the entries that the caller has compacted",
    "its memory would grow with every write, until the store crashes",
);

/// Tests that neither a follower nor a leader keeps compacted entries in memory.
fn compacted_entries_are_freed() -> Check {
    const ENTRIES: u64 = 4_000;
    const BATCH: usize = 200;
    const COMMAND: Bytes = Bytes::from_static(b"command");
    for mut peer in [follower(&[4], 1)?, Setup::raw(1, 1).leader()?] {
        let is_leader = peer.role() == Role::Leader;
        for prev in (1..ENTRIES).step_by(BATCH) {
            story::forget();
            let last = prev + BATCH as u64;
            if is_leader {
                story::note(format!("peer 1 is asked to propose {BATCH} commands"));
                for _ in 0..BATCH {
                    peer.answer = peer.core.propose(COMMAND);
                }
            } else {
                let mut append = msg::append(2, 1, 4, at(prev, 4), &[4; BATCH], last);
                append.entries.iter_mut().for_each(|entry| entry.data = COMMAND);
                peer.receive(append)?;
            }
            peer.tick(HEARTBEAT)?;
            peer.compact(last)?;
        }
        let copies = peer.core.copies_of(&COMMAND);
        ensure!(
            FREES_MEMORY,
            copies <= ENTRIES / 2,
            "the caller compacted {ENTRIES} entries, {BATCH} at a time, but the fields of peer 1 still hold \
             {copies} entries"
        );
    }
    Ok(())
}

/// > If that entry has been compacted, the leader calls `Storage::snapshot()` and sends the result in a
/// > `MsgSnapshot`.
///
/// > The leader continues with the entries after the snapshot.
const CATCHES_UP: Promise = Promise::new(
    "§7, 2c-snapshots.md#send",
    "a peer that was unreachable while the log was compacted gets a snapshot, then entries, and catches up \
     fully",
    "the peer would never catch up, and would add no fault tolerance",
);

/// The test lets a peer miss fifty entries, which are then compacted.
pub fn absent_peer_catches_up_by_snapshot() -> Check {
    let mut net = Net::raw(3)?;
    net.elect(1)?;
    net.propose(1, "a")?;
    net.isolate(3);
    for number in 0..50 {
        net.commit(1, &format!("p{number}"))?;
    }
    net.run_heartbeats(1, 1)?;
    for id in [1, 2] {
        let applied = net.peer(id).status().applied;
        net.peer(id).compact(applied)?;
    }
    net.heal();
    net.run_heartbeats(1, 4)?;
    net.propose(1, "b")?;
    net.run_heartbeats(1, 2)?;
    let digests: Vec<u64> = net.peers.values().map(|peer| peer.core.storage().durable().digest).collect();
    let digests_match = digests.windows(2).all(|pair| pair[0] == pair[1]);
    ensure!(
        CATCHES_UP,
        digests_match,
        "follower 3 rejoined 6 heartbeat intervals ago, but the state machines differ; the commit indexes are \
         {:?}, and the digests of the applied entries are {digests:x?}",
        net.commits()
    );
    let base = net.peer(3).core.storage().durable().base.index;
    ensure!(
        CATCHES_UP,
        base >= 50,
        "follower 3 missed 50 entries, which are now compacted; its snapshot is at index {base}"
    );
    net.isolate(2);
    net.elect(3)?;
    net.propose(3, "c")?;
    net.run_heartbeats(3, 1)?;
    let applied_data = net.applied_data(1);
    ensure!(
        CATCHES_UP,
        applied_data.last().is_some_and(|last| last == "c"),
        "the command c was proposed to leader 3; state now: {}; the last command that peer 1 applied is \
         {:?}",
        net.describe(),
        applied_data.last()
    );
    Ok(())
}

/// > If no message is lost, one snapshot is enough to bring a follower up to date.
const ONE_SNAPSHOT_SUFFICES: Promise = Promise::new(
    "§7, 2c-snapshots.md#send",
    "bringing one peer up to date takes one snapshot",
    "each further snapshot copies the whole state machine again",
);

/// The test counts the snapshots that a returning peer is sent on a lossless network.
pub fn one_snapshot_is_enough() -> Check {
    let mut net = Net::start((1..=3).map(|id| Setup::raw(id, 3)))?;
    net.elect(1)?;
    net.isolate(3);
    for number in 0..10 {
        net.commit(1, &format!("p{number}"))?;
    }
    net.peer(1).compact(11)?;
    net.heal();
    let mut snapshots = 0;
    for _ in 0..30 {
        net.peer(1).tick(1)?;
        for _ in 0..1000 {
            let sent = net.collect();
            if sent.is_empty() {
                break;
            }
            for message in sent {
                snapshots += u64::from(msg::is(&message, MsgSnapshot));
                net.peer(message.to).receive(message)?;
            }
        }
    }
    let (first, third) = (net.peer(1).log(), net.peer(3).status());
    ensure!(
        ONE_SNAPSHOT_SUFFICES,
        third.last == at(11, 1),
        "the log has 11 entries of term 1; the last entry of follower 3 is {:?}, and the log of leader 1 is \
         {}",
        third.last,
        describe_log(&first)
    );
    measure(Cost { snapshots: Rate { spent: snapshots, units: 1 }, ..Cost::default() });
    ensure!(ONE_SNAPSHOT_SUFFICES, snapshots == 1, "follower 3 was sent {snapshots} snapshots");
    let applied_text = describe_entries(&net.peer(3).applied);
    let has_reapplied = net.peer(3).applied.iter().any(|entry| entry.index > 1);
    ensure!(
        ONE_SNAPSHOT_SUFFICES,
        !has_reapplied,
        "follower 3 had entry 1 before it received the snapshot at index 11; it applied {applied_text}"
    );
    Ok(())
}
