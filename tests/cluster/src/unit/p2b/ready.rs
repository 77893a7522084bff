//! Tests of the two steps in which a peer handles a `Ready`: persisting it, and then sending its messages and
//! applying its committed entries.

use kv::engine::Cf;
use kv::raftstore::system::Job;
use proto::eraftpb::{Message, MessageType};
use raft_tests::unit::msg;

use super::answers::TERM;
use crate::unit::fixture::halves::Halves;
use crate::unit::fixture::power::{Db, DiskOp, Tail};
use crate::unit::fixture::store::{Setup, Store, answer_of};
use crate::unit::fixture::words::{
    INIT, ME, THREE, TWO, apply_state, command, data, entries, hard_state, pairs, put, put_entry, raft_state,
};
use crate::unit::{Check, Promise, advise, ensure, story};

/// > A message is sent only after the state that it depends on is durable.
///
/// > This function applies no entries, and sends no messages that depend on `writes`.
const DURABLE: Promise = Promise::new(
    "2b-store.md#invariants-to-keep-in-mind, kv::raftstore::operation::ready::Peer::handle_raft_ready_append",
    "a peer sends no message and applies no entry of a Ready before the Ready's writes are durable",
    "a power loss would undo state that other peers rely on",
);

/// Covers an election, appends and a vote.
pub fn nothing_is_sent_before_it_is_durable() -> Check {
    let mut leader = Setup::new(3).leader()?;
    leader.submit(command(&[put("a", "1")]));
    leader.replicate()?;
    leader.has_not_lied()?;
    let mut follower = Setup::new(3).follower()?;
    follower.deliver_append(6, (INIT, 5), &entries(6, &[6, 6]), 6);
    follower.run_until_idle()?;
    follower.deliver_append(7, (6, 6), &entries(7, &[7, 7]), 7);
    follower.run_until_idle()?;
    follower.has_not_lied()?;
    let mut voter = Setup::new(3).start_ready_to_vote()?;
    voter.deliver(msg::vote(THREE, ME, 9, msg::at(5, 5)));
    voter.run_until_idle()?;
    let granted = voter.take_messages().iter().any(|sent| sent.to == THREE && sent.term == 9 && !sent.reject);
    ensure!(
        SENDS_AND_APPLIES,
        granted,
        "peer {THREE} requested a vote in term 9 with an up-to-date log, but did not get it"
    );
    voter.has_not_lied()
}

/// Sends a follower three messages, and runs it after each: a vote request, an append of three entries, and
/// an append of a fourth. None is committed, so the test does not need the apply FSM.
fn send_follower_messages(store: &mut Store) -> Check {
    store.deliver(msg::vote(TWO, ME, 6, msg::at(5, 5)));
    store.run_until_idle()?;
    store.deliver_append(6, (INIT, 5), &entries(6, &[6, 6, 6]), INIT);
    store.run_until_idle()?;
    store.deliver_append(6, (8, 6), &entries(9, &[6]), INIT);
    store.run_until_idle()
}

/// > A message is sent only after the state that it depends on is durable.
///
/// > Adds everything in `ready` that must be persisted to the round's writes.
const SENT_STATE_SURVIVES: Promise = Promise::new(
    "2b-store.md#invariants-to-keep-in-mind, 2b-store.md#sync, 2b-store.md#ready, \
     kv::raftstore::peer_storage::ready::PeerStorage::save_ready_state",
    "a vote or acknowledgement that was sent survives a power loss at any later moment",
    "a term could have two leaders, or a committed entry could be lost",
);

/// Tests that votes and acknowledged entries survive a power loss after any write or sync, with every
/// combination of surviving unsynced writes.
pub fn promises_survive_a_power_cut_anywhere() -> Check {
    let mut baseline = Setup::new(3).start_ready_to_vote()?;
    baseline.disks.power.forget();
    send_follower_messages(&mut baseline)?;
    let calls = baseline.disks.power.calls();
    ensure!(SENT_STATE_SURVIVES, calls > 0, "the peer voted and accepted entries, but wrote nothing");
    for cut in 0..=calls {
        let mut store = Setup::new(3).start_ready_to_vote()?;
        store.disks.power.cut_after(cut);
        story::note(format!("power fails after {cut} writes and syncs"));
        send_follower_messages(&mut store)?;
        let sent = store.take_messages();
        for raft in Tail::ALL {
            for kv in Tail::ALL {
                let restarted = store.copy_after_power_loss(raft, kv)?;
                check_state_survived(&sent, &restarted)?;
            }
        }
    }
    Ok(())
}

/// Checks that a restarted store still has the term, vote and entries that its `sent` messages depended on.
fn check_state_survived(sent: &[Message], restarted: &Store) -> Check {
    let image = restarted.disks.raft.image();
    let (state, last) = (hard_state(&image), raft_state(&image).last_index);
    for message in sent.iter().filter(|message| !message.reject) {
        let description = msg::describe(message);
        let term = state.term >= message.term;
        ensure!(
            SENT_STATE_SURVIVES,
            term,
            "the peer sent {description}; after the power loss it is in term {}",
            state.term
        );
        match message.msg_type() {
            MessageType::MsgRequestVoteResponse => {
                let voted = state.term > message.term || state.vote == message.to;
                ensure!(
                    SENT_STATE_SURVIVES,
                    voted,
                    "the peer sent {description}; after the power loss its vote is for peer {}",
                    state.vote
                );
            }
            MessageType::MsgAppendResponse => {
                ensure!(
                    SENT_STATE_SURVIVES,
                    message.index <= last,
                    "the peer sent {description}; after the power loss its log ends at index {last}"
                );
            }
            _ => {}
        }
    }
    Ok(())
}

/// > The applied index must therefore never be ahead of the persisted log.
///
/// > The round syncs raftdb exactly if the `Ready` of at least one of its peers requires it.
const LOG_FIRST: Promise = Promise::new(
    "2b-store.md#invariants-to-keep-in-mind, 2b-store.md#sync, 2b-store.md#ready, \
     kv::raftstore::peer_storage::ready::PeerStorage::save_ready_state",
    "entries are applied only after they are durable in the peer's own log",
    "after a power loss the data would be ahead of the log, and the store could not start",
);

/// The test sends entries that are already committed, so that one `Ready` both saves and applies them.
pub fn nothing_is_applied_before_it_is_durable() -> Check {
    let mut store = Setup::new(3).follower()?;
    store.disks.power.forget();
    store.deliver_append(6, (INIT, 5), &entries(6, &[6, 6, 6]), 8);
    store.run_until_idle()?;
    let (mut written, mut synced) = (INIT, INIT);
    for disk_op in store.disks.power.disk_ops() {
        match disk_op {
            DiskOp::Wrote(Db::Raft, batch) => {
                let mut image = crate::disk::Image::default();
                image.write(&batch);
                written = written.max(raft_state(&image).last_index);
            }
            DiskOp::Synced(Db::Raft) => synced = written,
            DiskOp::Wrote(Db::Kv, batch) => {
                let mut image = crate::disk::Image::default();
                image.write(&batch);
                let applied = apply_state(&image).applied_index;
                ensure!(
                    LOG_FIRST,
                    applied <= synced,
                    "applied index {applied} was written to kvdb while the log was durable only up to index \
                     {synced}"
                );
            }
            DiskOp::Synced(Db::Kv) => {}
        }
    }
    ensure!(
        LOG_FIRST,
        synced == 8,
        "three entries up to index 8 arrived, but the log is durable only up to index {synced}"
    );
    Ok(())
}

pub fn nothing_leaves_between_the_halves() -> Check {
    let mut peer = Halves::new()?;
    let mut append = msg::append(TWO, ME, 7, msg::at(INIT, 5), &[], 8);
    append.entries = entries(6, &[6, 6, 6]);
    peer.receive(append);
    let writes = peer.collect_ready();
    let output = peer.take_output();
    ensure!(
        DURABLE,
        output.is_empty(),
        "an append arrived; before anything was written, the peer {}",
        output.join("; ")
    );

    // The saved entries may be returned as committed in this round or in a later one.
    peer.finish_ready(writes);
    for _ in 0..3 {
        let writes = peer.collect_ready();

        peer.finish_ready(writes);
    }
    let output = peer.take_output();
    let (sent, to_apply): (Vec<&String>, Vec<&String>) =
        output.iter().partition(|line| line.starts_with("sent"));
    ensure!(
        SENDS_AND_APPLIES,
        !sent.is_empty(),
        "an append was received and written, but the peer sent no response"
    );
    let passed = Vec::from_iter(to_apply.iter().filter_map(|line| line.split(['[', ']']).nth(1))).join(" ");
    ensure!(
        SENDS_AND_APPLIES,
        passed.split_whitespace().eq(["6@6", "7@6", "8@6"]),
        "entries 6 to 8 are written and committed, but the peer sent [{passed}] to the apply FSM"
    );
    let applied = peer.applied();
    ensure!(
        WAITS_FOR_APPLY,
        applied <= INIT,
        "the apply FSM has not run, and is at index {INIT}, but Raft's applied index is {applied}"
    );
    let wrong_term = to_apply.iter().find(|line| !line.ends_with("term 7"));
    advise!(TERM, wrong_term.is_none(), "the peer is in term 7, but {}", wrong_term.map_or("", |line| line));
    let repeated_ops = peer.collect_ready().raft.ops().len();
    ensure!(
        ADVANCED,
        repeated_ops < 3,
        "entries 6 to 8 were persisted four rounds ago, but the next round has {repeated_ops} more writes to \
         raftdb"
    );
    single_voter_waits_for_its_write()?;
    peer_writes_nothing_to_kvdb()
}

/// > This function applies no entries, and sends no messages that depend on `writes`.
///
/// > Without one, the apply state is not written, because the apply FSM may have stored a newer one.
const NO_APPLY_STATE: Promise = Promise::new(
    "kv::raftstore::operation::ready::Peer::handle_raft_ready_append, \
     kv::raftstore::peer_storage::ready::PeerStorage::save_ready_state",
    "only the apply FSM records committed entries in kvdb: a Ready without a snapshot writes nothing there",
    "an older applied index would make a restart repeat entries, and a newer one would make it skip them",
);

/// Checks that the peer FSM adds no writes for kvdb when it passes on committed entries.
fn peer_writes_nothing_to_kvdb() -> Check {
    if super::save::entries_and_hard_state_are_saved().is_err() {
        // That test reports the same fault in `save_ready_state`.
        return Ok(());
    }
    story::forget();
    let mut peer = Halves::new()?;
    let mut append = msg::append(TWO, ME, 6, msg::at(INIT, 5), &[], 6);
    append.entries = entries(6, &[6]);
    peer.receive(append);
    for _ in 0..2 {
        let writes = peer.collect_ready();
        ensure!(
            NO_APPLY_STATE,
            writes.kv.is_empty(),
            "entry 6 is committed, but not applied; the peer adds writes for kvdb to the round"
        );
        peer.finish_ready(writes);
    }
    Ok(())
}

/// Checks that the only peer of a region, which commits its first entry without any response, does not apply it
/// before it is written.
fn single_voter_waits_for_its_write() -> Check {
    let mut peer = Halves::of(1)?;
    peer.campaign();
    for _ in 0..4 {
        let writes = peer.collect_ready();
        let output = peer.take_output();
        ensure!(
            DURABLE,
            output.is_empty(),
            "before its writes were durable, the only peer {}",
            output.join("; ")
        );
        peer.finish_ready(writes);
        peer.take_output();
    }
    Ok(())
}

/// > Its remaining messages reach the transport, and its committed entries the apply FSM, each once.
const SENDS_AND_APPLIES: Promise = Promise::new(
    "kv::raftstore::operation::ready::Peer::post_raft_ready",
    "the messages of a Ready are sent, and its committed entries are applied",
    "the leader would wait for a response that was created but never sent",
);

/// > The peer's storage and Raft both treat its contents as persisted.
const ADVANCED: Promise = Promise::new(
    "kv::raftstore::operation::ready::Peer::post_raft_ready, 2b-store.md#ready",
    "a peer tells Raft that a Ready is persisted, by calling advance",
    "Raft would return the same entries in every Ready, and the store would spin forever",
);

/// Tests that a `Ready` with both messages and committed entries is handled completely. Such a `Ready`
/// results from an append that adds a new entry and commits an older one.
pub fn messages_and_committed_entries_go_together() -> Check {
    let mut store = Setup::new(3).follower()?;
    store.deliver_append(6, (INIT, 5), &[put_entry(6, 6, "a", "1")], INIT);
    store.run_until_idle()?;
    store.take_messages();
    store.deliver_append(6, (6, 6), &[put_entry(7, 6, "b", "2")], 6);
    store.run_until_idle()?;
    let sent = store.take_messages();
    let responded = sent.iter().any(|message| {
        message.msg_type() == MessageType::MsgAppendResponse && !message.reject && message.index == 7
    });
    ensure!(
        SENDS_AND_APPLIES,
        responded,
        "an append carried entry 7 and committed entry 6; the follower sent {}",
        msg::describe_all(&sent)
    );
    let found = data(&store.data(), Cf::Default);
    ensure!(SENDS_AND_APPLIES, found == pairs(&[("a", "1")]), "entry 6 was committed; the data is {found:?}");
    Ok(())
}

/// > Each entry is sent once, in order and without gaps.
///
/// > Also records the entries in `self.handed`
///
/// > Work that Raft still has is done even if no further message or tick arrives.
const APPLIED_ONCE: Promise = Promise::new(
    "kv::raftstore::operation::ready::Peer::apply_committed, \
     kv::raftstore::operation::ready::Peer::post_raft_ready",
    "committed entries reach the apply FSM exactly once, in order, and without gaps",
    "replicas would differ forever",
);

/// The test advances the commit index by several entries, by one, by none, and by thousands.
pub fn committed_entries_are_handed_on_in_order() -> Check {
    let mut store = Setup::new(3).follower()?;
    let puts: Vec<_> = (6..=3_000).map(|index| put_entry(index, 6, "k", &format!("{index}"))).collect();
    store.deliver_append(6, (INIT, 5), &puts, INIT);
    store.run_until_idle()?;
    for commit in [8, 9, 9, 13, 3_000] {
        store.deliver_append(6, (commit, 6), &[], commit);
        store.run_until_idle()?;
        let value = commit.to_string();
        let (found, applied) = (data(&store.data(), Cf::Default), apply_state(&store.data()).applied_index);
        ensure!(
            APPLIED_ONCE,
            found == pairs(&[("k", &value)]) && applied == commit,
            "entries up to {commit} are committed, and each writes its own index as the value; the applied \
             index is {applied}, and the data is {found:?}"
        );
        store.wake_peer()?;
        let reported = store.applied();
        ensure!(
            APPLIED_ONCE,
            reported == commit,
            "entry {commit} is applied, but the peer's applied index is {reported}"
        );
    }
    raft_waits_for_the_apply_fsm()
}

/// > Do not call `advance_apply` yourself. The given code calls it when the apply FSM reports its progress.
const WAITS_FOR_APPLY: Promise = Promise::new(
    "2b-store.md#ready",
    "Raft learns that an entry is applied only when the apply FSM reports it",
    "Raft would return committed entries without limit while the apply FSM lags, and accept a membership \
     change before the previous one is applied",
);

/// Checks that Raft's applied index stands still while the apply FSM is paused, over three commits on a
/// follower, on a leader, and on the only peer of a region.
fn raft_waits_for_the_apply_fsm() -> Check {
    let is_apply = |job: &Job| matches!(job, Job::Apply(_));
    for (peers, is_leader) in [(3, false), (3, true), (1, true)] {
        let mut store =
            if is_leader { Setup::new(peers).start_as_leader()? } else { Setup::new(peers).follower()? };
        story::note("the apply FSM is paused".to_owned());
        for _ in 0..3 {
            if is_leader {
                store.submit(command(&[put("a", "1")]));
            } else {
                let last = store.last_index();
                store.deliver_append(6, (last, last.min(6)), &entries(last + 1, &[6]), last + 1);
            }
            store.run_except(is_apply)?;
            store.take_messages().iter().filter_map(answer_of).for_each(|response| store.deliver(response));
            store.run_except(is_apply)?;
            let reported = store.status().map_or(0, |status| status.raft.applied);
            let applied = apply_state(&store.data()).applied_index;
            ensure!(
                WAITS_FOR_APPLY,
                reported <= applied,
                "the apply FSM is paused at index {applied}, but Raft's applied index is {reported}"
            );
        }
    }
    Ok(())
}

/// > Work that Raft still has is done even if no further message or tick arrives.
///
/// > The command that waits for exactly this entry gets the result, once the batch is written
const POLLED_AGAIN: Promise = Promise::new(
    "kv::raftstore::operation::ready::Peer::post_raft_ready, \
     kv::raftstore::operation::apply_committed::Apply::apply_entry",
    "a peer that has more to do after handling a Ready is polled again, without waiting for a message or a \
     tick",
    "a region with a single peer gets no messages: its clients would wait for the next tick, or forever",
);

/// Tests that when handling one `Ready` produces another, the peer handles the new one without waiting for a
/// tick or a message. The test sends puts to a one-peer region and never ticks it. Each put can therefore
/// succeed only if the peer continues by itself.
pub fn lone_peer_goes_on_by_itself() -> Check {
    let mut store = Setup::new(1).start_as_leader()?;
    for n in 1..=3 {
        let reply = store.submit(command(&[put("a", &n.to_string())]));
        store.run_until_idle()?;
        ensure!(
            POLLED_AGAIN,
            reply.succeeded(),
            "a leader that is the only peer received a put, and no tick passed; the client got {}",
            reply.describe()
        );
    }
    Ok(())
}

/// > Its remaining messages reach the transport, and its committed entries the apply FSM, each once.
///
/// > The command that waits for exactly this entry gets the result, once the batch is written
const HANDLES_ALL_WORK: Promise = Promise::new(
    "kv::raftstore::operation::ready::Peer::post_raft_ready, \
     kv::raftstore::operation::apply_committed::Apply::apply_entry",
    "a peer sends, commits and applies everything that is due in one poller iteration, in any combination",
    "a follower would lag until the next message or tick made the leader act",
);

pub fn a_round_may_commit_and_propose() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    let first = store.submit(command(&[put("a", "1")]));
    store.run_until_idle()?;
    let responses: Vec<Message> = store.take_messages().iter().filter_map(answer_of).collect();
    responses.into_iter().for_each(|response| store.deliver(response));
    let second = store.submit(command(&[put("b", "2")]));
    store.replicate()?;
    for _ in 0..10 {
        // A leader that sends one message at a time may need its next heartbeat to go on.
        store.run_ticks(1)?;
        store.replicate()?;
    }
    ensure!(HANDLES_ALL_WORK, first.succeeded(), "the first put got {}", first.describe());
    ensure!(HANDLES_ALL_WORK, second.succeeded(), "the second put got {}", second.describe());
    let found = data(&store.data(), Cf::Default);
    ensure!(HANDLES_ALL_WORK, found == pairs(&[("a", "1"), ("b", "2")]), "the data is {found:?}");
    Ok(())
}
