//! Helpers for tests that send requests of their own to a cluster of one store.

use client::Client;
use kv::client::Transaction;
use proto::kvrpcpb::Context;
use proto::recoverypb::KeyFormat;
use rpc::tikvpb::tikv_client::TikvClient;
use tonic::transport::Channel;

use super::cluster::Cluster;
use super::wait::{leader_at, until};

/// Sets `key` in a transaction.
pub async fn commit(client: &mut Client, key: &str, value: &[u8]) -> kv::client::Result<()> {
    let mut txn = Transaction::begin(client).await?;
    txn.put(key.to_owned(), value.to_vec());
    txn.commit().await.map(drop)
}

/// Reads `key` in a transaction.
pub async fn read(client: &mut Client, key: &str) -> Option<Vec<u8>> {
    Transaction::begin(client).await.unwrap().get(key.as_bytes()).await.unwrap().map(Vec::from)
}

impl Cluster {
    /// Waits until the region that holds `key` serves reads. Returns a gRPC connection to the store, and the
    /// request context for that region.
    pub async fn direct(&self, key: &[u8]) -> (TikvClient<Channel>, Option<Context>) {
        let mut client = self.client().await;
        client.get("", key).await.unwrap();
        let peer = Some(leader_at(client.pd(), key).await);
        let region = client.pd().region_at(key).await.unwrap().region;
        let context = Context { region_id: region.id, region_epoch: region.region_epoch, peer, term: 0 };
        let address = format!("http://{}", self.stores[0].as_ref().unwrap().addr);
        (TikvClient::connect(address).await.unwrap(), Some(context))
    }

    /// Returns the key format that the scheduler has stored.
    pub async fn key_format(&self) -> KeyFormat {
        self.client().await.pd().claim_key_format(KeyFormat::Undecided, false).await.unwrap()
    }

    /// Overrides the cluster's key format, which says whether it allows raw requests, transactional ones, or
    /// both (`Mixed`). With `Mixed`, a test can store both kinds of data, as it could in an old release that
    /// had no such check.
    pub async fn set_key_format(&self, format: KeyFormat) {
        self.client().await.pd().claim_key_format(format, true).await.unwrap();
    }

    /// Simulates an upgrade from an older release, and returns a new client.
    pub async fn upgrade(&mut self) -> Client {
        self.stop_as_older_release().await;
        self.start_store(0).await;
        self.client().await
    }

    /// Stops the store, and resets the key format to "undecided". Older releases did not record whether a
    /// cluster holds raw or transactional keys.
    pub async fn stop_as_older_release(&mut self) {
        self.stop_store(0).await;
        self.set_key_format(KeyFormat::Undecided).await;
    }

    /// Runs the stopped store with a short version life, until the GC safe point has passed the current time
    /// and `is_collected` holds. Then restarts it with the default life, so that no transaction of the test
    /// has to finish in a short time. Returns a new client.
    pub async fn collect_garbage(
        &mut self,
        mut is_collected: impl AsyncFnMut(&mut Client) -> bool,
    ) -> Client {
        self.start_store_with(0, |config| config.server.version_life_ms = 200).await;
        let mut client = self.client().await;
        let now = client.pd().timestamp().await.unwrap();
        until("the safe point advances", async || client.pd().gc_safe_point().await.unwrap() > now).await;
        until("the garbage is collected", async || is_collected(&mut client).await).await;
        self.stop_store(0).await;
        self.start_store(0).await;
        self.client().await
    }
}
