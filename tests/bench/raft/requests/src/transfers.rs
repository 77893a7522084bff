//! The requests of a transfer between two accounts, as the client sends them.

use anyhow::{Result, ensure};
use bytes::Bytes;
use proto::kvrpcpb::{BatchGetRequest, CommitRequest, Mutation, PrewriteRequest};

use crate::cluster::{Cluster, SPLIT_KEY};

/// The number of transfers that take each step together.
const IN_FLIGHT: usize = 64;

/// The keys of one transfer in one region.
struct Batch {
    start_version: u64,
    primary: Bytes,
    keys: Vec<Bytes>,
}

impl Batch {
    fn read(&self) -> BatchGetRequest {
        BatchGetRequest { keys: self.keys.clone(), version: self.start_version, context: None }
    }

    fn prewrite(&self) -> PrewriteRequest {
        let mutation =
            |key: &Bytes| Mutation { key: key.clone(), value: "1000".into(), ..Default::default() };
        let (mutations, primary_lock) = (self.keys.iter().map(mutation).collect(), self.primary.clone());
        PrewriteRequest { mutations, primary_lock, start_version: self.start_version, ..Default::default() }
    }

    fn commit(&self, commit_version: u64) -> CommitRequest {
        CommitRequest {
            keys: self.keys.clone(),
            start_version: self.start_version,
            commit_version,
            context: None,
        }
    }
}

/// Returns the two accounts of each of `count` transfers.
pub fn accounts(count: u64, crosses_regions: bool) -> Vec<[Bytes; 2]> {
    let prefixes = ["account", if crosses_regions { SPLIT_KEY } else { "other" }];
    (0..count).map(|number| prefixes.map(|prefix| format!("{prefix}-{number:08}").into())).collect()
}

/// Reads and then writes each pair of `accounts` in one transaction.
pub fn run(cluster: &mut Cluster, accounts: &[[Bytes; 2]]) -> Result<()> {
    for concurrent in accounts.chunks(IN_FLIGHT) {
        let mut regions = [Vec::new(), Vec::new()];
        for pair in concurrent {
            let start_version = cluster.oracle.next();
            let keys_per_region = if pair[1] >= SPLIT_KEY { 1 } else { 2 };
            for (batches, keys) in regions.iter_mut().zip(pair.chunks(keys_per_region)) {
                batches.push(Batch { start_version, primary: pair[0].clone(), keys: keys.to_vec() });
            }
        }
        for (region, batches) in regions.iter().enumerate() {
            cluster.call(region, batches.iter().map(Batch::read).collect(), IN_FLIGHT)?;
        }
        if regions[1].is_empty() {
            cluster.commit_in_one_phase(regions[0].iter().map(Batch::prewrite).collect())?;
        } else {
            commit_in_two_phases(cluster, &regions)?;
        }
    }
    Ok(())
}

fn commit_in_two_phases(cluster: &mut Cluster, regions: &[Vec<Batch>]) -> Result<()> {
    for (region, batches) in regions.iter().enumerate() {
        cluster.call(region, batches.iter().map(Batch::prewrite).collect(), IN_FLIGHT)?;
    }
    let commit_version = cluster.oracle.next();
    for (region, batches) in regions.iter().enumerate() {
        let commits = batches.iter().map(|batch| batch.commit(commit_version)).collect();
        let responses = cluster.call(region, commits, IN_FLIGHT)?;
        ensure!(responses.iter().all(|response| response.error.is_none()), "a commit has failed");
    }
    Ok(())
}
