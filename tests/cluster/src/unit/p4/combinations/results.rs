//! Tests that compare the response and the writes of each command with the model, in every reachable state.

use kv::txn::mvcc::Direction;
use kv::txn::time::at_ms;
use proto::kvrpcpb::Op;

use super::command::Command;
use super::model::{allowed_outcomes, states_after_failed_prewrite};
use super::region::{Region, data_of};
use super::reply::{describe_response, is_same_response};
use super::states::{
    COMMIT, Change, KEY, KeyState, LATE, LONG_PUT, RequestKeys, SHORT_PUT, START, Size, key_triples,
    single_key_states,
};
use crate::unit::p4::mvcc_rows::TTL_MS;
use crate::unit::{Check, Promise};

/// Runs each of `commands` on the state `keys`, and checks that the model allows its result.
fn check_against_model(promise: &Promise, keys: &[KeyState], commands: &[Command]) -> Check {
    let region = Region::around(keys, data_of(keys));
    for command in commands.iter().filter(|command| command.can_be_sent(keys)) {
        let actual = region.run(command, keys, None);
        let allowed = allowed_outcomes(command, keys);
        let mut expected =
            allowed.iter().filter(|outcome| is_same_response(&outcome.replies, &actual.replies));
        let Some(first) = expected.next() else {
            let mut responses: Vec<String> =
                allowed.iter().map(|outcome| describe_response(&outcome.replies)).collect();
            responses.sort();
            responses.dedup();
            return Err(promise.broken(format!(
                "{}: expected {}, but got {}",
                command.describe(keys),
                responses.join(" or "),
                describe_response(&actual.replies)
            )));
        };
        if actual.writes.is_empty() && first.keys == keys {
            continue;
        }
        let after = region.after(&actual.writes);
        let Some(difference) = after.difference(&data_of(&first.keys)) else { continue };
        let mut others: Vec<_> = expected.map(|outcome| outcome.keys.clone()).collect();
        if !actual.replies.is_empty() {
            others.extend(states_after_failed_prewrite(command, keys));
        }
        if others.iter().all(|keys| after.difference(&data_of(keys)).is_some()) {
            return Err(promise.broken(format!("{}: {difference}", command.describe(keys))));
        }
    }
    Ok(())
}

/// Checks `commands` on every reachable state of one key.
fn check_single_keys(promise: &Promise, commands: &[Command]) -> Check {
    single_key_states(&Change::ALL)
        .into_iter()
        .try_for_each(|state| check_against_model(promise, &[state], commands))
}

/// Checks `commands` on every combination of `states` for three keys.
fn check_key_triples(promise: &Promise, states: &[KeyState], commands: &[Command]) -> Check {
    key_triples(states).iter().try_for_each(|request| check_against_model(promise, &request.keys, commands))
}

/// Returns one state for each way in which a command that writes can treat a key.
fn states_for_writes() -> [KeyState; 9] {
    [
        KeyState::new(None, &[]),
        KeyState::new(None, &[(10, 15, SHORT_PUT)]),
        KeyState::new(Some((START, LONG_PUT)), &[]),
        KeyState::new(Some((START, Change::Delete)), &[(10, 15, LONG_PUT)]),
        KeyState::new(Some((35, LONG_PUT)), &[]),
        KeyState::new(None, &[(40, START, SHORT_PUT)]),
        KeyState::new(None, &[(70, 75, Change::Delete)]),
        KeyState::new(None, &[(START, COMMIT, SHORT_PUT)]),
        KeyState::new(None, &[(START, START, Change::Rollback)]),
    ]
}

/// > Looking up the lock of a key must never return the lock of another key.
///
/// > The value of a key at a timestamp `ts` is determined by the newest `Put` or `Delete` record whose commit
/// > timestamp is at most `ts`.
///
/// > `most_recent_write` returns the write record with the highest timestamp, whatever its kind.
///
/// > `current_write` returns the write record that contains the transaction's start timestamp. It need not be
/// > the newest record
const LOOKUPS: Promise = Promise::new(
    "4a-mvcc.md#locks, 4a-mvcc.md#reading, 4a-mvcc.md#records",
    "get_lock, get_value, most_recent_write and current_write are correct for every combination of a lock \
     and write records",
    "the commands of parts 4B and 4C would act on a wrong value, or on the wrong transaction's record",
);

/// Tests the lookups of `MvccReader` in every state of a key.
pub fn lookups_in_every_state() -> Check {
    let mut commands = vec![Command::GetLock, Command::MostRecentWrite];
    commands.extend([START, u64::MAX].map(|ts| Command::GetValue { ts }));
    commands.extend([10, START].map(|start_ts| Command::CurrentWrite { start_ts }));
    check_single_keys(&LOOKUPS, &commands)
}

/// > A read returns the value that the key had at the read's timestamp
///
/// > If the lock's transaction started before the read's timestamp, it may already have a commit
/// > timestamp that is not later than the read's.
///
/// > In that case the read fails with an error that describes the lock.
///
/// > Two kinds of locks do not block a read: the lock of a transaction that started after the read's
/// > timestamp, and a lock of the kind `Lock`
const GET: Promise = Promise::new(
    "4b-commit.md#get",
    "a read fails on a lock that blocks it, whatever write records the key has, and otherwise returns the \
     value at its timestamp",
    "a transaction would miss a write that belongs to its snapshot, or see one that does not",
);

pub fn get_in_every_state() -> Check {
    check_single_keys(&GET, &[START, LATE, u64::MAX].map(|ts| Command::Get { ts }))
}

/// > When the request succeeds, each key has a lock that records the pending change, the primary key, the
/// > start timestamp, and the lock's time to live (TTL).
///
/// > A value of more than `SHORT_VALUE_BYTES_MAX` bytes must be stored in `default`.
///
/// > Another transaction's lock is never overwritten, whichever of the two transactions started first.
///
/// > The key has a write record of any kind at or after this transaction's start timestamp.
///
/// > An `Insert` or a `CheckNotExists` fails if the key has a value at the start timestamp. `CheckNotExists`
/// > only checks, and never writes a lock.
///
/// > If this transaction has already locked a key, the request is a retry. That lock stays as it is, and the
/// > mutation succeeds.
///
/// > If any mutation fails, the request must write nothing, and the response lists the errors.
const PREWRITE: Promise = Promise::new(
    "4b-commit.md#prewrite",
    "a mutation fails on another transaction's lock, on a write conflict, or on a value that must not \
     exist. A prewrite locks all of its keys, or lists errors of keys that failed and leaves those \
     unchanged",
    "an update would be lost, an aborted transaction would come back, or a valid one would be rejected",
);

/// The mutations that the tests prewrite. Operations without a value carry an empty one.
const MUTATIONS: [(Op, Size); 8] = [
    (Op::Put, Size::Short),
    (Op::Insert, Size::Long),
    (Op::Del, Size::Empty),
    (Op::CheckNotExists, Size::Empty),
    (Op::Put, Size::Long),
    (Op::Lock, Size::Empty),
    (Op::Insert, Size::Empty),
    (Op::Put, Size::Empty),
];

/// Tests each mutation in every state of a key, and prewrites of three keys.
pub fn prewrite_in_every_state() -> Check {
    let prewrite =
        |start_ts, mutation| Command::Prewrite { start_ts, primary: KEY, mutations: vec![mutation] };
    let mut commands = MUTATIONS.map(|mutation| prewrite(START, mutation)).to_vec();
    // This transaction starts after every record, and after every lock has expired.
    commands.push(prewrite(LATE, (Op::Insert, Size::Short)));
    check_single_keys(&PREWRITE, &commands)?;
    for (n, RequestKeys { primary, keys }) in key_triples(&states_for_writes()).into_iter().enumerate() {
        // Each request takes three consecutive mutations, from a position that differs between requests.
        let commands = [n, n + 3, n + 6].map(|first| {
            let mutations = (first..first + 3).map(|index| MUTATIONS[index % MUTATIONS.len()]).collect();
            Command::Prewrite { start_ts: START, primary, mutations }
        });
        check_against_model(&PREWRITE, &keys, &commands)?;
    }
    Ok(())
}

/// > A commit request replaces this transaction's lock on each requested key with a write record at the
/// > commit timestamp. The record has the same kind as the lock, and takes over its short value. A long value
/// > stays where it is, in the column family `default`. Keys that the request does not name are not touched.
///
/// > The commit succeeds for such a key only if this transaction has already committed it. In that case the
/// > request is a retry, and it goes on to commit its other keys.
///
/// > Otherwise the request fails, with `Error::retry` or `Error::abort`.
const COMMITS: Promise = Promise::new(
    "4b-commit.md#commit",
    "a commit succeeds exactly if this transaction has locked or already committed each key. It replaces \
     those locks with write records, and changes nothing else",
    "a client would be told the wrong outcome of its transaction, or another transaction's data would change",
);

/// Tests commits in every state of a key, before and after the lock's TTL has expired, and commits of three
/// keys.
pub fn commit_in_every_state() -> Check {
    check_single_keys(&COMMITS, &[COMMIT, LATE].map(|commit_ts| Command::Commit { commit_ts }))?;
    check_key_triples(&COMMITS, &states_for_writes(), &[Command::Commit { commit_ts: COMMIT }])
}

/// > A scan returns, in key order, every key of its range that has a value at the scan's timestamp, together
/// > with that value.
///
/// > In a backward scan the keys come in descending order
///
/// > A lock blocks a scan under the same conditions as a read of one key, even if the key has no write record
/// > yet. For a blocked key, the scan yields an error that describes the lock, instead of a value. It then
/// > continues with the next key.
const SCAN: Promise = Promise::new(
    "4c-recovery.md#scan",
    "in both directions, a scan yields for each key what a read of that key returns: the lock that blocks \
     it, its value, or nothing",
    "a scan would miss a write that belongs to its snapshot, such as the pending insert of a deleted key",
);

/// Tests scans in both directions in every state of a key, and scans of three keys.
pub fn scan_in_every_state() -> Check {
    let scans =
        |ts| [Direction::Forward, Direction::Backward].map(|direction| Command::Scan { direction, ts });
    check_single_keys(&SCAN, [scans(START), scans(u64::MAX)].as_flattened())?;
    let deleted = [(20, 25, Change::Delete), (10, 15, SHORT_PUT)];
    let states = [
        KeyState::new(None, &[]),
        KeyState::new(None, &[(20, 25, LONG_PUT), (10, 15, SHORT_PUT)]),
        KeyState::new(None, &deleted),
        KeyState::new(None, &[(70, 75, SHORT_PUT), (30, 30, Change::Rollback)]),
        KeyState::new(Some((35, SHORT_PUT)), &[]),
        KeyState::new(Some((35, SHORT_PUT)), &deleted),
        KeyState::new(Some((35, Change::Delete)), &[(10, 15, SHORT_PUT)]),
        KeyState::new(Some((35, Change::Lock)), &[(10, 15, SHORT_PUT)]),
        KeyState::new(Some((95, SHORT_PUT)), &[]),
    ];
    check_key_triples(&SCAN, &states, &scans(START))
}

/// > Locks and records of other transactions on the same key say nothing about it, and are left alone.
///
/// > If it has committed, the response contains its commit timestamp (`commit_version`). If it was rolled
/// > back earlier, the response is empty
///
/// > While the lock's age is less than its TTL, the transaction counts as alive: nothing is written, and the
/// > response describes the lock (`lock_ttl` and `lock_info`).
///
/// > Once the age exceeds the TTL, the transaction is rolled back at the primary key, and the response
/// > says so with the action `TtlExpireRollback`.
///
/// > If it is set, the transaction is rolled back at the primary key, and the action is
/// > `LockNotExistRollback`. Otherwise nothing is written, and the command fails with `Error::not_found`.
const STATUS: Promise = Promise::new(
    "4c-recovery.md#status",
    "the status of a transaction depends only on its own lock or write record. Locks and records of other \
     transactions say nothing about it, and are left alone",
    "clients would resolve the transaction's other locks against the outcome on its primary key",
);

/// Tests status checks in every state of the primary key, just before and just after a lock expires.
pub fn status_in_every_state() -> Check {
    let checks = |current_ts| {
        [false, true].map(|rollback_if_not_exist| Command::Status { current_ts, rollback_if_not_exist })
    };
    check_single_keys(&STATUS, [checks(at_ms(TTL_MS - 1)), checks(at_ms(TTL_MS + 2))].as_flattened())
}

/// > Rolling back a key removes the transaction's lock and its long value, if it has them. It leaves a
/// > rollback record at the transaction's start timestamp, even if the transaction never locked the key.
/// > Locks, values and records of other transactions are not touched. Repeating a rollback changes nothing.
///
/// > If the transaction has committed any of the requested keys, the request fails with `Error::abort` and
/// > changes nothing.
///
/// > A client can send any start timestamp, including one at which another transaction committed the key.
/// > That transaction's write record must not be overwritten.
const ROLLBACK: Promise = Promise::new(
    "4c-recovery.md#rollback",
    "a rollback fails if the transaction has committed one of the keys. Otherwise it removes the \
     transaction's locks and values, leaves a record at its start timestamp, and changes nothing else",
    "a committed write would disappear, or a delayed prewrite would lock a key for an aborted transaction",
);

pub fn rollback_in_every_state() -> Check {
    check_single_keys(&ROLLBACK, &[START, LATE].map(|start_ts| Command::Rollback { start_ts }))?;
    check_key_triples(&ROLLBACK, &states_for_writes(), &[Command::Rollback { start_ts: START }])
}

/// > `resolve_lock` applies the outcome to the transaction's locks on the requested keys: it commits them all
/// > at the transaction's commit timestamp, or rolls them all back if that timestamp is 0.
///
/// > A key on which the transaction holds no lock needs no change.
const RESOLVE: Promise = Promise::new(
    "4c-recovery.md#resolve",
    "lock resolution commits or rolls back each lock of the transaction, and changes no data of other \
     transactions",
    "a transaction would be committed at one key and rolled back at another",
);

/// Tests lock resolution with both outcomes in every state of a key, and for three keys.
pub fn resolve_in_every_state() -> Check {
    let commands = [0, COMMIT, LATE].map(|commit_ts| Command::Resolve { commit_ts });
    check_single_keys(&RESOLVE, &commands)?;
    check_key_triples(&RESOLVE, &states_for_writes(), &commands[..2])
}
