//! Tests pessimistic transactions, which are the default in `tikv-client`. The tests cover inserts, deadlock
//! detection, and many transactions that wait for the lock on one counter.

use std::time::{Duration, Instant};

use tikv_client::{CheckLevel, Transaction, TransactionClient, TransactionOptions};

use crate::support::{Result, check, ctl};

/// The number of concurrent tasks that increment the shared counter. Each does so `INCREMENTS` times.
const TASKS: u64 = 8;
const INCREMENTS: u64 = 25;

/// Runs all tests of pessimistic transactions against the cluster that `client` is connected to.
pub async fn run(client: &TransactionClient) -> Result<()> {
    ctl(&["region", "split", "--txn", "lock-m"])?;
    insert(client).await?;
    deadlock(client).await?;
    expired_lock(client).await?;
    counter(client).await
}

async fn begin(client: &TransactionClient) -> tikv_client::Result<Transaction> {
    client.begin_with_options(TransactionOptions::default().drop_check(CheckLevel::None)).await
}

async fn insert(client: &TransactionClient) -> Result<()> {
    let mut txn = begin(client).await?;
    txn.insert("lock-new".to_owned(), vec![b'x'; 3000]).await?;
    txn.commit().await?;
    let mut txn = begin(client).await?;
    check(
        "a pessimistic insert of an existing key fails",
        txn.insert("lock-new".to_owned(), "").await.is_err(),
        true,
    )?;
    let found = txn.batch_get_for_update(["lock-new".to_owned(), "lock-absent".to_owned()]).await?;
    check("batch_get_for_update", found.iter().map(|pair| pair.value().len()).collect(), vec![3000])?;
    Ok(txn.rollback().await?)
}

/// Tests that a deadlock across two regions is detected. Two transactions each lock one key, and then request
/// the other's key. One must be aborted, and the other must commit.
async fn deadlock(client: &TransactionClient) -> Result<()> {
    let (mut first_txn, mut second_txn) = (begin(client).await?, begin(client).await?);
    first_txn.put("lock-a".to_owned(), "one").await?;
    second_txn.put("lock-z".to_owned(), "other").await?;
    let finish = async |mut txn: Transaction, key: &str| match txn.put(key.to_owned(), "both").await {
        Ok(()) => txn.commit().await.map(|_| "committed"),
        Err(error) => {
            let is_deadlock = format!("{error:?}").contains("deadlock: Some");
            txn.rollback().await.and(if is_deadlock { Ok("deadlock") } else { Err(error) })
        }
    };
    let started_at = Instant::now();
    let (first, second) = tokio::join!(finish(first_txn, "lock-z"), finish(second_txn, "lock-a"));
    let mut outcomes = [first?, second?];
    outcomes.sort_unstable();
    check("a deadlock aborts one transaction, and the other commits", outcomes, ["committed", "deadlock"])?;
    check("the deadlock ends before the locks expire", started_at.elapsed() < Duration::from_secs(15), true)
}

/// Tests that a transaction does not overwrite a write that followed the expiry of its lock.
async fn expired_lock(client: &TransactionClient) -> Result<()> {
    let (mut late_txn, key) = (begin(client).await?, || "lock-late".to_owned());
    // The crate's locks expire 20 s after the start of their transaction.
    tokio::time::sleep(Duration::from_secs(21)).await;
    late_txn.get_for_update(key()).await?;
    let mut other_txn = begin(client).await?;
    other_txn.put(key(), "other").await?;
    other_txn.commit().await?;
    let has_committed = late_txn.put(key(), "late").await.is_ok() && late_txn.commit().await.is_ok();
    check("a transaction that has lost its lock does not commit", has_committed, false)
}

async fn counter(client: &TransactionClient) -> Result<()> {
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..TASKS {
        let client = client.clone();
        tasks.spawn(async move {
            for _ in 0..INCREMENTS {
                let (mut txn, mut started) = (begin(&client).await?, Instant::now());
                // The lock fails if another transaction commits while this one waits.
                let mut attempts = 1;
                let found = loop {
                    match txn.get_for_update("lock-counter".to_owned()).await {
                        Err(_) if attempts < TASKS * INCREMENTS => attempts += 1,
                        found => break found?,
                    }
                    // Waiters are not queued, and a transaction that has waited for 20 s would get an expired lock.
                    if started.elapsed() > Duration::from_secs(5) {
                        (txn, started) = (begin(&client).await?, Instant::now());
                    }
                };
                txn.put("lock-counter".to_owned(), [found.unwrap_or_default(), vec![b'1']].concat()).await?;
                txn.commit().await?;
            }
            tikv_client::Result::Ok(())
        });
    }
    tasks.join_all().await.into_iter().collect::<tikv_client::Result<()>>()?;
    let count = begin(client).await?.get("lock-counter".to_owned()).await?.map(|value| value.len() as u64);
    check("concurrent increments of one counter all commit and count", count, Some(TASKS * INCREMENTS))
}
