//! The states of the peer under test: each sequence of messages that builds a log, under each condition.

use proto::eraftpb::Message;
use raft::{Config, Role};

use super::driver::{Driver, ID};
use super::election::{campaign, grant_votes, win_election};
use super::history::{self, FOURTH, SECOND, THIRD, heartbeat};
use crate::core::{CoreApi, Input};
use crate::disk::Disk;
use crate::unit::Check;
use crate::unit::msg::{self, at};

/// The kind of logs that the states have. It decides which part of the course a check needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Logs {
    Empty,
    Entries,
    /// Logs that were compacted or replaced by a snapshot.
    Snapshots,
}

/// The condition of the peer after it has received its messages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    Follower,
    Learner,
    Restarted,
    /// The state machine has stopped applying entries.
    Lagging,
    Candidate,
    /// A candidate whose first campaign has timed out.
    CandidateAgain,
    /// A candidate that a majority has rejected.
    Defeated,
    PreCandidate,
    Leader,
    /// A leader that was deposed and has won again.
    LeaderAgain,
    /// A leader that has restarted, and so is a follower in the term that it led.
    FormerLeader,
    /// A leader that has stepped down because no quorum responded.
    Resigned,
    /// A leader whose first `Ready` has been taken, but not written.
    NewLeader,
    /// No `Ready` has been taken since the first message.
    Unpersisted,
    /// The `Ready` of the last message has been taken, but not written.
    Writing,
    /// The last message has arrived while the `Ready` of the one before it was being written.
    Overtaken,
}

use Condition::*;

/// A group of conditions. The groups are small, so that a test that tries one of them stays fast.
pub type Conditions = &'static [Condition];

/// Peers that have not campaigned, and have no pending work.
pub const FOLLOWERS: Conditions = &[Follower, Learner, Restarted, Lagging];
/// Peers that have campaigned, and have no pending work.
pub const CAMPAIGNERS: Conditions =
    &[Candidate, CandidateAgain, Defeated, Leader, LeaderAgain, FormerLeader, Resigned];
/// Peers with state that is not persisted yet.
pub const UNPERSISTED: Conditions = &[NewLeader, Unpersisted, Writing, Overtaken];
/// Followers with state that is not persisted yet.
pub const WRITING_FOLLOWERS: Conditions = &[Unpersisted, Writing, Overtaken];

impl Condition {
    /// Returns whether a peer that has received `messages` can be in this condition, and differs by it.
    fn is_possible(self, logs: Logs, messages: &[Message]) -> bool {
        let last_term = messages.last().map(|last| last.term);
        match self {
            // A campaign erases the differences between the later sequences.
            _ if logs == Logs::Empty && CAMPAIGNERS.contains(&self) && messages.len() > 1 => false,
            // The history leaves only term 3 for a peer with entries to win.
            Leader | NewLeader | FormerLeader => logs == Logs::Empty || last_term == Some(SECOND.term),
            LeaderAgain | CandidateAgain | Defeated => logs == Logs::Empty,
            PreCandidate | Resigned => logs == Logs::Empty && Config::EXTENSIONS,
            Lagging => logs != Logs::Empty && !messages.is_empty(),
            Unpersisted | Writing => !messages.is_empty(),
            // The leader of term 4 would bring back the entries that are being written, and a core may then
            // either keep them in its tail or not.
            Overtaken => messages.len() > 1 && last_term != Some(THIRD.term),
            Follower | Learner | Restarted | Candidate => true,
        }
    }
}

/// Returns the sequences of messages that lead to the states.
fn message_sequences(logs: Logs, is_voter: bool) -> Vec<Vec<Message>> {
    let long_log = || vec![SECOND.append(0, 3, 1), SECOND.append(3, 7, 3)];
    let long_log_then = |extra: &[Message]| [&long_log(), extra].concat();
    let vote = msg::vote(5, ID, 4, at(0, 0));
    match logs {
        Logs::Empty => vec![
            vec![],
            vec![heartbeat(4, 0), heartbeat(5, 0)],
            vec![vote.clone()],
            vec![vote, heartbeat(4, 0)],
        ],
        Logs::Entries => vec![
            vec![],
            long_log(),
            long_log_then(&[THIRD.append(3, 5, 3)]),
            long_log_then(&[FOURTH.append(5, 6, 3)]),
            long_log_then(&[vote]),
            long_log_then(&[THIRD.append(3, 6, 3), FOURTH.append(3, 8, 6)]),
        ],
        Logs::Snapshots => {
            let snapshot = |index| FOURTH.snapshot(index, is_voter);
            vec![
                long_log(),
                vec![SECOND.append(0, 1, 0), SECOND.snapshot(3, is_voter), SECOND.append(3, 7, 3)],
                long_log_then(&[snapshot(6)]),
                long_log_then(&[snapshot(6), FOURTH.append(6, 8, 7)]),
                long_log_then(&[snapshot(7), snapshot(9)]),
            ]
        }
    }
}

/// Calls `check` with each state.
pub fn for_each_state(
    api: CoreApi,
    logs: Logs,
    conditions: &[Conditions],
    check: impl Fn(&Driver) -> Check,
) -> Check {
    for condition in conditions.concat() {
        for (seed, messages) in (10 * condition as u64..).zip(message_sequences(logs, condition != Learner)) {
            if condition.is_possible(logs, &messages) {
                let (pre_vote, check_quorum) =
                    (condition == PreCandidate, matches!(condition, PreCandidate | Resigned));
                // Two entries fit into a `Ready`.
                let config = Config { seed, max_ready_bytes: 7, ..Config::new(ID) };
                let config = Config { pre_vote, check_quorum, is_new: check_quorum, ..config };
                let disk = Disk::with_conf_state(history::members(condition != Learner));
                let mut peer = Driver::start(api, config, disk)?;
                receive(&mut peer, logs, condition, &messages)?;
                change_role(&mut peer, condition)?;
                peer.take_messages();
                check(&peer)?;
            }
        }
    }
    Ok(())
}

fn receive(peer: &mut Driver, logs: Logs, condition: Condition, messages: &[Message]) -> Check {
    for (nth, message) in messages.iter().enumerate() {
        peer.step(message)?;
        match (condition, messages.len() - nth) {
            (Writing, 1) | (Overtaken, 2) => peer.take_ready()?,
            (Overtaken, 1) => {}
            (Unpersisted, _) if nth > 0 => {}
            _ => peer.handle_readys()?,
        }
        if logs == Logs::Snapshots && nth < 2 && peer.is_settled {
            peer.compact(peer.status().commit)?;
        }
        if condition == Lagging && nth == 0 {
            peer.stop_applying();
        }
    }
    Ok(())
}

/// Makes the peer campaign just before the shortest election timeout, so that its timer must restart.
fn wait_and_campaign(peer: &mut Driver) -> Check {
    peer.tick(peer.config.election_ticks - 1)?;
    campaign(peer)
}

fn change_role(peer: &mut Driver, condition: Condition) -> Check {
    match condition {
        Restarted => peer.restart(),
        Candidate => wait_and_campaign(peer),
        CandidateAgain => wait_and_campaign(peer).and_then(|()| wait_and_campaign(peer)),
        Defeated => {
            campaign(peer)?;
            let term = peer.status().term;
            (4..=7).try_for_each(|voter| peer.step(&msg::refuse(voter, ID, term)))?;
            peer.handle_readys()
        }
        PreCandidate => {
            // A peer that has just heard from a leader does not campaign with check-quorum.
            peer.tick(peer.config.election_ticks)?;
            drop(peer.call("is told to campaign", Input::Campaign)?);
            peer.handle_readys()
        }
        Leader => win_election(peer).and_then(|()| peer.handle_readys()),
        NewLeader => win_election(peer).and_then(|()| peer.take_ready()),
        FormerLeader => change_role(peer, Leader).and_then(|()| peer.restart()),
        LeaderAgain => {
            change_role(peer, Leader)?;
            peer.tick(1)?;
            peer.step(&heartbeat(peer.status().term + 1, 0))?;
            change_role(peer, Leader)
        }
        Resigned => {
            peer.tick(peer.config.election_ticks)?;
            if peer.status().role == Role::Follower {
                campaign(peer)?;
            }
            grant_votes(peer)?;
            (0..2 * peer.config.election_ticks)
                .try_for_each(|_| if peer.is_leader() { peer.tick(1) } else { Ok(()) })
        }
        Follower | Learner | Lagging | Unpersisted | Writing | Overtaken => Ok(()),
    }
}
