//! Tests the optional features from the thesis: check-quorum (§6.2), reads without a log entry (§6.4) and
//! pre-vote (§9.6).

use proto::eraftpb::{HardState, Message, MessageType};
use raft::{Config, MemStorage, NONE, ReadMode, Role};

use crate::paper::bench::{Cluster, Peer, disk, message, of_kind, vote_request};

const THREE_VOTERS: &[u64] = &[1, 2, 3];

fn cluster(configure: impl Fn(&mut Config)) -> Cluster {
    let start = |id| {
        let mut config = Config::new(id);
        configure(&mut config);
        Peer::with(&config, MemStorage::new(THREE_VOTERS))
    };
    let mut cluster = Cluster::of(THREE_VOTERS.iter().map(|&id| start(id)).collect());
    cluster.campaign(1);
    // With pre-vote, an election takes two round trips. `campaign` delivers the messages of both.
    assert_eq!(cluster.leaders(), [1]);
    cluster
}

fn reads(cluster: &mut Cluster, id: u64) -> Vec<u64> {
    let ready = cluster.peer(id).raw.ready();
    let reads = ready.read_states.iter().map(|read| read.index).collect();
    cluster.peer(id).raw.advance(ready);
    reads
}

/// "a leader in Raft steps down if an election timeout elapses without a successful round of heartbeats to a
/// majority of its cluster" (thesis §6.2)
#[test]
fn leader_without_quorum_contact_steps_down() {
    let mut cluster = cluster(|config| config.check_quorum = true);
    cluster.cut_off = vec![1];
    let leader = cluster.peer(1);
    leader.tick(20);
    assert_eq!((leader.raw.status().role, leader.raw.status().leader_id), (Role::Follower, NONE));
}

/// Checks that a leader releases a read only after a majority has responded to a new round of heartbeats.
///
/// The Raft thesis says (§6.4): "The leader saves its current commit index in a local variable readIndex. ...
/// It issues a new round of heartbeats and waits for their acknowledgments from a majority of the cluster."
#[test]
fn a_read_needs_a_round_of_heartbeats() {
    let mut cluster = cluster(|_| ());
    cluster.peer(1).raw.read_index("r");
    let ready = cluster.peer(1).raw.ready();
    assert!(ready.read_states.is_empty());
    let round = of_kind(&ready.messages, MessageType::MsgHeartbeat);
    assert_eq!(round.len(), 2);
    cluster.peer(1).raw.advance(ready);
    let response =
        Message { context: round[0].context.clone(), ..message(MessageType::MsgHeartbeatResponse, 2, 1) };
    cluster.peer(1).raw.step(Message { to: 1, ..response }).expect("messages from peers do not fail");
    assert_eq!(reads(&mut cluster, 1), [1]);
}

/// Checks that responses to heartbeats from before a read do not confirm that read: "... Once these
/// acknowledgments are received, the leader knows that there could not have existed a leader for a greater
/// term at the moment it sent the heartbeats". (thesis §6.4)
#[test]
fn responses_to_earlier_heartbeats_do_not_confirm_a_read() {
    let mut cluster = cluster(|_| ());
    cluster.peer(1).raw.read_index("r");
    cluster.peer(1).process_readies();
    for peer in [2, 3] {
        let response = message(MessageType::MsgHeartbeatResponse, peer, 1);
        cluster.peer(1).raw.step(Message { to: 1, ..response }).expect("messages from peers do not fail");
    }
    assert_eq!(reads(&mut cluster, 1), [0; 0]);
}

/// Checks that a new leader does not start a read: "If the leader has not yet marked an entry from its
/// current term committed, it waits until it has done so." This implementation drops the read instead of
/// queuing it, and the caller retries. (thesis §6.4)
#[test]
fn leader_serves_no_read_before_committing_in_its_term() {
    let mut leader = Peer::leader(THREE_VOTERS, &[1], 2);
    leader.raw.read_index("r");
    assert!(!leader.raw.has_ready());
}

/// "Followers can ... [ask] the leader for a current readIndex" (thesis §6.4)
#[test]
fn follower_gets_a_read_index_from_the_leader() {
    let mut cluster = cluster(|_| ());
    cluster.peer(2).raw.read_index("r");
    for _ in 0..2 {
        let sent: Vec<Message> = [2, 1].iter().flat_map(|&id| cluster.peer(id).process_readies()).collect();
        for message in sent {
            cluster.peer(message.to).raw.step(message).expect("messages from peers do not fail");
        }
    }
    // Deliver the heartbeat responses to the leader, and then its read index response to peer 2.
    let sent: Vec<Message> = [2, 3].iter().flat_map(|&id| cluster.peer(id).process_readies()).collect();
    let mut responses = Vec::new();
    for message in sent {
        responses.extend(cluster.peer(1).receive(message));
    }
    for response in of_kind(&responses, MessageType::MsgReadIndexResp) {
        cluster.peer(2).raw.step(response).expect("messages from peers do not fail");
    }
    assert_eq!(reads(&mut cluster, 2), [1]);
}

/// "Once the leader's heartbeats were acknowledged by a majority, the leader would extend its lease to
/// start + election timeout / clock drift bound, since the followers shouldn't time out before then."
/// (thesis §6.4.1)
#[test]
fn lease_expires_before_the_election_timeout() {
    let mut cluster = cluster(|config| {
        config.check_quorum = true;
        config.read_mode = ReadMode::Lease;
    });
    cluster.peer(1).tick(1);
    let heartbeats = cluster.peer(1).tick(1);
    for heartbeat in heartbeats {
        let to = heartbeat.to;
        for response in cluster.peer(to).receive(heartbeat) {
            cluster.peer(1).receive(response);
        }
    }
    let served = |cluster: &mut Cluster| {
        cluster.peer(1).raw.read_index("r");
        !reads(cluster, 1).is_empty()
    };
    assert!(served(&mut cluster), "the round has just been answered");
    cluster.peer(1).tick(6);
    assert!(served(&mut cluster), "well before the election timeout");
    cluster.peer(1).tick(4);
    assert!(!served(&mut cluster), "an election timeout after the round was sent");
}

/// Checks that a leader serves no lease reads after it has sent `MsgTimeoutNow`, because followers vote for
/// the transfer target without waiting for the lease: "When leadership is transferred the lease must end: the
/// leader would give up its lease". (thesis §6.4.1)
#[test]
fn a_transfer_ends_the_lease() {
    let mut cluster = cluster(|config| {
        config.check_quorum = true;
        config.read_mode = ReadMode::Lease;
    });
    cluster.peer(1).raw.tick();
    cluster.peer(1).raw.tick();
    cluster.settle();
    cluster.peer(1).raw.transfer_leader(2);
    cluster.peer(1).raw.transfer_leader(1);
    cluster.peer(1).process_readies();
    cluster.peer(1).raw.read_index("r");
    assert_eq!(reads(&mut cluster, 1), [0; 0]);
}

/// "In the Pre-Vote algorithm, a candidate only increments its term if it first learns from a majority of the
/// cluster that they would be willing to grant the candidate their votes" (thesis §9.6)
#[test]
fn term_increases_only_after_a_successful_pre_vote() {
    let config = Config { check_quorum: true, pre_vote: true, ..Config::new(1) };
    let mut peer =
        Peer::with(&config, disk(THREE_VOTERS, &[1], HardState { term: 3, ..HardState::default() }));
    let sent = peer.tick(100);
    assert_eq!((peer.raw.status().term, peer.raw.status().role), (3, Role::PreCandidate));
    assert!(
        sent.iter().all(|request| request.msg_type() == MessageType::MsgRequestPreVote && request.term == 4)
    );
    peer.receive(message(MessageType::MsgRequestPreVoteResponse, 2, 4));
    assert_eq!((peer.raw.status().term, peer.raw.status().role), (4, Role::Candidate));
}

/// Checks that a peer grants a pre-vote only "if the candidate's log is sufficiently up-to-date, and the
/// voters have not received heartbeats from a valid leader for at least a baseline election timeout". (thesis
/// §9.6)
#[test]
fn pre_vote_needs_an_up_to_date_log_and_no_recent_leader() {
    let is_granted = |last: (u64, u64), elapsed_ticks: u32| {
        let mut peer =
            Peer::on(1, disk(THREE_VOTERS, &[1, 1], HardState { term: 1, ..HardState::default() }));
        peer.receive(message(MessageType::MsgHeartbeat, 3, 1));
        peer.tick(elapsed_ticks);
        let request = Message { msg_type: MessageType::MsgRequestPreVote as i32, ..vote_request(2, 2, last) };
        let sent = peer.receive(request);
        assert_eq!(peer.raw.status().term, 1, "nothing changes");
        sent.iter()
            .any(|response| response.msg_type() == MessageType::MsgRequestPreVoteResponse && !response.reject)
    };
    assert!(is_granted((2, 1), 10), "up to date, and no leader is heard");
    assert!(!is_granted((1, 1), 10), "not up to date");
    assert!(!is_granted((2, 1), 9), "the leader was heard");
}

/// "The Pre-Vote algorithm solves the issue of a partitioned server disrupting the cluster when it rejoins."
/// (thesis §9.6)
#[test]
fn rejoining_server_does_not_disrupt_the_leader() {
    let mut cluster = cluster(|config| {
        config.check_quorum = true;
        config.pre_vote = true;
    });
    cluster.cut_off = vec![3];
    cluster.peer(3).tick(200);
    cluster.cut_off.clear();
    cluster.peer(3).raw.campaign().expect("nothing is refused");
    cluster.settle();
    assert_eq!(cluster.leaders(), [1]);
    assert_eq!(cluster.peer(3).raw.status().term, 1);
}
