//! Tests of how a leader advances its commit index.

use proto::eraftpb::MessageType::MsgHeartbeat;
use raft::{Index, PeerId};

use crate::unit::fixture::{HEARTBEAT, Peer, Setup};
use crate::unit::model_follower::ModelFollower;
use crate::unit::msg::at;
use crate::unit::{Check, Promise, ensure, msg};

/// Returns the leader of term 1 in a group of `voters`. Its log has its empty entry and `proposals` more, so
/// the last index is `proposals + 1`.
fn leader(voters: u64, proposals: u64) -> Check<Peer> {
    let mut peer = Setup::bare(1, voters).leader()?;
    for number in 1..=proposals {
        peer.propose(&format!("p{number}"))?;
    }
    peer.take_messages();
    Ok(peer)
}

/// > A leader commits an entry once a majority has stored it and the entry is from the leader's own term
/// > (§5.4.2).
const MAJORITY: Promise = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "an entry of the leader's term is committed once a majority, the leader included, has stored it, and not before",
    "with fewer replicas, a committed entry can be lost; if more are required, one failed member stops the \
     group",
);

/// The test tries each combination of group size and number of acknowledgements.
pub fn majority_commits() -> Check {
    for voters in 2..=7 {
        let mut peer = leader(voters, 1)?;
        for follower in 2..=voters {
            peer.receive(msg::append_ok(follower, 1, 1, 2))?;
            let committed = follower > voters / 2;
            let commit = peer.commit();
            let is_commit_correct = if committed { commit == 2 } else { commit == 0 };
            ensure!(
                MAJORITY,
                is_commit_correct,
                "{follower} of {voters} voters, including the leader, have the log up to index 2; the \
                 commit index is {commit}"
            );
        }
    }
    Ok(())
}

/// > A leader commits an entry once a majority has stored it and the entry is from the leader's own term
/// > (§5.4.2). All earlier entries are committed with it.
const HIGHEST_MAJORITY_INDEX: Promise = Promise::new(
    "§5.3, §5.4, 2a-replication.md#commit",
    "the commit index is the highest index that a majority has stored",
    "a higher commit index covers entries that a crash can lose; a lower one delays entries unnecessarily",
);

/// The test puts followers at different match indexes.
pub fn commit_is_what_a_majority_holds() -> Check {
    let cases: [(&[Index], Index); 8] = [
        (&[5, 0], 5),
        (&[3, 5], 5),
        (&[2, 0, 0], 0),
        (&[2, 4, 0], 2),
        (&[1, 3, 4, 5], 4),
        (&[5, 2, 0, 0], 2),
        (&[4, 4, 1, 1], 4),
        (&[1, 2, 3, 4, 5, 0], 3),
    ];
    for (match_indexes, expected) in cases {
        for is_reversed in [false, true] {
            let voters = match_indexes.len() as u64 + 1;
            let mut peer = leader(voters, 5)?;
            let mut responses: Vec<(PeerId, Index)> = (2..).zip(match_indexes.iter().copied()).collect();
            if is_reversed {
                responses.reverse();
            }
            for (follower, index) in responses {
                if index > 0 {
                    peer.receive(msg::append_ok(follower, 1, 1, index))?;
                }
            }
            let commit = peer.commit();
            ensure!(
                HIGHEST_MAJORITY_INDEX,
                commit == expected,
                "the leader has 6 entries and its followers have {match_indexes:?}; the commit index is \
                 {commit} instead of {expected}"
            );
        }
    }
    Ok(())
}

/// > The leader counts itself, so in a group of one it commits immediately. Learners receive the log and the
/// > commit index, but do not count.
const SINGLE_VOTER_COMMITS: Promise = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "a leader that is alone in its group is a majority: what it appends is committed at once",
    "a group of one would never respond to a client",
);

/// The test covers a voter that is alone, and one with a learner that is down.
pub fn single_peer_commits_at_once() -> Check {
    for learners in [&[4][..], &[]] {
        let mut peer = Setup::bare(1, 1).learners(learners).leader()?;
        let name = format!("a group with one voter and the learners {learners:?}");
        ensure!(
            SINGLE_VOTER_COMMITS,
            peer.commit() == 1,
            "in {name}, the leader's empty entry at index 1 should be committed; state now: {}",
            peer.describe()
        );
        for index in 2..5 {
            peer.propose("a")?;
            let is_commit_correct = peer.commit() == index;
            ensure!(
                SINGLE_VOTER_COMMITS,
                is_commit_correct,
                "in {name}, the proposal at index {index} should be committed; state now: {}",
                peer.describe()
            );
        }
    }
    Ok(())
}

/// > A leader commits an entry once a majority has stored it and the entry is from the leader's own term
/// > (§5.4.2). All earlier entries are committed with it.
const COMMITS_ONLY_CURRENT_TERM: Promise = Promise::new(
    "§5.4.2, figure 8, 2a-replication.md#commit",
    "a leader counts replicas only to commit entries of its own term; entries of earlier terms are \
     committed together with those",
    "an entry of an old term can be replaced even if a majority holds it, so committing it by counting \
     replicas could lose a committed entry",
);

/// The test replicates entries of earlier terms to a majority first, and the leader's own entry afterwards.
pub fn old_terms_are_not_counted() -> Check {
    let mut peer = Setup::bare(1, 5).log(&[1, 2, 2]).leader()?;
    for index in [1, 2, 3] {
        for follower in [2, 3, 4, 5] {
            peer.receive(msg::append_ok(follower, 1, 3, index))?;
            let commit = peer.commit();
            ensure!(
                COMMITS_ONLY_CURRENT_TERM,
                commit == 0,
                "the leader of term 3 has the log 1@1 2@2 3@2 4@3 (index@term), and follower {follower} has \
                 it up to index {index}; the commit index is {commit}"
            );
        }
    }
    peer.receive(msg::append_ok(2, 1, 3, 4))?;
    ensure!(
        COMMITS_ONLY_CURRENT_TERM,
        peer.commit() == 0,
        "two of five peers have entry 4@3 (index@term); state now: {}",
        peer.describe()
    );
    peer.receive(msg::append_ok(3, 1, 3, 4))?;
    ensure!(
        COMMITS_ONLY_CURRENT_TERM,
        peer.commit() == 4,
        "three of five peers have entry 4@3 (index@term), and therefore entries 1 to 3; state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > The majority is counted among the voters only, and each voter counts once.
const MEMBERS_COUNT_ONCE: Promise = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "a majority consists of distinct members: a duplicated response counts once, and a non-member's \
     response does not count",
    "an entry would be committed that a majority does not hold",
);

/// The test delivers duplicated acknowledgements, and acknowledgements from peers outside the group.
pub fn answers_count_once_and_from_members_only() -> Check {
    let mut peer = leader(5, 1)?;
    for _ in 0..4 {
        peer.receive(msg::append_ok(2, 1, 1, 2))?;
    }
    ensure!(
        MEMBERS_COUNT_ONCE,
        peer.commit() == 0,
        "in a group of five, the same acknowledgement from follower 2 arrived four times; state now: {}",
        peer.describe()
    );
    let mut peer = leader(5, 1)?;
    for non_member in [7, 8, 9] {
        peer.receive(msg::append_ok(non_member, 1, 1, 2))?;
    }
    ensure!(
        MEMBERS_COUNT_ONCE,
        peer.commit() == 0,
        "acknowledgements arrived from 7, 8 and 9, but the members are 1 to 5; state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > Followers learn the commit index from the leader's appends and heartbeats, without waiting for another
/// > proposal.
const FOLLOWERS_LEARN_COMMIT: Promise = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "followers learn that an entry is committed at the latest with the next heartbeats, without a new proposal",
    "followers would apply the last write only when a client writes again",
);

/// The test commits one proposal, then lets only heartbeat intervals pass.
pub fn followers_learn_of_the_commit() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &[]), ModelFollower::new(3, &[])];
    peer.exchange_with(&mut models)?;
    peer.propose("a")?;
    peer.exchange_for(2, &mut models)?;
    ensure!(
        FOLLOWERS_LEARN_COMMIT,
        peer.commit() == 2,
        "every peer holds the entry at index 2; state now: {}",
        peer.describe()
    );
    for model in &models {
        let commit = model.commit;
        ensure!(
            FOLLOWERS_LEARN_COMMIT,
            commit == 2,
            "index 2 is committed and two heartbeat intervals have passed; follower {} has commit index \
             {commit}",
            model.id
        );
    }
    Ok(())
}

/// > If a message with a new commit index is lost, the next heartbeats, or the appends that their responses
/// > trigger, deliver it.
const LOST_COMMIT_RESENT: Promise = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "a follower that missed a commit index update gets it with the next heartbeats, either in the \
     heartbeats or in appends that their responses trigger",
    "after one lost message, a follower would not apply the last write until a client writes again",
);

/// The test drops every message that carries the new commit index until the group is idle, then lets
/// heartbeat intervals pass.
pub fn lost_commit_news_is_made_up_for() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &[]), ModelFollower::new(3, &[])];
    peer.exchange_with(&mut models)?;
    peer.propose("a")?;
    loop {
        let sent = peer.take_messages();
        if sent.is_empty() {
            break;
        }
        for message in sent.into_iter().filter(|message| message.commit < 2) {
            let model = models.iter_mut().find(|model| model.id == message.to);
            if let Some(response) = model.map_or(Ok(None), |model| model.answer(&message))? {
                peer.receive(response)?;
            }
        }
    }
    ensure!(
        LOST_COMMIT_RESENT,
        peer.commit() == 2,
        "every peer holds the entry at index 2; state now: {}",
        peer.describe()
    );
    peer.exchange_for(3, &mut models)?;
    for model in &models {
        let commit = model.commit;
        ensure!(
            LOST_COMMIT_RESENT,
            commit == 2,
            "index 2 is committed, its announcement was lost, and three heartbeat intervals have passed; \
             follower {} has commit index {commit}",
            model.id
        );
    }
    Ok(())
}

/// > A heartbeat carries `min(matched, commit)`, and the follower commits up to that index.
const WITHIN_MATCH: Promise = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "a heartbeat carries no commit index beyond what its receiver is known to hold",
    "the receiver may have different entries at those indexes, and would treat them as committed",
);

/// The test uses one follower that is up to date and one that has never responded.
pub fn heartbeat_commit_stays_within_match() -> Check {
    let mut peer = leader(3, 4)?;
    peer.receive(msg::append_ok(2, 1, 1, 5))?;
    for match_index in [0, 2, 4] {
        if match_index > 0 {
            peer.receive(msg::append_ok(3, 1, 1, match_index))?;
        }
        peer.take_messages();
        peer.tick(6)?;
        let heartbeats = peer.take_messages_of_type(MsgHeartbeat);
        for heartbeat in heartbeats.iter().filter(|heartbeat| heartbeat.to == 3) {
            let is_within_match = heartbeat.commit <= match_index;
            ensure!(
                WITHIN_MATCH,
                is_within_match,
                "follower 3 has acknowledged {match_index} entries, but the leader sent it {}",
                msg::describe(heartbeat)
            );
        }
    }
    heartbeat_commit_stays_within_commit()
}

/// > A heartbeat carries `min(matched, commit)`, and the follower commits up to that index.
const WITHIN_COMMIT: Promise = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "a heartbeat carries no commit index beyond the leader's own, however much its receiver holds",
    "the receiver would apply entries that only a minority has, and that the next leader may replace",
);

/// Tests that a heartbeat's commit index does not exceed the leader's. The test uses a group of five in which
/// one follower has entries beyond the commit index.
fn heartbeat_commit_stays_within_commit() -> Check {
    let mut peer = leader(5, 4)?;
    peer.receive(msg::append_ok(2, 1, 1, 5))?;
    peer.receive(msg::append_ok(3, 1, 1, 2))?;
    peer.take_messages();
    peer.tick(6)?;
    for heartbeat in peer.take_messages_of_type(MsgHeartbeat) {
        let sent = msg::describe(&heartbeat);
        ensure!(
            WITHIN_COMMIT,
            heartbeat.commit <= 2,
            "only two of five peers have entries 3 to 5, so the commit index is at most 2, but the leader \
             sent {sent}"
        );
    }
    Ok(())
}

/// > Every peer returns each committed entry once, in log order, and at most `max_ready_bytes` at a time,
/// > even if the state machine has not finished the earlier ones.
const APPLIED_ONCE_IN_ORDER: Promise = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "committed entries, including those of earlier terms, are applied exactly once and in log order",
    "state machines would differ",
);

/// The test commits entries of an earlier term, the leader's empty entry and new proposals.
pub fn leader_applies_in_order() -> Check {
    let mut peer = Setup::bare(1, 3).log(&[1, 1]).start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &[1, 1]), ModelFollower::new(3, &[])];
    peer.exchange_with(&mut models)?;
    for data in ["a", "b", "c"] {
        peer.propose(data)?;
        peer.exchange_with(&mut models)?;
    }
    let (applied, log) = (peer.applied.clone(), peer.disk_entries());
    let applied_text = msg::describe_entries(&applied);
    ensure!(
        APPLIED_ONCE_IN_ORDER,
        applied == log,
        "the leader's log is {}, and its commit index is {}; the state machine applied {applied_text}",
        msg::describe_log(&peer.log()),
        peer.commit()
    );
    Ok(())
}

/// > Only committed entries are given to the caller to apply. Every peer returns each committed entry once,
/// > in log order, and at most `max_ready_bytes` at a time, even if the state machine has not finished the
/// > earlier ones.
const NO_APPLY_BEFORE_COMMIT: Promise = Promise::new(
    "§5.3, 2a-replication.md#commit",
    "entries are applied when they are committed, and not before",
    "a write could take effect, and be lost",
);

/// The test makes proposals that no follower acknowledges at first.
pub fn nothing_is_applied_before_it_is_committed() -> Check {
    let mut peer = leader(3, 3)?;
    peer.tick(2 * HEARTBEAT)?;
    let applied_text = msg::describe_entries(&peer.applied);
    ensure!(
        NO_APPLY_BEFORE_COMMIT,
        peer.applied.is_empty(),
        "no follower responded, and the commit index is {}, but the leader applied {applied_text}",
        peer.commit()
    );
    peer.receive(msg::append_ok(3, 1, 1, 2))?;
    let commit = peer.commit();
    ensure!(MAJORITY, commit == 2, "follower 3 has the log up to index 2, but the commit index is {commit}");
    let applied: Vec<Index> = peer.applied.iter().map(|entry| entry.index).collect();
    ensure!(
        NO_APPLY_BEFORE_COMMIT,
        applied == [1, 2],
        "the commit index is 2, but the state machine applied {applied:?}"
    );
    let terms = [1, 2].map(|index| peer.core.log_term(index));
    ensure!(
        NO_APPLY_BEFORE_COMMIT,
        terms == [Some(1); 2] && peer.status().last == at(4, 1),
        "the leader's log changed unexpectedly; the terms of entries 1 and 2 are {terms:?}; {}",
        peer.describe()
    );
    Ok(())
}
