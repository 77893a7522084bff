//! The simulated connection between transaction clients and the cluster. Transactions run the real client
//! code ([`kv::client`]). That code puts each request into a one-element mailbox (`LinkSlot`) instead of a
//! network. It then waits until the simulation has put the response there.

use std::future::{Future, poll_fn};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;

use bytes::Bytes;
use kv::client::{Call, Link, RpcError};
use kv::service::KvService;
use kv::storage;
use prost::Message as _;
use proto::kvrpcpb::Context;
use proto::metapb::Region;

use crate::sim::world::reply::Reply;

/// The number of attempts after which a client gives up.
const ATTEMPTS_MAX: u32 = 60;
/// The same limit for a client with the real client's longer backoffs. They add up to three seconds, so that
/// a client which retries in vain gives up before the run counts as stuck.
const REAL_CLIENT_ATTEMPTS_MAX: u32 = 20;
/// The number of requests that a transaction with the real client's policy has in flight. It is low, so that
/// some transactions need several rounds.
const CONCURRENCY: usize = 3;

/// A request from a running transaction's client code to the simulation, which stands in for the cluster and
/// the clock.
pub enum LinkRequest {
    /// A request for a timestamp.
    Timestamp,
    /// A request for the end key of the region that holds this key.
    RegionEnd(Bytes),
    /// A request to send an RPC to a store and get its response. The first field is a key, which determines
    /// the region to contact. The second field is the function that executes the RPC on the receiving store.
    Rpc(Bytes, RpcHandler),
    /// A request to send several RPCs at once, and to get all their results.
    Round(Vec<RoundRpc>),
    /// A request to back off before the next retry. It holds the number of attempts made so far.
    Backoff(u32),
    /// A request to advance the GC safe point to this timestamp.
    SafePoint(u64),
}

/// One of several RPCs that are sent at once.
pub struct RoundRpc {
    /// The key that determines the region to contact.
    pub key: Bytes,
    /// The function that executes the RPC on the receiving store.
    pub handler: RpcHandler,
    /// The RPC's value for `LinkSlot::recorded_rpc`.
    pub recorded_request: Option<(&'static str, Bytes)>,
}

/// A function that runs an RPC on a store, and passes the encoded response or the failure to a callback.
pub type RpcHandler =
    Box<dyn FnOnce(&KvService, Context, Box<dyn FnOnce(Result<Bytes, Reply>) + Send>) + Send>;

/// The simulation's response to a request from a transaction's client code.
#[derive(Debug)]
pub enum LinkResponse {
    /// A timestamp.
    Timestamp(u64),
    /// The end key of a region.
    RegionEnd(Bytes),
    /// The encoded response to an RPC.
    Rpc(Bytes),
    /// The results of RPCs that were sent at once, in the order of the requests.
    Round(Vec<LinkResponse>),
    /// The request failed, for example because it timed out or because the client found no region for its
    /// key. The value describes the failure.
    Failed(RpcError),
    /// The end of a request without a result, such as a backoff.
    Done,
}

/// The mailbox through which a transaction's client code and the simulation exchange one request and response
/// at a time.
#[derive(Default)]
pub struct LinkSlot {
    /// The request that a running transaction is waiting on, such as an RPC or a request for a timestamp. The
    /// simulation takes it out, leaving `None`, when it starts to serve it.
    pub request: Option<LinkRequest>,
    /// The response to the transaction's latest request. The simulation puts it here, and the transaction
    /// takes it out when it resumes.
    pub response: Option<LinkResponse>,
    /// The virtual time, in microseconds.
    pub now_us: u64,
    /// The drift of the client's clock, in percent.
    pub skew_percent: i8,
    /// The number of responses that the client has received.
    pub response_count: u64,
    /// Whether the client routes and retries requests as the real gRPC client does. If not, it uses the retry
    /// policy of graded tests, which never changes so that their seeds keep producing the same runs.
    /// `routing.rs` lists the differences.
    pub uses_real_policy: bool,
    /// Whether the run's events are being recorded.
    pub is_recorded: bool,
    /// The gRPC method path and the encoded request of the latest RPC, if `is_recorded` is set.
    pub recorded_rpc: Option<(&'static str, Bytes)>,
}

/// A transaction's RPC, as a recorded run describes it.
pub struct SentRequest {
    /// The index of the client.
    pub client: usize,
    /// The start timestamp of the client's transaction, or 0 if the client runs garbage collection.
    pub start_ts: u64,
    /// The region to which the request is addressed.
    pub region: Region,
    /// The gRPC method path.
    pub path: &'static str,
    /// The encoded request.
    pub request: Bytes,
}

/// A transaction client's simulated connection to the cluster: a handle to the mailbox that it shares with
/// the simulation.
#[derive(Clone, Default)]
pub struct SimLink(Arc<Mutex<LinkSlot>>);

impl SimLink {
    /// Creates a transaction client's simulated connection to the cluster. If `uses_real_policy` is set, the
    /// client routes and retries requests as the real gRPC client does. Otherwise it uses the fixed policy of
    /// graded tests.
    pub fn new(uses_real_policy: bool) -> SimLink {
        SimLink(Arc::new(Mutex::new(LinkSlot { uses_real_policy, ..LinkSlot::default() })))
    }

    /// Locks the mailbox that the client shares with the simulation.
    pub fn lock(&self) -> MutexGuard<'_, LinkSlot> {
        self.0.lock().expect("no code under test runs under this lock")
    }

    /// Asks the scheduler to advance the GC safe point.
    pub async fn advance_safe_point(&self, safe_point: u64) {
        self.request_and_wait(LinkRequest::SafePoint(safe_point)).await;
    }

    fn encode_if_recording<C: Call>(&self, call: &C) -> Option<(&'static str, Bytes)> {
        self.lock().is_recorded.then(|| (C::PATH, call.encode_to_vec().into()))
    }

    fn request_and_wait(&self, request: LinkRequest) -> impl Future<Output = LinkResponse> + Send + use<> {
        let link = self.clone();
        link.lock().request = Some(request);
        poll_fn(move |_| link.lock().response.take().map_or(Poll::Pending, Poll::Ready))
    }
}

fn unknown_outcome(reason: &str) -> RpcError {
    RpcError { may_have_effect: true, is_refused: false, why: reason.to_owned() }
}

/// Returns the function that executes `call` on a store.
fn handler_for<C: Call>(mut call: C) -> RpcHandler {
    Box::new(move |service, context, respond| {
        call.set_context(context);
        let callback = move |result: storage::Result<C::Answer>| {
            respond(match result {
                Ok(mut response) => match C::take_region_error(&mut response) {
                    Some(error) => Err(Reply::RegionError(error.into())),
                    None => Ok(response.encode_to_vec().into()),
                },
                Err(error) => Err(error.into()),
            });
        };
        call.serve(service, Box::new(callback));
    })
}

/// Decodes the result of an RPC of the type `C`.
fn decode_response<C: Call>(result: LinkResponse) -> Result<C::Answer, RpcError> {
    match result {
        LinkResponse::Rpc(encoded) => {
            C::Answer::decode(encoded).map_err(|_| unknown_outcome("the response cannot be decoded"))
        }
        LinkResponse::Failed(error) => Err(error),
        _ => Err(unknown_outcome("no response")),
    }
}

impl Link for SimLink {
    async fn timestamp(&mut self) -> Result<u64, RpcError> {
        match self.request_and_wait(LinkRequest::Timestamp).await {
            LinkResponse::Timestamp(ts) => Ok(ts),
            _ => Err(unknown_outcome("no timestamp")),
        }
    }

    async fn region_end(&mut self, key: &[u8]) -> Result<Bytes, RpcError> {
        match self.request_and_wait(LinkRequest::RegionEnd(Bytes::copy_from_slice(key))).await {
            LinkResponse::RegionEnd(end) => Ok(end),
            _ => Err(unknown_outcome("no region")),
        }
    }

    async fn send<C: Call>(&mut self, key: &[u8], call: C) -> Result<C::Answer, RpcError> {
        let recorded_request = self.encode_if_recording(&call);
        self.lock().recorded_rpc = recorded_request;
        decode_response::<C>(
            self.request_and_wait(LinkRequest::Rpc(Bytes::copy_from_slice(key), handler_for(call))).await,
        )
    }

    async fn send_all<C: Call>(&mut self, mut calls: Vec<(Bytes, C)>) -> Vec<Result<C::Answer, RpcError>> {
        if calls.len() == 1 {
            let (key, call) = calls.remove(0);
            return vec![self.send(&key, call).await];
        }
        let mut rpcs = Vec::new();
        for (key, call) in calls {
            // This caches the region. If that fails, so does the RPC.
            let _ = self.region_end(&key).await;
            rpcs.push(RoundRpc {
                key,
                recorded_request: self.encode_if_recording(&call),
                handler: handler_for(call),
            });
        }
        match self.request_and_wait(LinkRequest::Round(rpcs)).await {
            LinkResponse::Round(results) => results.into_iter().map(decode_response::<C>).collect(),
            other => unreachable!("a round of RPCs got the response {other:?}"),
        }
    }

    fn concurrency(&self) -> usize {
        if self.lock().uses_real_policy { CONCURRENCY } else { 1 }
    }

    fn now_ms(&self) -> u64 {
        let link = self.lock();
        link.now_us * 100_u64.saturating_add_signed(link.skew_percent.into()) / 100_000
    }

    async fn rest(&mut self, attempts: u32) -> bool {
        self.request_and_wait(LinkRequest::Backoff(attempts)).await;
        attempts < if self.lock().uses_real_policy { REAL_CLIENT_ATTEMPTS_MAX } else { ATTEMPTS_MAX }
    }

    fn resolves_locks_together(&self) -> bool {
        self.lock().uses_real_policy
    }
}
