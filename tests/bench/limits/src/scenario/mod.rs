//! The scenarios that `make limits` runs against real store processes. Each file states a guarantee about
//! memory, disk space, latency or outages, and how its scenario checks it.

mod backup;
mod big_writes;
mod catch_up;
mod delete_range;
mod history;
mod monitoring;
mod regions;
mod scan;
mod sick_store;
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
    /// Test a cluster of thirty regions while one store is killed, stopped or frozen, or has a full disk.
    SickStore,
    /// Split one region into a thousand, and measure their cost both under load and when idle.
    Regions,
    /// Measure the cost of up to ten thousand regions that receive no requests.
    IdleRegions,
    /// Compare the latency of transactions over two regions and over ten.
    Transactions,
    /// Test monitoring with Prometheus while the cluster's stores die.
    Monitoring,
    /// Test the backup and restore of a gigabyte of data.
    Backup,
}

impl Scenario {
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
            Scenario::SickStore => sick_store::run(bench, rows).await,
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
