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
    /// A short description of the scenario.
    pub name: &'static str,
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

fn anything(_: &World, _: Act) -> bool {
    true
}

fn message(world: &World, act: Act) -> Option<&Message> {
    let Act::Deliver { key, .. } = act else { return None };
    world.net.iter().find(|flight| flight.key == key).map(|flight| flight.message.as_ref())
}

/// A filter that restricts message deliveries to the peers in `group`. If `act` delivers a message, returns
/// whether both its sender and its receiver are in `group`. `others` says whether all other actions, such as
/// timeouts, pass the filter.
fn among(world: &World, act: Act, group: &[u64], others: bool) -> bool {
    match message(world, act) {
        Some(message) => group.contains(&message.from) && group.contains(&message.to),
        None => others,
    }
}

fn is_leader(world: &World, id: u64) -> bool {
    world.leads(id)
}

fn one_elected(world: &World) -> bool {
    is_leader(world, 1)
}

fn elect_one(world: &World, act: Act) -> bool {
    among(world, act, &[1, 2], act == Act::Campaign(1))
}

fn two_holds_old(world: &World) -> bool {
    world.log_term(2, 2) == Some(2)
}

fn two_told(world: &World) -> bool {
    two_holds_old(world) && world.status(1).commit > 1
}

fn two_elected(world: &World) -> bool {
    is_leader(world, 2) && world.status(2).term > world.status(1).term
}

fn elect_two(world: &World, act: Act) -> bool {
    among(world, act, &[2, 3], act == Act::Campaign(2))
}

fn one_proposes(world: &World, act: Act) -> bool {
    act == Act::Propose(1) || among(world, act, &[1], false)
}

fn one_holds_more(world: &World) -> bool {
    world.status(1).last.index > world.status(2).last.index + 1
}

fn commit_with_two(world: &World, act: Act) -> bool {
    among(world, act, &[1, 2], matches!(act, Act::Propose(1)))
}

fn two_committed(world: &World) -> bool {
    world.status(1).commit >= 2 && world.status(1).applied >= 2 && world.status(2).commit >= 2
}

fn one_compacts(_: &World, act: Act) -> bool {
    act == Act::Compact(1)
}

fn one_compacted(world: &World) -> bool {
    world.status(1).first_index > 2
}

fn one_beats(world: &World, act: Act) -> bool {
    act == Act::Beat(1)
        || matches!(message(world, act), Some(message) if [1, 3].contains(&message.from) && message.to != 2)
}

fn snapshot_travels(world: &World) -> bool {
    world.travels(MessageType::MsgSnapshot, 1, 3)
}

fn one_changes(_: &World, act: Act) -> bool {
    matches!(act, Act::Change { at: 1, kind, node: 3 } if kind == ConfChangeType::RemoveNode as i32)
}

fn one_wants_change(world: &World) -> bool {
    world.status(1).last.index >= 2
}

fn hand_over(_: &World, act: Act) -> bool {
    matches!(act, Act::Transfer { at: 1, to: 2 })
}

fn handing_over(world: &World) -> bool {
    world.status(1).transferee == 2 || world.status(1).role != Role::Leader
}

const FREE: Budget = Budget { campaigns: 2, requests: 1, crashes: 0, extras: 1, transitions: 30_000 };

/// The scenario that detects a peer that forgets its vote in a crash, and so votes twice in one term. It
/// tries the orders of events in which up to two elections start and one peer crashes at any moment.
pub const LOST_VOTE: Story = Story {
    name: "a voter crashes",
    start: Start::Fresh,
    single: false,
    stages: &[],
    allow: anything,
    budget: Budget { campaigns: 2, requests: 0, crashes: 1, extras: 0, transitions: 40_000 },
};

/// The search scenario in which candidates compete: up to three campaigns and one duplicated message, without
/// crashes.
pub const RIVALS: Story = Story {
    name: "rival candidates",
    start: Start::Fresh,
    single: false,
    stages: &[],
    allow: anything,
    budget: Budget { campaigns: 3, requests: 0, crashes: 0, extras: 1, transitions: 40_000 },
};

/// The search scenario that elects peer 1, lets it append an entry, and then elects peer 2, which lacks that
/// entry. It tries all orders of events from there.
pub const OLD_LEADER: Story = Story {
    name: "an old leader with an entry of its own",
    start: Start::Fresh,
    single: false,
    stages: &[(elect_one, one_elected), (one_proposes, one_holds_more), (elect_two, two_elected)],
    allow: anything,
    budget: FREE,
};

/// The search scenario of figure 8 of the Raft paper, in which an entry of an old term is on a majority and
/// can still be overwritten.
pub const FIGURE_EIGHT: Story = Story {
    name: "figure 8",
    start: FIGURE_8,
    single: true,
    stages: &[(elect_one, one_elected), (elect_one, two_holds_old), (elect_one, two_told)],
    allow: anything,
    budget: Budget { campaigns: 1, requests: 0, crashes: 0, extras: 1, transitions: 30_000 },
};

/// The search scenario in which a snapshot is in flight to a follower that has missed all entries. The
/// snapshot and the leader's appends then arrive in every possible order.
pub const SNAPSHOT_RACE: Story = Story {
    name: "a snapshot and appends race",
    start: Start::Fresh,
    single: true,
    stages: &[
        (elect_one, one_elected),
        (commit_with_two, two_committed),
        (one_compacts, one_compacted),
        (one_beats, snapshot_travels),
    ],
    allow: anything,
    budget: Budget { campaigns: 1, requests: 2, crashes: 1, extras: 2, transitions: 40_000 },
};

/// The search scenario in which the leader proposes to remove a peer, and an election may start before that
/// change is complete.
pub const CHANGE_RACE: Story = Story {
    name: "a membership change and an election race",
    start: Start::Fresh,
    single: false,
    stages: &[(elect_one, one_elected), (one_changes, one_wants_change)],
    allow: anything,
    budget: Budget { campaigns: 1, requests: 1, crashes: 0, extras: 1, transitions: 40_000 },
};

/// The scenario that tests leader transfer. It elects a leader and starts a transfer. From there it tries all
/// orders of events, and every kind of event is allowed.
pub const HAND_OVER: Story = Story {
    name: "a hand-over",
    start: Start::Fresh,
    single: false,
    stages: &[(elect_one, one_elected), (hand_over, handing_over)],
    allow: anything,
    budget: Budget { campaigns: 1, requests: 2, crashes: 0, extras: 2, transitions: 40_000 },
};
