//! Tests of the checker that compares the clients' history with the committed log. It requires that the log
//! explains every response (rule H1), and that a write takes effect at most once (rule H2). The tests also
//! check that it agrees with the linearizability checker.

use std::collections::BTreeMap;

use bytes::Bytes;
use harness::rng::Rng;

use super::super::history::{Answer, Call, DataKey, History, Operation, Outcome, Range};
use super::super::linear;
use super::super::log_order::{Applied, Change, check};

fn set(index: u64, at: u64, key: &str, value: Option<&str>) -> Applied {
    let value = value.map(|value| Bytes::copy_from_slice(value.as_bytes()));
    Applied { region_id: 1, index, at, changes: vec![Change::Set(DataKey::new(key.to_owned()), value)] }
}

fn operation(invoked: u64, returned: u64, call: Call, outcome: Outcome) -> Operation {
    Operation { client: 1, call, invoked, returned, outcome }
}

fn put(invoked: u64, returned: u64, value: &'static str) -> Operation {
    let call = Call::Put { key: DataKey::new("k"), value: value.into() };
    operation(invoked, returned, call, Outcome::Ok(Answer::Done))
}

fn delete(invoked: u64, returned: u64) -> Operation {
    operation(invoked, returned, Call::Delete { key: DataKey::new("k") }, Outcome::Ok(Answer::Done))
}

fn get(invoked: u64, returned: u64, value: Option<&'static str>) -> Operation {
    let response = Answer::Value(value.map(|text: &str| Bytes::copy_from_slice(text.as_bytes())));
    operation(invoked, returned, Call::Get { key: DataKey::new("k") }, Outcome::Ok(response))
}

fn cas(
    invoked: u64,
    returned: u64,
    from: &'static str,
    to: &'static str,
    swapped: bool,
    previous: &'static str,
) -> Operation {
    let call = Call::Cas { key: DataKey::new("k"), expected: Some(from.into()), value: to.into() };
    operation(
        invoked,
        returned,
        call,
        Outcome::Ok(Answer::Swapped { done: swapped, previous: Some(previous.into()) }),
    )
}

/// Returns a log that sets k to a at time 5, and to b at time 25.
fn log() -> Vec<Applied> {
    vec![set(6, 5, "k", Some("a")), set(7, 25, "k", Some("b"))]
}

#[track_caller]
fn assert_valid(operations: Vec<Operation>, log: &[Applied]) {
    if let Err(violation) = check(&History::new(operations), log) {
        panic!("falsely accused by {}: {}", violation.rule.id, violation.seen);
    }
}

#[track_caller]
fn assert_violation(rule: &str, expected: &str, operations: Vec<Operation>, log: &[Applied]) {
    let violation = check(&History::new(operations), log).expect_err("nothing was noticed");
    println!("{}: {}", violation.rule.id, violation.seen);
    assert_eq!(violation.rule.id, rule, "{}", violation.seen);
    assert!(violation.seen.contains(expected), "{}", violation.seen);
}

#[test]
fn read_must_match_the_log_between_its_request_and_response() {
    let writes = [put(0, 10, "a"), put(20, 30, "b")];
    let with_reads = |reads: &[Operation]| [&writes[..], reads].concat();
    // While b is being written, a read may return either value. Once a read has seen b, only b is valid.
    assert_valid(
        with_reads(&[
            get(12, 15, Some("a")),
            get(22, 40, Some("a")),
            get(22, 40, Some("b")),
            get(50, 60, Some("b")),
        ]),
        &log(),
    );
    assert_valid(with_reads(&[get(0, 30, None), get(0, 30, Some("a")), get(0, 30, Some("b"))]), &log());
    assert_violation("H1", "known to clients", with_reads(&[get(31, 40, Some("a"))]), &log());
    assert_violation(
        "H1",
        "known to clients",
        with_reads(&[get(26, 27, Some("b")), get(28, 29, Some("a"))]),
        &log(),
    );
    assert_violation("H1", "applied later", with_reads(&[get(12, 15, Some("b"))]), &log());
    assert_violation("H1", "No position in the log", with_reads(&[get(12, 15, Some("z"))]), &log());
}

#[test]
fn read_may_miss_an_applied_but_unacknowledged_write() {
    // A store applies b at time 25, but its writer gets the response at 40. Until then no client can know of
    // b.
    assert_valid(vec![put(0, 10, "a"), put(20, 40, "b"), get(30, 35, Some("a"))], &log());
}

#[test]
fn acknowledged_write_must_be_applied_once_during_its_call() {
    assert_valid(vec![put(0, 5, "a"), put(25, 25, "b")], &log());
    assert_violation("H2", "lost", vec![put(0, 10, "a"), put(20, 30, "b"), put(40, 50, "c")], &log());
    assert_violation("H2", "not between its request", vec![put(0, 4, "a"), put(20, 30, "b")], &log());
    assert_violation("H2", "not between its request", vec![put(6, 10, "a"), put(20, 30, "b")], &log());
    let duplicated = [log(), vec![set(8, 28, "k", Some("a"))]].concat();
    assert_violation("H2", "twice", vec![put(0, 10, "a"), put(20, 30, "b")], &duplicated);
    assert_violation("H2", "no client requested", vec![put(0, 10, "a")], &log());
}

#[test]
fn log_excludes_rejected_writes_but_may_include_indeterminate_ones() {
    let unknown = Operation { outcome: Outcome::Unknown, ..put(0, 2, "a") };
    let rejected = Operation { outcome: Outcome::Failed, ..put(0, 10, "a") };
    let b = put(20, 30, "b");
    assert_valid(vec![unknown.clone(), b.clone()], &log());
    assert_valid(vec![unknown.clone(), b.clone()], &log()[1..]);
    assert_valid(vec![rejected.clone(), b.clone()], &log()[1..]);
    assert_violation("H2", "rejected", vec![rejected, b], &log());
}

#[test]
fn deletes_are_matched_to_log_entries_by_time() {
    let log: Vec<Applied> = (0..3).map(|n| set(6 + n, 10 * n + 5, "k", None)).collect();
    assert_valid(vec![delete(0, 30), delete(0, 8), delete(0, 18)], &log);
    assert_violation("H2", "twice", vec![delete(0, 30), delete(0, 18)], &log);
    let unknown = Operation { outcome: Outcome::Unknown, ..delete(0, 1) };
    assert_valid(vec![unknown.clone(), delete(0, 30), delete(0, 18)], &log);
    assert_violation("H2", "lost", vec![delete(0, 8), delete(0, 8), delete(0, 30), unknown], &log);
}

#[test]
fn compare_and_swap_must_report_the_actual_previous_value() {
    assert_valid(
        vec![put(0, 10, "a"), cas(20, 30, "a", "b", true, "a"), cas(40, 50, "a", "c", false, "b")],
        &log(),
    );
    assert_violation("H1", "entry k was a", vec![put(0, 10, "a"), cas(20, 30, "x", "b", true, "x")], &log());
    assert_violation(
        "H1",
        "",
        vec![put(0, 10, "a"), put(20, 30, "b"), cas(40, 50, "c", "d", false, "a")],
        &log(),
    );
    assert_violation(
        "H2",
        "lost",
        vec![put(0, 10, "a"), put(20, 30, "b"), cas(40, 50, "b", "c", true, "b")],
        &log(),
    );
}

#[test]
fn scan_must_match_a_single_log_position() {
    let log = vec![
        set(6, 5, "k", Some("a")),
        set(7, 15, "l", Some("a")),
        set(8, 25, "k", Some("b")),
        set(9, 35, "l", Some("b")),
    ];
    let put = |at: u64, key: &'static str, value: &'static str| {
        let call = Call::Put { key: DataKey::new(key), value: value.into() };
        operation(at - 1, at + 1, call, Outcome::Ok(Answer::Done))
    };
    let scan = |pairs: &[(&'static str, &'static str)]| {
        let range = Range {
            cf: ::kv::engine::Cf::Default,
            start: Bytes::new(),
            end: Bytes::new(),
            limit: 9,
            reverse: false,
        };
        let pairs = pairs.iter().map(|&(key, value)| (key.into(), value.into())).collect();
        operation(0, 100, Call::Scan(range), Outcome::Ok(Answer::Pairs(pairs)))
    };
    let writes = [put(5, "k", "a"), put(15, "l", "a"), put(25, "k", "b"), put(35, "l", "b")];
    for pairs in [&[][..], &[("k", "a")], &[("k", "b"), ("l", "a")], &[("k", "b"), ("l", "b")]] {
        assert_valid([&writes[..], &[scan(pairs)]].concat(), &log);
    }
    for pairs in [&[("l", "a")][..], &[("k", "a"), ("l", "b")], &[("k", "b")]] {
        assert_violation("H1", "No position in the log", [&writes[..], &[scan(pairs)]].concat(), &log);
    }
}

#[test]
fn a_cleared_range_is_empty() {
    let clear = Change::Clear { cf: ::kv::engine::Cf::Default, start: "a".into(), end: "l".into() };
    let log =
        vec![set(6, 5, "k", Some("a")), Applied { region_id: 1, index: 7, at: 25, changes: vec![clear] }];
    assert_valid(vec![put(0, 10, "a"), get(10, 20, Some("a")), get(30, 40, None)], &log);
}

/// Generates 40 random client operations on a correct key-value store. Returns what the clients observed, and
/// the log of applied writes. In some runs, one read is given the result of another read, which may make the
/// history invalid.
fn run(seed: u64) -> (History, Vec<Applied>) {
    let mut rng = Rng::new(seed, 41);
    let mut data: BTreeMap<DataKey, Bytes> = BTreeMap::new();
    let (mut log, mut operations) = (Vec::new(), Vec::new());
    for number in 1..=40 {
        let at = number * 10;
        let key = DataKey::new(format!("k{}", rng.below(2)));
        let call = match rng.below(5) {
            0 | 1 => Call::Get { key },
            2 => Call::Delete { key },
            _ => Call::Put { key, value: Bytes::from(format!("v{number}")) },
        };
        match &call {
            Call::Put { key, value } => log.push(Applied {
                region_id: 1,
                index: number,
                at,
                changes: vec![Change::Set(key.clone(), Some(value.clone()))],
            }),
            Call::Delete { key } => {
                let changes = vec![Change::Set(key.clone(), None)];
                log.push(Applied { region_id: 1, index: number, at, changes });
            }
            _ => {}
        }
        let response = linear::execute(&call, &mut data);
        let outcome = if rng.one_in(12) { Outcome::Unknown } else { Outcome::Ok(response) };
        let (before, after) = (rng.below(30), rng.below(30));
        operations.push(operation(at.saturating_sub(before), at + after, call, outcome));
    }
    if rng.one_in(2) {
        let other = operations[rng.below(40) as usize].clone();
        let at = rng.below(40) as usize;
        if matches!(other.outcome, Outcome::Ok(Answer::Value(_)))
            && matches!(operations[at].call, Call::Get { .. })
        {
            operations[at].outcome = other.outcome;
        }
    }
    (History::new(operations), log)
}

#[test]
fn history_consistent_with_the_log_is_linearizable() {
    let (mut good, mut bad) = (0, 0);
    for seed in 0..3_000 {
        let (history, log) = run(seed);
        let linear = linear::check(&history, linear::BUDGET);
        match check(&history, &log) {
            Ok(()) => {
                good += 1;
                assert_eq!(linear, linear::Verdict::Ok, "seed {seed}");
            }
            // The converse need not hold: clients cannot observe the order of writes that are never read.
            Err(_) => bad += 1,
        }
    }
    assert!(good > 1_500 && bad > 100, "{good} good, {bad} bad");
}
