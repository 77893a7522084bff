//! The etcd client, which stores the state of several schedulers and elects their leader.
//!
//! | key | value | deleted |
//! |---|---|---|
//! | `tinykv/leader` | the leader's address | when its lease ends |
//! | `tinykv/member/…` | a scheduler's address | when its lease ends |
//! | `tinykv/writes` | empty; the key's version counts the leader's writes | when a new leader is elected |
//! | `tinykv/state/…` | the keys that [`scheduler::change`] lists | only when the leader deletes that piece of state |
//!
//! The scheduler that creates `tinykv/leader` leads until that key is deleted. Each write is an etcd
//! transaction with two conditions. First, `tinykv/leader` must still be the key that this leader created, so
//! a delayed write from a deposed leader has no effect. Second, the counter `tinykv/writes` must have the
//! expected value, so a late duplicate of a retried write has no effect either.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rpc::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use rpc::etcdserverpb::kv_client::KvClient;
use rpc::etcdserverpb::lease_client::LeaseClient;
use rpc::etcdserverpb::request_op::Request;
use rpc::etcdserverpb::response_op::Response;
use rpc::etcdserverpb::{
    Compare, DeleteRangeRequest, KeyValue, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
    PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use runtime::throttled_log::ThrottledLog;
use runtime::tls::Security;
use scheduler::change::{self, Pair};
use scheduler::{Change, Cluster};
use tokio::runtime::Handle;
use tonic::transport::Channel;

use crate::durable::Durable;
use crate::leadership::Lease;

const LEADER: &str = "tinykv/leader";
const MEMBERS: &str = "tinykv/member/";
const WRITES: &str = "tinykv/writes";
const STATE: &str = "tinykv/state/";

/// The timeout for a response from etcd.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for connecting to etcd.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause before a write is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The time after which a write is no longer retried.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of key-value pairs that one request reads from etcd.
const PAIRS_MAX: i64 = 1000;
/// The maximum size of a response in bytes. It fits [`PAIRS_MAX`] regions with the longest keys.
const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// The maximum number of changes to the scheduler's state in one etcd transaction. By default, etcd allows
/// 128 operations per transaction. One of them is needed to update the key that counts the leader's writes.
const CHANGES_MAX: usize = 127;
/// The maximum total size, in bytes, of the scheduler state that is written in one etcd transaction.
const CHANGES_BYTES_MAX: usize = 1 << 20;

/// A client for one etcd cluster. It switches to the next member when one does not respond. Cloning it is
/// cheap.
#[derive(Clone)]
pub struct Etcd {
    nodes: Arc<[Node]>,
    /// Selects the etcd server that requests currently go to: it is `nodes[current % nodes.len()]`.
    current: Arc<AtomicUsize>,
    is_tls: bool,
}

#[derive(Clone)]
struct Node {
    kv: KvClient<Channel>,
    leases: LeaseClient<Channel>,
}

/// A scheduler that is registered in etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The scheduler's unique id. It is the etcd revision at which the scheduler created its key in etcd.
    pub id: u64,
    /// The address that the scheduler advertises.
    pub address: String,
}

/// The schedulers that are registered in etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The leader, if there is one.
    pub leader: Option<Member>,
    /// All schedulers whose lease has not expired.
    pub all: Vec<Member>,
    /// The id of the TinyKV cluster that the schedulers serve, or `None` if it has not been created yet.
    pub cluster_id: Option<u64>,
}

impl Etcd {
    /// Creates a client for the etcd members at `urls`. It connects on first use.
    ///
    /// # Errors
    /// Fails if `urls` is empty, or if a URL is invalid or its scheme contradicts `security`.
    pub fn new(urls: &[String], security: &Security) -> Result<Etcd> {
        let node = |url: &String| {
            let endpoint = security.endpoint(url).context("invalid --etcd")?;
            let channel = security.connect_lazy(endpoint.timeout(TIMEOUT).connect_timeout(CONNECT_TIMEOUT));
            let kv = KvClient::new(channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX);
            Ok(Node { kv, leases: LeaseClient::new(channel) })
        };
        let nodes: Arc<[Node]> = urls.iter().map(node).collect::<Result<_>>()?;
        ensure!(!nodes.is_empty(), "--etcd needs a URL");
        Ok(Etcd { nodes, current: Arc::default(), is_tls: security.is_tls() })
    }

    /// Creates a lease that lasts `seconds`, and returns its id.
    ///
    /// # Errors
    /// Fails if no etcd member responds.
    pub async fn grant(&self, seconds: i64) -> Result<i64> {
        let request = LeaseGrantRequest { ttl: seconds, id: 0 };
        let grant = |mut node: Node| async move { node.leases.lease_grant(request).await };
        let response = self.call(grant).await?;
        ensure!(response.error.is_empty(), "etcd did not grant a lease: {}", response.error);
        Ok(response.id)
    }

    /// Renews a lease. Returns its remaining duration, which is zero if it has already expired.
    ///
    /// # Errors
    /// See [`Etcd::grant`].
    pub async fn renew(&self, lease: i64) -> Result<Duration> {
        let renew = |mut node: Node| async move {
            let request = tokio_stream::once(LeaseKeepAliveRequest { id: lease });
            let mut responses = node.leases.lease_keep_alive(request).await?.into_inner();
            Ok(tonic::Response::new(responses.message().await?.unwrap_or_default()))
        };
        Ok(Duration::from_secs(u64::try_from(self.call(renew).await?.ttl).unwrap_or(0)))
    }

    /// Revokes a lease, which deletes the keys attached to it.
    ///
    /// # Errors
    /// See [`Etcd::grant`].
    pub async fn revoke(&self, lease: i64) -> Result<()> {
        let request = LeaseRevokeRequest { id: lease };
        self.call(|mut node: Node| async move { node.leases.lease_revoke(request).await }).await.map(drop)
    }

    /// Registers a scheduler at `address` as a member for the duration of `lease`.
    ///
    /// # Errors
    /// See [`Etcd::grant`].
    pub async fn join(&self, address: &str, lease: i64) -> Result<()> {
        self.txn(Vec::new(), vec![put(format!("{MEMBERS}{address}"), address, lease)]).await.map(drop)
    }

    /// Makes the scheduler at `address` the leader for the duration of `lease`, if there is no leader.
    /// Returns the revision of the election, or `None` if another scheduler leads.
    ///
    /// # Errors
    /// See [`Etcd::grant`].
    pub async fn campaign(&self, address: &str, lease: i64) -> Result<Option<i64>> {
        // The new leader's writes are counted from 0.
        let success = vec![put(LEADER, address, lease), delete(WRITES)];
        let request = TxnRequest { compare: vec![compare_leader_revision(0)], success };
        // Do not retry. If the first attempt won and its response was lost, a retry would see a leader and
        // wait for itself.
        let campaign = |mut node: Node| {
            let request = request.clone();
            async move { node.kv.txn(request).await }
        };
        let response = self.call_once(&campaign).await?;
        let revision = response.header.unwrap_or_default().revision;
        Ok(response.succeeded.then_some(revision))
    }

    /// Reads the leader, the members and the cluster's id.
    ///
    /// # Errors
    /// See [`Etcd::grant`].
    pub async fn members(&self) -> Result<Members> {
        let identity = [STATE.as_bytes(), change::CLUSTER].concat();
        let reads = [range(LEADER.into(), Vec::new()), prefix_range(MEMBERS), range(identity, Vec::new())];
        let mut found = self.txn(Vec::new(), reads.into()).await?.responses.into_iter().map(|result| {
            let Some(Response::ResponseRange(range)) = result.response else { return Vec::new() };
            range.kvs
        });
        let mut next = || found.next().unwrap_or_default().into_iter();
        let (leader, all, identity) =
            (next().next().map(parse_member), next().map(parse_member).collect(), next());
        let cluster = Cluster::load(identity.map(|pair| (change::CLUSTER.to_vec(), pair.value)))?;
        Ok(Members { leader, all, cluster_id: cluster.map(|cluster| cluster.config().cluster_id) })
    }

    /// Returns the format version of the stored state.
    pub(crate) async fn format(&self) -> Result<u64> {
        let read = range([STATE.as_bytes(), change::FORMAT].concat(), Vec::new());
        let response =
            self.txn(Vec::new(), vec![read]).await?.responses.pop().and_then(|result| result.response);
        let Some(Response::ResponseRange(range)) = response else {
            bail!("etcd's response to a read contains no result")
        };
        let pairs = range.kvs.into_iter().map(|pair| (change::FORMAT.to_vec(), pair.value));
        Ok(change::format_of(&pairs.collect::<Vec<Pair>>())?)
    }

    async fn txn(&self, compare: Vec<Compare>, success: Vec<RequestOp>) -> Result<TxnResponse> {
        let request = TxnRequest { compare, success };
        let txn = |mut node: Node| {
            let request = request.clone();
            async move { node.kv.txn(request).await }
        };
        self.call(txn).await
    }

    /// Sends a request to one member after another until one responds. The request must be idempotent.
    async fn call<T, A>(&self, request: impl Fn(Node) -> A) -> Result<T>
    where
        A: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        for _ in 1..self.nodes.len() {
            if let Ok(response) = self.call_once(&request).await {
                return Ok(response);
            }
        }
        self.call_once(&request).await
    }

    /// Replaces the error of a broken plain-text connection with advice to use TLS, because an etcd that
    /// requires TLS closes such a connection without giving a reason. Other errors are returned unchanged.
    fn with_tls_hint(&self, status: tonic::Status) -> tonic::Status {
        let mut causes = std::iter::successors(status.source(), |&cause| cause.source());
        let has_other_cause =
            causes.any(|cause| cause.is::<tonic::ConnectError>() || cause.is::<tonic::TimeoutExpired>());
        // A status that etcd has sent has no source.
        if self.is_tls || status.source().is_none() || has_other_cause {
            return status;
        }
        tonic::Status::unavailable(
            "it closed the connection. If it requires TLS, use https:// and pass --cacert, --cert and --key \
             to connect to etcd",
        )
    }

    async fn call_once<T, A>(&self, request: &impl Fn(Node) -> A) -> Result<T>
    where
        A: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let current = self.current.load(Ordering::Relaxed);
        let response = request(self.nodes[current % self.nodes.len()].clone());
        let response = async { response.await.map_err(|status| self.with_tls_hint(status)) };
        // The channel's request timeout does not cover the time spent connecting.
        let reason = match tokio::time::timeout(TIMEOUT, response).await {
            Ok(Ok(response)) => return Ok(response.into_inner()),
            Ok(Err(status)) if status.message().contains("database space exceeded") => bail!(
                "etcd is full, and rejects all writes: compact and defragment it, then run `etcdctl alarm disarm`"
            ),
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => "the request timed out".to_owned(),
        };
        // Another task may already have switched to the next member.
        let (ordering, next) = (Ordering::Relaxed, current.wrapping_add(1));
        let _ = self.current.compare_exchange(current, next, ordering, ordering);
        bail!("etcd does not respond: {reason}")
    }
}

/// The cluster's state in etcd, as the current leader reads and writes it.
pub struct LeaderStorage {
    /// The client for the etcd cluster in which the schedulers persist their shared state.
    pub etcd: Etcd,
    /// The etcd revision at which this scheduler was elected leader.
    pub revision: i64,
    /// The number of writes that this scheduler has made to etcd since it was elected leader.
    pub writes: i64,
    /// The etcd lease that makes this scheduler the leader. A failed write to etcd is retried only while this
    /// lease is valid.
    pub lease: Lease,
    /// The Tokio runtime that drives the connection to etcd. Reads and writes block the calling thread, so
    /// the runtime must run on other threads.
    pub runtime: Handle,
}

impl Durable for LeaderStorage {
    fn read(&mut self) -> Result<Vec<Pair>> {
        let (mut pairs, mut from) = (Vec::new(), STATE.as_bytes().to_vec());
        loop {
            let request = RangeRequest { key: from, range_end: prefix_end(STATE), limit: PAIRS_MAX };
            let range = |mut node: Node| {
                let request = request.clone();
                async move { node.kv.range(request).await }
            };
            let response = self.runtime.block_on(self.etcd.call(range))?;
            // The smallest key after the last one read.
            from = response.kvs.last().map(|last| [&last.key[..], &[0]].concat()).unwrap_or_default();
            let strip_prefix = |pair: KeyValue| (pair.key[STATE.len()..].to_vec(), pair.value);
            pairs.extend(response.kvs.into_iter().map(strip_prefix));
            if !response.more {
                return Ok(pairs);
            }
        }
    }

    fn write(&mut self, mut changes: Vec<Change>) -> Result<()> {
        changes.sort_by_key(|change| change.value.is_none());
        let (mut ops, mut bytes) = (Vec::new(), 0);
        for change in changes {
            let size = change.key.len() + change.value.as_ref().map_or(0, Vec::len);
            if ops.len() == CHANGES_MAX || (!ops.is_empty() && bytes + size > CHANGES_BYTES_MAX) {
                self.write_in_one_txn(std::mem::take(&mut ops))?;
                bytes = 0;
            }
            bytes += size;
            ops.push(change_to_op(change));
        }
        self.write_in_one_txn(ops)
    }
}

impl LeaderStorage {
    /// Writes `changes` in one etcd transaction. A failed write is retried until this scheduler's leader
    /// lease ends, or until [`WRITE_TIMEOUT`] has passed.
    ///
    /// The time limit is needed when etcd is out of space. It then rejects every write but still renews the
    /// lease, so the retries would never end.
    fn write_in_one_txn(&mut self, mut changes: Vec<RequestOp>) -> Result<()> {
        let (started, before) = (Instant::now(), self.writes);
        changes.push(put(WRITES, "", 0));
        let mut failures = ThrottledLog::default();
        loop {
            let attempt = async {
                let compare = vec![compare_leader_revision(self.revision), compare_write_count(before)];
                if self.etcd.txn(compare, changes.clone()).await?.succeeded {
                    return Ok(true);
                }
                // An earlier attempt may have succeeded although its response was lost.
                let compare = vec![compare_leader_revision(self.revision), compare_write_count(before + 1)];
                Ok(self.etcd.txn(compare, Vec::new()).await?.succeeded)
            };
            let written: Result<bool> = self.runtime.block_on(attempt);
            match written {
                Ok(true) => break,
                Ok(false) => bail!("this scheduler is no longer the leader: another scheduler was elected"),
                Err(error) if self.lease.has_ended() || started.elapsed() > WRITE_TIMEOUT => {
                    return Err(error);
                }
                Err(error) => {
                    let line = failures.on_failure(
                        Instant::now(),
                        "retrying a failed write to etcd",
                        &format!("{error:#}"),
                    );
                    line.inspect(|line| log::warn!("{line}"));
                }
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
        self.writes += 1;
        Ok(())
    }
}

/// Returns the etcd transaction condition that the leading scheduler has made exactly `count` writes since
/// its election.
fn compare_write_count(count: i64) -> Compare {
    compare_equal(WRITES, CompareTarget::Version, TargetUnion::Version(count))
}

/// Returns the etcd transaction condition that the key which names the leading scheduler was created at
/// `revision`. Revision 0 means that the key does not exist.
fn compare_leader_revision(revision: i64) -> Compare {
    compare_equal(LEADER, CompareTarget::Create, TargetUnion::CreateRevision(revision))
}

fn compare_equal(key: &str, target: CompareTarget, value: TargetUnion) -> Compare {
    let (result, target) = (CompareResult::Equal.into(), target.into());
    Compare { result, target, key: key.into(), target_union: Some(value) }
}

fn put(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>, lease: i64) -> RequestOp {
    let request = PutRequest { key: key.into(), value: value.into(), lease };
    RequestOp { request: Some(Request::RequestPut(request)) }
}

fn change_to_op(change: Change) -> RequestOp {
    let key = [STATE.as_bytes(), &change.key].concat();
    match change.value {
        Some(value) => put(key, value, 0),
        None => delete(key),
    }
}

fn delete(key: impl Into<Vec<u8>>) -> RequestOp {
    let request = DeleteRangeRequest { key: key.into(), range_end: Vec::new() };
    RequestOp { request: Some(Request::RequestDeleteRange(request)) }
}

fn range(key: Vec<u8>, range_end: Vec<u8>) -> RequestOp {
    RequestOp { request: Some(Request::RequestRange(RangeRequest { key, range_end, limit: 0 })) }
}

fn prefix_range(prefix: &str) -> RequestOp {
    range(prefix.into(), prefix_end(prefix))
}

/// Returns the exclusive end of the range of keys that start with `prefix`, which must end with a slash.
fn prefix_end(prefix: &str) -> Vec<u8> {
    let end = prefix.trim_end_matches('/');
    [end.as_bytes(), &[b'/' + 1]].concat()
}

fn parse_member(pair: KeyValue) -> Member {
    Member {
        id: pair.create_revision.unsigned_abs(),
        address: String::from_utf8_lossy(&pair.value).into_owned(),
    }
}
