//! The command-line flags of `tinykv-ctl playground`, which runs a local cluster for experiments.

use std::path::PathBuf;

/// The flags of `tinykv-ctl playground`.
#[derive(clap::Args, Default)]
pub struct Args {
    /// Directory for the data and the logs [default: ~/.local/share/tinykv/playground]
    #[arg(long)]
    pub(super) dir: Option<PathBuf>,
    /// Number of stores; a restart can raise it [default: as in the last run, or 3]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..=20))]
    pub(super) stores: Option<u8>,
    /// Port of the scheduler; 0 picks free ports for all servers [default: as in the last run, or 2379]
    #[arg(long)]
    pub(super) port: Option<u16>,
    /// Port of the first store; the other stores follow it [default: as in the last run, or 20161]
    #[arg(long, value_name = "PORT")]
    pub(super) store_port: Option<u16>,
    /// Port of the first store's status page [default: as in the last run, or 20181]
    #[arg(long, value_name = "PORT")]
    pub(super) status_port: Option<u16>,
    /// Configuration file (TOML) for all stores, for this run
    #[arg(long, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
}
