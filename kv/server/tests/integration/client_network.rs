//! Tests the client on a network that is slow or loses connections.

use std::time::Duration;

use client::{Client, Options, pd};
use tokio::runtime::{Builder, Runtime};
use tokio::task::spawn_blocking;

use crate::support::cluster::Cluster;
use crate::support::proxy::Proxy;
use crate::support::wait::{poll, until};
use crate::support::{assert_contains, site};

#[tokio::test(flavor = "multi_thread")]
async fn a_request_on_a_slow_link_is_not_cut_off() {
    // The value needs three seconds in each direction.
    let (proxy, value) = (Proxy::start(Some(100_000)).await, vec![7; 300_000]);
    let cluster = Cluster::start_with(1, |config| proxy.configure(config)).await;
    let raw = async {
        let mut client = cluster.client().await;
        client.put("", b"raw", &value).await.unwrap();
        assert!(client.get("", b"raw").await.unwrap().unwrap() == value);
    };
    let transactional = async {
        let client = cluster.client().await;
        let mut txn = client.begin().await.unwrap();
        txn.put("txn", &value);
        txn.commit().await.unwrap();
        assert!(client.begin().await.unwrap().get("txn").await.unwrap().unwrap() == value);
    };
    tokio::join!(raw, transactional);
    cluster.stop().await;
}

/// `client_faults` checks that the operation then succeeds on a new connection.
#[test]
fn a_silent_connection_is_closed_after_about_half_of_the_timeout() {
    let servers = Runtime::new().unwrap();
    let store = servers.block_on(Proxy::start(None));
    let cluster = servers.block_on(Cluster::start_with(1, |config| store.configure(config)));
    let scheduler = servers.block_on(Proxy::start_for(cluster.scheduler_addr(), None));
    for timeout in [Duration::from_secs(5), Options::default().timeout] {
        // The client has a runtime of its own, whose clock the test controls.
        Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let options = Options { timeout, ..Options::default() };
            let mut client =
                poll("a client", async || Client::connect(&scheduler.addr, options).await.ok()).await;
            let mut pd = client.pd().clone();
            until("both connections work", async || {
                client.get("", b"k").await.is_ok() && pd.timestamp().await.is_ok()
            })
            .await;
            let proxies = [store.clone(), scheduler.clone()];
            proxies.iter().for_each(|proxy| proxy.silence());
            tokio::time::pause();
            tokio::spawn(async move { tokio::join!(client.get("", b"k"), pd.timestamp()) });
            tokio::time::sleep(timeout * 3 / 5).await;
            // The clock stands still while a blocking task runs.
            let are_closed = move || {
                let open = proxies.iter().position(|proxy| !proxy.are_silent_connections_closed());
                open.map_or(Ok(()), |index| Err(format!("{timeout:?}: proxy {index} has one")))
            };
            spawn_blocking(|| site::until("the silent connections are closed", are_closed)).await.unwrap();
        });
    }
    servers.block_on(async { tokio::join!(store.close(), scheduler.close()) });
    servers.block_on(cluster.stop());
}

#[test]
fn a_connection_that_was_closed_between_two_calls_of_block_on_causes_no_unknown_outcome() {
    let (servers, program) =
        (Runtime::new().unwrap(), Builder::new_current_thread().enable_all().build().unwrap());
    let proxy = servers.block_on(Proxy::start(None));
    let cluster = servers.block_on(Cluster::start_with(1, |config| proxy.configure(config)));
    let mut client = program.block_on(cluster.client());
    for key in [b"a", b"b", b"c"] {
        assert_eq!(program.block_on(client.compare_and_swap("", key, None, b"v")).unwrap(), (true, None));
        servers.block_on(proxy.close());
        // The connection must count as idle. A longer pause changes nothing.
        std::thread::sleep(Duration::from_millis(200));
    }
    servers.block_on(cluster.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn client_errors_include_their_cause() {
    let mut cluster = Cluster::start(1).await;
    let mut default_client = cluster.client().await;
    let mut owner = default_client.begin().await.unwrap();
    owner.get_for_update("k").await.unwrap();
    let mut client =
        Client::new(default_client.pd().clone(), Options { timeout: Duration::ZERO, ..Options::default() });
    let mut blocked = poll("a transaction begins", async || client.begin().await.ok()).await;
    // The writer gets its route and its connection while the scheduler runs.
    until("a read succeeds", async || blocked.get("k").await.is_ok()).await;
    cluster.stop_scheduler().await;
    let is_refused = |error: pd::Error| error.to_string().contains("Connection refused");
    until("the scheduler's port is closed", async || client.pd().stores().await.is_err_and(is_refused)).await;
    blocked.put("k", "v");
    blocked.set_one_phase_commit(false);
    let errors =
        [blocked.commit().await.unwrap_err().to_string(), client.begin().await.err().unwrap().to_string()];
    errors.iter().for_each(|error| assert_contains(error, &["Connection refused"]));
    cluster.start_scheduler(1).await;
    cluster.stop().await;
}
