//! Tests of transactions. They run first in one region, and then across several regions while the regions
//! split and change their leaders. In the bank transfer workload, about half of the transactions are
//! pessimistic.

use std::time::Instant;

use tikv_client::{Transaction, TransactionClient, TransactionOptions};

use crate::support::{KILL_TEST_DURATION, Result, change_regions, check, config, ctl};

/// The number of accounts. Each starts with a balance of 100.
const ACCOUNTS: u64 = 20;
/// The maximum number of attempts for a transaction that keeps conflicting.
const ATTEMPTS: usize = 200;

/// Runs all transactional scenarios.
pub async fn run(scheduler: String) -> Result<()> {
    let client = TransactionClient::new_with_config(vec![scheduler], config()).await?;
    reads_and_writes(&client).await?;
    conflicts(&client).await?;
    open_accounts(&client).await?;
    sum(&client, "transfers in one region").await?;
    ctl(&["region", "split", "--txn", "account-08", "account-12", "txn-m"])?;
    reads_and_writes(&client).await?;
    conflicts(&client).await?;
    sum(&client, "transfers across four regions").await?;
    check_during_region_changes(&client).await?;
    crate::pessimistic::run(&client).await?;
    crate::limits::txn(&client).await
}

/// Runs transactions that move money between accounts while the parent process kills stores.
pub async fn run_during_kills(scheduler: String) -> Result<()> {
    let client = TransactionClient::new_with_config(vec![scheduler], config()).await?;
    open_accounts(&client).await?;
    ctl(&["region", "split", "--txn", "account-05", "account-10"])?;
    let started_at = Instant::now();
    let run_transfers = async |mut round: u64| {
        while started_at.elapsed() < KILL_TEST_DURATION {
            transfer_and_count(&client, round).await?;
            round += 1;
        }
        Result::Ok(round)
    };
    let rounds = tokio::try_join!(run_transfers(0), run_transfers(1), run_transfers(2))?;
    println!(
        "  {} concurrent bank transfers ran while stores were killed, and the total balance stayed the same",
        rounds.0 + rounds.1 + rounds.2 - 3
    );
    Ok(())
}

async fn begin(client: &TransactionClient) -> Result<Transaction> {
    Ok(client.begin_optimistic().await?)
}

async fn reads_and_writes(client: &TransactionClient) -> Result<()> {
    let before = client.current_timestamp().await?;
    let mut txn = begin(client).await?;
    let long_value = vec![b'x'; 3000];
    for n in 0..30 {
        txn.put(format!("txn-{n:02}"), long_value.clone()).await?;
    }
    txn.put("txn-zz".to_owned(), "end").await?;
    txn.commit().await?;

    let mut txn = begin(client).await?;
    check("commit, get", txn.get("txn-07".to_owned()).await?, Some(long_value))?;
    let keys: Vec<String> = (0..40).map(|n| format!("txn-{n:02}")).collect();
    check("batch_get", txn.batch_get(keys).await?.count(), 30)?;
    let range = "txn-10".to_owned().."txn-20".to_owned();
    check("scan", txn.scan(range.clone(), 100).await?.count(), 10)?;
    check("scan_keys", txn.scan_keys(range.clone(), 100).await?.count(), 10)?;
    check("scan_reverse", txn.scan_reverse(range, 100).await?.count(), 10)?;
    txn.delete("txn-zz".to_owned()).await?;
    txn.commit().await?;
    let mut now = client.snapshot(client.current_timestamp().await?, TransactionOptions::new_optimistic());
    check("delete", now.get("txn-zz".to_owned()).await?, None)?;
    let mut old_snapshot = client.snapshot(before, TransactionOptions::new_optimistic());
    let found = old_snapshot.get("txn-07".to_owned()).await?.map(|value| value.len());
    check("a read from an earlier snapshot", found, None)?;

    let mut txn = begin(client).await?;
    for n in 0..30 {
        txn.delete(format!("txn-{n:02}")).await?;
    }
    txn.commit().await?;
    Ok(())
}

async fn conflicts(client: &TransactionClient) -> Result<()> {
    let (mut first_txn, mut second_txn) = (begin(client).await?, begin(client).await?);
    first_txn.put("txn-c".to_owned(), "one").await?;
    second_txn.put("txn-c".to_owned(), "other").await?;
    first_txn.commit().await?;
    check("the second of two conflicting commits fails", second_txn.commit().await.is_err(), true)?;
    second_txn.rollback().await?;
    let mut txn = begin(client).await?;
    let rejected = match txn.insert("txn-c".to_owned(), "again").await {
        Ok(()) => txn.commit().await.is_err(),
        Err(_) => true,
    };
    check("inserting an existing key fails", rejected, true)?;
    txn.rollback().await?;
    let mut txn = begin(client).await?;
    txn.lock_keys(["txn-c".to_owned()]).await?;
    txn.put("txn-d".to_owned(), "1").await?;
    txn.commit().await?;
    let mut txn = begin(client).await?;
    check("a key that was only locked", txn.get("txn-c".to_owned()).await?, Some(b"one".to_vec()))?;
    txn.rollback().await?;
    Ok(())
}

fn account(number: u64) -> String {
    format!("account-{number:02}")
}

fn balance(value: Option<Vec<u8>>) -> Result<u64> {
    Ok(String::from_utf8(value.ok_or("an account is missing")?)?.parse()?)
}

async fn open_accounts(client: &TransactionClient) -> Result<()> {
    let mut txn = begin(client).await?;
    for number in 0..ACCOUNTS {
        txn.put(account(number), "100").await?;
    }
    txn.commit().await?;
    Ok(())
}

async fn transfer(client: &TransactionClient, from: u64, to: u64) -> Result<()> {
    let is_pessimistic = from.is_multiple_of(2);
    let mut txn = if is_pessimistic { client.begin_pessimistic().await? } else { begin(client).await? };
    let result = transfer_one_unit(&mut txn, from, to, is_pessimistic).await;
    if result.is_err() {
        // Roll back, so that other transactions need not wait for these locks.
        let _ = txn.rollback().await;
    }
    result
}

async fn transfer_one_unit(txn: &mut Transaction, from: u64, to: u64, is_pessimistic: bool) -> Result<()> {
    let mut read = async |number: u64| {
        let key = account(number);
        balance(if is_pessimistic { txn.get_for_update(key).await? } else { txn.get(key).await? })
    };
    let (from_balance, to_balance) = (read(from).await?, read(to).await?);
    if from_balance > 0 && from != to {
        txn.put(account(from), (from_balance - 1).to_string()).await?;
        txn.put(account(to), (to_balance + 1).to_string()).await?;
    }
    txn.commit().await?;
    Ok(())
}

/// Retries `operation` until it succeeds, at most `ATTEMPTS` times in total. Retries are needed because
/// `tikv-client` waits only 1.5 seconds for a lock to be released or for a region to elect a leader.
async fn with_retries<T, F: Future<Output = Result<T>>>(operation: impl Fn() -> F) -> Result<T> {
    let mut attempts = 1;
    loop {
        match operation().await {
            Err(error) if attempts == ATTEMPTS => return Err(error),
            Err(_) => attempts += 1,
            result => return result,
        }
    }
}

async fn sum(client: &TransactionClient, description: &str) -> Result<()> {
    for round in 0..30 {
        with_retries(|| transfer(client, round % ACCOUNTS, round * 7 % ACCOUNTS)).await?;
    }
    check(description, with_retries(|| total(client)).await?, 100 * ACCOUNTS)
}

async fn total(client: &TransactionClient) -> Result<u64> {
    let mut txn = begin(client).await?;
    let pairs = txn.scan("account-".to_owned().."account-~".to_owned(), 100).await;
    txn.rollback().await?;
    pairs?.map(|pair| balance(Some(pair.1))).sum()
}

async fn check_during_region_changes(client: &TransactionClient) -> Result<()> {
    let changes = tokio::task::spawn_blocking(|| change_regions("--txn", "account-0"));
    let mut rounds = 0;
    while !changes.is_finished() || rounds < 50 {
        transfer_and_count(client, rounds).await?;
        rounds += 1;
    }
    changes.await??;
    check("transfers during six splits and leader transfers", true, true)
}

async fn transfer_and_count(client: &TransactionClient, round: u64) -> Result<()> {
    with_retries(|| transfer(client, round % ACCOUNTS, (round * 3 + 1) % ACCOUNTS)).await?;
    let found = with_retries(|| total(client)).await?;
    if found != 100 * ACCOUNTS {
        return Err(format!("the accounts hold {found} in total, but should hold {}", 100 * ACCOUNTS).into());
    }
    Ok(())
}
