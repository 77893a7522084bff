//! Tests that no command mistakes a failed read, malformed data or a key of another region for missing data.

use kv::codec::split_version;
use kv::engine::Cf;
use kv::txn::Error;
use kv::txn::mvcc::Direction;
use proto::kvrpcpb::Op;

use super::command::Command;
use super::region::{Execution, Region, data_of, read_error};
use super::reply::{Reply, describe_response, is_same_response};
use super::states::{
    COMMIT, Change, KEY, KeyState, LATE, LONG_PUT, SHORT_PUT, START, Size, key_triples, single_key_states,
};
use crate::unit::p1::describe::Describe;
use crate::unit::p1::table_reader::elsewhere;
use crate::unit::p4::mvcc_rows::MvccRows;
use crate::unit::{Check, Promise, ensure};

/// > Throughout part 4, pass every error of the underlying storage on to the caller.
///
/// > Malformed data is an error too:
///
/// > A lock or a write record cannot be decoded.
///
/// > A write record refers to a value in `default` that does not exist.
///
/// > Any read can fail: a get, the opening of a scan, and each step of a scan.
const RETURNS_ERRORS: Promise = Promise::new(
    "4a-mvcc.md#locks",
    "every error of the storage is passed on to the caller, and malformed data is an error too",
    "a damaged disk or a key of another region would look like missing data, so that a read would return an \
     old value, or a committed transaction would be rolled back",
);

/// > Throughout part 4, pass every error of the underlying storage on to the caller.
///
/// > Looking up the lock of a key in another region must fail, because that is how a command learns that the
/// > key is not here.
///
/// > A caller that is not sure that a key is in this region should read its lock first
const REGION_ERROR: Promise = Promise::new(
    "4a-mvcc.md#locks, kv::txn::mvcc::reader::MvccReader",
    "a command returns the region error if one of its keys is in another region",
    "the key would look like one that was never written, and the client would not look for its region",
);

pub fn lookups_return_read_errors() -> Check {
    check_outside_region(&[KeyState::new(None, &[])], &[Command::GetLock])?;
    check_single_keys(&[
        Command::GetLock,
        Command::GetValue { ts: START },
        Command::MostRecentWrite,
        Command::CurrentWrite { start_ts: START },
    ])
}

pub fn commands_return_read_errors() -> Check {
    let prewrite = |ops: &[Op]| {
        let mutations = ops.iter().map(|&op| (op, Size::Empty)).collect();
        Command::Prewrite { start_ts: START, primary: KEY, mutations }
    };
    let commit = Command::Commit { commit_ts: COMMIT };
    let mut commands = vec![Command::Get { ts: START }, commit.clone()];
    commands.extend([Op::Put, Op::Insert, Op::CheckNotExists].map(|op| prewrite(&[op])));
    check_single_keys(&commands)?;
    check_outside_region(&[KeyState::new(None, &[])], &commands)?;

    let commands = [prewrite(&[Op::Del, Op::Insert, Op::Lock]), commit];
    check_key_triples(&commands)?;
    check_triples_outside_region(&commands)
}

pub fn recovery_returns_read_errors() -> Check {
    let scans =
        [Direction::Forward, Direction::Backward].map(|direction| Command::Scan { direction, ts: START });
    let status_checks = [false, true]
        .map(|rollback_if_not_exist| Command::Status { current_ts: LATE, rollback_if_not_exist });
    let writes = [
        Command::Rollback { start_ts: START },
        Command::Resolve { commit_ts: 0 },
        Command::Resolve { commit_ts: COMMIT },
    ];
    check_single_keys(&[&scans[..], &status_checks, &writes].concat())?;
    check_outside_region(&[KeyState::new(None, &[])], &[&status_checks[..], &writes].concat())?;
    check_key_triples(&[&scans[..], &writes].concat())?;
    check_triples_outside_region(&writes)
}

fn check_single_keys(commands: &[Command]) -> Check {
    let states = single_key_states(&[LONG_PUT, Change::Delete]);
    states.into_iter().try_for_each(|state| check_faults(&[state], commands))
}

fn check_key_triples(commands: &[Command]) -> Check {
    let states = [
        KeyState::new(Some((START, SHORT_PUT)), &[(10, 15, LONG_PUT)]),
        KeyState::new(None, &[(10, 15, LONG_PUT)]),
        KeyState::new(None, &[(START, COMMIT, SHORT_PUT)]),
    ];
    key_triples(&states).iter().try_for_each(|request| check_faults(&request.keys, commands))
}

/// Runs each of `commands` on the state `keys`: first without a fault, then with each of its reads failing in
/// turn, and then with each row damaged in turn.
fn check_faults(keys: &[KeyState], commands: &[Command]) -> Check {
    let region = Region::around(keys, data_of(keys));
    let damaged: Vec<Region> = damaged_copies(&region.data).map(|data| Region::around(keys, data)).collect();
    let injected = Reply::Failed(read_error().into());
    for command in commands.iter().filter(|command| command.can_be_sent(keys)) {
        let baseline = region.run(command, keys, None);
        let check = |fault: &str, actual: Execution, is_expected: &dyn Fn(&Reply) -> bool| {
            match describe_wrong_result(&region, &baseline, &actual, is_expected) {
                None => Ok(()),
                Some(deviation) => {
                    Err(RETURNS_ERRORS.broken(format!("{}, {fault}: {deviation}", command.describe(keys))))
                }
            }
        };
        for failing in baseline.reads.iter().copied().enumerate() {
            let actual = region.run(command, keys, Some(failing));
            check("with a read that fails", actual, &|reply| injected.accepts(reply))?;
        }
        for region in &damaged {
            let actual = region.run(command, keys, None);
            check("with a malformed record or a missing long value", actual, &|reply| {
                matches!(reply, Reply::Failed(Error::Storage(_)))
            })?;
        }
    }
    Ok(())
}

/// Returns copies of `data` in which one lock or write record cannot be decoded, or one long value is
/// missing. The value of the transaction under test stays, because a rollback may look at it to decide what
/// to delete.
fn damaged_copies(data: &MvccRows) -> impl Iterator<Item = MvccRows> {
    data.0.keys().filter_map(|stored_key| {
        let mut copy = data.clone();
        match stored_key {
            (Cf::Default, key) if split_version(key)?.1 == START => return None,
            (Cf::Default, _) => copy.0.remove(stored_key),
            _ => copy.0.insert(stored_key.clone(), b"?".to_vec()),
        };
        Some(copy)
    })
}

/// Describes what is wrong with `actual`, the result of a command under a fault. Returns `None` if the
/// command returned the error, or if it has the same response and effect as `baseline`, its result without
/// the fault.
fn describe_wrong_result(
    region: &Region,
    baseline: &Execution,
    actual: &Execution,
    is_expected: &dyn Fn(&Reply) -> bool,
) -> Option<String> {
    // A scan may yield correct items before the error.
    if let Some((last, before)) = actual.replies.split_last()
        && is_expected(last)
        && baseline.replies.starts_with(before)
    {
        return None;
    }
    if !is_same_response(&baseline.replies, &actual.replies) {
        return Some(format!(
            "expected the storage error, or the same response as without the fault ({}), but got {}",
            describe_response(&baseline.replies),
            describe_response(&actual.replies)
        ));
    }
    if baseline.writes == actual.writes {
        return None;
    }
    let difference = region.after(&actual.writes).difference(&region.after(&baseline.writes))?;
    Some(format!("expected the storage error, or the same writes as without the fault, but {difference}"))
}

/// Checks `commands` on three keys that the transaction under test has locked. The key that is in another
/// region comes first, in the middle and last.
fn check_triples_outside_region(commands: &[Command]) -> Check {
    for mut request in key_triples(&[KeyState::new(Some((START, SHORT_PUT)), &[])]) {
        for _ in 0..request.keys.len() {
            request.keys.rotate_left(1);
            check_outside_region(&request.keys, commands)?;
        }
    }
    Ok(())
}

/// Checks that each of `commands` returns the region error if [`KEY`], the lowest of `keys`, is in another
/// region.
fn check_outside_region(keys: &[KeyState], commands: &[Command]) -> Check {
    let region = Region::between("kk", "m", data_of(keys));
    let expected = Reply::Failed(elsewhere().into());
    for command in commands {
        let actual = region.run(command, keys, None).replies;
        ensure!(
            REGION_ERROR,
            matches!(&actual[..], [reply] if expected.accepts(reply)),
            "{}, where {KEY} is in another region: expected {}, but got {}",
            command.describe(keys),
            expected.describe(),
            describe_response(&actual)
        );
    }
    Ok(())
}
