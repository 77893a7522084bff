//! Records the requests of transactions, each with the records of its keys before and after it.
//!
//! The records come from the committed log, not from one store. A write is recorded when the first store
//! applies its entry, so writes appear in the order in which they took effect. The request behind an entry is
//! known only when its store responds, and the event is completed then.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use raft::Index;
use verdict::{EventKind, TransactionStep};

use super::records;
use super::requests::{self, Rpc};
use crate::check::log_order::{Applied, Change};
use crate::check::observe::CommandId;
use crate::check::records::{Records, parse};
use crate::check::words::{shorten_timestamps, timestamp};
use crate::sim::World;
use crate::sim::workloads::link::SentRequest;
use crate::sim::workloads::transactions::{ReportedOutcome, changes_txn_keys};
use crate::sim::world::reply::Reply;

/// The records of all keys at one moment, by user key.
type Data = Arc<BTreeMap<Vec<u8>, Arc<Records>>>;

/// The state needed to describe the requests of transactions.
#[derive(Default)]
pub struct TransactionRecording {
    /// The events that the event log of a failure may show, by their position in the recording.
    pub steps: BTreeMap<usize, Step>,
    /// The requests that have reached a store and have no response yet, each with the store's index. The key
    /// is the request's index in the table of requests in flight.
    in_flight: BTreeMap<usize, (usize, SentRequest)>,
    /// The last log index of each region that has been added to `unrecorded_entries`.
    last_indexes: BTreeMap<u64, Index>,
    /// The applied entries that have not been recorded yet.
    unrecorded_entries: VecDeque<(Option<CommandId>, Applied)>,
    /// The records after the last recorded entry.
    data: Data,
    /// The effect of each command's entry, until its store responds.
    effects: BTreeMap<CommandId, EntryEffect>,
}

/// The properties of a recorded step that its event does not hold.
#[derive(Default)]
pub struct Step {
    /// Whether the step is a request that only reads.
    pub is_read: bool,
    /// A text that is equal for a request and those of its retries that got the same response. It is empty
    /// for other steps.
    pub signature: String,
}

/// The effect of one log entry on the records.
struct EntryEffect {
    index: Index,
    before: Data,
    after: Data,
    /// The position of the entry's event, if the entry is a write.
    event: Option<usize>,
}

impl EntryEffect {
    /// Describes the records of the keys that `rpc` names, and of all keys that the entry changed.
    fn describe(&self, rpc: &Rpc) -> TransactionStep {
        let changed = self.after.iter().filter(|(key, after)| self.before.get(*key) != Some(after));
        let keys = rpc.keys.iter().map(|key| &key[..]).chain(changed.map(|(key, _)| &key[..]));
        let mut step = TransactionStep { entry: self.index, ..TransactionStep::default() };
        let mut affected = BTreeSet::from([rpc.start_ts]);
        for key in keys.collect::<BTreeSet<_>>() {
            let [before, after] =
                [&self.before, &self.after].map(|data| data.get(key).cloned().unwrap_or_default());
            affected.extend(records::changed_transactions(&before, &after));
            step.keys.push(records::describe(key, &before, &after, rpc.start_ts));
        }
        step.affected = affected.into_iter().filter(|ts| *ts > 0).map(timestamp).collect();
        step
    }
}

impl World<'_> {
    /// Notes that `request`, which has the index `slot` among the requests in flight, has reached store `i`.
    pub fn record_arrival(&mut self, slot: usize, i: usize, request: SentRequest) {
        self.recording.transactions.in_flight.insert(slot, (i, request));
    }

    /// Records the response to the request in `slot`. `command` is the command whose result caused it.
    pub fn record_response(
        &mut self,
        slot: usize,
        command: Option<CommandId>,
        answer: &Result<Bytes, Reply>,
    ) {
        let Some((i, sent)) = self.recording.transactions.in_flight.remove(&slot) else { return };
        let mut rpc = requests::describe(&sent, answer.as_deref().unwrap_or_default());
        if let Err(Reply::RegionError(error)) = answer {
            rpc.response = format!("rejected without effect: {}", error.message);
            let at = self.record_request(i, &sent, &rpc, None);
            // The client retries, and the rejection says nothing about transactions.
            self.recording.transactions.steps.remove(&at);
            return;
        }
        if let Err(reply) = answer {
            let reason = if let Reply::Open(reason) = reply { reason } else { "the connection broke" };
            rpc.response = format!("the outcome is unknown: {}", shorten_timestamps(reason));
        }
        self.record_entries(i, command);
        let effect = command.and_then(|command| self.recording.transactions.effects.remove(&command));
        self.record_request(i, &sent, &rpc, effect);
    }

    /// Records the requests to which store `i` has not responded, with `outcome` in place of a response.
    pub fn record_unanswered(&mut self, i: usize, outcome: &str) {
        let in_flight = &mut self.recording.transactions.in_flight;
        let unanswered: Vec<_> = in_flight.extract_if(.., |_, (store, _)| *store == i).collect();
        for (_, (_, sent)) in unanswered {
            let rpc = Rpc { response: outcome.to_owned(), ..requests::describe(&sent, &[]) };
            self.record_request(i, &sent, &rpc, None);
        }
    }

    /// Records that the transaction of the client with this index has ended, or that the client has crashed.
    pub fn record_transaction_end(&mut self, client: usize, has_crashed: bool) {
        if self.recorder.is_none() {
            return;
        }
        let (start_ts, reported) = self.txn_clients.all[client].start_ts_and_outcome();
        let outcome = match reported {
            _ if start_ts == 0 => return,
            _ if has_crashed => "its client crashes".to_owned(),
            ReportedOutcome::Committed(commit_ts) if commit_ts > start_ts => {
                format!("ends, committed at {}", timestamp(commit_ts))
            }
            ReportedOutcome::Committed(_) => "ends without writing".to_owned(),
            ReportedOutcome::Failed => "ends with an error, and must have no effect".to_owned(),
            ReportedOutcome::Nothing => "ends, and its client does not know the outcome".to_owned(),
        };
        let transaction = timestamp(start_ts);
        let text = format!("txn {transaction}: {outcome}");
        let step = TransactionStep { client: client as u64 + 1, transaction, ..TransactionStep::default() };
        let at = self.record_event((usize::MAX, 0), EventKind::Transaction(Box::new(step)), text, false);
        self.recording.transactions.steps.extend(at.map(|at| (at, Step::default())));
    }

    /// Records the entries that store `i` was the first to apply. If `until` is set, stops after the entry of
    /// that command, so that the response to a read is recorded before later writes.
    pub(super) fn record_entries(&mut self, i: usize, until: Option<CommandId>) {
        if self.txn_clients.all.is_empty() {
            return;
        }
        let mut indexes = std::mem::take(&mut self.recording.transactions.last_indexes);
        let entries = self.lock_shared().checker.entries_after(&mut indexes);
        self.recording.transactions.last_indexes = indexes;
        self.recording.transactions.unrecorded_entries.extend(entries);
        while until.is_none_or(|until| !self.recording.transactions.effects.contains_key(&until))
            && let Some((command, entry)) = self.recording.transactions.unrecorded_entries.pop_front()
        {
            let effect = self.record_entry(i, &entry);
            self.recording.transactions.effects.extend(command.map(|command| (command, effect)));
        }
    }

    fn record_entry(&mut self, i: usize, entry: &Applied) -> EntryEffect {
        let data = &mut self.recording.transactions.data;
        let before = data.clone();
        if self.txn_clients.records.is_empty() || !changes_txn_keys(entry) {
            return EntryEffect { index: entry.index, after: before.clone(), before, event: None };
        }
        for change in &entry.changes {
            // The checker reports keys and records that cannot be decoded.
            if let Change::Set(place, value) = change
                && let Some((key, ts)) = parse(place)
            {
                Arc::make_mut(Arc::make_mut(data).entry(key).or_default()).set(place.cf, ts, value.clone());
            }
        }
        let mut effect = EntryEffect { index: entry.index, before, after: data.clone(), event: None };
        let kind = EventKind::Transaction(Box::new(effect.describe(&Rpc::default())));
        let text = format!(
            "a request takes effect although no store responds to it (entry {} of region {})",
            entry.index, entry.region_id
        );
        effect.event = self.record_event((i, entry.region_id), kind, text, true);
        self.recording.transactions.steps.extend(effect.event.map(|at| (at, Step::default())));
        effect
    }

    /// Records a request that store `i` has handled, and returns the position of its event. Without an
    /// `effect`, the event shows the current records.
    fn record_request(
        &mut self,
        i: usize,
        sent: &SentRequest,
        rpc: &Rpc,
        effect: Option<EntryEffect>,
    ) -> usize {
        let data = &self.recording.transactions.data;
        let effect = effect.unwrap_or_else(|| EntryEffect {
            index: 0,
            before: data.clone(),
            after: data.clone(),
            event: None,
        });
        let transaction = if sent.start_ts == 0 { String::new() } else { timestamp(sent.start_ts) };
        let sender = if sent.start_ts == 0 { "GC".to_owned() } else { format!("txn {transaction}") };
        let Rpc { function, arguments, response, keys, start_ts, is_read } = rpc;
        let mut text = format!("{sender}: {function}({arguments}) ⇒ {response}");
        let step = TransactionStep { client: sent.client as u64 + 1, transaction, ..effect.describe(rpc) };
        let kind = EventKind::Transaction(Box::new(step));
        let at = match effect.event.zip(self.recorder.as_mut()) {
            Some((at, recorder)) => {
                text.push_str(&format!(" (entry {} of region {})", effect.index, sent.region.id));
                let event = &mut recorder.events_mut()[at];
                (event.kind, event.text) = (kind, text);
                at
            }
            None => self.record_event((i, sent.region.id), kind, text, false).unwrap_or_default(),
        };
        let signature = match effect.event {
            Some(_) => String::new(),
            None => format!("{sender} {function} {start_ts} {keys:?} {response}"),
        };
        self.recording.transactions.steps.insert(at, Step { is_read: *is_read, signature });
        at
    }
}
