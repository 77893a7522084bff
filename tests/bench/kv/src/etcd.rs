//! A three-member etcd, and a client of its v3 protocol.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use launcher::Process;
use tonic::transport::Channel;

use crate::cluster::{Client, Cluster, balance, connect, until_ready};

#[allow(missing_docs, clippy::all)]
mod pb {
    include!(concat!(env!("OUT_DIR"), "/etcdserverpb.rs"));
}

use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::kv_client::KvClient;
use pb::maintenance_client::MaintenanceClient;
use pb::request_op::Request;
use pb::response_op::Response;
use pb::{Compare, KeyValue, PutRequest, RangeRequest, RequestOp, StatusRequest, TxnRequest, TxnResponse};

const MEMBERS: usize = 3;
/// etcd's default limit on the operations in one transaction.
const OPERATIONS_MAX: usize = 128;

/// Prints the version of the etcd `program`, and warns if that is too old for a fair comparison.
pub fn print_version(program: &Path) -> Result<()> {
    let output = Command::new(program).arg("--version").output().with_context(|| {
        format!("cannot run {}: install etcd 3.5 or later, or give its path with --etcd", program.display())
    })?;
    let output = String::from_utf8_lossy(&output.stdout);
    let version = output.lines().find_map(|line| line.strip_prefix("etcd Version: "));
    let version =
        version.with_context(|| format!("{} --version prints no version of etcd", program.display()))?;
    println!("etcd {version}");
    let numbers: Vec<u32> = version.split('.').map_while(|number| number.parse().ok()).collect();
    if numbers < vec![3, 5] {
        eprintln!(
            "bench-kv: warning: etcd {version} copies its read buffer for each read, which inflates TinyKV's \
             ratios: use 3.5 or later"
        );
    }
    Ok(())
}

/// A running etcd cluster of three members.
pub struct Etcd {
    etcd: launcher::Etcd,
    directory: PathBuf,
    leader: String,
}

impl Etcd {
    /// Starts three members with their default settings, and waits until they have a leader.
    pub async fn start(program: &Path, directory: &Path) -> Result<Etcd> {
        let mut etcd = launcher::Etcd::start_cluster(program, directory, MEMBERS)?;
        let leader = until_ready("etcd", async || find_leader(&etcd.addresses).await).await;
        etcd.members.iter_mut().try_for_each(Process::check_running)?;
        Ok(Etcd { etcd, directory: directory.to_owned(), leader: leader? })
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.etcd.members.iter_mut().for_each(|member| drop(member.terminate()));
    }
}

/// Asks each etcd server in `addresses` for its status, and returns the address of the one that is the
/// leader. Fails if any of the servers knows no leader, or if none of them is the leader.
async fn find_leader(addresses: &[SocketAddr]) -> Result<String> {
    let mut leader = None;
    for address in addresses.iter().map(SocketAddr::to_string) {
        let status =
            MaintenanceClient::new(connect(&address).await?).status(StatusRequest {}).await?.into_inner();
        let member_id = status.header.context("etcd's status response has no header")?.member_id;
        ensure!(status.leader != 0, "the etcd member at {address} knows no leader");
        if member_id == status.leader {
            leader = Some(address);
        }
    }
    leader.context("no etcd member is the leader")
}

impl Cluster for Etcd {
    type Client = KvClient<Channel>;

    async fn client(&self) -> Result<KvClient<Channel>> {
        Ok(KvClient::new(connect(&self.leader).await?))
    }

    fn pids(&self) -> Vec<u32> {
        self.etcd.members.iter().map(Process::id).collect()
    }

    fn directory(&self) -> &Path {
        &self.directory
    }
}

impl Client for KvClient<Channel> {
    async fn put(&mut self, key: Bytes, value: Bytes) -> Result<()> {
        KvClient::put(self, PutRequest { key, value, lease: 0 }).await?;
        Ok(())
    }

    async fn get(&mut self, key: Bytes) -> Result<usize> {
        let response = self.range(RangeRequest { key, ..RangeRequest::default() }).await?.into_inner();
        Ok(response.kvs.first().map_or(0, |pair| pair.value.len()))
    }

    async fn put_all(&mut self, pairs: Vec<(Bytes, Bytes)>) -> Result<()> {
        for batch in pairs.chunks(OPERATIONS_MAX) {
            self.txn(TxnRequest { compare: Vec::new(), success: batch.iter().cloned().map(put).collect() })
                .await?;
        }
        Ok(())
    }

    /// Moves money between two accounts as etcd's own library would: reads both keys, then writes them if
    /// their revisions are unchanged.
    async fn transfer(&mut self, from: Bytes, to: Bytes) -> Result<bool> {
        let keys = [from, to];
        let found = found(self.txn(reads(&keys)).await?.into_inner());
        let [from, to] = &found[..] else {
            anyhow::bail!("the transfer benchmark cannot find one of its account keys {keys:?} in etcd")
        };
        let (from_balance, to_balance) = (balance(Some(&from.value))?, balance(Some(&to.value))?);
        let amount = from_balance.min(1);
        let unchanged = |pair: &KeyValue| Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: pair.key.clone(),
            target_union: Some(TargetUnion::ModRevision(pair.mod_revision)),
        };
        let request = TxnRequest {
            compare: found.iter().map(unchanged).collect(),
            success: vec![
                put((from.key.clone(), (from_balance - amount).to_string().into())),
                put((to.key.clone(), (to_balance + amount).to_string().into())),
            ],
        };
        Ok(self.txn(request).await?.into_inner().succeeded)
    }

    async fn get_all(&mut self, keys: Vec<Bytes>) -> Result<usize> {
        Ok(found(self.txn(reads(&keys)).await?.into_inner()).len())
    }
}

fn put((key, value): (Bytes, Bytes)) -> RequestOp {
    RequestOp { request: Some(Request::RequestPut(PutRequest { key, value, lease: 0 })) }
}

fn reads(keys: &[Bytes]) -> TxnRequest {
    let read = |key: &Bytes| RequestOp {
        request: Some(Request::RequestRange(RangeRequest { key: key.clone(), ..RangeRequest::default() })),
    };
    TxnRequest { compare: Vec::new(), success: keys.iter().map(read).collect() }
}

/// Returns the pairs that a transaction has read.
fn found(response: TxnResponse) -> Vec<KeyValue> {
    let pairs = |response: pb::ResponseOp| match response.response {
        Some(Response::ResponseRange(range)) => range.kvs,
        _ => Vec::new(),
    };
    response.responses.into_iter().flat_map(pairs).collect()
}
