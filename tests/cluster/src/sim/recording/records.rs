//! Formats the lock, the write records and the long values of a key, before and after a request.

use std::collections::BTreeSet;

use kv::txn::mvcc::{Kind, Write};
use verdict::KeyRecords;

use crate::check::records::Records;
use crate::check::words::{shorten_timestamps, timestamp};

/// The number of newest write records of a key that are always shown.
const NEWEST_WRITES_SHOWN: usize = 2;
/// The maximum number of characters that are shown of a value.
const VALUE_LETTERS: usize = 32;

/// Formats a value in quotes, without its padding. Of a longer value, only the end is shown.
pub fn describe_value(value: &[u8]) -> String {
    let text = shorten_timestamps(&value.trim_ascii_end().escape_ascii().to_string());
    match text.len().saturating_sub(VALUE_LETTERS) {
        0 => format!("\"{text}\""),
        omitted => format!("\"…{}\"", &text[omitted..]),
    }
}

/// Returns the start timestamps of the transactions whose records differ between `before` and `after`.
pub fn changed_transactions(before: &Records, after: &Records) -> BTreeSet<u64> {
    let locks = [&before.lock, &after.lock].into_iter().flatten().filter(|_| before.lock != after.lock);
    let writes = changed_writes(before, after).map(|(_, write)| write.start_ts);
    let values = before.value_start_timestamps.symmetric_difference(&after.value_start_timestamps).copied();
    locks.map(|lock| lock.ts).chain(writes).chain(values).collect()
}

fn changed_writes<'a>(before: &'a Records, after: &'a Records) -> impl Iterator<Item = (&'a u64, &'a Write)> {
    let all_writes = before.writes.iter().chain(&after.writes);
    all_writes.filter(|(ts, _)| before.writes.get(ts) != after.writes.get(ts))
}

/// Formats the records of `key` before and after a request that concerns the transaction `start_ts`.
///
/// A key can have hundreds of write records, so only these are shown: the newest ones, the changed ones, the
/// transaction's own, and the one that the transaction must read.
pub fn describe(key: &[u8], before: &Records, after: &Records, start_ts: u64) -> KeyRecords {
    let mut shown: BTreeSet<u64> = before.writes.keys().rev().take(NEWEST_WRITES_SHOWN).copied().collect();
    shown.extend(changed_writes(before, after).map(|(ts, _)| *ts));
    let has_value = |(_, write): &(&u64, &Write)| matches!(write.kind, Kind::Put | Kind::Delete);
    let visible = before.writes.range(..=start_ts).rev().find(has_value);
    let txn_write = before.writes.iter().find(|(_, write)| write.start_ts == start_ts);
    shown.extend(visible.into_iter().chain(txn_write).map(|(ts, _)| *ts));
    KeyRecords {
        key: key.escape_ascii().to_string(),
        before: describe_records(before, &shown),
        after: describe_records(after, &shown),
    }
}

/// Formats `records` with the write records at the timestamps `shown`, newest first.
fn describe_records(records: &Records, shown: &BTreeSet<u64>) -> String {
    let change = |kind: Kind, short_value: Option<&[u8]>, start_ts: u64| match (kind, short_value) {
        (Kind::Put, Some(value)) => format!("Put {}", describe_value(value)),
        (Kind::Put, None) if records.value_start_timestamps.contains(&start_ts) => {
            "Put (long value)".to_owned()
        }
        (Kind::Put, None) => "Put (value missing)".to_owned(),
        _ => format!("{kind:?}"),
    };
    let lock = records.lock.as_ref().map_or("no lock".to_owned(), |lock| {
        let change = change(lock.kind, lock.short_value.as_deref(), lock.ts);
        let (ts, primary) = (timestamp(lock.ts), lock.primary.escape_ascii());
        format!("lock of txn {ts} ({change}, primary {primary}, TTL {} ms)", lock.ttl_ms)
    });
    let write = |(ts, write): (&u64, &Write)| {
        if !shown.contains(ts) {
            return "…".to_owned();
        }
        let change = change(write.kind, write.short_value.as_deref(), write.start_ts);
        format!("{}: {change} of txn {}", timestamp(*ts), timestamp(write.start_ts))
    };
    let mut writes: Vec<String> = records.writes.iter().rev().map(write).collect();
    writes.dedup();
    let mut text = format!("{lock}; writes [{}]", writes.join(", "));
    for start_ts in &records.value_start_timestamps {
        let is_written = |write: &Write| write.start_ts == *start_ts && write.kind == Kind::Put;
        let is_locked = records.lock.as_ref().is_some_and(|lock| lock.ts == *start_ts);
        if !is_locked && !records.writes.values().any(is_written) {
            text.push_str(&format!("; unreferenced long value of txn {}", timestamp(*start_ts)));
        }
    }
    text
}
