//! A client of a cluster: it finds regions and leaders through the scheduler, and retries where that is safe.
//!
//! This module does the I/O. The decisions are made by [`kv::client::RegionCache`] and [`Retry`], which the
//! simulator runs under faults too.
//!
//! | failure | what the client does |
//! |---|---|
//! | a region error that names the leader or the new regions | caches them, and retries |
//! | any other region error, or an unreachable store | evicts the region, and asks the scheduler again |
//! | a leader that does not respond, or a peer that knows none | looks for a new leader among the other peers, which also wakes them |
//! | a broken connection or a timeout *after* a write was sent | retries only with [`Options::repeat_unknown`] |
//!
//! A region error guarantees that the request had no effect. Only some gRPC errors give the same guarantee,
//! and `status.rs` lists them. A compare-and-swap with an unknown outcome is never retried, because the
//! retry would see its own write.

mod connection;
mod heartbeat;
mod message;
mod router;
mod status;
mod transact;
mod transaction;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use kv::client::{Call, Failure, Link, Retry, RpcError, backoff};
use proto::kvrpcpb::*;
use proto::metapb::Region;
use rpc::Caller;
use runtime::tls::Security;
use tokio::sync::Semaphore;

use crate::pd::{self, Pd};
use router::{ATTEMPT_TIME_MAX, Router, deadline};
pub use transact::{TransactError, TransactionHandle};
pub use transaction::{Transaction, TransactionError};

/// Maximum number of requests that one transaction has in flight.
const CONCURRENCY: usize = 32;

/// A client's timeouts and retry policy.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The timeout for one operation, including all retries. For an operation with many requests, such as a
    /// large commit, it starts again whenever one of them succeeds. The last attempt gets at least two
    /// seconds, even if it ends after the timeout. A dead connection is replaced after about half of it, but after
    /// one second at the earliest and seven at the latest. A link that needs a fifth of it for 16 KiB may be
    /// taken for dead. So is one whose round trip takes a third of it, or three seconds.
    pub timeout: Duration,
    /// The timeout for a single attempt. The default is an hour, so that a slow request can use all of
    /// `timeout`. An attempt also ends when its connection fails, or its region has a new leader.
    pub attempt_timeout: Duration,
    /// Whether to retry a put or delete whose outcome is unknown, instead of returning [`Error::Unknown`]. The
    /// write may then be applied twice, and overwrite a later one. Turn this on only if no other client writes
    /// the same keys.
    pub repeat_unknown: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options { timeout: Duration::from_secs(15), attempt_timeout: ATTEMPT_TIME_MAX, repeat_unknown: false }
    }
}

/// The reason why a raw operation failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No attempt succeeded before the timeout. The operation had no effect.
    #[error("no response within {seconds:.0} s; the last attempt failed with: {last}")]
    Timeout {
        /// The time spent on all attempts, in seconds.
        seconds: f64,
        /// Why the last attempt failed.
        last: String,
    },
    /// The operation may or may not have taken effect.
    #[error("the outcome of the request is unknown: {0}")]
    Unknown(String),
    /// The cluster rejected the request as invalid. Retrying will not help.
    #[error("the request was rejected: {0}")]
    Refused(String),
}

/// A gRPC client of a cluster. It runs any number of transactions at once, but only one raw operation.
/// Clones are cheap, and share the region cache. Those on the same Tokio runtime also share the connections.
#[derive(Clone)]
pub struct Client {
    pd: Pd,
    created: Instant,
    /// The time at which the first attempt of the current retry loop began. The operation's timeout is
    /// measured from this time.
    first_attempt: Instant,
    /// The time at which the latest attempt began.
    last_attempt: Instant,
    /// Whether the client has backed off, and no store has responded since.
    is_retrying: bool,
    options: Options,
    router: Arc<Router>,
    /// The region that served the last request. A clone may have replaced it in the shared cache since.
    last_region: Option<Region>,
    /// The permits for background tasks that release the locks of finished transactions.
    cleanups: Arc<Semaphore>,
}

impl Client {
    /// Connects to the cluster whose scheduler is at `address`.
    ///
    /// # Errors
    /// Returns an error if the address is invalid or the scheduler does not respond.
    pub async fn connect(address: &str, options: Options) -> Result<Client, pd::Error> {
        Client::connect_with(address, options, Security::default()).await
    }

    /// Like [`Client::connect`], but uses `security` for the connections to the scheduler and to all stores.
    ///
    /// # Errors
    /// Returns an error if the address is invalid, the scheduler does not respond, or the TLS handshake
    /// fails.
    pub async fn connect_with(
        address: &str,
        options: Options,
        security: Security,
    ) -> Result<Client, pd::Error> {
        Ok(Client::new(Pd::connect_with(address, security).await?, options))
    }

    /// Like [`Client::connect_with`], for a client that sends only raw requests. `address` may then also be that
    /// of a standalone store.
    ///
    /// # Errors
    /// As [`Client::connect_with`].
    pub async fn connect_raw(
        address: &str,
        options: Options,
        security: Security,
    ) -> Result<Client, pd::Error> {
        Ok(Client::new(Pd::connect_or_find_standalone(address, security).await?, options))
    }

    /// Creates a client that uses the existing scheduler connection `pd`. With a timeout below ten seconds, it
    /// opens another, on which it sends pings more often.
    pub fn new(pd: Pd, options: Options) -> Client {
        let pd = pd.for_timeout(options.timeout);
        Client {
            router: Arc::new(Router::new(
                pd.clone(),
                options.timeout,
                options.attempt_timeout,
                Caller::Client,
            )),
            pd,
            created: Instant::now(),
            first_attempt: Instant::now(),
            last_attempt: Instant::now(),
            is_retrying: false,
            options,
            last_region: None,
            cleanups: Arc::new(Semaphore::new(transaction::CLEANUPS_MAX as usize)),
        }
    }

    /// Returns this client with new connections, on which it introduces itself to the stores as `caller`.
    pub fn with_caller(self, caller: Caller) -> Client {
        let router = Router::new(self.pd.clone(), self.options.timeout, self.options.attempt_timeout, caller);
        Client { router: Arc::new(router), ..self }
    }

    /// Returns the client's connection to the scheduler.
    pub fn pd(&mut self) -> &mut Pd {
        &mut self.pd
    }

    /// Connects to the stores that can be reached, so that the first requests need not wait for that.
    pub async fn connect_to_stores(&mut self) {
        let stores = self.pd.stores().await.unwrap_or_default();
        join_all(stores.iter().map(|store| self.router.connect_early(store.id))).await;
    }

    /// Returns the value of the raw key `key` in the column family `cf`, or `None` if it does not exist.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get(&mut self, cf: &str, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let request = RawGetRequest { context: None, key: key.to_vec().into(), cf: cf.to_owned() };
        let response = self.call(key, request).await?;
        check_error(&response.error)?;
        Ok((!response.not_found).then_some(response.value))
    }

    /// Sets `key` to `value`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn put(&mut self, cf: &str, key: &[u8], value: &[u8]) -> Result<(), Error> {
        let (cf, value) = (cf.to_owned(), value.to_vec().into());
        let request = RawPutRequest { context: None, key: key.to_vec().into(), value, cf, ttl: 0 };
        check_error(&self.call(key, request).await?.error)
    }

    /// Deletes the raw key `key`. Succeeds even if it does not exist.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn delete(&mut self, cf: &str, key: &[u8]) -> Result<(), Error> {
        let request = RawDeleteRequest { context: None, key: key.to_vec().into(), cf: cf.to_owned() };
        check_error(&self.call(key, request).await?.error)
    }

    /// Atomically sets `key` to `value` if its current value is `previous`, where `None` means that the key
    /// must not exist. Returns whether the swap happened, and the value that was found.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn compare_and_swap(
        &mut self,
        cf: &str,
        key: &[u8],
        previous: Option<&[u8]>,
        value: &[u8],
    ) -> Result<(bool, Option<Bytes>), Error> {
        let request = RawCasRequest {
            context: None,
            key: key.to_vec().into(),
            value: value.to_vec().into(),
            previous_not_exist: previous.is_none(),
            previous_value: previous.unwrap_or_default().to_vec().into(),
            cf: cf.to_owned(),
        };
        let response = self.call(key, request).await?;
        check_error(&response.error)?;
        Ok((response.succeed, (!response.previous_not_exist).then_some(response.previous_value)))
    }

    /// Returns at most `limit` pairs of `start..end` in key order, across region boundaries. An empty `end`
    /// means unbounded.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn scan(
        &mut self,
        cf: &str,
        start: &[u8],
        end: &[u8],
        limit: u32,
    ) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let (mut pairs, mut from) = (Vec::new(), Bytes::copy_from_slice(start));
        loop {
            let request = RawScanRequest {
                start_key: from.clone(),
                limit: limit - pairs.len() as u32,
                cf: cf.to_owned(),
                end_key: Bytes::copy_from_slice(end),
                ..RawScanRequest::default()
            };
            let response = self.call(&from, request).await?;
            pairs.extend(response.kvs.into_iter().map(|pair| (pair.key, pair.value)));
            let region_end = self.last_region.take().unwrap_or_default().end_key;
            let is_last = region_end.is_empty() || (!end.is_empty() && region_end.as_ref() >= end);
            if is_last || pairs.len() as u32 >= limit {
                return Ok(pairs);
            }
            from = region_end;
        }
    }

    /// Sends `request` to the leader of the region that holds `key`, and retries until it succeeds, times out
    /// or cannot safely be retried.
    async fn call<R: Call>(&mut self, key: &[u8], request: R) -> Result<R::Answer, Error> {
        let start = Instant::now();
        let is_repeatable = R::IS_READ || (self.options.repeat_unknown && R::MAY_REPEAT);
        let mut retry = Retry::new(R::IS_READ, is_repeatable);
        let rpc_error = loop {
            let deadline = deadline(self.options.timeout.saturating_sub(start.elapsed()));
            let rpc_error = match self.router.send(key, request.clone(), is_repeatable, deadline).await {
                Ok((response, region)) => {
                    self.last_region = Some(region);
                    return Ok(response);
                }
                Err(failure) => RpcError::from(failure),
            };
            match retry.on_failure(&rpc_error) {
                Some(wait) if start.elapsed() + wait <= self.options.timeout => {
                    tokio::time::sleep(wait).await
                }
                _ => break rpc_error,
            }
        };
        Err(match rpc_error {
            RpcError { why, .. } if retry.may_have_effect() => Error::Unknown(why),
            RpcError { why, is_refused: true, .. } => Error::Refused(why),
            RpcError { why, .. } => Error::Timeout { seconds: start.elapsed().as_secs_f64(), last: why },
        })
    }

    /// Records that an attempt of a [`Link`] method begins, and returns its deadline.
    fn begin_attempt(&mut self) -> tokio::time::Instant {
        self.last_attempt = Instant::now();
        let elapsed = if self.is_retrying { self.first_attempt.elapsed() } else { Duration::ZERO };
        deadline(self.options.timeout.saturating_sub(elapsed))
    }
}

impl Link for Client {
    async fn timestamp(&mut self) -> Result<u64, RpcError> {
        let (deadline, pd) = (self.begin_attempt(), self.pd.clone());
        pd.before(deadline, self.pd.timestamp())
            .await
            .map_err(|error| Failure::NoEffect(error.to_string()).into())
    }

    async fn region_end(&mut self, key: &[u8]) -> Result<Bytes, RpcError> {
        let holds_key =
            |region: &Region| region.start_key <= key && (region.end_key.is_empty() || region.end_key > key);
        match self.last_region.take().filter(holds_key) {
            Some(region) => Ok(region.end_key),
            None => {
                let deadline = self.begin_attempt();
                Ok(self.router.region(key, deadline).await?.end_key)
            }
        }
    }

    async fn send<C: Call>(&mut self, key: &[u8], call: C) -> Result<C::Answer, RpcError> {
        self.last_region = None;
        let deadline = self.begin_attempt();
        let (response, region) = self.router.send(key, call, C::MAY_REPEAT, deadline).await?;
        (self.last_region, self.is_retrying) = (Some(region), false);
        Ok(response)
    }

    async fn send_all<C: Call>(&mut self, calls: Vec<(Bytes, C)>) -> Vec<Result<C::Answer, RpcError>> {
        self.last_region = None;
        let deadline = self.begin_attempt();
        let (router, mut sends) = (&*self.router, Vec::with_capacity(calls.len()));
        for (key, call) in calls {
            sends.push(async move { Ok(router.send(&key, call, C::MAY_REPEAT, deadline).await?.0) });
        }
        let results = join_all(sends).await;
        self.is_retrying &= !results.iter().any(Result::is_ok);
        results
    }

    fn concurrency(&self) -> usize {
        CONCURRENCY
    }

    fn now_ms(&self) -> u64 {
        self.created.elapsed().as_millis() as u64
    }

    async fn rest(&mut self, attempts: u32) -> bool {
        if attempts == 0 {
            self.first_attempt = self.last_attempt;
        }
        self.is_retrying = true;
        tokio::time::sleep(backoff(attempts)).await;
        // A nested retry loop resets `first_attempt`, so the sum of the backoffs is a second bound.
        let waited: Duration = (0..=attempts).map(backoff).sum();
        waited.max(self.first_attempt.elapsed()) < self.options.timeout
    }

    fn lock_wait_ms(&self) -> u32 {
        let timeout = self.options.attempt_timeout.min(self.options.timeout);
        u32::try_from(timeout.as_millis() / 2).unwrap_or(u32::MAX).max(1)
    }

    fn offers_one_phase_commit(&self) -> bool {
        true
    }
}

fn check_error(error: &str) -> Result<(), Error> {
    if error.is_empty() { Ok(()) } else { Err(Error::Refused(error.to_owned())) }
}
