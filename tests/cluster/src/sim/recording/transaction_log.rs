//! Selects the event log of a failure that concerns transactions. The log shows the requests that touched the
//! keys and the transactions that the violation names, with the records before and after each.

use std::collections::{BTreeMap, BTreeSet};

use harness::record::event_line;
use verdict::{Event, EventKind, KeyRecords, TransactionStep};

use super::transactions::Step;
use crate::sim::workloads::transactions;

/// The maximum number of requests in the event log.
const REQUESTS_MAX: usize = 20;

/// A recorded step of a transaction.
struct Candidate<'a> {
    event: &'a Event,
    details: &'a TransactionStep,
    step: &'a Step,
}

/// The keys and transactions that a violation names.
struct Mentioned<'a> {
    keys: Vec<String>,
    /// The start timestamps.
    transactions: Vec<&'a str>,
    /// The transaction whose read was wrong, if any. Its own writes and its outcome do not matter.
    reader: Option<&'a str>,
    /// The primary keys of the other transactions, which decide their outcomes.
    primaries: Vec<&'a str>,
}

impl Mentioned<'_> {
    fn has_key(&self, records: &KeyRecords) -> bool {
        self.keys.contains(&records.key)
    }

    /// Returns whether the log shows the records of this key.
    fn shows_key(&self, records: &KeyRecords) -> bool {
        self.has_key(records)
            || self.primaries.contains(&records.key.as_str())
            || (self.keys.is_empty() && self.primaries.is_empty())
    }

    /// Returns whether `candidate` bears on what the named transactions read, or on their outcomes.
    fn is_involved(&self, candidate: &Candidate<'_>) -> bool {
        let TransactionStep { transaction, affected, keys, .. } = candidate.details;
        let is_named = |transaction: &String| self.transactions.contains(&transaction.as_str());
        let has_key = self.keys.is_empty() || keys.iter().any(|records| self.has_key(records));
        if self.transactions.is_empty() {
            return has_key;
        }
        let is_end = keys.is_empty();
        let resolves_other = is_named(transaction) && !is_end && !affected.contains(transaction);
        if self.reader == Some(transaction) {
            return resolves_other || (candidate.step.is_read && has_key);
        }
        let is_named = |transaction: &String| is_named(transaction) && self.reader != Some(transaction);
        let changes_shown_key = !candidate.step.is_read && keys.iter().any(|records| self.shows_key(records));
        (is_named(transaction) || affected.iter().any(is_named))
            && (has_key || is_end || resolves_other || changes_shown_key)
    }

    fn is_changed_by(&self, candidate: &Candidate<'_>) -> bool {
        candidate.details.keys.iter().any(|records| self.has_key(records) && records.before != records.after)
    }
}

/// Returns the lines of the event log for the violation that `violation_text` describes. `steps` lists the
/// events to choose from. `primaries` maps the start timestamp of every transaction to its primary key.
pub fn select(
    events: &[Event],
    steps: &BTreeMap<usize, Step>,
    primaries: &BTreeMap<String, String>,
    violation_text: &str,
) -> Vec<String> {
    let words: BTreeSet<&str> = violation_text
        .split(|letter: char| !letter.is_alphanumeric() && letter != '.')
        .map(|word| word.trim_matches('.'))
        .collect();
    let transactions = primaries.iter().filter(|(start_ts, _)| words.contains(start_ts.as_str()));
    let keys =
        (0..transactions::TXN_KEY_COUNT).map(|number| transactions::key(number).escape_ascii().to_string());
    let reader =
        violation_text.strip_prefix("transaction ").and_then(|rest| Some(rest.split_once(" read ")?.0));
    let writers = transactions.clone().filter(|(start_ts, _)| reader != Some(start_ts));
    let mentioned = Mentioned {
        keys: keys.filter(|key| words.contains(key.as_str())).collect(),
        reader,
        transactions: transactions.map(|(start_ts, _)| start_ts.as_str()).collect(),
        primaries: writers.map(|(_, key)| key.as_str()).filter(|key| !key.is_empty()).collect(),
    };
    let mut candidates = Vec::new();
    for (at, step) in steps {
        let event = &events[*at];
        let EventKind::Transaction(details) = &event.kind else { continue };
        candidates.push(Candidate { event, details, step });
        // The records are checked at the end of the run, but the violation happened at this entry.
        if violation_text.starts_with(&format!("entry {} of region {},", details.entry, event.region)) {
            break;
        }
    }
    let (chosen, omitted) = choose_candidates(&candidates, &mentioned);
    let subjects =
        mentioned.keys.iter().cloned().chain(mentioned.transactions.iter().map(|ts| format!("txn {ts}")));
    let subjects = subjects.collect::<Vec<_>>().join(", ");
    let mut lines = vec![match omitted {
        _ if subjects.is_empty() => "... the last requests of all transactions:".to_owned(),
        0 => format!("... the requests that concern {subjects}:"),
        _ => format!("... the requests that concern {subjects}, without {omitted} others:"),
    }];
    let mut shown = BTreeMap::new();
    for at in chosen {
        lines.extend(describe(&candidates[at], &mentioned, &mut shown));
    }
    lines
}

/// Returns the positions of the candidates to show, and the number of relevant ones that did not fit.
///
/// The requests of the named transactions have priority. The remaining lines go to the writes of other
/// transactions that changed the named keys in the meantime.
fn choose_candidates(candidates: &[Candidate<'_>], mentioned: &Mentioned<'_>) -> (BTreeSet<usize>, usize) {
    let mut signatures = BTreeSet::new();
    let is_last_attempt = |at: &usize| {
        let signature = &candidates[*at].step.signature;
        signature.is_empty() || signatures.insert(signature)
    };
    let newest_first = (0..candidates.len()).rev();
    let involved: Vec<usize> =
        newest_first.filter(|at| mentioned.is_involved(&candidates[*at])).filter(is_last_attempt).collect();
    let span = involved.last().zip(involved.first()).map_or(0..0, |(first, last)| *first..*last);
    let others = span.rev().filter(|at| !involved.contains(at) && mentioned.is_changed_by(&candidates[*at]));
    let relevant: Vec<usize> = involved.iter().copied().chain(others).collect();
    (relevant.iter().copied().take(REQUESTS_MAX).collect(), relevant.len().saturating_sub(REQUESTS_MAX))
}

/// Formats a step and the records of its keys. `shown` holds the records that the log last showed for each
/// key, so that a step that changes nothing does not repeat them.
fn describe<'a>(
    candidate: &Candidate<'a>,
    mentioned: &Mentioned<'_>,
    shown: &mut BTreeMap<&'a str, &'a str>,
) -> Vec<String> {
    let mut lines = vec![event_line(candidate.event)];
    let prefix = format!("{:12}  n{}    ", "", candidate.event.node);
    let is_read = candidate.step.is_read && !mentioned.keys.is_empty();
    for records in &candidate.details.keys {
        let KeyRecords { key, before, after } = records;
        if !mentioned.shows_key(records) || (is_read && !mentioned.has_key(records)) {
            continue;
        }
        let is_known = shown.insert(key, after) == Some(before);
        if before != after {
            lines.push(format!("{prefix}{key} before: {before}"));
            lines.push(format!("{prefix}{key} after: {after}"));
        } else if !is_known {
            lines.push(format!("{prefix}{key} unchanged: {before}"));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the event log for `violation_text`. Each request is given as its transaction, its key, and the
    /// key's records before and after it. Its position in `requests` is its log index.
    fn log(violation_text: &str, requests: &[(&str, &str, &str, &str)]) -> Vec<String> {
        let (mut events, mut steps, mut primaries) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        for (at, &(transaction, key, before, after)) in requests.iter().enumerate() {
            let keys = vec![KeyRecords { key: key.into(), before: before.into(), after: after.into() }];
            let (text, affected) = (format!("{transaction} at {key}"), vec![transaction.to_owned()]);
            let signature = if before == after { text.clone() } else { String::new() };
            let details = TransactionStep {
                client: 1,
                transaction: transaction.into(),
                affected,
                entry: at as u64,
                keys,
            };
            events.push(harness::record::event(0, (1, 9), EventKind::Transaction(Box::new(details)), text));
            steps.insert(at, Step { is_read: before == after, signature });
            primaries.entry(transaction.to_owned()).or_insert(key.to_owned());
        }
        let lines = select(&events, &steps, &primaries, violation_text);
        lines.iter().filter_map(|line| Some(line.split_once("n1")?.1.trim().to_owned())).collect()
    }

    #[test]
    fn log_of_a_wrong_read_shows_the_writer_the_reader_and_intervening_writes() {
        let requests = [
            ("5.1", "t001", "a", "b"),
            ("15.1", "t002", "a", "b"),
            ("7.1", "t001", "b", "c"),
            ("8.1", "t001", "c", "c"),
            ("8.1", "t001", "c", "c"),
            ("8.1", "t001", "c", "d"),
        ];
        assert_eq!(
            log("transaction 8.1 read t001 as nothing, but transaction 5.1 set it", &requests),
            [
                "5.1 at t001",
                "t001 before: a",
                "t001 after: b",
                "7.1 at t001",
                "t001 before: b",
                "t001 after: c",
                "8.1 at t001"
            ]
        );
    }

    #[test]
    fn the_log_ends_at_the_entry_that_the_violation_names() {
        let requests = [("5.1", "t001", "a", "b"), ("5.1", "t001", "b", "c")];
        assert_eq!(
            log("entry 0 of region 9, at t001: the lock of transaction 5.1.", &requests),
            ["5.1 at t001", "t001 before: a", "t001 after: b"]
        );
    }
}
