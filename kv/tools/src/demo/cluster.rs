//! The demo's cluster: starting it, querying it, and printing its addresses.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use client::{Client, Options};

use crate::local::{LocalCluster, Programs, Scheduler};

/// The timeout for a restarted store to catch up, and for other waits of the demo.
pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// A key that stays in the first region when the demo splits it. That region also holds the bank accounts.
pub(super) const FIRST_REGION_KEY: &[u8] = b"any";

/// The local cluster that the demo runs. It comes with a record of the acknowledged writes, so that the demo
/// can check that none is lost.
pub(super) struct Demo {
    pub cluster: LocalCluster,
    /// The time that the cluster took to start.
    pub startup_time: Duration,
    /// The writes that the cluster has acknowledged.
    pub acknowledged: BTreeMap<String, String>,
}

impl Demo {
    pub(super) fn start(dir: &std::path::Path, etcd: bool) -> Result<Demo> {
        let started = Instant::now();
        let mut programs = Programs::beside_current_exe()?;
        if let Scheduler::Program(program) = &programs.scheduler
            && etcd
        {
            programs.scheduler = Scheduler::Elected(program.clone());
        }
        let cluster = LocalCluster::start(programs, dir, 3, &[])?;
        Ok(Demo { cluster, startup_time: started.elapsed(), acknowledged: BTreeMap::new() })
    }

    pub(super) fn print_addresses(&self) {
        let schedulers: Vec<&str> = self.cluster.scheduler.split(',').collect();
        let one_or_three_schedulers =
            if schedulers.len() > 1 { "Three schedulers on etcd," } else { "A scheduler" };
        println!("{one_or_three_schedulers} and three stores on this machine\n");
        for scheduler in schedulers {
            println!("  scheduler   {scheduler}   status page http://{scheduler}/");
        }
        for store in self.cluster.stores() {
            println!(
                "  store {store_number}     {store_address}   status page http://{status_address}/",
                store_number = store.number,
                store_address = store.addr,
                status_address = store.status_addr
            );
        }
        println!();
    }

    pub(super) async fn client(&self) -> Result<Client> {
        // Only this program writes its keys, so retrying a put with an unknown outcome is safe.
        // Each key has only one writer, so a put whose store is killed may be repeated.
        let options = Options { repeat_unknown: true, ..Options::default() };
        Ok(Client::connect(&self.cluster.scheduler, options).await?)
    }

    /// Returns the index of the store that leads the region containing the raw key `key`. Waits until that
    /// region has elected a leader, and the scheduler has learned of it. Until then, the scheduler may name a
    /// store that the demo has killed.
    pub(super) async fn leader_index(&self, client: &mut Client, key: &[u8]) -> Result<usize> {
        client.get("", key).await?;
        let started_at = Instant::now();
        while started_at.elapsed() < WAIT_TIMEOUT {
            let region = client.pd().region_at(key).await?;
            if let Some(leader) = region.leader {
                let store = client.pd().store(leader.store_id).await?;
                let index = self
                    .cluster
                    .index_of(&store.address)
                    .context("the region's leader is not on a store that the demo started")?;
                if self.cluster.stores()[index].pid().is_some() {
                    return Ok(index);
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        bail!("timed out waiting for the scheduler to learn which store leads the region")
    }

    /// Waits until the predicate `predicate` returns `true` for the number of regions that have a peer on the
    /// store `store_id`.
    pub(super) async fn wait_for_region_count(
        &self,
        client: &mut Client,
        store_id: u64,
        predicate: impl Fn(usize) -> bool,
    ) -> Result<()> {
        let started_at = Instant::now();
        while started_at.elapsed() < WAIT_TIMEOUT {
            let regions = client.pd().all_regions().await?;
            let on_store =
                regions.iter().filter(|info| info.region.peers.iter().any(|peer| peer.store_id == store_id));
            if predicate(on_store.count()) {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        bail!("timed out waiting for regions to move to or from the store with id {store_id}")
    }

    pub(super) async fn store_id(&self, client: &mut Client, index: usize) -> Result<u64> {
        let address = self.cluster.stores()[index].addr.to_string();
        let stores = client.pd().stores().await?;
        let found = stores.iter().find(|store| store.address == address);
        Ok(found.context("the store has not registered with the scheduler")?.id)
    }

    pub(super) fn print_usage_hints(&self) {
        println!("\nThe cluster keeps running until Ctrl-C. In another terminal, try:\n");
        println!("  export TINYKV_SCHEDULER={}", self.cluster.scheduler);
        let ctl = std::env::current_exe().unwrap_or_default().with_file_name("tinykv-ctl");
        let ctl = ctl.strip_prefix(std::env::current_dir().unwrap_or_default()).unwrap_or(&ctl);
        let ctl = std::path::Path::new(".").join(ctl);
        for command in ["put hello world", "scan before-02 --limit 5", "stores"] {
            println!("  {} {command}", ctl.display());
        }
        let page = self.cluster.scheduler.split(',').next().unwrap_or_default();
        println!("\nTo see the scheduler's status page, open this address in a browser: http://{page}/");
    }
}
