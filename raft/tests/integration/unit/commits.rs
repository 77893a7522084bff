//! Tests that vote requests and vote rejections carry the commit index, and that their receivers adopt it.

use prost::Message as _;
use proto::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType, HardState, Message, MessageType};
use raft::{Config, MemStorage, RawNode, Role};

use crate::unit::process_ready;
use MessageType::{MsgRequestPreVote, MsgRequestPreVoteResponse, MsgRequestVote, MsgRequestVoteResponse};

/// Returns peer 1 of a group of three, in term 2. Its log has two entries of term 1, and its commit index is
/// 0. If `has_conf_change` is set, the second entry is a membership change.
fn peer(config: &Config, has_conf_change: bool) -> RawNode<MemStorage> {
    let mut disk = MemStorage::new(&[1, 2, 3]);
    let mut entries = [1, 2].map(|index| Entry { index, term: 1, ..Entry::default() });
    if has_conf_change {
        let add =
            ConfChange { change_type: ConfChangeType::AddNode as i32, node_id: 4, ..ConfChange::default() };
        entries[1].entry_type = EntryType::EntryConfChange as i32;
        entries[1].data = add.encode_to_vec().into();
    }
    disk.append(&entries);
    disk.set_hard_state(HardState { term: 2, ..HardState::default() });
    let mut node = RawNode::new(config, disk).expect("a good configuration");
    for _ in 0..config.election_ticks {
        // With check-quorum, a peer does not vote for `election_ticks` after it starts. Let that time pass.
        node.tick();
    }
    node
}

fn pre_vote_config() -> Config {
    Config { check_quorum: true, pre_vote: true, seed: 1, ..Config::new(1) }
}

fn message(kind: MessageType, term: u64, commit: u64, commit_term: u64) -> Message {
    // The sender's log ends at its committed entry, or at entry 1 if it has none. Its commit index counts
    // even if that log is too short to win the vote.
    let (index, log_term) = if commit == 0 { (1, 1) } else { (commit, commit_term) };
    Message {
        msg_type: kind as i32,
        from: 2,
        to: 1,
        term,
        index,
        log_term,
        commit,
        commit_term,
        ..Message::default()
    }
}

#[test]
fn vote_and_pre_vote_requests_advance_the_commit_index() {
    for (kind, config) in [(MsgRequestVote, Config::new(1)), (MsgRequestPreVote, pre_vote_config())] {
        let mut node = peer(&config, false);
        node.step(message(kind, 3, 1, 1)).expect("no failure");
        assert_eq!(node.commit_index(), 1, "{kind:?}");
    }
}

#[test]
fn commit_index_in_a_vote_request_is_ignored_without_a_matching_entry() {
    let mut node = peer(&Config::new(1), false);
    for (commit, commit_term) in [(2, 2), (3, 1), (9, 2), (1, 0), (0, 0)] {
        node.step(message(MsgRequestVote, 3, commit, commit_term)).expect("no failure");
        assert_eq!(node.commit_index(), 0, "{commit}@{commit_term}");
    }
    node.step(message(MsgRequestVote, 3, 2, 1)).expect("no failure");
    node.step(message(MsgRequestVote, 4, 1, 1)).expect("no failure");
    assert_eq!(node.commit_index(), 2, "it never falls");
}

#[test]
fn vote_rejection_advances_the_commit_index() {
    let mut node = peer(&Config::new(1), false);
    node.campaign().expect("nothing is refused");
    let rejection = Message { reject: true, ..message(MsgRequestVoteResponse, 3, 2, 1) };
    node.step(rejection).expect("no failure");
    assert_eq!((node.commit_index(), node.role()), (2, Role::Candidate), "no change among them: it goes on");
    let ready = process_ready(&mut node);
    let request =
        ready.messages.iter().find(|request| request.msg_type() == MsgRequestVote).expect("it asked");
    assert_eq!((request.commit, request.commit_term), (0, 0), "when it asked it did not know");
}

/// Checks that a candidate becomes a follower when it learns that a membership change is committed, because
/// the voters that it is counting may be two membership changes out of date. It must not campaign again until
/// it has applied the change.
#[test]
fn candidate_steps_down_on_learning_of_a_committed_conf_change() {
    for pre_vote in [false, true] {
        let config = if pre_vote { pre_vote_config() } else { Config::new(1) };
        let mut node = peer(&config, true);
        node.campaign().expect("nothing is refused");
        let kind = if pre_vote { MsgRequestPreVoteResponse } else { MsgRequestVoteResponse };
        let term = node.term();
        node.step(Message { reject: true, ..message(kind, term, 2, 1) }).expect("no failure");
        assert_eq!((node.commit_index(), node.role(), node.term()), (2, Role::Follower, term));
        node.campaign().expect("nothing is refused");
        assert_eq!(node.role(), Role::Follower, "the change is not applied");
    }
}

#[test]
fn leader_ignores_the_commit_index_in_vote_responses() {
    let mut node = peer(&Config::new(1), false);
    node.campaign().expect("nothing is refused");
    node.step(message(MsgRequestVoteResponse, 3, 0, 0)).expect("no failure");
    assert!(node.is_leader());
    node.step(Message { reject: true, from: 3, ..message(MsgRequestVoteResponse, 3, 2, 1) })
        .expect("no failure");
    assert_eq!(node.commit_index(), 0, "it commits by its own rule");
}

/// Checks that the rejection of a vote or pre-vote request carries the index and term of the last committed
/// entry. A granted vote need not carry them.
#[test]
fn vote_rejection_carries_the_commit_index_and_term() {
    for (kind, config) in [(MsgRequestVote, Config::new(1)), (MsgRequestPreVote, pre_vote_config())] {
        let mut node = peer(&config, false);
        node.step(message(kind, 3, 2, 1)).expect("no failure");
        let outdated_request = Message { index: 1, log_term: 1, ..message(kind, 4, 0, 0) };
        node.step(outdated_request).expect("no failure");
        let responses = process_ready(&mut node).messages;
        let rejection = responses.iter().rfind(|response| response.reject).expect("its log is behind");
        assert_eq!((rejection.commit, rejection.commit_term), (2, 1), "{kind:?}");
    }
}
