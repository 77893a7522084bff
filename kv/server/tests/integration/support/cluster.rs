//! A scheduler and stores in this process, on loopback and temporary directories.

use std::path::PathBuf;
use std::time::Duration;

use client::Client;
use proto::kvrpcpb::Context;
use rpc::tikvpb::tikv_client::TikvClient;
use scheduler_server::server as scheduler;
use server::config::Config;
use server::server::Running;
use tempfile::TempDir;
use tonic::transport::Channel;

use super::wait::{client_options, until};
use super::{ANY_PORT, channel, free_address, scheduler_options};

/// A test cluster whose scheduler and stores run in this process.
pub struct Cluster {
    dir: TempDir,
    scheduler: Option<scheduler::Running>,
    scheduler_addr: String,
    /// The time without a heartbeat after which the scheduler lets a store register at a new address. It is
    /// zero by default, because restarted stores get new ports.
    pub store_dead_after: Duration,
    /// The scheduler's placement options. By default, it moves no regions.
    pub placement: scheduler::placement::Options,
    /// The cluster's stores. An entry is `None` while its store is stopped. Methods take an index into this
    /// list as their parameter `index`.
    pub stores: Vec<Option<Running>>,
}

impl Cluster {
    /// Starts a cluster of `count` stores, and returns when it serves.
    pub async fn start(count: usize) -> Cluster {
        Cluster::start_with(count, |_| {}).await
    }

    /// Starts a cluster of `count` stores, and applies `change` to each store's configuration.
    pub async fn start_with(count: usize, change: impl Fn(&mut Config)) -> Cluster {
        let dir = tempfile::tempdir().unwrap();
        let scheduler_addr = free_address();
        let (scheduler, stores) = (None, Vec::new());
        let placement = scheduler::placement::Options { is_manual: true, ..Default::default() };
        let mut cluster =
            Cluster { dir, scheduler, scheduler_addr, store_dead_after: Duration::ZERO, placement, stores };
        assert!(cluster.try_start_scheduler(count).await);
        // A store starts to serve when all of them have registered.
        let start = |index| tokio::spawn(server::server::start(cluster.config_with(index, &change)));
        let starting: Vec<_> = (0..count).map(start).collect();
        for store in starting {
            cluster.stores.push(Some(store.await.unwrap().unwrap()));
        }
        cluster
    }

    /// Returns the configuration of one store of the test cluster, with short election timeouts. `index` is
    /// the store's index in the cluster, counted from 0.
    pub fn config(&self, index: usize) -> Config {
        let mut config = Config::default();
        config.server.addr = free_address();
        config.server.status_addr = ANY_PORT.to_owned();
        config.server.path = self.path(index);
        config.server.scheduler = self.scheduler_addr.clone();
        config.server.reserve_bytes = 0;
        config.raftstore.raft_base_tick_ms = 50;
        config
    }

    fn config_with(&self, index: usize, change: impl FnOnce(&mut Config)) -> Config {
        let mut config = self.config(index);
        change(&mut config);
        config
    }

    /// Returns the data directory of one store. `index` is the store's index in the test cluster, counted
    /// from 0.
    pub fn path(&self, index: usize) -> PathBuf {
        self.dir.path().join(format!("store{index}"))
    }

    /// Returns the data directory of the scheduler.
    pub fn scheduler_path(&self) -> PathBuf {
        self.dir.path().join("scheduler")
    }

    /// Starts the scheduler at the address that it had before, with `replicas` replicas per region. Retries
    /// while its directory or its address is still in use.
    pub async fn start_scheduler(&mut self, replicas: usize) {
        until("the scheduler restarts", async || self.try_start_scheduler(replicas).await).await;
    }

    async fn try_start_scheduler(&mut self, replicas: usize) -> bool {
        let options = scheduler::Options {
            addr: self.scheduler_addr.clone(),
            store_dead_after: self.store_dead_after,
            placement: self.placement,
            ..scheduler_options(self.dir.path(), replicas)
        };
        self.scheduler = scheduler::start(options).await.ok();
        self.scheduler.is_some()
    }

    /// Stops the scheduler.
    pub async fn stop_scheduler(&mut self) {
        self.scheduler.take().unwrap().stop().await.unwrap();
    }

    /// Address of the scheduler.
    pub fn scheduler_addr(&self) -> String {
        self.scheduler_addr.clone()
    }

    /// Returns a new client of the cluster.
    pub async fn client(&self) -> Client {
        Client::connect(&self.scheduler_addr(), client_options()).await.unwrap()
    }

    /// Returns a connection to the store at `index`, and the request context of its only region.
    pub async fn connect(&self, index: usize) -> (TikvClient<Channel>, Context) {
        let running = self.stores[index].as_ref().unwrap();
        let client = TikvClient::new(channel(running.addr).await);
        let status = running.board.peers().remove(0);
        let (region_id, region_epoch) = (status.region.id, status.region.region_epoch);
        (client, Context { region_id, region_epoch, peer: Some(status.peer), ..Context::default() })
    }

    /// Stops one store. `index` is the store's index in the test cluster, counted from 0.
    pub async fn stop_store(&mut self, index: usize) {
        self.stores[index].take().unwrap().stop().await.unwrap();
    }

    /// Restarts the stopped store at `index`.
    pub async fn start_store(&mut self, index: usize) {
        self.start_store_with(index, |_| {}).await;
    }

    /// Applies `change` to the configuration of the store at `index`, and starts that store. It must be a
    /// stopped store, or a new one at the end of the list.
    pub async fn start_store_with(&mut self, index: usize, change: impl FnOnce(&mut Config)) {
        self.stores.resize_with(self.stores.len().max(index + 1), || None);
        self.stores[index] = Some(server::server::start(self.config_with(index, change)).await.unwrap());
    }

    /// Stops all running stores of the test cluster, and then its scheduler.
    pub async fn stop(mut self) {
        for index in 0..self.stores.len() {
            if self.stores[index].is_some() {
                self.stop_store(index).await;
            }
        }
        self.stop_scheduler().await;
    }
}
