//! Tests that the client connects over a link with a long round trip, or to a store that never responds.

use std::time::Duration;

use client::pd::Pd;
use client::{Client, Options};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep_until};

use crate::support::cluster::Cluster;
use crate::support::wait::{TIMEOUT, leader_at, poll};
use crate::support::{ANY_PORT, free_address};

/// The delay in each direction.
const DELAY: Duration = Duration::from_millis(600);

/// Starts a proxy that delays the traffic of the server at `target`, and returns its address.
async fn start_distant_proxy(target: String) -> String {
    let listener = TcpListener::bind(ANY_PORT).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let Ok(server) = TcpStream::connect(&target).await else { continue };
            let ((from_client, to_client), (from_server, to_server)) =
                (client.into_split(), server.into_split());
            tokio::spawn(forward(from_client, to_server));
            tokio::spawn(forward(from_server, to_client));
        }
    });
    address
}

async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (sender, mut in_flight) = tokio::sync::mpsc::unbounded_channel::<(Instant, Vec<u8>)>();
    tokio::spawn(async move {
        while let Some((arrival, bytes)) = in_flight.recv().await {
            sleep_until(arrival).await;
            _ = to.write_all(&bytes).await;
        }
    });
    let mut buffer = [0; 4096];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        _ = sender.send((Instant::now() + DELAY, buffer[..length].to_vec()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_reaches_a_distant_store_and_finds_a_distant_scheduler() {
    let store = free_address();
    let proxy = start_distant_proxy(store.clone()).await;
    let cluster = Cluster::start_with(1, |config| {
        config.server.addr = store.clone();
        config.server.advertise_addr = Some(proxy.clone());
    });
    let cluster = cluster.await;
    // The first scheduler is down, so the client must search.
    let schedulers = format!("{},{}", free_address(), start_distant_proxy(cluster.scheduler_addr()).await);
    let pd = poll("the scheduler is found", async || Pd::connect(&schedulers).await.ok()).await;
    let mut client = Client::new(pd, Options { timeout: TIMEOUT, ..Options::default() });
    assert_eq!(client.compare_and_swap("", b"k", None, b"v").await.unwrap(), (true, None));
    drop(client);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_waits_for_its_connection_follows_a_new_leader() {
    let mut cluster = Cluster::start(3).await;
    let mut client = cluster.client().await;
    let leader = leader_at(client.pd(), b"k").await;
    // The client caches the leader, but does not connect to it.
    kv::client::Link::region_end(&mut client, b"k").await.unwrap();
    let address = client.pd().store(leader.store_id).await.unwrap().address;
    let index = cluster.stores.iter().flatten().position(|store| store.addr.to_string() == address);
    cluster.stop_store(index.unwrap()).await;
    let _never_responds = TcpListener::bind(address).await.unwrap();
    assert_eq!(client.compare_and_swap("", b"k", None, b"v").await.unwrap(), (true, None));
    cluster.stop().await;
}
