//! Tests of the entries in a `Ready`: those to persist, and the committed ones to apply.

use proto::eraftpb::Message;
use raft::{Index, Role};

use super::{expect_ready, pending_ready, persist_and_advance};
use crate::unit::fixture::Setup;
use crate::unit::kinds;
use crate::unit::model_follower::ModelFollower;
use crate::unit::msg::{at, describe_entries, describe_log, ids};
use crate::unit::net::Net;
use crate::unit::{Check, Convention, Promise, advise, ensure, msg, situations};

/// > `advance(ready)` reports that the writes of that `Ready` are durable. Its entries are not returned for
/// > writing again.
///
/// > Nothing is returned for writing, because the log is already on disk.
const RETURNS_UNPERSISTED_ENTRIES: Promise = Promise::new(
    "2a-rawnode.md#advance, 2a-rawnode.md#restart",
    "a Ready contains exactly the entries that are not persisted yet. Entries count as persisted if they \
     were on disk at the start, or in an earlier Ready that was passed to advance()",
    "each Ready would write the whole log, or overwrite what is on disk",
);

/// The test starts with persisted entries, then proposes new ones one at a time.
pub fn entries_are_handed_out_until_stored() -> Check {
    let mut peer = Setup::raw(1, 3).log(&[1, 1, 1]).start()?;
    peer.win_election()?;
    for (index, data) in [(5, "a"), (6, "b")] {
        peer.answer = peer.call().propose(data);
        let ready = expect_ready(RETURNS_UNPERSISTED_ENTRIES, &mut peer, "an entry was proposed")?;
        let entries_text = describe_entries(&ready.entries);
        let has_expected_entries = ready.entries.iter().map(|entry| entry.index).eq([index]);
        ensure!(
            RETURNS_UNPERSISTED_ENTRIES,
            has_expected_entries,
            "entries up to {} are persisted, and one more was proposed; the Ready's entries are \
             {entries_text}",
            index - 1
        );
        persist_and_advance(&mut peer, ready);
    }
    let pending = pending_ready(&mut peer).entries;
    ensure!(
        RETURNS_UNPERSISTED_ENTRIES,
        pending.is_empty(),
        "all entries are persisted, but another Ready contains {}",
        describe_entries(&pending)
    );
    Ok(())
}

/// > The peer can receive ticks, messages and proposals between `ready()` and `advance()`. The messages and
/// > entries that they produce belong to the next `Ready`.
const KEEPS_ENTRIES_BEFORE_ADVANCE: Promise = Promise::new(
    "2a-rawnode.md#advance",
    "advance() marks only the entries of its own Ready as persisted; entries that were appended after \
     ready() are in the next Ready",
    "entries would be acknowledged without being persisted",
);

pub fn entries_appended_in_between_are_kept() -> Check {
    let mut peer = Setup::raw(1, 3).start()?;
    peer.answer = peer.call().campaign();
    let ready = expect_ready(KEEPS_ENTRIES_BEFORE_ADVANCE, &mut peer, "the peer campaigned")?;
    persist_and_advance(&mut peer, ready);
    peer.answer = peer.call().step(msg::grant(2, 1, 1));
    let first =
        expect_ready(KEEPS_ENTRIES_BEFORE_ADVANCE, &mut peer, "the peer was elected, and appended an entry")?;
    peer.answer = peer.call().propose("a");
    peer.answer = peer.call().propose("b");
    persist_and_advance(&mut peer, first);
    let second = expect_ready(
        KEEPS_ENTRIES_BEFORE_ADVANCE,
        &mut peer,
        "two entries were proposed between ready() and advance()",
    )?;
    let entries_text = describe_entries(&second.entries);
    let has_expected_entries = second.entries.iter().map(|entry| entry.index).eq([2, 3]);
    ensure!(
        KEEPS_ENTRIES_BEFORE_ADVANCE,
        has_expected_entries,
        "entries 2 and 3 were proposed between ready() and advance(); the next Ready's entries: \
         {entries_text}"
    );
    Ok(())
}

/// > If an entry is overwritten during that time, the next `Ready` contains its replacement.
const REPLACED: Promise = Promise::new(
    "§5.3, 2a-rawnode.md#advance",
    "if a newer leader replaces entries while they are being persisted, the next Ready contains the \
     replacements",
    "the disk would keep entries that have been replaced in the in-memory log",
);

/// The test delivers a new leader's append between `ready()` and `advance()`.
pub fn entries_replaced_in_between_are_kept() -> Check {
    let mut peer = Setup::raw(1, 3).start()?;
    peer.answer = peer.call().step(msg::append(2, 1, 1, at(0, 0), &[1, 1, 1], 0));
    let first = expect_ready(REPLACED, &mut peer, "an append arrived")?;
    peer.answer = peer.call().step(msg::append(3, 1, 2, at(1, 1), &[2, 2], 0));
    persist_and_advance(&mut peer, first);
    let second =
        expect_ready(REPLACED, &mut peer, "two entries were replaced between ready() and advance()")?;
    let entries_text = describe_entries(&second.entries);
    persist_and_advance(&mut peer, second);
    let log = describe_log(&peer.log());
    ensure!(
        REPLACED,
        peer.log() == ids(&[1, 2, 2]),
        "the Ready had 1@1 2@1 3@1 (index@term), and 2@2 3@2 arrived before advance(). The next Ready's \
         entries are {entries_text}, and the disk holds {log}"
    );
    situations::check_readys(situations::UNPERSISTED)
}

/// > Each committed entry is returned once, even if the state machine has not applied it yet.
const COMMITTED_RETURNED_ONCE: Promise = Promise::new(
    "2a-rawnode.md#advance",
    "each committed entry is returned once and in order, regardless of the state machine's progress",
    "a state machine that applies on another thread would get its entries twice",
);

/// > The `applied` index is the one that the caller last passed to `advance_apply`.
const APPLIED: Promise = Promise::new(
    "2a-rawnode.md#advance",
    "status().applied is the index that was last passed to advance_apply()",
    "entries would count as applied while the state machine still works on them",
);

/// The test takes several `Ready`s before it reports any entry as applied.
pub fn committed_entries_are_handed_out_once() -> Check {
    let mut peer = Setup::raw(1, 3).start()?;
    let mut returned: Vec<Index> = Vec::new();
    for (prev, commit) in [(0, 1), (1, 1), (2, 3), (3, 4)] {
        let term = u64::from(prev > 0);
        peer.answer = peer.call().step(msg::append(2, 1, 1, at(prev, term), &[1], commit));
        // An entry may be returned for applying in the `Ready` that persists it, or in the next one.
        for _ in 0..3 {
            if peer.core.has_ready() {
                let ready = peer.call().ready();
                returned.extend(ready.committed_entries.iter().map(|entry| entry.index));
                persist_and_advance(&mut peer, ready);
            }
        }
        let applied = peer.status().applied;
        ensure!(APPLIED, applied == 0, "nothing was reported as applied; status().applied is {applied}");
    }
    ensure!(
        COMMITTED_RETURNED_ONCE,
        returned == [1, 2, 3, 4],
        "the appends carried the commit index 4, and no entry was reported as applied; the Readys returned the indexes \
         {returned:?} for applying"
    );
    for index in [2, 4] {
        peer.call().advance_apply(index);
        let applied = peer.status().applied;
        ensure!(APPLIED, applied == index, "after advance_apply({index}), status().applied is {applied}");
        let repeated = pending_ready(&mut peer).committed_entries;
        ensure!(
            COMMITTED_RETURNED_ONCE,
            repeated.is_empty(),
            "after advance_apply({index}), another Ready contains {}",
            describe_entries(&repeated)
        );
    }
    situations::check_readys_of_a_new_group()
}

/// > It is never returned for applying before it has been returned for writing, although both can happen in
/// > the same `Ready`.
const PERSIST_BEFORE_APPLY: Promise = Promise::new(
    "2a-rawnode.md#advance",
    "an entry is not returned for applying before it is returned for persisting",
    "after a crash the state machine would be ahead of the log",
);

/// Handles the `Ready`s of followers and of a single voter, and checks that each entry is persisted before it
/// is applied.
pub fn committed_entries_are_on_disk() -> Check {
    for voters in [1, 3] {
        let mut peer = Setup::raw(1, voters).start()?;
        for number in 1..=4_u64 {
            if voters == 1 {
                peer.answer = if number == 1 { peer.call().campaign() } else { peer.call().propose("a") };
            } else {
                let prev = at(number - 1, u64::from(number > 1));
                peer.answer = peer.call().step(msg::append(2, 1, 1, prev, &[1], number));
            }
            for _ in 0..3 {
                if !peer.core.has_ready() {
                    break;
                }
                let ready = peer.call().ready();
                peer.persist_ready(&ready);
                let disk = peer.log();
                let stored =
                    ready.committed_entries.iter().all(|entry| disk.contains(&at(entry.index, entry.term)));
                let (committed_text, log) = (describe_entries(&ready.committed_entries), describe_log(&disk));
                ensure!(
                    PERSIST_BEFORE_APPLY,
                    stored,
                    "the Ready returns {committed_text} for applying, but by then the disk holds only {log}"
                );
                peer.call().advance(ready);
            }
            ensure!(
                PERSIST_BEFORE_APPLY,
                peer.commit() == number,
                "{number} entries should be committed; state now: {}",
                peer.describe()
            );
        }
    }
    Ok(())
}

/// > The committed entries in one `Ready` total at most `max_ready_bytes`, but there is always at least one
/// > if any is waiting.
const LIMIT: Promise = Promise::new(
    "2a-rawnode.md#ready",
    "a Ready's committed entries have at most max_ready_bytes of data, but a Ready always contains at least \
     one entry if any is waiting to be applied",
    "a restarted peer would apply its whole log at once, and block the store's other peers",
);

/// The test checks several size limits with many committed entries, both at startup and later.
pub fn committed_entries_respect_the_limit() -> Check {
    for limit in [0, 9, 12, 1 << 20] {
        let mut setup = Setup::raw(1, 3).log(&[1; 9]).hard(1, 0, 9);
        setup.config.max_ready_bytes = limit;
        let mut peer = setup.start()?;
        let applied: Vec<Index> = peer.applied.iter().map(|entry| entry.index).collect();
        ensure!(
            LIMIT,
            applied.iter().copied().eq(1..=9),
            "9 entries are committed, and max_ready_bytes is {limit}; returned for applying: {applied:?}"
        );
        peer.answer = peer.call().step(msg::append(2, 1, 1, at(9, 1), &[1; 9], 18));
        let mut returned_count = 0;
        while peer.core.has_ready() && returned_count < 9 {
            let ready = peer.call().ready();
            let count = ready.committed_entries.len();
            let other_work = !ready.entries.is_empty() || !ready.messages.is_empty();
            ensure!(
                LIMIT,
                count >= 1 || other_work,
                "{} committed entries remain to be applied, but the Ready contains none",
                9 - returned_count
            );
            // Entries 10 to 18 have 4 bytes each.
            let fits = count == 1 || count as u64 * 4 <= limit;
            ensure!(
                LIMIT,
                fits,
                "one Ready contains {count} committed entries of 4 bytes, but max_ready_bytes is {limit}"
            );
            returned_count += count;
            persist_and_advance(&mut peer, ready);
        }
        ensure!(
            LIMIT,
            returned_count == 9,
            "an append carried 9 entries and their commit index, but the Readys returned {returned_count} for applying"
        );
    }
    Ok(())
}

/// > It rejects local message types with an error, and changes nothing.
///
/// > Only a forwarded `MsgPropose` may be accepted.
const REJECTS_LOCAL_MESSAGES: Promise = Promise::new(
    "2a-rawnode.md#step",
    "step() rejects local message types other than MsgPropose with an error, and changes no state",
    "any peer could force elections",
);

/// > A message from an older term is not an error.
const STALE: Promise = Promise::new(
    "2a-rawnode.md#step",
    "step() returns Ok for a message of an older term",
    "delayed messages are normal, but the caller would treat them as a fault",
);

/// > `Malformed` for a message that no correct peer of this group could have sent. This includes a message
/// > for another peer, a message from this peer itself (except `MsgTransferLeader`), and a request with term
/// > 0.
const REJECTS_MALFORMED: Convention = Convention::new(
    "raft::raw_node::RawNode::step",
    "step() returns an error for a message that no correct peer can have sent: one addressed \
     to another peer, one from the receiver itself, or one with term 0",
    "a peer with another peer's disk or with corrupted memory would go unnoticed",
);

/// The test passes `step` local message types, with and without a term, and messages that no correct peer can
/// send.
pub fn local_messages_are_refused() -> Check {
    for (kind, term) in kinds::never_sent().flat_map(|kind| [(kind, 0), (kind, 1)]) {
        for is_leader in [false, true] {
            let mut peer = Setup::raw(1, 3).hard(1, 0, 0).start()?;
            if is_leader {
                peer.win_election()?;
                peer.take_messages();
            }
            let before = (peer.status(), peer.log());
            let is_rejected = peer.call().step(Message { from: 2, term, ..msg::local(kind, 1) }).is_err();
            peer.handle_readys()?;
            let (name, sent) = (kind.as_str_name(), peer.take_messages());
            ensure!(
                REJECTS_LOCAL_MESSAGES,
                is_rejected,
                "the local message type {name} arrived from member 2, and step() accepted it"
            );
            let is_unchanged = (peer.status(), peer.log()) == before && sent.is_empty();
            let sent_text = msg::describe_all(&sent);
            ensure!(
                REJECTS_LOCAL_MESSAGES,
                is_unchanged,
                "the local message type {name} arrived from member 2; now {}; it sent {sent_text}",
                peer.describe()
            );
        }
    }
    let mut peer = Setup::raw(1, 3).hard(5, 0, 0).start()?;
    for kind in kinds::network_types() {
        // The message has an older term, so it has no effect.
        peer.receive(kinds::sample(kind, 2, 1, 4))?;
        let (name, result) = (kind.as_str_name(), &peer.answer);
        ensure!(
            STALE,
            result.is_ok(),
            "{name} of an older term arrived from member 2; step() should return Ok, but returned {result:?}"
        );
    }
    for message in [msg::heartbeat(2, 3, 5, 0), msg::heartbeat(1, 1, 5, 0), msg::vote(2, 1, 0, at(0, 0))] {
        let message_text = msg::describe(&message);
        let mut peer = Setup::raw(1, 3).hard(5, 0, 0).start()?;
        if peer.receive_allowing_panic(message) {
            advise!(
                REJECTS_MALFORMED,
                peer.answer.is_err(),
                "peer 1 received {message_text}, and step() returned Ok"
            );
        } else {
            REJECTS_MALFORMED.note(format!("peer 1 received {message_text}, and step() panicked"));
        }
    }
    situations::check_local_messages()
}

/// > `propose` returns the result of Raft's own handler.
const PROPOSE_RETURNS_ERROR: Promise = Promise::new(
    "2a-rawnode.md#step",
    "propose() appends an entry on the leader, and returns the error if Raft rejects the proposal",
    "the client would wait for an entry that is in no log",
);

/// Tests that `RawNode::propose` has the same result as a proposal to `Raft` itself, in each role.
pub fn refused_proposal_is_an_error() -> Check {
    let propose = |setup: Setup, role| -> Check<(bool, bool)> {
        let mut peer = setup.hard(1, 0, 0).start()?;
        match role {
            "candidate" => peer.campaign()?,
            "leader" => peer.win_election()?,
            _ => peer.receive(msg::heartbeat(2, 1, 1, 0))?,
        }
        let before = peer.status().last.index;
        peer.propose("a")?;
        Ok((peer.answer.is_ok(), peer.status().last.index > before))
    };
    for role in ["follower", "candidate", "leader"] {
        let (is_ok, _) = propose(Setup::bare(1, 3), role)?;
        let (expected, actual) = ((is_ok, role == "leader"), propose(Setup::raw(1, 3), role)?);
        ensure!(
            PROPOSE_RETURNS_ERROR,
            actual == expected,
            "a {role} was asked to propose; (whether propose() returned Ok, whether an entry was appended) is \
             {actual:?} instead of {expected:?}"
        );
    }
    Ok(())
}

/// > If every peer's caller runs the loop above, the group elects a leader, replicates entries and applies
/// > them.
const GROUP_REPLICATES: Promise = Promise::new(
    "2a-rawnode.md#ready",
    "a group that is driven by Ready and advance alone elects a leader, replicates, and applies everywhere",
    "the store could not use this Raft implementation",
);

/// The test drives a group of three through `RawNode`, and then one leader with model followers.
pub fn group_works_through_ready() -> Check {
    let mut net = Net::raw(3)?;
    net.elect(1)?;
    for data in ["a", "b"] {
        net.propose(1, data)?;
    }
    net.elect(3)?;
    net.propose(3, "c")?;
    net.run_heartbeats(3, 2)?;
    for id in 1..=3 {
        let applied = net.applied_data(id);
        ensure!(GROUP_REPLICATES, applied == ["a", "b", "c"], "peer {id} applied the commands {applied:?}");
    }
    let mut peer = Setup::raw(1, 3).start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &[]), ModelFollower::new(3, &[])];
    peer.exchange_with(&mut models)?;
    peer.propose("a")?;
    peer.exchange_for(1, &mut models)?;
    let logs_match = models.iter().all(|model| model.entries() == peer.disk_entries() && model.commit == 2);
    ensure!(
        GROUP_REPLICATES,
        logs_match && peer.role() == Role::Leader,
        "one command was proposed; state now: {}; {}",
        peer.describe(),
        ModelFollower::describe_all(&models)
    );
    situations::check_readys(situations::FOLLOWERS)?;
    situations::check_readys(situations::CAMPAIGNERS)?;
    situations::readys_of_a_leader()
}
