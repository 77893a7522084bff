//! A simulated cluster of stores that a test function controls.

use bytes::Bytes;
use harness::plan::calm_knobs;
use harness::simulation::{self, Played};
use kv::engine::{Cf, Read as _};
use kv::raftstore::command::{AdminCommand, ChangePeer};
use kv::raftstore::context::PeerStatus;
use kv::raftstore::meta::region::check_key_in_region;
use proto::eraftpb::ConfChangeType;
use proto::metapb::{Peer, Region};
use raft::Role;
use raft_tests::script::{self, Backend, Control, Filters, checked};
use verdict::{EventKind, Knobs, Layers, Plan, RegionKnobs};

use super::World;
use super::scenarios::checks::settled::describe;
use super::world::event::Event;
use super::world::scheduler::Scheduler;
use super::world::scheduler_core::Core;
use super::world::story::LoggedEvent;
use crate::check::history::{Answer, Call, DataKey, Outcome, Range};

/// The maximum number of requests in flight.
const CLIENTS: u64 = 16;
/// The maximum number of pairs that one request of a scan returns.
const PAGE_PAIRS: usize = 32;
/// A downtime that no test outlasts, in milliseconds.
const FOREVER_MS: u64 = 1 << 40;

/// Returns the settings of a cluster of `stores` stores, of which the first `replicas` hold its one region.
pub fn knobs(stores: u64, replicas: u64) -> Knobs {
    let mut knobs = calm_knobs(stores);
    knobs.store.clients = CLIENTS;
    knobs.store.extra.regions =
        RegionKnobs { replicas, scheduler_us: 500, scheduler_loss_ppm: 0, heartbeat_ms: 50, places: false };
    knobs.store.extra.limits.insert("leader_missing_ticks".to_owned(), 200);
    knobs
}

/// Runs `test` on the cluster that `plan` describes. With `record`, the result has the run's events.
pub fn play(plan: &Plan, record: bool, test: impl Fn(&mut Cluster<'_>)) -> Played {
    let mut world = World::new(plan, script::layers(Layers::CLUSTER_OUTCOMES));
    world.recorder = record.then(Box::default);
    script::play(Cluster { world, filters: Filters::default() }, test)
}

/// A cluster of stores in virtual time. [`Control`] has its faults.
///
/// A region is named by any `key` in its range. Requests go to its leader, and are retried until they succeed.
pub struct Cluster<'a> {
    world: World<'a>,
    filters: Filters,
}

/// A request that was sent to one store. [`Cluster::response`] waits for its result.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Request {
    client: u64,
    /// The length of the history when the request was sent.
    history_length: usize,
}

/// The result of a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Response {
    /// The put has succeeded.
    Done,
    /// The get has returned this value.
    Value(Option<String>),
    /// The request has failed, and has no effect.
    Failed,
    /// The put may have taken effect, or may do so later.
    Unknown,
}

impl Cluster<'_> {
    /// Sets `key` to `value`.
    #[track_caller]
    pub fn put(&mut self, key: &str, value: &str) {
        self.call(Call::Put { key: data_key(key), value: bytes(value) });
    }

    /// Deletes `key`.
    #[track_caller]
    pub fn delete(&mut self, key: &str) {
        self.call(Call::Delete { key: data_key(key) });
    }

    /// Returns the value of `key`.
    #[track_caller]
    pub fn get(&mut self, key: &str) -> Option<String> {
        let (_, Answer::Value(value)) = self.call(Call::Get { key: data_key(key) }) else {
            unreachable!("a get returns a value")
        };
        value.as_deref().map(text)
    }

    /// Returns the pairs from `start` to `end` (exclusive), each as `key=value`. An empty `end` is unbounded.
    #[track_caller]
    pub fn scan(&mut self, start: &str, end: &str) -> Vec<String> {
        let (mut start, end, mut scanned) = (bytes(start), bytes(end), Vec::new());
        while end.is_empty() || start < end {
            let range = Range { cf: Cf::Default, start, end: end.clone(), limit: PAGE_PAIRS, reverse: false };
            let (region_end, Answer::Pairs(pairs)) = self.call(Call::Scan(range)) else {
                unreachable!("a scan returns pairs")
            };
            scanned.extend(pairs.iter().map(|(key, value)| format!("{}={}", text(key), text(value))));
            start = match pairs.get(PAGE_PAIRS - 1) {
                Some((last, _)) => [&last[..], &[0]].concat().into(),
                None if region_end.is_empty() => break,
                None => region_end,
            };
        }
        scanned
    }

    /// Sends a put to `store`, whether it leads or not. Does not wait, and does not retry.
    #[track_caller]
    pub fn send_put(&mut self, store: u64, key: &str, value: &str) -> Request {
        self.send_to(store, key, Call::Put { key: data_key(key), value: bytes(value) })
    }

    /// Sends a get to `store`, whether it leads or not. Does not wait, and does not retry.
    #[track_caller]
    pub fn send_get(&mut self, store: u64, key: &str) -> Request {
        self.send_to(store, key, Call::Get { key: data_key(key) })
    }

    /// Waits for the result of `request`. Its client gives up three virtual seconds after sending it.
    #[track_caller]
    pub fn response(&mut self, request: Request) -> Response {
        match self.wait_for("a response", |cluster| cluster.outcome(request)) {
            Outcome::Ok(Answer::Value(value)) => Response::Value(value.as_deref().map(text)),
            Outcome::Ok(_) => Response::Done,
            Outcome::Failed => Response::Failed,
            Outcome::Unknown => Response::Unknown,
        }
    }

    /// Waits for a leader of the region that a majority follows and is connected to, and returns its store.
    #[track_caller]
    pub fn leader(&mut self, key: &str) -> u64 {
        self.wait_for_leader(key).peer.store_id
    }

    /// Returns the region's range, epoch and peers, as its leader knows them.
    #[track_caller]
    pub fn region(&mut self, key: &str) -> Region {
        Region::clone(&self.wait_for_leader(key).region)
    }

    /// Returns the state of the region's peer on `store`, or `None` if the store is down or has no such peer.
    #[track_caller]
    pub fn peer_on(&self, store: u64, key: &str) -> Option<PeerStatus> {
        self.world.peer_statuses(self.position(store)).into_iter().find(|peer| holds(peer, key.as_bytes()))
    }

    /// Returns the value of `key` in the kvdb of `store`, without a request.
    #[track_caller]
    pub fn value_on(&self, store: u64, key: &str) -> Option<String> {
        let store = &self.world.stores[self.position(store)];
        let live_image = store.machine.as_ref().map(|machine| machine.kv.image());
        let image = live_image.or_else(|| store.disks.as_ref().map(|disks| disks.kv.image()))?;
        image.get(Cf::Default, key.as_bytes()).ok()?.as_deref().map(text)
    }

    /// Compacts the region's committed entries, even if a follower lacks them. Needs part 2c.
    #[track_caller]
    pub fn compact_log(&mut self, key: &str) {
        let last = self.wait_for("a leader that has applied its log", |cluster| {
            let leader = cluster.current_leader(key.as_bytes())?;
            (leader.apply_state.applied_index == leader.raft.last.index).then_some(leader.raft.last)
        });
        let is_done = |leader: &PeerStatus| leader.raft.first_index > last.index;
        self.administer(key, "compact the log", is_done, |_, _| Some(AdminCommand::CompactLog(last)));
    }

    /// Makes the peer on `store` the region's leader. Needs part 3b.
    #[track_caller]
    pub fn transfer_leader(&mut self, key: &str, store: u64) {
        let to = self.member(key, store);
        let description = format!("transfer leadership to n{store}");
        self.administer(
            key,
            &description,
            |leader| leader.peer == to,
            |_, _| Some(AdminCommand::TransferLeader { to }),
        );
    }

    /// Adds a voter on `store` to the region. Does not wait for it to catch up. Needs part 3b.
    #[track_caller]
    pub fn add_peer(&mut self, key: &str, store: u64) {
        self.position(store);
        let is_done = |leader: &PeerStatus| leader.region.peers.iter().any(|peer| peer.store_id == store);
        assert!(!is_done(&self.wait_for_leader(key)), "the region of {key:?} already has a peer on n{store}");
        self.administer(key, &format!("add a peer on n{store}"), is_done, |scheduler, _| {
            let peer = Peer::voter(scheduler.call(Core::alloc_id), store);
            Some(AdminCommand::ChangePeer(ChangePeer { change_type: ConfChangeType::AddNode, peer }))
        });
    }

    /// Removes the peer on `store` from the region. Does not wait for its destruction. Needs part 3b.
    #[track_caller]
    pub fn remove_peer(&mut self, key: &str, store: u64) {
        let peer = self.member(key, store);
        let is_done = |leader: &PeerStatus| !leader.region.peers.contains(&peer);
        self.administer(key, &format!("remove the peer on n{store}"), is_done, |_, _| {
            Some(AdminCommand::ChangePeer(ChangePeer { change_type: ConfChangeType::RemoveNode, peer }))
        });
    }

    /// Splits the region, so that a new region starts at `key`. Needs part 3b.
    #[track_caller]
    pub fn split(&mut self, key: &str) {
        let is_done = |leader: &PeerStatus| leader.region.start_key == key;
        assert!(!is_done(&self.wait_for_leader(key)), "a region already starts at {key:?}: use another key");
        self.administer(key, "split", is_done, |scheduler, region| {
            scheduler
                .call(|core| core.alloc_split_ids(region, vec![bytes(key)], false))
                .map(AdminCommand::Split)
        });
    }

    /// Sends `command` to the leader of the region of `key`, until that leader `is_done`.
    #[track_caller]
    fn administer(
        &mut self,
        key: &str,
        description: &str,
        is_done: impl Fn(&PeerStatus) -> bool,
        command: impl Fn(&mut Scheduler, &Region) -> Option<AdminCommand>,
    ) {
        let send = |world: &mut World<'_>, leader: &PeerStatus| {
            let scheduler = world.scheduler.as_mut().expect("`knobs` asks for a scheduler");
            let admin = command(scheduler, &leader.region);
            admin.map_or(Ok(()), |admin| world.send_admin_to_leader(&leader.region, leader.peer, admin))
        };
        self.request_until(
            &format!("{description} (key {key:?})"),
            |cluster| cluster.current_leader(key.as_bytes()),
            |_, leader| is_done(leader),
            |cluster, leader| checked(&mut cluster.world, |world| send(world, leader)),
        );
    }

    /// Retries `call` until it succeeds. Returns the end key of the region that served it, and its result.
    #[track_caller]
    fn call(&mut self, call: Call) -> (Bytes, Answer) {
        self.note_step(&call.to_string());
        let key = call.keys().map_or_else(|range| &range.start, |key| &key.key);
        self.wait_for(&format!("a leader to serve `{call}`"), |cluster| {
            let leader = cluster.current_leader(key)?;
            let (mut call, region_end) = (call.clone(), leader.region.end_key.clone());
            if let Call::Scan(Range { end, .. }) = &mut call
                && !region_end.is_empty()
                && (end.is_empty() || *end > region_end)
            {
                end.clone_from(&region_end);
            }
            let request = cluster.send(&leader, call)?;
            match cluster.wait_for("a response", |cluster| cluster.outcome(request)) {
                Outcome::Ok(answer) => Some((region_end, answer)),
                Outcome::Failed | Outcome::Unknown => None,
            }
        })
    }

    #[track_caller]
    fn send_to(&mut self, store: u64, key: &str, call: Call) -> Request {
        self.note_step(&format!("send to n{store}: {call}"));
        let Some(peer) = self.peer_on(store, key) else {
            panic!("n{store} is down or has no peer for {key:?}: wait until `peer_on` returns one");
        };
        let Some(request) = self.send(&peer, call) else {
            panic!("at most {CLIENTS} requests can be in flight: wait for a `response` first");
        };
        request
    }

    fn send(&mut self, to: &PeerStatus, call: Call) -> Option<Request> {
        let history_length = self.world.clients.finished_count();
        Some(Request { client: self.world.send_once(to, call)?, history_length })
    }

    fn outcome(&self, request: Request) -> Option<Outcome> {
        let new_operations = &self.world.clients.history.operations[request.history_length..];
        new_operations
            .iter()
            .find(|operation| operation.client == request.client)
            .map(|operation| operation.outcome.clone())
    }

    #[track_caller]
    fn member(&mut self, key: &str, store: u64) -> Peer {
        let Some(peer) = self.region(key).peers.into_iter().find(|peer| peer.store_id == store) else {
            panic!("the region of {key:?} has no peer on n{store}: add one first");
        };
        peer
    }

    #[track_caller]
    fn wait_for_leader(&mut self, key: &str) -> PeerStatus {
        self.wait_for(&format!("a leader for {key:?}"), |cluster| cluster.current_leader(key.as_bytes()))
    }

    fn current_leader(&self, key: &[u8]) -> Option<PeerStatus> {
        let links = &self.world.net.links;
        let has_majority = |leader: &PeerStatus| {
            let followers = self.world.all_peer_statuses().filter(|other| {
                (other.raft.term, other.raft.leader_id) == (leader.raft.term, leader.peer.id)
                    && leader.region.peers.contains(&other.peer)
                    && !links.is_cut(leader.peer.store_id - 1, other.peer.store_id - 1)
            });
            2 * followers.count() > leader.region.peers.len()
        };
        let leaders = self.world.all_peer_statuses().filter(|peer| peer.raft.role == Role::Leader);
        let leaders = leaders.filter(|peer| holds(peer, key)).filter(has_majority);
        leaders.max_by_key(|leader| leader.region.region_epoch.unwrap_or_default().version)
    }

    /// Delivers the message in `slot`, unless a filter drops it.
    fn deliver(&mut self, slot: usize) {
        let sent = self.world.net.take(slot);
        let (from, to) = (sent.from as u64 + 1, sent.to as u64 + 1);
        if self.filters.drops((from, to), sent.message.region_id, sent.message.message.as_ref()) {
            self.world.log_event(sent.to, LoggedEvent::Lose { number: sent.number, to });
            self.world.report_lost_message(&sent);
        } else {
            let slot = self.world.net.add_in_flight(sent);
            checked(&mut self.world, |world| world.handle_event(Event::Deliver { slot }));
        }
    }
}

impl Control for Cluster<'_> {}

impl Backend for Cluster<'_> {
    fn world(&mut self) -> &mut dyn simulation::World {
        &mut self.world
    }

    fn filters(&mut self) -> &mut Filters {
        &mut self.filters
    }

    fn node_count(&self) -> u64 {
        self.world.stores.len() as u64
    }

    fn now_us(&self) -> u64 {
        self.world.now
    }

    fn describe_nodes(&self) -> String {
        self.world.all_peer_statuses().map(|peer| describe(&peer)).collect::<Vec<_>>().join("; ")
    }

    fn record(&mut self, text: String) {
        self.world.record_event((usize::MAX, 0), EventKind::Fault, text, true);
    }

    fn cut_links(&mut self, links: Vec<(u64, u64)>) {
        self.world.net.links.cut(0, links.into_iter().map(|(from, to)| (from - 1, to - 1)).collect());
    }

    fn restore_links(&mut self) {
        self.world.net.links.heal();
    }

    fn stop_node(&mut self, at: usize, loses_power: bool) {
        self.world.crash_store(at, loses_power, FOREVER_MS);
    }

    fn start_node(&mut self, at: usize) {
        checked(&mut self.world, |world| world.start(at));
        // The peers report their state in their first round.
        self.advance(1);
    }

    fn begin(&mut self) {
        checked(&mut self.world, World::start_all);
        self.advance(1);
    }

    fn advance(&mut self, ms: u64) {
        self.world.queue.push(self.world.now + ms * 1_000, Event::Watch);
        while let Some((at_us, event)) = self.world.queue.pop() {
            self.world.now = at_us;
            if let Event::Answer { attempt } = event
                && let Some(text) = self.world.describe_error(attempt)
            {
                let store = self.world.clients.store_of(attempt);
                self.world.record_event((store, 0), EventKind::Client, text, true);
            }
            match event {
                Event::Watch => return,
                Event::Ask { client } => self.world.cancel_retry(client),
                Event::Deliver { slot } => self.deliver(slot),
                _ => checked(&mut self.world, |world| world.handle_event(event)),
            }
        }
    }

    fn finish(&mut self) {
        self.world.queue.push(self.world.now, Event::Watch);
        checked(&mut self.world, World::run_to_end);
    }
}

/// Returns whether `peer` is initialized, and has `key` in its range.
fn holds(peer: &PeerStatus, key: &[u8]) -> bool {
    !peer.region.peers.is_empty() && check_key_in_region(key, &peer.region).is_ok()
}

#[track_caller]
fn data_key(key: &str) -> DataKey {
    assert!(!key.is_empty(), "a key must not be empty");
    DataKey::new(bytes(key))
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
