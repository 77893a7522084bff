//! A cluster and `tinykv-ctl` processes for the tests of backup and restore.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use client::{Client, Options};
use kv::client::{Link, Transaction};
use kv::codec::encode_key;
use launcher::{Process, Signal};
use proto::kvrpcpb::{Mutation, PrewriteRequest};
use rpc::Caller;
use scheduler_server::server as scheduler;
use serde_json::Value;
use tempfile::{NamedTempFile, TempDir};
use tokio::task::block_in_place;
use tools::backup::RESTORE_MARKER;
use tools::local::LocalCluster;
use tools::regions::Regions;

use crate::support::wait::{TIMEOUT, ctl_timeout, leader_at, poll};
use crate::support::{free_address, scheduler_options};

pub type Pairs = Vec<(Bytes, Bytes)>;

/// A test cluster with a connected client. Each store runs as a separate process, and the scheduler runs
/// inside the test's process.
pub struct Cluster {
    stores: LocalCluster,
    scheduler: Option<scheduler::Running>,
    pub client: Client,
    dir: TempDir,
}

impl Cluster {
    /// Starts a scheduler and `count` stores. `config` is appended to the table `[server]` of the stores'
    /// configuration file.
    pub async fn start(count: usize, config: &str) -> Cluster {
        let dir = tempfile::tempdir().unwrap();
        let scheduler = start_scheduler(dir.path(), &free_address(), count).await.unwrap();
        let file = dir.path().join("store.toml");
        fs::write(&file, format!("[server]\nreserve_bytes = 0\n{config}\n")).unwrap();
        let flags = ["--config", file.to_str().unwrap()];
        let stores = crate::support::start_stores(scheduler.addr, dir.path(), count, &flags);
        let options = Options { timeout: TIMEOUT, attempt_timeout: TIMEOUT / 10, ..Options::default() };
        let client = Client::connect(&stores.scheduler, options).await.unwrap();
        Cluster { stores, scheduler: Some(scheduler), client, dir }
    }

    /// Restarts all stores with `config` as the table `[server]` of their configuration file.
    pub fn reconfigure(&mut self, config: &str) {
        fs::write(self.dir.path().join("store.toml"), format!("[server]\n{config}\n")).unwrap();
        for index in 0..self.stores.stores().len() {
            self.stores.kill_store(index).unwrap();
            block_in_place(|| self.stores.start_store(index)).unwrap();
        }
    }

    pub fn add_store(&mut self) {
        block_in_place(|| self.stores.add_store()).unwrap();
    }

    pub async fn store_id(&mut self, index: usize) -> u64 {
        let address = self.stores.stores()[index].addr.to_string();
        self.client.pd().stores().await.unwrap().iter().find(|store| store.address == address).unwrap().id
    }

    pub async fn restart_scheduler(&mut self) {
        self.scheduler.take().unwrap().stop().await.unwrap();
        let (address, count) = (self.stores.scheduler.clone(), self.stores.stores().len());
        let dir = self.dir.path();
        self.scheduler = Some(poll("a restart", async || start_scheduler(dir, &address, count).await).await);
    }

    pub async fn kill_leader_of(&mut self, key: &[u8]) {
        let pd = self.client.pd();
        let leader = leader_at(pd, key).await;
        let address = pd.store(leader.store_id).await.unwrap().address;
        self.stores.kill_store(self.stores.index_of(&address).unwrap()).unwrap();
    }

    pub async fn split(&mut self, key: &[u8]) {
        let (mut regions, keys) = (Regions::new(self.client.pd().clone(), TIMEOUT), [key.to_vec().into()]);
        poll("a split", async || regions.split(&keys).await.ok()).await;
    }

    pub async fn wait_for_safe_point(&mut self, at_least: u64) -> u64 {
        let pd = self.client.pd();
        poll("GC", async || pd.gc_safe_point().await.ok().filter(|safe_point| *safe_point >= at_least)).await
    }

    pub fn ctl(&self, command: &str, directory: &Path, flags: &[&str]) -> Ctl {
        Ctl::start(&self.stores.scheduler, command, directory, flags)
    }

    pub async fn commit(&mut self, pairs: &[(Bytes, Bytes)]) {
        let mut txn = Transaction::begin(&mut self.client).await.unwrap();
        pairs.iter().for_each(|(key, value)| txn.put(key.clone(), value.clone()));
        txn.commit().await.unwrap().commit_secondaries(&mut self.client).await;
    }

    pub async fn put_raw(&mut self, cf: &str, pairs: &[(Bytes, Bytes)]) {
        for (key, value) in pairs {
            self.client.put(cf, key, value).await.unwrap();
        }
    }

    /// Prewrites `key` with `value` and never commits it, which leaves a lock as a crashed `caller` would.
    pub async fn abandon_lock(&mut self, caller: Caller, key: &Bytes, value: Bytes) {
        let request = PrewriteRequest {
            mutations: vec![Mutation { key: key.clone(), value, ..Mutation::default() }],
            primary_lock: key.clone(),
            start_version: self.client.pd().timestamp().await.unwrap(),
            lock_ttl: 1000,
            ..PrewriteRequest::default()
        };
        let mut client = self.client.clone().with_caller(caller);
        let response =
            poll("a lock", async || client.send(&encode_key(key), request.clone()).await.ok()).await;
        assert_eq!(response.errors, []);
    }

    pub async fn txn_pairs(&mut self) -> Pairs {
        Transaction::begin(&mut self.client).await.unwrap().scan(b"", b"", 100_000).await.unwrap()
    }

    pub async fn raw_pairs(&mut self, cf: &str, start: &[u8], end: &[u8]) -> Pairs {
        self.client.scan(cf, start, end, 10_000).await.unwrap()
    }

    pub async fn marker(&mut self) -> Option<Value> {
        let marker = self.client.get("default", RESTORE_MARKER.as_bytes()).await.unwrap()?;
        Some(serde_json::from_slice(&marker).unwrap())
    }
}

async fn start_scheduler(dir: &Path, address: &str, replicas: usize) -> Option<scheduler::Running> {
    let options = scheduler::Options {
        addr: address.to_owned(),
        store_dead_after: Duration::from_secs(10),
        placement: scheduler::placement::Options { is_manual: true, ..Default::default() },
        ..scheduler_options(dir, replicas)
    };
    scheduler::start(options).await.ok()
}

/// A running `tinykv-ctl`. Dropping it sends SIGKILL.
pub struct Ctl {
    process: Process,
    _stderr: NamedTempFile,
}

impl Ctl {
    pub fn start(scheduler: &str, command: &str, directory: &Path, flags: &[&str]) -> Ctl {
        let mut ctl = Command::new(env!("CARGO_BIN_EXE_tinykv-ctl"));
        ctl.args(["--json", "--scheduler", scheduler, "--timeout", &ctl_timeout()]);
        ctl.arg(command).arg(directory).args(flags);
        let stderr = NamedTempFile::new().unwrap();
        let process = Process::spawn_with(&mut ctl, stderr.path(), |ctl| ctl.stdout(Stdio::piped())).unwrap();
        Ctl { process, _stderr: stderr }
    }

    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal).unwrap();
    }

    /// Returns the exit status, standard output and standard error.
    pub fn wait(mut self) -> (Option<i32>, String, String) {
        block_in_place(|| {
            let stdout = std::io::read_to_string(self.process.child.stdout.take().unwrap()).unwrap();
            (self.process.child.wait().unwrap().code(), stdout, self.process.output())
        })
    }

    /// Waits for the command, and asserts that it succeeded. Returns its JSON summary and its standard error.
    #[track_caller]
    pub fn succeeds(self) -> (Value, String) {
        let (status, stdout, stderr) = self.wait();
        assert_eq!(status, Some(0), "{stderr}");
        (serde_json::from_str(&stdout).unwrap(), stderr)
    }

    #[track_caller]
    pub fn fails_with(self, text: &str) {
        let (status, stdout, stderr) = self.wait();
        assert!(
            status == Some(2) && stderr.contains(text),
            "expected {text:?}: {status:?} {stdout} {stderr}"
        );
    }
}
