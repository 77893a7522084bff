//! Tests membership changes of one peer at a time (thesis §4).

use proto::eraftpb::{ConfChange, ConfChangeType, EntryType, Message, MessageType};
use raft::{Config, Error, MemStorage, Role};

use crate::paper::bench::{Peer, message, of_kind, vote_request};

const THREE_VOTERS: &[u64] = &[1, 2, 3];

fn change(kind: ConfChangeType, node_id: u64) -> ConfChange {
    ConfChange { change_type: kind as i32, node_id, ..ConfChange::default() }
}

fn accepted(from: u64, index: u64) -> Message {
    Message { index, ..message(MessageType::MsgAppendResponse, from, 1) }
}

/// Returns the leader of a group of three in term 1. Both followers have acknowledged its first entry.
fn leader() -> Peer {
    let mut leader = Peer::leader(THREE_VOTERS, &[], 1);
    leader.receive(accepted(2, 1));
    leader.receive(accepted(3, 1));
    leader
}

/// Checks that a leader replicates a proposed membership change as a log entry of type `EntryConfChange`.
///
/// The Raft thesis says (§4.1): "the cluster configuration is stored and communicated using special entries
/// in the replicated log".
#[test]
fn conf_changes_are_replicated_as_log_entries() {
    let mut leader = leader();
    leader.raw.propose_conf_change(&change(ConfChangeType::AddNode, 4)).expect("none is pending");
    let sent = leader.process_readies();
    let entry = &of_kind(&sent, MessageType::MsgAppend)[0].entries[0];
    assert_eq!((entry.entry_type(), entry.index), (EntryType::EntryConfChange, 2));
}

/// "a leader ... must not begin a new one [configuration change] until its previous configuration change has
/// committed". In this implementation, the previous change must also have been applied. (thesis §4.1)
#[test]
fn only_one_conf_change_may_be_pending() {
    let mut leader = leader();
    leader.raw.propose_conf_change(&change(ConfChangeType::AddNode, 4)).expect("none is pending");
    leader.process_readies();
    let result = leader.raw.propose_conf_change(&change(ConfChangeType::AddNode, 5));
    assert_eq!(result, Err(Error::ConfChangePending(2)));

    leader.raw.step(Message { to: 1, ..accepted(2, 2) }).expect("messages from peers do not fail");
    let ready = leader.raw.ready();
    assert_eq!(ready.committed_entries.len(), 1);
    leader.raw.advance(ready);
    let result = leader.raw.propose_conf_change(&change(ConfChangeType::AddNode, 5));
    assert_eq!(result, Err(Error::ConfChangePending(2)), "committed, and not yet applied");

    leader.raw.apply_conf_change(2, &change(ConfChangeType::AddNode, 4));
    leader.raw.advance_apply(2);
    assert_eq!(leader.raw.propose_conf_change(&change(ConfChangeType::AddNode, 5)), Ok(()));
}

/// Checks that the quorum for commits follows each applied change. Adding or removing one voter changes the
/// quorum by at most one, so "any majority of the old configuration overlaps with any majority of the new
/// configuration". (thesis §4.1)
#[test]
fn quorum_size_follows_applied_conf_changes() {
    let mut leader = leader();
    leader.raw.apply_conf_change(2, &change(ConfChangeType::AddNode, 4));
    leader.raw.propose("x").expect("it leads");
    leader.process_readies();
    leader.receive(accepted(2, 2));
    assert_eq!(leader.raw.status().commit, 1, "two of four");
    leader.raw.apply_conf_change(3, &change(ConfChangeType::RemoveNode, 3));
    assert_eq!(leader.raw.status().commit, 2, "two of three, without another message");
}

/// "a leader that is removed from the configuration steps down once the Cnew entry is committed" (thesis
/// §4.2.2)
#[test]
fn a_removed_leader_steps_down() {
    let mut leader = leader();
    leader.raw.apply_conf_change(2, &change(ConfChangeType::RemoveNode, 1));
    assert_eq!(leader.raw.status().role, Role::Follower);
    assert_eq!(leader.raw.propose("x"), Err(Error::ProposalDropped));
    assert_eq!(of_kind(&leader.tick(100), MessageType::MsgRequestVote), [], "and is not elected again");
}

/// "To avoid availability gaps, Raft introduces an additional phase before the configuration change, in which
/// a new server joins the cluster as a non-voting member. The leader replicates log entries to it, but it is
/// not yet counted towards majorities for voting or commitment purposes." (thesis §4.2.1)
#[test]
fn learners_receive_entries_but_do_not_count_towards_the_quorum() {
    let mut leader = leader();
    leader.raw.apply_conf_change(2, &change(ConfChangeType::AddLearnerNode, 4));
    leader.raw.propose("x").expect("it leads");
    leader.process_readies();
    let sent = leader.receive(message(MessageType::MsgHeartbeatResponse, 4, 1));
    assert!(of_kind(&sent, MessageType::MsgAppend).iter().any(|append| append.to == 4));
    leader.receive(accepted(4, 2));
    assert_eq!(leader.raw.status().commit, 1);
    leader.receive(accepted(2, 2));
    assert_eq!(leader.raw.status().commit, 2);
}

/// Checks that a learner's entries count towards the quorum once it is promoted: "Once the new server has
/// caught up with the rest of the cluster, the reconfiguration can proceed". (thesis §4.2.1)
#[test]
fn promoted_learner_counts_towards_the_quorum() {
    let mut leader = leader();
    leader.raw.apply_conf_change(2, &change(ConfChangeType::AddLearnerNode, 4));
    leader.raw.propose("x").expect("it leads");
    leader.process_readies();
    leader.receive(accepted(4, 2));
    leader.raw.apply_conf_change(3, &change(ConfChangeType::AddNode, 4));
    let before = leader.raw.progress(4).expect("a member");
    assert_eq!(before.matched, 2, "what is known of its log stays");
    leader.receive(accepted(2, 2));
    assert_eq!(leader.raw.status().commit, 2, "1, 2 and 4 of four");
}

/// Checks that with check-quorum enabled, "if a server receives a RequestVote request within the minimum
/// election timeout of hearing from a current leader, it does not update its term or grant its vote." (thesis
/// §4.2.3)
#[test]
fn vote_requests_are_ignored_while_the_leader_is_active() {
    let config = Config { check_quorum: true, ..Config::new(2) };
    let mut follower = Peer::with(&config, MemStorage::new(THREE_VOTERS));
    follower.receive(message(MessageType::MsgHeartbeat, 1, 1));
    follower.tick(9);
    assert_eq!(follower.receive(vote_request(3, 9, (5, 5))), []);
    assert_eq!((follower.raw.status().term, follower.raw.status().leader_id), (1, 1));
    follower.tick(1);
    let sent = follower.receive(vote_request(3, 9, (5, 5)));
    assert!(
        sent.iter().any(|message| message.to == 3 && message.term == 9),
        "after the minimum timeout it listens"
    );
}

/// Checks that a peer does not campaign while it has a committed but unapplied membership change. It could
/// otherwise win with the votes of a membership that is two changes old. This rule is this implementation's
/// counterpart of "a server always uses the latest configuration in its log". (thesis §4.1)
#[test]
fn peer_does_not_campaign_with_an_unapplied_conf_change() {
    let mut follower = Peer::new(2, THREE_VOTERS);
    let mut entry = crate::paper::bench::entries(1, &[1]).remove(0);
    entry.set_entry_type(EntryType::EntryConfChange);
    entry.data = prost::Message::encode_to_vec(&change(ConfChangeType::AddNode, 4)).into();
    let append = crate::paper::bench::append(1, 1, (0, 0), vec![entry], 1);
    follower.raw.step(Message { to: 2, ..append }).expect("messages from peers do not fail");
    let ready = follower.raw.ready();
    follower.raw.storage_mut().append(&ready.entries);
    follower.raw.storage_mut().set_hard_state(ready.hard_state.unwrap_or_default());
    follower.raw.advance(ready);
    follower.raw.campaign().expect("nothing is refused");
    assert_eq!(follower.raw.status().role, Role::Follower);
    follower.raw.apply_conf_change(1, &change(ConfChangeType::AddNode, 4));
    follower.raw.advance_apply(1);
    follower.raw.campaign().expect("nothing is refused");
    assert_eq!(follower.raw.status().role, Role::Candidate);
}
