//! A simulated Raft group that a test function controls.

use harness::links::MOST_PEERS;
use harness::record;
use harness::simulation::{self, Played, Wrong};
use proto::eraftpb::ConfChangeType;
use raft::{LogId, Role, Status};
use verdict::{EventKind, Layers, Plan};

use super::World;
use super::event::Event;
use super::profile::{Profile, SimTest};
use super::stop::Stop;
use super::story::LoggedEvent;
use crate::check::describe_status;
use crate::core::CoreApi;
use crate::host::Host;
use crate::script::{self, Backend, Control, Filters};

const ELECTIONS: SimTest = SimTest { name: "", face: CoreApi::Bare, profile: Profile::ELECTION };
const REPLICATION: SimTest = SimTest { profile: Profile::REPLICATION, ..ELECTIONS };
const RAW_NODES: SimTest = SimTest { face: CoreApi::Raw, ..REPLICATION };

/// Runs `test` on the group that `plan` describes. With `record`, the result has the run's events.
pub fn play(api: CoreApi, plan: &Plan, record: bool, test: impl Fn(&mut Group<'_>)) -> Played {
    let layers = script::layers(Layers::GROUP_OUTCOMES);
    let mut world = World::new(if api == CoreApi::Raw { &RAW_NODES } else { &ELECTIONS }, plan, layers);
    world.recorder = record.then(Box::default);
    script::play(Group { world, filters: Filters::default() }, test)
}

/// A Raft group in virtual time. [`Control`] has its faults.
pub struct Group<'a> {
    world: World<'a>,
    filters: Filters,
}

/// A command that a leader has accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Proposal {
    /// The index and term of the command's entry.
    pub id: LogId,
    number: u64,
}

impl Group<'_> {
    /// Waits for a leader that a majority follows and is connected to, and returns its id.
    #[track_caller]
    pub fn leader(&mut self) -> u64 {
        self.wait_for("a leader", |group| group.current_leader())
    }

    /// Makes the election timer of `peer` expire.
    #[track_caller]
    pub fn campaign(&mut self, peer: u64) {
        self.note_step(&format!("make n{peer} campaign"));
        self.host(peer);
        self.checked(|world| world.campaign(peer as usize - 1));
    }

    /// Proposes a new command to `peer`, without waiting. Returns `None` if the peer rejects it.
    #[track_caller]
    pub fn propose(&mut self, peer: u64) -> Option<Proposal> {
        self.note_step(&format!("propose command {} to n{peer}", self.world.clients.next_number()));
        self.host(peer);
        self.propose_next(peer)
    }

    /// Proposes a command to the leader, and waits until the leader has applied it. Proposes another if the
    /// leader changes first.
    #[track_caller]
    pub fn commit(&mut self) -> Proposal {
        self.note_step("commit a command");
        let mut pending: Option<Proposal> = None;
        self.wait_for("a leader to commit a command", |group| {
            let leader = group.current_leader()?;
            if pending.is_none_or(|proposal| proposal.id.term != group.status(leader).term) {
                pending = group.propose_next(leader);
            }
            pending.filter(|proposal| group.has_applied(leader, *proposal))
        })
    }

    /// Returns whether the running `peer` has applied the command, or a snapshot that includes it.
    #[track_caller]
    pub fn has_applied(&self, peer: u64, proposal: Proposal) -> bool {
        self.status(peer).applied >= proposal.id.index && self.world.clients.is_applied(proposal.number)
    }

    /// Returns the role, term, commit index and last entry of the running `peer`.
    #[track_caller]
    pub fn status(&self, peer: u64) -> Status {
        self.host(peer).status()
    }

    /// Returns the index and term of each entry that the running `peer` has written.
    #[track_caller]
    pub fn log(&self, peer: u64) -> Vec<LogId> {
        let entries = &self.host(peer).disk().view().entries;
        entries.iter().map(|entry| LogId { term: entry.term, index: entry.index }).collect()
    }

    /// Compacts the log of `peer` up to its applied index. Needs `RawNode` and part 2c.
    #[track_caller]
    pub fn compact_log(&mut self, peer: u64) {
        self.require_raw_nodes();
        self.note_step(&format!("compact the log of n{peer}"));
        self.host(peer);
        self.checked(|world| world.compact_applied(peer as usize - 1));
    }

    /// Transfers leadership to `peer`, and waits until it leads. Needs `RawNode` and part 3a.
    #[track_caller]
    pub fn transfer_leader(&mut self, peer: u64) {
        self.require_raw_nodes();
        self.host(peer);
        self.request_until(
            &format!("transfer leadership to n{peer}"),
            Group::current_leader,
            |_, leader| *leader == peer,
            |group, leader| group.checked(|world| world.transfer_leader(*leader as usize - 1, peer)),
        );
    }

    /// Starts a new peer, waits until it is a voter, and returns its id. Needs `RawNode` and part 3a.
    #[track_caller]
    pub fn add_peer(&mut self) -> u64 {
        let peer = self.node_count() + 1;
        assert!(peer < MOST_PEERS as u64, "a test can start at most {} peers", peer - 1);
        self.change_voters(&format!("add n{peer}"), peer, ConfChangeType::AddNode);
        peer
    }

    /// Removes `peer`, and waits until the leader has applied that. Needs `RawNode` and part 3a.
    #[track_caller]
    pub fn remove_peer(&mut self, peer: u64) {
        self.position(peer);
        assert!(self.world.phases.members().len() > 2, "a simulated group keeps two voters: add one first");
        self.change_voters(&format!("remove n{peer}"), peer, ConfChangeType::RemoveNode);
    }

    #[track_caller]
    fn change_voters(&mut self, description: &str, peer: u64, kind: ConfChangeType) {
        self.require_raw_nodes();
        let is_add = kind == ConfChangeType::AddNode;
        self.request_until(
            description,
            Group::current_leader,
            |group, leader| group.host(*leader).conf_state().voters.contains(&peer) == is_add,
            |group, leader| {
                group.checked(|world| world.propose_conf_change(*leader as usize - 1, peer, kind))
            },
        );
    }

    fn propose_next(&mut self, peer: u64) -> Option<Proposal> {
        // The final checks of a test without proposals must not need part 2ab.
        if !self.world.test.profile.proposals {
            self.world.test = &REPLICATION;
        }
        let number = self.world.clients.next_number();
        let accepted = self.checked(|world| world.propose(peer as usize - 1, 1));
        (accepted > 0).then(|| Proposal { id: self.status(peer).last, number })
    }

    fn current_leader(&self) -> Option<u64> {
        let statuses = || self.world.nodes.iter().filter_map(|node| node.status());
        let has_majority = |leader: &Status| {
            let voters = self.host(leader.id).conf_state().voters;
            let followers = statuses()
                .filter(|peer| (peer.term, peer.leader_id) == (leader.term, leader.id))
                .filter(|peer| voters.contains(&peer.id) && !self.world.net.links.is_cut(leader.id, peer.id));
            voters.contains(&leader.id) && 2 * followers.count() > voters.len()
        };
        statuses().filter(|peer| peer.role == Role::Leader).find(has_majority).map(|leader| leader.id)
    }

    /// Returns the host of `peer`, and fails the test if the peer is not running.
    #[track_caller]
    fn host(&self, peer: u64) -> &Host {
        let Some(host) = &self.world.nodes[self.position(peer)].host else {
            panic!("n{peer} is down: restart it first, unless it was removed");
        };
        host
    }

    #[track_caller]
    fn require_raw_nodes(&self) {
        assert!(self.world.test.face == CoreApi::Raw, "this step needs `raw_node_group` instead of `group`");
    }

    fn checked<T>(&mut self, call: impl FnOnce(&mut World<'_>) -> Result<T, Stop>) -> T {
        script::checked(&mut self.world, |world| {
            call(world).map_err(|stop| match stop {
                Stop::Broken(violation) => Wrong::Broken(*violation),
                Stop::Died => unreachable!("a simulated crash is handled by the event that triggers it"),
            })
        })
    }

    fn is_dropped(&mut self, slot: usize) -> bool {
        let message = self.world.net.message(slot);
        self.filters.drops((message.from, message.to), 0, Some(message))
    }
}

impl Control for Group<'_> {}

impl Backend for Group<'_> {
    fn world(&mut self) -> &mut dyn simulation::World {
        &mut self.world
    }

    fn filters(&mut self) -> &mut Filters {
        &mut self.filters
    }

    fn node_count(&self) -> u64 {
        self.world.nodes.len() as u64
    }

    fn now_us(&self) -> u64 {
        self.world.now
    }

    fn describe_nodes(&self) -> String {
        let statuses = self.world.nodes.iter().filter_map(|node| node.status());
        statuses.map(|status| describe_status(&status)).collect::<Vec<_>>().join("; ")
    }

    fn record(&mut self, text: String) {
        if let Some(recorder) = &mut self.world.recorder {
            recorder.push(record::event(self.world.now, (0, 0), EventKind::Fault, text), true);
        }
    }

    fn cut_links(&mut self, links: Vec<(u64, u64)>) {
        self.world.net.links.cut(0, links);
    }

    fn restore_links(&mut self) {
        self.world.net.links.heal();
    }

    fn stop_node(&mut self, at: usize, loses_power: bool) {
        let unsynced = self.world.nodes[at].host.as_ref().map_or(0, |host| host.disk().unsynced());
        self.world.crash_keeping_writes(at, if loses_power { 0 } else { unsynced });
    }

    fn start_node(&mut self, at: usize) {
        self.checked(|world| world.start(at));
    }

    fn begin(&mut self) {
        self.checked(|world| world.start_all());
    }

    fn advance(&mut self, ms: u64) {
        self.world.queue.push(self.world.now + ms * 1_000, Event::Watch);
        while let Some((at_us, event)) = self.world.queue.pop() {
            self.world.now = at_us;
            match event {
                Event::Watch => return,
                Event::Deliver { slot } if self.is_dropped(slot) => {
                    let lost = self.world.net.take(slot);
                    let to = lost.message.to;
                    self.world.log_event(to as usize - 1, LoggedEvent::Lose { number: lost.number, to });
                    self.world.report_lost_message(&lost);
                }
                _ => self.checked(|world| world.handle_event(event)),
            }
        }
    }

    fn finish(&mut self) {
        self.world.queue.push(self.world.now, Event::Watch);
        self.checked(|world| world.run_to_end());
    }
}
