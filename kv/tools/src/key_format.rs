//! `tinykv-ctl key-format`: prints or overrides the cluster's key format.

use std::io::Write;

use anyhow::Result;
use client::pd::Pd;
use proto::recoverypb::KeyFormat;
use serde_json::json;

/// The values that an administrator can give to `tinykv-ctl key-format`. They decide whether the cluster
/// allows raw requests, transactions, or both.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Choice {
    /// Allow all raw (non-transactional) requests. Reject transactions, and stop the garbage collection of
    /// old transactional versions
    Raw,
    /// Allow transactions. Reject any raw write or region split that would damage transactional data
    Transactional,
    /// Allow both raw requests and transactions. Raw requests can then destroy transactional data
    Mixed,
}

/// Prints the cluster's key format to `out`. The key format says whether the cluster allows raw requests,
/// transactions, or both. If `choice` is given, sets the key format to it first.
///
/// # Errors
/// The scheduler is unavailable, or `out` is closed.
pub async fn show_or_set(
    pd: &mut Pd,
    choice: Option<Choice>,
    is_json: bool,
    out: &mut impl Write,
) -> Result<()> {
    let requested = match choice {
        None => KeyFormat::Undecided,
        Some(Choice::Raw) => KeyFormat::Raw,
        Some(Choice::Transactional) => KeyFormat::Transactional,
        Some(Choice::Mixed) => KeyFormat::Mixed,
    };
    let format = match pd.claim_key_format(requested, choice.is_some()).await {
        Err(error) if choice.is_some() => return Err(crate::outcome::of_scheduler_change(error)),
        format => format?,
    };
    let name = format.as_str_name().to_lowercase();
    let line = if is_json { json!({ "key_format": name }).to_string() } else { name };
    Ok(writeln!(out, "{line}")?)
}
