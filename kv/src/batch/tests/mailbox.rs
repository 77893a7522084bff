//! Tests the transfer of an FSM between its mailbox and a poller, step by step.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use super::kit::{Order, Puppet, count, room, token};
use crate::batch::fsm::{Address, Fsm};
use crate::batch::mailbox::{BasicMailbox, Capacity, SendError};

fn mailbox(capacity: usize) -> BasicMailbox<Puppet> {
    BasicMailbox::new(Address::Normal(1), Puppet::normal(1), room(capacity))
}

fn numbers(mailbox: &BasicMailbox<Puppet>, max: usize) -> Vec<u32> {
    let mut orders = Vec::new();
    mailbox.take_messages(max, u64::MAX, &mut orders);
    orders.iter().map(number).collect()
}

fn number(order: &Order) -> u32 {
    match order {
        Order::Number(number) | Order::Patient(number) | Order::Bulk(number, _) => *number,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_fsm_is_handed_over_once_and_messages_keep_their_order() {
    let mailbox = mailbox(10);
    let fsm = mailbox.send(Order::Number(1)).unwrap().expect("it was idle");
    assert!(mailbox.send(Order::Number(2)).unwrap().is_none());
    assert!(mailbox.force_send(Order::Number(3)).unwrap().is_none());
    assert_eq!(numbers(&mailbox, 2), [1, 2]);
    assert_eq!(numbers(&mailbox, 2), [3]);
    assert!(mailbox.release(fsm, 0).is_none());
    assert!(mailbox.send(Order::Number(4)).unwrap().is_some());
}

#[test]
fn a_message_that_came_meanwhile_keeps_the_fsm_awake() {
    let mailbox = mailbox(10);
    let fsm = mailbox.send(Order::Number(1)).unwrap().unwrap();
    assert_eq!(numbers(&mailbox, 9), [1]);
    assert!(mailbox.send(Order::Number(2)).unwrap().is_none());
    let fsm = mailbox.release(fsm, 0).expect("a message waits");
    // The FSM has seen the queued message and left it, so it stays idle until another one arrives.
    assert!(mailbox.release(fsm, 1).is_none());
    assert!(mailbox.send(Order::Number(3)).unwrap().is_some());
    assert_eq!(numbers(&mailbox, 9), [2, 3]);
}

#[test]
fn a_message_that_is_left_wakes_nobody_and_is_read_in_its_turn() {
    let mailbox = mailbox(1);
    mailbox.push_without_waking(Order::Number(1)).unwrap();
    mailbox.push_without_waking(Order::Number(2)).unwrap();
    let fsm = mailbox.force_send(Order::Number(3)).unwrap().expect("it still sleeps");
    assert_eq!(numbers(&mailbox, 9), [1, 2, 3]);
    mailbox.push_without_waking(Order::Number(4)).unwrap();
    assert!(mailbox.release(fsm, 0).is_some(), "it is awake, and reads what came before it sleeps");
    mailbox.close();
    assert!(mailbox.push_without_waking(Order::Number(5)).is_err());
}

#[test]
fn a_message_that_can_wait_wakes_nobody_and_is_read_in_its_turn() {
    let mailbox = mailbox(3);
    assert!(mailbox.send(Order::Patient(1)).unwrap().is_none());
    assert!(mailbox.send(Order::Patient(2)).unwrap().is_none());
    let fsm = mailbox.send(Order::Number(3)).unwrap().expect("it still sleeps");
    assert!(
        matches!(mailbox.send(Order::Patient(4)), Err(SendError::Full(_))),
        "it takes room like any other"
    );
    assert_eq!(numbers(&mailbox, 9), [1, 2, 3]);
    mailbox.send(Order::Patient(5)).unwrap();
    assert!(mailbox.release(fsm, 0).is_some(), "it is awake, and reads what came before it sleeps");
}

#[test]
fn messages_that_are_put_back_come_first_again() {
    let mailbox = mailbox(10);
    let mut orders = Vec::new();
    for number in 1..=3 {
        mailbox.send(Order::Number(number)).unwrap();
    }
    mailbox.take_messages(2, u64::MAX, &mut orders);
    mailbox.put_back(&mut orders);
    assert!(orders.is_empty());
    assert_eq!(numbers(&mailbox, 9), [1, 2, 3]);
}

#[test]
fn a_full_mailbox_gives_the_message_back_but_not_a_forced_one() {
    let mailbox = mailbox(2);
    let _fsm = mailbox.send(Order::Number(1)).unwrap();
    mailbox.send(Order::Number(2)).unwrap();
    let refused = mailbox.send(Order::Number(3)).unwrap_err();
    assert!(matches!(refused, SendError::Full(_)));
    assert_eq!(number(&refused.into_inner()), 3);
    mailbox.force_send(Order::Number(4)).unwrap();
    assert_eq!(numbers(&mailbox, 9), [1, 2, 4]);
    assert!(mailbox.send(Order::Number(5)).is_ok());
}

fn limited(messages: usize, bytes: u64) -> BasicMailbox<Puppet> {
    BasicMailbox::new(Address::Normal(1), Puppet::normal(1), Capacity { messages, bytes })
}

#[test]
fn a_mailbox_is_full_by_bytes_however_few_messages_hold_them() {
    let mailbox = limited(100, 10);
    let _fsm = mailbox.send(Order::Bulk(1, 20)).unwrap();
    assert_eq!(mailbox.bytes(), 20, "one always fits");
    assert!(matches!(mailbox.send(Order::Bulk(2, 1)), Err(SendError::Full(_))));
    assert_eq!(numbers(&mailbox, 9), [1]);
    assert_eq!(mailbox.bytes(), 0);
    mailbox.send(Order::Bulk(3, 6)).unwrap();
    mailbox.send(Order::Bulk(4, 4)).unwrap();
    assert!(mailbox.send(Order::Bulk(5, 1)).is_err());
    mailbox.force_send(Order::Bulk(6, 7)).unwrap();
    assert_eq!(mailbox.bytes(), 17, "what was forced counts");
    assert_eq!(numbers(&mailbox, 2), [3, 4]);
    assert!(mailbox.send(Order::Bulk(7, 4)).is_err());
    assert!(mailbox.send(Order::Bulk(8, 3)).is_ok());
}

#[test]
fn words_come_in_where_data_is_refused() {
    let mailbox = limited(2, 10);
    let _fsm = mailbox.send(Order::Bulk(1, 10)).unwrap();
    mailbox.send(Order::Bulk(0, 0)).unwrap();
    assert!(mailbox.send(Order::Bulk(2, 1)).is_err());
    mailbox.send(Order::Bulk(0, 0)).unwrap();
    mailbox.send(Order::Bulk(0, 0)).unwrap();
    assert!(mailbox.send(Order::Bulk(0, 0)).is_err(), "but not for ever");
    assert_eq!(numbers(&mailbox, 9), [1, 0, 0, 0]);
}

#[test]
fn a_round_takes_no_more_once_it_has_its_bytes() {
    let mailbox = limited(100, 100);
    for order in [Order::Bulk(1, 3), Order::Bulk(0, 0), Order::Bulk(2, 9), Order::Bulk(3, 1)] {
        mailbox.send(order).unwrap();
    }
    let mut orders = Vec::new();
    mailbox.take_messages(9, 4, &mut orders);
    assert_eq!(orders.iter().map(number).collect::<Vec<_>>(), [1, 0, 2]);
    assert_eq!(mailbox.bytes(), 1);
    mailbox.put_back(&mut orders);
    assert_eq!(mailbox.bytes(), 13);
    mailbox.take_messages(9, 0, &mut orders);
    assert_eq!(orders.len(), 1, "one at least");
}

#[test]
fn closing_an_idle_mailbox_drops_the_fsm() {
    let dropped = Arc::new(AtomicUsize::new(0));
    let mailbox = BasicMailbox::new(Address::Normal(1), Puppet::counted(1, &dropped), room(10));
    mailbox.close();
    assert_eq!(count(&dropped), 1);
    for refused in [mailbox.send(Order::Number(1)), mailbox.force_send(Order::Number(1))] {
        let refused = refused.unwrap_err();
        assert!(matches!(refused, SendError::Disconnected(_)));
        assert_eq!(number(&refused.into_inner()), 1);
    }
}

#[test]
fn an_fsm_under_way_gets_what_was_sent_before_the_mailbox_closed() {
    let dropped = Arc::new(AtomicUsize::new(0));
    let mailbox = BasicMailbox::new(Address::Normal(1), Puppet::counted(1, &dropped), room(10));
    let fsm = mailbox.send(Order::Number(1)).unwrap().unwrap();
    mailbox.close();
    let fsm = mailbox.release(fsm, 0).expect("it has not got its message");
    assert_eq!(numbers(&mailbox, 9), [1]);
    assert!(mailbox.release(fsm, 0).is_none());
    assert_eq!(count(&dropped), 1);
    mailbox.close();
    assert_eq!(count(&dropped), 1);
}

#[test]
fn a_closed_mailbox_drops_what_its_fsm_will_not_take() {
    let dropped = Arc::new(AtomicUsize::new(0));
    let mailbox = mailbox(10);
    let fsm = mailbox.send(Order::Token(token(&dropped))).unwrap().unwrap();
    mailbox.close();
    assert!(mailbox.release(fsm, 1).is_none());
    assert_eq!(count(&dropped), 1);
}

#[test]
fn closing_drops_what_an_idle_fsm_would_not_take() {
    let dropped = Arc::new(AtomicUsize::new(0));
    let mailbox = mailbox(10);
    let fsm = mailbox.send(Order::Token(token(&dropped))).unwrap().unwrap();
    assert!(mailbox.release(fsm, 1).is_none());
    assert_eq!(count(&dropped), 0);
    mailbox.close();
    assert_eq!(count(&dropped), 1);
}

#[test]
fn a_stopped_fsm_stays_until_its_mailbox_is_empty() {
    let mailbox = mailbox(10);
    let fsm = mailbox.send(Order::Number(1)).unwrap().unwrap();
    let fsm = mailbox.retire(fsm).expect("a message waits");
    assert!(mailbox.send(Order::Number(2)).unwrap().is_none());
    assert_eq!(numbers(&mailbox, 9), [1, 2]);
    assert!(mailbox.retire(fsm).is_none());
    assert!(matches!(mailbox.send(Order::Number(3)), Err(SendError::Disconnected(_))));
}

/// A message whose destructor sends another message to the same mailbox.
struct Echo(Option<BasicMailbox<Chamber>>);

struct Chamber;

impl Fsm for Chamber {
    type Message = Echo;

    fn bytes_of(_: &Echo) -> u64 {
        1
    }

    fn is_stopped(&self) -> bool {
        false
    }
}

impl Drop for Echo {
    fn drop(&mut self) {
        if let Some(mailbox) = self.0.take() {
            assert!(mailbox.send(Echo(None)).is_err());
        }
    }
}

#[test]
fn nothing_is_dropped_under_the_lock() {
    let unread = || {
        let mailbox = BasicMailbox::new(Address::Normal(1), Box::new(Chamber), room(10));
        let fsm = mailbox.send(Echo(Some(mailbox.clone()))).ok().flatten().unwrap();
        (mailbox, fsm)
    };
    let (mailbox, fsm) = unread();
    mailbox.discard(fsm);
    let (mailbox, fsm) = unread();
    assert!(mailbox.release(fsm, 1).is_none());
    mailbox.close();
    let (mailbox, fsm) = unread();
    mailbox.close();
    assert!(mailbox.release(fsm, 1).is_none());
}
