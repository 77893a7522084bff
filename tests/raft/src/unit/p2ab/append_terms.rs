//! Tests of how an append affects its receiver's role, term and election timer.

use raft::{NONE, Role};

use crate::unit::fixture::{ELECTION, Setup, TIMEOUT_MAX};
use crate::unit::msg::{at, describe_log, ids};
use crate::unit::{Check, Promise, ensure, msg, situations};

/// > A candidate that receives a message from the leader of its term has lost, and becomes that leader's
/// > follower.
///
/// > If the message is an append, a heartbeat or a snapshot, its sender is the new leader.
///
/// > A follower that has this preceding entry accepts the append.
const CANDIDATE_STEPS_DOWN: Promise = Promise::new(
    "§5.2, 2a-replication.md#append, 2a-election.md#roles, 2a-election.md#terms",
    "a candidate that receives an append of its own term follows the sender, which has won the election, \
     and accepts the entries",
    "the candidate would keep campaigning, and depose a legitimate leader",
);

pub fn candidate_follows_an_append() -> Check {
    let mut peer = Setup::bare(1, 3).log(&[1]).start()?;
    peer.campaign()?;
    peer.receive(msg::append(2, 1, 2, at(1, 1), &[2], 0))?;
    let status = peer.status();
    let is_follower =
        status.role == Role::Follower && (status.term, status.leader_id, status.vote) == (2, 2, 1);
    ensure!(
        CANDIDATE_STEPS_DOWN,
        is_follower,
        "a candidate of term 2 that voted for itself received an append of term 2 from leader 2; state now: \
         {}",
        peer.describe()
    );
    ensure!(
        CANDIDATE_STEPS_DOWN,
        peer.log() == ids(&[1, 2]),
        "the append carried 2@2 (index@term); the receiver's log is {}",
        describe_log(&peer.log())
    );
    situations::check_appends(&[situations::Condition::Candidate])
}

/// > A candidate that receives a message from the leader of its term has lost, and becomes that leader's
/// > follower.
///
/// > If the message is an append, a heartbeat or a snapshot, its sender is the new leader.
///
/// > When a follower accepts an append, it deletes its first conflicting entry and all later ones, whether or
/// > not they are already on disk (§5.3).
///
/// > An append carries the leader's commit index, and the follower commits up to that index or to the end of
/// > the append, whichever is lower.
const HIGHER_TERM: Promise = Promise::new(
    "§5.1, §5.3, 2a-replication.md#append, 2a-replication.md#conflicts, 2a-replication.md#commit, \
     2a-election.md#roles, 2a-election.md#terms",
    "an append with a higher term makes any peer a follower of its sender, and replaces a deposed leader's \
     conflicting entries",
    "a deposed leader would keep accepting proposals that it can never commit",
);

/// The test delivers an append with a higher term to a leader that has unreplicated entries.
pub fn higher_append_deposes_a_leader() -> Check {
    let mut peer = Setup::bare(1, 3).log(&[1]).leader()?;
    peer.propose("a")?;
    peer.propose("b")?;
    peer.receive(msg::append(3, 1, 4, at(1, 1), &[4], 2))?;
    let status = peer.status();
    let is_follower =
        status.role == Role::Follower && (status.term, status.leader_id, status.vote) == (4, 3, NONE);
    ensure!(
        HIGHER_TERM,
        is_follower,
        "the leader of term 2 received an append of term 4 from member 3; state now: {}",
        peer.describe()
    );
    let log_text = describe_log(&peer.log());
    ensure!(
        HIGHER_TERM,
        peer.log() == ids(&[1, 4]),
        "the peer's log was 1@1 2@2 3@2 4@2 (index@term), and the append carried 2@4; now the log is \
         {log_text}"
    );
    ensure!(
        HIGHER_TERM,
        peer.commit() == 2,
        "the append carried commit index 2; state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > A stale message must not change any state, and must not restart the election timer.
///
/// > A response to a stale message carries the current term.
const STALE: Promise = Promise::new(
    "§5.1, 2a-replication.md#append, 2a-election.md#terms",
    "an append of an older term changes nothing, and any response to it carries the current term",
    "a deposed leader would overwrite committed entries",
);

/// The test delivers appends with an older term that would extend, overwrite or commit the log.
pub fn old_append_changes_nothing() -> Check {
    for is_leader in [false, true] {
        let appends = [
            msg::append(2, 1, 3, at(3, 2), &[3], 0),
            msg::append(2, 1, 3, at(1, 1), &[3, 3], 0),
            msg::append(2, 1, 3, at(3, 2), &[], 3),
        ];
        for append in appends {
            let mut peer = Setup::bare(1, 3).log(&[1, 2, 2]).hard(4, NONE, 0).start()?;
            if is_leader {
                peer.win_election()?;
            } else {
                peer.receive(msg::heartbeat(3, 1, 5, 0))?;
            }
            peer.take_messages();
            let before = (peer.log(), peer.status());
            let append_text = msg::describe(&append);
            peer.receive(append)?;
            let is_unchanged = (peer.log(), peer.status()) == before;
            let log = describe_log(&peer.log());
            ensure!(
                STALE,
                is_unchanged,
                "in term 5, the peer received {append_text}; {}; its log is {log}",
                peer.describe()
            );
            let sent = peer.take_messages();
            let has_current_term = sent.iter().all(|message| message.term == 5);
            ensure!(
                STALE,
                has_current_term,
                "in term 5, the peer received {append_text}; it sent {}",
                msg::describe_all(&sent)
            );
        }
    }
    Ok(())
}

/// > A peer that remains the leader accepts no append.
const LEADER_APPEND_ONLY: Promise = Promise::new(
    "§5.3, 2a-replication.md#append",
    "a leader never overwrites its own log, even for an append of its own term",
    "followers may already have acknowledged the entries that the leader removes",
);

/// The test delivers another peer's append of the same term to a leader. This cannot happen in a correct
/// group.
pub fn leader_takes_no_append_of_its_term() -> Check {
    let mut peer = Setup::bare(1, 3).log(&[1, 1]).leader()?;
    let log = peer.log();
    if peer.receive_allowing_panic(msg::append(2, 1, 2, at(1, 1), &[2, 2], 0)) {
        peer.handle_readys()?;
        let is_leader = peer.role() == Role::Leader && peer.status().leader_id == 1;
        ensure!(
            LEADER_APPEND_ONLY,
            !is_leader || peer.log() == log,
            "the leader's log changed from {} to {}",
            describe_log(&log),
            describe_log(&peer.log())
        );
    }
    Ok(())
}

/// Number of seeds per test. Each draws different timeouts, so that no test passes by luck.
const SEEDS: u64 = 40;

/// > A follower restarts its election timer, whether it accepts or rejects the entries.
const APPEND_RESETS_TIMER: Promise = Promise::new(
    "§5.2, 2a-replication.md#append",
    "every append from the current leader, accepted or rejected, resets the follower's election timer",
    "followers would depose a leader that is alive, just when it is busy",
);

/// The test delivers each append just before the shortest possible timeout.
pub fn append_restarts_the_wait() -> Check {
    for seed in 0..SEEDS {
        for prev in [at(1, 1), at(7, 2)] {
            let mut peer = Setup::bare(1, 3).log(&[1]).hard(2, NONE, 0).seed(seed).start()?;
            for _ in 0..4 {
                peer.receive(msg::append(2, 1, 2, prev, &[], 0))?;
                peer.tick(ELECTION - 1)?;
                let is_still_follower = peer.role() == Role::Follower && peer.term() == 2;
                ensure!(
                    APPEND_RESETS_TIMER,
                    is_still_follower,
                    "an append from the follower's leader arrived only {} ticks ago; state now: {}",
                    ELECTION - 1,
                    peer.describe()
                );
            }
        }
    }
    situations::check_append_timers()
}

/// > A stale message must not change any state, and must not restart the election timer.
const STALE_APPEND_KEEPS_TIMER: Promise = Promise::new(
    "§5.1, §5.2, 2a-replication.md#append, 2a-election.md#terms",
    "an append with an older term does not reset the election timer",
    "a deposed leader that can send but not receive messages would stop its former followers from \
     campaigning, and the group would have no leader",
);

/// The test delivers an append from a deposed leader at every tick.
pub fn old_append_does_not_restart_the_wait() -> Check {
    for seed in 0..SEEDS {
        let mut peer = Setup::bare(1, 3).log(&[1]).hard(2, NONE, 0).seed(seed).start()?;
        let mut ticks = 0;
        while peer.term() == 2 && ticks <= TIMEOUT_MAX {
            peer.receive(msg::append(2, 1, 1, at(1, 1), &[], 0))?;
            peer.tick(1)?;
            ticks += 1;
        }
        ensure!(
            STALE_APPEND_KEEPS_TIMER,
            peer.term() == 3,
            "for {ticks} ticks, the peer received only appends of the old term 1; state now: {}",
            peer.describe()
        );
    }
    Ok(())
}
