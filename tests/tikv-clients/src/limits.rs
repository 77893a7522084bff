//! Tests requests at the limits of what a store supports: scans with very large responses, raw keys with a
//! TTL, async commit, and one-phase commit (1PC).

use std::time::Duration;

use tikv_client::{CheckLevel, RawClient, TransactionClient, TransactionOptions};

use crate::support::{Result, check};

/// The test cases for large scans, as (number of values, bytes per value). In each case, one scan response
/// must hold all the values.
const PAGES: [(u32, usize); 2] = [(300, 40_000), (10_240, 4096)];
/// How long the test waits after its commits before it reads, so that any locks left behind have expired.
const AFTER_LOCK_TTL: Duration = Duration::from_secs(5);

fn key(page: u32, number: u32) -> String {
    format!("page-{page}-{number:05}")
}

fn fails_with<T>(result: tikv_client::Result<T>, expected: &str) -> bool {
    result.is_err_and(|error| format!("{error:?}").contains(expected))
}

/// Tests the raw (non-transactional) API: requests that use a TTL must fail, and very large scans and batch
/// gets must succeed.
pub async fn raw(client: &RawClient) -> Result<()> {
    let pairs = [("ttl".to_owned(), "value".to_owned())];
    check(
        "a batch put with a TTL fails",
        fails_with(client.batch_put_with_ttl(pairs, [5]).await, "TTL"),
        true,
    )?;
    check(
        "reading a TTL fails",
        fails_with(client.get_key_ttl_secs("ttl".to_owned()).await, "time to live"),
        true,
    )?;
    for (count, bytes) in PAGES {
        for first in (0..count).step_by(20) {
            client.batch_put((first..first + 20).map(|number| (key(count, number), vec![7; bytes]))).await?;
        }
        let found = client.scan(key(count, 0)..key(count, count), count).await?;
        check(&format!("one scan lists {count} values of {bytes} bytes"), found.len(), count as usize)?;
    }
    let ranges = [key(300, 0)..key(300, 2), key(300, 100)..key(300, 200)];
    check("batch_scan", client.batch_scan_keys(ranges, 5).await?.len(), 7)?;
    let keys = (0..40_000).map(|number| key(300, number));
    check("a batch get of 40,000 keys", client.batch_get(keys).await?.len(), 300)
}

/// Tests the transactional API: async commit, one-phase commit, very large scans, and deleting a key range
/// with `unsafe_destroy_range`.
pub async fn txn(client: &TransactionClient) -> Result<()> {
    check_commit_modes(client).await?;
    for (count, bytes) in PAGES {
        for first in (0..count).step_by(20) {
            let mut txn = client.begin_optimistic().await?;
            for number in first..first + 20 {
                txn.put(key(count, number), vec![7; bytes]).await?;
            }
            txn.commit().await?;
        }
        let found = count_keys(client, count).await?;
        check(&format!("one scan lists {count} values of {bytes} bytes"), found, count as usize)?;
    }
    client.unsafe_destroy_range(key(300, 100)..key(300, 300)).await?;
    check("unsafe_destroy_range", count_keys(client, 300).await?, 100)
}

async fn count_keys(client: &TransactionClient, page: u32) -> Result<usize> {
    let mut snapshot =
        client.snapshot(client.current_timestamp().await?, TransactionOptions::new_optimistic());
    Ok(snapshot.scan(key(page, 0)..key(page, page), u32::MAX).await?.count())
}

/// Tests transactions that ask for async commit, for one-phase commit (1PC), or for both. Those that ask for
/// 1PC must commit, and their writes must be readable later. Those that ask only for async commit must fail,
/// and must have no effect.
async fn check_commit_modes(client: &TransactionClient) -> Result<()> {
    let mut outcomes = Vec::new();
    for (kind, options) in [
        ("optimistic", TransactionOptions::new_optimistic()),
        ("pessimistic", TransactionOptions::new_pessimistic()),
    ] {
        let options = options.drop_check(CheckLevel::None);
        for (mode, options) in [
            ("async commit", options.clone().use_async_commit()),
            ("1PC", options.clone().try_one_pc()),
            ("async commit and 1PC", options.use_async_commit().try_one_pc()),
        ] {
            let (key, mut txn) = (format!("{kind} {mode}"), client.begin_with_options(options).await?);
            txn.put(key.clone(), "value").await?;
            let has_committed = txn.commit().await.is_ok();
            check(&format!("{key}: commits only if 1PC is on"), has_committed, mode.ends_with("1PC"))?;
            outcomes.push((key, has_committed));
        }
    }
    tokio::time::sleep(AFTER_LOCK_TTL).await;
    let mut snapshot =
        client.snapshot(client.current_timestamp().await?, TransactionOptions::new_optimistic());
    for (key, has_committed) in outcomes {
        let description =
            format!("{key} {}", if has_committed { "is durable" } else { "fails, and has no effect" });
        check(&description, snapshot.get(key).await?.is_some(), has_committed)?;
    }
    Ok(())
}
