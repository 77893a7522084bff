//! Tests that a write has an unknown outcome only if no server knows it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use client::{Client, Options, Security};
use kv::engine::MemEngine;
use kv::storage::{self, Callback, Error, KeyRange, Modify, Reader, StandaloneStorage, Storage};
use prost::Message;
use proto::kvrpcpb::{Context, RawPutRequest};
use rpc::tikvpb::tikv_client::TikvClient;
use server::service::{CommandStreams, Service};
use tokio::task::JoinSet;
use tonic::Code;
use tools::regions::Regions;

use crate::support::cluster::Cluster;
use crate::support::killing::variable;
use crate::support::raw_codec::send_without_closing;
use crate::support::wait::{TIMEOUT, client_options, leader_at, poll, until};
use crate::support::{channel, free_address, read_pools, serve, standalone};

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_the_memory_limit_rejects_has_had_no_effect() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = standalone(dir.path());
    (config.server.requests_bytes_max, config.server.request_bytes_max) = (10 << 20, 10 << 20);
    config.server.request_timeout_ms = TIMEOUT.as_millis() as u64;
    let running = server::server::start(config).await.unwrap();
    let address = running.addr.to_string();
    let put = |bytes| RawPutRequest { key: "k".into(), value: vec![7; bytes].into(), ..Default::default() };
    let options = Options { timeout: Duration::from_secs(1), ..Options::default() };
    let mut client = Client::connect_raw(&address, options, Security::default()).await.unwrap();

    // An unfinished request leaves less than 4 KiB of the limit.
    let (mut unfinished, mut store) = (JoinSet::new(), TikvClient::new(channel(&address).await));
    until("the limit is reached", async || {
        if unfinished.try_join_next().is_some() || unfinished.is_empty() {
            let request = Bytes::from(put((10 << 20) - 4096).encode_to_vec());
            unfinished.spawn(send_without_closing(channel(&address).await, "/tikvpb.Tikv/RawPut", request));
        }
        store.raw_put(put(5000)).await.is_err_and(|status| status.code() == Code::ResourceExhausted)
    })
    .await;
    // The smaller value is sent on the shared stream, and the larger one as a call of its own.
    for bytes in [10_000, 1 << 20] {
        let error = client.put("", b"mine", &vec![7; bytes]).await.unwrap_err();
        assert!(matches!(error, client::Error::Timeout { .. }), "{bytes} bytes: {error}");
    }
    unfinished.shutdown().await;
    until("a read", async || client.get("", b"mine").await.is_ok_and(|value| value.is_none())).await;
    running.stop().await.unwrap();
}

/// Clients that write until they are stopped, and panic at any error.
struct Writers {
    tasks: JoinSet<()>,
    written: Arc<AtomicU64>,
    is_done: Arc<AtomicBool>,
}

impl Writers {
    async fn start(address: &str) -> Writers {
        let mut writers = Writers { tasks: JoinSet::new(), written: Arc::default(), is_done: Arc::default() };
        for id in 0..9u8 {
            let mut client =
                Client::connect_raw(address, client_options(), Security::default()).await.unwrap();
            let (written, is_done) = (writers.written.clone(), writers.is_done.clone());
            writers.tasks.spawn(async move {
                let (key, mut previous) = ([b'a' + id], None);
                while !is_done.load(Ordering::SeqCst) {
                    let value = written.fetch_add(1, Ordering::SeqCst).to_be_bytes();
                    // Only a small put is sent on the shared stream.
                    match id % 3 {
                        0 => client.put("", &key, &value).await.unwrap(),
                        1 => client.put("", &key, &value.repeat(4000)).await.unwrap(),
                        _ => assert!(
                            client.compare_and_swap("", &key, previous.as_deref(), &value).await.unwrap().0
                        ),
                    }
                    previous = Some(value.to_vec());
                }
            });
        }
        writers
    }

    async fn wait_for_progress(&mut self) {
        let target = self.written.load(Ordering::SeqCst) + 50;
        until("more writes are acknowledged", async || {
            self.tasks.try_join_next().transpose().unwrap();
            self.written.load(Ordering::SeqCst) >= target
        })
        .await;
    }

    async fn stop(self) {
        self.is_done.store(true, Ordering::SeqCst);
        self.tasks.join_all().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restarting_a_standalone_store_leaves_no_outcome_unknown() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = standalone(dir.path());
    config.server.addr = free_address();
    config.server.shutdown_grace_ms = TIMEOUT.as_millis() as u64;
    let start = async || poll("a start", async || server::server::start(config.clone()).await.ok()).await;
    let mut running = start().await;
    let mut writers = Writers::start(&config.server.addr).await;
    for _ in 0..variable("STOPS", 6) {
        writers.wait_for_progress().await;
        running.stop().await.unwrap();
        running = start().await;
    }
    writers.stop().await;
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_the_leaders_replica_leaves_no_outcome_unknown() {
    // No election may interfere on a slow machine.
    let cluster = Cluster::start_with(3, |config| config.raftstore.raft_base_tick_ms = 200).await;
    let mut pd = cluster.client().await.pd().clone();
    let mut writers = Writers::start(&cluster.scheduler_addr()).await;
    writers.wait_for_progress().await;
    let (region_id, leader) = (pd.region_at(b"").await.unwrap().region.id, leader_at(&mut pd, b"").await);
    Regions::new(pd, TIMEOUT).remove_peer(region_id, leader.store_id).await.unwrap();
    writers.wait_for_progress().await;
    writers.stop().await;
    cluster.stop().await;
}

/// A storage that loses track of a write of the key `lost`, and never completes another.
#[derive(Default)]
struct LosingStorage(Mutex<Vec<Callback<()>>>);

impl Storage for LosingStorage {
    fn writable_range(&self, _: &Context) -> storage::Result<KeyRange> {
        Ok(KeyRange::default())
    }

    fn async_snapshot(&self, _: &Context, callback: Callback<Box<dyn Reader>>) {
        StandaloneStorage::new(Arc::new(MemEngine::new())).async_snapshot(&Context::default(), callback);
    }

    fn async_write(&self, _: &Context, _: u64, modifies: Vec<Modify>, callback: Callback<()>) {
        match &modifies[0] {
            Modify::Put { key, .. } if key == "lost" => {
                callback(Err(Error::Undetermined("it is lost".to_owned())))
            }
            _ => self.0.lock().unwrap().push(callback),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_write_that_reached_the_storage_has_an_unknown_outcome() {
    let (_stop, stopping) = server::stopping::channel();
    let (pools, streams) =
        (read_pools(Arc::new(LosingStorage::default())), CommandStreams { requests_max: 8, stopping });
    let address =
        serve(Service::new(pools, None, None, Arc::default(), Duration::from_millis(200), streams)).await;
    let mut client =
        Client::connect_raw(&address.to_string(), client_options(), Security::default()).await.unwrap();
    for key in [&b"lost"[..], b"stuck"] {
        let error = client.put("", key, b"1").await.unwrap_err();
        assert!(matches!(error, client::Error::Unknown(_)), "{error}");
        assert_eq!(error.to_string().matches("unknown").count(), 1, "{error}");
    }
    // This write times out while it waits for the latch that the stuck one holds.
    let put = RawPutRequest { key: "stuck".into(), ..RawPutRequest::default() };
    let response = TikvClient::new(channel(address).await).raw_put(put).await.unwrap().into_inner();
    assert!(response.region_error.unwrap().server_is_busy.is_some());
}
