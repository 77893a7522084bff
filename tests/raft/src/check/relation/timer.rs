//! Checks of the election timer.

use proto::eraftpb::MessageType;
use raft::{Role, Status};

use super::super::rules;
use super::{RuleSettings, Transition, Verdict};
use crate::check::view::PeerView;
use crate::core::Input;

/// A tick count larger than any run's. It marks an election timer whose last reset the checker does not know.
const UNKNOWN_RESET_TICKS: u32 = u32::MAX / 2;

/// Returns the longest election timeout that the rules and the tests accept. The convention is at most
/// `2 * election_ticks`.
pub const fn timeout_ticks_max(election_ticks: u32) -> u32 {
    4 * election_ticks
}

/// Checks that a peer that is not the leader campaigns neither too early nor too late.
pub fn check_election_timer(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let (pre, post) = (case.pre, case.post);
    if !matches!(case.input, Input::Tick) || pre.role == Role::Leader {
        return Ok(());
    }
    let timers = &case.view.timers;
    let (low, high) = (settings.election_ticks, timeout_ticks_max(settings.election_ticks) + 1);
    if started_campaign(pre, post) {
        return settings.ensure(timers.since_required_reset >= low, &rules::ELECTION_TIMER, case.id, || {
            case.describe_failure(&format!(
                "The peer campaigned {} ticks after its election timer should have been reset (by a start, \
                 a campaign or a message from its leader); election_ticks is {low}",
                timers.since_required_reset
            ))
        });
    }
    let is_waiting = matches!(post.role, Role::Follower | Role::Candidate) && is_promotable(case.view, post);
    settings.ensure(!is_waiting || timers.since_allowed_reset <= high, &rules::ELECTION_TIMER, case.id, || {
        case.describe_failure(&format!(
            "The peer has not campaigned for {} ticks, and nothing happened that would restart its timer; election_ticks is {low}",
            timers.since_allowed_reset
        ))
    })
}

fn started_campaign(pre: &Status, post: &Status) -> bool {
    post.role != Role::Follower && (pre.role, pre.term) != (post.role, post.term)
}

/// Returns whether the peer is free to campaign: it is a voter, has no pending snapshot, and has applied all
/// committed entries.
fn is_promotable(view: &PeerView, status: &Status) -> bool {
    view.group.voters.contains(status.id)
        && view.ready_record.snapshot.is_none()
        && status.applied == status.commit
}

/// Updates the checker's model of a peer's election timer after the peer has handled `input`. Some inputs
/// must reset the timer, and others only may. The model therefore keeps two counts: the ticks since the last
/// mandatory reset, and the ticks since the last permitted one.
pub fn update_timers(view: &mut PeerView, input: Input<'_>, pre: &Status, post: &Status) {
    let changed =
        (pre.term, pre.role, pre.leader_id, pre.vote) != (post.term, post.role, post.leader_id, post.vote);
    let mut reset = false;
    let mut may_reset = changed;
    match input {
        Input::Tick => reset = started_campaign(pre, post),
        // A pre-vote that the caller requested is not an election, so the timer may keep running.
        Input::Campaign => reset = started_campaign(pre, post) && post.role == Role::Candidate,
        Input::Step(message) => {
            let is_from_leader =
                message.term == post.term && message.from == post.leader_id && post.role == Role::Follower;
            let kind = message.msg_type();
            match kind {
                MessageType::MsgHeartbeat | MessageType::MsgAppend => {
                    let has_same_leader = pre.role == Role::Follower
                        && (pre.term, pre.leader_id) == (post.term, post.leader_id);
                    reset = is_from_leader && has_same_leader;
                    may_reset |= is_from_leader;
                }
                MessageType::MsgRequestVote => {
                    may_reset |= message.term == post.term && post.vote == message.from;
                }
                // These messages can start a campaign without any tick.
                MessageType::MsgTimeoutNow | MessageType::MsgRequestPreVoteResponse => may_reset = true,
                _ => may_reset |= is_from_leader,
            }
        }
        _ => {}
    }
    let timers = &mut view.timers;
    if reset {
        timers.since_required_reset = 0;
    } else if pre.role == Role::Leader && post.role != Role::Leader {
        // A leader's election timer is stopped or serves another purpose.
        timers.since_required_reset = UNKNOWN_RESET_TICKS;
    }
    if may_reset || reset || !is_promotable(view, post) {
        view.timers.since_allowed_reset = 0;
    }
}
