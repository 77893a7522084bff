//! Tests a cluster with the published `tikv-client` crate. The command-line argument selects the tests:
//!
//! - No argument: raw put, get, batches, scan, delete and compare-and-swap. They run first in one region, and
//!   then in several regions during splits and leader transfers.
//! - `txn`: optimistic and pessimistic transactions, also first in one region and then in several. These
//!   tests need their own cluster, since raw and transactional data cannot share one.
//! - `raw-amid-kills`, `txn-amid-kills`: only raw puts, or only bank transfers, while the parent process
//!   kills stores.
//! - `rejected`: checks that a cluster with TLS rejects clients without a valid certificate. It needs
//!   `with-tls.sh`.
//!
//! `TINYKV_SCHEDULER` holds the scheduler's address, and `TINYKV_CTL` the path of `tinykv-ctl`. The exit
//! status is 0 only if every response was correct.

mod limits;
mod pessimistic;
mod support;
mod txn;

use std::time::{Duration, Instant};

use tikv_client::{ColumnFamily, Config, RawClient};

use support::{KILL_TEST_DURATION, Result, change_regions, check, config, ctl};

#[tokio::main]
async fn main() -> Result<()> {
    let scheduler = std::env::var("TINYKV_SCHEDULER").map_err(|_| "TINYKV_SCHEDULER is not set")?;
    match std::env::args().nth(1).as_deref() {
        None => raw(scheduler).await?,
        Some("raw-amid-kills") => run_raw_during_kills(scheduler).await?,
        Some("txn") => txn::run(scheduler).await?,
        Some("txn-amid-kills") => txn::run_during_kills(scheduler).await?,
        Some("rejected") => rejected(scheduler).await?,
        Some(other) => {
            return Err(format!(
                "unknown mode {other}: choose txn, raw-amid-kills, txn-amid-kills or rejected, or give \
                 no argument"
            )
            .into());
        }
    }
    println!("tikv-client 0.4 (Rust): all responses are correct");
    Ok(())
}

async fn raw(scheduler: String) -> Result<()> {
    let client = RawClient::new_with_config(vec![scheduler], config()).await?;
    single_keys(&client).await?;
    batches(&client).await?;
    scans(&client).await?;
    families(&client).await?;
    check_compare_and_swap(&client).await?;
    ctl(&["region", "split", "--raw", "rust-batch-05", "rust-batch-25", "rust-m"])?;
    println!("  checking that batch requests and scans work when their keys span four regions");
    batches(&client).await?;
    scans(&client).await?;
    ctl(&["region", "split", "--txn", r"\xff"])?;
    let found = client.scan("rust-z".to_owned().."rust-~".to_owned(), 100).await?;
    check("with a region after all keys, a scan of an empty range returns no keys", found.len(), 0)?;
    check_during_region_changes(&client).await?;
    limits::raw(&client).await
}

/// Checks that a cluster with TLS accepts a client with a valid certificate, and rejects clients without TLS
/// or with a certificate from another CA.
async fn rejected(scheduler: String) -> Result<()> {
    let (ca, other) = (std::env::var("TINYKV_CACERT")?, std::env::var("OTHER_CERTS")?);
    let foreign =
        Config::default().with_security(ca, format!("{other}/client.pem"), format!("{other}/client-key.pem"));
    for (description, config, is_accepted) in [
        ("a certificate from the cluster's CA is accepted", config(), true),
        ("plain text is rejected", Config::default(), false),
        ("a certificate from another CA is rejected", foreign, false),
    ] {
        check(
            description,
            RawClient::new_with_config(vec![scheduler.clone()], config).await.is_ok(),
            is_accepted,
        )?;
    }
    Ok(())
}

/// Writes distinct keys, retrying each put until it is acknowledged, and checks that all exist at the end.
async fn run_raw_during_kills(scheduler: String) -> Result<()> {
    let client = RawClient::new_with_config(vec![scheduler], config()).await?;
    ctl(&["region", "split", "--raw", "rust-3", "rust-6"])?;
    let (started_at, mut keys) = (Instant::now(), Vec::new());
    while started_at.elapsed() < KILL_TEST_DURATION {
        let key = format!("rust-{}-{}", keys.len() % 10, keys.len());
        with_retries(|| client.put(key.clone(), "v")).await?;
        keys.push(key);
    }
    let mut found = 0;
    for batch in keys.chunks(1000) {
        found += with_retries(|| client.batch_get(batch.to_vec())).await?.len();
    }
    check(&format!("{} puts while stores are killed", keys.len()), found, keys.len())
}

/// Retries `request` until it succeeds. Gives up after the duration `KILL_TEST_DURATION`, which is how long
/// the test keeps working while stores are being killed. Retries are needed because `tikv-client` may give up
/// before a new leader is elected.
async fn with_retries<T, F: Future<Output = tikv_client::Result<T>>>(request: impl Fn() -> F) -> Result<T> {
    let started_at = Instant::now();
    loop {
        match request().await {
            Err(_) if started_at.elapsed() < KILL_TEST_DURATION => {
                tokio::time::sleep(Duration::from_millis(100)).await
            }
            result => return Ok(result?),
        }
    }
}

async fn check_during_region_changes(client: &RawClient) -> Result<()> {
    let changes = tokio::task::spawn_blocking(|| change_regions("--raw", "rust-move-"));
    let mut rounds = 0;
    while !changes.is_finished() || rounds < 50 {
        let (key, value) = (format!("rust-move-{}-{}", rounds % 6, rounds % 50), format!("v{rounds}"));
        client.put(key.clone(), value.clone()).await?;
        if client.get(key.clone()).await? != Some(value.clone().into_bytes()) {
            return Err(format!("a get of {key} did not return {value}, which was just written").into());
        }
        rounds += 1;
    }
    changes.await??;
    check("put and get during six splits and leader transfers", true, true)
}

async fn single_keys(client: &RawClient) -> Result<()> {
    client.put("rust-one".to_owned(), "1").await?;
    check("put, get", client.get("rust-one".to_owned()).await?, Some(b"1".to_vec()))?;
    client.put("rust-one".to_owned(), "2").await?;
    check("overwrite", client.get("rust-one".to_owned()).await?, Some(b"2".to_vec()))?;
    client.delete("rust-one".to_owned()).await?;
    check("delete", client.get("rust-one".to_owned()).await?, None)
}

async fn batches(client: &RawClient) -> Result<()> {
    let pairs: Vec<_> = (0..50).map(|n| (format!("rust-batch-{n:02}"), format!("v{n}"))).collect();
    client.batch_put(pairs.clone()).await?;
    let keys: Vec<String> = pairs.iter().map(|(key, _)| key.clone()).collect();
    check("batch_put, batch_get", client.batch_get(keys.clone()).await?.len(), 50)?;
    client.batch_delete(keys[..10].to_vec()).await?;
    check("batch_delete", client.batch_get(keys.clone()).await?.len(), 40)?;
    client.delete_range("rust-batch-10".to_owned().."rust-batch-20".to_owned()).await?;
    check("delete_range", client.batch_get(keys).await?.len(), 30)
}

/// Checks that forward and reverse scans return the right keys.
///
/// The scans avoid two quirks of tikv-client 0.4:
///
/// - The client wraps around after the last region if it has not reached the scan's limit. So each limit here
///   equals the number of keys in the range.
/// - The client visits regions in ascending order even in a reverse scan. So the reverse scan here stays
///   within one region.
async fn scans(client: &RawClient) -> Result<()> {
    let range = "rust-batch-20".to_owned().."rust-batch-30".to_owned();
    let found = client.scan(range.clone(), 10).await?;
    let keys: Vec<String> = found
        .into_iter()
        .map(|pair| String::from_utf8_lossy(&Vec::from(pair.into_key())).into_owned())
        .collect();
    let expected: Vec<String> = (20..30).map(|n| format!("rust-batch-{n}")).collect();
    check("scan", keys, expected.clone())?;
    let found = client.scan_keys(range.clone(), 10).await?;
    check("scan_keys", found.len(), 10)?;
    let half = "rust-batch-25".to_owned().."rust-batch-30".to_owned();
    let found = client.scan_reverse(half, 5).await?;
    let keys: Vec<String> = found
        .into_iter()
        .map(|pair| String::from_utf8_lossy(&Vec::from(pair.into_key())).into_owned())
        .collect();
    check("scan_reverse", keys, expected[5..].iter().rev().cloned().collect())
}

async fn families(client: &RawClient) -> Result<()> {
    for family in [ColumnFamily::Default, ColumnFamily::Lock, ColumnFamily::Write] {
        client.with_cf(family.clone()).put("rust-cf".to_owned(), format!("{family:?}")).await?;
    }
    for family in [ColumnFamily::Default, ColumnFamily::Lock, ColumnFamily::Write] {
        let found = client.with_cf(family.clone()).get("rust-cf".to_owned()).await?;
        check(&format!("column family {family:?}"), found, Some(format!("{family:?}").into_bytes()))?;
    }
    Ok(())
}

async fn check_compare_and_swap(client: &RawClient) -> Result<()> {
    let client = client.with_atomic_for_cas();
    let key = || "rust-cas".to_owned();
    let swap = client.compare_and_swap(key(), None, b"1".to_vec()).await?;
    check("compare_and_swap of a missing key", swap, (None, true))?;
    let swap = client.compare_and_swap(key(), None, b"2".to_vec()).await?;
    check("compare_and_swap that fails", swap, (Some(b"1".to_vec()), false))?;
    let swap = client.compare_and_swap(key(), Some(b"1".to_vec()), b"2".to_vec()).await?;
    check("compare_and_swap of a value", swap, (Some(b"1".to_vec()), true))?;
    check("its result", client.get(key()).await?, Some(b"2".to_vec()))
}
