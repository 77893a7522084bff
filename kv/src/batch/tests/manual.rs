//! Tests that the manual driver lists the ready FSMs, and polls only the chosen ones.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use super::kit::{Event, Recorder, ScriptedFsm, TestMsg, capacity_of, count, drop_token};
use crate::batch::{Address, BatchConfig, ManualPoller, Router, create};

type TestDriver = ManualPoller<ScriptedFsm, ScriptedFsm, Recorder>;

const CONFIG: BatchConfig = BatchConfig {
    batch_size_max: 2,
    messages_per_round: 2,
    bytes_per_round: u64::MAX,
    control_capacity: capacity_of(8),
};

fn new_driver(count: u64) -> (Router<ScriptedFsm, ScriptedFsm>, TestDriver) {
    let (router, system) = create(ScriptedFsm::new(Address::Control), &CONFIG);
    for id in 1..=count {
        router.register(id, ScriptedFsm::normal(id), capacity_of(9));
    }
    (router, system.manual(1, Recorder::default))
}

fn normals(ids: &[u64]) -> Vec<Address> {
    ids.iter().copied().map(Address::Normal).collect()
}

#[test]
fn ready_list_has_the_control_fsm_first_then_arrival_order() {
    let (router, mut driver) = new_driver(4);
    assert!(driver.is_idle());
    for id in [3, 1, 3, 4] {
        router.send(id, TestMsg::Number(1)).unwrap();
    }
    router.send_control(TestMsg::Number(1)).unwrap();
    let mut expected = normals(&[3, 1, 4]);
    expected.insert(0, Address::Control);
    assert_eq!(driver.ready(), expected);
    assert!(!driver.is_idle());
}

#[test]
fn only_chosen_fsms_are_polled_in_the_chosen_order() {
    let (router, mut driver) = new_driver(3);
    for id in 1..=3 {
        router.send(id, TestMsg::Number(id as u32)).unwrap();
    }
    router.send_control(TestMsg::Number(9)).unwrap();
    driver.poll(&normals(&[3, 1]));
    let [fsm_1, fsm_3] = [1, 3].map(Address::Normal);
    let expected = [
        Event::Begin(2),
        Event::Polled(fsm_3, vec![3]),
        Event::Polled(fsm_1, vec![1]),
        Event::End(vec![fsm_3, fsm_1]),
    ];
    assert_eq!(driver.handler().take(), expected);
    assert_eq!(driver.ready(), [Address::Control, Address::Normal(2)]);
    driver.poll(&[Address::Control]);
    driver.poll(&normals(&[2]));
    assert_eq!(driver.handler().take().last(), Some(&Event::Pause), "nothing is left to do");
    assert!(driver.is_idle());
}

#[test]
fn fsm_with_remaining_work_becomes_ready_again() {
    let (router, mut driver) = new_driver(3);
    router.send(1, TestMsg::Busy(1, 1)).unwrap();
    for number in 1..=3 {
        router.send(2, TestMsg::Number(number)).unwrap();
    }
    router.send(3, TestMsg::Number(1)).unwrap();
    driver.poll(&normals(&[1, 2]));
    assert_eq!(driver.ready(), normals(&[3, 1, 2]));
    driver.poll(&normals(&[2, 1]));
    assert_eq!(driver.ready(), normals(&[3]));
}

#[test]
#[should_panic(expected = "Normal(2) is not ready")]
fn polling_an_fsm_that_is_not_ready_panics() {
    let (router, mut driver) = new_driver(2);
    router.send(1, TestMsg::Number(1)).unwrap();
    driver.poll(&normals(&[2]));
}

#[test]
fn reregistered_address_is_ready_once_for_each_fsm() {
    let (router, mut driver) = new_driver(1);
    router.send(1, TestMsg::Number(1)).unwrap();
    router.register(1, ScriptedFsm::normal(1), capacity_of(9));
    router.send(1, TestMsg::Number(2)).unwrap();
    assert_eq!(driver.ready(), normals(&[1, 1]));
    driver.poll(&normals(&[1]));
    let polled = Event::Polled(Address::Normal(1), vec![1]);
    assert!(driver.handler().take().contains(&polled));
    assert_eq!(driver.ready(), normals(&[1]));
}

#[test]
fn dropping_the_driver_drops_all_fsms_and_messages() {
    let (messages, fsms) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let (router, mut driver) = new_driver(0);
    for id in 1..=3 {
        router.register(id, ScriptedFsm::counted(id, &fsms), capacity_of(9));
    }
    router.send(1, TestMsg::DropToken(drop_token(&messages))).unwrap();
    assert_eq!(driver.ready(), normals(&[1]));
    router.send(2, TestMsg::DropToken(drop_token(&messages))).unwrap();
    drop(driver);
    assert_eq!((count(&messages), count(&fsms)), (2, 3));
    assert!(router.send(3, TestMsg::Number(1)).is_err());
}

/// Sends 500 messages to 8 test FSMs, and polls one FSM after each message. `seed` determines the receivers
/// and the polling order. Returns the log of all calls to the poll handler.
fn run(seed: u64) -> Vec<Event> {
    let (router, mut driver) = new_driver(8);
    let (mut state, mut events) = (seed, Vec::new());
    let mut random_below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % bound
    };
    for number in 0..500 {
        let _ = router.send(1 + random_below(8) as u64, TestMsg::Busy(number, random_below(3)));
        let ready = driver.ready();
        driver.poll(&[ready[random_below(ready.len())]]);
        events.extend(driver.handler().take());
    }
    events
}

#[test]
fn same_polling_order_gives_the_same_events() {
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}

#[test]
fn second_poller_completes_a_round_while_the_first_is_mid_round() {
    let (router, system) = create(ScriptedFsm::new(Address::Control), &CONFIG);
    for id in 1..=2 {
        router.register(id, ScriptedFsm::normal(id), capacity_of(9));
        router.send(id, TestMsg::Number(id as u32)).unwrap();
    }
    let mut driver: TestDriver = system.manual(2, Recorder::default);
    let first = driver.begin(&normals(&[1]));
    let fsm_1 = Address::Normal(1);
    assert_eq!(driver.handler().take(), [Event::Begin(1), Event::Polled(fsm_1, vec![1])]);

    router.send(1, TestMsg::Number(3)).unwrap();
    assert_eq!(driver.ready(), normals(&[2]), "the other is in the hands of the first poller");
    let second = driver.begin(&normals(&[2]));
    assert!(!driver.has_free());
    driver.finish(second);
    assert!(driver.has_free() && driver.is_idle());
    assert_eq!(driver.handler().take(), [], "the round of the first goes on");

    driver.finish(first);
    assert_eq!(driver.handler().take(), [Event::End(vec![fsm_1])]);
    assert_eq!(driver.ready(), normals(&[1]), "a message came in between");
    driver.finish(first);
    assert_eq!(driver.handler().take(), [], "it is in no round");
}
