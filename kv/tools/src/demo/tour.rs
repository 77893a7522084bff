//! The steps of the demonstration. Each prints a line, and fails if the cluster loses data.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use clap::ValueEnum;
use client::Client;
use runtime::text::readable;

use super::cluster::{Demo, FIRST_REGION_KEY, WAIT_TIMEOUT};
use crate::bank::Bank;
use crate::regions::Regions;

/// The number of keys written before the leader is killed.
const KEYS_BEFORE_KILL: usize = 300;
/// The number of keys that the demo writes when it kills the leader: half before the kill and half after it.
/// Other steps write a fraction of this number.
const KEYS_AROUND_KILL: usize = 300;
/// The bank accounts between which the demo transfers money in its last step, to show transactions.
const BANK: Bank = Bank { accounts: 50, balance: 100 };
/// The number of concurrent clients that transfer money.
const TRANSFER_CLIENTS: u64 = 4;

/// The latest part of the course that has been implemented. Each later part enables more steps of the demo.
#[derive(Clone, Copy, PartialEq, PartialOrd, ValueEnum)]
pub(super) enum Part {
    /// Demonstrate only the replication of one region.
    #[value(name = "2b")]
    Replicas,
    /// Also demonstrate region splits and leader transfers.
    #[value(name = "3b")]
    Regions,
    /// Also demonstrate adding and decommissioning stores.
    #[value(name = "3c")]
    Placement,
    /// Run the whole demo, including transactions.
    #[value(name = "4c")]
    Transactions,
}

impl Demo {
    /// Runs the steps of the demo that work once the course is implemented up to and including `part`.
    pub(super) async fn run(&mut self, part: Part) -> Result<()> {
        let mut client = self.client().await?;
        let started_at = Instant::now();
        let leader = self.leader_index(&mut client, FIRST_REGION_KEY).await?;
        print_step(
            "Start",
            &format!(
                "the stores are ready after {}; store {} is elected leader {} later",
                format_seconds(self.startup_time),
                leader + 1,
                format_seconds(started_at.elapsed())
            ),
        );
        let elapsed = self.write_keys(&mut client, "before", KEYS_BEFORE_KILL).await?;
        print_step(
            "Write",
            &format!(
                "{KEYS_BEFORE_KILL} keys written in {}, each fsynced by a majority before it was acknowledged",
                format_seconds(elapsed)
            ),
        );
        if part >= Part::Regions {
            self.split_while_writing(&mut client, leader).await?;
        }
        let killed = self.kill_while_writing(&mut client).await?;
        self.check_acknowledged(&mut client).await?;
        if self.cluster.scheduler.contains(',') {
            self.kill_scheduler(&mut client).await?;
        }
        self.restart_store(killed)?;
        self.check_acknowledged(&mut client).await?;
        if part >= Part::Placement {
            self.replace_store(&mut client, killed).await?;
            self.check_acknowledged(&mut client).await?;
        }
        if part >= Part::Transactions {
            self.transfer_money(&mut client).await?;
        }
        println!("\nNo acknowledged write was lost.");
        Ok(())
    }

    async fn write_keys(&mut self, client: &mut Client, name: &str, count: usize) -> Result<Duration> {
        let started_at = Instant::now();
        for number in 0..count {
            let (key, value) = (format!("{name}-{number:04}"), format!("value {number}"));
            client.put("", key.as_bytes(), value.as_bytes()).await?;
            self.acknowledged.insert(key, value);
        }
        Ok(started_at.elapsed())
    }

    /// Splits the cluster's region in two, and transfers the leadership of the second half to another store.
    /// Writes keys after each of the two changes. `leader` is the index of the store that leads the region
    /// before the split.
    async fn split_while_writing(&mut self, client: &mut Client, leader: usize) -> Result<()> {
        let mut regions = Regions::new(client.pd().clone(), WAIT_TIMEOUT);
        // A boundary that is an encoded key keeps the cluster open for the transactions that follow.
        let key: Bytes = kv::codec::encode_key(b"before-0").into();
        let parts = regions.split(std::slice::from_ref(&key)).await?;
        self.write_keys(client, "amid", KEYS_AROUND_KILL / 4).await?;
        let half = parts
            .iter()
            .find(|part| part.start_key == key)
            .context("no region starts at the split key after the split")?;
        let next = (leader + 1) % self.cluster.stores().len();
        let target_store = self.store_id(client, next).await?;
        let started_at = Instant::now();
        regions.transfer_leader(half.id, target_store).await?;
        self.write_keys(client, "before-moved", KEYS_AROUND_KILL / 4).await?;
        print_step(
            "Split",
            &format!(
                "the region is split in two; store {} leads the second half after {}",
                next + 1,
                format_seconds(started_at.elapsed())
            ),
        );
        Ok(())
    }

    /// Kills the leader of the region that receives the writes, and measures how long the next write waits.
    /// Returns the index of the killed store.
    async fn kill_while_writing(&mut self, client: &mut Client) -> Result<usize> {
        self.write_keys(client, "during-1", KEYS_AROUND_KILL / 2).await?;
        let leader = self.leader_index(client, b"during").await?;
        self.cluster.kill_store(leader)?;
        print_step("Kill", &format!("kill -9 for store {}, the leader, during writes", leader + 1));
        let started_at = Instant::now();
        self.write_keys(client, "during-2", 1).await?;
        let gap = started_at.elapsed();
        self.write_keys(client, "during-3", KEYS_AROUND_KILL / 2).await?;
        let next = self.leader_index(client, b"during").await?;
        print_step(
            "",
            &format!("writes resume after {}; store {} is the new leader", format_seconds(gap), next + 1),
        );
        Ok(leader)
    }

    /// Kills the scheduler's leader, and checks that the new leader allocates a later timestamp.
    async fn kill_scheduler(&mut self, client: &mut Client) -> Result<()> {
        let (before, leader) = (client.pd().timestamp().await?, client.pd().leader());
        self.cluster.kill_scheduler(&leader)?;
        print_step("Kill", &format!("kill -9 for the leading scheduler at {leader}"));
        let started_at = Instant::now();
        self.write_keys(client, "unled", KEYS_AROUND_KILL / 4).await?;
        let next = loop {
            match client.pd().timestamp().await {
                Ok(next) => break next,
                Err(error) if started_at.elapsed() > WAIT_TIMEOUT => return Err(error.into()),
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        };
        if next <= before {
            bail!("the timestamp went backwards from {before} to {next}");
        }
        let (elapsed, leader) = (format_seconds(started_at.elapsed()), client.pd().leader());
        print_step(
            "",
            &format!(
                "writes continue; the scheduler at {leader} leads after {elapsed}, and timestamps still \
                 increase"
            ),
        );
        Ok(())
    }

    async fn check_acknowledged(&self, client: &mut Client) -> Result<()> {
        let found = client.scan("", b"", b"", 10_240).await?;
        let found: BTreeMap<_, _> = found.into_iter().collect();
        for (key, value) in &self.acknowledged {
            match found.get(key.as_bytes()) {
                Some(found) if found == value.as_bytes() => {}
                Some(found) => {
                    bail!(
                        "the key {key} has the value {:?}, but a write of {value:?} was acknowledged",
                        readable(found)
                    )
                }
                None => bail!("the key {key} is missing, but its write was acknowledged"),
            }
        }
        print_step(
            "Check",
            &format!(
                "all {} acknowledged keys were read back with the correct values",
                self.acknowledged.len()
            ),
        );
        Ok(())
    }

    fn restart_store(&mut self, index: usize) -> Result<()> {
        let elapsed = self.cluster.start_store(index)?;
        let started_at = Instant::now();
        let applied = |index: usize| self.cluster.stores()[index].applied_index_sum().ok();
        let other = (index + 1) % self.cluster.stores().len();
        while started_at.elapsed() < WAIT_TIMEOUT {
            if let (Some(restarted_index), Some(other_index)) = (applied(index), applied(other))
                && restarted_index >= other_index
            {
                let (ready_after, caught_up_after) =
                    (format_seconds(elapsed), format_seconds(elapsed + started_at.elapsed()));
                print_step(
                    "Restart",
                    &format!(
                        "store {} is ready after {ready_after}, and has caught up after {caught_up_after}",
                        index + 1
                    ),
                );
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        bail!("store {} has not caught up with the other stores in time", index + 1)
    }

    /// Adds a fourth store, and decommissions the store at `index`.
    async fn replace_store(&mut self, client: &mut Client, index: usize) -> Result<()> {
        let started_at = Instant::now();
        let new_store = tokio::task::block_in_place(|| self.cluster.add_store())?;
        let new_store_id = self.store_id(client, new_store).await?;
        self.wait_for_region_count(client, new_store_id, |regions| regions > 0).await?;
        let elapsed = format_seconds(started_at.elapsed());
        print_step(
            "Join",
            &format!("store {} joins, and has its first region after {elapsed}", new_store + 1),
        );
        let started_at = Instant::now();
        let leaving_store_id = self.store_id(client, index).await?;
        print_step("Leave", &format!("store {} is decommissioned while writes continue", index + 1));
        client.pd().set_leaving(leaving_store_id, true).await?;
        self.write_keys(client, "amid-moves", KEYS_AROUND_KILL / 2).await?;
        // Use the id: once the store is empty, the scheduler marks it as a tombstone and no longer lists it.
        self.wait_for_region_count(client, leaving_store_id, |regions| regions == 0).await?;
        let elapsed = format_seconds(started_at.elapsed());
        print_step("", &format!("the store has no regions left after {elapsed}"));
        self.cluster.kill_store(index)
    }

    /// Transfers money between accounts in transactions, while the leader's store is killed.
    async fn transfer_money(&mut self, client: &mut Client) -> Result<()> {
        BANK.create_accounts(client).await?;
        let started_at = Instant::now();
        let (is_done, mut tasks) = (Arc::new(AtomicBool::new(false)), Vec::new());
        for client_number in 0..TRANSFER_CLIENTS {
            let (mut client, is_done) = (self.client().await?, is_done.clone());
            tasks.push(tokio::spawn(async move {
                let mut committed = 0;
                for round in client_number.. {
                    if is_done.load(Ordering::Relaxed) {
                        break;
                    }
                    let (from, to) = (round * 7 % BANK.accounts, round * 11 % BANK.accounts);
                    committed += u64::from(Bank::transfer(&mut client, (from, to), 10, None).await.is_ok());
                }
                committed
            }));
        }
        let leader = self.leader_index(client, FIRST_REGION_KEY).await?;
        tokio::time::sleep(Duration::from_millis(300)).await;
        self.cluster.kill_store(leader)?;
        let balances = BANK.balances(client).await?;
        tokio::time::sleep(Duration::from_millis(300)).await;
        is_done.store(true, Ordering::Relaxed);
        let mut transfers = 0;
        for task in tasks {
            transfers += task.await?;
        }
        print_step(
            "Transfer",
            &format!(
                "{transfers} transactions between {} accounts in {}",
                BANK.accounts,
                format_seconds(started_at.elapsed())
            ),
        );
        print_step("", &format!("kill -9 for store {} during the transactions", leader + 1));
        for balances in [balances, BANK.balances(client).await?] {
            let sum: u64 = balances.iter().sum();
            if sum != BANK.sum() {
                bail!("the accounts total {sum}, but totalled {} at the start", BANK.sum());
            }
        }
        print_step(
            "",
            &format!(
                "the accounts total {}, as at the start, both during and after the transactions",
                BANK.sum()
            ),
        );
        self.cluster.start_store(leader)?;
        Ok(())
    }
}

fn print_step(name: &str, description: &str) {
    println!("  {name:<10}{description}");
}

fn format_seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}
