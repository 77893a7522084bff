//! Crosses the client's operations with faults. The faults pull its time limits in opposite directions: a slow
//! link needs them long, and a dead connection or a frozen leader needs them short.
//!
//! With `TIMED=1`, which `make test-full` sets, each operation must succeed within a short timeout and within the
//! default one. That needs an idle machine.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::{Client, Options};
use futures_util::future::join_all;
use launcher::Signal;
use tokio::task::block_in_place;

use crate::support::cluster::Cluster;
use crate::support::proxy::Proxy;
use crate::support::site::{self, Site};
use crate::support::wait::{TIMEOUT, until};

const SHORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest time for which the client waits for the response to a ping.
const PING_TIMEOUT: Duration = Duration::from_secs(5);
const SLOW_LINK: &str = "slow link";
const SLOW_BYTES_PER_SECOND: u32 = 100_000;
/// On the slow link, the larger value takes more than half of the short timeout.
const VALUE_BYTES: [usize; 2] = [10, 300_000];

#[derive(Clone, Copy, Debug)]
enum Operation {
    Get,
    Scan,
    Put,
    CompareAndSwap,
    ReadInTransaction,
    Commit,
    LockAndCommit,
}

/// One cell of the table, with a client and keys of its own.
struct Case {
    name: String,
    operation: Operation,
    value: Vec<u8>,
    client: Client,
    runs: u32,
}

impl Case {
    /// Stores the values that the operation reads, and runs it once, which opens its connections.
    async fn prepare(&mut self) -> Result<()> {
        match self.operation {
            Operation::Get | Operation::Scan => {
                self.client.put("", self.name.as_bytes(), &self.value).await?
            }
            Operation::ReadInTransaction => {
                let mut txn = self.client.begin().await?;
                txn.put(&self.name, &self.value);
                txn.commit().await?;
            }
            _ => {}
        }
        self.run().await
    }

    async fn run(&mut self) -> Result<()> {
        self.runs += 1;
        let (client, value) = (&mut self.client, &self.value);
        let (key, new_key) = (self.name.as_bytes(), format!("{} {}", self.name, self.runs).into_bytes());
        match self.operation {
            Operation::Get => ensure!(client.get("", key).await?.unwrap() == value),
            Operation::Scan => ensure!(client.scan("", key, b"", 1).await?[0].1 == value),
            Operation::Put => client.put("", &new_key, value).await?,
            Operation::CompareAndSwap => ensure!(client.compare_and_swap("", &new_key, None, value).await?.0),
            Operation::ReadInTransaction => ensure!(client.begin().await?.get(key).await?.unwrap() == value),
            Operation::Commit | Operation::LockAndCommit => {
                let mut txn = client.begin().await?;
                if let Operation::LockAndCommit = self.operation {
                    txn.set_one_phase_commit(false);
                    txn.get_for_update(&new_key).await?;
                }
                txn.put(&new_key, value);
                txn.commit().await?;
            }
        }
        Ok(())
    }
}

/// Runs all cases on the cluster of `scheduler` after `start_fault`, and returns their failures.
async fn run_cases(fault: &str, scheduler: &str, start_fault: impl FnOnce()) -> Vec<String> {
    use Operation::*;
    let mut cases = Vec::new();
    let is_timed = std::env::var_os("TIMED").is_some();
    for timeout in if is_timed { vec![SHORT_TIMEOUT, Options::default().timeout] } else { vec![TIMEOUT] } {
        for operation in [Get, Scan, Put, CompareAndSwap, ReadInTransaction, Commit, LockAndCommit] {
            for bytes in VALUE_BYTES {
                let client =
                    Client::connect(scheduler, Options { timeout, ..Options::default() }).await.unwrap();
                let name = format!("{fault}, {operation:?} of {bytes} bytes, timeout {timeout:?}");
                cases.push(Case { name, operation, value: vec![7; bytes], client, runs: 0 });
            }
        }
    }
    let prepare =
        async |case: &mut Case| until(&case.name.clone(), async || case.prepare().await.is_ok()).await;
    join_all(cases.iter_mut().map(prepare)).await;
    start_fault();
    // A NAT forgets only a connection that is idle.
    tokio::time::sleep(Duration::from_millis(200)).await;
    let run = async |case: &mut Case| {
        let started_at = Instant::now();
        let error = case.run().await.err()?;
        // A slow machine stretches an upload, and a ping waits behind it. Only this operation cannot be repeated.
        let may_be_ping = fault == SLOW_LINK
            && matches!(case.operation, CompareAndSwap)
            && started_at.elapsed() > PING_TIMEOUT;
        let is_unknown = matches!(error.downcast_ref(), Some(client::Error::Unknown(_)));
        (is_timed || !(may_be_ping && is_unknown)).then(|| format!("{}: {error}", case.name))
    };
    join_all(cases.iter_mut().map(run)).await.into_iter().flatten().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_survives_every_fault() {
    let mut failures = Vec::new();
    // The last column says whether the connections to the store and to the scheduler die.
    for (fault, bytes_per_second, is_killed) in [
        (SLOW_LINK, Some(SLOW_BYTES_PER_SECOND), [false, false]),
        ("dead connection to the store", None, [true, false]),
        ("dead connections to both servers", None, [true, true]),
    ] {
        let store = Proxy::start(bytes_per_second).await;
        let cluster = Cluster::start_with(1, |config| store.configure(config)).await;
        let scheduler = Proxy::start_for(cluster.scheduler_addr(), None).await;
        let targets = [&store, &scheduler].into_iter().zip(is_killed).filter(|(_, is_killed)| *is_killed);
        failures.extend(
            run_cases(fault, &scheduler.addr, || targets.for_each(|(proxy, _)| proxy.silence())).await,
        );
        tokio::join!(store.close(), scheduler.close());
        cluster.stop().await;
    }
    let site = block_in_place(|| Site::start(3, "--manual"));
    let freeze_leader = || {
        let leader = site::until("the scheduler knows the leader", || {
            let peers = site.json("region list")?[0]["peers"].take();
            let leader = peers.as_array().unwrap().iter().find(|peer| peer["role"] == "leader");
            leader.map(|peer| peer["store"].clone()).ok_or_else(|| peers.to_string())
        });
        site.signal(&format!("store{leader}"), Signal::STOP);
    };
    failures.extend(run_cases("frozen leader", site.address(2379), freeze_leader).await);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
