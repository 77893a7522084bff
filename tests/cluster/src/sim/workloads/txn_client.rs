//! The simulated transaction clients. Each runs one transaction after another, and sometimes crashes in the
//! middle of one.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use harness::rng::Stream;
use harness::simulation::Wrong;
use harness::slab::Slab;
use kv::client::{Failure, Route, backoff};
use proto::metapb::Region;
use scheduler::regions::RegionInfo;
use verdict::{Operation, Plan, TxnAct};

use super::garbage::{self, SafePoint};
use super::link::{LinkRequest, LinkResponse, RoundRpc, RpcHandler, SentRequest, SimLink};
use super::routing::Routing;
use super::transactions::{self, FINAL_READ_TXN, ReportedOutcome, SharedTxnRecord};
use crate::sim::World;
use crate::sim::world::event::{Event, TxnClientEvent};
use crate::sim::world::reply::Reply;
use crate::sim::world::scheduler_msg::SchedulerMsg;

/// The maximum network delay between a client and a store, in microseconds.
const DELAY_US_MAX: u64 = 1_500;
/// The timeout of a request, in microseconds.
const TIMEOUT_US: u64 = 200_000;
/// The upper limit of the random delay before a transaction client retries a request, in microseconds.
const BACKOFF_US_MAX: u64 = 40_000;

type TxnFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// All transaction clients of a run.
#[derive(Default)]
pub struct TxnClients {
    /// The transaction clients. Simulation events refer to a client by its index in this list.
    pub all: Vec<TxnClient>,
    /// The records of all transactions, in the order in which they started.
    pub records: Vec<SharedTxnRecord>,
    /// The GC safe point. All transactions that started before it have ended.
    pub safe_point: SafePoint,
    in_flight: Slab<TxnMessage>,
}

/// One transaction client.
#[derive(Default)]
pub struct TxnClient {
    planned_txns: VecDeque<(u64, TxnAct)>,
    running_txn: Option<(TxnFuture, TxnAct)>,
    link: SimLink,
    /// The record of the running transaction. It is empty while the client runs garbage collection.
    record: SharedTxnRecord,
    /// The sequence number of the request or backoff that the client is waiting for. Responses with an
    /// earlier number are ignored.
    request_seq: u64,
    /// The request that is waiting until the scheduler has told the client which region holds its key.
    awaiting_region: Option<LinkRequest>,
    routing: Routing,
    /// The route of the request in flight.
    in_flight_route: Option<Route>,
    /// The RPCs that the client has sent at once and is waiting for. Each has its result, or else its route.
    round_results: Vec<Result<LinkResponse, Route>>,
    rpc_count: u64,
    draw_count: u64,
}

/// A transaction's request in flight to a store, or its response.
struct TxnMessage {
    txn_client: usize,
    request_seq: u64,
    /// The request's index in `TxnClient::round_results`, if it was sent together with others.
    round_index: Option<usize>,
    store: usize,
    route: Route,
    handler: Option<RpcHandler>,
    response: Result<Bytes, Reply>,
    /// The description of the request, if the run is being recorded.
    recorded_request: Option<Box<SentRequest>>,
}

impl TxnClient {
    /// Returns the start timestamp of the client's latest transaction, and the outcome that the client knows.
    /// The timestamp is 0 if the client has not received one, or runs garbage collection.
    pub fn start_ts_and_outcome(&self) -> (u64, ReportedOutcome) {
        let record = self.record.lock().expect("no panic poisons this lock");
        (record.seen.start_ts, record.reported)
    }

    /// Stops waiting for the RPCs that were sent at once, and returns their results. Those without a response
    /// have timed out.
    fn end_round(&mut self) -> LinkResponse {
        let mut time_out = |route: Route| {
            self.routing.on_timeout(&route);
            LinkResponse::Failed(Failure::Unknown("no response".to_owned()).into())
        };
        LinkResponse::Round(
            self.round_results.drain(..).map(|result| result.unwrap_or_else(&mut time_out)).collect(),
        )
    }
}

impl TxnClients {
    /// Creates the transaction clients of a run, each with the transactions that `plan` schedules for it.
    pub fn new(plan: &Plan) -> TxnClients {
        let txn_client =
            |client_index| TxnClient { routing: Routing::new(plan, client_index), ..TxnClient::default() };
        let mut txn_clients: Vec<TxnClient> = (0..plan.knobs.store.extra.tellers).map(txn_client).collect();
        for timed in &plan.operations {
            if let Operation::Txn(txn_plan) = timed.what
                && !txn_clients.is_empty()
            {
                let client_index = (txn_plan.client.max(1) as usize - 1) % txn_clients.len();
                txn_clients[client_index].planned_txns.push_back((timed.at_us, txn_plan));
            }
        }
        TxnClients { all: txn_clients, ..TxnClients::default() }
    }

    /// Discards all planned transactions. Transactions in progress continue.
    pub fn drop_planned_txns(&mut self) {
        self.all.iter_mut().for_each(|txn_client| txn_client.planned_txns.clear());
    }

    /// Returns whether no transaction is in progress or planned.
    pub fn are_idle(&self) -> bool {
        self.all
            .iter()
            .all(|txn_client| txn_client.running_txn.is_none() && txn_client.planned_txns.is_empty())
    }

    /// Returns the index of the store to which a transaction client has sent a request. `slot` identifies
    /// that request among those in flight.
    pub fn store_of(&self, slot: usize) -> usize {
        self.in_flight.get(slot).store
    }
}

impl World<'_> {
    /// Makes the first client run a final transaction that reads all keys.
    pub fn begin_final_read_txn(&mut self) {
        if let Some(txn_client) = self.txn_clients.all.first_mut() {
            txn_client.planned_txns.push_back((self.now, FINAL_READ_TXN));
            self.schedule_txn_event(0, 1, TxnClientEvent::Next);
        }
    }

    /// Schedules an event for a transaction client, `after_us` microseconds from now.
    pub fn schedule_txn_event(&mut self, txn_client: usize, after_us: u64, event: TxnClientEvent) {
        self.queue.push(self.now + after_us, Event::TxnClient { txn_client, what: event });
    }

    /// Handles the event `event`, such as a response or a timeout, for one simulated transaction client.
    /// `client_index` is the client's index in the list of transaction clients.
    pub fn on_txn_client_event(&mut self, client_index: usize, event: TxnClientEvent) -> Result<(), Wrong> {
        match event {
            TxnClientEvent::Next => self.begin_transaction(client_index),
            TxnClientEvent::SafePoint { store } => self.on_safe_point(store),
            TxnClientEvent::Arrive { slot } => self.on_txn_rpc_arrival(slot),
            TxnClientEvent::Answer { slot } => self.on_response(client_index, slot),
            TxnClientEvent::Rested { wish: request_seq } => {
                self.resume_transaction(client_index, request_seq, LinkResponse::Done)
            }
            TxnClientEvent::Timeout { wish: request_seq } => {
                let txn_client = &mut self.txn_clients.all[client_index];
                if txn_client.request_seq == request_seq && !txn_client.round_results.is_empty() {
                    let results = txn_client.end_round();
                    return self.resume_transaction(client_index, request_seq, results);
                }
                if let Some(route) =
                    txn_client.in_flight_route.take_if(|_| txn_client.request_seq == request_seq)
                {
                    txn_client.routing.on_timeout(&route);
                }
                self.fail_request(client_index, request_seq, Failure::Unknown("no response".to_owned()))
            }
        }
    }

    /// Delivers a store's response to the transaction client with index `client_index`. `slot` is the
    /// request's index in the table of requests in flight.
    fn on_response(&mut self, client_index: usize, slot: usize) -> Result<(), Wrong> {
        let TxnMessage { request_seq, round_index, route, response, .. } =
            self.txn_clients.in_flight.take(slot);
        let txn_client = &mut self.txn_clients.all[client_index];
        let is_awaited = txn_client.request_seq == request_seq;
        let result = response.map_or_else(
            |reply| {
                let awaited = is_awaited.then_some(&route);
                LinkResponse::Failed(
                    txn_client.routing.on_failure(awaited, route.peer.store_id, reply, false).into(),
                )
            },
            LinkResponse::Rpc,
        );
        let Some(round_index) = round_index.filter(|_| is_awaited) else {
            return self.resume_transaction(client_index, request_seq, result);
        };
        txn_client.round_results[round_index] = Ok(result);
        if txn_client.round_results.iter().any(Result::is_err) {
            return Ok(());
        }
        let results = txn_client.end_round();
        self.resume_transaction(client_index, request_seq, results)
    }

    /// Tells the transaction client with index `client_index` that one of its requests has failed.
    /// `request_seq` is the sequence number of that request.
    fn fail_request(&mut self, client_index: usize, request_seq: u64, failure: Failure) -> Result<(), Wrong> {
        self.resume_transaction(client_index, request_seq, LinkResponse::Failed(failure.into()))
    }

    fn begin_transaction(&mut self, client_index: usize) -> Result<(), Wrong> {
        let txn_client = &mut self.txn_clients.all[client_index];
        let Some(&(not_before, txn_plan)) =
            txn_client.planned_txns.front().filter(|_| txn_client.running_txn.is_none())
        else {
            return Ok(());
        };
        if not_before > self.now {
            self.schedule_txn_event(client_index, not_before - self.now, TxnClientEvent::Next);
            return Ok(());
        }
        txn_client.planned_txns.pop_front();
        txn_client.record = SharedTxnRecord::default();
        txn_client.link = SimLink::new(txn_client.routing.uses_real_policy);
        txn_client.link.lock().is_recorded = self.recorder.is_some();
        if txn_plan.collects {
            txn_client.running_txn =
                Some((Box::pin(garbage::run(txn_client.link.clone(), txn_plan)), txn_plan));
            return self.poll_transaction(client_index);
        }
        let record = txn_client.record.clone();
        txn_client.running_txn =
            Some((Box::pin(transactions::run(txn_client.link.clone(), txn_plan, record.clone())), txn_plan));
        self.txn_clients.records.push(record);
        self.poll_transaction(client_index)
    }

    /// Resumes the transaction client at position `client_index` with the response `response`, unless it no
    /// longer waits for request number `request_seq`.
    fn resume_transaction(
        &mut self,
        client_index: usize,
        request_seq: u64,
        response: LinkResponse,
    ) -> Result<(), Wrong> {
        let txn_client = &mut self.txn_clients.all[client_index];
        let Some((_, txn_plan)) =
            txn_client.running_txn.as_ref().filter(|_| txn_client.request_seq == request_seq)
        else {
            return Ok(());
        };
        let response_count = {
            let mut link = txn_client.link.lock();
            link.response = Some(response);
            link.response_count += 1;
            link.response_count
        };
        if response_count == txn_plan.dies_after {
            // The client crashes: its locks stay, and its requests in flight still arrive.
            txn_client.running_txn = None;
            txn_client.request_seq += 1;
            self.record_transaction_end(client_index, true);
            self.schedule_txn_event(client_index, 1, TxnClientEvent::Next);
            return Ok(());
        }
        self.poll_transaction(client_index)
    }

    /// Runs a client's transaction until it has to wait for a response or a backoff, or until it ends.
    fn poll_transaction(&mut self, client_index: usize) -> Result<(), Wrong> {
        loop {
            let txn_client = &mut self.txn_clients.all[client_index];
            txn_client.link.lock().now_us = self.now;
            txn_client.request_seq += 1;
            txn_client.in_flight_route = None;
            let Some((running_txn, _)) = &mut txn_client.running_txn else { return Ok(()) };
            if let Poll::Ready(()) = running_txn.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                txn_client.running_txn = None;
                self.record_transaction_end(client_index, false);
                self.schedule_txn_event(client_index, 1, TxnClientEvent::Next);
                return Ok(());
            }
            let Some(request) = txn_client.link.lock().request.take() else { return Ok(()) };
            let Some(response) = self.start_link_request(client_index, request) else { return Ok(()) };
            self.txn_clients.all[client_index].link.lock().response = Some(response);
        }
    }

    /// Starts to serve `request`, a request from the transaction client with index `client_index`. For
    /// example, the client may want to get a timestamp, send an RPC, or sleep before a retry. Returns the
    /// response if it is available at once, and `None` if a later event will deliver it.
    fn start_link_request(&mut self, client_index: usize, request: LinkRequest) -> Option<LinkResponse> {
        let request_seq = self.txn_clients.all[client_index].request_seq;
        if let LinkRequest::Backoff(attempts) = request {
            let max_us = (1_000 << attempts.min(6)).min(BACKOFF_US_MAX);
            let backoff_us = 500 + self.txn_client_random_below(client_index, max_us);
            let uses_real_policy = self.txn_clients.all[client_index].routing.uses_real_policy;
            let backoff_us = if uses_real_policy { backoff(attempts).as_micros() as u64 } else { backoff_us };
            self.schedule_txn_event(client_index, backoff_us, TxnClientEvent::Rested { wish: request_seq });
            return None;
        }
        if let LinkRequest::SafePoint(safe_point) = request {
            self.advance_safe_point(client_index, safe_point);
            return Some(LinkResponse::Done);
        }
        self.schedule_txn_event(client_index, TIMEOUT_US, TxnClientEvent::Timeout { wish: request_seq });
        match request {
            LinkRequest::Timestamp => {
                self.send_scheduler_msg(SchedulerMsg::Now { txn_client: client_index, request_seq })
            }
            LinkRequest::RegionEnd(key) => {
                if let Some(route) = self.txn_clients.all[client_index].routing.cache.route(&key, 0) {
                    return Some(LinkResponse::RegionEnd(route.region.end_key));
                }
                self.send_scheduler_msg(SchedulerMsg::Find {
                    txn_client: client_index,
                    request_seq,
                    key: key.clone(),
                });
                self.txn_clients.all[client_index].awaiting_region = Some(LinkRequest::RegionEnd(key));
            }
            LinkRequest::Rpc(key, handler) => self.send_txn_rpc(client_index, request_seq, key, handler),
            LinkRequest::Round(rpcs) => return self.send_round(client_index, rpcs),
            LinkRequest::Backoff(_) | LinkRequest::SafePoint(_) => {}
        }
        None
    }

    /// Sends the RPC that `handler` executes from the client at index `client_index` to the region that holds
    /// `key`. If the client has not cached that region, it first asks the scheduler. `request_seq` is the
    /// client's sequence number for the request.
    fn send_txn_rpc(&mut self, client_index: usize, request_seq: u64, key: Bytes, handler: RpcHandler) {
        let delay_us = 1 + self.txn_client_random_below(client_index, DELAY_US_MAX);
        let txn_client = &mut self.txn_clients.all[client_index];
        let Some(route) = txn_client.routing.cache.route(&key, txn_client.rpc_count + 1) else {
            txn_client.awaiting_region = Some(LinkRequest::Rpc(key.clone(), handler));
            return self.send_scheduler_msg(SchedulerMsg::Find {
                txn_client: client_index,
                request_seq,
                key,
            });
        };
        txn_client.in_flight_route = Some(route.clone());
        self.send_on_route(client_index, None, route, handler, delay_us);
    }

    /// Sends `rpcs` at once from the client at index `client_index`. Returns their results if none could be
    /// sent.
    fn send_round(&mut self, client_index: usize, rpcs: Vec<RoundRpc>) -> Option<LinkResponse> {
        for (round_index, RoundRpc { key, handler, recorded_request }) in rpcs.into_iter().enumerate() {
            let delay_us = 1 + self.txn_client_random_below(client_index, DELAY_US_MAX);
            let txn_client = &mut self.txn_clients.all[client_index];
            let Some(route) = txn_client.routing.cache.route(&key, 0) else {
                let failure = Failure::NoEffect("the region's leader is unknown".to_owned());
                txn_client.round_results.push(Ok(LinkResponse::Failed(failure.into())));
                continue;
            };
            txn_client.round_results.push(Err(route.clone()));
            txn_client.link.lock().recorded_rpc = recorded_request;
            self.send_on_route(client_index, Some(round_index), route, handler, delay_us);
        }
        let txn_client = &mut self.txn_clients.all[client_index];
        txn_client.round_results.iter().all(Result::is_ok).then(|| txn_client.end_round())
    }

    /// Puts an RPC of the client at index `client_index` on the network. It arrives after `delay_us`
    /// microseconds.
    fn send_on_route(
        &mut self,
        client_index: usize,
        round_index: Option<usize>,
        route: Route,
        handler: RpcHandler,
        delay_us: u64,
    ) {
        let txn_client = &mut self.txn_clients.all[client_index];
        txn_client.rpc_count += 1;
        let store = (route.peer.store_id as usize).saturating_sub(1).min(self.stores.len() - 1);
        let recorded_rpc = txn_client.link.lock().recorded_rpc.take();
        let recorded_request = recorded_rpc.map(|(path, request)| {
            let (start_ts, region) = (txn_client.start_ts_and_outcome().0, Region::clone(&route.region));
            Box::new(SentRequest { client: client_index, start_ts, region, path, request })
        });
        let (request_seq, handler, response) = (txn_client.request_seq, Some(handler), Err(Reply::Broken));
        let message = TxnMessage {
            txn_client: client_index,
            request_seq,
            round_index,
            store,
            route,
            handler,
            response,
            recorded_request,
        };
        let slot = self.txn_clients.in_flight.hold(message);
        self.schedule_txn_event(client_index, delay_us, TxnClientEvent::Arrive { slot });
    }

    /// Delivers the scheduler's timestamp `ts` to the transaction client with index `client_index`.
    /// `request_seq` is the sequence number of the request in which the client asked for it.
    pub fn on_timestamp(&mut self, client_index: usize, request_seq: u64, ts: u64) -> Result<(), Wrong> {
        self.resume_transaction(client_index, request_seq, LinkResponse::Timestamp(ts))
    }

    /// Delivers `info`, the scheduler's response to a region lookup, to the transaction client with index
    /// `client_index`. The client caches the region, and resumes the request that needed the lookup.
    /// `request_seq` is the sequence number of that request.
    pub fn on_txn_region_located(
        &mut self,
        client_index: usize,
        request_seq: u64,
        info: Option<RegionInfo>,
    ) -> Result<(), Wrong> {
        let txn_client = &mut self.txn_clients.all[client_index];
        if txn_client.request_seq != request_seq || txn_client.running_txn.is_none() {
            return Ok(());
        }
        let Some(request) = txn_client.awaiting_region.take() else { return Ok(()) };
        let Some(RegionInfo { region, leader, .. }) = info else {
            return self.fail_request(
                client_index,
                request_seq,
                Failure::NoEffect("no region is known".to_owned()),
            );
        };
        let end = region.end_key.clone();
        txn_client.routing.cache.insert(region, leader);
        match request {
            LinkRequest::Rpc(key, handler) if txn_client.routing.cache.route(&key, 0).is_some() => {
                self.send_txn_rpc(client_index, request_seq, key, handler);
                Ok(())
            }
            LinkRequest::RegionEnd(_) => {
                self.resume_transaction(client_index, request_seq, LinkResponse::RegionEnd(end))
            }
            _ => self.fail_request(
                client_index,
                request_seq,
                Failure::NoEffect(
                    "the client's information on the region is out of date, or the region has no leader"
                        .to_owned(),
                ),
            ),
        }
    }

    /// Delivers a transaction client's request to its store, even if the client has stopped waiting for the
    /// response. `slot` is the request's index in the table of requests in flight.
    fn on_txn_rpc_arrival(&mut self, slot: usize) -> Result<(), Wrong> {
        let message = self.txn_clients.in_flight.get_mut(slot);
        let (store, context) = (message.store, message.route.context());
        let Some(handler) = message.handler.take() else { return Ok(()) };
        let recorded_request = message.recorded_request.take();
        if !self.stores[store].is_up() {
            self.schedule_txn_response(slot, 0, Err(Reply::Unreachable));
            return Ok(());
        }
        if let Some(request) = recorded_request {
            self.record_arrival(slot, store, *request);
        }
        let io_hooks = self.io_hooks(store);
        self.run_at_store(store, "handles a transaction's request", |process| {
            handler(&process.service, context, Box::new(move |response| io_hooks.serve(slot, response)));
        })
    }

    /// Schedules the delivery of a store's response to a transaction client. `slot` is the request's index in
    /// the table of requests in flight. `stall_us`, the microseconds that the store has spent in slow syncs,
    /// is added to the network delay.
    pub fn schedule_txn_response(&mut self, slot: usize, stall_us: u64, response: Result<Bytes, Reply>) {
        let message = self.txn_clients.in_flight.get_mut(slot);
        message.response = response;
        let client_index = message.txn_client;
        let delay_us = 1 + self.txn_client_random_below(client_index, DELAY_US_MAX);
        self.schedule_txn_event(client_index, stall_us + delay_us, TxnClientEvent::Answer { slot });
    }

    /// Returns a random number less than `bound`, from the random stream that belongs to this transaction
    /// client.
    pub fn txn_client_random_below(&mut self, client_index: usize, bound: u64) -> u64 {
        let txn_client = &mut self.txn_clients.all[client_index];
        txn_client.draw_count += 1;
        self.noise.below(Stream::Client, (1 << 20) + client_index as u64, txn_client.draw_count, bound)
    }
}
