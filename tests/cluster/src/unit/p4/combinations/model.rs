//! The results that the course book allows for a command. Where it leaves a choice, the model returns every
//! alternative.

use kv::txn::Error;
use kv::txn::mvcc::Direction;
use kv::txn::time::physical_ms;
use proto::kvrpcpb::{Action, CheckTxnStatusResponse, Op};

use super::command::{Command, PREWRITE_TTL_MS};
use super::reply::Reply;
use super::states::{Change, KeyLock, KeyState, Record, START, Size};

/// The placeholder for the text of an error, which is not compared.
const ANY_TEXT: &str = "any text";

/// An allowed result of a command: its response, and the state of the keys afterwards.
pub struct Outcome {
    pub replies: Vec<Reply>,
    pub keys: Vec<KeyState>,
}

/// The allowed results for one key of a request: its state afterwards, or an error.
type Choices = Vec<Result<KeyState, Error>>;

/// Returns the allowed results of `command` for `keys`.
pub fn allowed_outcomes(command: &Command, keys: &[KeyState]) -> Vec<Outcome> {
    let first = &keys[0];
    let record = |record: &Record| Reply::Record(record.ts, record.stored(first.key));
    let read = |reply: Option<Reply>| vec![Outcome { replies: Vec::from_iter(reply), keys: keys.to_vec() }];
    match *command {
        Command::GetLock => read(first.lock.map(|lock| Reply::Lock(lock.stored(first.key)))),
        Command::GetValue { ts } => read(value_at(first, ts).map(|value| Reply::Value(value.into()))),
        Command::MostRecentWrite => read(first.records.first().map(record)),
        Command::CurrentWrite { start_ts } => read(first.record_of(start_ts).map(record)),
        Command::Get { ts } => Blocking::all(ts).flat_map(|rule| read(get(first, ts, rule))).collect(),
        Command::Scan { direction, ts } => {
            Blocking::all(ts).map(|rule| scan(keys, direction, ts, rule)).collect()
        }
        Command::Prewrite { start_ts, primary, ref mutations } => {
            let choices = |(state, &mutation)| prewrite(state, start_ts, primary, mutation);
            with_listed_errors(keys, keys.iter().zip(mutations).map(choices))
        }
        Command::Commit { commit_ts } => {
            let outcomes = |error| all_or_one_error(keys, |state| commit(state, commit_ts, error));
            [Error::retry, Error::abort].into_iter().flat_map(outcomes).collect()
        }
        Command::Status { current_ts, rollback_if_not_exist } => {
            // A rollback is always safe. `living_transactions_are_left_alone` checks that the flag prevents it.
            let outcomes =
                [rollback_if_not_exist, true].map(|rolls_back| status(first, current_ts, rolls_back));
            outcomes.map(|(reply, after)| Outcome { replies: vec![reply], keys: vec![after] }).into()
        }
        Command::Rollback { start_ts } => {
            let outcomes = |error| all_or_one_error(keys, |state| rollback(state, start_ts, error));
            [Error::abort, Error::retry].into_iter().flat_map(outcomes).collect()
        }
        Command::Resolve { commit_ts } => {
            let mut outcomes = all_or_one_error(keys, |state| Ok(resolve(state, commit_ts)));
            if commit_ts == 0 {
                // The keys that the transaction has not locked may be rolled back too.
                outcomes.extend(all_or_one_error(keys, |state| rollback(state, START, Error::abort)));
            }
            outcomes
        }
    }
}

/// Combines the results of single keys for a request that fails with the error of any one key.
fn all_or_one_error(keys: &[KeyState], apply: impl Fn(&KeyState) -> Result<KeyState, Error>) -> Vec<Outcome> {
    if let Ok(keys) = keys.iter().map(&apply).collect() {
        return vec![Outcome { replies: Vec::new(), keys }];
    }
    let errors = keys.iter().filter_map(|state| apply(state).err());
    errors.map(|error| Outcome { replies: vec![Reply::Failed(error)], keys: keys.to_vec() }).collect()
}

/// Combines the choices of single keys for a request that lists the errors of one or more failed keys,
/// and then writes nothing.
fn with_listed_errors(keys: &[KeyState], choices: impl Iterator<Item = Choices>) -> Vec<Outcome> {
    let mut outcomes = vec![Outcome { replies: Vec::new(), keys: Vec::new() }];
    for choices in choices {
        let extend = |outcome: &Outcome, choice: &Result<KeyState, Error>| {
            let (mut replies, mut keys) = (outcome.replies.clone(), outcome.keys.clone());
            match choice.clone() {
                Ok(after) => keys.push(after),
                Err(Error::Key(error)) => replies.push(Reply::Listed(error)),
                Err(error) => unreachable!("the model has no storage errors: {error}"),
            }
            Outcome { replies, keys }
        };
        let extended =
            outcomes.iter().flat_map(|outcome| choices.iter().map(|choice| extend(outcome, choice)));
        outcomes = extended.collect();
    }
    for failed in outcomes.iter_mut().filter(|outcome| !outcome.replies.is_empty()) {
        failed.keys = keys.to_vec();
    }
    let partial: Vec<Outcome> = outcomes.iter().flat_map(with_fewer_errors).collect();
    outcomes.extend(partial);
    outcomes
}

/// Returns `outcome` with each nonempty proper subset of its errors.
fn with_fewer_errors(outcome: &Outcome) -> impl Iterator<Item = Outcome> {
    (1..(1 << outcome.replies.len()) - 1).map(|subset: u32| {
        let listed = outcome.replies.iter().enumerate().filter(|(index, _)| subset & (1 << index) != 0);
        Outcome { replies: listed.map(|(_, reply)| reply.clone()).collect(), keys: outcome.keys.clone() }
    })
}

/// Returns the states in which a failed prewrite may leave `keys`: any key that has not failed may be locked.
/// `prewrite_locks_all_or_none` checks that none is. Returns nothing for another command.
pub fn states_after_failed_prewrite(command: &Command, keys: &[KeyState]) -> Vec<Vec<KeyState>> {
    let Command::Prewrite { start_ts, primary, ref mutations } = *command else { return Vec::new() };
    keys.iter().zip(mutations).fold(vec![Vec::new()], |starts, (state, &mutation)| {
        let choices =
            prewrite(state, start_ts, primary, mutation).into_iter().flatten().chain([state.clone()]);
        choices
            .flat_map(|after| {
                starts.iter().map(move |start| [&start[..], std::slice::from_ref(&after)].concat())
            })
            .collect()
    })
}

fn value_at(state: &KeyState, ts: u64) -> Option<String> {
    let changes_value = |record: &&Record| matches!(record.change, Change::Put(_) | Change::Delete);
    let visible = state.records.iter().filter(changes_value).find(|record| record.ts <= ts)?;
    visible.change.value(state.key, visible.start_ts)
}

fn locked_error(state: &KeyState, lock: KeyLock) -> Error {
    Error::locked(state.key.as_bytes(), &lock.stored(state.key))
}

/// A safe rule for the locks that block a read. `get_waits_for_earlier_locks` and `scan_tells_of_locks` check
/// that a read does not wait needlessly.
#[derive(Clone, Copy)]
struct Blocking {
    /// The highest start timestamp of a blocking lock.
    newest: u64,
    /// Whether a lock of the kind `Lock` blocks too.
    any_kind: bool,
}

impl Blocking {
    fn all(ts: u64) -> impl Iterator<Item = Blocking> {
        let rules = move |any_kind| [ts, ts - 1, u64::MAX].map(|newest| Blocking { newest, any_kind });
        [false, true].into_iter().flat_map(rules)
    }
}

fn get(state: &KeyState, ts: u64, rule: Blocking) -> Option<Reply> {
    match state.lock {
        Some(lock) if lock.start_ts <= rule.newest && (rule.any_kind || lock.change != Change::Lock) => {
            Some(Reply::Failed(locked_error(state, lock)))
        }
        _ => value_at(state, ts).map(|value| Reply::Value(value.into())),
    }
}

fn scan(keys: &[KeyState], direction: Direction, ts: u64, rule: Blocking) -> Outcome {
    let mut in_order: Vec<&KeyState> = keys.iter().collect();
    in_order.sort_by_key(|state| state.key);
    if direction == Direction::Backward {
        in_order.reverse();
    }
    let reply = |state: &KeyState| match get(state, ts, rule)? {
        Reply::Value(value) => Some(Reply::Pair(state.key.into(), value)),
        error => Some(error),
    };
    Outcome { replies: in_order.into_iter().filter_map(reply).collect(), keys: keys.to_vec() }
}

/// Returns the allowed results of one mutation. If it fails for several reasons, any of them may be reported.
fn prewrite(state: &KeyState, start_ts: u64, primary: &'static str, (op, size): (Op, Size)) -> Choices {
    if state.lock_of(start_ts).is_some() {
        return vec![Ok(state.clone())];
    }
    let key = state.key.as_bytes();
    let conflicts = state.records.iter().filter(|record| record.ts >= start_ts);
    let conflict = |record: &Record| {
        Error::conflict(key, primary.as_bytes(), start_ts, (record.ts, &record.stored(state.key)))
    };
    let exists = matches!(op, Op::Insert | Op::CheckNotExists) && value_at(state, start_ts).is_some();
    let mut choices: Choices = Vec::new();
    choices.extend(state.lock.map(|lock| Err(locked_error(state, lock))));
    choices.extend(conflicts.clone().map(|record| Err(conflict(record))));
    choices.extend(exists.then(|| Err(Error::already_exists(key))));

    // The contract of `prewrite_key` does not say that another transaction's rollback is a conflict.
    let must_conflict = conflicts.clone().any(|record| record.is_commit() || record.start_ts == start_ts);
    if state.record_of(start_ts).is_some_and(Record::is_commit) {
        // A duplicate that arrives after the commit may get the same response as the original.
        choices.push(Ok(state.clone()));
    } else if state.lock.is_none() && !must_conflict && !exists {
        let change = match op {
            Op::Put | Op::Insert => Some(Change::Put(size)),
            Op::Del => Some(Change::Delete),
            Op::Lock => Some(Change::Lock),
            _ => None,
        };
        let lock = change.map(|change| KeyLock { start_ts, change, primary, ttl_ms: PREWRITE_TTL_MS });
        choices.push(Ok(KeyState { lock, ..state.clone() }));
    }
    choices
}

fn state_after_commit(state: &KeyState, lock: KeyLock, commit_ts: u64) -> KeyState {
    state.finished_with(Record { start_ts: lock.start_ts, ts: commit_ts, change: lock.change })
}

/// Rolls back the transaction `start_ts`. A record that is already stored at `start_ts` stays.
fn state_after_rollback(state: &KeyState, start_ts: u64) -> KeyState {
    let is_occupied = state.records.iter().any(|record| record.ts == start_ts);
    if is_occupied { state.clone() } else { state.finished_with(Record::rollback(start_ts)) }
}

fn commit(state: &KeyState, commit_ts: u64, error: fn(String) -> Error) -> Result<KeyState, Error> {
    match (state.lock_of(START), state.record_of(START)) {
        (Some(lock), _) => Ok(state_after_commit(state, lock, commit_ts)),
        (None, Some(record)) if record.is_commit() => Ok(state.clone()),
        (None, _) => Err(error(ANY_TEXT.to_owned())),
    }
}

fn rollback(state: &KeyState, start_ts: u64, error: fn(String) -> Error) -> Result<KeyState, Error> {
    if state.record_of(start_ts).is_some_and(Record::is_commit) {
        return Err(error(ANY_TEXT.to_owned()));
    }
    Ok(state_after_rollback(state, start_ts))
}

fn resolve(state: &KeyState, commit_ts: u64) -> KeyState {
    match state.lock_of(START) {
        None => state.clone(),
        Some(_) if commit_ts == 0 => state_after_rollback(state, START),
        Some(lock) => state_after_commit(state, lock, commit_ts),
    }
}

fn status(state: &KeyState, current_ts: u64, rollback_if_not_exist: bool) -> (Reply, KeyState) {
    let age_ms = physical_ms(current_ts) - physical_ms(START);
    let mut response = CheckTxnStatusResponse::default();
    match (state.lock_of(START), state.record_of(START)) {
        (Some(lock), _) if age_ms < lock.ttl_ms => {
            response.lock_ttl = lock.ttl_ms;
            response.lock_info = Some(lock.stored(state.key).info(state.key.as_bytes()));
        }
        (Some(_), _) => response.set_action(Action::TtlExpireRollback),
        (None, Some(record)) if record.is_commit() => response.commit_version = record.ts,
        (None, Some(_)) => {}
        (None, None) if rollback_if_not_exist => response.set_action(Action::LockNotExistRollback),
        (None, None) => return (Reply::Failed(Error::not_found(state.key.as_bytes(), START)), state.clone()),
    }
    let after = if response.action() == Action::NoAction {
        state.clone()
    } else {
        state_after_rollback(state, START)
    };
    (Reply::Status(Box::new(response)), after)
}
