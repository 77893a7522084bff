//! Tests of how a leader handles responses that are delayed, duplicated, reordered or from an older term.

use proto::eraftpb::MessageType::{MsgAppend, MsgRequestPreVote};
use raft::{Index, NONE, PeerId, ProgressState, ProgressStatus};

use crate::unit::fixture::{Peer, Setup};
use crate::unit::kinds::{self, Since};
use crate::unit::msg::at;
use crate::unit::{Check, Convention, Promise, advise, ensure, msg, situations};

/// Returns the leader of term 2 in a group of `voters`. Its log has entry 1 of term 1, its empty entry at
/// index 2 and proposals up to index 6.
fn leader(voters: u64) -> Check<Peer> {
    let mut peer = Setup::bare(1, voters).log(&[1]).leader()?;
    for number in 3..=6 {
        peer.propose(&format!("p{number}"))?;
    }
    peer.take_messages();
    Ok(peer)
}

fn expect_progress(promise: Promise, peer: &Peer, follower: PeerId) -> Check<ProgressStatus> {
    let progress = peer.progress(follower);
    ensure!(
        promise,
        progress.is_some(),
        "{} is the leader, but has no progress entry for member {follower}",
        peer.id()
    );
    Ok(progress.expect("just checked"))
}

/// > `matched` never decreases during a term
const MATCH_NEVER_DECREASES: Convention = Convention::new(
    "§5.3, figure 2, conventions.md#replication",
    "a delayed acknowledgement does not lower the match index",
    "the leader would send entries again that the follower has",
);

/// The test delivers an old acknowledgement late, and repeats it.
pub fn late_success_does_not_lower_match() -> Check {
    let mut peer = leader(3)?;
    peer.receive(msg::append_ok(2, 1, 2, 6))?;
    for late_index in [4, 2, 6] {
        peer.receive(msg::append_ok(2, 1, 2, late_index))?;
        let ProgressStatus { matched, next, .. } = expect_progress(ANY_ORDER, &peer, 2)?;
        let observed = format!(
            "follower 2 acknowledged 6 entries, and then its delayed acknowledgement of index {late_index} \
             arrived"
        );
        ensure!(ANY_ORDER, peer.commit() == 6, "{observed}; state now: {}", peer.describe());
        advise!(
            MATCH_NEVER_DECREASES,
            (matched, next) == (6, 7),
            "{observed}; its match index is {matched} and its next index is {next}"
        );
    }
    situations::owned_in_replication(situations::Responses::Repeated)
}

/// > A rejection of an index at or below `matched` changes nothing.
const STALE_REJECTION_IGNORED: Promise = Promise::new(
    "§5.3, 2a-replication.md#rejections",
    "a rejection at or below the follower's match index is stale, and changes nothing",
    "the next index would fall below the match index, and the leader would send entries or a snapshot that \
     the follower already has",
);

/// The test delivers a rejection after the acknowledgement of the retried append.
pub fn late_refusal_changes_nothing() -> Check {
    for in_flight_count in [0, 2] {
        let mut peer = leader(3)?;
        peer.receive(msg::append_ok(2, 1, 2, 6))?;
        for number in 0..in_flight_count {
            peer.propose(&format!("more {number}"))?;
        }
        peer.take_messages();
        let before = expect_progress(STALE_REJECTION_IGNORED, &peer, 2)?;
        for (rejected, hint) in [(5, at(0, 0)), (3, at(1, 1)), (1, at(0, 0)), (6, at(0, 0))] {
            peer.receive(msg::append_reject(2, 1, 2, rejected, hint))?;
            let ProgressStatus { matched, next, .. } = expect_progress(STALE_REJECTION_IGNORED, &peer, 2)?;
            ensure!(
                STALE_REJECTION_IGNORED,
                matched == 6 && next == before.next,
                "follower 2 has 6 entries and {in_flight_count} are in flight, and then its delayed \
                 rejection of index {rejected} arrived; its match index is {matched} and its next index is \
                 {next}"
            );
            let sent = peer.take_messages_of_type(MsgAppend);
            // A leader that is probing cannot tell whether a rejection is stale.
            let probes = !matches!(before.state, ProgressState::Replicate);
            let has_resent = sent.iter().any(|append| append.to == 2 && (append.index < 6 || !probes));
            ensure!(
                STALE_REJECTION_IGNORED,
                !has_resent,
                "follower 2 already has 6 entries, but the leader sent {}",
                msg::describe_all(&sent)
            );
        }
    }
    situations::owned_in_replication(situations::Responses::Repeated)
}

/// > If it is a response, drop it.
const OLD_TERM: Promise = Promise::new(
    "§5.1, §5.3, 2a-replication.md#responses, 2a-election.md#terms",
    "a response of an older term says nothing about the current one: the follower's log may have been replaced since",
    "an entry would be committed that a majority does not hold",
);

/// The test delivers delayed responses from an earlier term of the same leader.
pub fn old_answers_are_not_counted() -> Check {
    let mut peer = leader(3)?;
    for follower in [2, 3] {
        peer.receive(msg::append_ok(follower, 1, 1, 6))?;
        let matched = expect_progress(OLD_TERM, &peer, follower)?.matched;
        let is_ignored = matched == 0 && peer.commit() == 0;
        ensure!(
            OLD_TERM,
            is_ignored,
            "follower {follower} acknowledged index 6 in term 1, but the current term is 2; its match index \
             is {matched}; state now: {}",
            peer.describe()
        );
    }
    peer.receive(msg::append_ok(2, 1, 2, 6))?;
    peer.receive(msg::append_reject(2, 1, 1, 6, at(0, 0)))?;
    let ProgressStatus { matched, next, .. } = expect_progress(OLD_TERM, &peer, 2)?;
    let is_progress_updated = matched == 6 && next == 7;
    ensure!(
        OLD_TERM,
        is_progress_updated,
        "follower 2 has 6 entries, and a rejection of index 6 from term 1 arrived; its match index is \
         {matched} and its next index is {next}"
    );
    Ok(())
}

/// > For the same reason, a newly elected leader sets every follower's `matched` index to 0.
///
/// > A leader commits an entry once a majority has stored it and the entry is from the leader's own term
/// > (§5.4.2).
const MATCH_RESET_ON_ELECTION: Promise = Promise::new(
    "§5.3, figure 2, 2a-replication.md#responses, 2a-replication.md#commit",
    "matchIndex starts at 0 with each election: what a follower held under an earlier leadership may have been replaced",
    "an entry would be committed that a majority does not hold",
);

/// The test elects a peer, deposes it and elects it again.
pub fn match_is_forgotten_at_each_election() -> Check {
    let mut peer = leader(5)?;
    for follower in [2, 3, 4, 5] {
        peer.receive(msg::append_ok(follower, 1, 2, 5))?;
    }
    peer.receive(msg::heartbeat(3, 1, 3, 5))?;
    peer.win_election()?;
    peer.take_messages();
    for follower in [2, 3, 4, 5] {
        let matched = expect_progress(MATCH_RESET_ON_ELECTION, &peer, follower)?.matched;
        ensure!(
            MATCH_RESET_ON_ELECTION,
            matched == 0,
            "the leader was re-elected in term 4 and has no responses yet, but its match index for follower \
             {follower} is {matched}"
        );
    }
    peer.receive(msg::append_ok(2, 1, 4, 7))?;
    ensure!(
        MATCH_RESET_ON_ELECTION,
        peer.commit() == 5,
        "two of five peers have entry 7 in term 4; state now: {}",
        peer.describe()
    );
    peer.receive(msg::append_ok(3, 1, 4, 7))?;
    ensure!(
        MATCH_RESET_ON_ELECTION,
        peer.commit() == 7,
        "three of five peers have entry 7 in term 4; state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > A peer that is not the leader ignores responses.
const ONLY_LEADERS: Promise = Promise::new(
    "§5.3, 2a-replication.md#responses",
    "a peer that is not the leader ignores append responses",
    "a follower would commit what its leader has not committed",
);

/// The test delivers append responses to a deposed leader, both for its old appends and for appends that it
/// never sent.
pub fn followers_ignore_answers() -> Check {
    let mut peer = leader(3)?;
    peer.receive(msg::heartbeat(3, 1, 3, 0))?;
    for follower in [2, 3] {
        peer.receive(msg::append_ok(follower, 1, 3, 6))?;
        peer.receive(msg::append_reject(follower, 1, 3, 6, at(1, 1)))?;
        peer.receive(msg::heartbeat_ok(follower, 1, 3))?;
    }
    ensure!(
        ONLY_LEADERS,
        peer.commit() == 0,
        "a follower of term 3 received append responses for index 6; state now: {}",
        peer.describe()
    );
    let appends = peer.take_messages_of_type(MsgAppend);
    ensure!(
        ONLY_LEADERS,
        appends.is_empty(),
        "a follower of term 3 must send no appends, but sent {}",
        msg::describe_all(&appends)
    );
    Ok(())
}

/// > Adopt that term, become a follower, and then handle the message.
///
/// > These rules hold for every type of message, including those of later parts, and whether or not the
/// > sender and the receiver are members.
///
/// > If the message is an append, a heartbeat or a snapshot, its sender is the new leader.
const HIGHER_TERM: Promise = Promise::new(
    "§5.1, 2a-election.md#terms",
    "a message of any type with a higher term makes a leader step down",
    "a deposed leader would keep accepting proposals that it can never commit",
);

/// Tests that a leader steps down when it receives a response or any other message with a higher term.
/// Pre-vote requests are an exception, because they carry a term that no peer has entered.
pub fn higher_answer_deposes() -> Check {
    let kinds = kinds::handled_by(Since::Replication).filter(|&kind| kind != MsgRequestPreVote);
    let samples = kinds.map(|kind| kinds::sample(kind, 2, 1, 7));
    let responses = [msg::append_ok(2, 1, 7, 6), msg::append_reject(2, 1, 7, 6, at(1, 1))];
    for message in samples.chain(responses) {
        let mut peer = leader(3)?;
        let message_text = msg::describe(&message);
        let expected_leader = if kinds::is_from_leader(message.msg_type()) { 2 } else { NONE };
        peer.receive(message)?;
        let status = peer.status();
        let is_follower = status.role == raft::Role::Follower
            && (status.term, status.leader_id, status.commit) == (7, expected_leader, 0);
        ensure!(
            HIGHER_TERM,
            is_follower,
            "the leader of term 2 received {message_text}; state now: {}",
            peer.describe()
        );
    }
    Ok(())
}

/// > `next` is at most the last index plus one.
///
/// > A delayed message never lowers the commit index.
///
/// > A leader's `matched` index for a follower (the paper's `matchIndex`) never exceeds what that follower
/// > has acknowledged in this term.
const ANY_ORDER: Promise = Promise::new(
    "§5.3, figure 2, 2a-replication.md#responses, 2a-replication.md#commit, \
     2a-replication.md#invariants-to-keep-in-mind",
    "in whatever order responses arrive, the commit index covers what a majority has acknowledged, and no \
     more. The next index is at most the leader's last index plus one",
    "the leader would send entries that do not exist, or commit entries that are not replicated",
);

/// > `matched` never decreases during a term, and `next` stays above it.
const NEXT_ABOVE_MATCH: Convention = Convention::new(
    "conventions.md#replication",
    "a follower's next index stays above its match index",
    "the leader would send entries again that the follower has",
);

/// The test delivers the responses of one correct follower, shuffled and duplicated. The follower's log only
/// grows, and it rejects only indexes that it did not have yet.
pub fn answers_in_any_order() -> Check {
    for seed in 1..=30_u64 {
        let mut peer = leader(3)?;
        let mut draw = seed;
        let mut random_below = |bound: u64| {
            draw = draw.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (draw >> 33) % bound
        };
        let (mut follower_last, mut acknowledged_max): (Index, Index) = (1, 0);
        let mut commit = 0;
        for _ in 0..60 {
            follower_last = (follower_last + random_below(2)).min(6);
            let response = if random_below(2) == 0 {
                let index = random_below(follower_last + 1);
                acknowledged_max = acknowledged_max.max(index);
                msg::append_ok(2, 1, 2, index)
            } else {
                let (rejected, hint) = (1 + random_below(6), random_below(2));
                msg::append_reject(2, 1, 2, rejected, at(hint, hint))
            };
            let message_text = msg::describe(&response);
            peer.receive(response)?;
            let now = expect_progress(ANY_ORDER, &peer, 2)?;
            let ProgressStatus { matched, next, .. } = now;
            let name = format!(
                "seed {seed}: the leader received {message_text}; the follower's match index is {matched} \
                 and its next index is {next}; state now: {}",
                peer.describe()
            );
            ensure!(ANY_ORDER, peer.commit() >= commit, "{name}");
            ensure!(
                ANY_ORDER,
                matched <= acknowledged_max && peer.commit() <= acknowledged_max,
                "follower 2 has acknowledged at most {acknowledged_max} entries; {name}"
            );
            ensure!(
                ANY_ORDER,
                (1..=7).contains(&next),
                "the next index must be between 1 and 7, because the last index is 6; {name}"
            );
            advise!(
                NEXT_ABOVE_MATCH,
                next > matched,
                "after {message_text}, the follower's match index is {matched} and its next index is {next}"
            );
            commit = peer.commit();
        }
    }
    situations::responses_of_a_voter()
}
