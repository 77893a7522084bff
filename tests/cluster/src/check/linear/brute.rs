//! A brute-force linearizability checker that tries every order of the operations. Usable only for tiny
//! histories.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::super::history::{Answer, Call, DataKey, History, Operation, Outcome};

/// Returns whether some order of the operations respects real time and explains every response.
pub fn is_linearizable(history: &History) -> bool {
    let operations: Vec<&Operation> =
        history.operations.iter().filter(|operation| operation.outcome != Outcome::Failed).collect();
    assert!(operations.len() <= 12, "the history is too long for a brute-force search");
    search(&operations, &mut vec![false; operations.len()], &history.initial)
}

fn search(operations: &[&Operation], done: &mut [bool], data: &BTreeMap<DataKey, Bytes>) -> bool {
    let is_required = |at: usize| matches!(operations[at].outcome, Outcome::Ok(_));
    if (0..operations.len()).all(|at| done[at] || !is_required(at)) {
        return true;
    }
    for at in 0..operations.len() {
        let is_after =
            |other: usize| is_required(other) && operations[other].returned < operations[at].invoked;
        if done[at] || (0..operations.len()).any(|other| !done[other] && is_after(other)) {
            continue;
        }
        let mut next = data.clone();
        let response = execute(&operations[at].call, &mut next);
        if operations[at].outcome != Outcome::Unknown && operations[at].outcome != Outcome::Ok(response) {
            continue;
        }
        done[at] = true;
        if search(operations, done, &next) {
            return true;
        }
        done[at] = false;
    }
    false
}

/// Executes `call` on `data`, and returns its result.
pub fn execute(call: &Call, data: &mut BTreeMap<DataKey, Bytes>) -> Answer {
    match call {
        Call::Get { key } => Answer::Value(data.get(key).cloned()),
        Call::Put { key, value } => {
            data.insert(key.clone(), value.clone());
            Answer::Done
        }
        Call::Delete { key } => {
            data.remove(key);
            Answer::Done
        }
        Call::Cas { key, expected, value } => {
            let previous = data.get(key).cloned();
            let done = previous == *expected;
            if done {
                data.insert(key.clone(), value.clone());
            }
            Answer::Swapped { done, previous }
        }
        Call::Scan(range) => Answer::Pairs(range.of(data)),
    }
}
