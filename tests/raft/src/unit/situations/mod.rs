//! Checks that try each requirement in every situation, where the other unit tests try it in one.
//!
//! A check brings one peer into many states, and gives a copy of each state every message that a correct peer
//! could have sent by then, however late, and a second time. Two things check each step. The checker of the
//! simulations ([`crate::check`]) finds what a peer must not do, and the promises here find what it must do.
//! Many tests share these checks, so each promise has a [scope](harness::scope).
//!
//! A check can fail for many reasons. The test that runs it in full says so in its description, and is listed
//! after the tests that try those requirements one by one. Any other test runs it with `only_owned`.
//!
//! | module | contents |
//! |---|---|
//! | `driver` | the peer under test, whose `Ready`s can be left pending; the promises about `Ready` |
//! | `history` | the other peers of a follower, and all messages that they send |
//! | `states` | the states in which a peer receives those messages |
//! | `election` | the promises about terms, votes, timers and campaigns |
//! | `follower` | the promises about appends, heartbeats and snapshots that a peer receives |
//! | `leader` | a leader with model followers, and the promises about their responses |
//! | `scripts` | the scenarios of that leader, in which every response arrives again after every step |

mod driver;
mod election;
mod follower;
mod history;
mod leader;
mod scripts;
mod states;

use proto::eraftpb::Message;
use raft::Config;

use super::Check;
use crate::core::CoreApi::{self, Bare, Raw};
use crate::disk::Disk;
use driver::{Driver, ID};
use states::{Conditions, Logs};

pub(super) use election::{check_timeout_varies, votes_are_counted};
pub(super) use scripts::{
    Responses, catch_up_in_other_groups, only_owned, owned_in_elections, owned_in_replication,
    owned_in_snapshots, readys_of_a_leader, responses_keep_a_leader, responses_of_a_learner,
    responses_of_a_voter, snapshots_for_a_learner, snapshots_for_a_voter,
};
pub(super) use states::{CAMPAIGNERS, Condition, FOLLOWERS, UNPERSISTED, WRITING_FOLLOWERS};

/// The conditions without pending work.
const SETTLED: [Conditions; 2] = [FOLLOWERS, CAMPAIGNERS];
const ALL: [Conditions; 3] = [FOLLOWERS, CAMPAIGNERS, UNPERSISTED];
/// The conditions of a peer with entries that has never led. They need only the follower's half of part 2ab.
const NEVER_LED: [Conditions; 3] = [FOLLOWERS, &[Condition::Candidate], WRITING_FOLLOWERS];

/// Returns the messages that a peer can receive in its state.
type Messages = fn(&Driver) -> Vec<Message>;

/// Delivers each of `messages` to each state, and a second time if it has changed the state.
fn check_messages_in_all_states(
    api: CoreApi,
    logs: Logs,
    conditions: &[Conditions],
    messages: Messages,
) -> Check {
    states::for_each_state(api, logs, conditions, |state| {
        let before = state.status();
        messages(state).iter().try_for_each(|message| {
            state.check_on_copy(|peer| {
                follower::deliver_and_check(peer, message)?;
                if peer.status() == before { Ok(()) } else { follower::deliver_and_check(peer, message) }
            })
        })
    })
}

/// Checks the effect of each of `messages` on the election timer of each state.
fn check_timers_in_all_states(
    api: CoreApi,
    logs: Logs,
    conditions: &[Conditions],
    messages: Messages,
) -> Check {
    states::for_each_state(api, logs, conditions, |state| {
        election::check_timer_resets(state, &messages(state))
    })
}

/// Part 2aa: every message of an election.
pub(super) fn check_election_messages(conditions: Conditions) -> Check {
    check_messages_in_all_states(Bare, Logs::Empty, &[conditions], history::election_messages)
}

/// Part 2aa: the election timer after every message of an election.
pub(super) fn check_election_timers(conditions: Conditions) -> Check {
    check_timers_in_all_states(Bare, Logs::Empty, &[conditions], history::election_messages)
}

/// Part 2aa: ticks and local messages.
pub(super) fn check_campaigns_and_heartbeats() -> Check {
    states::for_each_state(Bare, Logs::Empty, &SETTLED, election::check_ticks_and_local_messages)
}

/// Part 2ab: every append.
pub(super) fn check_appends(conditions: Conditions) -> Check {
    check_messages_in_all_states(Bare, Logs::Entries, &[conditions], history::appends)
}

/// Part 2ab: the election timer after appends.
pub(super) fn check_append_timers() -> Check {
    check_timers_in_all_states(
        Bare,
        Logs::Entries,
        &[FOLLOWERS, &[Condition::Candidate]],
        history::some_appends,
    )
}

/// Part 2ab: vote requests for a peer that has entries.
pub(super) fn check_votes() -> Check {
    check_messages_in_all_states(Bare, Logs::Entries, &NEVER_LED, history::votes)
}

/// Part 2ab: heartbeats for a peer that has entries.
pub(super) fn check_heartbeats() -> Check {
    check_messages_in_all_states(Bare, Logs::Entries, &NEVER_LED, history::heartbeats)
}

/// Part 2ab: the running test's own promises about heartbeats, also for a peer that has led.
pub(super) fn owned_in_heartbeats() -> Check {
    only_owned(|| check_messages_in_all_states(Bare, Logs::Entries, &ALL, history::heartbeats))
}

/// Part 2ab: every input for a current or former leader that has entries.
pub(super) fn check_leaders() -> Check {
    use Condition::{FormerLeader, Leader, NewLeader};
    let leaders: Conditions = &[Leader, FormerLeader, NewLeader];
    check_appends(leaders)?;
    check_messages_in_all_states(Bare, Logs::Entries, &[leaders], history::votes_and_heartbeats)?;
    check_timers_in_all_states(Bare, Logs::Entries, &[&[Leader, FormerLeader]], history::some_appends)?;
    states::for_each_state(Bare, Logs::Entries, &[leaders], |state| {
        state.check_on_copy(follower::appends_no_proposal)?;
        election::check_ticks_and_local_messages(state)
    })
}

/// Part 2ab: a sample of the appends, while no write is in progress.
pub(super) fn check_some_appends() -> Check {
    let conditions = [FOLLOWERS, CAMPAIGNERS, &[Condition::Unpersisted]];
    check_messages_in_all_states(Bare, Logs::Entries, &conditions, history::some_appends)
}

/// Part 2c: every snapshot, as the first one, in a sample of the states.
pub(super) fn check_some_snapshots() -> Check {
    use Condition::{Candidate, Follower, Learner, Unpersisted};
    check_messages_in_all_states(
        Raw,
        Logs::Entries,
        &[&[Follower, Learner, Candidate, Unpersisted]],
        history::snapshots,
    )
}

/// Part 2ab: ticks and local messages for a peer that has entries.
pub(super) fn check_campaigns() -> Check {
    states::for_each_state(Bare, Logs::Entries, &NEVER_LED, election::check_ticks_and_local_messages)
}

/// Part 2ab: proposals for a peer that has entries.
pub(super) fn check_proposals() -> Check {
    states::for_each_state(Bare, Logs::Entries, &NEVER_LED, |state| {
        state.check_on_copy(follower::appends_no_proposal)
    })
}

/// Part 2ac: the `Ready`s that follow a message.
pub(super) fn check_readys(conditions: Conditions) -> Check {
    check_messages_in_all_states(Raw, Logs::Empty, &[conditions], history::election_messages)?;
    check_messages_in_all_states(Raw, Logs::Entries, &[conditions], history::sample_messages)
}

/// Part 2ac: the `Ready`s of a new group of one, whose first committed entry is empty.
pub(super) fn check_readys_of_a_new_group() -> Check {
    let mut peer = Driver::start(Raw, Config::new(ID), Disk::new(&[ID]))?;
    election::campaign(&mut peer)?;
    drop(peer.propose()?);
    peer.handle_readys()
}

/// Part 2ac: a read that is confirmed while other work is pending.
pub(super) fn check_reads() -> Check {
    states::for_each_state(Raw, Logs::Entries, &[FOLLOWERS, UNPERSISTED], |state| {
        state.check_on_copy(follower::returns_reads)
    })
}

/// Part 2ac: local message types from the network.
pub(super) fn check_local_messages() -> Check {
    states::for_each_state(Raw, Logs::Empty, &SETTLED, Driver::rejects_local_types)
}

/// Part 2c: every snapshot, as the first one and after another.
pub(super) fn check_snapshots(conditions: Conditions) -> Check {
    check_messages_in_all_states(Raw, Logs::Entries, &[conditions], history::snapshots)?;
    check_messages_in_all_states(Raw, Logs::Snapshots, &[conditions], history::snapshots)
}

/// Part 2c: the election timer after snapshots.
pub(super) fn check_snapshot_timers() -> Check {
    check_timers_in_all_states(Raw, Logs::Entries, &SETTLED, history::snapshots)
}

/// Part 2c: every append, after a snapshot or a compaction.
pub(super) fn check_appends_after_snapshots(conditions: Conditions) -> Check {
    check_messages_in_all_states(Raw, Logs::Snapshots, &[conditions], history::appends)
}

/// Part 2c: vote requests, heartbeats and campaigns after a snapshot or a compaction.
pub(super) fn check_elections_after_snapshots() -> Check {
    check_messages_in_all_states(Raw, Logs::Snapshots, &ALL, history::votes_and_heartbeats)?;
    states::for_each_state(Raw, Logs::Snapshots, &SETTLED, election::check_ticks_and_local_messages)
}
