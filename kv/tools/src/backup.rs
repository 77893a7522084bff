//! The commands `tinykv-ctl backup`, `restore` and `verify-backup`. `docs/src/backup.md` states their
//! guarantees and the format.
//!
//! | file | contents |
//! |---|---|
//! | `export.rs` | the backup: three passes over the cluster, one for each column family |
//! | `import.rs` | the restore, which keeps its progress in the target cluster |
//! | `snapshot.rs` | the snapshot timestamp, and the hold that keeps garbage collection (GC) below it |
//! | `mvcc.rs` | recognizing the records of transactions, and resolving their locks |
//! | `locked.rs` | reading past locks that full disks keep from being resolved |
//! | `raw_filter.rs` | separating raw pairs from the values of transactions |
//! | `raw_writes.rs` | finding out whether raw keys were written during the backup |
//! | `settings.rs` | the cluster's options and key format |
//! | `cluster.rs` | requests with retries, scans in pages of bounded size, the rate limit |
//! | `directory.rs` | locking, writing and verifying a backup directory |
//! | `manifest.rs`, `chunk.rs` | the two file formats |

mod chunk;
mod cluster;
mod directory;
mod export;
mod import;
mod locked;
mod manifest;
mod mvcc;
mod raw_filter;
mod raw_writes;
mod settings;
mod snapshot;

use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use clap::Subcommand;
use indicatif::HumanBytes;
pub use rpc::conditions::RESTORE_MARKER;
use runtime::tls::Security;
use runtime::units::Unit;
use serde_json::json;

use cluster::Cluster;
use directory::Directory;
use manifest::Manifest;
use raw_writes::RawWrites;

/// The subcommands of `tinykv-ctl` that work on backups.
#[derive(Subcommand)]
pub enum Command {
    /// Copy all raw and transactional data of a running cluster into a directory
    Backup {
        /// A new or empty directory, or an unfinished backup to resume
        directory: PathBuf,
        /// Time within which an interrupted backup can be resumed, in seconds or as a duration such as 2h.
        /// Garbage collection keeps the versions that the backup needs for this long
        #[arg(
            long, value_name = "DURATION", allow_hyphen_values = true, default_value_t = 3600,
            value_parser = Unit::Seconds.parser(1..=86_400)
        )]
        resume_within: u64,
        /// Size at which a data file is closed and the progress is saved: bytes, or a size such as 8MiB
        #[arg(
            long, value_name = "SIZE", allow_hyphen_values = true, default_value_t = 8 << 20,
            value_parser = Unit::Bytes.parser(1..=64 << 20)
        )]
        chunk_bytes: u64,
        /// Maximum read rate: bytes per second, or a rate such as 10MiB/s
        #[arg(long, value_name = "RATE", allow_hyphen_values = true, value_parser = parse_rate)]
        rate_limit: Option<NonZeroU64>,
    },
    /// Verify a backup and write it into an empty cluster, or resume doing so
    Restore {
        /// The directory of the backup
        directory: PathBuf,
        /// Maximum write rate: bytes per second, or a rate such as 10MiB/s
        #[arg(long, value_name = "RATE", allow_hyphen_values = true, value_parser = parse_rate)]
        rate_limit: Option<NonZeroU64>,
    },
    /// Check that a backup is complete and undamaged; needs no cluster
    VerifyBackup {
        /// The directory of the backup
        directory: PathBuf,
    },
}

impl Command {
    /// Runs the command and returns its summary: text, or a JSON object if `is_json`. Progress
    /// goes to standard error. A failing request is retried for `timeout`.
    ///
    /// # Errors
    /// The directory or the cluster is not suitable, the backup is damaged, or the cluster stays unavailable.
    pub async fn run(
        self,
        scheduler: &str,
        security: Security,
        timeout: Duration,
        is_json: bool,
    ) -> Result<String> {
        let (verb, path, manifest) = match self {
            Command::Backup { directory, resume_within, chunk_bytes, rate_limit } => {
                let cluster = Cluster::connect(scheduler, security, timeout, rate_limit).await?;
                let hold_ttl = Duration::from_secs(resume_within);
                let manifest = export::run(cluster, &directory, chunk_bytes as usize, hold_ttl).await?;
                ("backed up", directory, manifest)
            }
            Command::Restore { directory, rate_limit } => {
                let (source, manifest) = Directory::open_complete(&directory)?;
                let cluster = Cluster::connect(scheduler, security, timeout, rate_limit).await?;
                import::run(cluster, &source, &manifest).await?;
                ("restored", directory, manifest)
            }
            Command::VerifyBackup { directory } => {
                let (source, manifest) = Directory::open_complete(&directory)?;
                source.verify(&manifest).await?;
                ("verified", directory, manifest)
            }
        };
        Ok(summary(verb, &path, &manifest, is_json))
    }
}

fn parse_rate(text: &str) -> Result<NonZeroU64, String> {
    let rate = NonZeroU64::new(Unit::BytesPerSecond.parse(text)?);
    rate.ok_or_else(|| "the rate must be at least 1; omit the flag for no limit".to_owned())
}

fn summary(verb: &str, path: &Path, manifest: &Manifest, is_json: bool) -> String {
    let Manifest { cluster_id, snapshot_ts, txn_keys, raw_keys, raw_writes, chunks, bytes, .. } = manifest;
    let snapshot = if *txn_keys > 0 { format!(" (snapshot timestamp {snapshot_ts})") } else { String::new() };
    let consistency = match raw_writes {
        RawWrites::Some => {
            "\nRaw keys were written, or a range was deleted, during the backup. Those keys are from different moments, \
             and a record that was renamed meanwhile may be missing."
        }
        _ if *raw_keys == 0 => "",
        RawWrites::None => "\nNo raw key was written during the backup.",
        RawWrites::Unknown => {
            "\nThe raw keys may be from different moments. Whether any was written during the backup is not known, \
             because a store was down or restarted, or a program of an earlier release took part."
        }
    };
    let line = format!(
        "{verb} {txn_keys} transactional keys{snapshot} and {raw_keys} raw keys, {} in {}{consistency}",
        HumanBytes(*bytes),
        path.display()
    );
    if !is_json {
        return line;
    }
    let object = json!({
        "done": line, "cluster_id": cluster_id, "snapshot_ts": snapshot_ts, "txn_keys": txn_keys,
        "raw_keys": raw_keys, "raw_writes": raw_writes, "chunks": chunks, "bytes": bytes,
    });
    object.to_string()
}
