//! Implements two `tinykv-ctl` commands that work on the directory of a stopped store:
//!
//! - `inspect` prints the store's identity, regions, Raft logs, data and snapshot files.
//! - `unhalt` lets a replica run again after the store has marked it as corrupt and stopped it.

use std::fmt::{self, Write};
use std::fs;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use kv::engine::{Cf, Engine, FjallEngine, Read};
use kv::raftstore::meta::region::end_bound;
use kv::raftstore::meta::{keys, states};
use kv::raftstore::operation::halt::set_corruption_mark;
use prost::Message;
use proto::eraftpb::{ConfChange, Entry, EntryType};
use proto::metapb::Region;
use proto::raft_cmdpb::{AdminCmdType, CmdType, RaftCmdRequest, Request};
use proto::raft_serverpb::RegionLocalState;
use runtime::disk::{KV_DIR, RAFT_DIR, SNAP_DIR, check_format, exists, is_system_entry};
use runtime::text::readable;

/// The marker printed for a Raft log with a missing or corrupt entry.
const BROKEN: &str = "BROKEN";
/// The advice printed if any Raft log is broken.
const BROKEN_ADVICE: &str =
    "This store cannot start: it may have lost votes or log entries that it had acknowledged.
  keep this directory   it may hold the only copy of some data
  leave it stopped      the other stores keep serving while they are a majority; do not stop another one
  start a new store     with an empty directory: after half an hour, this store's replicas are recreated there
See docs/src/recover-store.md.";

/// Describes the store in `path`, including the last `entries` entries of each Raft log. Changes nothing.
///
/// # Errors
/// The directory holds no store, is in use, or is corrupt.
pub fn inspect(path: &Path, entries: u64) -> Result<String> {
    let (kv, raft_path) = (open_kvdb(path)?, path.join(RAFT_DIR));
    let mut text = String::new();
    if !exists(&raft_path)? {
        writeln!(text, "standalone store, without Raft")?;
        write_data(&mut text, &*kv, &Region::default())?;
        return Ok(text);
    }
    let raft = open(&raft_path, &[Cf::Raft])?;
    write_identity(&mut text, &*raft, &*kv)?;
    let regions = states::load_region_states(&*kv)?;
    if regions.is_empty() {
        writeln!(text, "\nno regions")?;
    }
    let store_id = states::load_store_ident(&*raft)?.map_or(0, |ident| ident.store_id);
    for state in &regions {
        write_region(&mut text, &*raft, &*kv, state, store_id, entries)?;
    }
    write_snapshots(&mut text, &path.join(SNAP_DIR))?;
    // Match only at the start of a line, because keys and values may contain the marker.
    if text.lines().any(|line| {
        line.trim_start().strip_prefix("log").is_some_and(|rest| rest.trim_start().starts_with(BROKEN))
    }) {
        writeln!(text, "\n{BROKEN_ADVICE}")?;
    }
    Ok(text)
}

/// Lets a halted replica of the region `region_id` run again, by clearing the flag that marks its data as
/// corrupt. The store at `path` must be stopped. The replica rejoins its region when the store starts.
///
/// # Errors
/// The directory holds no store or is in use, or it has no marked replica of that region.
pub fn clear_corruption_mark(path: &Path, region_id: u64) -> Result<()> {
    let (kv, shown_path) = (open_kvdb(path)?, path.display());
    if !states::load_region_state(&*kv, region_id)?.is_some_and(|state| state.differs) {
        bail!(
            "{shown_path} has no halted replica of region {region_id}: see `tinykv-ctl inspect {shown_path}`"
        );
    }
    Ok(set_corruption_mark(&*kv, region_id, false)?)
}

fn open_kvdb(path: &Path) -> Result<Arc<dyn Engine>> {
    open(&find_kvdb(path)?, &Cf::ALL)
}

/// Checks that `path` is a store's directory in a known format, and returns the path of its kvdb.
pub(crate) fn find_kvdb(path: &Path) -> Result<PathBuf> {
    check_format(path)?;
    // Opening would create a missing database.
    if !exists(&path.join(KV_DIR).join("data"))? {
        bail!("{} is not a store's data directory: it contains no {KV_DIR}/data", path.display());
    }
    Ok(path.join(KV_DIR))
}

fn open(path: &Path, cfs: &[Cf]) -> Result<Arc<dyn Engine>> {
    let engine = FjallEngine::open(path, cfs).with_context(|| format!("cannot open {}", path.display()))?;
    Ok(Arc::new(engine))
}

fn write_identity(text: &mut String, raft: &dyn Read, kv: &dyn Read) -> Result<()> {
    for (name, db) in [("raftdb", raft), ("kvdb", kv)] {
        let format =
            states::load_format_version(db)?.map_or("none".to_owned(), |version| version.to_string());
        match states::load_store_ident(db)? {
            Some(ident) => writeln!(
                text,
                "{name:<10} store {} of cluster {}, format {format}",
                ident.store_id, ident.cluster_id
            )?,
            None => writeln!(text, "{name:<10} no identity: the store has never completed its first start")?,
        }
    }
    Ok(())
}

fn write_region(
    text: &mut String,
    raft: &dyn Read,
    kv: &dyn Read,
    state: &RegionLocalState,
    store_id: u64,
    entries: u64,
) -> Result<()> {
    let region = state.region.clone().unwrap_or_default();
    let epoch = region.region_epoch.unwrap_or_default();
    writeln!(
        text,
        "\nregion {}   {}   epoch {}.{}",
        region.id,
        format_range(&region),
        epoch.version,
        epoch.conf_ver
    )?;
    let peers = region.peers.iter().map(|peer| {
        format!(
            "{} on store {}{}",
            peer.id,
            peer.store_id,
            if peer.store_id == store_id { " (here)" } else { "" }
        )
    });
    writeln!(text, "  peers      {}", peers.collect::<Vec<_>>().join(", "))?;
    writeln!(text, "  state      {:?}", state.state())?;
    if state.differs {
        writeln!(text, "  halted     failed a consistency check; see docs/src/consistency-check.md")?;
    }
    if let Some(waiting) = states::load_snapshot_raft_state(kv, region.id)? {
        writeln!(text, "  snapshot   being installed, up to entry {}", waiting.last_index)?;
    }
    let raft_state = states::load_raft_state(raft, region.id)?.unwrap_or_default();
    let hard_state = raft_state.hard_state.unwrap_or_default();
    writeln!(
        text,
        "  raft       term {}, voted for {}, committed {}",
        hard_state.term, hard_state.vote, hard_state.commit
    )?;
    let apply_state = states::load_apply_state(kv, region.id)?.unwrap_or_default();
    let truncated = apply_state.truncated_state.unwrap_or_default();
    writeln!(
        text,
        "  applied    {}, log truncated up to {} (of term {})",
        apply_state.applied_index, truncated.index, truncated.term
    )?;
    write_log(text, raft, region.id, truncated.index + 1, raft_state.last_index, entries)?;
    write_data(text, kv, &region)
}

/// Describes the log from index `first` to `last`: its size, any broken entry, and its last `entries`
/// entries.
fn write_log(
    text: &mut String,
    raft: &dyn Read,
    region_id: u64,
    first: u64,
    last: u64,
    entries: u64,
) -> Result<()> {
    if last < first {
        writeln!(text, "  log        empty, next entry {first}")?;
        return Ok(());
    }
    let mut bytes = 0;
    let mut shown = String::new();
    for index in first..=last {
        let key = keys::raft_log_key(region_id, index);
        let Some(value) = raft.get(Cf::Raft, &key)? else {
            writeln!(text, "  log        {BROKEN}: entry {index} of {first}..={last} is missing")?;
            return Ok(());
        };
        bytes += value.len() as u64;
        let entry = match states::decode_entry(region_id, index, value) {
            Ok(entry) => entry,
            Err(error) => {
                writeln!(text, "  log        {BROKEN}: {error}")?;
                return Ok(());
            }
        };
        if last - index < entries {
            writeln!(shown, "    {index:>8}  term {:<4} {}", entry.term, describe_entry(&entry))?;
        }
    }
    writeln!(text, "  log        {first}..={last}: {} entries, {}", last + 1 - first, format_size(bytes))?;
    text.push_str(&shown);
    Ok(())
}

/// Describes a log entry in one line.
fn describe_entry(entry: &Entry) -> String {
    if entry.entry_type() != EntryType::EntryNormal {
        return match ConfChange::decode(&entry.data[..]) {
            Ok(change) => format!("{:?} node {}", change.change_type(), change.node_id),
            Err(_) => "a membership change that cannot be read".to_owned(),
        };
    }
    if entry.data.is_empty() {
        return "empty entry of a new leader".to_owned();
    }
    let Ok(command) = RaftCmdRequest::decode(&entry.data[..]) else {
        return format!("{} that cannot be decoded as a command", format_size(entry.data.len() as u64));
    };
    if let Some(admin) = &command.admin_request {
        return match &admin.compact_log {
            Some(compact) if admin.cmd_type() == AdminCmdType::CompactLog => {
                format!("compact the log up to {}", compact.compact_index)
            }
            _ => format!("{:?}", admin.cmd_type()),
        };
    }
    command.requests.iter().map(describe_request).collect::<Vec<_>>().join("; ")
}

fn describe_request(request: &Request) -> String {
    match request.cmd_type() {
        CmdType::Put => request.put.as_ref().map_or_else(String::new, |put| {
            format!("put {} {} = {}", cf_name(&put.cf), key(&put.key), key(&put.value))
        }),
        CmdType::Delete => request.delete.as_ref().map_or_else(String::new, |delete| {
            format!("delete {} {}", cf_name(&delete.cf), key(&delete.key))
        }),
        other => format!("{other:?}").to_lowercase(),
    }
}

fn cf_name(cf: &str) -> &str {
    if cf.is_empty() { "default" } else { cf }
}

fn write_data(text: &mut String, kv: &dyn Read, region: &Region) -> Result<()> {
    let mut parts = Vec::new();
    for cf in Cf::DATA {
        let (mut count, mut bytes) = (0u64, 0u64);
        for pair in kv.range(cf, Bound::Included(&region.start_key[..]), end_bound(&region.end_key))? {
            let (key, value) = pair?;
            count += 1;
            bytes += (key.len() + value.len()) as u64;
        }
        parts.push(format!("{} {count} keys ({})", cf.name(), format_size(bytes)));
    }
    writeln!(text, "  data       {}", parts.join(", "))?;
    Ok(())
}

fn write_snapshots(text: &mut String, path: &Path) -> Result<()> {
    writeln!(text)?;
    let files = fs::read_dir(path).into_iter().flatten().flatten();
    let files = Vec::from_iter(files.filter(|file| !is_system_entry(&file.file_name())));
    if files.is_empty() {
        writeln!(text, "snapshots  none")?;
    }
    for file in files {
        let bytes = file.metadata().map_or(0, |meta| meta.len());
        writeln!(text, "snapshots  {} ({})", file.file_name().to_string_lossy(), format_size(bytes))?;
    }
    Ok(())
}

fn format_range(region: &Region) -> String {
    let end = if region.end_key.is_empty() { "end".to_owned() } else { key(&region.end_key).to_string() };
    let start =
        if region.start_key.is_empty() { "start".to_owned() } else { key(&region.start_key).to_string() };
    format!("{start} .. {end}")
}

/// Formats a key or value as quoted text, truncated to 48 characters.
pub(crate) fn key(bytes: &[u8]) -> impl fmt::Display {
    const SHOWN_BYTES: usize = 48;
    // A UTF-8 character has at most four bytes.
    let first = readable(&bytes[..bytes.len().min(4 * SHOWN_BYTES)]);
    let text: String = first.chars().take(SHOWN_BYTES).collect();
    match text.len() == first.len() && bytes.len() <= 4 * SHOWN_BYTES {
        true => format!("\"{text}\""),
        false => format!("\"{text}…\" ({} bytes)", bytes.len()),
    }
}

/// Formats a size in bytes, KiB, MiB or GiB.
fn format_size(bytes: u64) -> String {
    const UNITS: [(u64, &str); 3] = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    match UNITS.iter().find(|(unit, _)| bytes >= *unit) {
        Some((unit, name)) => format!("{:.1} {name}", bytes as f64 / *unit as f64),
        None => format!("{bytes} bytes"),
    }
}
