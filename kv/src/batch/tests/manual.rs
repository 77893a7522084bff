//! Tests that the manual driver lists the ready FSMs, and polls only the chosen ones.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use super::kit::{Event, Order, Puppet, Recorder, count, room, token};
use crate::batch::{Address, BatchConfig, Capacity, ManualPoller, Router, create};

type Puppets = ManualPoller<Puppet, Puppet, Recorder>;

const CONFIG: BatchConfig = BatchConfig {
    batch_size_max: 2,
    messages_per_round: 2,
    bytes_per_round: u64::MAX,
    control_capacity: Capacity::of_messages(8),
};

fn puppets(count: u64) -> (Router<Puppet, Puppet>, Puppets) {
    let (router, system) = create(Puppet::new(Address::Control), &CONFIG);
    for id in 1..=count {
        router.register(id, Puppet::normal(id), room(9));
    }
    (router, system.manual(1, Recorder::default))
}

fn normals(ids: &[u64]) -> Vec<Address> {
    ids.iter().copied().map(Address::Normal).collect()
}

#[test]
fn ready_is_in_order_of_arrival_with_control_first() {
    let (router, mut puppets) = puppets(4);
    assert!(puppets.is_idle());
    for id in [3, 1, 3, 4] {
        router.send(id, Order::Number(1)).unwrap();
    }
    router.send_control(Order::Number(1)).unwrap();
    let mut expected = normals(&[3, 1, 4]);
    expected.insert(0, Address::Control);
    assert_eq!(puppets.ready(), expected);
    assert!(!puppets.is_idle());
}

#[test]
fn only_what_is_chosen_is_polled_in_the_chosen_order() {
    let (router, mut puppets) = puppets(3);
    for id in 1..=3 {
        router.send(id, Order::Number(id as u32)).unwrap();
    }
    router.send_control(Order::Number(9)).unwrap();
    puppets.poll(&normals(&[3, 1]));
    let [one, three] = [1, 3].map(Address::Normal);
    let expected = [
        Event::Begin(2),
        Event::Polled(three, vec![3]),
        Event::Polled(one, vec![1]),
        Event::End(vec![three, one]),
    ];
    assert_eq!(puppets.handler().take(), expected);
    assert_eq!(puppets.ready(), [Address::Control, Address::Normal(2)]);
    puppets.poll(&[Address::Control]);
    puppets.poll(&normals(&[2]));
    assert_eq!(puppets.handler().take().last(), Some(&Event::Pause), "nothing is left to do");
    assert!(puppets.is_idle());
}

#[test]
fn an_fsm_with_more_to_do_is_ready_again() {
    let (router, mut puppets) = puppets(3);
    router.send(1, Order::Busy(1, 1)).unwrap();
    for number in 1..=3 {
        router.send(2, Order::Number(number)).unwrap();
    }
    router.send(3, Order::Number(1)).unwrap();
    puppets.poll(&normals(&[1, 2]));
    assert_eq!(puppets.ready(), normals(&[3, 1, 2]));
    puppets.poll(&normals(&[2, 1]));
    assert_eq!(puppets.ready(), normals(&[3]));
}

#[test]
#[should_panic(expected = "Normal(2) is not ready")]
fn what_is_not_ready_cannot_be_polled() {
    let (router, mut puppets) = puppets(2);
    router.send(1, Order::Number(1)).unwrap();
    puppets.poll(&normals(&[2]));
}

#[test]
fn an_address_with_an_old_and_a_new_owner_is_ready_twice() {
    let (router, mut puppets) = puppets(1);
    router.send(1, Order::Number(1)).unwrap();
    router.register(1, Puppet::normal(1), room(9));
    router.send(1, Order::Number(2)).unwrap();
    assert_eq!(puppets.ready(), normals(&[1, 1]));
    puppets.poll(&normals(&[1]));
    let polled = Event::Polled(Address::Normal(1), vec![1]);
    assert!(puppets.handler().take().contains(&polled));
    assert_eq!(puppets.ready(), normals(&[1]));
}

#[test]
fn dropping_the_driver_drops_everything() {
    let (messages, fsms) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let (router, mut puppets) = puppets(0);
    for id in 1..=3 {
        router.register(id, Puppet::counted(id, &fsms), room(9));
    }
    router.send(1, Order::Token(token(&messages))).unwrap();
    assert_eq!(puppets.ready(), normals(&[1]));
    router.send(2, Order::Token(token(&messages))).unwrap();
    drop(puppets);
    assert_eq!((count(&messages), count(&fsms)), (2, 3));
    assert!(router.send(3, Order::Number(1)).is_err());
}

/// Sends 500 messages to 8 test FSMs, and polls one FSM after each message. `seed` determines the receivers
/// and the polling order. Returns the log of all calls to the poll handler.
fn run(seed: u64) -> Vec<Event> {
    let (router, mut puppets) = puppets(8);
    let (mut state, mut events) = (seed, Vec::new());
    let mut draw = |below: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % below
    };
    for number in 0..500 {
        let _ = router.send(1 + draw(8) as u64, Order::Busy(number, draw(3)));
        let ready = puppets.ready();
        puppets.poll(&[ready[draw(ready.len())]]);
        events.extend(puppets.handler().take());
    }
    events
}

#[test]
fn the_same_choices_give_the_same_run() {
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}

#[test]
fn one_poller_is_between_its_halves_while_another_does_a_round() {
    let (router, system) = create(Puppet::new(Address::Control), &CONFIG);
    for id in 1..=2 {
        router.register(id, Puppet::normal(id), room(9));
        router.send(id, Order::Number(id as u32)).unwrap();
    }
    let mut puppets: Puppets = system.manual(2, Recorder::default);
    let first = puppets.begin(&normals(&[1]));
    let one = Address::Normal(1);
    assert_eq!(puppets.handler().take(), [Event::Begin(1), Event::Polled(one, vec![1])]);

    router.send(1, Order::Number(3)).unwrap();
    assert_eq!(puppets.ready(), normals(&[2]), "the other is in the hands of the first poller");
    let second = puppets.begin(&normals(&[2]));
    assert!(!puppets.has_free());
    puppets.finish(second);
    assert!(puppets.has_free() && puppets.is_idle());
    assert_eq!(puppets.handler().take(), [], "the round of the first goes on");

    puppets.finish(first);
    assert_eq!(puppets.handler().take(), [Event::End(vec![one])]);
    assert_eq!(puppets.ready(), normals(&[1]), "a message came in between");
    puppets.finish(first);
    assert_eq!(puppets.handler().take(), [], "it is in no round");
}
