//! Tests each kind of scheduling action, such as moving leaders or replicas, against each kind of store
//! fault, in virtual time.
//!
//! The stores and the scheduler's core are real. Every region receives writes throughout. `cases.rs`
//! generates the test cases by combining a scheduling action, a fault, the store that has the fault, and the
//! time at which the fault begins. [`checks`] lists what must hold in each case.

mod cases;
mod checks;
mod world;

use self::cases::{Decision, cases};
use self::world::World;

fn check_all(decision: Decision) {
    let (cases, mut failures) = (cases(decision), Vec::new());
    for case in &cases {
        let violations = checks::violations(*case, &World::run(*case));
        if !violations.is_empty() {
            failures.push(format!("{case:?}\n    {}", violations.join("\n    ")));
        }
    }
    assert!(
        failures.is_empty(),
        "{} of {} cases fail:\n{}",
        failures.len(),
        cases.len(),
        failures.join("\n")
    );
}

#[test]
fn leader_transfers_tolerate_a_faulty_store() {
    check_all(Decision::Transfer);
}

#[test]
fn adding_replicas_tolerates_a_faulty_store() {
    check_all(Decision::Add);
}

#[test]
fn removing_replicas_tolerates_a_faulty_store() {
    check_all(Decision::Remove);
}

#[test]
fn draining_tolerates_a_faulty_store() {
    check_all(Decision::Drain);
}

#[test]
fn balancing_tolerates_a_faulty_store() {
    check_all(Decision::Balance);
}
