//! Property tests that compare `RaftLog`, including its unpersisted tail, with a model that is a plain list
//! of terms.
//!
//! Each case is a random list of steps. It mixes the log operations of a leader or follower with disk writes
//! that the caller reports late, when the log may have changed again. After every step, the log must match
//! the model.

use proptest::prelude::*;
use proto::eraftpb::{ConfState, Entry, Snapshot, SnapshotMetadata};
use raft::{Error, LogId, MemStorage, RaftLog, Storage, StorageError};

/// The expected state of the log. `terms[i]` is the term of the entry at index `base.index + 1 + i`.
#[derive(Clone, Debug)]
struct Model {
    /// Index and term up to which a snapshot covers the log.
    base: LogId,
    terms: Vec<u64>,
    committed: u64,
    handed_out: u64,
}

impl Model {
    fn last_index(&self) -> u64 {
        self.base.index + self.terms.len() as u64
    }

    fn term(&self, index: u64) -> Option<u64> {
        match index.checked_sub(self.base.index)? {
            0 => Some(self.base.term),
            offset => self.terms.get(offset as usize - 1).copied(),
        }
    }

    fn last_term(&self) -> u64 {
        self.terms.last().copied().unwrap_or(self.base.term)
    }

    fn truncate_from(&mut self, index: u64) {
        self.terms.truncate((index - self.base.index - 1) as usize);
    }
}

/// One random operation on the log. Its numbers are clamped to the values that are valid when it runs.
#[derive(Clone, Debug)]
enum Step {
    /// Appends `count` entries as a leader. `term_increment` is the number of terms to advance first: with 0,
    /// the entries get the highest term used so far.
    Append { count: usize, term_increment: u64 },
    /// Appends entries as a follower does when it receives an append message.
    ///
    /// - `back`: the new entries follow an existing entry that is at most this far from the end of the log.
    /// - `wrong_term`: the message gives a wrong term for that existing entry, so the log must reject it.
    /// - `terms`: one random number per new entry. It decides whether the entry matches the one already at
    ///   its index, or gets a newer term.
    TryAppend { back: u64, wrong_term: bool, terms: Vec<u64> },
    /// Raises the commit index by up to `by` entries.
    Commit { by: u64 },
    /// Tries to commit an entry as a leader would, which succeeds only for an entry of the leader's own term.
    /// The entry's index is the log's last index minus `back`. The leader's term is the last entry's term
    /// minus `term_back`.
    MaybeCommit { back: u64, term_back: u64 },
    /// Takes the next committed entries for applying, at most `bytes` bytes of them.
    HandOut { bytes: u64 },
    /// Tells the log that the committed entries which it has handed out are now applied. The last `back` of
    /// those entries stay unapplied.
    Apply { back: u64 },
    /// Copies the currently unpersisted snapshot and entries, as a `Ready` would, without writing them yet.
    TakeWrite,
    /// Completes a simulated disk write. The step `TakeWrite` began the write by copying the log's
    /// unpersisted snapshot and entries. This step puts that copy into storage, and tells the log that it is
    /// persisted.
    ReportWrite,
    /// Replaces the log with a snapshot whose index is `ahead` entries past the commit index. The snapshot's
    /// term is `term_increment` terms above the highest term so far. If the log already reaches the
    /// snapshot's index, the term rises by at least 1, so that the two conflict.
    Restore { ahead: u64, term_increment: u64 },
    /// Compacts the entries that are applied and persisted, except for the last `back` of them.
    Compact { back: u64 },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (1..4_usize, 0..2_u64)
            .prop_map(|(count, term_increment)| Step::Append { count, term_increment }),
        6 => (0..6_u64, prop::bool::weighted(0.2), prop::collection::vec(0..2_u64, 0..5))
            .prop_map(|(back, wrong_term, terms)| Step::TryAppend { back, wrong_term, terms }),
        3 => (0..4_u64).prop_map(|by| Step::Commit { by }),
        2 => (0..4_u64, 0..2_u64).prop_map(|(back, term_back)| Step::MaybeCommit { back, term_back }),
        3 => (0..9_u64).prop_map(|bytes| Step::HandOut { bytes }),
        2 => (0..3_u64).prop_map(|back| Step::Apply { back }),
        4 => Just(Step::TakeWrite),
        4 => Just(Step::ReportWrite),
        1 => (1..5_u64, 0..2_u64)
            .prop_map(|(ahead, term_increment)| Step::Restore { ahead, term_increment }),
        1 => (0..3_u64).prop_map(|back| Step::Compact { back }),
    ]
}

/// The snapshot and entries that the caller has taken from the log and must still persist.
struct Write {
    snapshot: Option<Snapshot>,
    entries: Vec<Entry>,
}

/// A log and its model, to which the same steps are applied.
struct LogAndModel {
    log: RaftLog<MemStorage>,
    model: Model,
    write: Option<Write>,
    /// The highest term used so far. Conflicting entries get a higher one, so that two different entries
    /// never share an index and a term.
    top_term: u64,
}

/// Returns an entry with one to three bytes of data.
fn entry(index: u64, term: u64) -> Entry {
    Entry { index, term, data: vec![b'x'; data_size(index, term)].into(), ..Entry::default() }
}

fn data_size(index: u64, term: u64) -> usize {
    1 + ((3 * index + term) % 7 % 3) as usize
}

/// Returns how many of the model's entries `low..high` fit into `bytes`, but at least one unless the range is
/// empty.
fn count_fitting_entries(model: &Model, low: u64, high: u64, bytes: u64) -> u64 {
    let sizes = (low..high).map(|index| data_size(index, model.term(index).expect("inside the log")) as u64);
    let mut sum = 0;
    let fit = sizes.take_while(|data_size| {
        sum += data_size;
        sum <= bytes
    });
    (fit.count() as u64).max(1).min(high - low)
}

fn id(snapshot: &Snapshot) -> LogId {
    let meta = snapshot.metadata.as_ref().expect("made with it");
    LogId { term: meta.term, index: meta.index }
}

impl LogAndModel {
    fn new() -> LogAndModel {
        let model = Model { base: LogId::default(), terms: Vec::new(), committed: 0, handed_out: 0 };
        let log = RaftLog::new(MemStorage::new(&[1])).expect("an empty disk");
        LogAndModel { log, model, write: None, top_term: 1 }
    }

    fn take(&mut self, step: &Step) {
        match step {
            Step::Append { count, term_increment } => self.append(*count, *term_increment),
            Step::TryAppend { back, wrong_term, terms } => self.try_append(*back, *wrong_term, terms),
            Step::Commit { by } => {
                let index = (self.model.committed + by).min(self.model.last_index());
                self.log.commit_to(index);
                self.model.committed = index;
                self.log.commit_to(index / 2);
            }
            Step::MaybeCommit { back, term_back } => self.maybe_commit(*back, *term_back),
            Step::HandOut { bytes } => self.hand_out(*bytes),
            Step::Apply { back } => {
                let index = self.model.handed_out.saturating_sub(*back).max(self.log.applied);
                self.log.applied_to(index);
                assert_eq!(self.log.applied, index);
            }
            // The caller takes no new `Ready` until it has finished the previous one.
            Step::TakeWrite if self.write.is_some() => {}
            Step::TakeWrite => {
                let snapshot = self.log.unstable_snapshot().cloned();
                self.write = Some(Write { snapshot, entries: self.log.unstable_entries().to_vec() });
            }
            Step::ReportWrite => self.report_write(),
            Step::Restore { ahead, term_increment } => self.restore(*ahead, *term_increment),
            Step::Compact { back } => self.compact(*back),
        }
    }

    fn append(&mut self, count: usize, term_increment: u64) {
        self.top_term = self.top_term.max(self.model.last_term()) + term_increment;
        let first = self.model.last_index() + 1;
        let entries = (first..).take(count).map(|index| entry(index, self.top_term)).collect();
        self.log.append(entries);
        self.model.terms.extend(vec![self.top_term; count]);
    }

    /// Simulates an append message from a leader. Applies it both to the log under test and to the simple
    /// reference model that the log is compared with.
    ///
    /// - `back`: the new entries follow an existing entry that is at most this far from the end of the log.
    /// - `wrong_term`: the message gives a wrong term for that existing entry. The log must then reject it.
    /// - `terms`: one random number per new entry. Leading zeros produce entries that the log already has, as
    ///   far as it reaches.
    fn try_append(&mut self, back: u64, wrong_term: bool, terms: &[u64]) {
        let prev =
            self.model.last_index().saturating_sub(back).max(self.model.base.index).max(self.model.committed);
        let actual_term = self.model.term(prev).expect("inside the log");
        let prev_term = if wrong_term { actual_term + 1000 } else { actual_term };
        let mut ids = Vec::new();
        let mut is_matching = true;
        for (index, &change) in (prev + 1..).zip(terms) {
            let existing_term = self.model.term(index).filter(|_| is_matching && change == 0);
            is_matching = existing_term.is_some();
            if existing_term.is_none() && ids.last().is_none_or(|&last| last < self.top_term || change == 1) {
                self.top_term += 1;
            }
            ids.push(existing_term.unwrap_or(self.top_term));
        }
        let entries = (prev + 1..).zip(&ids).map(|(index, &term)| entry(index, term)).collect();
        let result = self.log.try_append(LogId { term: prev_term, index: prev }, entries);
        if wrong_term {
            assert_eq!(result, None);
            return;
        }
        assert_eq!(result, Some(prev + ids.len() as u64));
        for (index, term) in (prev + 1..).zip(ids) {
            if self.model.term(index) != Some(term) {
                self.model.truncate_from(index);
                self.model.terms.push(term);
            }
        }
    }

    fn maybe_commit(&mut self, back: u64, term_back: u64) {
        let index = self.model.last_index().saturating_sub(back);
        let term = self.model.last_term().saturating_sub(term_back);
        let advances = index > self.model.committed && self.model.term(index) == Some(term);
        assert_eq!(self.log.maybe_commit(index, term), advances);
        if advances {
            self.model.committed = index;
        }
    }

    fn hand_out(&mut self, bytes: u64) {
        let has_pending_snapshot = self.log.unstable_snapshot().is_some();
        let entries = self.log.next_committed_entries(bytes);
        let (next, end) = (self.model.handed_out + 1, self.model.committed + 1);
        let expected = if has_pending_snapshot || next == end {
            0
        } else {
            count_fitting_entries(&self.model, next, end, bytes)
        };
        assert_eq!(entries.len() as u64, expected);
        for entry in entries {
            self.model.handed_out += 1;
            assert_eq!(
                (entry.index, Some(entry.term)),
                (self.model.handed_out, self.model.term(entry.index))
            );
        }
    }

    fn report_write(&mut self) {
        let Some(write) = self.write.take() else { return };
        if let Some(snapshot) = write.snapshot {
            let index = id(&snapshot).index;
            self.log.storage_mut().apply_snapshot(snapshot);
            self.log.stable_snapshot_to(index);
            self.log.applied_to(index);
        }
        if let Some(last) = write.entries.last().map(|entry| LogId { term: entry.term, index: entry.index }) {
            self.log.storage_mut().append(&write.entries);
            self.log.stable_to(last);
        }
    }

    fn restore(&mut self, ahead: u64, term_increment: u64) {
        let index = self.model.committed + ahead;
        // If the log already reaches `index`, give the snapshot a later term, so that it conflicts with the
        // log. Raft would otherwise keep the log instead of restoring the snapshot.
        self.top_term += term_increment.max(u64::from(index <= self.model.last_index()));
        let position = LogId { term: self.top_term, index };
        let conf_state = Some(ConfState { voters: vec![1], learners: Vec::new() });
        let metadata = SnapshotMetadata { conf_state, index: position.index, term: position.term };
        self.log.restore(Snapshot { data: "state".into(), metadata: Some(metadata) });
        self.model = Model {
            base: position,
            terms: Vec::new(),
            committed: position.index,
            handed_out: position.index,
        };
    }

    fn compact(&mut self, back: u64) {
        let disk = self.log.storage();
        let limit = self.log.applied.min(disk.last_index().expect("memory"));
        let index = limit.saturating_sub(back);
        let has_pending_snapshot = self.log.unstable_snapshot().is_some();
        let replaced = self.log.unstable_entries().first().is_some_and(|first| first.index <= index);
        if has_pending_snapshot || replaced || self.write.is_some() || index <= self.model.base.index {
            return;
        }
        let term = self.model.term(index).expect("applied, so in the log");
        self.log.storage_mut().compact(index, "state".into()).expect("it is in the log");
        self.model.terms.drain(..(index - self.model.base.index) as usize);
        self.model.base = LogId { term, index };
    }

    fn check(&self) {
        let (log, model) = (&self.log, &self.model);
        log.check();
        assert_eq!(log.last_index(), model.last_index());
        assert_eq!(log.last_id(), LogId { term: model.last_term(), index: model.last_index() });
        assert_eq!((log.committed, log.applying), (model.committed, model.handed_out));
        assert_eq!(log.first_index(), model.base.index + 1);
        for index in model.base.index..=model.last_index() {
            assert_eq!(log.term(index).ok(), model.term(index), "term of {index}");
        }
        assert_eq!(log.term(model.last_index() + 1), Err(Error::Storage(StorageError::Unavailable)));
        if let Some(below) = model.base.index.checked_sub(1) {
            assert_eq!(log.term(below), Err(Error::Storage(StorageError::Compacted)));
        }
        self.check_slices();
        self.check_agreement();
    }

    fn check_slices(&self) {
        let (log, model) = (&self.log, &self.model);
        let all = log.entries_from(model.base.index + 1, u64::MAX).expect("all of the log");
        let terms: Vec<u64> = all.iter().map(|entry| entry.term).collect();
        assert_eq!(terms, model.terms);
        for low in model.base.index + 1..=model.last_index() {
            for high in low..=model.last_index() + 1 {
                for bytes in [0, 1, 2, 4, u64::MAX] {
                    let slice = log.slice(low, high, bytes).expect("inside the log");
                    let count = if low < high { count_fitting_entries(model, low, high, bytes) } else { 0 };
                    let indexes: Vec<u64> = slice.iter().map(|entry| entry.index).collect();
                    assert_eq!(
                        indexes,
                        (low..low + count).collect::<Vec<_>>(),
                        "{low}..{high}, {bytes} bytes"
                    );
                }
            }
        }
        assert_eq!(
            log.slice(model.base.index, model.base.index + 1, 9),
            Err(Error::Storage(StorageError::Compacted))
        );
    }

    /// Checks that `last_agreeable`, which searches backwards for the point where a leader's and a follower's
    /// log may match, never skips an index at which they could.
    fn check_agreement(&self) {
        let model = &self.model;
        for index in model.base.index..=model.last_index() + 2 {
            for term in [0, 1, self.top_term / 2, self.top_term] {
                let hint = self.log.last_agreeable(index, term);
                let from = index.min(model.last_index());
                let skipped = (hint.index + 1..=from)
                    .all(|skipped| model.term(skipped).is_none_or(|local_term| local_term > term));
                assert!(hint.index <= from && skipped, "({index}, {term}) gives {hint:?} in {model:?}");
                let fits = model
                    .term(hint.index)
                    .is_none_or(|local_term| local_term <= term && local_term == hint.term);
                assert!(fits, "({index}, {term}) gives {hint:?} in {model:?}");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1500, failure_persistence: None, ..ProptestConfig::default() })]

    /// Checks that the log matches its model after every step.
    #[test]
    fn raft_log_matches_its_model_after_every_step(steps in prop::collection::vec(step(), 1..60)) {
        let mut pair = LogAndModel::new();
        for step in &steps {
            pair.take(step);
            pair.check();
        }
    }

    /// Checks that after all pending writes, the storage holds exactly the model's log, and nothing is left
    /// to persist.
    #[test]
    fn storage_holds_the_whole_log_after_all_writes_complete(steps in prop::collection::vec(step(), 1..60)) {
        let mut pair = LogAndModel::new();
        for step in &steps {
            pair.take(step);
        }
        for step in [Step::ReportWrite, Step::TakeWrite, Step::ReportWrite] {
            pair.take(&step);
        }
        pair.check();
        assert!(pair.log.unstable_entries().is_empty() && pair.log.unstable_snapshot().is_none());
        let disk = pair.log.storage();
        let (first, last) = (disk.first_index().expect("memory"), disk.last_index().expect("memory"));
        let terms: Vec<u64> = disk.entries(first, last + 1, u64::MAX).expect("all").iter().map(|entry| entry.term).collect();
        assert_eq!((first, terms), (pair.model.base.index + 1, pair.model.terms));
    }

    /// Checks `is_up_to_date` against its definition in §5.4.1 of the paper: the log with the higher last
    /// term is more up to date, and with equal terms the longer log is.
    #[test]
    fn is_up_to_date_compares_last_term_then_last_index(
        term_increments in prop::collection::vec(0..4_u64, 0..6),
        index in 0..8_u64,
        term in 0..8_u64,
    ) {
        let mut pair = LogAndModel::new();
        for term_increment in term_increments {
            pair.append(1, term_increment);
        }
        let (last_index, last_term) = (pair.model.last_index(), pair.model.last_term());
        let expected = if term == last_term { index >= last_index } else { term > last_term };
        assert_eq!(pair.log.is_up_to_date(LogId { term, index }), expected);
    }
}
