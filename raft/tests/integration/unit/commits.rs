//! Tests that vote requests and vote rejections carry the commit index, and that their receivers adopt it.

use prost::Message as _;
use proto::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType, HardState, Message, MessageType};
use raft::{Config, MemStorage, RawNode, Role};

use crate::unit::work;
use MessageType::{MsgRequestPreVote, MsgRequestPreVoteResponse, MsgRequestVote, MsgRequestVoteResponse};

/// Returns peer 1 of a group of three, in term 2. Its log has two entries of term 1, and its commit index is
/// 0. If `changes` is set, the second entry is a membership change.
fn peer(config: &Config, changes: bool) -> RawNode<MemStorage> {
    let mut disk = MemStorage::new(&[1, 2, 3]);
    let mut entries = [1, 2].map(|index| Entry { index, term: 1, ..Entry::default() });
    if changes {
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

fn asking() -> Config {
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
fn requests_of_both_kinds_commit_what_is_held() {
    for (kind, config) in [(MsgRequestVote, Config::new(1)), (MsgRequestPreVote, asking())] {
        let mut node = peer(&config, false);
        node.step(message(kind, 3, 1, 1)).expect("no failure");
        assert_eq!(node.commit_index(), 1, "{kind:?}");
    }
}

#[test]
fn what_is_not_held_is_not_committed() {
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
fn refusals_commit_what_is_held() {
    let mut node = peer(&Config::new(1), false);
    node.campaign().expect("nothing is refused");
    let refusal = Message { reject: true, ..message(MsgRequestVoteResponse, 3, 2, 1) };
    node.step(refusal).expect("no failure");
    assert_eq!((node.commit_index(), node.role()), (2, Role::Candidate), "no change among them: it goes on");
    let ready = work(&mut node);
    let asked = ready.messages.iter().find(|asked| asked.msg_type() == MsgRequestVote).expect("it asked");
    assert_eq!((asked.commit, asked.commit_term), (0, 0), "when it asked it did not know");
}

/// Checks that a candidate becomes a follower when it learns that a membership change is committed, because
/// the voters that it is counting may be two membership changes out of date. It must not campaign again until
/// it has applied the change.
#[test]
fn a_candidate_gives_up_over_a_change() {
    for pre_vote in [false, true] {
        let config = if pre_vote { asking() } else { Config::new(1) };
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
fn a_leader_is_told_nothing() {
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
fn who_refuses_tells() {
    for (kind, config) in [(MsgRequestVote, Config::new(1)), (MsgRequestPreVote, asking())] {
        let mut node = peer(&config, false);
        node.step(message(kind, 3, 2, 1)).expect("no failure");
        let behind = Message { index: 1, log_term: 1, ..message(kind, 4, 0, 0) };
        node.step(behind).expect("no failure");
        let answers = work(&mut node).messages;
        let refused = answers.iter().rfind(|answer| answer.reject).expect("its log is behind");
        assert_eq!((refused.commit, refused.commit_term), (2, 1), "{kind:?}");
    }
}
