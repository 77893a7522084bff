//! The command line of `tinyscheduler-server`. The doc comments are its help and its reference in the book.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use clap::Parser;
use runtime::address;
use runtime::advice::RecommendedRange;
use runtime::tls::Security;
use runtime::units::Unit;
use scheduler::placement;

use crate::server::{Options, State};

/// The name of the program.
pub const NAME: &str = "tinyscheduler-server";

/// A flag whose value is a duration. A plain number counts seconds.
pub struct DurationFlag {
    /// The flag, with its two hyphens.
    pub name: &'static str,
    /// The range of durations that the flag accepts, in seconds.
    pub accepted: RangeInclusive<u64>,
    /// The recommended durations for the flag. A value outside them causes a warning.
    pub sensible: RecommendedRange,
}

const fn seconds(default: u64, range: RangeInclusive<u64>) -> RecommendedRange {
    RecommendedRange { unit: Unit::Seconds, default, range, allows_zero: false }
}

const STORE_DEAD_AFTER: DurationFlag =
    DurationFlag { name: "--store-dead-after", accepted: 5..=3600, sensible: seconds(10, 5..=600) };
const REPLACE_AFTER: DurationFlag =
    DurationFlag { name: "--replace-after", accepted: 5..=604_800, sensible: seconds(1800, 60..=604_800) };
/// All flags whose value is a duration.
pub const DURATIONS: [DurationFlag; 2] = [STORE_DEAD_AFTER, REPLACE_AFTER];

/// The scheduler of a cluster: it allocates ids and timestamps, tracks regions, and balances them.
///
/// The exit status is 0 after a requested shutdown, 1 for an error that a restart may cure, and 2 for one that
/// needs an administrator, such as an invalid flag or the wrong directory.
#[derive(Parser)]
#[command(name = NAME, max_term_width = 108)]
pub struct CommandLine {
    /// The flags that do not concern TLS.
    #[command(flatten)]
    pub flags: Flags,
    /// The PEM file with the trusted CA certificates. With --cert and --key it turns on mutual TLS, also for
    /// etcd
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// The PEM file with the scheduler's certificate, followed by any intermediate CA certificates
    #[arg(long, value_name = "FILE")]
    cert: Option<PathBuf>,
    /// The PEM file with the certificate's private key
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Allows listening beyond loopback without TLS, so that every program that can reach the scheduler has full
    /// access
    #[arg(long)]
    insecure: bool,
}

impl CommandLine {
    /// Checks the addresses, and loads the certificates if there are any.
    ///
    /// # Errors
    /// An address or a certificate is invalid, the scheme of an etcd URL contradicts the TLS flags, or the scheduler
    /// would be exposed without them.
    pub fn check(&self) -> Result<Security> {
        let flags = &self.flags;
        address::check_server(&flags.addr, flags.advertise_addr.as_deref())
            .map_err(|reason| anyhow!(reason))?;
        // Cluster ids are random numbers of 63 bits.
        if let Some(port) = flags.rebuild.as_ref().and_then(|source| source.parse::<u16>().ok()) {
            bail!(
                "invalid --rebuild {port}: give the cluster's id, or a store's host:port, such as 127.0.0.1:{port}"
            );
        }
        let [ca, cert, key] =
            [&self.cacert, &self.cert, &self.key].map(|path| path.clone().unwrap_or_default());
        let security = Security::from_options([("--cacert", &ca), ("--cert", &cert), ("--key", &key)])?;
        security.check_exposure(&flags.addr, self.insecure)?;
        for url in &flags.etcd {
            security.endpoint(url).context("invalid --etcd")?;
        }
        Ok(security)
    }
}

/// The scheduler's flags, except for those of TLS.
#[derive(Parser)]
#[command(name = NAME, max_term_width = 108)]
pub struct Flags {
    /// The address to listen on, for gRPC and for the status page. With port 0, the system picks a port
    #[arg(long, default_value = "127.0.0.1:2379")]
    pub addr: String,
    /// The address that stores and clients use, if it differs from --addr
    #[arg(long)]
    pub advertise_addr: Option<String>,
    /// The directory for the scheduler's state. Required without --etcd
    #[arg(long, required_unless_present = "etcd")]
    pub path: Option<PathBuf>,
    /// The URLs of an etcd cluster, which stores the state instead of --path and elects one of several
    /// schedulers
    #[arg(long, value_delimiter = ',', value_name = "URL,URL", conflicts_with = "path")]
    pub etcd: Vec<String>,
    /// Rebuilds the scheduler's state from the stores after its data was lost. Identify the cluster by its
    /// id, or by the address of one of its running stores
    #[arg(long, value_name = "STORE_OR_CLUSTER_ID")]
    pub rebuild: Option<String>,
    /// The number of replicas per region in a new cluster, from 1 to 7. The cluster serves once this many
    /// stores have registered
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=7))]
    pub replicas: u8,
    /// The time without a heartbeat after which a store counts as dead and may register at another address.
    /// Takes seconds, or a duration such as 2m
    #[arg(
        long, value_name = "DURATION", allow_hyphen_values = true,
        default_value_t = STORE_DEAD_AFTER.sensible.default,
        value_parser = Unit::Seconds.parser(STORE_DEAD_AFTER.accepted)
    )]
    pub store_dead_after: u64,
    /// The time without a heartbeat after which a store's replicas are recreated on other stores. Takes
    /// seconds, or a duration such as 30m
    #[arg(
        long, value_name = "DURATION", allow_hyphen_values = true,
        default_value_t = REPLACE_AFTER.sensible.default,
        value_parser = Unit::Seconds.parser(REPLACE_AFTER.accepted)
    )]
    pub replace_after: u64,
    /// Turns off repair and balancing, so that only tinykv-ctl moves regions
    #[arg(long)]
    pub manual: bool,
    /// The log level: error, warn, info, debug or trace
    #[arg(long, env = "LOG_LEVEL", default_value = "info")]
    pub loglevel: log::LevelFilter,
}

impl Flags {
    /// Returns a warning for each flag whose value is outside its sensible range.
    pub fn warnings(&self) -> Vec<String> {
        let values: [u64; DURATIONS.len()] = [self.store_dead_after, self.replace_after];
        DURATIONS
            .iter()
            .zip(values)
            .filter_map(|(flag, value)| flag.sensible.warning(flag.name, value))
            .collect()
    }

    /// Returns the options that the flags describe, without those that need I/O: `security` and `rebuild`.
    pub fn options(&self) -> Options {
        Options {
            addr: self.addr.clone(),
            advertise_addr: self.advertise_addr.clone(),
            state: self.path.clone().map_or(State::Etcd(self.etcd.clone()), State::Directory),
            replicas: self.replicas.into(),
            store_dead_after: Duration::from_secs(self.store_dead_after),
            security: Default::default(),
            rebuild: None,
            placement: placement::Options {
                is_manual: self.manual,
                down_ms: 1000 * self.replace_after,
                ..placement::Options::default()
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_beyond_loopback_needs_the_flag_insecure() {
        let check =
            |flags: &str| CommandLine::parse_from(format!("{NAME} --path p {flags}").split(' ')).check();
        let exposed = "--addr 0.0.0.0:2379 --advertise-addr scheduler:2379";
        assert!(check(exposed).unwrap_err().to_string().contains("--insecure"));
        check(&format!("{exposed} --insecure")).unwrap();
    }

    #[test]
    fn no_flag_takes_a_bare_port() {
        for flags in ["--path p --addr", "--path p --advertise-addr", "--path p --rebuild", "--etcd"] {
            let command_line = CommandLine::parse_from(format!("{NAME} {flags} 23400").split(' '));
            assert!(format!("{:#}", command_line.check().unwrap_err()).contains("host:port"), "{flags}");
        }
    }
}
