//! Checks that the committed log explains what clients observed.
//!
//! The simulation sees every entry when it is applied, so the order of all writes is known and need not be
//! searched for as in [`super::linear`]. Two exact and cheap checks remain:
//!
//! 1. Every write in the log belongs to one client request and was applied between that request and its
//!    response, and every acknowledged write is in the log exactly once.
//! 2. Every read returns the data as it was after some log entry. The read must not be stale: it includes
//!    every entry that clients could know of when the read was sent. It must not include an entry that was
//!    applied only after the read returned.
//!
//! A history passes if and only if it is linearizable in the order of the log. Failure reports name the index
//! and the time.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv::engine::Cf;
use raft::Index;

use super::ghost::{Committed, RegionHistory};
use super::history::{Answer, Call, DataKey, History, Operation, Outcome, Range, format_time, format_value};
use super::model::data_key;
use super::observe::Micros;
use super::rules::{LOG_EXPLAINS, WRITTEN_ONCE};
use super::{Verdict, Violation};

/// An entry that some store has applied and that took effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The id of the entry's region.
    pub region_id: u64,
    /// The entry's log index.
    pub index: Index,
    /// The time at which the first store applied the entry.
    pub at: Micros,
    /// The entry's changes, in order.
    pub changes: Vec<Change>,
}

/// One change that applying a log entry made to the key-value data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A key was set, or removed.
    Set(DataKey, Option<Bytes>),
    /// All keys of a range were removed.
    Clear {
        /// The column family.
        cf: Cf,
        /// The start key (inclusive).
        start: Bytes,
        /// The end key (exclusive); empty means no upper bound.
        end: Bytes,
    },
}

/// Returns the committed entries that changed data, in the order in which they were first applied. `groups`
/// holds the history of each region.
pub(super) fn data_changing_entries<'a>(groups: impl Iterator<Item = &'a RegionHistory>) -> Vec<Applied> {
    let entries = groups.flat_map(|group| group.log()).map(changes_of);
    let mut log: Vec<Applied> = entries.filter(|entry| !entry.changes.is_empty()).collect();
    log.sort_by_key(|entry| entry.at);
    log
}

/// Returns the changes that the committed `entry` made to the data. The list is empty for a read, for an
/// admin command, and for a write that was rejected when it was applied.
pub(super) fn changes_of(entry: &Committed) -> Applied {
    let requests = entry.request.iter().filter(|_| entry.is_effective).flat_map(|request| &request.requests);
    let change = |request: &proto::raft_cmdpb::Request| {
        if let Some(put) = &request.put {
            return Some(Change::Set(data_key(&put.cf, &put.key)?, Some(put.value.clone())));
        }
        if let Some(delete) = &request.delete {
            return Some(Change::Set(data_key(&delete.cf, &delete.key)?, None));
        }
        let range = request.delete_range.as_ref()?;
        let DataKey { cf, key: start } = data_key(&range.cf, &range.start_key)?;
        Some(Change::Clear { cf, start, end: range.end_key.clone() })
    };
    let mut changes: Vec<Change> = requests.filter_map(change).collect();
    // Within one entry, a repeated change is indistinguishable from a single one.
    changes.dedup();
    Applied { region_id: entry.region_id, index: entry.index, at: entry.at, changes }
}

/// Checks the `history` that clients observed against the `log` of applied entries.
///
/// # Errors
/// A response that the log does not explain (rule H1), or a write that is in the log too often, not at all,
/// or at the wrong time (rule H2). The violation describes both what the client saw and what the log holds.
pub fn check(history: &History, log: &[Applied]) -> Verdict {
    let replay = Replay::new(history, log);
    let positions = match_writes(history, log)?;
    let mut events: Vec<(Micros, bool, usize)> = Vec::new();
    for (number, operation) in history.operations.iter().enumerate() {
        events.push((operation.invoked, false, number));
        events.push((operation.returned, true, number));
    }
    // At equal times, requests sort before responses, so such operations count as concurrent.
    events.sort_unstable();
    let mut observed = ObservedPrefix::new(log);
    let mut min_positions = vec![0; history.operations.len()];
    for (_, is_response, number) in events {
        let operation = &history.operations[number];
        if !is_response {
            min_positions[number] = observed.min_prefix_for(&operation.call);
            continue;
        }
        let Outcome::Ok(response) = &operation.outcome else { continue };
        let position = match positions[number] {
            Some(position) => replay.check_swap(operation, response, position).map(|()| position)?,
            None => replay.find_read_position(operation, response, min_positions[number])?,
        };
        observed.record_observation(&operation.call, position);
    }
    Ok(())
}

/// Tracks the longest prefix of the log whose effects clients have already seen in responses. A read that
/// starts later and sees only a shorter prefix is stale.
#[derive(Default)]
struct ObservedPrefix<'a> {
    /// The length of the longest log prefix that a client has seen: some response reflected this many applied
    /// entries. A later read that reflects fewer may be stale.
    max_len: usize,
    /// Whether the log has entries of several regions. Normally, a read must be at least as recent as every
    /// earlier response. Entries of different regions have no common order, so with several regions a read is
    /// compared only with earlier responses about the same keys.
    has_regions: bool,
    keys: BTreeMap<&'a DataKey, usize>,
    scans: Vec<(&'a Range, usize)>,
}

impl<'a> ObservedPrefix<'a> {
    fn new(log: &[Applied]) -> ObservedPrefix<'a> {
        let has_regions = log.iter().any(|entry| entry.region_id != log[0].region_id);
        ObservedPrefix { has_regions, ..ObservedPrefix::default() }
    }

    /// Records that a client has seen the effects of the first `position` log entries, in the response to its
    /// request `call`. Later reads must not return older data.
    fn record_observation(&mut self, call: &'a Call, position: usize) {
        self.max_len = self.max_len.max(position);
        match call.keys() {
            _ if !self.has_regions => {}
            Ok(key) => {
                let newest = self.keys.entry(key).or_default();
                *newest = position.max(*newest);
            }
            Err(range) => self.scans.push((range, position)),
        }
    }

    /// Returns the minimum number of log entries that the result of the read `call` must reflect. Clients
    /// have already seen the effects of that many entries in earlier responses, so a result that reflects
    /// fewer is stale.
    fn min_prefix_for(&self, call: &Call) -> usize {
        if !self.has_regions {
            return self.max_len;
        }
        let scans = |overlaps: &dyn Fn(&Range) -> bool| {
            let matching = self.scans.iter().filter(|(range, _)| overlaps(range));
            matching.map(|(_, position)| *position).max().unwrap_or(0)
        };
        match call.keys() {
            Ok(key) => scans(&|range| range.contains(key)).max(self.keys.get(key).copied().unwrap_or(0)),
            Err(range) => {
                let observed = self.keys.iter().filter(|(key, _)| range.contains(key));
                // Only scans of the same range count, because overlapping scans may have seen different parts
                // of the overlap.
                let same_range = scans(&|other| {
                    (other.cf, &other.start, &other.end) == (range.cf, &range.start, &range.end)
                });
                observed.map(|(_, position)| *position).max().unwrap_or(0).max(same_range)
            }
        }
    }
}

/// The history of every key's value, computed by replaying the log. A point in this history is called a
/// *place*. Place `n` is the state after the first `n` log entries, so place 0 is the initial state.
struct Replay<'a> {
    log: &'a [Applied],
    versions: BTreeMap<DataKey, Vec<(usize, Option<Bytes>)>>,
}

impl<'a> Replay<'a> {
    fn new(history: &History, log: &'a [Applied]) -> Replay<'a> {
        let initial =
            history.initial.iter().map(|(key, value)| (key.clone(), vec![(0, Some(value.clone()))]));
        let mut versions: BTreeMap<DataKey, Vec<(usize, Option<Bytes>)>> = initial.collect();
        for (position, entry) in (1..).zip(log) {
            for change in &entry.changes {
                match change {
                    Change::Set(key, value) => {
                        versions.entry(key.clone()).or_default().push((position, value.clone()));
                    }
                    Change::Clear { cf, start, end } => {
                        let range = Range {
                            cf: *cf,
                            start: start.clone(),
                            end: end.clone(),
                            limit: usize::MAX,
                            reverse: false,
                        };
                        let cleared = versions.iter_mut().filter(|(key, _)| range.contains(key));
                        cleared.for_each(|(_, versions)| versions.push((position, None)));
                    }
                }
            }
        }
        Replay { log, versions }
    }

    fn version_at(&self, key: &DataKey, position: usize) -> Option<&(usize, Option<Bytes>)> {
        let versions = self.versions.get(key)?;
        versions[..versions.partition_point(|&(since, _)| since <= position)].last()
    }

    fn value(&self, key: &DataKey, position: usize) -> Option<&Bytes> {
        self.version_at(key, position)?.1.as_ref()
    }

    fn scan_at(&self, range: &Range, position: usize) -> Vec<(Bytes, Bytes)> {
        let first = DataKey { cf: range.cf, key: range.start.clone() };
        let keys = self.versions.range(first..).map(|(key, _)| key).take_while(|key| range.contains(key));
        let pair = |key: &DataKey| Some((key.key.clone(), self.value(key, position)?.clone()));
        let mut pairs: Vec<(Bytes, Bytes)> = keys.filter_map(pair).collect();
        if range.reverse {
            pairs.reverse();
        }
        pairs.truncate(range.limit);
        pairs
    }

    /// Checks that a compare-and-swap found its expected value. `position` is the one-based position of its
    /// entry in the log. Other writes always pass.
    fn check_swap(&self, operation: &Operation, response: &Answer, position: usize) -> Verdict {
        let (Call::Cas { key, expected, .. }, Answer::Swapped { previous, .. }) = (&operation.call, response)
        else {
            return Ok(());
        };
        let found = self.value(key, position - 1);
        if found == expected.as_ref() && found == previous.as_ref() {
            return Ok(());
        }
        let entry = &self.log[position - 1];
        let found = format_value(found.map(|value| &value[..]));
        Err(log_mismatch_violation(format!(
            "{operation}. The log has this operation at index {} of region {}, and just before that entry \
             {key} was {found}",
            entry.index, entry.region_id
        )))
    }

    /// Finds the point in the log at which the data equals `response`, the result of the read `operation`.
    /// Returns the number of entries applied at that point, and the lowest number if several match.
    /// `min_position` is the minimum: clients had already seen that many entries, so an earlier match is a
    /// stale read.
    fn find_read_position(
        &self,
        operation: &Operation,
        response: &Answer,
        min_position: usize,
    ) -> Result<usize, Violation> {
        let matches = |position: usize| match (&operation.call, response) {
            (Call::Get { key }, Answer::Value(value)) => self.value(key, position) == value.as_ref(),
            (Call::Cas { key, expected, .. }, Answer::Swapped { done: false, previous }) => {
                self.value(key, position) == previous.as_ref() && previous != expected
            }
            (Call::Scan(range), Answer::Pairs(pairs)) => self.scan_at(range, position) == *pairs,
            _ => false,
        };
        let last = self.log.partition_point(|entry| entry.at <= operation.returned);
        (min_position..=last).find(|&position| matches(position)).ok_or_else(|| {
            let earlier = (0..min_position).rev().find(|&position| matches(position));
            let later = (last + 1..=self.log.len()).find(|&position| matches(position));
            log_mismatch_violation(format!(
                "{operation}. {}",
                self.describe_wrong_read(operation, min_position, last, earlier, later)
            ))
        })
    }

    fn describe_wrong_read(
        &self,
        operation: &Operation,
        min_position: usize,
        last: usize,
        earlier: Option<usize>,
        later: Option<usize>,
    ) -> String {
        let at = |position: usize| match position.checked_sub(1).map(|position| &self.log[position]) {
            Some(entry) => format!("index {} of region {}", entry.index, entry.region_id),
            None => "the start".to_owned(),
        };
        let now = match &operation.call {
            Call::Get { key } | Call::Cas { key, .. } => self.describe_value_at(key, last, operation),
            Call::Scan(range) => {
                let pairs = Answer::Pairs(self.scan_at(range, last));
                format!("As of {}, the log results in: {pairs}", at(last))
            }
            _ => String::new(),
        };
        match (earlier, later) {
            (Some(position), _) => format!(
                "That was the state at {}, but the later state at {} was already known to clients before \
                 this request. {now}",
                at(position),
                at(min_position)
            ),
            (None, Some(position)) => {
                format!(
                    "The returned state exists only from {} on, and that entry was applied later than the \
                     response. {now}",
                    at(position)
                )
            }
            (None, None) => format!("No position in the log has the returned state. {now}"),
        }
    }

    fn describe_value_at(&self, key: &DataKey, position: usize, operation: &Operation) -> String {
        let Some((since, value)) = self.version_at(key, position) else {
            return format!("The log never sets {key}");
        };
        let value = format_value(value.as_deref());
        let Some(entry) = since.checked_sub(1).map(|since| &self.log[since]) else {
            return format!("{key} was {value} from the start");
        };
        let when = match operation.invoked.checked_sub(entry.at) {
            Some(before) => format!("{} before this request", format_time(before)),
            None => format!("{} after this request", format_time(entry.at - operation.invoked)),
        };
        format!(
            "The log has {key} = {value} since index {} of region {}, applied {when}",
            entry.index, entry.region_id
        )
    }
}

/// Matches the writes in the log to client operations. Returns, for each operation, the position of its entry
/// in `log`, counted from 1, if it has one.
fn match_writes(history: &History, log: &[Applied]) -> Result<Vec<Option<usize>>, Violation> {
    let mut positions = vec![None; history.operations.len()];
    let mut written: BTreeMap<(&DataKey, Option<&Bytes>), Vec<usize>> = BTreeMap::new();
    for (position, entry) in (1..).zip(log) {
        for change in &entry.changes {
            if let Change::Set(key, value) = change {
                written.entry((key, value.as_ref())).or_default().push(position);
            }
        }
    }
    let mut requested: BTreeMap<(&DataKey, Option<&Bytes>), Vec<usize>> = BTreeMap::new();
    for (number, operation) in history.operations.iter().enumerate() {
        if let Some(write) = written_pair(operation) {
            requested.entry(write).or_default().push(number);
        }
    }
    for (write, points) in written {
        let mut waiting = requested.get(&write).cloned().unwrap_or_default();
        for position in points {
            let entry = &log[position - 1];
            // Match the operation that returned first: earliest deadline first finds an assignment if one
            // exists.
            let deadline = |number: usize| match &history.operations[number] {
                Operation { outcome: Outcome::Ok(_), returned, .. } => *returned,
                _ => Micros::MAX,
            };
            let open = waiting.iter().enumerate().filter(|&(_, &number)| {
                history.operations[number].invoked <= entry.at && entry.at <= deadline(number)
            });
            let Some((at, number)) =
                open.map(|(at, &number)| (at, number)).min_by_key(|&(_, number)| deadline(number))
            else {
                return Err(unrequested_write_violation(history, write, entry));
            };
            waiting.remove(at);
            positions[number] = Some(position);
        }
    }
    let is_missing = |number: &usize| {
        let operation = &history.operations[*number];
        written_pair(operation).is_some()
            && matches!(operation.outcome, Outcome::Ok(_))
            && positions[*number].is_none()
    };
    match (0..positions.len()).find(is_missing) {
        Some(number) => Err(duplicate_write_violation(format!(
            "{}. No log entry applied between the request and its response contains this write: the write is \
             lost",
            history.operations[number]
        ))),
        None => Ok(positions),
    }
}

/// Returns the key and value that an operation wrote or may have written.
fn written_pair(operation: &Operation) -> Option<(&DataKey, Option<&Bytes>)> {
    match (&operation.call, &operation.outcome) {
        (_, Outcome::Failed) | (Call::Cas { .. }, Outcome::Ok(Answer::Swapped { done: false, .. })) => None,
        (Call::Put { key, value } | Call::Cas { key, value, .. }, _) => Some((key, Some(value))),
        (Call::Delete { key }, _) => Some((key, None)),
        (Call::Get { .. } | Call::Scan(_), _) => None,
    }
}

fn unrequested_write_violation(
    history: &History,
    (key, value): (&DataKey, Option<&Bytes>),
    entry: &Applied,
) -> Violation {
    let requests_write = |operation: &&Operation| match &operation.call {
        Call::Put { key: at, value: to } | Call::Cas { key: at, value: to, .. } => {
            at == key && Some(to) == value
        }
        Call::Delete { key: at } => at == key && value.is_none(),
        Call::Get { .. } | Call::Scan(_) => false,
    };
    let mut requests = history.operations.iter().filter(requests_write);
    let rejected = requests.clone().find(|operation| operation.outcome == Outcome::Failed);
    let reason = match (rejected, requests.next()) {
        (Some(rejected), _) => format!("it was rejected as having no effect ({rejected})"),
        (None, Some(other)) => {
            format!("the write takes effect twice, or not between its request and its response ({other})")
        }
        (None, None) => "no client requested it".to_owned(),
    };
    let change = match value {
        Some(value) => format!("{key} = {}", format_value(Some(value))),
        None => format!("the deletion of {key}"),
    };
    duplicate_write_violation(format!(
        "The log has {change} at index {} of region {}, applied at {}, and {reason}",
        entry.index,
        entry.region_id,
        format_time(entry.at)
    ))
}

fn log_mismatch_violation(seen: String) -> Violation {
    Violation { rule: &LOG_EXPLAINS, node: 0, seen }
}

fn duplicate_write_violation(seen: String) -> Violation {
    Violation { rule: &WRITTEN_ONCE, node: 0, seen }
}
