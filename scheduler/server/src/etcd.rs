//! etcd, where several schedulers keep their state, and find out which of them leads.
//!
//! | key | value | goes |
//! |---|---|---|
//! | `tinykv/leader` | address of the scheduler that leads | with its lease |
//! | `tinykv/member/…` | address of a scheduler | with its lease |
//! | `tinykv/writes` | nothing: its version counts the writes of the one that leads | when another one leads |
//! | `tinykv/state/…` | what [`scheduler::change`] lists | never |
//!
//! Whoever creates the first key leads, until it is gone. Each write compares the revision at which it was created, and how many writes came
//! before it: so the write of a scheduler that was deposed changes nothing, however late it comes, and neither does the first copy of one that was
//! repeated.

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
use scheduler::change::{self, Pair};
use scheduler::{Change, Cluster};
use tokio::runtime::Handle;
use tonic::transport::{Channel, Endpoint};

use crate::durable::Durable;
use crate::leadership::Lease;

const LEADER: &str = "tinykv/leader";
const MEMBERS: &str = "tinykv/member/";
const WRITES: &str = "tinykv/writes";
const STATE: &str = "tinykv/state/";

/// Longest wait for an answer, …
const TIMEOUT: Duration = Duration::from_secs(1);
/// … and for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// Wait before a write is tried again, …
const AGAIN: Duration = Duration::from_millis(50);
/// … and for how long it is.
const GIVE_UP: Duration = Duration::from_secs(10);
/// Most pairs that are read at once, …
const PAIRS_MAX: i64 = 1000;
/// … and longest answer, in bytes: so many regions with the longest keys.
const ANSWER_BYTES_MAX: usize = 256 << 20;
/// Most changes in one transaction: etcd takes 128 by default, and one counts writes, …
const CHANGES_MAX: usize = 127;
/// … and most bytes.
const CHANGES_BYTES_MAX: usize = 1 << 20;

/// Connections to the members of one etcd, of which the next one is asked when one does not answer. Cheap to clone.
#[derive(Clone)]
pub struct Etcd {
    nodes: Arc<[Node]>,
    /// The one that is asked, counted on and on.
    current: Arc<AtomicUsize>,
}

#[derive(Clone)]
struct Node {
    kv: KvClient<Channel>,
    leases: LeaseClient<Channel>,
}

/// A scheduler, as the others see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// No other one has it.
    pub id: u64,
    /// Where it answers.
    pub address: String,
}

/// Who is there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The one that leads.
    pub leader: Option<Member>,
    /// All that live.
    pub all: Vec<Member>,
    /// The cluster that they serve, if there is one yet.
    pub cluster_id: Option<u64>,
}

impl Etcd {
    /// The etcd with members at these URLs. Connects when it is asked.
    ///
    /// # Errors
    /// A URL that is none.
    pub fn new(urls: &[String]) -> Result<Etcd> {
        let node = |url: &String| {
            let whole = if url.contains("://") { url.clone() } else { format!("http://{url}") };
            let endpoint = Endpoint::from_shared(whole)
                .with_context(|| format!("--etcd {url} is no URL: write it as http://127.0.0.1:2379"))?;
            let channel = endpoint.timeout(TIMEOUT).connect_timeout(CONNECT_TIMEOUT).connect_lazy();
            let kv = KvClient::new(channel.clone()).max_decoding_message_size(ANSWER_BYTES_MAX);
            Ok(Node { kv, leases: LeaseClient::new(channel) })
        };
        let nodes: Arc<[Node]> = urls.iter().map(node).collect::<Result<_>>()?;
        ensure!(!nodes.is_empty(), "--etcd needs a URL");
        Ok(Etcd { nodes, current: Arc::default() })
    }

    /// A lease of `seconds`. Returns its id.
    ///
    /// # Errors
    /// etcd does not answer; so for all others.
    pub async fn grant(&self, seconds: i64) -> Result<i64> {
        let request = LeaseGrantRequest { ttl: seconds, id: 0 };
        let grant = |mut node: Node| async move { node.leases.lease_grant(request).await };
        let answer = self.ask(grant).await?;
        ensure!(answer.error.is_empty(), "etcd grants no lease: {}", answer.error);
        Ok(answer.id)
    }

    /// Renews a lease. Returns how long it lasts from now on: no time at all if it has ended.
    ///
    /// # Errors
    /// See [`Etcd::grant`].
    pub async fn renew(&self, lease: i64) -> Result<Duration> {
        let renew = |mut node: Node| async move {
            let request = tokio_stream::once(LeaseKeepAliveRequest { id: lease });
            let mut answers = node.leases.lease_keep_alive(request).await?.into_inner();
            Ok(tonic::Response::new(answers.message().await?.unwrap_or_default()))
        };
        Ok(Duration::from_secs(u64::try_from(self.ask(renew).await?.ttl).unwrap_or(0)))
    }

    /// Ends a lease, and with it the keys that depend on it.
    ///
    /// # Errors
    /// See [`Etcd::grant`].
    pub async fn revoke(&self, lease: i64) -> Result<()> {
        let request = LeaseRevokeRequest { id: lease };
        self.ask(|mut node: Node| async move { node.leases.lease_revoke(request).await }).await.map(drop)
    }

    /// Tells the others that a scheduler lives at `address`, as long as `lease` lasts.
    ///
    /// # Errors
    /// See [`Etcd::grant`].
    pub async fn join(&self, address: &str, lease: i64) -> Result<()> {
        self.txn(Vec::new(), vec![put(format!("{MEMBERS}{address}"), address, lease)]).await.map(drop)
    }

    /// Has the scheduler at `address` lead, as long as `lease` lasts, if nobody leads. Returns the revision of that.
    ///
    /// # Errors
    /// See [`Etcd::grant`].
    pub async fn campaign(&self, address: &str, lease: i64) -> Result<Option<i64>> {
        // Its writes are counted from 0.
        let success = vec![put(LEADER, address, lease), delete(WRITES)];
        let request = TxnRequest { compare: vec![created_at(0)], success };
        // Once: if it was elected, and the answer got lost, it would be told that somebody leads, and wait for itself.
        let campaign = |mut node: Node| {
            let request = request.clone();
            async move { node.kv.txn(request).await }
        };
        let answer = self.ask_once(&campaign).await?;
        let revision = answer.header.unwrap_or_default().revision;
        Ok(answer.succeeded.then_some(revision))
    }

    /// Who is there.
    ///
    /// # Errors
    /// See [`Etcd::grant`].
    pub async fn members(&self) -> Result<Members> {
        let identity = [STATE.as_bytes(), change::CLUSTER].concat();
        let reads = [range(LEADER.into(), Vec::new()), all_of(MEMBERS), range(identity, Vec::new())];
        let mut found = self.txn(Vec::new(), reads.into()).await?.responses.into_iter().map(|one| {
            let Some(Response::ResponseRange(range)) = one.response else { return Vec::new() };
            range.kvs
        });
        let mut next = || found.next().unwrap_or_default().into_iter();
        let (leader, all, identity) = (next().next().map(member), next().map(member).collect(), next());
        let cluster = Cluster::load(identity.map(|pair| (change::CLUSTER.to_vec(), pair.value)))?;
        Ok(Members { leader, all, cluster_id: cluster.map(|cluster| cluster.config().cluster_id) })
    }

    /// Returns the format version of the stored state.
    pub(crate) async fn format(&self) -> Result<u64> {
        let read = range([STATE.as_bytes(), change::FORMAT].concat(), Vec::new());
        let response = self.txn(Vec::new(), vec![read]).await?.responses.pop().and_then(|one| one.response);
        let Some(Response::ResponseRange(range)) = response else {
            bail!("etcd has not responded to a read")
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
        self.ask(txn).await
    }

    /// Asks one member after the other until one answers: so the question has to be one that may be asked twice.
    async fn ask<T, A>(&self, question: impl Fn(Node) -> A) -> Result<T>
    where
        A: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        for _ in 1..self.nodes.len() {
            if let Ok(answer) = self.ask_once(&question).await {
                return Ok(answer);
            }
        }
        self.ask_once(&question).await
    }

    async fn ask_once<T, A>(&self, question: &impl Fn(Node) -> A) -> Result<T>
    where
        A: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let current = self.current.load(Ordering::Relaxed);
        let answer = question(self.nodes[current % self.nodes.len()].clone());
        // A connection that is being made knows no timeout.
        let why = match tokio::time::timeout(TIMEOUT, answer).await {
            Ok(Ok(answer)) => return Ok(answer.into_inner()),
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => "it takes too long".to_owned(),
        };
        // Another one may have turned to the next member already.
        let (done, next) = (Ordering::Relaxed, current.wrapping_add(1));
        let _ = self.current.compare_exchange(current, next, done, done);
        bail!("etcd does not answer: {why}")
    }
}

/// The state of a cluster, in the hands of the scheduler that leads.
pub struct LeaderStorage {
    /// Where it is.
    pub etcd: Etcd,
    /// The revision at which its leadership began.
    pub revision: i64,
    /// Writes since then.
    pub writes: i64,
    /// After that, nothing can be written.
    pub lease: Lease,
    /// Drives the connection; not on the thread that waits here.
    pub runtime: Handle,
}

impl Durable for LeaderStorage {
    fn read(&mut self) -> Result<Vec<Pair>> {
        let (mut pairs, mut from) = (Vec::new(), STATE.as_bytes().to_vec());
        loop {
            let request = RangeRequest { key: from, range_end: end_of(STATE), limit: PAIRS_MAX };
            let range = |mut node: Node| {
                let request = request.clone();
                async move { node.kv.range(request).await }
            };
            let answer = self.runtime.block_on(self.etcd.ask(range))?;
            // The first key behind this one.
            from = answer.kvs.last().map(|last| [&last.key[..], &[0]].concat()).unwrap_or_default();
            let own = |pair: KeyValue| (pair.key[STATE.len()..].to_vec(), pair.value);
            pairs.extend(answer.kvs.into_iter().map(own));
            if !answer.more {
                return Ok(pairs);
            }
        }
    }

    fn write(&mut self, mut changes: Vec<Change>) -> Result<()> {
        changes.sort_by_key(|change| change.value.is_none());
        let (mut some, mut bytes) = (Vec::new(), 0);
        for change in changes {
            let size = change.key.len() + change.value.as_ref().map_or(0, Vec::len);
            if some.len() == CHANGES_MAX || (!some.is_empty() && bytes + size > CHANGES_BYTES_MAX) {
                self.write_at_once(std::mem::take(&mut some))?;
                bytes = 0;
            }
            bytes += size;
            some.push(operation(change));
        }
        self.write_at_once(some)
    }
}

impl LeaderStorage {
    /// Tries again as long as this scheduler leads, and not for ever: an etcd that has no room renews leases all the same.
    fn write_at_once(&mut self, mut changes: Vec<RequestOp>) -> Result<()> {
        let (began, before) = (Instant::now(), self.writes);
        changes.push(put(WRITES, "", 0));
        loop {
            let attempt = async {
                let compare = vec![created_at(self.revision), writes_are(before)];
                if self.etcd.txn(compare, changes.clone()).await?.succeeded {
                    return Ok(true);
                }
                // It may have been taken without an answer.
                let compare = vec![created_at(self.revision), writes_are(before + 1)];
                Ok(self.etcd.txn(compare, Vec::new()).await?.succeeded)
            };
            let written: Result<bool> = self.runtime.block_on(attempt);
            match written {
                Ok(true) => break,
                Ok(false) => bail!("it leads no more: another scheduler does"),
                Err(error) if self.lease.has_ended() || began.elapsed() > GIVE_UP => return Err(error),
                Err(error) => log::warn!("again: {error:#}"),
            }
            std::thread::sleep(AGAIN);
        }
        self.writes += 1;
        Ok(())
    }
}

/// So many writes have come since the leader began.
fn writes_are(count: i64) -> Compare {
    equal(WRITES, CompareTarget::Version, TargetUnion::Version(count))
}

/// The leader's key is the one that was created at this revision; 0: there is none.
fn created_at(revision: i64) -> Compare {
    equal(LEADER, CompareTarget::Create, TargetUnion::CreateRevision(revision))
}

fn equal(key: &str, target: CompareTarget, value: TargetUnion) -> Compare {
    let (result, target) = (CompareResult::Equal.into(), target.into());
    Compare { result, target, key: key.into(), target_union: Some(value) }
}

fn put(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>, lease: i64) -> RequestOp {
    let request = PutRequest { key: key.into(), value: value.into(), lease };
    RequestOp { request: Some(Request::RequestPut(request)) }
}

fn operation(change: Change) -> RequestOp {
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

fn all_of(prefix: &str) -> RequestOp {
    range(prefix.into(), end_of(prefix))
}

/// The first key behind all that begin with `prefix`, which ends with a slash.
fn end_of(prefix: &str) -> Vec<u8> {
    let end = prefix.trim_end_matches('/');
    [end.as_bytes(), &[b'/' + 1]].concat()
}

fn member(pair: KeyValue) -> Member {
    Member {
        id: pair.create_revision.unsigned_abs(),
        address: String::from_utf8_lossy(&pair.value).into_owned(),
    }
}
