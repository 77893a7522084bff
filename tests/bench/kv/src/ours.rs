//! A TinyKV cluster of three stores and a scheduler, and its client.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use client::{Client, Options, TransactionError};
use kv::codec::encode_key;
use tools::local::{LocalCluster, LocalStore, Programs, Scheduler};
use tools::regions::Regions;

use crate::cluster::{self, Cluster, balance, until_ready};

const STORES: usize = 3;
const STORE: &str = "tinykv-server";
const SCHEDULER: &str = "tinyscheduler-server";

/// Three stores and their scheduler.
pub struct TinyKv {
    cluster: LocalCluster,
    directory: PathBuf,
}

/// Checks that the server programs exist. The error says what to build.
pub fn check(programs: &Path) -> Result<()> {
    for name in [STORE, SCHEDULER] {
        let path = programs.join(name);
        ensure!(
            path.is_file(),
            "cannot find {}: build it with `cargo build --release -p tinykv-server -p tinyscheduler-server`",
            path.display()
        );
    }
    Ok(())
}

impl TinyKv {
    /// Starts the scheduler and the stores, and waits until the region has a leader. `config` is the text of
    /// the stores' configuration file.
    pub async fn start(programs: &Path, directory: &Path, config: &str) -> Result<TinyKv> {
        let scheduler = Scheduler::Program(programs.join(SCHEDULER));
        let programs = Programs { store: programs.join(STORE), scheduler };
        let file = directory.join("store.toml");
        std::fs::write(&file, config).with_context(|| format!("cannot write {}", file.display()))?;
        let flags = ["--loglevel", "warn", "--config", &file.display().to_string()];
        let cluster = LocalCluster::start(programs, directory, STORES, &flags)?;
        until_ready("the TinyKV cluster", async || client(&cluster.scheduler).await).await?;
        Ok(TinyKv { cluster, directory: directory.to_owned() })
    }
}

impl Drop for TinyKv {
    fn drop(&mut self) {
        (0..STORES).for_each(|index| drop(self.cluster.stop_store(index)));
    }
}

/// Returns a client with its own connection, which has already cached the region and its leader.
async fn client(scheduler: &str) -> Result<Client> {
    let client = Client::connect(scheduler, Options::default()).await?;
    client.begin().await?.get(b"?").await?;
    Ok(client)
}

impl Cluster for TinyKv {
    type Client = Client;

    async fn client(&self) -> Result<Client> {
        client(&self.cluster.scheduler).await
    }

    async fn split(&self, key: Bytes) -> Result<()> {
        let pd = self.client().await?.pd().clone();
        Regions::new(pd, Duration::from_secs(30)).split(&[encode_key(&key).into()]).await?;
        Ok(())
    }

    fn pids(&self) -> Vec<u32> {
        self.cluster.stores().iter().filter_map(LocalStore::pid).collect()
    }

    fn directory(&self) -> &Path {
        &self.directory
    }
}

impl cluster::Client for Client {
    async fn put(&mut self, key: Bytes, value: Bytes) -> Result<()> {
        Ok(Client::put(self, "", &key, &value).await?)
    }

    async fn get(&mut self, key: Bytes) -> Result<usize> {
        Ok(Client::get(self, "", &key).await?.map_or(0, |value| value.len()))
    }

    async fn put_all(&mut self, pairs: Vec<(Bytes, Bytes)>) -> Result<()> {
        loop {
            let mut txn = self.begin().await?;
            pairs.iter().cloned().for_each(|(key, value)| txn.put(key, value));
            match txn.commit().await {
                Ok(_) => return Ok(()),
                // Another transaction committed first, so this one loses the write conflict.
                Err(TransactionError::Conflict(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn transfer(&mut self, from: Bytes, to: Bytes) -> Result<bool> {
        let mut txn = self.begin().await?;
        let found = txn.get_all(&[from.clone(), to.clone()]).await?;
        let (from_balance, to_balance) = (balance(found[0].as_ref())?, balance(found[1].as_ref())?);
        let amount = from_balance.min(1);
        txn.put(from, (from_balance - amount).to_string());
        txn.put(to, (to_balance + amount).to_string());
        match txn.commit().await {
            Ok(_) => Ok(true),
            Err(TransactionError::Conflict(_)) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    async fn get_all(&mut self, keys: Vec<Bytes>) -> Result<usize> {
        let mut txn = self.begin().await?;
        Ok(txn.get_all(&keys).await?.into_iter().flatten().count())
    }
}
