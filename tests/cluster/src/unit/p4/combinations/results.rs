//! Tests that compare the response and the writes of each command with the model, in every reachable state.

use kv::txn::mvcc::Direction;
use kv::txn::time::at_ms;
use proto::kvrpcpb::Op;

use super::command::Command;
use super::model::allowed;
use super::region::{Region, data_of};
use super::reply::{describe_response, is_same_response};
use super::states::{
    COMMIT, Change, KEY, KeyState, LATE, LONG_PUT, RequestKeys, SHORT_PUT, START, Size, key_triples,
    single_keys,
};
use crate::unit::p4::mvcc_rows::TTL_MS;
use crate::unit::{Check, Promise};

/// Runs each of `commands` on the state `keys`, and checks that the model allows its result.
fn check(promise: &Promise, keys: &[KeyState], commands: &[Command]) -> Check {
    let region = Region::around(keys, data_of(keys));
    for command in commands.iter().filter(|command| command.can_be_sent(keys)) {
        let actual = region.run(command, keys, None);
        let allowed = allowed(command, keys);
        let Some(expected) =
            allowed.iter().find(|outcome| is_same_response(&outcome.replies, &actual.replies))
        else {
            let mut responses: Vec<String> =
                allowed.iter().map(|outcome| describe_response(&outcome.replies)).collect();
            responses.dedup();
            return Err(promise.broken(format!(
                "{}: expected {}, but got {}",
                command.describe(keys),
                responses.join(" or "),
                describe_response(&actual.replies)
            )));
        };
        if actual.writes.is_empty() && expected.keys == keys {
            continue;
        }
        if let Some(difference) = region.after(&actual.writes).difference(&data_of(&expected.keys)) {
            return Err(promise.broken(format!("{}: {difference}", command.describe(keys))));
        }
    }
    Ok(())
}

/// Checks `commands` on every reachable state of one key.
fn check_single_keys(promise: &Promise, commands: &[Command]) -> Check {
    single_keys(&Change::ALL).into_iter().try_for_each(|state| check(promise, &[state], commands))
}

/// Checks `commands` on every combination of `states` for three keys.
fn check_triples(promise: &Promise, states: &[KeyState], commands: &[Command]) -> Check {
    key_triples(states).iter().try_for_each(|request| check(promise, &request.keys, commands))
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

const LOOKUPS: Promise = Promise::new(
    "4a-mvcc.md#records",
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

const GET: Promise = Promise::new(
    "4b-commit.md#get",
    "a read fails on a lock that blocks it, whatever write records the key has, and otherwise returns the \
     value at its timestamp",
    "a transaction would miss a write that belongs to its snapshot, or see one that does not",
);

/// Tests reads in every state of a key.
pub fn get_in_every_state() -> Check {
    check_single_keys(&GET, &[START, LATE, u64::MAX].map(|ts| Command::Get { ts }))
}

const PREWRITE: Promise = Promise::new(
    "4b-commit.md#prewrite",
    "a mutation fails on another transaction's lock, on a write conflict, or on a value that must not exist. \
     A prewrite locks all of its keys, or writes nothing and lists one error for each key that failed",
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
        check(&PREWRITE, &keys, &commands)?;
    }
    Ok(())
}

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
    check_triples(&COMMITS, &states_for_writes(), &[Command::Commit { commit_ts: COMMIT }])
}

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
    check_triples(&SCAN, &states, &scans(START))
}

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
    check_single_keys(&STATUS, [checks(at_ms(TTL_MS - 1)), checks(at_ms(TTL_MS))].as_flattened())
}

const ROLLBACK: Promise = Promise::new(
    "4c-recovery.md#rollback",
    "a rollback fails if the transaction has committed one of the keys. Otherwise it removes the \
     transaction's locks and values, leaves a record at its start timestamp, and changes nothing else",
    "a committed write would disappear, or a delayed prewrite would lock a key for an aborted transaction",
);

/// Tests rollbacks in every state of a key, and rollbacks of three keys.
pub fn rollback_in_every_state() -> Check {
    check_single_keys(&ROLLBACK, &[START, LATE].map(|start_ts| Command::Rollback { start_ts }))?;
    check_triples(&ROLLBACK, &states_for_writes(), &[Command::Rollback { start_ts: START }])
}

const RESOLVE: Promise = Promise::new(
    "4c-recovery.md#resolve",
    "lock resolution commits or rolls back each lock of the transaction, and leaves other keys unchanged",
    "a transaction would be committed at one key and rolled back at another",
);

/// Tests lock resolution with both outcomes in every state of a key, and for three keys.
pub fn resolve_in_every_state() -> Check {
    let commands = [0, COMMIT, LATE].map(|commit_ts| Command::Resolve { commit_ts });
    check_single_keys(&RESOLVE, &commands)?;
    check_triples(&RESOLVE, &states_for_writes(), &commands[..2])
}
