//! Samples the column families `lock` and `write` to find out whether a cluster holds raw or transactional
//! data. The result decides the cluster's key format, that is, which of the two kinds of requests it allows.
//!
//! In a new cluster, both column families are empty, and the first request decides the format. A cluster that
//! was upgraded from a release without key formats may already hold data of either kind. Its format must then
//! match that data, whichever kind of request arrives first.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use bytes::Bytes;
use client::pd::Pd;
use client::{Client, Options};
use futures_util::{StreamExt, stream};
use kv::engine::Cf;
use kv::storage::{self, Reader, Storage};
use kv::txn::mvcc::{Lock, Write};
use proto::kvrpcpb::Context;
use proto::recoverypb::KeyFormat;
use tokio::sync::oneshot;

use super::conflicts::is_transactional_key;
use crate::internal_client;

/// The column families in which transactions store locks and write records.
const FAMILIES: [Cf; 2] = [Cf::Lock, Cf::Write];
/// The number of records that are sampled from the start of each column family in each region, to tell raw
/// from transactional data.
const SAMPLE: u32 = 1024;
/// The number of regions that are read concurrently when the cluster's data is sampled.
const CONCURRENCY: usize = 16;
/// The time limit for reading sample records from one region. The samples show whether the cluster holds raw
/// or transactional data. When the first transaction triggers the sampling, all regions together must finish
/// within this limit.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Whether a store or a cluster already holds raw data, transactional data or both. This is found by reading
/// some records of the column families `lock` and `write`, and decides which kinds of requests are allowed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Findings {
    raw: bool,
    transactional: bool,
}

impl Findings {
    /// Returns the key format (raw, transactional or mixed) that fits the sampled data, or `requested` if no
    /// data was found.
    pub(super) fn format(self, requested: KeyFormat) -> KeyFormat {
        match (self.raw, self.transactional) {
            (false, false) => requested,
            (true, false) => KeyFormat::Raw,
            (false, true) => KeyFormat::Transactional,
            (true, true) => KeyFormat::Mixed,
        }
    }

    fn add(&mut self, cf: Cf, key: &[u8], value: Bytes) {
        let is_record = is_transactional_key(cf, key)
            && if cf == Cf::Lock { Lock::decode(value).is_ok() } else { Write::decode(value).is_ok() };
        self.transactional |= is_record;
        self.raw |= !is_record;
    }
}

/// Reads sample records from every region, and returns whether the cluster holds raw data, transactional data
/// or both. `requested` is the kind of the request that waits for the result.
///
/// If a transaction is waiting, an unavailable region is assumed to hold transactional data. This guess is
/// safe, because allowing a transaction destroys no data.
///
/// # Errors
/// A raw request is waiting, and a region is unavailable. No guess is
/// safe then, because the request could overwrite transactional data in that region.
pub(super) async fn cluster(pd: &Pd, requested: KeyFormat) -> Result<Findings> {
    let mut findings = Findings::default();
    if requested != KeyFormat::Transactional {
        sample_all_regions(pd, &mut findings).await?;
    } else if !matches!(
        tokio::time::timeout(TIMEOUT, sample_all_regions(pd, &mut findings)).await,
        Ok(Ok(()))
    ) {
        findings.transactional = true;
    }
    Ok(findings)
}

async fn sample_all_regions(pd: &Pd, findings: &mut Findings) -> Result<()> {
    let started_at = Instant::now();
    // The ranges between the start keys cover all keys, even if the scheduler does not know every region yet.
    let regions = pd.clone().all_regions().await?;
    let mut bounds = vec![Bytes::new()];
    bounds.extend(regions.into_iter().map(|info| info.region.start_key).filter(|key| !key.is_empty()));
    bounds.push(Bytes::new());
    let ranges: Vec<(Bytes, Bytes)> = bounds.iter().cloned().zip(bounds.iter().skip(1).cloned()).collect();

    let mut client =
        internal_client::with_options(pd.clone(), Options { timeout: TIMEOUT, ..Options::default() });
    // Each range is read by a clone of this client, and clones share the connections that exist already.
    client.connect_to_stores().await;
    let samples = stream::iter(ranges).map(move |(start, end)| sample_range(client.clone(), start, end));
    let mut samples = samples.buffer_unordered(CONCURRENCY);
    while let Some(sample) = samples.next().await {
        let sample = sample.map_err(|error| {
            anyhow!("cannot read a region to find out whether it holds raw or transactional data: {error}")
        })?;
        findings.raw |= sample.raw;
        findings.transactional |= sample.transactional;
        // Transactions wait for the decision, and the remaining regions cannot make it go against them.
        if findings.transactional && started_at.elapsed() > TIMEOUT {
            break;
        }
    }
    Ok(())
}

async fn sample_range(mut client: Client, start: Bytes, end: Bytes) -> Result<Findings, client::Error> {
    let mut findings = Findings::default();
    for cf in FAMILIES {
        let mut limit = SAMPLE;
        let pairs = loop {
            match client.scan(cf.name(), &start, &end, limit).await {
                // The pairs do not fit into one response.
                Err(client::Error::Refused(_)) if limit > 1 => limit /= 2,
                pairs => break pairs?,
            }
        };
        for (key, value) in pairs {
            findings.add(cf, &key, value);
        }
    }
    Ok(findings)
}

/// Samples the data of a standalone store, and returns which kinds of data it found.
pub(super) async fn standalone(storage: &dyn Storage) -> Result<Findings> {
    let (sender, reader) = oneshot::channel();
    storage.async_snapshot(&Context::default(), Box::new(move |reader| drop(sender.send(reader))));
    let reader = reader.await??;
    Ok(tokio::task::spawn_blocking(move || sample(&*reader)).await??)
}

fn sample(reader: &dyn Reader) -> storage::Result<Findings> {
    let mut findings = Findings::default();
    for cf in FAMILIES {
        for pair in reader.scan_cf(cf, b"", b"")?.take(SAMPLE as usize) {
            let (key, value) = pair?;
            findings.add(cf, &key, value);
        }
    }
    Ok(findings)
}
