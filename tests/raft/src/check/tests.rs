//! Tests of the checker that verifies Raft's rules. Each makes a peer appear to break a rule, and expects the
//! checker to report that rule.
//!
//! The tests run a real Raft peer but misinform the checker: it sees a different message than the peer
//! received, a different `Ready` than the peer returned, or a disk that has lost data.

use bytes::Bytes;
use proto::eraftpb::{Entry, HardState, Message, MessageType};
use raft::{Config, Error, LogId, NONE, Ready};
use verdict::Layers;

use super::peers::PeerSet;
use super::{Checker, Setup, Violation, rules};
use crate::core::{Core, CoreApi, Input};
use crate::disk::Disk;

/// Test fixture: one peer of the group {1, 2, 3} and its checker.
struct Fixture {
    core: Core,
    checker: Checker,
}

const PEER_ID: u64 = 1;

fn setup() -> Setup {
    let Config { election_ticks, heartbeat_ticks, check_quorum, .. } = Config::new(PEER_ID);
    Setup { voters: vec![1, 2, 3], election_ticks, heartbeat_ticks, check_quorum }
}

impl Fixture {
    fn new() -> Fixture {
        Fixture::with_disk(Disk::new(&[1, 2, 3]))
    }

    fn with_disk(disk: Disk) -> Fixture {
        let mut checker = Checker::new(setup(), Layers::ALL);
        let config = Config::new(PEER_ID);
        checker.before_boot(PEER_ID, &disk, &config);
        let core = Core::start(CoreApi::Raw, &config, disk).expect("a good disk");
        checker.after_boot(PEER_ID, &core).expect("a good start");
        Fixture { core, checker }
    }

    /// Delivers the message `for_core` to the Raft peer, but tells the checker that `for_checker` was
    /// delivered.
    fn step(&mut self, for_core: &Message, for_checker: &Message) -> Result<(), Violation> {
        let result = self.core.step(for_core.clone());
        self.checker.after_call(PEER_ID, Input::Step(for_checker), &result, &self.core)
    }

    fn step_legally(&mut self, message: &Message) {
        self.step(message, message).expect("a legal step");
    }

    fn campaign(&mut self) {
        let result = self.core.campaign();
        self.checker.after_call(PEER_ID, Input::Campaign, &result, &self.core).expect("a legal campaign");
    }

    fn propose(&mut self) {
        let data = Bytes::from_static(b"x");
        let result = self.core.propose(data.clone());
        self.checker
            .after_call(PEER_ID, Input::Propose(&data), &result, &self.core)
            .expect("a legal proposal");
    }

    /// Takes a `Ready`, lets `forge` corrupt it, and checks it.
    fn ready(&mut self, forge: impl FnOnce(&mut Ready)) -> Result<Ready, Violation> {
        let mut ready = self.core.ready();
        forge(&mut ready);
        self.checker.on_ready(PEER_ID, &ready, &self.core)?;
        Ok(ready)
    }

    /// Takes the peer's next `Ready` unmodified, persists it and calls `advance`. Returns its messages.
    fn settle(&mut self) -> Vec<Message> {
        let ready = self.ready(|_| ()).expect("a legal Ready");
        self.finish(ready)
    }

    /// Persists `ready` and calls `advance`. Returns its messages.
    fn finish(&mut self, mut ready: Ready) -> Vec<Message> {
        let disk = self.core.storage_mut();
        disk.append(&ready.entries);
        ready.hard_state.into_iter().for_each(|hard_state| disk.set_hard_state(hard_state));
        disk.sync();
        let durable = disk.durable().clone();
        self.checker.on_durable(PEER_ID, &durable, 0);
        let messages = std::mem::take(&mut ready.messages);
        self.core.advance(ready);
        self.checker.after_call(PEER_ID, Input::Advance, &Ok(()), &self.core).expect("a legal advance");
        messages
    }

    /// Runs a leader for one heartbeat interval, and hides its messages to `member` from the checker.
    fn heartbeat_interval_without(&mut self, member: u64) -> Result<(), Violation> {
        for _ in 0..2 {
            self.core.tick();
            self.checker.after_call(PEER_ID, Input::Tick, &Ok(()), &self.core).expect("a legal tick");
        }
        let ready = self.ready(|ready| ready.messages.retain(|message| message.to != member))?;
        self.core.advance(ready);
        self.checker.after_call(PEER_ID, Input::Advance, &Ok(()), &self.core)
    }

    /// Returns peer 1 as the leader of term 1, with its first `Ready` handled.
    fn leader() -> Fixture {
        let mut fixture = Fixture::new();
        fixture.campaign();
        fixture.step_legally(&message(2, 1, MessageType::MsgRequestVoteResponse));
        fixture.settle();
        fixture
    }

    /// Returns peer 1 as a follower of peer 2 in term 1, with `count` entries.
    fn follower(count: u64) -> Fixture {
        let mut fixture = Fixture::new();
        // The checks must know that there is such a leader.
        fixture.checker.history.record_leader(1, 2);
        fixture.step_legally(&append(1, (0, 0), 1, count, 0));
        fixture.settle();
        fixture
    }
}

fn message(from: u64, term: u64, kind: MessageType) -> Message {
    Message { from, to: PEER_ID, term, msg_type: kind as i32, ..Message::default() }
}

/// Builds an append that peer 2 sends in `term`. It has `count` entries of term `entry_term`, which follow
/// the entry whose (index, term) is `prev`.
fn append(term: u64, prev: (u64, u64), entry_term: u64, count: u64, commit: u64) -> Message {
    let entries =
        (prev.0 + 1..=prev.0 + count).map(|index| Entry { index, term: entry_term, ..Entry::default() });
    Message {
        index: prev.0,
        log_term: prev.1,
        commit,
        entries: entries.collect(),
        ..message(2, term, MessageType::MsgAppend)
    }
}

fn vote_request(from: u64, term: u64) -> Message {
    message(from, term, MessageType::MsgRequestVote)
}

#[track_caller]
fn assert_violates<T: std::fmt::Debug>(result: Result<T, Violation>, rule: &harness::rule::Rule) {
    let violation = result.expect_err("a rule must trip");
    assert_eq!(violation.rule.id, rule.id, "{}", violation.seen);
}

#[test]
fn leader_without_a_majority_is_a_violation() {
    let mut fixture = Fixture::new();
    fixture.campaign();
    let granted = message(2, 1, MessageType::MsgRequestVoteResponse);
    let rejected = Message { reject: true, ..granted.clone() };
    assert_violates(fixture.step(&granted, &rejected), &rules::MAJORITY);
}

#[test]
fn unrequested_vote_is_a_violation() {
    let mut fixture = Fixture::new();
    assert_violates(fixture.step(&vote_request(2, 1), &vote_request(3, 1)), &rules::VOTE_ASKED);
}

#[test]
fn vote_for_an_outdated_log_is_a_violation() {
    let mut fixture = Fixture::follower(2);
    let request = Message { index: 2, log_term: 1, ..vote_request(3, 2) };
    assert_violates(fixture.step(&request, &vote_request(3, 2)), &rules::UP_TO_DATE_VOTE);
}

#[test]
fn acting_on_a_stale_message_is_a_violation() {
    let mut fixture = Fixture::follower(1);
    fixture.step_legally(&vote_request(3, 5));
    fixture.settle();
    assert_violates(fixture.step(&vote_request(3, 6), &vote_request(3, 4)), &rules::TERM_STEP);
    let mut fixture = Fixture::follower(1);
    fixture.step_legally(&vote_request(3, 5));
    fixture.checker.history.record_leader(5, 2);
    assert_violates(
        fixture.step(&append(5, (1, 1), 1, 1, 0), &append(4, (1, 1), 1, 1, 0)),
        &rules::STALE_IGNORED,
    );
}

#[test]
fn appending_after_a_missing_entry_is_a_violation() {
    let mut fixture = Fixture::follower(2);
    assert_violates(
        fixture.step(&append(1, (2, 1), 1, 1, 0), &append(1, (3, 1), 1, 1, 0)),
        &rules::LOG_OWNED,
    );
}

#[test]
fn truncation_without_a_conflict_is_a_violation() {
    let mut fixture = Fixture::follower(3);
    fixture.step_legally(&vote_request(3, 2));
    fixture.checker.history.record_leader(2, 2);
    // The core replaces entry 2, but the checker sees an append whose entries the peer already had.
    assert_violates(
        fixture.step(&append(2, (1, 1), 2, 1, 0), &append(2, (1, 1), 1, 1, 0)),
        &rules::CONFLICT_ONLY,
    );
}

#[test]
fn follower_commit_beyond_the_matched_prefix_is_a_violation() {
    let mut fixture = Fixture::follower(3);
    assert_violates(
        fixture.step(&append(1, (3, 1), 1, 0, 3), &append(1, (1, 1), 1, 0, 3)),
        &rules::FOLLOWER_COMMIT,
    );
}

#[test]
fn a_read_index_commits_only_an_entry_of_the_leaders_term() {
    let read = |index, term| Message { index, ..message(2, term, MessageType::MsgReadIndexResp) };
    let heartbeat = |term| Message { commit: 2, ..message(2, term, MessageType::MsgHeartbeat) };
    Fixture::follower(3).step(&heartbeat(1), &read(2, 1)).expect("entry 2 is the leader's");
    assert_violates(Fixture::follower(3).step(&heartbeat(1), &read(1, 1)), &rules::FOLLOWER_COMMIT);
    let mut fixture = Fixture::follower(3);
    fixture.checker.history.record_leader(2, 2);
    assert_violates(fixture.step(&heartbeat(2), &read(2, 2)), &rules::FOLLOWER_COMMIT);
}

#[test]
fn commit_without_a_quorum_is_a_violation() {
    let mut fixture = Fixture::leader();
    let ack = Message { index: 1, ..message(2, 1, MessageType::MsgAppendResponse) };
    let rejection = Message { reject: true, ..ack.clone() };
    let result = fixture.step(&ack, &rejection);
    let id = result.expect_err("a rule must trip").rule.id;
    assert!([rules::COMMIT_QUORUM.id, rules::PROGRESS.id].contains(&id), "{id}");
}

#[test]
fn acknowledging_an_unmatched_entry_is_a_violation() {
    let mut fixture = Fixture::follower(1);
    fixture.step_legally(&append(1, (1, 1), 1, 0, 0));
    let forged = fixture.ready(|ready| ready.messages[0].index = 2);
    assert_violates(forged, &rules::ACK_PROVED);
}

#[test]
fn message_with_term_0_is_a_violation() {
    let mut fixture = Fixture::follower(1);
    fixture.step_legally(&append(1, (1, 1), 1, 0, 0));
    assert_violates(fixture.ready(|ready| ready.messages[0].term = 0), &rules::MESSAGE_FORM);
}

#[test]
fn append_sent_by_a_follower_is_a_violation() {
    let mut fixture = Fixture::follower(1);
    fixture.step_legally(&append(1, (1, 1), 1, 0, 0));
    assert_violates(
        fixture.ready(|ready| ready.messages[0].set_msg_type(MessageType::MsgAppend)),
        &rules::LEADER_ONLY,
    );
}

#[test]
fn sending_entries_not_in_the_leaders_log_is_a_violation() {
    let mut fixture = Fixture::leader();
    fixture.propose();
    let first = fixture.step(
        &Message { index: 1, ..message(2, 1, MessageType::MsgAppendResponse) },
        &Message { index: 1, ..message(2, 1, MessageType::MsgAppendResponse) },
    );
    first.expect("a legal step");
    let forged = fixture.ready(|ready| {
        let append =
            ready.messages.iter_mut().find(|message| !message.entries.is_empty()).expect("an append");
        append.entries[0].data = Bytes::from_static(b"other");
    });
    assert_violates(forged, &rules::APPEND_HONEST);
}

#[test]
fn vote_request_with_a_false_last_index_is_a_violation() {
    let mut fixture = Fixture::new();
    fixture.campaign();
    assert_violates(fixture.ready(|ready| ready.messages[0].index = 7), &rules::REQUEST_HONEST);
}

#[test]
fn incomplete_ready_is_a_violation() {
    let corruptions: [fn(&mut Ready); 4] = [
        |ready| ready.hard_state = None,
        |ready| ready.soft_state = None,
        |ready| ready.entries.clear(),
        |ready| ready.hard_state.iter_mut().for_each(|hard_state| hard_state.vote = NONE),
    ];
    for corrupt in corruptions {
        let mut fixture = Fixture::new();
        fixture.campaign();
        fixture.step_legally(&message(2, 1, MessageType::MsgRequestVoteResponse));
        assert_violates(fixture.ready(corrupt), &rules::READY);
    }
}

#[test]
fn ready_with_a_new_vote_but_no_must_sync_is_a_violation() {
    let mut fixture = Fixture::new();
    fixture.campaign();
    assert_violates(fixture.ready(|ready| ready.must_sync = false), &rules::MUST_SYNC);
}

#[test]
fn ready_that_repeats_a_persisted_entry_is_a_violation() {
    let mut fixture = Fixture::follower(2);
    fixture.step_legally(&append(1, (2, 1), 1, 1, 0));
    let repeated_entry = Entry { index: 2, term: 1, ..Entry::default() };
    assert_violates(fixture.ready(|ready| ready.entries.insert(0, repeated_entry)), &rules::READY);
}

#[test]
fn gap_in_committed_entries_is_a_violation() {
    let mut fixture = Fixture::follower(2);
    fixture.step_legally(&append(1, (2, 1), 1, 0, 2));
    assert_violates(fixture.ready(|ready| drop(ready.committed_entries.remove(0))), &rules::READY);
}

#[test]
fn second_leader_in_a_term_is_a_violation() {
    let mut fixture = Fixture::new();
    fixture.checker.history.record_leader(1, 3);
    fixture.campaign();
    let granted = message(2, 1, MessageType::MsgRequestVoteResponse);
    assert_violates(fixture.step(&granted, &granted), &rules::ONE_LEADER);
}

#[test]
fn sending_a_vote_before_it_is_durable_is_a_violation() {
    let mut fixture = Fixture::new();
    fixture.step_legally(&vote_request(2, 1));
    let ready = fixture.ready(|_| ()).expect("a legal Ready");
    let disk = fixture.core.storage().durable().clone();
    fixture.checker.on_durable(PEER_ID, &disk, 0);
    assert_violates(fixture.checker.on_send(PEER_ID, &ready.messages[0]), &rules::TERM_DURABLE);
    let mut disk = disk;
    disk.hard_state = HardState { term: 1, vote: NONE, commit: 0 };
    fixture.checker.on_durable(PEER_ID, &disk, 0);
    assert_violates(fixture.checker.on_send(PEER_ID, &ready.messages[0]), &rules::VOTE_DURABLE);
    disk.hard_state.vote = 2;
    fixture.checker.on_durable(PEER_ID, &disk, 0);
    fixture.checker.on_send(PEER_ID, &ready.messages[0]).expect("it is durable now");
}

#[test]
fn acknowledging_entries_before_they_are_durable_is_a_violation() {
    let mut fixture = Fixture::new();
    fixture.checker.history.record_leader(1, 2);
    fixture.step_legally(&append(1, (0, 0), 1, 2, 0));
    let ready = fixture.ready(|_| ()).expect("a legal Ready");
    let mut disk = fixture.core.storage().durable().clone();
    disk.hard_state = HardState { term: 1, vote: NONE, commit: 0 };
    fixture.checker.on_durable(PEER_ID, &disk, 0);
    assert_violates(fixture.checker.on_send(PEER_ID, &ready.messages[0]), &rules::ENTRIES_DURABLE);
}

#[test]
fn restart_that_loses_the_hard_state_is_a_violation() {
    let mut disk = Disk::new(&[1, 2, 3]);
    disk.set_hard_state(HardState { term: 3, vote: 2, commit: 0 });
    disk.sync();
    let mut checker = Checker::new(setup(), Layers::ALL);
    let config = Config::new(PEER_ID);
    checker.before_boot(PEER_ID, &disk, &config);
    let core = Core::start(CoreApi::Raw, &config, Disk::new(&[1, 2, 3])).expect("a good disk");
    assert_violates(checker.after_boot(PEER_ID, &core), &rules::RESTART);
}

#[test]
fn campaign_with_an_unapplied_conf_change_is_a_violation() {
    let mut fixture = Fixture::follower(3);
    fixture.step_legally(&append(1, (3, 1), 1, 0, 3));
    fixture.checker.views[PEER_ID as usize].conf_changes.push(2);
    let result = fixture.core.campaign();
    assert_violates(
        fixture.checker.after_call(PEER_ID, Input::Campaign, &result, &fixture.core),
        &rules::KNOWS_GROUP,
    );
}

#[test]
fn ignoring_a_campaign_request_is_a_violation() {
    let mut fixture = Fixture::new();
    assert_violates(
        fixture.checker.after_call(PEER_ID, Input::Campaign, &Ok(()), &fixture.core),
        &rules::CAMPAIGNS,
    );
}

#[test]
fn leader_that_does_not_track_a_learner_gets_advice() {
    let mut fixture = Fixture::new();
    fixture.campaign();
    fixture.checker.views[PEER_ID as usize].group.learners = PeerSet::from_ids(&[4]);
    let granted = message(2, 1, MessageType::MsgRequestVoteResponse);
    fixture.step(&granted, &granted).unwrap();
    assert!(fixture.checker.findings.iter().any(|finding| finding.rule.id == rules::MEMBERS_KNOWN.id));
}

#[test]
fn leader_that_sends_a_member_no_heartbeats_is_a_violation() {
    let mut fixture = Fixture::leader();
    fixture.heartbeat_interval_without(NONE).expect("heartbeats to all");
    fixture.heartbeat_interval_without(3).expect("it may have come a moment ago");
    assert_violates(fixture.heartbeat_interval_without(3), &rules::MEMBERS_HEAR);
}

#[test]
fn only_a_member_that_may_need_a_snapshot_can_go_without_heartbeats() {
    let mut fixture = Fixture::leader();
    fixture.step_legally(&Message { index: 1, ..message(2, 1, MessageType::MsgAppendResponse) });
    fixture.settle();
    fixture.core.storage_mut().set_applied(LogId { term: 1, index: 1 }, 0, None);
    fixture.core.storage_mut().compact(1);
    fixture.checker.after_compaction(PEER_ID, &fixture.core).expect("the entry is committed");
    for _ in 0..3 {
        fixture.heartbeat_interval_without(3).expect("a snapshot takes time");
    }
    fixture.heartbeat_interval_without(2).expect("it may have come a moment ago");
    assert_violates(fixture.heartbeat_interval_without(2), &rules::MEMBERS_HEAR);
}

#[test]
fn not_committing_an_entry_stored_by_a_quorum_gets_advice() {
    let mut fixture = Fixture::leader();
    fixture.checker.check_no_pending_work(PEER_ID, &fixture.core).expect("nobody has answered");
    fixture.checker.views[PEER_ID as usize].group.voters = PeerSet::from_ids(&[PEER_ID]);
    fixture.checker.check_no_pending_work(PEER_ID, &fixture.core).expect("it has until its next tick");
    fixture.checker.views[PEER_ID as usize].leader_record.has_just_ticked = true;
    assert!(fixture.checker.findings.is_empty());
    fixture.checker.check_no_pending_work(PEER_ID, &fixture.core).expect("a late commit does no harm");
    assert_eq!(fixture.checker.findings[0].rule.id, rules::COMMITS.id);
}

#[test]
fn breaking_an_advisory_rule_does_not_fail_the_run() {
    let settings = Fixture::leader().checker.settings;
    settings.ensure(false, &rules::SYNC_NEEDED, PEER_ID, String::new).expect("the rule is only advice");
    assert_violates(settings.ensure(false, &rules::MUST_SYNC, PEER_ID, String::new), &rules::MUST_SYNC);
}

#[test]
fn a_request_without_a_response_is_recorded() {
    use MessageType::{MsgAppend, MsgRequestVote};
    for (kind, rule) in [(MsgRequestVote, &rules::ANSWER_VOTE), (MsgAppend, &rules::NO_ANSWER_LOST)] {
        let Fixture { mut checker, core, .. } = Fixture::leader();
        let request = Message {
            msg_type: kind.into(),
            from: 2,
            to: PEER_ID,
            term: core.status().term,
            ..Message::default()
        };
        checker.after_call(PEER_ID, Input::Step(&request), &Ok(()), &core).expect("the peer has not changed");
        checker.check_no_pending_work(PEER_ID, &core).expect("the rule is only advice");
        assert_eq!(Vec::from_iter(checker.findings.iter().map(|finding| finding.rule.id)), [rule.id]);
    }
}

#[test]
fn dropping_a_proposal_without_cause_is_a_violation() {
    let mut fixture = Fixture::leader();
    let (data, rejected) = (Bytes::from_static(b"x"), Err(Error::ProposalDropped));
    assert_violates(
        fixture.checker.after_call(PEER_ID, Input::Propose(&data), &rejected, &fixture.core),
        &rules::PROPOSAL,
    );
}

#[test]
fn unrequested_change_of_the_transferee_is_a_violation() {
    let mut fixture = Fixture::leader();
    fixture.core.transfer_leader(2);
    assert_violates(
        fixture.checker.after_call(PEER_ID, Input::TransferLeader(3), &Ok(()), &fixture.core),
        &rules::TRANSFER,
    );
    let mut fixture = Fixture::leader();
    fixture.core.transfer_leader(2);
    fixture
        .checker
        .after_call(PEER_ID, Input::TransferLeader(2), &Ok(()), &fixture.core)
        .expect("a legal wish");
    fixture.core.transfer_leader(PEER_ID);
    let response = message(2, 1, MessageType::MsgHeartbeatResponse);
    assert_violates(
        fixture.checker.after_call(PEER_ID, Input::Step(&response), &Ok(()), &fixture.core),
        &rules::TRANSFER,
    );
}

#[test]
fn disabled_checker_layer_reports_no_violation() {
    let mut fixture = Fixture::new();
    fixture.checker.settings.layers.relation = false;
    fixture.campaign();
    let granted = message(2, 1, MessageType::MsgRequestVoteResponse);
    let rejected = Message { reject: true, ..granted.clone() };
    fixture.step(&granted, &rejected).expect("nobody judges");
}

#[test]
fn rules_have_unique_ids_and_nonempty_descriptions() {
    let mut ids: Vec<&str> = rules::RULES.iter().map(|rule| rule.id).collect();
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), rules::RULES.len());
    assert!(rules::RULES.iter().all(|rule| !rule.promised.is_empty() && !rule.why.is_empty()));
}

#[test]
fn entries_that_are_replaced_and_restored_during_their_write_need_no_second_write() {
    let mut fixture = Fixture::follower(1);
    (2..=4).for_each(|term| _ = fixture.checker.history.record_leader(term, 2));
    fixture.step_legally(&append(2, (1, 1), 2, 1, 0));
    let ready = fixture.ready(|_| ()).unwrap();
    fixture.step_legally(&append(3, (1, 1), 3, 1, 0));
    fixture.step_legally(&append(4, (1, 1), 2, 1, 0));
    fixture.finish(ready);
    assert_eq!(fixture.ready(|_| ()).unwrap().entries, []);
}
