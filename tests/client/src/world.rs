//! Virtual time and the network between the clients and the model of the cluster.
//!
//! A unit test or a simulation drives a [`World`]: it starts operations, and calls [`World::step`] to let
//! time pass. When a client makes a call, the driver chooses the call's [`Delivery`].

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use harness::queue::Queue;
use harness::rng;
use percolator::{Request, Route, RpcError};
use verdict::KeyRecords;

use crate::cluster::Cluster;
use crate::describe;
use crate::log::{Log, TxnEventDetails};
use crate::monitor::{Monitor, Origin, Verdict, violation};
use crate::process::{Call, Operation, Outcome, Process, Progress, Reply};
use crate::rules::RETURNS;
use crate::store::{Change, Store, keys_of};

pub const MILLISECOND: u64 = 1_000;
pub const SECOND: u64 = 1_000_000;
/// The time after which a call fails with [`RpcError::Timeout`].
const TIMEOUT: u64 = SECOND;
/// The time within which an operation must return, counted from its call or from the last fault.
const OPERATION_TIME_MAX: u64 = 60 * SECOND;
/// The maximum number of calls of one operation.
const OPERATION_CALLS_MAX: u64 = 100_000;

/// What the network does to one call. Delays are in microseconds, and `None` is a loss.
#[derive(Clone, Copy)]
pub struct Delivery {
    pub request_delay: Option<u64>,
    pub response_delay: Option<u64>,
    /// Whether the receiver is overloaded, and rejects the request with [`RpcError::Unavailable`].
    pub is_rejected: bool,
}

/// The cost of one operation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// The length of the longest chain of calls in which each was made after the previous one had returned.
    /// Sleeps do not count.
    pub round_trips: u64,
    /// The number of calls to the stores and the scheduler.
    pub calls: u64,
    /// The number of calls to the stores.
    pub requests: u64,
    sleeps: u64,
}

/// An event that the driver of a [`World`] must handle.
pub enum Notice {
    /// The client has made a call. The driver must pass `message` to [`World::transmit`].
    Called { client: usize, message: usize },
    /// The client's operation has returned.
    Returned { client: usize, outcome: Outcome },
    /// The timer with this tag has expired.
    Timer(usize),
}

#[derive(Clone, Copy)]
enum Event {
    Arrive(usize),
    Deliver(usize),
    Timer(usize),
}

/// One call, with its reply once that is known.
struct Message {
    origin: Origin,
    /// The number of crashes of the client before the call.
    client_incarnation: u64,
    /// The call's number in its process.
    number: u64,
    call: Call,
    sent_at: u64,
    /// The call's position in its chain of round trips.
    round_trip: u64,
    delivery: Option<Delivery>,
    /// The reply, or `None` if the call times out.
    reply: Option<Reply>,
}

/// One simulated client.
#[derive(Default)]
pub struct Client {
    process: Process,
    crash_count: u64,
    calls_made: u64,
    calls_in_flight: u64,
    pub origin: Origin,
    pub operation: Option<Operation>,
    /// The cost of the current or latest operation.
    pub usage: Usage,
    /// The time until which the client is suspended, and receives no replies.
    pub paused_until: u64,
}

/// The state of one run. All times are in virtual microseconds.
pub struct World {
    pub now: u64,
    pub cluster: Cluster,
    pub store: Store,
    pub monitor: Monitor,
    /// Whether the monitor gets the events. Without it, a run continues after a violation.
    pub is_monitored: bool,
    /// The clients by number. Number 0 is unused.
    pub clients: Vec<Client>,
    /// The time at which the last fault is injected or ends.
    pub faults_end: u64,
    /// The recorded events, if the run is recorded.
    pub log: Option<Log>,
    /// The digest of all events so far.
    pub hash: u64,
    pub event_count: u64,
    /// The client whose code has run last.
    pub last_client: usize,
    queue: Queue<Event>,
    messages: Vec<Message>,
    notices: VecDeque<Notice>,
}

impl World {
    /// Creates a world with the clients `1..=clients`, whose regions are divided at `splits`.
    pub fn new(splits: &[Bytes], clients: usize, is_recorded: bool) -> World {
        World {
            now: MILLISECOND,
            cluster: Cluster::new(splits),
            store: Store::default(),
            monitor: Monitor::default(),
            is_monitored: true,
            clients: (0..=clients).map(|_| Client::default()).collect(),
            faults_end: 0,
            log: is_recorded.then(Log::default),
            hash: 0,
            event_count: 0,
            last_client: 0,
            queue: Queue::default(),
            messages: Vec::new(),
            notices: VecDeque::new(),
        }
    }

    /// Adds a fault, or another step of the test itself, to the event log.
    pub fn log_step(&mut self, text: impl FnOnce() -> String) {
        if let Some(log) = &mut self.log {
            log.record_fault(self.now, text());
        }
    }

    /// Schedules a [`Notice::Timer`] for the time `at`.
    pub fn set_timer(&mut self, at: u64, tag: usize) {
        self.queue.push(at.max(self.now), Event::Timer(tag));
    }

    /// Makes the idle `client` call `operation`.
    pub fn start(&mut self, client: usize, operation: Operation) -> Verdict {
        let state = &mut self.clients[client];
        let start_ts = if matches!(operation, Operation::Begin) { 0 } else { state.origin.start_ts };
        let origin = Origin {
            client,
            start_ts,
            called_at: self.now,
            last_ts_before_call: self.cluster.last_timestamp(),
        };
        (state.origin, state.operation, state.usage) = (origin, Some(operation.clone()), Usage::default());
        self.monitor.on_operation(origin, &operation);
        if let Some(log) = &mut self.log {
            log.step(
                self.now,
                origin,
                &format!("calls {}", describe::operation(&operation)),
                TxnEventDetails::default(),
            );
        }
        self.run_client(client, |process, clock| process.start(clock, operation))
    }

    /// Replaces `client` with a new process. Its requests in flight still arrive.
    pub fn crash(&mut self, client: usize) {
        let Client { origin, crash_count: crashes, .. } = self.clients[client];
        self.clients[client] = Client { crash_count: crashes + 1, ..Client::default() };
        if let Some(log) = &mut self.log {
            log.record_output(self.now, client);
            log.step(
                self.now,
                origin,
                "its client crashes",
                TxnEventDetails { is_end: true, ..TxnEventDetails::default() },
            );
        }
        self.notices.retain(|notice| match notice {
            Notice::Called { client: owner, .. } | Notice::Returned { client: owner, .. } => *owner != client,
            Notice::Timer(_) => true,
        });
    }

    /// Lets time pass until the driver has something to handle. Returns `None` if nothing can happen any
    /// more.
    pub fn step(&mut self) -> Verdict<Option<Notice>> {
        while self.notices.is_empty() {
            let Some((at, event)) = self.queue.pop() else { break };
            (self.now, self.event_count) = (at, self.event_count + 1);
            match event {
                Event::Arrive(message) => self.handle_arrival(message)?,
                Event::Deliver(message) => self.deliver_reply(message)?,
                Event::Timer(tag) => self.notices.push_back(Notice::Timer(tag)),
            }
        }
        Ok(self.notices.pop_front())
    }

    /// Returns the call that a [`Notice::Called`] has announced as `message`.
    pub fn call(&self, message: usize) -> &Call {
        &self.messages[message].call
    }

    /// Sends the call `message` through the network.
    pub fn transmit(&mut self, message: usize, delivery: Delivery) {
        self.messages[message].delivery = Some(delivery);
        let Message { origin, call, .. } = &self.messages[message];
        if let Some(delay) = delivery.request_delay {
            self.queue.push(self.now + delay, Event::Arrive(message));
        }
        if delivery.request_delay.is_none_or(|delay| delay >= TIMEOUT) {
            self.queue.push(self.now + TIMEOUT, Event::Deliver(message));
            if let Some(log) = &mut self.log {
                let effect = if delivery.request_delay.is_some() { "delayed" } else { "lost" };
                log.step(
                    self.now,
                    *origin,
                    &format!("{} is {effect}", describe::call(call)),
                    TxnEventDetails::default(),
                );
            }
        }
    }

    /// Executes `request` in the region of `route`, and checks its effects. `remark` is appended to the
    /// request's line in the event log.
    pub fn execute(
        &mut self,
        origin: Origin,
        route: &Route,
        request: &Request,
        remark: &str,
    ) -> Verdict<Reply> {
        let before = self.log.as_ref().map(|_| self.store.keys.clone());
        let (response, changes) = self.store.execute(request, &|key| route.contains(key));
        let mut keys = keys_of(request);
        let reply = Reply::Response(Box::new(response));
        if let (Some(log), Some(before)) = (&mut self.log, before) {
            // A scan, and a `ResolveLock` without keys, concern the whole region.
            if keys.is_empty() {
                keys = before.keys().filter(|key| route.contains(key)).cloned().collect();
            }
            let locks = keys.iter().filter_map(|key| Some(before.get(key)?.lock.as_ref()?.start_ts));
            let ended = changes
                .iter()
                .filter_map(|change| if let Change::Ended(_, ts, _) = change { Some(*ts) } else { None });
            let records = |key: &Bytes| KeyRecords {
                key: describe::key(key),
                before: describe::records(&before.get(key).cloned().unwrap_or_default()),
                after: describe::records(&self.store.keys[key]),
            };
            let details = TxnEventDetails {
                store_and_region: (route.leader.store_id, route.region.id),
                other_txns: locks.chain(ended).collect(),
                keys: keys.iter().map(records).collect(),
                is_end: false,
            };
            let (sent, changes) = (describe::request(request), describe::changes(&changes));
            log.step(
                self.now,
                origin,
                &format!("{sent} ⇒ {}{changes}{remark}", describe::reply(&reply)),
                details,
            );
        }
        if self.is_monitored {
            self.monitor.on_changes(self.now, origin, &changes, &self.cluster.issued_timestamps)?;
        }
        Ok(reply)
    }

    /// Handles a call at the store or the scheduler, and schedules its reply.
    fn handle_arrival(&mut self, message: usize) -> Verdict {
        let Message { origin, sent_at, delivery, ref call, .. } = self.messages[message];
        let (call, delivery, deadline) =
            (call.clone(), delivery.expect("a call arrives after it was sent"), sent_at + TIMEOUT);
        let receiver = if let Call::Send(route, _) = &call { route.leader.store_id } else { 0 };
        let health = usize::try_from(receiver).ok().and_then(|at| self.cluster.health.get(at)).copied();
        let is_cut_off = health.is_some_and(|health| self.now < health.drop_requests_until);
        let is_down = delivery.is_rejected || health.is_none_or(|health| self.now < health.down_until);
        let drops_response =
            is_cut_off || health.is_some_and(|health| self.now < health.drop_responses_until);
        let replies_at = delivery
            .response_delay
            .map(|delay| self.now + delay)
            .filter(|at| *at < deadline && !drops_response);
        let remark = match replies_at {
            _ if self.now >= deadline => " (the request arrives after its timeout)",
            None => " (the response is lost)",
            Some(_) => "",
        };
        let mut is_logged = false;
        let reply = match &call {
            _ if is_cut_off => Reply::Failed(RpcError::Timeout),
            _ if is_down => Reply::Failed(RpcError::Unavailable),
            Call::Timestamp => Reply::Timestamp(self.cluster.issue_timestamp(self.now)),
            Call::Locate(key) => Reply::Route(self.cluster.locate(self.now, key)),
            Call::Sleep { .. } => unreachable!("a sleep is not sent"),
            Call::Send(sent, request) => match self.cluster.check_route(self.now, sent, &keys_of(request)) {
                Ok(route) => {
                    is_logged = true;
                    self.execute(origin, &route, request, remark)?
                }
                Err(error) => Reply::Failed(error),
            },
        };
        if let Some(log) = self.log.as_mut().filter(|_| !is_logged) {
            let result = if is_cut_off {
                "is lost".to_owned()
            } else {
                format!("⇒ {}{remark}", describe::reply(&reply))
            };
            log.step(
                self.now,
                origin,
                &format!("{} {result}", describe::call(&call)),
                TxnEventDetails::default(),
            );
        }
        // The timeout of a late request has been scheduled already.
        if self.now < deadline {
            self.messages[message].reply = replies_at.map(|_| reply);
            self.queue.push(replies_at.unwrap_or(deadline), Event::Deliver(message));
        }
        Ok(())
    }

    /// Returns the reply or the timeout of a call to its client.
    fn deliver_reply(&mut self, message: usize) -> Verdict {
        let Message { origin, client_incarnation: crashes, number, round_trip, .. } = self.messages[message];
        let state = &mut self.clients[origin.client];
        if state.crash_count != crashes {
            return Ok(());
        }
        if self.now < state.paused_until {
            self.queue.push(state.paused_until, Event::Deliver(message));
            return Ok(());
        }
        state.calls_in_flight -= 1;
        if origin.called_at == state.origin.called_at {
            state.usage.round_trips = state.usage.round_trips.max(round_trip);
        }
        let Message { call, reply, .. } = &mut self.messages[message];
        if let Some(log) = self.log.as_mut().filter(|_| reply.is_none()) {
            log.step(
                self.now,
                origin,
                &format!("{} times out", describe::call(call)),
                TxnEventDetails::default(),
            );
        }
        let reply = reply.take().unwrap_or(Reply::Failed(RpcError::Timeout));
        self.monitor.on_reply(origin, call, &reply);
        self.run_client(origin.client, |process, clock| process.deliver(clock, number, reply))
    }

    /// Runs the code under test, and handles its new calls and the outcome of its operation.
    fn run_client(&mut self, client: usize, run: impl FnOnce(&mut Process, Duration) -> Progress) -> Verdict {
        self.last_client = client;
        // Each client's clock has its own origin.
        let clock = Duration::from_micros(self.now) + Duration::from_secs(1_000 * client as u64);
        let Progress { calls, outcome } = run(&mut self.clients[client].process, clock);
        self.hash = [self.now, client as u64, calls.len() as u64].into_iter().fold(self.hash, rng::fold);
        if let Some(log) = &mut self.log {
            log.record_output(self.now, client);
            log.recorder.mark(self.hash);
        }
        calls.into_iter().try_for_each(|call| self.add_call(client, call))?;
        let state = &mut self.clients[client];
        let origin = state.origin;
        let Some((outcome, operation)) = outcome.and_then(|outcome| Some((outcome, state.operation.take()?)))
        else {
            return self.check_progress(client);
        };
        if let Outcome::Began(start_ts) = outcome {
            state.origin.start_ts = start_ts;
        }
        if let Some(log) = self.log.as_mut().filter(|_| outcome != Outcome::Written) {
            let text = format!("{} returns {}", describe::operation(&operation), describe::outcome(&outcome));
            let is_end = matches!(outcome, Outcome::Committed(_) | Outcome::Failed(_));
            log.step(self.now, state.origin, &text, TxnEventDetails { is_end, ..TxnEventDetails::default() });
        }
        if self.is_monitored {
            self.monitor.on_outcome(
                self.now,
                origin,
                (&operation, &outcome),
                (&self.cluster.issued_timestamps, self.store.keys.keys()),
            )?;
        }
        self.notices.push_back(Notice::Returned { client, outcome });
        Ok(())
    }

    fn add_call(&mut self, client: usize, call: Call) -> Verdict {
        let (state, message) = (&mut self.clients[client], self.messages.len());
        let (origin, mut round_trip, mut reply) = (state.origin, state.usage.round_trips + 1, None);
        if let Call::Sleep { micros } = call {
            (round_trip, reply) = (0, Some(Reply::Slept));
            state.usage.sleeps += 1;
            // A longer sleep exceeds the time limit of the operation in the same way.
            self.queue.push(self.now + micros.min(10 * OPERATION_TIME_MAX), Event::Deliver(message));
            if let Some(log) = &mut self.log {
                log.step(self.now, origin, &describe::call(&call), TxnEventDetails::default());
            }
        } else {
            state.usage.calls += 1;
            self.notices.push_back(Notice::Called { client, message });
        }
        if let Call::Send(route, request) = &call {
            state.usage.requests += 1;
            self.hash = keys_of(request)
                .iter()
                .fold(rng::fold(self.hash, route.region.id), |hash, key| rng::fold_bytes(hash, key));
            if self.is_monitored {
                self.monitor.on_send(self.now, origin, request)?;
            }
        }
        let (crashes, number) = (state.crash_count, state.calls_made);
        (state.calls_made, state.calls_in_flight) = (number + 1, state.calls_in_flight + 1);
        self.messages.push(Message {
            origin,
            client_incarnation: crashes,
            number,
            call,
            sent_at: self.now,
            round_trip,
            delivery: None,
            reply,
        });
        Ok(())
    }

    /// Checks that the running operation of `client` can still return, and is within its limits.
    fn check_progress(&self, client: usize) -> Verdict {
        let Client { origin, operation: Some(operation), usage, calls_in_flight, .. } = &self.clients[client]
        else {
            return Ok(());
        };
        let problem = if *calls_in_flight == 0 {
            "waits although it has no call in flight".to_owned()
        } else if self.now > origin.called_at.max(self.faults_end) + OPERATION_TIME_MAX {
            format!("has not returned after {} seconds", (self.now - origin.called_at) / SECOND)
        } else if usage.calls + usage.sleeps > OPERATION_CALLS_MAX {
            format!("has not returned after {OPERATION_CALLS_MAX} calls")
        } else {
            return Ok(());
        };
        Err(violation(&RETURNS, format!("{} of {} {problem}", describe::operation(operation), origin.name())))
    }
}
