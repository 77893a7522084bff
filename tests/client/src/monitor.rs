//! Checks the client's guarantees, from its operations, its requests and their effects on the data.
//!
//! The checks must accept every design. They assume nothing about which key is the primary key, how keys are
//! grouped into requests, or in which order the requests are sent.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use harness::isolation::{self, Anomaly, Seen};
use harness::rule::{Rule, Violation};
use harness::timestamps::{shorten_timestamps, timestamp};
use percolator::{Error, Request, Response, RpcError, physical_ms};
use proto::kvrpcpb::{Op, PrewriteRequest};

use crate::describe::{self, key};
use crate::process::{Call, Operation, Outcome, Reply};
use crate::rules::*;
use crate::store::{self, Change, End};

/// The least time for which an operation must retry, in microseconds. The book requires 10 seconds. A client
/// may give up instead of starting a backoff that would end after its deadline.
const RETRY_US_MIN: u64 = 9_000_000;
/// The least time for which a lock is valid after `commit` was called, in milliseconds.
const LOCK_MS_MIN: u64 = 1_000;
/// The longest time for which a lock is valid after its prewrite was sent, in milliseconds.
const LOCK_MS_MAX: u64 = 5_000;
/// The validity in milliseconds beyond which a lock is harmful: its keys would not recover from a crash of its
/// client within the time limit of an operation.
const HARMFUL_LOCK_MS: u64 = 60_000;

/// A requirement of the chapter that a client can break without harm. One unit test enforces each of them,
/// and no simulation does.
#[derive(Clone, Copy, PartialEq)]
pub enum Requirement {
    /// A commit without writes returns `Ok(None)`.
    EmptyCommit,
    /// A lock is valid for [`LOCK_MS_MIN`] to [`LOCK_MS_MAX`].
    LockTtl,
    /// A client rolls back the primary key of another transaction only after its TTL has expired.
    WaitsForTtl,
    /// An operation retries for [`RETRY_US_MIN`], and returns `Unknown` only if it cannot know its outcome.
    GivesUpLate,
}

pub type Verdict<T = ()> = Result<T, Violation>;

pub fn violation(rule: &'static Rule, seen: String) -> Violation {
    Violation { rule, node: 0, seen }
}

macro_rules! require {
    ($rule:expr, $condition:expr, $($seen:tt)+) => {
        if !$condition {
            return Err(violation(&$rule, format!($($seen)+)));
        }
    };
}

/// The circumstances of a request or an operation.
#[derive(Clone, Copy, Default)]
pub struct Origin {
    /// The number of the client, or 0 for a transaction that a unit test scripts itself.
    pub client: usize,
    /// The start timestamp of the client's transaction, or 0 if it has none.
    pub start_ts: u64,
    /// The virtual time at which the current operation was called, in microseconds.
    pub called_at: u64,
    /// The scheduler's latest timestamp when the current operation was called.
    pub last_ts_before_call: u64,
}

impl Origin {
    /// Returns the name of the transaction, or of the client if it has none.
    pub fn name(&self) -> String {
        match self.start_ts {
            0 => format!("client {}", self.client),
            start_ts => format!("txn {}", timestamp(start_ts)),
        }
    }
}

/// The knowledge about one transaction.
#[derive(Default)]
struct Txn {
    client: usize,
    observed: Seen,
    /// The get or scan that returned each of the values in `seen.reads`.
    read_sources: Vec<Operation>,
    /// The duration of `begin` in milliseconds. The client knows the age of its start timestamp only to
    /// within this time.
    begin_duration_ms: u64,
    is_committing: bool,
    primary: Option<Bytes>,
    /// For each key that has been locked: the scheduler's latest timestamp at that moment, and the physical
    /// time at which the lock expires.
    locked: BTreeMap<Bytes, (u64, u64)>,
    /// The commit timestamp at each key at which the transaction has ended, or 0 for a rollback.
    commit_ts_by_key: BTreeMap<Bytes, u64>,
    /// Whether another transaction has been in the way of the commit.
    has_met_conflict: bool,
    /// The number of `Commit` requests whose result the client has not learned.
    commits_in_doubt: u64,
    /// Whether the client has received a successful response to a `Commit` request.
    knows_commit: bool,
    /// The error with which the client has reported that the transaction has no effect.
    failure: Option<Error>,
}

/// The state of the checks in one run.
#[derive(Default)]
pub struct Monitor {
    /// The requirement that the running unit test owns.
    pub enforced: Option<Requirement>,
    txns: BTreeMap<u64, Txn>,
    /// The clients whose current operation has met a failed call or another transaction.
    obstructed: BTreeSet<usize>,
}

impl Monitor {
    /// Registers a transaction that a unit test scripts itself.
    pub fn add_scripted(&mut self, start_ts: u64, primary: Bytes, writes: BTreeMap<Bytes, Option<Bytes>>) {
        let seen = Seen { start_ts, writes, ..Seen::default() };
        self.txns.insert(start_ts, Txn { observed: seen, primary: Some(primary), ..Txn::default() });
    }

    /// Notes that the client has called `operation`.
    pub fn on_operation(&mut self, origin: Origin, operation: &Operation) {
        self.obstructed.remove(&origin.client);
        let Some(txn) = self.txns.get_mut(&origin.start_ts) else { return };
        match operation {
            Operation::Write(key, value) => _ = txn.observed.writes.insert(key.clone(), value.clone()),
            Operation::Commit => txn.is_committing = true,
            Operation::Begin | Operation::Get(_) | Operation::Scan { .. } => {}
        }
    }

    /// Checks a request that the client sends at the time `now`.
    pub fn on_send(&mut self, now: u64, origin: Origin, request: &Request) -> Verdict {
        let sent = || format!("{} sent {}", origin.name(), describe::request(request));
        store::validate(request)
            .map_err(|reason| violation(&VALID_REQUESTS, format!("{}, but {reason}", sent())))?;
        match (request, self.txns.get_mut(&origin.start_ts)) {
            (Request::Prewrite(prewrite), Some(txn)) if txn.is_committing => {
                txn.check_prewrite(prewrite)?;
                txn.check_ttl(now, origin, prewrite.lock_ttl, self.enforced == Some(Requirement::LockTtl))
            }
            (Request::Prewrite(_), _) => Err(violation(&PREWRITES, format!("{} outside `commit`", sent()))),
            (Request::Commit(commit), Some(txn)) if commit.start_version == origin.start_ts => {
                txn.commits_in_doubt += 1;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Notes that the client has received `reply` to `call`.
    pub fn on_reply(&mut self, origin: Origin, call: &Call, reply: &Reply) {
        let response = if let Reply::Response(response) = reply { Some(&**response) } else { None };
        if matches!(reply, Reply::Failed(_)) || response.is_some_and(has_key_error) {
            self.obstructed.insert(origin.client);
        }
        let (Call::Send(_, request), Some(txn)) = (call, self.txns.get_mut(&origin.start_ts)) else { return };
        txn.has_met_conflict |=
            matches!(response, Some(Response::Prewrite(prewrite)) if !prewrite.errors.is_empty());
        if matches!(&**request, Request::Commit(commit) if commit.start_version == origin.start_ts) {
            txn.commits_in_doubt -= u64::from(!matches!(reply, Reply::Failed(RpcError::Timeout)));
            txn.knows_commit |= matches!(response, Some(Response::Commit(commit)) if commit.error.is_none());
        }
    }

    /// Checks the `changes` that one request has made at the time `now`. `issued` lists all timestamps of the
    /// scheduler in order.
    pub fn on_changes(&mut self, now: u64, origin: Origin, changes: &[Change], issued: &[u64]) -> Verdict {
        let mut outcomes = Vec::new();
        for change in changes {
            match change {
                Change::Locked(key, lock) => {
                    let ts_and_expiry = (issued.last().copied().unwrap_or(0), lock.expiry_ms());
                    self.txns.entry(lock.start_ts).or_default().locked.insert(key.clone(), ts_and_expiry);
                }
                Change::Ended(key, start_ts, End::Committed(ts, _)) => outcomes.push((key, *start_ts, *ts)),
                Change::Ended(key, start_ts, End::RolledBack) => outcomes.push((key, *start_ts, 0)),
            }
        }
        // A request is atomic, so it ends the primary key no later than its other keys.
        outcomes
            .sort_by_key(|(key, start_ts, _)| self.txns.get(start_ts).is_none_or(|txn| !txn.is_primary(key)));
        for (key, start_ts, commit_ts) in outcomes {
            let Some(txn) = self.txns.get_mut(&start_ts).filter(|txn| txn.observed.writes.contains_key(key))
            else {
                continue;
            };
            if commit_ts > 0 {
                txn.check_commit(key, commit_ts, issued)?;
            } else if origin.client != txn.client {
                txn.has_met_conflict = true;
                txn.check_foreign_rollback(
                    now,
                    origin,
                    key,
                    self.enforced == Some(Requirement::WaitsForTtl),
                )?;
            }
            txn.record_end(key, commit_ts)?;
        }
        Ok(())
    }

    /// Checks the `outcome` with which `operation` returns at the time `now`. `all_keys` lists all keys that
    /// a store may hold.
    pub fn on_outcome<'a>(
        &mut self,
        now: u64,
        origin: Origin,
        (operation, outcome): (&Operation, &Outcome),
        (issued, all_keys): (&[u64], impl Iterator<Item = &'a Bytes>),
    ) -> Verdict {
        let report = || {
            let (operation, outcome) = (describe::operation(operation), describe::outcome(outcome));
            format!("{operation} of {} returned {outcome}", origin.name())
        };
        let elapsed = now - origin.called_at;
        let gives_up = matches!(outcome, Outcome::Failed(Error::Unavailable | Error::Unknown));
        match (operation, outcome, self.txns.get_mut(&origin.start_ts)) {
            (Operation::Begin, Outcome::Began(start_ts), _) => {
                let is_new = *start_ts > origin.last_ts_before_call && !self.txns.contains_key(start_ts);
                require!(
                    FRESH_START,
                    is_new && issued.binary_search(start_ts).is_ok(),
                    "{}, which the scheduler has not issued for this call: its latest timestamp before the call \
                     was {}",
                    report(),
                    timestamp(origin.last_ts_before_call)
                );
                let seen = Seen { start_ts: *start_ts, ..Seen::default() };
                self.txns.insert(
                    *start_ts,
                    Txn {
                        client: origin.client,
                        observed: seen,
                        begin_duration_ms: elapsed.div_ceil(1_000),
                        ..Txn::default()
                    },
                );
            }
            (Operation::Get(key), Outcome::Value(found), Some(txn)) => {
                txn.record_read(operation, key, found.as_ref())?
            }
            (Operation::Scan { start, end, limit }, Outcome::Pairs(pairs), Some(txn)) => {
                let in_range = |key: &Bytes| key >= start && (end.is_empty() || key < end);
                require!(
                    SNAPSHOT_READ,
                    pairs.is_sorted_by(|a, b| a.0 < b.0),
                    "{}, whose keys do not ascend",
                    report()
                );
                require!(
                    SNAPSHOT_READ,
                    pairs.iter().all(|(key, _)| in_range(key)),
                    "{}, with a key outside the range",
                    report()
                );
                require!(SNAPSHOT_READ, pairs.len() <= *limit, "{}, which exceeds the limit", report());
                // A result that reaches its limit says nothing about the keys after its last one.
                let is_covered =
                    |key: &Bytes| pairs.len() < *limit || pairs.last().is_some_and(|last| *key <= last.0);
                let keys = all_keys.cloned().chain(txn.observed.writes.keys().cloned());
                let mut reads: BTreeMap<_, _> =
                    keys.filter(|key| in_range(key) && is_covered(key)).map(|key| (key, None)).collect();
                reads.extend(pairs.iter().map(|(key, value)| (key.clone(), Some(value))));
                reads.into_iter().try_for_each(|(key, found)| txn.record_read(operation, &key, found))?;
            }
            (Operation::Commit, Outcome::Committed(_) | Outcome::Failed(_), Some(txn)) => {
                txn.check_outcome(outcome, self.enforced)
                    .map_err(|reason| violation(&OUTCOME, format!("{}, but {reason}", report())))?;
            }
            (Operation::Write(..), Outcome::Written, _) | (_, Outcome::Failed(Error::Unavailable), _) => {}
            _ => return Err(violation(&OUTCOME, format!("{}, which only `commit` may return", report()))),
        }
        if gives_up { self.check_giving_up(origin, elapsed, &report()) } else { Ok(()) }
    }

    /// Checks an operation that has given up after `elapsed` microseconds. `report` describes its outcome.
    fn check_giving_up(&self, origin: Origin, elapsed: u64, report: &str) -> Verdict {
        let is_early = elapsed < RETRY_US_MIN;
        require!(
            RETURNS,
            !is_early || self.obstructed.contains(&origin.client),
            "{}, although none of its calls failed or met another transaction",
            report
        );
        require!(
            PERSISTS,
            !is_early || self.enforced != Some(Requirement::GivesUpLate),
            "{} after only {} ms, but must retry for at least {} ms",
            report,
            elapsed / 1_000,
            RETRY_US_MIN / 1_000
        );
        Ok(())
    }

    /// Checks all reads and commits so far for snapshot isolation.
    pub fn check_history(&self) -> Verdict {
        let history: Vec<Seen> = self.txns.values().map(|txn| txn.observed.clone()).collect();
        let txns = Vec::from_iter(self.txns.values());
        let source = |txn: usize, read: usize| describe::operation(&txns[txn].read_sources[read]);
        let (rule, seen) = match isolation::check_with_sources(&history, &source) {
            Ok(()) => return Ok(()),
            Err(Anomaly::WrongRead(seen)) => (&SNAPSHOT_READ, seen),
            Err(Anomaly::LostUpdate(seen)) => (&FIRST_WINS, seen),
            Err(Anomaly::NotAtomic(seen)) => (&ATOMIC, seen),
        };
        Err(violation(rule, shorten_timestamps(&seen).replace("transaction ", "txn ")))
    }
}

/// Returns whether `response` reports a lock, a conflict or a rollback.
fn has_key_error(response: &Response) -> bool {
    match response {
        Response::Get(get) => get.error.is_some(),
        Response::Scan(scan) => scan.pairs.iter().any(|pair| pair.error.is_some()),
        Response::Prewrite(prewrite) => !prewrite.errors.is_empty(),
        Response::Commit(commit) => commit.error.is_some(),
        _ => false,
    }
}

impl Txn {
    fn name(&self) -> String {
        format!("txn {}", timestamp(self.observed.start_ts))
    }

    fn is_primary(&self, key: &Bytes) -> bool {
        self.primary.as_ref() == Some(key)
    }

    /// Returns the commit timestamp at the primary key, 0 if that is rolled back, or `None` if it is neither.
    fn primary_commit_ts(&self) -> Option<u64> {
        self.commit_ts_by_key.get(self.primary.as_ref()?).copied()
    }

    fn record_read(&mut self, source: &Operation, name: &Bytes, found: Option<&Bytes>) -> Verdict {
        let Some(own_write) = self.observed.writes.get(name) else {
            self.observed.reads.push((name.clone(), found.cloned()));
            self.read_sources.push(source.clone());
            return Ok(());
        };
        let [found_text, own_text] = [found, own_write.as_ref()].map(describe::value);
        require!(
            SNAPSHOT_READ,
            found == own_write.as_ref(),
            "{} read {} as {found_text} in {}, but had itself set it to {own_text}",
            self.name(),
            key(name),
            describe::operation(source)
        );
        Ok(())
    }

    fn check_prewrite(&mut self, prewrite: &PrewriteRequest) -> Verdict {
        let (name, primary) = (self.name(), &prewrite.primary_lock);
        require!(
            PREWRITES,
            prewrite.start_version == self.observed.start_ts,
            "{name} sent a prewrite with the start_version {}",
            timestamp(prewrite.start_version)
        );
        require!(
            PREWRITES,
            self.observed.writes.contains_key(primary),
            "{name} chose the primary key {}, which it does not write",
            key(primary)
        );
        let first = self.primary.get_or_insert_with(|| primary.clone());
        require!(
            PREWRITES,
            first == primary,
            "{name} named both {} and {} as its primary key",
            key(first),
            key(primary)
        );
        for mutation in &prewrite.mutations {
            let value = (mutation.op() == Op::Put).then(|| mutation.value.clone());
            let is_last_write = self.observed.writes.get(&mutation.key) == Some(&value);
            require!(
                PREWRITES,
                is_last_write,
                "{name} prewrote {} as {}, but {}",
                key(&mutation.key),
                describe::value(value.as_ref()),
                self.observed.writes.get(&mutation.key).map_or("never wrote that key".to_owned(), |last| {
                    format!("last set it to {}", describe::value(last.as_ref()))
                })
            );
        }
        Ok(())
    }

    /// Checks the TTL of a prewrite that is sent at the time `now`. Unless `is_strict` is set, only a harmful
    /// TTL is a violation.
    fn check_ttl(&self, now: u64, origin: Origin, ttl_ms: u64, is_strict: bool) -> Verdict {
        let expiry = physical_ms(self.observed.start_ts).saturating_add(ttl_ms);
        let valid_ms_max = if is_strict { LOCK_MS_MAX } else { HARMFUL_LOCK_MS };
        // The client and the scheduler each round their clock to milliseconds.
        let tolerance = self.begin_duration_ms + 2;
        let locks = || {
            format!("{} prewrote locks with the TTL {ttl_ms} ms, which expire at {expiry} ms", self.name())
        };
        let (called_ms, now_ms) = (origin.called_at / 1_000, now / 1_000);
        require!(
            LOCK_TTL,
            !is_strict || expiry.saturating_add(tolerance) >= called_ms + LOCK_MS_MIN,
            "{}, less than {LOCK_MS_MIN} ms after `commit` was called at {called_ms} ms",
            locks()
        );
        require!(
            LOCK_TTL,
            expiry <= now_ms + valid_ms_max + tolerance,
            "{}, more than {valid_ms_max} ms after it sent the request at {now_ms} ms",
            locks()
        );
        Ok(())
    }

    fn check_commit(&mut self, name: &Bytes, commit_ts: u64, issued: &[u64]) -> Verdict {
        let commit = format!("{} was committed on {} at {}", self.name(), key(name), timestamp(commit_ts));
        if !self.is_primary(name) {
            let primary = key(self.primary.as_deref().unwrap_or_default());
            require!(
                ATOMIC,
                self.primary_commit_ts().is_some(),
                "{commit}, but its primary key {primary} is not committed"
            );
            return Ok(());
        }
        require!(
            COMMIT_TIMESTAMP,
            issued.binary_search(&commit_ts).is_ok(),
            "{commit}, a timestamp that the scheduler has not issued"
        );
        for written in self.observed.writes.keys() {
            let locked = self.locked.get(written);
            require!(ATOMIC, locked.is_some(), "{commit}, but it has not locked {}", key(written));
            let is_later = locked.is_some_and(|(issued_before, _)| commit_ts > *issued_before);
            require!(
                COMMIT_TIMESTAMP,
                is_later,
                "{commit}, but the scheduler had already issued {} when it locked {}",
                timestamp(locked.map_or(0, |(issued_before, _)| *issued_before)),
                key(written)
            );
        }
        if let Some(error) = self.failure {
            return Err(violation(
                &OUTCOME,
                format!("{commit}, after its commit() had returned Err({error:?})"),
            ));
        }
        self.observed.commit_ts = commit_ts;
        Ok(())
    }

    /// Checks that another client may roll back the key `name`. The TTL counts only if `must_wait` is set.
    fn check_foreign_rollback(&self, now: u64, origin: Origin, name: &Bytes, must_wait: bool) -> Verdict {
        let rollback = format!("{} rolled back {} on {}", origin.name(), self.name(), key(name));
        if !self.is_primary(name) {
            let primary = key(self.primary.as_deref().unwrap_or_default());
            require!(
                LIVE_LOCKS,
                self.primary_commit_ts().is_some(),
                "{rollback}, although its primary key {primary} is not rolled back"
            );
            return Ok(());
        }
        // While the primary key has no lock, the first of the other locks to expire ends the transaction.
        let earliest = self.locked.values().map(|(_, expiry)| *expiry).min();
        let expiry = self.locked.get(name).map(|(_, expiry)| *expiry).or(earliest).unwrap_or(0);
        require!(
            LIVE_LOCKS,
            !must_wait || now / 1_000 >= expiry,
            "{rollback} at {} ms, but its TTL lasts until {expiry} ms",
            now / 1_000
        );
        Ok(())
    }

    fn record_end(&mut self, name: &Bytes, commit_ts: u64) -> Verdict {
        let state = |ts: u64| {
            if ts == 0 { "rolled back".to_owned() } else { format!("committed at {}", timestamp(ts)) }
        };
        if let Some((other, ts)) = self.commit_ts_by_key.iter().find(|(_, ts)| **ts != commit_ts) {
            let seen = format!(
                "{} is {} on {}, but {} on {}",
                self.name(),
                state(commit_ts),
                key(name),
                state(*ts),
                key(other)
            );
            return Err(violation(&ATOMIC, seen));
        }
        self.commit_ts_by_key.insert(name.clone(), commit_ts);
        Ok(())
    }

    /// Checks the result of `commit`. The error is the fact that contradicts it.
    fn check_outcome(&mut self, outcome: &Outcome, enforced: Option<Requirement>) -> Result<(), String> {
        let commit_ts = self.observed.commit_ts;
        let reason = match *outcome {
            Outcome::Committed(None) if self.observed.writes.is_empty() => return Ok(()),
            Outcome::Committed(_) if self.observed.writes.is_empty() => match enforced {
                Some(Requirement::EmptyCommit) => "the transaction has written nothing",
                _ => return Ok(()),
            },
            Outcome::Failed(Error::Unknown) if enforced != Some(Requirement::GivesUpLate) => return Ok(()),
            Outcome::Committed(Some(ts)) if ts == commit_ts && ts > 0 => return Ok(()),
            Outcome::Failed(Error::Unknown) if self.knows_commit => "a store has confirmed the commit",
            Outcome::Failed(Error::Unknown) if self.commits_in_doubt == 0 => {
                "no `Commit` request has timed out"
            }
            Outcome::Failed(Error::Unknown) => return Ok(()),
            _ if commit_ts > 0 => {
                return Err(format!("the transaction is committed at {}", timestamp(commit_ts)));
            }
            Outcome::Failed(Error::Conflict) if !self.has_met_conflict => {
                "no other transaction was in its way"
            }
            Outcome::Failed(error) => {
                self.failure = Some(error);
                return Ok(());
            }
            _ => "its primary key is not committed",
        };
        Err(reason.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_read_report_names_the_call_that_returned_it() {
        let name = Bytes::from("e");
        let scan = Operation::Scan { start: "a".into(), end: "z".into(), limit: 5 };
        let writes = BTreeMap::from([(name.clone(), Some("1".into()))]);
        let writer =
            Txn { observed: Seen { start_ts: 1, commit_ts: 2, writes, ..Seen::default() }, ..Txn::default() };
        let mut reader = Txn { observed: Seen { start_ts: 3, ..Seen::default() }, ..Txn::default() };
        reader.record_read(&Operation::Get(name.clone()), &name, Some(&"1".into())).unwrap();
        reader.record_read(&scan, &name, None).unwrap();
        let monitor = Monitor { txns: BTreeMap::from([(1, writer), (3, reader)]), ..Monitor::default() };
        let seen = monitor.check_history().unwrap_err().seen;
        assert!(seen.contains("read e as nothing in scan(a..z, limit 5), but"), "{seen}");
    }

    #[test]
    fn early_give_up_after_a_fault_fails_only_the_test_of_retries() {
        let broken_rule = |enforced, reply: Reply| {
            let (mut monitor, origin) = (Monitor { enforced, ..Monitor::default() }, Origin::default());
            monitor.on_reply(origin, &Call::Timestamp, &reply);
            let outcome = (&Operation::Begin, &Outcome::Failed(Error::Unavailable));
            let verdict = monitor.on_outcome(1_000, origin, outcome, (&[], [].iter()));
            verdict.err().map(|violation| violation.rule.id)
        };
        let failure = || Reply::Failed(RpcError::Unavailable);
        assert_eq!(broken_rule(None, Reply::Timestamp(1)), Some(RETURNS.id));
        assert_eq!(broken_rule(None, failure()), None);
        assert_eq!(broken_rule(Some(Requirement::GivesUpLate), failure()), Some(PERSISTS.id));
    }
}
