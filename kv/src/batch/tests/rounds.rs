//! Tests a poller's passes over its batch of FSMs: the order of the calls, and which FSMs are kept, released,
//! rescheduled or dropped.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use proptest::prelude::*;

use super::kit::{Event, ScriptedFsm, TestMsg, capacity_of, count, drop_token, single_poller};
use crate::batch::{Address, SendError};

const A: Address = Address::Normal(1);
const B: Address = Address::Normal(2);

#[test]
fn round_polls_the_control_fsm_first_then_in_arrival_order() {
    let (router, mut poller) = single_poller(8, 8);
    router.register(1, ScriptedFsm::normal(1), capacity_of(9));
    router.register(2, ScriptedFsm::normal(2), capacity_of(9));
    router.send(2, TestMsg::Number(5)).unwrap();
    router.send(1, TestMsg::Number(6)).unwrap();
    router.send(2, TestMsg::Number(7)).unwrap();
    router.send_control(TestMsg::Number(8)).unwrap();
    poller.0.refill();
    poller.0.round();
    let events = poller.0.handler().take();
    let expected = [
        Event::Begin(3),
        Event::Polled(Address::Control, vec![8]),
        Event::Polled(B, vec![5, 7]),
        Event::Polled(A, vec![6]),
        Event::End(vec![B, A]),
    ];
    assert_eq!(events, expected);
    assert_eq!(poller.step(), []);
}

#[test]
fn an_fsm_gets_a_limited_number_of_messages_in_a_round_and_the_rest_in_the_next() {
    let (router, mut poller) = single_poller(8, 2);
    router.register(1, ScriptedFsm::normal(1), capacity_of(9));
    for number in 1..=5 {
        router.send(1, TestMsg::Number(number)).unwrap();
    }
    assert_eq!(poller.step(), [(A, vec![1, 2])]);
    assert_eq!(poller.step(), [(A, vec![3, 4])]);
    assert_eq!(poller.step(), [(A, vec![5])]);
    assert_eq!(poller.step(), []);
}

#[test]
fn unhandled_messages_are_delivered_first_in_the_next_round() {
    let (router, mut poller) = single_poller(8, 8);
    router.register(1, ScriptedFsm::normal(1), capacity_of(9));
    router.send(1, TestMsg::Yield).unwrap();
    router.send(1, TestMsg::Number(4)).unwrap();
    assert_eq!(poller.step(), [(A, vec![])]);
    router.send(1, TestMsg::Number(5)).unwrap();
    assert_eq!(poller.step(), [(A, vec![4, 5])]);
    assert_eq!(poller.step(), []);
}

#[test]
fn stopped_fsm_is_dropped_when_its_mailbox_is_empty() {
    let dropped = Arc::new(AtomicUsize::new(0));
    let (router, mut poller) = single_poller(8, 1);
    router.register(1, ScriptedFsm::counted(1, &dropped), capacity_of(9));
    router.send(1, TestMsg::Stop).unwrap();
    router.send(1, TestMsg::Number(2)).unwrap();
    assert_eq!(poller.step(), [(A, vec![])]);
    router.send(1, TestMsg::Number(3)).unwrap();
    assert_eq!(poller.step(), [(A, vec![2])]);
    assert_eq!(count(&dropped), 0);
    assert_eq!(poller.step(), [(A, vec![3])]);
    assert_eq!(count(&dropped), 1);
    assert_matches!(router.send(1, TestMsg::Number(4)), Err(SendError::Disconnected(TestMsg::Number(4))));
    assert!(router.addresses().is_empty());
}

#[test]
fn unhandled_messages_of_a_stopped_fsm_are_dropped() {
    let (messages, fsms) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let (router, mut poller) = single_poller(8, 8);
    router.register(1, ScriptedFsm::counted(1, &fsms), capacity_of(9));
    router.send(1, TestMsg::Stop).unwrap();
    router.send(1, TestMsg::Yield).unwrap();
    router.send(1, TestMsg::DropToken(drop_token(&messages))).unwrap();
    assert_eq!(poller.step(), [(A, vec![])]);
    assert_eq!((count(&messages), count(&fsms)), (1, 1));
}

#[test]
fn closed_mailbox_delivers_queued_messages_before_its_fsm_is_dropped() {
    let dropped = Arc::new(AtomicUsize::new(0));
    let (router, mut poller) = single_poller(8, 1);
    router.register(1, ScriptedFsm::counted(1, &dropped), capacity_of(9));
    router.send(1, TestMsg::Number(1)).unwrap();
    router.send(1, TestMsg::Number(2)).unwrap();
    assert_eq!(poller.step(), [(A, vec![1])]);
    router.close(1);
    assert_matches!(router.send(1, TestMsg::Number(3)), Err(SendError::Disconnected(TestMsg::Number(3))));
    assert_eq!(poller.step(), [(A, vec![2])]);
    assert_eq!(count(&dropped), 1);
    assert_eq!(poller.step(), []);
}

#[test]
fn a_new_fsm_at_an_old_address_is_not_mistaken_for_the_old_one() {
    let dropped = Arc::new(AtomicUsize::new(0));
    let (router, mut poller) = single_poller(8, 8);
    router.register(1, ScriptedFsm::counted(1, &dropped), capacity_of(9));
    router.send(1, TestMsg::Number(1)).unwrap();
    router.send(1, TestMsg::Stop).unwrap();
    router.register(1, ScriptedFsm::normal(1), capacity_of(9));
    router.send(1, TestMsg::Number(2)).unwrap();
    assert_eq!(poller.step(), [(A, vec![1]), (A, vec![2])]);
    assert_eq!(count(&dropped), 1, "the old one has stopped");
    router.send(1, TestMsg::Number(3)).unwrap();
    assert_eq!(poller.step(), [(A, vec![3])]);
}

#[test]
fn register_with_delivers_its_initial_message_first() {
    let (router, mut poller) = single_poller(8, 8);
    router.register_with(1, ScriptedFsm::normal(1), capacity_of(9), TestMsg::Number(1));
    router.send(1, TestMsg::Number(2)).unwrap();
    assert_eq!(poller.step(), [(A, vec![1, 2])]);
    assert_eq!(poller.step(), []);
}

#[test]
fn undeliverable_messages_are_returned_to_the_sender() {
    let (router, _poller) = single_poller(8, 8);
    assert_matches!(router.send(7, TestMsg::Number(1)), Err(SendError::Disconnected(TestMsg::Number(1))));
    assert_matches!(
        router.force_send(7, TestMsg::Number(1)),
        Err(SendError::Disconnected(TestMsg::Number(1)))
    );
    router.register(7, ScriptedFsm::normal(7), capacity_of(1));
    router.send(7, TestMsg::Number(1)).unwrap();
    assert_matches!(router.send(7, TestMsg::Number(2)), Err(SendError::Full(TestMsg::Number(2))));
    router.force_send(7, TestMsg::Number(3)).unwrap();
    router.send_control(TestMsg::Number(1)).unwrap();
    router.send_control(TestMsg::Number(2)).unwrap();
    assert_matches!(router.send_control(TestMsg::Number(3)), Err(SendError::Full(TestMsg::Number(3))));
    router.force_send_control(TestMsg::Number(4)).unwrap();
}

#[test]
fn broadcast_reaches_every_fsm_even_with_a_full_mailbox() {
    let (router, mut poller) = single_poller(8, 8);
    router.register(2, ScriptedFsm::normal(2), capacity_of(1));
    router.register(1, ScriptedFsm::normal(1), capacity_of(1));
    router.send(2, TestMsg::Number(8)).unwrap();
    let mut number = 0;
    router.broadcast(|| {
        number += 1;
        TestMsg::Number(number)
    });
    assert_eq!(poller.step(), [(B, vec![8, 2]), (A, vec![1])]);
}

#[test]
fn ticks_skip_a_hibernating_fsm_until_it_is_woken() {
    let (router, mut poller) = single_poller(8, 8);
    let hibernation_checks = Arc::new(AtomicUsize::new(0));
    router.register_with(
        1,
        ScriptedFsm::normal(1),
        capacity_of(1),
        TestMsg::Hibernate(hibernation_checks.clone()),
    );
    router.register(2, ScriptedFsm::normal(2), capacity_of(1));
    poller.step();
    (1..=3).for_each(|number| router.tick(|| TestMsg::Number(number)));
    assert_eq!(poller.step(), [(B, vec![1, 2, 3])]);
    assert_eq!(count(&hibernation_checks), 1);

    router.send(1, TestMsg::Number(8)).unwrap();
    poller.step();
    router.tick(|| TestMsg::Number(4));
    assert_eq!(poller.step(), [(A, vec![4]), (B, vec![4])]);
}

#[test]
fn a_stopped_control_fsm_takes_no_more_messages() {
    let (router, mut poller) = single_poller(8, 8);
    router.send_control(TestMsg::Stop).unwrap();
    assert_eq!(poller.step(), [(Address::Control, vec![])]);
    assert!(router.send_control(TestMsg::Number(1)).is_err());
    assert_eq!(poller.step(), []);
}

#[test]
fn hot_fsm_stays_in_the_batch_only_while_the_batch_is_not_full() {
    let (router, mut poller) = single_poller(1, 8);
    for id in 1..=2 {
        router.register(id, ScriptedFsm::normal(id), capacity_of(9));
        router.send(id, TestMsg::Busy(1, 100)).unwrap();
    }
    let polled_ids: Vec<_> = (0..9).flat_map(|_| poller.step_ids()).collect();
    assert_eq!(polled_ids, [1, 1, 1, 1, 2, 2, 2, 2, 1]);
    let (router, mut poller) = single_poller(2, 8);
    router.register(1, ScriptedFsm::normal(1), capacity_of(9));
    router.send(1, TestMsg::Busy(1, 100)).unwrap();
    let polled_ids: Vec<_> = (0..9).flat_map(|_| poller.step_ids()).collect();
    assert_eq!(polled_ids, [1; 9]);
}

#[test]
fn every_second_hot_fsm_goes_to_the_end_of_the_ready_list() {
    let (router, mut poller) = single_poller(4, 8);
    for id in 1..=3 {
        router.register(id, ScriptedFsm::normal(id), capacity_of(9));
        router.send(id, TestMsg::Busy(1, 100)).unwrap();
    }
    for _ in 0..4 {
        assert_eq!(poller.step_ids(), [1, 2, 3]);
    }
    // FSM 2 was rescheduled. No other FSM is waiting, so it rejoins at once, at the end of the batch.
    assert_eq!(poller.step_ids(), [1, 3, 2]);
}

/// Checks that no FSM starves: while some FSMs are flooded or permanently busy, any other FSM with a message
/// is polled within a bounded number of rounds. A round is one pass of the poller over its batch of FSMs.
///
/// A full batch evicts a busy FSM at least every fourth round, which makes room for the next FSM in the
/// queue. So an FSM waits at most four rounds for each FSM that can be ahead of it in the queue.
#[test]
fn hot_fsms_do_not_starve_other_fsms() {
    for batch_size_max in 1..=5 {
        for hot_count in 1..=6 {
            let (router, mut poller) = single_poller(batch_size_max, 2);
            for id in 0..10 {
                router.register(id, ScriptedFsm::normal(id), capacity_of(1000));
            }
            let mut waiting: BTreeMap<u64, usize> = BTreeMap::new();
            for round in 0..400_usize {
                for id in 0..hot_count {
                    router.send(id, TestMsg::Busy(1, 2)).unwrap();
                    router.send(id, TestMsg::Number(1)).unwrap();
                }
                let cold_id = hot_count + (round as u64 * 7) % (10 - hot_count);
                router.send(cold_id, TestMsg::Number(1)).unwrap();
                waiting.entry(cold_id).or_insert(round);
                for id in poller.step_ids() {
                    waiting.remove(&id);
                }
                let longest = waiting.values().map(|sent_round| round - sent_round).max().unwrap_or(0);
                assert!(
                    longest <= 4 * 10,
                    "batch of {batch_size_max}, {hot_count} hot, waited {longest} rounds"
                );
            }
        }
    }
}

#[test]
fn shutdown_drops_all_fsms_and_messages() {
    let (messages, fsms) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let (router, mut poller) = single_poller(1, 1);
    for id in 1..=4 {
        router.register(id, ScriptedFsm::counted(id, &fsms), capacity_of(9));
    }
    // FSM 1 is in the batch and has a message, 2 is on the ready list, 3 is idle with a queued message, and 4
    // was never polled.
    router.send(3, TestMsg::Deferrable(1)).unwrap();
    router.send(1, TestMsg::Busy(1, 9)).unwrap();
    poller.step();
    for id in [1, 2] {
        router.send(id, TestMsg::DropToken(drop_token(&messages))).unwrap();
    }
    router.send_control(TestMsg::DropToken(drop_token(&messages))).unwrap();
    router.shutdown();
    assert_eq!((count(&messages), count(&fsms)), (2, 3));
    drop(poller);
    assert_eq!((count(&messages), count(&fsms)), (3, 4));
    assert!(router.send(1, TestMsg::Stop).is_err() && router.send_control(TestMsg::Stop).is_err());
    router.register(5, ScriptedFsm::counted(5, &fsms), capacity_of(9));
    router.register_with(
        5,
        ScriptedFsm::counted(5, &fsms),
        capacity_of(9),
        TestMsg::DropToken(drop_token(&messages)),
    );
    assert_eq!((count(&messages), count(&fsms)), (4, 6));
    assert!(router.addresses().is_empty());
}

/// A randomly generated message that tells a test FSM how to behave.
#[derive(Clone, Copy, Debug)]
enum Action {
    Number,
    Busy(usize),
    Stop,
    Close,
}

proptest! {
    /// Sends FSMs a random mix of messages, some of which keep them busy, and stops or closes some of the
    /// FSMs. Checks that each FSM is polled at most once per round (one pass of the poller over its batch)
    /// and receives its messages in order, and that a running FSM loses no message.
    #[test]
    fn random_operations_lose_no_fsm_or_message(
        batch_size_max in 1..4_usize,
        messages_per_round in 1..3_usize,
        steps in prop::collection::vec(
            prop::collection::vec((0..5_u64, prop_oneof![
                6 => Just(Action::Number),
                2 => (0..6_usize).prop_map(Action::Busy),
                1 => Just(Action::Stop),
                1 => Just(Action::Close),
            ]), 0..6),
            1..30,
        ),
    ) {
        let (router, mut poller) = single_poller(batch_size_max, messages_per_round);
        let mut sent: BTreeMap<u64, Vec<u32>> = BTreeMap::new();
        let mut received: BTreeMap<u64, Vec<u32>> = BTreeMap::new();
        let mut next = 0;
        for id in 0..5 {
            router.register(id, ScriptedFsm::normal(id), capacity_of(1000));
        }
        for step in steps.iter().map(Some).chain(std::iter::repeat_n(None, 200)) {
            for (id, action) in step.into_iter().flatten() {
                next += 1;
                let message = match action {
                    Action::Number => TestMsg::Number(next),
                    Action::Busy(rounds) => TestMsg::Busy(next, *rounds),
                    Action::Stop => TestMsg::Stop,
                    Action::Close => {
                        router.close(*id);
                        continue;
                    }
                };
                let is_numbered = !matches!(message, TestMsg::Stop);
                if router.send(*id, message).is_ok() && is_numbered {
                    sent.entry(*id).or_default().push(next);
                }
            }
            let polled = poller.step();
            let distinct: BTreeSet<_> = polled.iter().map(|(address, _)| address).collect();
            prop_assert_eq!(distinct.len(), polled.len());
            for (address, numbers) in polled {
                let Address::Normal(id) = address else { continue };
                received.entry(id).or_default().extend(numbers);
            }
        }
        sent.retain(|_, numbers| !numbers.is_empty());
        received.retain(|_, numbers| !numbers.is_empty());
        prop_assert_eq!(sent, received);
        prop_assert_eq!(poller.step(), vec![]);
    }
}
