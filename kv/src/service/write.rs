//! Admission checks that a write must pass before it queues for latches, so that a write that cannot succeed
//! on this store does not delay others.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::errorpb;
use proto::kvrpcpb::{Context, RawCasRequest};

use super::latches::LatchSet;
use super::{Request, ServiceLimits, check};
use crate::codec::encode_key;
use crate::engine::Cf;
use crate::storage::{Error, KeyRange, Modify, Result, Storage};

/// Approximate memory overhead of one change, in bytes: its share of the Raft entry and its latch, excluding
/// key and value.
const MEMORY_OVERHEAD_BYTES: u64 = 128;

/// Minimum encoding overhead of one change in a Raft entry, in bytes, excluding key and value.
const ENCODING_OVERHEAD_BYTES: u64 = 12;

/// A write that has passed the admission checks and may queue for its latches.
pub(super) struct Admitted {
    /// The latches that the write needs.
    pub latch_set: LatchSet,
    /// The bytes that the write counts against the memory limit for writes.
    pub bytes: u64,
    /// The changes to write. Empty for a compare-and-swap or a transaction command, which computes its
    /// changes later.
    pub modifies: Vec<Modify>,
}

/// Validates a write before it waits for its latches. The changes `modifies` must fit into one Raft entry,
/// and this store must be able to take writes for the region that `context` names.
///
/// Returns the changes together with the keys to latch, or `None` if `modifies` is empty. If a range deletion
/// has an empty start or end key, the result has the region's start or end key in its place.
///
/// # Errors
/// The errors of [`Storage::writable_range`], or the region error `RaftEntryTooLarge` if the changes do not
/// fit into one Raft entry.
pub(super) fn admit(
    storage: &dyn Storage,
    limits: &ServiceLimits,
    context: &Context,
    modifies: Vec<Modify>,
) -> Result<Option<Admitted>> {
    if modifies.is_empty() {
        return Ok(None);
    }
    let bytes: u64 = modifies.iter().map(bytes_of).sum();
    // Include the per-change overhead: many small changes take much more space than their keys and values,
    // both in the entry and in memory.
    check_bytes(limits, context, bytes + ENCODING_OVERHEAD_BYTES * modifies.len() as u64)?;
    let region = storage.writable_range(context)?;
    let modifies: Vec<Modify> = modifies.into_iter().map(|modify| fill_bounds(modify, &region)).collect();
    let memory = bytes + MEMORY_OVERHEAD_BYTES * modifies.len() as u64;
    Ok(latch_set(&modifies).map(|latch_set| Admitted { latch_set, bytes: memory, modifies }))
}

/// Checks that a compare-and-swap fits into one Raft entry, and that this store can take writes for its
/// region. Returns the latch that it needs, and its size in memory.
///
/// # Errors
/// The errors of [`admit`], or [`Error::Invalid`] for an unknown column family.
pub(super) fn admit_swap(
    storage: &dyn Storage,
    limits: &ServiceLimits,
    request: &RawCasRequest,
) -> Result<Admitted> {
    let cf = check::column_family(&request.cf)?;
    let context = request.context();
    let bytes = (request.key.len() + request.value.len()) as u64;
    check_bytes(limits, &context, bytes)?;
    storage.writable_range(&context)?;
    let memory = bytes + request.previous_value.len() as u64 + MEMORY_OVERHEAD_BYTES;
    let latch_set = LatchSet::Keys(cf, BTreeSet::from([request.key.clone()]));
    Ok(Admitted { latch_set, bytes: memory, modifies: Vec::new() })
}

/// Runs the admission checks for a transaction command on the encoded `keys`, whose values total
/// `value_bytes` bytes.
///
/// # Errors
/// The same as [`admit`].
pub(super) fn admit_keys(
    storage: &dyn Storage,
    limits: &ServiceLimits,
    context: &Context,
    keys: BTreeSet<Bytes>,
    value_bytes: u64,
) -> Result<Admitted> {
    let bytes = value_bytes + keys.iter().map(|key| key.len() as u64).sum::<u64>();
    check_bytes(limits, context, bytes + ENCODING_OVERHEAD_BYTES * keys.len() as u64)?;
    storage.writable_range(context)?;
    let memory = bytes + MEMORY_OVERHEAD_BYTES * keys.len() as u64;
    Ok(Admitted { latch_set: LatchSet::Keys(Cf::Lock, keys), bytes: memory, modifies: Vec::new() })
}

/// Runs the admission checks for a command that may affect any transaction in the region, and so latches the
/// region's whole range.
///
/// # Errors
/// The errors of [`Storage::writable_range`].
pub(super) fn admit_region(storage: &dyn Storage, context: &Context) -> Result<Admitted> {
    let region = storage.writable_range(context)?;
    Ok(Admitted {
        latch_set: LatchSet::Range(Cf::Lock, region),
        bytes: MEMORY_OVERHEAD_BYTES,
        modifies: Vec::new(),
    })
}

/// Returns the latches that a read must acquire in order to wait for one-phase commits that are in progress.
///
/// `committing` lists the keys that those commits are writing, each with its transaction's start timestamp.
/// Keys outside the read's region are ignored. The result has only one key per transaction. That is enough,
/// because a commit releases none of its latches before it ends.
///
/// # Errors
/// The errors of [`Storage::writable_range`], for example if this peer is no longer the leader. The read must
/// not wait in that case, because the commits might not end for a long time.
pub(super) fn admit_wait(
    storage: &dyn Storage,
    context: &Context,
    committing: Vec<(Bytes, u64)>,
) -> Result<Admitted> {
    let region = storage.writable_range(context)?;
    let keys = committing.iter().map(|(key, start_ts)| (*start_ts, Bytes::from(encode_key(key))));
    let keys: BTreeMap<u64, Bytes> = keys.filter(|(_, key)| region.contains(key)).collect();
    let bytes = keys.values().map(|key| key.len() as u64 + MEMORY_OVERHEAD_BYTES).sum();
    Ok(Admitted {
        latch_set: LatchSet::Keys(Cf::Lock, keys.into_values().collect()),
        bytes,
        modifies: Vec::new(),
    })
}

fn bytes_of(modify: &Modify) -> u64 {
    let bytes = match modify {
        Modify::Put { key, value, .. } => key.len() + value.len(),
        Modify::Delete { key, .. } => key.len(),
        Modify::DeleteRange { start, end, .. } => start.len() + end.len(),
    };
    bytes as u64
}

fn check_bytes(limits: &ServiceLimits, context: &Context, bytes: u64) -> Result<()> {
    if bytes <= limits.write_bytes_max {
        return Ok(());
    }
    let (region_id, max) = (context.region_id, limits.write_bytes_max);
    Err(Error::Region(Box::new(errorpb::Error {
        message: format!("a write of {bytes} bytes is too large: the limit is {max}, so split it up"),
        raft_entry_too_large: Some(errorpb::RaftEntryTooLarge { region_id, entry_size: bytes }),
        ..errorpb::Error::default()
    })))
}

/// If `modify` is a range deletion, replaces an empty start or end key with the start or end key of `region`.
///
/// A bound that lies outside the region is left unchanged, so that the region rejects the deletion. Shrinking
/// the range instead would report success for keys that were never deleted.
fn fill_bounds(modify: Modify, region: &KeyRange) -> Modify {
    let or_region_bound =
        |bound: Bytes, region_bound: &Bytes| if bound.is_empty() { region_bound.clone() } else { bound };
    match modify {
        Modify::DeleteRange { cf, start, end } => Modify::DeleteRange {
            cf,
            start: or_region_bound(start, &region.start),
            end: or_region_bound(end, &region.end),
        },
        other => other,
    }
}

/// Returns the latches that `modifies` needs, or `None` if it is empty.
fn latch_set(modifies: &[Modify]) -> Option<LatchSet> {
    let mut keys: BTreeSet<Bytes> = BTreeSet::new();
    let mut family: Option<Cf> = None;
    for modify in modifies {
        match modify {
            // A request has only one column family and at most one range, so this is the only latch.
            Modify::DeleteRange { cf, start, end } => {
                return Some(LatchSet::Range(*cf, KeyRange { start: start.clone(), end: end.clone() }));
            }
            Modify::Put { cf, key, .. } | Modify::Delete { cf, key } => {
                family = Some(*cf);
                keys.insert(key.clone());
            }
        }
    }
    family.map(|cf| LatchSet::Keys(cf, keys))
}
