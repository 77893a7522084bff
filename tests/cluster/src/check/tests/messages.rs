//! Tests of the checker's rules on the messages that stores send. Failure reports cite each rule by the id
//! shown here.
//!
//! - R1, R4, R14: one leader per term, leader completeness, and one vote per term.
//! - R9, R10, R11: a message is sent only after the state that it depends on is durable.
//! - S22: a store has no side effects after a failed write or sync.

use ::kv::engine::WriteBatch;
use proto::eraftpb::{Message, MessageType::*};

use super::super::observe::Db;
use super::fixture::{Fixture, INIT, entries, message, put, put_entries, put_state};

/// Returns store 2's acknowledgement of the entries up to `index` in term 6.
fn ack(index: u64) -> Message {
    Message { index, ..message(1, 6, MsgAppendResponse) }
}

fn state(fixture: &mut Fixture, store: u64, term: u64, vote: u64) {
    fixture.write_state(store, (term, vote, INIT), INIT);
}

#[test]
fn a_term_is_durable_before_a_message_that_depends_on_it() {
    let vote_request = |index| Message { index, log_term: INIT, ..message(1, 7, MsgRequestVote) };
    for dependent in [message(1, 7, MsgRequestVoteResponse), vote_request(INIT + 1)] {
        let mut fixture = Fixture::new();
        state(&mut fixture, 2, 7, 0);
        fixture.send(2, message(1, 7, MsgHeartbeatResponse));
        fixture.send(2, message(1, 8, MsgRequestPreVote));
        fixture.send(2, vote_request(INIT));
        fixture.assert_ok();
        fixture.send(2, dependent);
        fixture.broken("R9", 2);
    }
}

#[test]
fn vote_must_be_durable_before_it_is_granted() {
    let mut fixture = Fixture::new();
    state(&mut fixture, 2, 6, 11);
    fixture.sync(2);
    fixture.send(2, message(1, 6, MsgRequestVoteResponse));
    fixture.send(2, Message { reject: true, ..message(3, 6, MsgRequestVoteResponse) });
    fixture.assert_ok();
    fixture.send(2, message(3, 6, MsgRequestVoteResponse));
    fixture.broken("R10", 2);
}

#[test]
fn a_leader_has_its_own_vote_on_disk() {
    let mut fixture = Fixture::new();
    state(&mut fixture, 2, 6, 0);
    fixture.sync(2);
    fixture.send(2, message(1, 6, MsgHeartbeat));
    fixture.broken("R10", 2);
}

#[test]
fn entries_must_be_durable_before_they_are_acknowledged() {
    let log = entries(6, INIT + 1, vec![put(1, "k", "a"), put(2, "k", "b")]);
    let mut fixture = Fixture::new();
    fixture.append(2, &log[..1], (6, 11));
    fixture.sync(2);
    fixture.send(2, ack(6));
    fixture.send(2, ack(5));
    fixture.send(2, Message { reject: true, ..ack(9) });
    fixture.append(2, &log[1..], (6, 11));
    fixture.assert_ok();
    fixture.send(2, ack(7));
    fixture.broken("R11", 2);
}

#[test]
fn acknowledgement_of_an_older_term_may_still_be_sent() {
    let old = entries(6, INIT + 1, vec![put(1, "k", "a"), put(2, "k", "b")]);
    let mut fixture = Fixture::new();
    fixture.append(2, &old, (6, 11));
    fixture.sync(2);
    // In the same round another leader has taken over, and its log is shorter.
    let mut batch = WriteBatch::new();
    put_entries(&mut batch, &entries(7, INIT + 1, vec![put(3, "k", "c")]));
    batch.delete(::kv::engine::Cf::Raft, ::kv::raftstore::meta::keys::raft_log_key(1, 7));
    put_state(&mut batch, (7, 13, INIT), 6);
    fixture.write(2, Db::Raft, batch);
    fixture.sync(2);
    fixture.send(2, ack(7));
    fixture.assert_ok();
}

#[test]
fn a_peer_votes_once_in_a_term() {
    let mut fixture = Fixture::new();
    state(&mut fixture, 2, 6, 11);
    fixture.sync(2);
    fixture.send(2, message(1, 6, MsgRequestVoteResponse));
    fixture.send(2, message(1, 6, MsgRequestVoteResponse));
    state(&mut fixture, 2, 7, 13);
    fixture.sync(2);
    fixture.send(2, message(3, 7, MsgRequestVoteResponse));
    fixture.assert_ok();
    // Simulate a disk that has lost a synced vote.
    let mut batch = WriteBatch::new();
    put_state(&mut batch, (7, 11, INIT), INIT);
    fixture.engines[&2].raft.write(batch).unwrap();
    fixture.restart(2);
    fixture.send(2, message(1, 7, MsgRequestVoteResponse));
    fixture.broken("R14", 2);
}

#[test]
fn a_vote_on_disk_is_not_replaced() {
    let mut fixture = Fixture::new();
    state(&mut fixture, 2, 6, 0);
    state(&mut fixture, 2, 6, 11);
    state(&mut fixture, 2, 6, 11);
    fixture.assert_ok();
    state(&mut fixture, 2, 6, 13);
    fixture.broken("R14", 2);
}

#[test]
fn a_term_has_one_leader() {
    let mut fixture = Fixture::new();
    for (store, term) in [(1, 6), (2, 6), (3, 7)] {
        state(&mut fixture, store, term, 10 + store);
        fixture.sync(store);
    }
    fixture.send(1, message(2, 6, MsgHeartbeat));
    fixture.send(1, message(3, 6, MsgAppend));
    fixture.send(3, message(1, 7, MsgAppend));
    fixture.assert_ok();
    fixture.send(2, message(1, 6, MsgHeartbeat));
    fixture.broken("R1", 2);
}

/// Returns a fixture in which stores 1 and 2 hold entry 6, and store 1 has applied it.
fn committed() -> Fixture {
    let log = entries(6, INIT + 1, vec![put(1, "k", "a")]);
    let mut fixture = Fixture::new();
    for store in [1, 2] {
        fixture.append(store, &log, (6, 11));
        fixture.sync(store);
    }
    fixture.apply(1, 6, 6);
    fixture.assert_ok();
    fixture
}

#[test]
fn new_leader_must_have_all_entries_committed_in_earlier_terms() {
    let mut fixture = committed();
    fixture.append(2, &entries(7, INIT + 2, vec![put(2, "k", "b")]), (7, 12));
    fixture.sync(2);
    fixture.send(2, message(1, 7, MsgAppend));
    fixture.assert_ok();

    let mut fixture = committed();
    state(&mut fixture, 3, 7, 13);
    fixture.sync(3);
    fixture.send(3, message(1, 7, MsgAppend));
    fixture.broken("R4", 3);
}

#[test]
fn stale_leader_may_lack_entries_committed_in_later_terms() {
    let mut fixture = committed();
    state(&mut fixture, 3, 6, 13);
    fixture.sync(3);
    // This would also be a second leader of term 6, but no other leader of that term has been observed.
    fixture.send(3, message(1, 6, MsgHeartbeat));
    fixture.assert_ok();
}

#[test]
fn no_message_may_be_sent_after_a_failed_sync() {
    let mut fixture = Fixture::with_entries(vec![put(1, "k", "a")]);
    fixture.send(2, ack(6));
    fixture.checker.on_engine_failure(2, Db::Raft);
    fixture.send(1, message(2, 6, MsgAppend));
    fixture.assert_ok();
    fixture.send(2, ack(6));
    fixture.broken("S22", 2);
}

#[test]
fn no_response_or_write_may_follow_a_failed_write() {
    let mut fixture = Fixture::with_entries(vec![put(1, "k", "a")]);
    fixture.command(1, &put(1, "k", "a"));
    fixture.apply(1, 6, 6);
    fixture.checker.on_engine_failure(1, Db::Kv);
    fixture.assert_ok();
    fixture.respond(1, 1);
    fixture.broken("S22", 1);

    let mut fixture = Fixture::with_entries(vec![put(1, "k", "a")]);
    fixture.checker.on_engine_failure(1, Db::Kv);
    fixture.apply(1, 6, 6);
    fixture.broken("S22", 1);
}

#[test]
fn an_entry_that_is_not_durable_is_reported_with_both_terms() {
    let mut fixture = Fixture::new();
    fixture.append(2, &entries(5, INIT + 1, vec![put(1, "k", "a")]), (6, 11));
    fixture.sync(2);
    fixture.append(2, &entries(6, INIT + 1, vec![put(2, "k", "b")]), (6, 11));
    fixture.send(2, ack(6));
    fixture.broken("R11", 2);
    fixture.assert_report_has(
        "with term 6, but not synced: the durable log has an entry of term 5 at that index",
    );
}
