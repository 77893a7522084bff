//! The simulated raw clients. Each has one request in flight, follows redirects, and gives up after a
//! timeout.
//!
//! A client retries a request as long as stores reject it, because a rejection guarantees that it had no
//! effect. After a timeout or a broken connection, the client cannot know whether a write took effect or ever
//! will, so it must not retry. It takes a new client id and continues with its next request.

#[cfg(feature = "scripted")]
mod once;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use harness::rng::Stream;
use harness::simulation::Wrong;
use kv::client::{Failure, Retry, Route};
use kv::raftstore::INIT_EPOCH_VERSION;
use proto::kvrpcpb::Context;
use proto::metapb::Peer;
use scheduler::regions::RegionInfo;
use verdict::{ClientRequest, Defect, Operation, Plan, Request};

use super::request;
use super::routing::Routing;
use super::scan;
use crate::check::Violation;
use crate::check::history::{Answer, Call, History, Operation as Done, Outcome, Range};
use crate::sim::World;
use crate::sim::world::event::Event;
use crate::sim::world::laws;
use crate::sim::world::reply::Reply;
use crate::sim::world::scheduler_msg::SchedulerMsg;

/// A region id that does not exist.
const NO_REGION: u64 = 1 << 40;
/// The maximum network delay between a client and a store, in microseconds.
const DELAY_US_MAX: u64 = 1_500;
/// The maximum backoff after the first rejection, in microseconds. It grows with further rejections.
const BACKOFF_US_MAX: u64 = 10_000;
/// The minimum backoff, in microseconds.
const BACKOFF_US_MIN: u64 = 500;
/// The maximum backoff of a client with a short timeout, in microseconds.
const SHORT_TIMEOUT_BACKOFF_US_MAX: u64 = 1_000;
/// The wait before a client asks the scheduler again for a region.
const LOOKUP_RETRY_US: u64 = 10_000;
/// The maximum time before a client notices a broken connection, in microseconds.
const DISCONNECT_DELAY_US_MAX: u64 = 20_000;

/// All simulated clients of the raw (non-transactional) key-value API in a run.
#[derive(Default)]
pub struct Clients {
    /// The clients. Simulation events refer to a client by its index in this list.
    pub all: Vec<Client>,
    /// The history of requests and their outcomes.
    pub history: History,
    attempts: Vec<Attempt>,
    /// The counter that makes each written value unique within the run.
    value_count: u64,
    /// Descriptions of the requests that timed out in the final fault-free phase.
    pub timed_out_requests: Vec<String>,
}

/// One simulated raw client.
#[derive(Default)]
pub struct Client {
    /// The id under which this client's requests are recorded for the linearizability check. The client takes
    /// a new id after each request whose outcome is unknown.
    history_id: u64,
    /// The planned requests, each with its earliest start time.
    planned_requests: VecDeque<(u64, ClientRequest)>,
    current_request: Option<PendingRequest>,
    /// The sequence number of the client's latest request.
    request_count: u64,
    /// The store that the client believes to be the leader, as an index into the simulation's list of stores.
    presumed_leader: usize,
    /// The client's region cache, used when there are several regions.
    routing: Routing,
    /// The last value that the client saw for each key, used as the expected value of a compare-and-swap.
    last_seen_values: BTreeMap<u64, Option<bytes::Bytes>>,
    /// The number of random numbers that this client has drawn so far.
    draw_count: u64,
}

/// A request in progress.
struct PendingRequest {
    number: u64,
    request: ClientRequest,
    /// The client's whole request, which for a scan may span several regions.
    whole_call: Call,
    /// The part of the request that is currently being sent: all of it, or for a scan, the part within one
    /// region.
    call: Call,
    /// The key range that the client still has to scan after the current region. `None` unless the request is
    /// a scan that extends beyond that region.
    remaining_range: Option<Range>,
    invoked_at: u64,
    attempt_count: u64,
    /// The index of the store that got the latest attempt, and the id of its region, or 0 in a run with one region.
    sent_to: Option<(usize, u64)>,
    retry: Retry,
    /// The id of the attempt (one try of this request) whose response the client is waiting for, if any.
    attempt: Option<usize>,
}

/// One attempt to send a request to a store, with its response.
struct Attempt {
    client: usize,
    store: usize,
    /// How often the receiving store had been started when this request reached it. A different count later
    /// means that the store has restarted since. The value is 0 while the request is still in the network.
    store_incarnation: u64,
    defect: Defect,
    /// The region and peer to which the client addressed this request. `None` if the run has only one region.
    route: Option<Route>,
    call: Call,
    reply: Option<Reply>,
}

impl Client {
    /// Returns the range that remains to be scanned after `answer`, if any.
    fn remaining_range_after(&self, answer: &Answer) -> Option<Range> {
        let Answer::Pairs(pairs) = answer else { return None };
        let remaining = self.current_request.as_ref()?.remaining_range.clone()?;
        let limit = remaining.limit.checked_sub(pairs.len()).filter(|pairs_left| *pairs_left > 0)?;
        Some(Range { limit, ..remaining })
    }
}

impl Clients {
    /// Creates the clients of the raw key-value API, each with the requests that `plan` schedules for it.
    pub fn new(plan: &Plan) -> Clients {
        let clients = plan.knobs.store.clients.max(1);
        let mut new_clients: Vec<Client> = (0..clients)
            .map(|client_index| Client {
                history_id: client_index + 1,
                presumed_leader: (client_index % plan.knobs.nodes) as usize,
                routing: Routing::new(plan, client_index),
                ..Client::default()
            })
            .collect();
        for timed in &plan.operations {
            if let Operation::Client(request) = timed.what {
                let client_index = (request.client.max(1) - 1) % clients;
                new_clients[client_index as usize].planned_requests.push_back((timed.at_us, request));
            }
        }
        Clients { all: new_clients, ..Clients::default() }
    }

    /// Discards every request that the simulated clients have queued but not yet sent. Requests in progress
    /// continue.
    pub fn drop_planned_requests(&mut self) {
        self.all.iter_mut().for_each(|client| client.planned_requests.clear());
    }

    /// Returns whether no request is in progress or planned.
    pub fn are_idle(&self) -> bool {
        self.all.iter().all(|client| client.current_request.is_none() && client.planned_requests.is_empty())
    }

    /// Returns the number of finished requests.
    pub fn finished_count(&self) -> usize {
        self.history.operations.len()
    }

    /// Returns the index of the store to which `attempt`, one try of a client's request, is sent.
    pub fn store_of(&self, attempt: usize) -> usize {
        self.attempts[attempt].store
    }

    /// Describes what the client at index `client_index` is waiting for. Returns the client's id, its current
    /// request, and the index of the store and the id of the region that got its latest attempt. Returns `None` if
    /// the client has no request in progress.
    pub fn describe_pending_request(&self, client_index: usize) -> Option<(u64, &Call, (usize, u64))> {
        let client = &self.all[client_index];
        let current = client.current_request.as_ref()?;
        Some((client.history_id, &current.call, current.sent_to.unwrap_or((client.presumed_leader, 0))))
    }

    /// Describes the requests in progress.
    pub fn describe_in_flight(&self) -> Vec<String> {
        let current = self.all.iter().filter_map(|client| Some((client, client.current_request.as_ref()?)));
        current.map(|(client, now)| format!("client {}: {}", client.history_id, now.call)).collect()
    }
}

impl World<'_> {
    /// Starts the next request of the client at position `client_index`, or retries its current one.
    pub fn on_client_ready(&mut self, client_index: usize) -> Result<(), Wrong> {
        let client = &mut self.clients.all[client_index];
        if client.current_request.is_none() {
            let Some(&(not_before, request)) = client.planned_requests.front() else { return Ok(()) };
            if not_before > self.now {
                self.queue.push(not_before, Event::Ask { client: client_index });
                return Ok(());
            }
            client.planned_requests.pop_front();
            self.begin_request(client_index, request);
        }
        self.send_attempt(client_index);
        Ok(())
    }

    /// Appends `request` to the planned requests of the client at position `client_index`.
    pub fn add_request(&mut self, client_index: usize, request: Request) {
        let client = &mut self.clients.all[client_index];
        let request = ClientRequest { client: client_index as u64 + 1, request, defect: Defect::None };
        client.planned_requests.push_back((self.now, request));
        if client.current_request.is_none() && client.planned_requests.len() == 1 {
            self.queue.push(self.now, Event::Ask { client: client_index });
        }
    }

    fn begin_request(&mut self, client_index: usize, request: ClientRequest) {
        self.clients.value_count += 1;
        let client = &self.clients.all[client_index];
        let knobs = &self.plan.knobs.store;
        let value = request::unique_value(client.history_id, self.clients.value_count, knobs.value_bytes);
        let call = request::build_call(&request.request, &client.last_seen_values, value);
        self.begin_call(client_index, request, call);
    }

    fn begin_call(&mut self, client_index: usize, request: ClientRequest, call: Call) {
        let client = &mut self.clients.all[client_index];
        let knobs = &self.plan.knobs.store;
        client.request_count += 1;
        let number = client.request_count;
        let has_short_timeout = knobs.extra.impatient_ms > 0 && !self.phases.is_healed();
        let timeout_ms = if has_short_timeout { knobs.extra.impatient_ms } else { knobs.timeout_ms };
        let timeout = self.now + timeout_ms * 1_000;
        self.queue.push(timeout, Event::Timeout { client: client_index, request: number });
        let invoked = self.now;
        let (whole_call, remaining) = (call.clone(), None);
        // Other clients write the same keys, so a repeated write would not be linearizable.
        let retry = Retry::new(!request::is_write(&call), false);
        client.current_request = Some(PendingRequest {
            number,
            request,
            whole_call,
            call,
            remaining_range: remaining,
            invoked_at: invoked,
            attempt_count: 0,
            sent_to: None,
            retry,
            attempt: None,
        });
    }

    /// Sends the client's current request to a store.
    fn send_attempt(&mut self, client_index: usize) {
        let stores = self.stores.len() as u64;
        let delay_us = self.client_random_below(client_index, DELAY_US_MAX);
        let random_store = self.client_random_below(client_index, stores) as usize;
        let Some(current) = &self.clients.all[client_index].current_request else { return };
        if current.attempt.is_some() {
            return;
        }
        let defect = if current.attempt_count == 0 { current.request.defect } else { Defect::None };
        let mut route = None;
        if self.scheduler.is_some() {
            let Some(routed) = self.route_request(client_index) else { return };
            self.clients.all[client_index].presumed_leader = routed.peer.store_id as usize - 1;
            route = Some(routed);
        }
        let client = &mut self.clients.all[client_index];
        let Some(current) = &mut client.current_request else { return };
        current.attempt_count += 1;
        let store = if defect == Defect::AnyStore { random_store } else { client.presumed_leader };
        let number = self.clients.attempts.len();
        current.attempt = Some(number);
        let call = current.call.clone();
        let place = (store, route.as_ref().map_or(0, |route| route.region.id));
        let previous = current.sent_to.replace(place);
        let follows_unknown_outcome = current.retry.may_have_effect();
        let attempt =
            Attempt { client: client_index, store, store_incarnation: 0, defect, route, call, reply: None };
        self.clients.attempts.push(attempt);
        self.queue.push(self.now + 1 + delay_us, Event::Arrive { attempt: number });
        if previous.is_none() {
            self.log_client_event(client_index, None);
        } else if follows_unknown_outcome || (self.scheduler.is_some() && previous != Some(place)) {
            self.log_client_retry(client_index);
        }
    }

    /// Returns the region and peer to which a client sends its request, and limits a scan to that region. If
    /// the client's region cache has no entry, asks the scheduler and returns `None`.
    fn route_request(&mut self, client_index: usize) -> Option<Route> {
        let Client { current_request: current, routing: Routing { cache, .. }, .. } =
            &mut self.clients.all[client_index];
        let current = current.as_mut()?;
        let (key, below) = scan::routing_key(&current.whole_call);
        let route = if below {
            cache.route_below(&key, current.attempt_count)
        } else {
            cache.route(&key, current.attempt_count)
        };
        match &route {
            Some(route) => {
                (current.call, current.remaining_range) =
                    scan::clip_to_region(&current.whole_call, &route.region)
            }
            None => self.send_scheduler_msg(SchedulerMsg::Where { client: client_index, key, below }),
        }
        route
    }

    /// Stores the result of a region lookup at the scheduler in the client's region cache, and lets the
    /// client retry.
    pub fn on_region_located(&mut self, client_index: usize, info: Option<RegionInfo>) {
        let routing = &mut self.clients.all[client_index].routing;
        // The scheduler learns of the halves of a split one by one, and of their leaders after an election.
        let is_usable = info.as_ref().is_some_and(|info| info.leader.is_some() || !routing.uses_real_policy);
        if let Some(info) = info {
            routing.cache.insert(info.region, info.leader);
        }
        self.queue.push(
            self.now + if is_usable { 1 } else { LOOKUP_RETRY_US },
            Event::Ask { client: client_index },
        );
    }

    /// Passes a client's request to the store's handlers, or fails it if the store is down.
    pub fn on_request_arrived(&mut self, attempt: usize) -> Result<(), Wrong> {
        let store = self.clients.attempts[attempt].store;
        if !self.stores[store].is_up() {
            self.schedule_reply(attempt, 0, Reply::Unreachable);
            return Ok(());
        }
        self.clients.attempts[attempt].store_incarnation = self.stores[store].incarnation;
        let call = self.clients.attempts[attempt].call.clone();
        let context = self.request_context(attempt);
        let io_hooks = self.io_hooks(store);
        self.run_at_store(store, "handles a client request", |process| {
            request::dispatch_to_service(&process.service, &call, context, io_hooks, attempt);
        })
    }

    fn request_context(&self, attempt: usize) -> Context {
        let Attempt { store, defect, ref route, .. } = self.clients.attempts[attempt];
        let mut region = route.as_ref().map_or(&self.region, |route| &route.region).clone();
        if defect == Defect::StaleEpoch {
            let epoch = region.region_epoch.get_or_insert_default();
            epoch.version = INIT_EPOCH_VERSION - 1;
        }
        if defect == Defect::OtherRegion {
            region.id = NO_REGION;
        }
        let addressed_store =
            if defect == Defect::OtherStore { (store + 1) % self.stores.len() } else { store };
        let peer_on_store =
            region.peers.iter().find(|peer| peer.store_id == addressed_store as u64 + 1).copied();
        let peer: Option<Peer> = match route {
            Some(route) => {
                peer_on_store.or(Some(Peer { store_id: addressed_store as u64 + 1, ..route.peer }))
            }
            None => peer_on_store,
        };
        Context { region_id: region.id, region_epoch: region.region_epoch, peer, term: 0 }
    }

    /// Schedules the delivery of a store's `reply` to the client that sent the request `attempt`. `stall_us`,
    /// the microseconds that the store has spent in slow syncs, is added to the network delay.
    pub fn schedule_reply(&mut self, attempt: usize, stall_us: u64, reply: Reply) {
        let client = self.clients.attempts[attempt].client;
        self.clients.attempts[attempt].reply = Some(reply);
        let delay_us = self.client_random_below(client, DELAY_US_MAX);
        self.queue.push(self.now + stall_us + 1 + delay_us, Event::Answer { attempt });
    }

    /// Reports a broken connection to each client that is still waiting for a response from the crashed
    /// `store`. Only requests that the store accepted in `incarnation` (its start count) are affected.
    pub fn break_connections(&mut self, store: usize, incarnation: u64) {
        for client_index in 0..self.clients.all.len() {
            let Some(attempt) =
                self.clients.all[client_index].current_request.as_ref().and_then(|current| current.attempt)
            else {
                continue;
            };
            let Attempt { store: to, store_incarnation: accepted_incarnation, ref reply, .. } =
                self.clients.attempts[attempt];
            if to == store && accepted_incarnation == incarnation && reply.is_none() {
                let delay_us = self.client_random_below(client_index, DISCONNECT_DELAY_US_MAX);
                self.schedule_reply(attempt, delay_us, Reply::Broken);
            }
        }
    }

    /// Handles a response at its client, which finishes or retries the request.
    pub fn on_client_response(&mut self, attempt: usize) -> Result<(), Wrong> {
        let Attempt { client: client_index, store, ref mut reply, ref route, .. } =
            self.clients.attempts[attempt];
        let reply = reply.take().unwrap_or(Reply::Broken);
        let client = &mut self.clients.all[client_index];
        let Some(current) =
            client.current_request.as_mut().filter(|current| current.attempt == Some(attempt))
        else {
            return Ok(());
        };
        current.attempt = None;
        if let Reply::Answer(answer) = reply {
            client.presumed_leader = store;
            self.check_outdated_scan(attempt)?;
            self.complete_request(client_index, answer);
            return Ok(());
        }
        let (node, is_from_store) = (store as u64 + 1, reply != Reply::Broken);
        let failure =
            client.routing.on_failure(route.as_ref(), node, reply, !request::is_write(&current.call));
        if let Failure::Unknown(reason) = &failure
            && is_from_store
            && current.invoked_at >= self.phases.serving_since_us
            && self.layers.liveness
        {
            let seen = format!(
                "{} failed with an error that leaves its outcome unknown, although all stores are running \
                 and every message arrives: {reason:?}",
                current.call
            );
            return Err(Violation { rule: &laws::ANSWERS, node, seen }.into());
        }
        let attempt_count = current.attempt_count;
        match current.retry.on_failure(&failure.clone().into()) {
            Some(backoff) => {
                if matches!(failure, Failure::Unknown(_)) && current.retry.may_have_effect() {
                    self.log_client_event(client_index, Some(&Outcome::Unknown));
                }
                self.schedule_retry(attempt, &failure, attempt_count, backoff);
            }
            None if current.retry.may_have_effect() => self.end_request(client_index, Outcome::Unknown),
            None => self.end_request(client_index, Outcome::Failed),
        }
        Ok(())
    }

    /// Fails the run if a store has served a scan with an outdated epoch. Serving any other misaddressed request
    /// does no harm if the response is right, which the checks of the history verify.
    fn check_outdated_scan(&self, attempt: usize) -> Result<(), Wrong> {
        let Attempt { store, defect: Defect::StaleEpoch, call: Call::Scan(_), .. } =
            self.clients.attempts[attempt]
        else {
            return Ok(());
        };
        let node = store as u64 + 1;
        let seen = format!("n{node} served a scan that named an outdated epoch, instead of rejecting it");
        Err(Violation { rule: &laws::REFUSES, node, seen }.into())
    }

    /// Completes the current request of the client at index `client_index` with the successful response
    /// `answer`. If the request is a scan that extends into the next region, the client goes on to scan that
    /// region.
    fn complete_request(&mut self, client_index: usize, answer: Answer) {
        let client = &self.clients.all[client_index];
        let remaining = client
            .remaining_range_after(&answer)
            .zip(client.current_request.as_ref().map(|current| current.request));
        self.end_request(client_index, Outcome::Ok(answer));
        if let Some((range, request)) = remaining {
            self.begin_call(
                client_index,
                ClientRequest { defect: Defect::None, ..request },
                Call::Scan(range),
            );
        }
    }

    /// Schedules a retry of the client request whose try `attempt` has failed. In a cluster without a
    /// scheduler, the retry goes to the leader that `failure` names, or else to the next store.
    ///
    /// A client that imitates the real gRPC client waits for `backoff`. Other clients wait for a random time,
    /// which can grow with `attempt_count`.
    fn schedule_retry(&mut self, attempt: usize, failure: &Failure, attempt_count: u64, backoff: Duration) {
        let Attempt { client: client_index, store: from, .. } = self.clients.attempts[attempt];
        let leader = if let Failure::NotLeader(leader) = failure { Some(leader.store_id) } else { None };
        let has_short_timeout = self.plan.knobs.store.extra.impatient_ms > 0 && !self.phases.is_healed();
        let max_us = if has_short_timeout {
            SHORT_TIMEOUT_BACKOFF_US_MAX
        } else {
            BACKOFF_US_MAX * attempt_count.clamp(1, 10)
        };
        let jitter_us = self.client_random_below(client_index, max_us);
        let stores = self.stores.len();
        let hinted_leader =
            leader.map(|id| id as usize).filter(|id| (1..=stores).contains(id)).map(|id| id - 1);
        let client = &mut self.clients.all[client_index];
        client.presumed_leader = hinted_leader.filter(|to| *to != from).unwrap_or((from + 1) % stores);
        let wait_us = if client.routing.uses_real_policy {
            backoff.as_micros() as u64
        } else {
            BACKOFF_US_MIN + jitter_us
        };
        self.queue.push(self.now + wait_us, Event::Ask { client: client_index });
    }

    /// Gives up the client's request number `request`, if it is still in progress.
    pub fn on_timeout(&mut self, client_index: usize, request: u64) {
        let client = &self.clients.all[client_index];
        let Some(current) = client.current_request.as_ref().filter(|current| current.number == request)
        else {
            return;
        };
        if current.invoked_at >= self.phases.serving_since_us {
            let call = format!("client {}: {}", client.history_id, current.call);
            self.clients.timed_out_requests.push(call);
        }
        let is_write_in_flight = current.attempt.is_some() && request::is_write(&current.call);
        if let Some(attempt) = current.attempt.map(|attempt| &self.clients.attempts[attempt]) {
            let client = &mut self.clients.all[client_index];
            if let Some(route) = &attempt.route {
                client.routing.on_timeout(route);
            } else if !raft::Config::EXTENSIONS {
                // Without check-quorum, a partitioned leader never sends its clients away. Skip the next
                // store as well, which may be on its side and would name it as the leader.
                client.presumed_leader = (attempt.store + self.stores.len() / 2) % self.stores.len();
            }
        }
        self.end_request(client_index, if is_write_in_flight { Outcome::Unknown } else { Outcome::Failed });
    }

    fn end_request(&mut self, client_index: usize, outcome: Outcome) {
        self.log_client_event(client_index, Some(&outcome));
        let clients = self.clients.all.len() as u64;
        let client = &mut self.clients.all[client_index];
        let Some(current) = client.current_request.take() else { return };
        if let Outcome::Ok(answer) = &outcome {
            remember_seen_value(
                &mut client.last_seen_values,
                &current.request.request,
                &current.call,
                answer,
            );
        }
        let history_id = client.history_id;
        if outcome == Outcome::Unknown {
            client.history_id += clients;
        }
        let PendingRequest { call, invoked_at: invoked, .. } = current;
        self.clients.history.push(Done { client: history_id, call, invoked, returned: self.now, outcome });
        self.queue.push(self.now + 1, Event::Ask { client: client_index });
    }

    /// Records the requests that are in progress at the end of the run with an unknown outcome.
    pub fn close_history(&mut self) {
        for client in &mut self.clients.all {
            let Some(PendingRequest { call, invoked_at: invoked, .. }) = client.current_request.take() else {
                continue;
            };
            let outcome = Outcome::Unknown;
            let done = Done { client: client.history_id, call, invoked, returned: self.now, outcome };
            self.clients.history.push(done);
        }
    }

    fn client_random_below(&mut self, client_index: usize, bound: u64) -> u64 {
        let client = &mut self.clients.all[client_index];
        client.draw_count += 1;
        self.noise.below(Stream::Client, client_index as u64, client.draw_count, bound)
    }
}

fn remember_seen_value(
    last_seen_values: &mut BTreeMap<u64, Option<bytes::Bytes>>,
    request: &Request,
    call: &Call,
    answer: &Answer,
) {
    let (Request::Get { key } | Request::Put { key } | Request::Delete { key } | Request::Cas { key }) =
        *request
    else {
        return;
    };
    let value = match (call, answer) {
        (_, Answer::Value(value)) => value.clone(),
        (
            Call::Put { value, .. } | Call::Cas { value, .. },
            Answer::Done | Answer::Swapped { done: true, .. },
        ) => Some(value.clone()),
        (_, Answer::Swapped { previous, .. }) => previous.clone(),
        _ => None,
    };
    last_seen_values.insert(key, value);
}
