//! Adds regions and transactions to the trace of a run, and selects the event log of a failure report.
//!
//! | file | contents |
//! |---|---|
//! | `regions.rs` | events for changes of a region's range, epoch and members, on disk and in memory |
//! | `membership.rs` | the facts that decide whether a store drops a message or destroys a peer |
//! | `transactions.rs` | events for the requests of transactions, with the records that they changed |
//! | `requests.rs`, `records.rs` | the formatting of requests and responses, and of a key's records |
//! | `region_log.rs`, `transaction_log.rs` | the selection of a failure's event log |
//!
//! This code runs only when a failing or traced run is repeated with a recorder. It reads what the stores
//! have already reported, and never calls the code under test, so it cannot change the run.

mod membership;
mod records;
mod region_log;
mod regions;
mod requests;
mod transaction_log;
mod transactions;

use std::collections::BTreeSet;

use harness::simulation::Wrong;
use harness::story::note_options;
use kv::config::RaftStoreConfig;
use verdict::{EventKind, Strength};

use self::membership::MembershipRecording;
use self::regions::RegionRecording;
use self::transactions::TransactionRecording;
use crate::check::history::{format_time, format_value};
use crate::check::log_order::{Applied, Change};
use crate::check::rules::{ALL_OR_NOTHING, FIRST_WINS, RECORDS, SNAPSHOT_READ};
use crate::check::words::timestamp;
use crate::sim::World;
use crate::sim::world::{process, scheduler_core};

/// The state needed to describe the regions and transactions of a recorded run.
#[derive(Default)]
pub struct Recording {
    /// The positions of the *admin events*, which change a region's range, members or peers. Each comes with
    /// the ids of the regions that it concerns.
    pub admin_events: Vec<(usize, Vec<u64>)>,
    /// The regions that an event has concerned so far.
    pub region_ids: BTreeSet<u64>,
    membership: MembershipRecording,
    regions: RegionRecording,
    transactions: TransactionRecording,
}

impl World<'_> {
    /// Records the options of the stores and of the scheduler, for the report of a failure.
    pub fn record_options(&self) {
        let (knobs, default) = (&self.plan.knobs, RaftStoreConfig::default());
        note_options("all stores", &process::config(knobs, default.seed), &default);
        if self.scheduler.is_some() {
            let options = scheduler_core::options(&knobs.store.extra.regions);
            note_options("the scheduler", &options, &scheduler::placement::Options::default());
        }
    }

    /// Records what the last call into store `i` has changed in its regions and in the transactions' records.
    pub fn record_changes(&mut self, i: usize) {
        if self.recorder.is_some() && self.scheduler.is_some() {
            self.record_entries(i, None);
            self.record_regions(i);
        }
    }

    /// Records that store `i` has lost its peers and its requests in a crash.
    pub fn record_crash(&mut self, i: usize) {
        self.recording.regions.forget_peers(i);
        self.record_unanswered(i, "no response, because the store crashed");
    }

    /// Records which entries of the log have written the keys that the failure `wrong` names.
    pub fn record_writes_of_named_keys(&mut self, wrong: &Wrong) {
        let (Wrong::Broken(violation), Some(_)) = (wrong, &self.recorder) else { return };
        let words = BTreeSet::from_iter(
            violation.seen.split([' ', ',', '.', ';']).map(|word| word.trim_end_matches(':')),
        );
        let log = self.shared.lock().map(|shared| shared.checker.log()).unwrap_or_default();
        for Applied { region_id, index, at, changes } in log {
            for change in changes {
                let Change::Set(key, value) = change else { continue };
                if words.contains(key.to_string().as_str()) {
                    let (at, value) = (format_time(at), format_value(value.as_deref()));
                    let text = format!(
                        "the log: entry {index} of region {region_id}, applied at {at}, sets {key} to {value}"
                    );
                    self.record_event((usize::MAX, 0), EventKind::Report, text, false);
                }
            }
        }
    }

    /// Selects the event log for the failure `wrong`. A run with one fixed region keeps the recorder's own
    /// selection.
    pub fn select_event_log(&mut self, wrong: &Wrong) {
        let Some(recorder) = self.recorder.as_mut().filter(|_| self.scheduler.is_some()) else { return };
        let (seen, rule) = match wrong {
            Wrong::Broken(violation) => (violation.seen.as_str(), Some(violation.rule)),
            Wrong::Panicked(..) => ("", None),
        };
        let concerns_transactions = match wrong {
            Wrong::Broken(violation) => {
                [SNAPSHOT_READ, FIRST_WINS, ALL_OR_NOTHING, RECORDS].contains(violation.rule)
            }
            Wrong::Panicked(panic, _) => panic.place.replace('\\', "/").contains("src/txn/"),
        };
        let lines = if concerns_transactions {
            let transactions = self.txn_clients.records.iter().filter_map(|record| {
                let record = record.lock().ok()?;
                let primary = record.primary.escape_ascii().to_string();
                (record.seen.start_ts > 0).then(|| (timestamp(record.seen.start_ts), primary))
            });
            let steps = &self.recording.transactions.steps;
            transaction_log::select(recorder.events_mut(), steps, &transactions.collect(), seen)
        } else {
            let failure = region_log::Failure {
                description: seen,
                node: wrong.node(),
                is_stuck: rule.is_some_and(|rule| rule.strength == Strength::Liveness),
                concerns_clients: rule.is_some_and(|rule| rule.layer == "history"),
            };
            let earlier_events = recorder.past(failure.node);
            region_log::select(recorder.events_mut(), &earlier_events, &self.recording.admin_events, &failure)
        };
        recorder.event_log = Some(lines);
    }
}
