//! Records the events of a run for its trace, and selects the event log of a failure report.

use std::collections::BTreeMap;

use harness::output;
use harness::record::{self, Recorder};
use harness::timestamps::timestamp;
use verdict::{Event, EventKind, KeyRecords, TransactionStep};

use crate::monitor::Origin;

/// The maximum number of events in a report.
const LINES_MAX: usize = 40;
/// The number of times that a report shows the same event while a client is retrying.
const REPEATS_MAX: usize = 2;
/// The maximum number of printed lines in a trace. Later ones are dropped.
const OUTPUT_LINES_MAX: usize = 20_000;

/// The events of a recorded run.
#[derive(Default)]
pub struct Log {
    pub recorder: Box<Recorder>,
    output_lines: usize,
}

/// The circumstances of an event that belongs to a transaction.
#[derive(Default)]
pub struct TxnEventDetails {
    /// The store and the region at which the event happened, or zeros if it did not happen at a store.
    pub store_and_region: (u64, u64),
    /// The start timestamps of other transactions whose records the event has read or changed.
    pub other_txns: Vec<u64>,
    /// The records of the keys that the event concerns.
    pub keys: Vec<KeyRecords>,
    /// Whether the event is the end of the transaction.
    pub is_end: bool,
}

impl Log {
    fn push(&mut self, at_us: u64, (node, region): (u64, u64), kind: EventKind, text: String) {
        let role = if node == 0 { '-' } else { 'L' };
        self.recorder.push(Event { role, ..record::event(at_us, (node, region), kind, text) }, true);
    }

    /// Records a fault, or another step of the test itself.
    pub fn record_fault(&mut self, now: u64, text: String) {
        self.push(now, (0, 0), EventKind::Fault, text);
    }

    /// Records an event of the client and the transaction `origin`.
    pub fn step(&mut self, now: u64, origin: Origin, text: &str, details: TxnEventDetails) {
        let transaction = if origin.start_ts == 0 { String::new() } else { timestamp(origin.start_ts) };
        let text = if origin.start_ts == 0 { text.to_owned() } else { format!("txn {transaction}: {text}") };
        // The trace viewer recognizes the end of a transaction by an empty list.
        let open_txn = (!details.is_end).then(|| transaction.clone());
        let affected = open_txn.into_iter().chain(details.other_txns.into_iter().map(timestamp)).collect();
        let step = TransactionStep {
            client: origin.client as u64,
            transaction,
            affected,
            entry: 0,
            keys: details.keys,
        };
        self.push(now, details.store_and_region, EventKind::Transaction(Box::new(step)), text);
    }

    /// Records what the code under test has printed since the last event, as the output of `client`.
    pub fn record_output(&mut self, now: u64, client: usize) {
        for line in output::take().into_iter().take(OUTPUT_LINES_MAX - self.output_lines) {
            self.output_lines += 1;
            self.push(now, (0, 0), EventKind::Output, format!("c{client}: {line}"));
        }
    }

    /// Returns the lines of the event log for the failure that `seen` describes. These are the last events of
    /// the transactions that `seen` names, or of all transactions if it names none, without repeated retries.
    /// Faults and the newest printed lines of the same period are added.
    pub fn select_relevant_lines(&mut self, seen: &str) -> Vec<String> {
        let events = &*self.recorder.events_mut();
        let words: Vec<&str> = seen.split([' ', ',', ';', '(', ')']).collect();
        let is_named = |name: &String| !name.is_empty() && words.contains(&name.as_str());
        let steps = events.iter().enumerate().filter_map(|(at, event)| Some((at, step_of(event)?)));
        let mentions_txn = steps.clone().any(|(_, step)| is_named(&step.transaction));
        // Other clients matter where they have committed or rolled back a named transaction.
        let is_relevant = |step: &TransactionStep| {
            !mentions_txn
                || is_named(&step.transaction)
                || changes_records(step) && step.affected.iter().any(is_named)
        };
        let relevant: Vec<usize> = steps.filter(|(_, step)| is_relevant(step)).map(|(at, _)| at).collect();
        let mut shown = without_retries(events, &relevant);
        let skipped = shown.len().saturating_sub(LINES_MAX);
        shown.drain(..skipped);
        let period = match (shown.first(), shown.last()) {
            (Some(first), Some(last)) if mentions_txn => *first..last + 1,
            (first, _) => first.copied().filter(|_| skipped > 0).unwrap_or(0)..events.len(),
        };
        let newest = |is_wanted: fn(&EventKind) -> bool, limit: usize| {
            Vec::from_iter(period.clone().rev().filter(|at| is_wanted(&events[*at].kind)).take(limit))
        };
        let mut all =
            [shown.clone(), newest(|kind| matches!(kind, EventKind::Fault), LINES_MAX / 4)].concat();
        all.extend(newest(|kind| matches!(kind, EventKind::Output), output::REPORT_LINES));
        all.sort_unstable();
        let mut lines = Vec::from_iter((skipped > 0).then(|| format!("... {skipped} earlier events")));
        let mut retries = relevant.iter().filter(|at| period.contains(at) && !shown.contains(at)).peekable();
        for at in all {
            let count = std::iter::from_fn(|| retries.next_if(|retry| **retry < at)).count();
            lines.extend((count > 0).then(|| format!("... {count} events that repeat earlier ones")));
            lines.push(format_line(&events[at]));
        }
        lines
    }
}

fn step_of(event: &Event) -> Option<&TransactionStep> {
    if let EventKind::Transaction(step) = &event.kind { Some(step) } else { None }
}

fn changes_records(step: &TransactionStep) -> bool {
    step.keys.iter().any(|records| records.before != records.after)
}

/// Returns `positions` without the events that differ only in their times and ids from several earlier ones
/// of the same transaction, and that change no record. The last event is always kept.
fn without_retries(events: &[Event], positions: &[usize]) -> Vec<usize> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let is_kept = |at: &usize| {
        let Some(step) = step_of(&events[*at]) else { return true };
        if changes_records(step) {
            counts.clear();
            return true;
        }
        let words = events[*at].text.split(|letter: char| !letter.is_ascii_alphanumeric());
        let shape = Vec::from_iter(words.filter(|word| word.parse::<u64>().is_err())).join(" ");
        let count = counts.entry(format!("{} {} {shape}", step.client, step.transaction)).or_default();
        *count += 1;
        *count <= REPEATS_MAX || Some(at) == positions.last()
    };
    positions.iter().copied().filter(is_kept).collect()
}

fn format_line(event: &Event) -> String {
    let (actor, marker) = match (&event.kind, step_of(event).map_or(0, |step| step.client)) {
        (EventKind::Output, _) => ("--".to_owned(), output::MARKER),
        (_, 0) => ("--".to_owned(), ""),
        (_, client) => (format!("c{client}"), ""),
    };
    format!("{:>9.3} ms  {actor}  {marker}{}", event.at_us as f64 / 1_000.0, event.text)
}
