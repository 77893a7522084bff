//! Tests of the checker that verifies Raft's rules. Each makes a peer appear to break a rule, and expects the
//! checker to report that rule.
//!
//! The tests run a real Raft peer but misinform the checker: it sees a different message than the peer
//! received, a different `Ready` than the peer returned, or a disk that has lost data.

use bytes::Bytes;
use proto::eraftpb::{Entry, HardState, Message, MessageType};
use raft::{Config, Error, NONE, Ready};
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

const ME: u64 = 1;

fn setup() -> Setup {
    let Config { election_ticks, heartbeat_ticks, check_quorum, .. } = Config::new(ME);
    Setup { voters: vec![1, 2, 3], election_ticks, heartbeat_ticks, check_quorum, face: CoreApi::Raw }
}

impl Fixture {
    fn new() -> Fixture {
        Fixture::on(Disk::new(&[1, 2, 3]))
    }

    fn on(disk: Disk) -> Fixture {
        let mut checker = Checker::new(setup(), Layers::ALL);
        let config = Config::new(ME);
        checker.before_boot(ME, &disk, &config);
        let core = Core::start(CoreApi::Raw, &config, disk).expect("a good disk");
        checker.after_boot(ME, &core).expect("a good start");
        Fixture { core, checker }
    }

    /// Delivers the message `seen` to the Raft peer, but tells the checker that `told` was delivered.
    fn step(&mut self, seen: &Message, told: &Message) -> Result<(), Violation> {
        let result = self.core.step(seen.clone());
        self.checker.after_call(ME, Input::Step(told), &result, &self.core)
    }

    fn honest(&mut self, message: &Message) {
        self.step(message, message).expect("a legal step");
    }

    fn campaign(&mut self) {
        let result = self.core.campaign();
        self.checker.after_call(ME, Input::Campaign, &result, &self.core).expect("a legal campaign");
    }

    fn propose(&mut self) {
        let data = Bytes::from_static(b"x");
        let result = self.core.propose(data.clone());
        self.checker.after_call(ME, Input::Propose(&data), &result, &self.core).expect("a legal proposal");
    }

    /// Takes a `Ready`, lets `forge` corrupt it, and checks it.
    fn ready(&mut self, forge: impl FnOnce(&mut Ready)) -> Result<Ready, Violation> {
        let mut ready = self.core.ready();
        forge(&mut ready);
        self.checker.on_ready(ME, &ready, &self.core)?;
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
        self.checker.on_durable(ME, &durable, 0);
        let messages = std::mem::take(&mut ready.messages);
        self.core.advance(ready);
        self.checker.after_call(ME, Input::Advance, &Ok(()), &self.core).expect("a legal advance");
        messages
    }

    /// Returns peer 1 as the leader of term 1, with its first `Ready` handled.
    fn leader() -> Fixture {
        let mut fixture = Fixture::new();
        fixture.campaign();
        fixture.honest(&message(2, 1, MessageType::MsgRequestVoteResponse));
        fixture.settle();
        fixture
    }

    /// Returns peer 1 as a follower of peer 2 in term 1, with `count` entries.
    fn follower(count: u64) -> Fixture {
        let mut fixture = Fixture::new();
        // The checks must know that there is such a leader.
        fixture.checker.history.record_leader(1, 2);
        fixture.honest(&append(1, (0, 0), 1, count, 0));
        fixture.settle();
        fixture
    }
}

fn message(from: u64, term: u64, kind: MessageType) -> Message {
    Message { from, to: ME, term, msg_type: kind as i32, ..Message::default() }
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
fn trips<T: std::fmt::Debug>(result: Result<T, Violation>, rule: &harness::rule::Rule) {
    let violation = result.expect_err("a rule must trip");
    assert_eq!(violation.rule.id, rule.id, "{}", violation.seen);
}

#[test]
fn a_leader_without_votes() {
    let mut fixture = Fixture::new();
    fixture.campaign();
    let granted = message(2, 1, MessageType::MsgRequestVoteResponse);
    let refused = Message { reject: true, ..granted.clone() };
    trips(fixture.step(&granted, &refused), &rules::MAJORITY);
}

#[test]
fn a_vote_that_nobody_asked_for() {
    let mut fixture = Fixture::new();
    trips(fixture.step(&vote_request(2, 1), &vote_request(3, 1)), &rules::VOTE_ASKED);
}

#[test]
fn a_vote_for_a_log_that_is_behind() {
    let mut fixture = Fixture::follower(2);
    let asked = Message { index: 2, log_term: 1, ..vote_request(3, 2) };
    trips(fixture.step(&asked, &vote_request(3, 2)), &rules::UP_TO_DATE_VOTE);
}

#[test]
fn a_stale_message_that_counts() {
    let mut fixture = Fixture::follower(1);
    fixture.honest(&vote_request(3, 5));
    fixture.settle();
    trips(fixture.step(&vote_request(3, 6), &vote_request(3, 4)), &rules::TERM_STEP);
    let mut fixture = Fixture::follower(1);
    fixture.honest(&vote_request(3, 5));
    fixture.checker.history.record_leader(5, 2);
    trips(fixture.step(&append(5, (1, 1), 1, 1, 0), &append(4, (1, 1), 1, 1, 0)), &rules::STALE_IGNORED);
}

#[test]
fn entries_behind_one_that_is_not_held() {
    let mut fixture = Fixture::follower(2);
    trips(fixture.step(&append(1, (2, 1), 1, 1, 0), &append(1, (3, 1), 1, 1, 0)), &rules::LOG_OWNED);
}

#[test]
fn a_truncation_without_a_conflict() {
    let mut fixture = Fixture::follower(3);
    fixture.honest(&vote_request(3, 2));
    fixture.checker.history.record_leader(2, 2);
    // The core replaces entry 2, but the checker sees an append whose entries the peer already had.
    trips(fixture.step(&append(2, (1, 1), 2, 1, 0), &append(2, (1, 1), 1, 1, 0)), &rules::CONFLICT_ONLY);
}

#[test]
fn a_commit_beyond_what_is_proved() {
    let mut fixture = Fixture::follower(3);
    trips(fixture.step(&append(1, (3, 1), 1, 0, 3), &append(1, (1, 1), 1, 0, 3)), &rules::FOLLOWER_COMMIT);
}

#[test]
fn a_read_index_commits_only_an_entry_of_the_leaders_term() {
    let read = |index, term| Message { index, ..message(2, term, MessageType::MsgReadIndexResp) };
    let heartbeat = |term| Message { commit: 2, ..message(2, term, MessageType::MsgHeartbeat) };
    Fixture::follower(3).step(&heartbeat(1), &read(2, 1)).expect("entry 2 is the leader's");
    trips(Fixture::follower(3).step(&heartbeat(1), &read(1, 1)), &rules::FOLLOWER_COMMIT);
    let mut fixture = Fixture::follower(3);
    fixture.checker.history.record_leader(2, 2);
    trips(fixture.step(&heartbeat(2), &read(2, 2)), &rules::FOLLOWER_COMMIT);
}

#[test]
fn a_commit_without_a_quorum() {
    let mut fixture = Fixture::leader();
    let ack = Message { index: 1, ..message(2, 1, MessageType::MsgAppendResponse) };
    let refusal = Message { reject: true, ..ack.clone() };
    let result = fixture.step(&ack, &refusal);
    let id = result.expect_err("a rule must trip").rule.id;
    assert!([rules::COMMIT_QUORUM.id, rules::PROGRESS.id].contains(&id), "{id}");
}

#[test]
fn an_acknowledgement_of_a_leftover() {
    let mut fixture = Fixture::follower(1);
    fixture.honest(&append(1, (1, 1), 1, 0, 0));
    let forged = fixture.ready(|ready| ready.messages[0].index = 2);
    trips(forged, &rules::ACK_PROVED);
}

#[test]
fn a_message_of_term_0() {
    let mut fixture = Fixture::follower(1);
    fixture.honest(&append(1, (1, 1), 1, 0, 0));
    trips(fixture.ready(|ready| ready.messages[0].term = 0), &rules::MESSAGE_FORM);
}

#[test]
fn an_append_from_a_follower() {
    let mut fixture = Fixture::follower(1);
    fixture.honest(&append(1, (1, 1), 1, 0, 0));
    trips(fixture.ready(|ready| ready.messages[0].set_msg_type(MessageType::MsgAppend)), &rules::LEADER_ONLY);
}

#[test]
fn entries_that_the_leader_does_not_have() {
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
    trips(forged, &rules::APPEND_HONEST);
}

#[test]
fn a_candidate_that_boasts() {
    let mut fixture = Fixture::new();
    fixture.campaign();
    trips(fixture.ready(|ready| ready.messages[0].index = 7), &rules::REQUEST_HONEST);
}

#[test]
fn a_ready_that_leaves_something_out() {
    let spoils: [fn(&mut Ready); 4] = [
        |ready| ready.hard_state = None,
        |ready| ready.soft_state = None,
        |ready| ready.entries.clear(),
        |ready| ready.hard_state.iter_mut().for_each(|hard_state| hard_state.vote = NONE),
    ];
    for spoil in spoils {
        let mut fixture = Fixture::new();
        fixture.campaign();
        fixture.honest(&message(2, 1, MessageType::MsgRequestVoteResponse));
        trips(fixture.ready(spoil), &rules::READY);
    }
}

#[test]
fn a_ready_without_a_sync() {
    let mut fixture = Fixture::new();
    fixture.campaign();
    trips(fixture.ready(|ready| ready.must_sync = false), &rules::MUST_SYNC);
}

#[test]
fn entries_handed_out_twice() {
    let mut fixture = Fixture::follower(2);
    fixture.honest(&append(1, (2, 1), 1, 1, 0));
    let again = Entry { index: 2, term: 1, ..Entry::default() };
    trips(fixture.ready(|ready| ready.entries.insert(0, again)), &rules::READY);
}

#[test]
fn committed_entries_with_a_gap() {
    let mut fixture = Fixture::follower(2);
    fixture.honest(&append(1, (2, 1), 1, 0, 2));
    trips(fixture.ready(|ready| drop(ready.committed_entries.remove(0))), &rules::READY);
}

#[test]
fn two_leaders_of_one_term() {
    let mut fixture = Fixture::new();
    fixture.checker.history.record_leader(1, 3);
    fixture.campaign();
    let granted = message(2, 1, MessageType::MsgRequestVoteResponse);
    trips(fixture.step(&granted, &granted), &rules::ONE_LEADER);
}

#[test]
fn a_message_before_its_promise_is_durable() {
    let mut fixture = Fixture::new();
    fixture.honest(&vote_request(2, 1));
    let ready = fixture.ready(|_| ()).expect("a legal Ready");
    let disk = fixture.core.storage().durable().clone();
    fixture.checker.on_durable(ME, &disk, 0);
    trips(fixture.checker.on_send(ME, &ready.messages[0]), &rules::TERM_DURABLE);
    let mut disk = disk;
    disk.hard_state = HardState { term: 1, vote: NONE, commit: 0 };
    fixture.checker.on_durable(ME, &disk, 0);
    trips(fixture.checker.on_send(ME, &ready.messages[0]), &rules::VOTE_DURABLE);
    disk.hard_state.vote = 2;
    fixture.checker.on_durable(ME, &disk, 0);
    fixture.checker.on_send(ME, &ready.messages[0]).expect("it is durable now");
}

#[test]
fn an_acknowledgement_before_the_entries_are_durable() {
    let mut fixture = Fixture::new();
    fixture.checker.history.record_leader(1, 2);
    fixture.honest(&append(1, (0, 0), 1, 2, 0));
    let ready = fixture.ready(|_| ()).expect("a legal Ready");
    let mut disk = fixture.core.storage().durable().clone();
    disk.hard_state = HardState { term: 1, vote: NONE, commit: 0 };
    fixture.checker.on_durable(ME, &disk, 0);
    trips(fixture.checker.on_send(ME, &ready.messages[0]), &rules::ENTRIES_DURABLE);
}

#[test]
fn a_restart_that_forgets() {
    let mut disk = Disk::new(&[1, 2, 3]);
    disk.set_hard_state(HardState { term: 3, vote: 2, commit: 0 });
    disk.sync();
    let mut checker = Checker::new(setup(), Layers::ALL);
    let config = Config::new(ME);
    checker.before_boot(ME, &disk, &config);
    let core = Core::start(CoreApi::Raw, &config, Disk::new(&[1, 2, 3])).expect("a good disk");
    trips(checker.after_boot(ME, &core), &rules::RESTART);
}

#[test]
fn a_campaign_with_a_change_to_apply() {
    let mut fixture = Fixture::follower(3);
    fixture.honest(&append(1, (3, 1), 1, 0, 3));
    fixture.checker.views[ME as usize].conf_changes.push(2);
    let result = fixture.core.campaign();
    trips(fixture.checker.after_call(ME, Input::Campaign, &result, &fixture.core), &rules::KNOWS_GROUP);
}

#[test]
fn a_campaign_that_does_not_begin() {
    let mut fixture = Fixture::new();
    trips(fixture.checker.after_call(ME, Input::Campaign, &Ok(()), &fixture.core), &rules::CAMPAIGNS);
}

#[test]
fn a_leader_that_does_not_know_a_learner() {
    let mut fixture = Fixture::new();
    fixture.campaign();
    fixture.checker.views[ME as usize].group.learners = PeerSet::from_ids(&[4]);
    let granted = message(2, 1, MessageType::MsgRequestVoteResponse);
    trips(fixture.step(&granted, &granted), &rules::MEMBERS_KNOWN);
}

#[test]
fn a_member_that_hears_nothing() {
    let mut fixture = Fixture::leader();
    let mut beats = |forge: fn(&mut Ready)| {
        for _ in 0..2 {
            fixture.core.tick();
            fixture.checker.after_call(ME, Input::Tick, &Ok(()), &fixture.core).expect("a legal tick");
        }
        let ready = fixture.ready(forge)?;
        fixture.core.advance(ready);
        fixture.checker.after_call(ME, Input::Advance, &Ok(()), &fixture.core)
    };
    beats(|_| ()).expect("heartbeats to all");
    beats(|ready| ready.messages.retain(|message| message.to != 3)).expect("it may have come a moment ago");
    trips(beats(|ready| ready.messages.retain(|message| message.to != 3)), &rules::MEMBERS_HEAR);
}

#[test]
fn a_leader_that_does_not_commit() {
    let mut fixture = Fixture::leader();
    fixture.checker.check_no_pending_work(ME, &fixture.core).expect("nobody has answered");
    fixture.checker.views[ME as usize].group.voters = PeerSet::from_ids(&[ME]);
    fixture.checker.check_no_pending_work(ME, &fixture.core).expect("it has until its next tick");
    fixture.checker.views[ME as usize].leader_record.has_just_ticked = true;
    trips(fixture.checker.check_no_pending_work(ME, &fixture.core), &rules::COMMITS);
}

#[test]
fn a_recommendation_fails_no_run() {
    let settings = Fixture::leader().checker.settings;
    settings.ensure(false, &rules::SYNC_NEEDED, ME, String::new).expect("the rule is only advice");
    trips(settings.ensure(false, &rules::MUST_SYNC, ME, String::new), &rules::MUST_SYNC);
}

#[test]
fn a_request_without_a_response_is_recorded() {
    use MessageType::{MsgAppend, MsgRequestVote};
    for (kind, rule) in [(MsgRequestVote, &rules::ANSWER_VOTE), (MsgAppend, &rules::NO_ANSWER_LOST)] {
        let Fixture { mut checker, core, .. } = Fixture::leader();
        let request = Message {
            msg_type: kind.into(),
            from: 2,
            to: ME,
            term: core.status().term,
            ..Message::default()
        };
        checker.after_call(ME, Input::Step(&request), &Ok(()), &core).expect("the peer has not changed");
        checker.check_no_pending_work(ME, &core).expect("the rule is only advice");
        assert_eq!(Vec::from_iter(checker.findings.iter().map(|finding| finding.rule.id)), [rule.id]);
    }
}

#[test]
fn a_proposal_that_is_refused_without_a_reason() {
    let mut fixture = Fixture::leader();
    let (data, refused) = (Bytes::from_static(b"x"), Err(Error::ProposalDropped));
    trips(fixture.checker.after_call(ME, Input::Propose(&data), &refused, &fixture.core), &rules::PROPOSAL);
}

#[test]
fn a_hand_over_to_whom_nobody_wished_for() {
    let mut fixture = Fixture::leader();
    fixture.core.transfer_leader(2);
    trips(fixture.checker.after_call(ME, Input::TransferLeader(3), &Ok(()), &fixture.core), &rules::TRANSFER);
    let mut fixture = Fixture::leader();
    fixture.core.transfer_leader(2);
    fixture.checker.after_call(ME, Input::TransferLeader(2), &Ok(()), &fixture.core).expect("a legal wish");
    fixture.core.transfer_leader(ME);
    let answer = message(2, 1, MessageType::MsgHeartbeatResponse);
    trips(fixture.checker.after_call(ME, Input::Step(&answer), &Ok(()), &fixture.core), &rules::TRANSFER);
}

#[test]
fn a_switched_off_layer_is_silent() {
    let mut fixture = Fixture::new();
    fixture.checker.settings.layers.relation = false;
    fixture.campaign();
    let granted = message(2, 1, MessageType::MsgRequestVoteResponse);
    let refused = Message { reject: true, ..granted.clone() };
    fixture.step(&granted, &refused).expect("nobody judges");
}

#[test]
fn rules_have_names_of_their_own() {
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
    fixture.honest(&append(2, (1, 1), 2, 1, 0));
    let ready = fixture.ready(|_| ()).unwrap();
    fixture.honest(&append(3, (1, 1), 3, 1, 0));
    fixture.honest(&append(4, (1, 1), 2, 1, 0));
    fixture.finish(ready);
    assert_eq!(fixture.ready(|_| ()).unwrap().entries, []);
}
