//! Well-known Raft scenarios, as starting points for exhaustive searches over event orders. Each first steers
//! the group, stage by stage, into a state where bugs are likely. A failure that is forty steps from the
//! initial state may be only ten steps from there.

use proto::eraftpb::{ConfChangeType, Message, MessageType};
use raft::Role;

use super::act::Act;
use super::bfs::{Allow, Budget, Goal};
use super::figures::FIGURE_8;
use super::world::{Start, World};

/// A test scenario that first steers a Raft group into a state where bugs are likely, such as the middle of a
/// leader transfer. It gets there in stages, such as electing a leader first. From that state, it tries all
/// orders of events.
#[derive(Clone, Copy, Debug)]
pub struct Story {
    /// The initial state of the group.
    pub start: Start,
    /// Whether each append carries at most one entry.
    pub single: bool,
    /// The setup stages that steer the Raft group to the state from which all event orders are tried. Each
    /// stage has the actions that it may take, and the condition that ends it.
    pub stages: &'static [(Allow, Goal)],
    /// A filter on the events, such as deliveries and crashes, that the exhaustive search may try. It applies
    /// once `stages` has brought the Raft group into the scenario's starting state.
    pub allow: Allow,
    /// The maximum numbers of elections, client requests, crashes and so on that the exhaustive search may
    /// try. They apply once `stages` has brought the Raft group into the scenario's starting state.
    pub budget: Budget,
}

/// The maximum numbers of elections, requests and other events in one setup stage of a scenario.
///
/// A setup stage prepares the Raft group for the actual test, for example by getting a leader elected. It
/// tries orders of events within these limits until one has the desired result.
pub const ON_THE_WAY: Budget =
    Budget { campaigns: 2, requests: 3, crashes: 0, extras: 3, transitions: 20_000 };

fn allow_all(_: &World, _: Act) -> bool {
    true
}

fn delivered_message(world: &World, act: Act) -> Option<&Message> {
    let Act::Deliver { key, .. } = act else { return None };
    world.net.iter().find(|in_flight| in_flight.key == key).map(|in_flight| in_flight.message.as_ref())
}

/// A filter that restricts message deliveries to the peers in `group`. If `act` delivers a message, returns
/// whether both its sender and its receiver are in `group`. `others` says whether all other actions, such as
/// timeouts, pass the filter.
fn is_within_group(world: &World, act: Act, group: &[u64], others: bool) -> bool {
    match delivered_message(world, act) {
        Some(message) => group.contains(&message.from) && group.contains(&message.to),
        None => others,
    }
}

fn is_leader(world: &World, id: u64) -> bool {
    world.is_leader(id)
}

fn is_peer_1_elected(world: &World) -> bool {
    is_leader(world, 1)
}

fn helps_elect_peer_1(world: &World, act: Act) -> bool {
    is_within_group(world, act, &[1, 2], act == Act::Campaign(1))
}

fn peer_2_has_old_entry(world: &World) -> bool {
    world.log_term(2, 2) == Some(2)
}

fn has_committed_old_entry(world: &World) -> bool {
    peer_2_has_old_entry(world) && world.status(1).commit > 1
}

fn is_peer_2_elected(world: &World) -> bool {
    is_leader(world, 2) && world.status(2).term > world.status(1).term
}

fn helps_elect_peer_2(world: &World, act: Act) -> bool {
    is_within_group(world, act, &[2, 3], act == Act::Campaign(2))
}

fn is_proposal_at_peer_1(world: &World, act: Act) -> bool {
    act == Act::Propose(1) || is_within_group(world, act, &[1], false)
}

fn peer_1_has_more_entries(world: &World) -> bool {
    world.status(1).last.index > world.status(2).last.index + 1
}

fn helps_commit_with_peer_2(world: &World, act: Act) -> bool {
    is_within_group(world, act, &[1, 2], matches!(act, Act::Propose(1)))
}

fn has_committed_with_peer_2(world: &World) -> bool {
    world.status(1).commit >= 2 && world.status(1).applied >= 2 && world.status(2).commit >= 2
}

fn is_compaction_at_peer_1(_: &World, act: Act) -> bool {
    act == Act::Compact(1)
}

fn has_peer_1_compacted(world: &World) -> bool {
    world.status(1).first_index > 2
}

fn helps_heartbeat_of_peer_1(world: &World, act: Act) -> bool {
    act == Act::Beat(1)
        || matches!(delivered_message(world, act), Some(message) if [1, 3].contains(&message.from) && message.to != 2)
}

fn is_snapshot_in_flight(world: &World) -> bool {
    world.is_in_flight(MessageType::MsgSnapshot, 1, 3)
}

fn is_conf_change_at_peer_1(_: &World, act: Act) -> bool {
    matches!(act, Act::Change { at: 1, kind, node: 3 } if kind == ConfChangeType::RemoveNode as i32)
}

fn peer_1_has_pending_conf_change(world: &World) -> bool {
    world.status(1).last.index >= 2
}

fn is_transfer_request(_: &World, act: Act) -> bool {
    matches!(act, Act::Transfer { at: 1, to: 2 })
}

fn is_transfer_in_progress(world: &World) -> bool {
    world.status(1).transferee == 2 || world.status(1).role != Role::Leader
}

const EXPLORATION_BUDGET: Budget =
    Budget { campaigns: 2, requests: 1, crashes: 0, extras: 1, transitions: 30_000 };

/// The scenario that detects a peer that forgets its vote in a crash, and so votes twice in one term. It
/// tries the orders of events in which up to two elections start and one peer crashes at any moment.
pub const LOST_VOTE: Story = Story {
    start: Start::Fresh,
    single: false,
    stages: &[],
    allow: allow_all,
    budget: Budget { campaigns: 2, requests: 0, crashes: 1, extras: 0, transitions: 40_000 },
};

/// The search scenario in which candidates compete: up to three campaigns and one duplicated message, without
/// crashes.
pub const RIVALS: Story = Story {
    start: Start::Fresh,
    single: false,
    stages: &[],
    allow: allow_all,
    budget: Budget { campaigns: 3, requests: 0, crashes: 0, extras: 1, transitions: 40_000 },
};

/// The search scenario that elects peer 1, lets it append an entry, and then elects peer 2, which lacks that
/// entry. It tries all orders of events from there.
pub const OLD_LEADER: Story = Story {
    start: Start::Fresh,
    single: false,
    stages: &[
        (helps_elect_peer_1, is_peer_1_elected),
        (is_proposal_at_peer_1, peer_1_has_more_entries),
        (helps_elect_peer_2, is_peer_2_elected),
    ],
    allow: allow_all,
    budget: EXPLORATION_BUDGET,
};

/// The search scenario of figure 8 of the Raft paper, in which an entry of an old term is on a majority and
/// can still be overwritten.
pub const FIGURE_EIGHT: Story = Story {
    start: FIGURE_8,
    single: true,
    stages: &[
        (helps_elect_peer_1, is_peer_1_elected),
        (helps_elect_peer_1, peer_2_has_old_entry),
        (helps_elect_peer_1, has_committed_old_entry),
    ],
    allow: allow_all,
    budget: Budget { campaigns: 1, requests: 0, crashes: 0, extras: 1, transitions: 30_000 },
};

/// The search scenario in which a snapshot is in flight to a follower that has missed all entries. The
/// snapshot and the leader's appends then arrive in every possible order.
pub const SNAPSHOT_RACE: Story = Story {
    start: Start::Fresh,
    single: true,
    stages: &[
        (helps_elect_peer_1, is_peer_1_elected),
        (helps_commit_with_peer_2, has_committed_with_peer_2),
        (is_compaction_at_peer_1, has_peer_1_compacted),
        (helps_heartbeat_of_peer_1, is_snapshot_in_flight),
    ],
    allow: allow_all,
    budget: Budget { campaigns: 1, requests: 2, crashes: 1, extras: 2, transitions: 40_000 },
};

/// The search scenario in which the leader proposes to remove a peer, and an election may start before that
/// change is complete.
pub const CHANGE_RACE: Story = Story {
    start: Start::Fresh,
    single: false,
    stages: &[
        (helps_elect_peer_1, is_peer_1_elected),
        (is_conf_change_at_peer_1, peer_1_has_pending_conf_change),
    ],
    allow: allow_all,
    budget: Budget { campaigns: 1, requests: 1, crashes: 0, extras: 1, transitions: 40_000 },
};

/// The scenario that tests leader transfer. It elects a leader and starts a transfer. From there it tries all
/// orders of events, and every kind of event is allowed.
pub const HAND_OVER: Story = Story {
    start: Start::Fresh,
    single: false,
    stages: &[(helps_elect_peer_1, is_peer_1_elected), (is_transfer_request, is_transfer_in_progress)],
    allow: allow_all,
    budget: Budget { campaigns: 1, requests: 2, crashes: 0, extras: 2, transitions: 40_000 },
};
