//! `tinykv-ctl locks`: lists and resolves the locks of transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use client::Client;
use kv::client::{Call, Link, resolve_all, scan_locks};
use kv::codec::encode_key;
use kv::txn::time::physical_ms;
use proto::kvrpcpb::{BatchRollbackRequest, CheckTxnStatusRequest, LockInfo, Op, PessimisticRollbackRequest};
use runtime::page::age;
use runtime::text::{parse, readable};
use serde_json::json;

use crate::show::Printer;

#[derive(clap::Subcommand)]
pub(super) enum Command {
    /// Print locks in key order, each with the state of its transaction; changes nothing
    List {
        #[command(flatten)]
        selection: Selection,
        /// Maximum number of locks
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
    },
    /// Commit or roll back the locks of finished and expired transactions; exit status 1 if live ones remain
    Resolve {
        #[command(flatten)]
        selection: Selection,
        /// Roll back the transaction of --start-ts even if it is live. Its commit will then fail
        #[arg(long, requires = "start_ts")]
        force: bool,
    },
}

/// The arguments that select locks.
#[derive(clap::Args)]
pub(super) struct Selection {
    /// Start key (inclusive)
    #[arg(default_value = "")]
    start: String,
    /// End key (exclusive); empty means no upper bound
    #[arg(default_value = "")]
    end: String,
    /// Select only the locks of the transaction with this start timestamp
    #[arg(long)]
    start_ts: Option<u64>,
}

/// A scan of the selected locks, one page at a time.
struct Scan {
    /// The start key of the next page, or `None` after the last page.
    next: Option<Bytes>,
    end: Vec<u8>,
    start_ts: Option<u64>,
}

impl Scan {
    fn new(Selection { start, end, start_ts }: Selection) -> Result<Scan> {
        let (start_key, end_key) = (parse(&start)?, parse(&end)?);
        ensure!(
            end_key.is_empty() || start_key < end_key,
            "the start key {start:?} must be before the end key {end:?}"
        );
        Ok(Scan { next: Some(start_key.into()), end: end_key, start_ts })
    }

    async fn next_page(&mut self, client: &mut Client) -> Result<Option<Vec<LockInfo>>> {
        let is_in_range = |key: &[u8]| self.end.is_empty() || *key < *self.end;
        let Some(from) = self.next.take().filter(|from| is_in_range(from)) else { return Ok(None) };
        let (mut locks, next) = scan_locks(client, &from, self.start_ts.unwrap_or(u64::MAX)).await?;
        locks.retain(|lock| is_in_range(&lock.key) && self.start_ts.is_none_or(|ts| ts == lock.lock_version));
        self.next = next;
        Ok(Some(locks))
    }
}

pub(super) async fn run<W: Write>(
    command: Command,
    client: &mut Client,
    printer: &mut Printer<W>,
) -> Result<ExitCode> {
    match command {
        Command::List { selection, limit } => {
            list(Scan::new(selection)?, limit, client, printer).await.map(|()| ExitCode::SUCCESS)
        }
        Command::Resolve { selection, force } => resolve(Scan::new(selection)?, force, client, printer).await,
    }
}

async fn list<W: Write>(
    mut scan: Scan,
    limit: u32,
    client: &mut Client,
    printer: &mut Printer<W>,
) -> Result<()> {
    let (mut states, mut printed) = (BTreeMap::new(), 0);
    while let Some(locks) = scan.next_page(client).await? {
        let now_ms = physical_ms(client.pd().timestamp().await?);
        for lock in locks {
            if printed == limit {
                eprintln!(
                    "tinykv-ctl: there are more than {limit} locks: raise --limit, or narrow the range"
                );
                return Ok(());
            }
            printed += 1;
            let start_ts = lock.lock_version;
            let state = match states.get(&start_ts) {
                Some(state) => *state,
                None => transaction_state(client, &lock, now_ms).await?,
            };
            states.insert(start_ts, state);
            let (key, primary) = (readable(&lock.key), readable(&lock.primary_lock));
            let lock_age = Duration::from_millis(now_ms.saturating_sub(physical_ms(start_ts)));
            printer.print(
                format!(
                    "\"{key}\"   transaction {start_ts}   {state}   started {} ago   primary \"{primary}\"",
                    age(lock_age)
                ),
                json!({
                    "key": key, "start_ts": start_ts, "state": state,
                    "age_seconds": lock_age.as_secs_f64(), "primary": primary
                }),
            )?;
        }
    }
    Ok(())
}

/// Returns the state of the transaction that holds `lock`, such as `committed` or `rolled-back`, by querying
/// the transaction's primary key. `now_ms` is the current time, which decides whether the lock has expired.
async fn transaction_state(client: &mut Client, lock: &LockInfo, now_ms: u64) -> Result<&'static str> {
    // With a `current_ts` of 0, the store considers no lock expired, and so it writes nothing.
    let request = CheckTxnStatusRequest {
        primary_key: lock.primary_lock.clone(),
        lock_ts: lock.lock_version,
        ..CheckTxnStatusRequest::default()
    };
    let status = send(client, &lock.primary_lock, request).await?;
    let ttl_ms = match status.error {
        // The owner has not prewritten its primary key yet.
        Some(error) if error.txn_not_found.is_some() => lock.lock_ttl,
        Some(error) => {
            bail!(
                "cannot find out whether transaction {} has committed, because the store responded with this \
                 error: {}{}",
                lock.lock_version,
                error.abort,
                error.retryable
            )
        }
        None if status.commit_version > 0 => return Ok("committed"),
        None if status.lock_info.is_none() => return Ok("rolled-back"),
        None => status.lock_ttl,
    };
    Ok(if now_ms < physical_ms(lock.lock_version).saturating_add(ttl_ms) { "live" } else { "expired" })
}

async fn resolve<W: Write>(
    mut scan: Scan,
    force: bool,
    client: &mut Client,
    printer: &mut Printer<W>,
) -> Result<ExitCode> {
    let (mut resolved, mut live) = (0u64, 0u64);
    let caller_ts = client.pd().timestamp().await?;
    while let Some(locks) = scan.next_page(client).await? {
        let lock_count = locks.len() as u64;
        let mut remaining = resolve_all(client, locks, caller_ts).await?;
        if force {
            remaining = roll_back(client, remaining, caller_ts).await?;
        }
        resolved += lock_count - remaining.len() as u64;
        live += remaining.len() as u64;
    }
    let line = format!("locks resolved: {resolved}; locks of live transactions, left in place: {live}");
    printer.print(line, json!({ "resolved": resolved, "live": live }))?;
    Ok(if live == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Rolls back the live transactions that hold `locks`, and returns the locks that remain.
async fn roll_back(client: &mut Client, locks: Vec<LockInfo>, caller_ts: u64) -> Result<Vec<LockInfo>> {
    let (mut remaining, mut primaries) = (Vec::new(), BTreeSet::new());
    for lock in locks {
        let start_version = lock.lock_version;
        if lock.lock_type() == Op::PessimisticLock {
            // Such a lock may name an outdated primary key. Without the lock, the owner's prewrite fails.
            let keys = vec![lock.key.clone()];
            let request =
                PessimisticRollbackRequest { start_version, for_update_ts: u64::MAX, keys, context: None };
            if send(client, &lock.key, request).await?.errors.is_empty() {
                continue;
            }
        } else if primaries.insert((start_version, lock.primary_lock.clone())) {
            // The primary key decides the outcome. If the owner commits it first, the store rejects this
            // rollback, and the locks are committed below.
            let keys = vec![lock.primary_lock.clone()];
            let request = BatchRollbackRequest { start_version, keys, ..Default::default() };
            send(client, &lock.primary_lock, request).await?;
        }
        remaining.push(lock);
    }
    Ok(resolve_all(client, remaining, caller_ts).await?)
}

/// Sends an idempotent request to the region of the transactional key `key`, and retries it until the
/// timeout.
async fn send<C: Call>(client: &mut Client, key: &[u8], request: C) -> Result<C::Answer> {
    let mut attempts = 0;
    loop {
        match Link::send(client, &encode_key(key), request.clone()).await {
            Ok(response) => return Ok(response),
            Err(error) => ensure!(!error.is_refused && client.rest(attempts).await, "{}", error.why),
        }
        attempts += 1;
    }
}
