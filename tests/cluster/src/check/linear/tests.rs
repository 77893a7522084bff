//! Tests of the linearizability checker. They compare its results on random histories with those of a
//! brute-force checker. They also plant bugs in the checker, to verify that the tests would notice them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use harness::rng::Rng;

use super::super::history::{Answer, Call, DataKey, History, Operation, Outcome, Range};
use super::breakage::BROKEN;
use super::{BUDGET, CheckerBug, Verdict, brute, check, known_bad};

/// Returns a small random history, which may or may not be linearizable. It is generated as a valid one, and
/// then one of its operations is usually altered at random.
pub fn random(seed: u64) -> History {
    let mut rng = Rng::new(seed, 17);
    let keys = rng.range(1, 3);
    let values = if rng.one_in(3) { 2 } else { 100 };
    let mut data: BTreeMap<DataKey, Bytes> = BTreeMap::new();
    for key in 0..keys {
        if rng.one_in(3) {
            data.insert(key_of(key), value_of(rng.below(values)));
        }
    }
    let initial = Arc::new(data.clone());
    let count = rng.range(2, 7);
    let spread = rng.pick(&[3, 8, 20]);
    // The operations take effect in the order of their middle timestamps.
    let mut times: Vec<(u64, u64, u64)> = (0..count)
        .map(|_| {
            let middle = 10 + rng.below(spread * 2);
            (middle, middle - rng.below(spread.min(10)), middle + rng.below(spread))
        })
        .collect();
    times.sort_unstable();
    let mut operations = Vec::new();
    for (client, (_, invoked, returned)) in (0..).zip(times) {
        let call = random_call(&mut rng, keys, values);
        let mut copy = data.clone();
        let response = brute::execute(&call, &mut copy);
        let outcome = match rng.below(10) {
            0 => Outcome::Failed,
            1 | 2 => Outcome::Unknown,
            _ => Outcome::Ok(response),
        };
        if outcome != Outcome::Failed && (outcome != Outcome::Unknown || rng.one_in(2)) {
            data = copy;
        }
        operations.push(Operation { client, call, invoked, returned, outcome });
    }
    if !rng.one_in(5) {
        corrupt(&mut rng, &mut operations, keys, values);
    }
    let by_end = |operation: &Operation| (operation.returned, operation.client);
    operations.sort_by_key(by_end);
    History { operations, initial }
}

fn key_of(key: u64) -> DataKey {
    DataKey::new(format!("k{key}"))
}

fn value_of(value: u64) -> Bytes {
    Bytes::from(format!("v{value}"))
}

fn random_value(rng: &mut Rng, values: u64) -> Option<Bytes> {
    (!rng.one_in(4)).then(|| value_of(rng.below(values)))
}

fn random_call(rng: &mut Rng, keys: u64, values: u64) -> Call {
    let key = key_of(rng.below(keys));
    match rng.below(8) {
        0 | 1 => Call::Get { key },
        2 | 3 => Call::Put { key, value: value_of(rng.below(values)) },
        4 => Call::Delete { key },
        5 | 6 => {
            let value_count = values.min(3);
            Call::Cas { key, expected: random_value(rng, value_count), value: value_of(rng.below(values)) }
        }
        _ => Call::Scan(Range {
            cf: key.cf,
            start: key.key,
            end: if rng.one_in(2) { Bytes::new() } else { Bytes::from_static(b"k2") },
            limit: rng.range(1, 3) as usize,
            reverse: rng.one_in(2),
        }),
    }
}

/// Alters the response or the times of one random operation, which may make the history invalid. `keys` and
/// `values` are the numbers of distinct keys and values to choose from.
fn corrupt(rng: &mut Rng, operations: &mut [Operation], keys: u64, values: u64) {
    let at = rng.below(operations.len() as u64) as usize;
    let other = operations[rng.below(operations.len() as u64) as usize].clone();
    let operation = &mut operations[at];
    match &mut operation.outcome {
        Outcome::Ok(Answer::Value(value)) => *value = random_value(rng, values.min(4)),
        Outcome::Ok(Answer::Swapped { done, previous }) => match rng.below(3) {
            0 => *done = !*done,
            1 => *previous = random_value(rng, values.min(4)),
            _ => (*done, *previous) = (false, random_value(rng, values.min(4))),
        },
        Outcome::Ok(Answer::Pairs(pairs)) => match rng.below(4) {
            0 => drop(pairs.pop()),
            1 => pairs.reverse(),
            2 => pairs.push((key_of(rng.below(keys)).key, value_of(rng.below(values)))),
            _ => pairs.iter_mut().take(1).for_each(|pair| pair.1 = value_of(rng.below(values.min(4)))),
        },
        _ if rng.one_in(2) => {
            let length = operation.returned - operation.invoked;
            (operation.invoked, operation.returned) = (other.returned + 1, other.returned + 1 + length);
        }
        _ => operation.outcome = Outcome::Failed,
    }
}

fn checkers_agree(history: &History) -> bool {
    let expected = brute::is_linearizable(history);
    match check(history, BUDGET) {
        Verdict::Ok => expected,
        Verdict::Illegal(_) => !expected,
        Verdict::Unknown { .. } => false,
    }
}

#[test]
fn agrees_with_the_brute_force_checker_on_random_histories() {
    let mut illegal = 0;
    for seed in 0..40_000 {
        let history = random(seed);
        assert!(checkers_agree(&history), "seed {seed}: {:?}\n{}", check(&history, BUDGET), show(&history));
        illegal += u64::from(!brute::is_linearizable(&history));
    }
    assert!((8_000..32_000).contains(&illegal), "{illegal} of 40000 were illegal: too one-sided");
}

fn show(history: &History) -> String {
    let initial = history.initial.iter().map(|(key, value)| format!("initially {key} = {value:?}"));
    let lines = initial.chain(history.operations.iter().map(|operation| operation.to_string()));
    lines.collect::<Vec<_>>().join("\n")
}

/// Returns a random history of `operations` operations by `clients` concurrent clients. It is long enough to
/// make the linearizability checker backtrack, and reach the same state through different orders of
/// operations.
fn long_history(seed: u64, operations: u64, clients: u64) -> History {
    let mut rng = Rng::new(seed, 23);
    let mut data: BTreeMap<DataKey, Bytes> = BTreeMap::new();
    let mut idle_at = vec![0u64; clients as usize];
    let mut moment = 0;
    let mut done = Vec::new();
    for number in 0..operations {
        let client = number % clients;
        moment += rng.range(1, 3);
        let invoked = idle_at[client as usize].min(moment);
        let returned = moment + rng.below(4 * clients);
        idle_at[client as usize] = returned + 1;
        let key = key_of(rng.below(2));
        let call = match rng.below(8) {
            0..=3 => Call::Get { key },
            4 => Call::Delete { key },
            5 => Call::Cas { expected: data.get(&key).cloned(), key, value: value_of(number) },
            6 => Call::Scan(Range {
                cf: key.cf,
                start: Bytes::new(),
                end: Bytes::new(),
                limit: 5,
                reverse: false,
            }),
            _ => Call::Put { key, value: value_of(number) },
        };
        let response = brute::execute(&call, &mut data);
        let outcome = if rng.one_in(50) { Outcome::Unknown } else { Outcome::Ok(response) };
        done.push(Operation { client, call, invoked, returned, outcome });
    }
    History::new(done)
}

#[test]
fn long_histories_are_checked_in_few_search_steps() {
    for seed in 0..20 {
        assert_eq!(check(&long_history(seed, 2_000, 4), BUDGET), Verdict::Ok, "seed {seed}");
        assert_eq!(check(&long_history(seed, 400, 8), BUDGET), Verdict::Ok, "seed {seed}");
    }
}

#[test]
fn exhausted_search_budget_gives_an_inconclusive_result() {
    let history = long_history(1, 200, 4);
    assert!(matches!(check(&history, 50), Verdict::Unknown { steps } if steps >= 50));
}

/// Plants `bug`, and returns the name of a test case that detects it, if any.
fn detect_bug(bug: CheckerBug) -> Option<String> {
    BROKEN.set(Some(bug));
    let detection = find_difference();
    BROKEN.set(None);
    detection
}

fn find_difference() -> Option<String> {
    for case in known_bad::cases() {
        let (bad, good) = case.histories();
        if !matches!(check(&bad, BUDGET), Verdict::Illegal(_)) || check(&good, BUDGET) != Verdict::Ok {
            return Some(case.name.to_owned());
        }
    }
    if let Some(seed) = (0..40_000).find(|&seed| !checkers_agree(&random(seed))) {
        return Some(format!("random history {seed}"));
    }
    if let Some(seed) = (0..20).find(|&seed| check(&long_history(seed, 400, 8), BUDGET) != Verdict::Ok) {
        return Some(format!("long history {seed}"));
    }
    (check(&long_history(1, 200, 4), 50) == Verdict::Ok).then(|| "the budget".to_owned())
}

#[test]
fn every_injected_checker_bug_is_detected() {
    use CheckerBug::*;
    let all = [
        CacheWithoutSet,
        CacheWithoutState,
        NoRealTime,
        TouchingIsLater,
        UnknownIsFailed,
        UnknownIsDone,
        FailedIsUnknown,
        DropObserved,
        SharedValues,
        SwapsSeeNothing,
        ReadsAlwaysFit,
        SwapAlwaysSets,
        RefusedSwapIsFree,
        UnknownSwapIsFailed,
        ScanSeesNoAbsence,
        ScanIgnoresLimit,
        ScanIgnoresOrder,
        KeysOnly,
        NoUndo,
        EmptyStart,
        BudgetIsOk,
        NoBacktracking,
    ];
    assert_eq!(find_difference(), None, "the checker itself is wrong");
    for bug in all {
        let detection = detect_bug(bug);
        println!("{bug:?}: {detection:?}");
        assert!(detection.is_some(), "{bug:?} goes unnoticed");
    }
}
