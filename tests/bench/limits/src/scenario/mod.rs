//! The scenarios that `make limits` runs against real store processes. Each file states a guarantee about
//! memory, disk space, latency or outages, and how its scenario checks it.

mod absent_client;
mod backup;
mod big_writes;
mod catch_up;
mod delete_range;
mod disk_space;
mod full_disk;
mod history;
mod idle_connections;
mod monitoring;
mod regions;
mod scan;
mod sick_store;
mod sigterm;
mod transactions;

use anyhow::Result;
use clap::ValueEnum;

use crate::bench::Bench;
use crate::table::Rows;

/// The scenarios that can be run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// Test how a follower catches up after an outage.
    CatchUp,
    /// Test the deletion of a range of two million keys at once.
    DeleteRange,
    /// Test a single scan request that reads a gigabyte of data.
    Scan,
    /// Test that reads do not slow down as old versions, locks and deleted keys accumulate.
    History,
    /// Test writing many large values.
    BigWrites,
    /// Test stopping the leader's store with SIGTERM.
    Sigterm,
    /// Test a cluster in which the disks of followers fill up.
    FullDisk,
    /// Test that a store frees disk space after 400 MB of data are removed. The data is removed by point
    /// deletes, a range delete, MVCC garbage collection, or moving regions away.
    DiskSpace,
    /// Test a cluster of thirty regions while one store is killed, stopped or frozen, or has a full disk.
    SickStore,
    /// Test a store with more idle client connections than it has file descriptors.
    IdleConnections,
    /// Test a store whose clients vanish without closing their connections.
    AbsentClient,
    /// Split one region into a thousand, and measure their cost both under load and when idle.
    Regions,
    /// Measure the cost of up to ten thousand regions that receive no requests.
    IdleRegions,
    /// Compare the latency of transactions over two regions and over ten.
    Transactions,
    /// Test monitoring with Prometheus while the cluster's stores die.
    Monitoring,
    /// Test the backup and restore of a gigabyte of data. Runs only if `--only` selects it.
    Backup,
}

impl Scenario {
    /// Returns the scenarios that run if none is named on the command line, in the order in which their
    /// results are printed.
    pub fn by_default() -> Vec<Scenario> {
        Scenario::value_variants().iter().copied().filter(|scenario| *scenario != Scenario::Backup).collect()
    }

    /// Returns the scenario's name on the command line.
    pub fn name(self) -> String {
        self.to_possible_value().expect("no scenario is skipped").get_name().to_owned()
    }

    /// Runs the scenario, and adds a row to the result table `rows` for each requirement that it checks.
    pub async fn run(self, bench: &Bench, rows: &mut Rows) -> Result<()> {
        match self {
            Scenario::CatchUp => catch_up::run(bench, rows).await,
            Scenario::DeleteRange => delete_range::run(bench, rows).await,
            Scenario::Scan => scan::run(bench, rows).await,
            Scenario::History => history::run(bench, rows).await,
            Scenario::BigWrites => big_writes::run(bench, rows).await,
            Scenario::Sigterm => sigterm::run(bench, rows).await,
            Scenario::FullDisk => full_disk::run(bench, rows).await,
            Scenario::DiskSpace => disk_space::run(bench, rows).await,
            Scenario::SickStore => sick_store::run(bench, rows).await,
            Scenario::IdleConnections => idle_connections::run(bench, rows).await,
            Scenario::AbsentClient => absent_client::run(bench, rows).await,
            Scenario::Regions => regions::run(bench, rows).await,
            Scenario::IdleRegions => regions::run_idle(bench, rows).await,
            Scenario::Transactions => transactions::run(bench, rows).await,
            Scenario::Monitoring => monitoring::run(bench, rows).await,
            Scenario::Backup => backup::run(bench, rows).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scenario_names_match_the_command_line_values() {
        for &scenario in Scenario::value_variants() {
            assert_eq!(Scenario::from_str(&scenario.name(), false), Ok(scenario));
        }
    }
}
