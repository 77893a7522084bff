//! Tests the transfer of an FSM between its mailbox and a poller, step by step.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use super::kit::{ScriptedFsm, TestMsg, capacity_of, count, drop_token};
use crate::batch::fsm::{Address, Fsm};
use crate::batch::mailbox::{BasicMailbox, Capacity, SendError};

fn mailbox(capacity: usize) -> BasicMailbox<ScriptedFsm> {
    BasicMailbox::new(Address::Normal(1), ScriptedFsm::normal(1), capacity_of(capacity))
}

fn take_numbers(mailbox: &BasicMailbox<ScriptedFsm>, max: usize) -> Vec<u32> {
    let mut messages = Vec::new();
    mailbox.take_messages(max, u64::MAX, &mut messages);
    messages.iter().map(number).collect()
}

fn number(message: &TestMsg) -> u32 {
    match message {
        TestMsg::Number(number) | TestMsg::Deferrable(number) | TestMsg::Bulk(number, _) => *number,
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_the_first_send_takes_the_fsm_and_messages_keep_their_order() {
    let mailbox = mailbox(10);
    let fsm = mailbox.send(TestMsg::Number(1)).unwrap().expect("it was idle");
    assert!(mailbox.send(TestMsg::Number(2)).unwrap().is_none());
    assert!(mailbox.force_send(TestMsg::Number(3)).unwrap().is_none());
    assert_eq!(take_numbers(&mailbox, 2), [1, 2]);
    assert_eq!(take_numbers(&mailbox, 2), [3]);
    assert!(mailbox.release(fsm).is_none());
    assert!(mailbox.send(TestMsg::Number(4)).unwrap().is_some());
}

#[test]
fn release_fails_if_a_message_arrived_during_the_poll() {
    let mailbox = mailbox(10);
    let fsm = mailbox.send(TestMsg::Number(1)).unwrap().unwrap();
    assert_eq!(take_numbers(&mailbox, 9), [1]);
    assert!(mailbox.send(TestMsg::Number(2)).unwrap().is_none());
    assert!(mailbox.release(fsm).is_some(), "a message waits");
    assert_eq!(take_numbers(&mailbox, 9), [2]);
}

#[test]
fn push_without_waking_leaves_the_fsm_idle_and_keeps_message_order() {
    let mailbox = mailbox(1);
    mailbox.push_without_waking(TestMsg::Number(1)).unwrap();
    mailbox.push_without_waking(TestMsg::Number(2)).unwrap();
    let fsm = mailbox.force_send(TestMsg::Number(3)).unwrap().expect("it still sleeps");
    assert_eq!(take_numbers(&mailbox, 9), [1, 2, 3]);
    mailbox.push_without_waking(TestMsg::Number(4)).unwrap();
    assert!(mailbox.release(fsm).is_some(), "it is awake, and reads what came before it sleeps");
    mailbox.close();
    assert!(mailbox.push_without_waking(TestMsg::Number(5)).is_err());
}

#[test]
fn deferrable_message_leaves_the_fsm_idle_and_keeps_message_order() {
    let mailbox = mailbox(3);
    assert!(mailbox.send(TestMsg::Deferrable(1)).unwrap().is_none());
    assert!(mailbox.send(TestMsg::Deferrable(2)).unwrap().is_none());
    let fsm = mailbox.send(TestMsg::Number(3)).unwrap().expect("it still sleeps");
    assert!(
        matches!(mailbox.send(TestMsg::Deferrable(4)), Err(SendError::Full(_))),
        "it takes room like any other"
    );
    assert_eq!(take_numbers(&mailbox, 9), [1, 2, 3]);
    mailbox.send(TestMsg::Deferrable(5)).unwrap();
    assert!(mailbox.release(fsm).is_some(), "it is awake, and reads what came before it sleeps");
}

#[test]
fn messages_that_are_put_back_are_taken_first() {
    let mailbox = mailbox(10);
    let mut messages = Vec::new();
    for number in 1..=3 {
        mailbox.send(TestMsg::Number(number)).unwrap();
    }
    mailbox.take_messages(2, u64::MAX, &mut messages);
    mailbox.put_back(&mut messages);
    assert!(messages.is_empty());
    assert_eq!(take_numbers(&mailbox, 9), [1, 2, 3]);
}

#[test]
fn full_mailbox_rejects_send_but_accepts_force_send() {
    let mailbox = mailbox(2);
    let _fsm = mailbox.send(TestMsg::Number(1)).unwrap();
    mailbox.send(TestMsg::Number(2)).unwrap();
    let error = mailbox.send(TestMsg::Number(3)).unwrap_err();
    assert_matches!(error, SendError::Full(_));
    assert_eq!(number(&error.into_inner()), 3);
    mailbox.force_send(TestMsg::Number(4)).unwrap();
    assert_eq!(take_numbers(&mailbox, 9), [1, 2, 4]);
    assert!(mailbox.send(TestMsg::Number(5)).is_ok());
}

fn mailbox_with_limits(messages: usize, bytes: u64) -> BasicMailbox<ScriptedFsm> {
    BasicMailbox::new(Address::Normal(1), ScriptedFsm::normal(1), Capacity { messages, bytes })
}

#[test]
fn byte_limit_fills_a_mailbox_below_its_message_limit() {
    let mailbox = mailbox_with_limits(100, 10);
    let _fsm = mailbox.send(TestMsg::Bulk(1, 20)).unwrap();
    assert_eq!(mailbox.bytes(), 20, "one always fits");
    assert_matches!(mailbox.send(TestMsg::Bulk(2, 1)), Err(SendError::Full(_)));
    assert_eq!(take_numbers(&mailbox, 9), [1]);
    assert_eq!(mailbox.bytes(), 0);
    mailbox.send(TestMsg::Bulk(3, 6)).unwrap();
    mailbox.send(TestMsg::Bulk(4, 4)).unwrap();
    assert!(mailbox.send(TestMsg::Bulk(5, 1)).is_err());
    mailbox.force_send(TestMsg::Bulk(6, 7)).unwrap();
    assert_eq!(mailbox.bytes(), 17, "what was forced counts");
    assert_eq!(take_numbers(&mailbox, 2), [3, 4]);
    assert!(mailbox.send(TestMsg::Bulk(7, 4)).is_err());
    assert!(mailbox.send(TestMsg::Bulk(8, 3)).is_ok());
}

#[test]
fn full_mailbox_accepts_control_messages_up_to_a_higher_limit() {
    let mailbox = mailbox_with_limits(2, 10);
    let _fsm = mailbox.send(TestMsg::Bulk(1, 10)).unwrap();
    mailbox.send(TestMsg::Bulk(0, 0)).unwrap();
    assert!(mailbox.send(TestMsg::Bulk(2, 1)).is_err());
    mailbox.send(TestMsg::Bulk(0, 0)).unwrap();
    mailbox.send(TestMsg::Bulk(0, 0)).unwrap();
    assert!(mailbox.send(TestMsg::Bulk(0, 0)).is_err(), "but not for ever");
    assert_eq!(take_numbers(&mailbox, 9), [1, 0, 0, 0]);
}

#[test]
fn take_messages_stops_at_the_byte_limit() {
    let mailbox = mailbox_with_limits(100, 100);
    for message in [TestMsg::Bulk(1, 3), TestMsg::Bulk(0, 0), TestMsg::Bulk(2, 9), TestMsg::Bulk(3, 1)] {
        mailbox.send(message).unwrap();
    }
    let mut messages = Vec::new();
    mailbox.take_messages(9, 4, &mut messages);
    assert_eq!(messages.iter().map(number).collect::<Vec<_>>(), [1, 0, 2]);
    assert_eq!(mailbox.bytes(), 1);
    mailbox.put_back(&mut messages);
    assert_eq!(mailbox.bytes(), 13);
    mailbox.take_messages(9, 0, &mut messages);
    assert_eq!(messages.len(), 1, "one at least");
}

#[test]
fn closing_an_idle_mailbox_drops_the_fsm() {
    let dropped = Arc::new(AtomicUsize::new(0));
    let mailbox = BasicMailbox::new(Address::Normal(1), ScriptedFsm::counted(1, &dropped), capacity_of(10));
    mailbox.close();
    assert_eq!(count(&dropped), 1);
    for rejected in [mailbox.send(TestMsg::Number(1)), mailbox.force_send(TestMsg::Number(1))] {
        let rejected = rejected.unwrap_err();
        assert_matches!(rejected, SendError::Disconnected(_));
        assert_eq!(number(&rejected.into_inner()), 1);
    }
}

#[test]
fn polled_fsm_receives_messages_sent_before_its_mailbox_closed() {
    let dropped = Arc::new(AtomicUsize::new(0));
    let mailbox = BasicMailbox::new(Address::Normal(1), ScriptedFsm::counted(1, &dropped), capacity_of(10));
    let fsm = mailbox.send(TestMsg::Number(1)).unwrap().unwrap();
    mailbox.close();
    let fsm = mailbox.release(fsm).expect("it has not got its message");
    assert_eq!(take_numbers(&mailbox, 9), [1]);
    assert!(mailbox.release(fsm).is_none());
    assert_eq!(count(&dropped), 1);
    mailbox.close();
    assert_eq!(count(&dropped), 1);
}

#[test]
fn closing_an_idle_mailbox_drops_unhandled_messages() {
    let dropped = Arc::new(AtomicUsize::new(0));
    let mailbox = mailbox(10);
    mailbox.push_without_waking(TestMsg::DropToken(drop_token(&dropped))).unwrap();
    assert_eq!(count(&dropped), 0);
    mailbox.close();
    assert_eq!(count(&dropped), 1);
}

#[test]
fn stopped_fsm_is_retired_only_when_its_mailbox_is_empty() {
    let mailbox = mailbox(10);
    let fsm = mailbox.send(TestMsg::Number(1)).unwrap().unwrap();
    let fsm = mailbox.retire(fsm).expect("a message waits");
    assert!(mailbox.send(TestMsg::Number(2)).unwrap().is_none());
    assert_eq!(take_numbers(&mailbox, 9), [1, 2]);
    assert!(mailbox.retire(fsm).is_none());
    assert_matches!(mailbox.send(TestMsg::Number(3)), Err(SendError::Disconnected(_)));
}

/// A message whose destructor sends another message to the same mailbox.
struct SendOnDrop(Option<BasicMailbox<SendOnDropFsm>>);

struct SendOnDropFsm;

impl Fsm for SendOnDropFsm {
    type Message = SendOnDrop;

    fn bytes_of(_: &SendOnDrop) -> u64 {
        1
    }

    fn is_stopped(&self) -> bool {
        false
    }
}

impl Drop for SendOnDrop {
    fn drop(&mut self) {
        if let Some(mailbox) = self.0.take() {
            assert!(mailbox.send(SendOnDrop(None)).is_err());
        }
    }
}

#[test]
fn messages_are_dropped_outside_the_mailbox_lock() {
    let new_mailbox = || BasicMailbox::new(Address::Normal(1), Box::new(SendOnDropFsm), capacity_of(10));
    let mailbox = new_mailbox();
    let fsm = mailbox.send(SendOnDrop(Some(mailbox.clone()))).ok().flatten().unwrap();
    mailbox.discard(fsm);
    let mailbox = new_mailbox();
    assert!(mailbox.push_without_waking(SendOnDrop(Some(mailbox.clone()))).is_ok());
    mailbox.close();
}
