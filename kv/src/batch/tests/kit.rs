//! Shared test fixtures: FSMs that are scripted by their messages, and a handler that records everything.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::batch::poller::Poller;
use crate::batch::{Address, BatchConfig, Capacity, Fsm, PollHandler, Router, create};

/// A message that tells a test FSM what to do.
#[derive(Debug)]
pub(super) enum TestMsg {
    /// Makes the test handler record this number, so that the test can check which messages arrived.
    Number(u32),
    /// A numbered message that does not wake an idle FSM. When the FSM does handle it, the number is
    /// recorded, so that the test can check that it arrived.
    Deferrable(u32),
    /// `Busy(number, polls)` makes the test FSM leave a message in its mailbox, so that it is polled `polls` more
    /// times. `number` identifies the message in the test's event log.
    Busy(u32, usize),
    /// The message that a busy FSM leaves in its mailbox.
    Unfinished,
    /// Ends the FSM's turn. The messages after this one go back to the mailbox.
    Yield,
    /// A test message that makes the FSM hibernate until its next message. The counter is incremented each
    /// time the batch system calls the FSM's `is_asleep` method.
    Hibernate(Arc<AtomicUsize>),
    /// Stop the FSM.
    Stop,
    /// `Bulk(number, bytes)` is a message that counts as `bytes` bytes against the mailbox's limits. With 0
    /// bytes, it is a control message, for which the mailbox has a higher limit. `number` is recorded, so
    /// that the test can check that the message arrived.
    Bulk(u32, u64),
    /// A message that has no effect on the FSM. It lets a test check that messages are dropped: dropping its
    /// `DropToken` increments a counter that the test reads.
    DropToken(#[allow(dead_code)] DropToken),
}

/// A value with which tests detect that a message was dropped. Dropping it increments the counter that it
/// shares with the test.
#[derive(Debug)]
pub(super) struct DropToken(Arc<AtomicUsize>);

impl Drop for DropToken {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

/// Returns a mailbox capacity of `messages` messages.
pub(super) const fn capacity_of(messages: usize) -> Capacity {
    Capacity { messages, bytes: u64::MAX }
}

pub(super) fn drop_token(dropped: &Arc<AtomicUsize>) -> DropToken {
    DropToken(dropped.clone())
}

/// A test FSM whose behavior is scripted by its messages.
#[derive(Debug)]
pub(super) struct ScriptedFsm {
    pub(super) address: Address,
    busy: usize,
    pub(super) stopped: bool,
    /// `None` while this test FSM is awake. While it hibernates, this holds a counter of the calls to its
    /// `is_asleep` method, so that a test can check how often the batch system asks.
    pub(super) hibernation_checks: Option<Arc<AtomicUsize>>,
    /// A token that increments a counter when the FSM is dropped.
    _drop_token: Option<DropToken>,
}

impl ScriptedFsm {
    pub(super) fn new(address: Address) -> Box<ScriptedFsm> {
        Box::new(ScriptedFsm {
            address,
            busy: 0,
            stopped: false,
            hibernation_checks: None,
            _drop_token: None,
        })
    }

    pub(super) fn normal(id: u64) -> Box<ScriptedFsm> {
        ScriptedFsm::new(Address::Normal(id))
    }

    /// Creates a normal FSM that increments `dropped` when it is dropped.
    pub(super) fn counted(id: u64, dropped: &Arc<AtomicUsize>) -> Box<ScriptedFsm> {
        Box::new(ScriptedFsm { _drop_token: Some(drop_token(dropped)), ..*ScriptedFsm::normal(id) })
    }
}

impl Fsm for ScriptedFsm {
    type Message = TestMsg;

    fn bytes_of(message: &TestMsg) -> u64 {
        match message {
            TestMsg::Bulk(_, bytes) => *bytes,
            _ => 1,
        }
    }

    fn can_wait(&self, message: &TestMsg) -> bool {
        matches!(message, TestMsg::Deferrable(_))
    }

    fn is_asleep(&self) -> bool {
        self.hibernation_checks.as_ref().map(|checks| checks.fetch_add(1, Ordering::SeqCst)).is_some()
    }

    fn is_stopped(&self) -> bool {
        self.stopped
    }
}

/// A call that the recording handler has received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Begin(usize),
    /// The FSM at this address was polled, and received messages with these numbers.
    Polled(Address, Vec<u32>),
    /// The poller has finished a pass over its batch, and has called `PollHandler::end`. The addresses are
    /// those of the FSMs in the batch.
    End(Vec<Address>),
    Pause,
}

/// A poll handler that records each call as an event.
#[derive(Default)]
pub(super) struct Recorder {
    events: Vec<Event>,
}

impl Recorder {
    fn handle(&mut self, fsm: &mut ScriptedFsm, messages: &mut Vec<TestMsg>) {
        let mut numbers = Vec::new();
        fsm.busy = fsm.busy.saturating_sub(1);
        while !messages.is_empty() {
            fsm.hibernation_checks = None;
            match messages.remove(0) {
                TestMsg::Number(number) | TestMsg::Deferrable(number) | TestMsg::Bulk(number, _) => {
                    numbers.push(number)
                }
                TestMsg::Busy(number, rounds) => {
                    numbers.push(number);
                    fsm.busy = rounds;
                }
                TestMsg::Yield => break,
                TestMsg::Hibernate(checks) => fsm.hibernation_checks = Some(checks),
                TestMsg::Stop => fsm.stopped = true,
                TestMsg::DropToken(_) | TestMsg::Unfinished => {}
            }
        }
        self.events.push(Event::Polled(fsm.address, numbers));
        if fsm.busy > 0 {
            messages.push(TestMsg::Unfinished);
        }
    }

    /// Takes the events that were recorded since the last call.
    pub(super) fn take(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }
}

impl PollHandler<ScriptedFsm, ScriptedFsm> for Recorder {
    fn begin(&mut self, batch_size: usize) {
        self.events.push(Event::Begin(batch_size));
    }

    fn handle_control(&mut self, control: &mut ScriptedFsm, messages: &mut Vec<TestMsg>) {
        self.handle(control, messages);
    }

    fn handle_normal(&mut self, normal: &mut ScriptedFsm, messages: &mut Vec<TestMsg>) {
        self.handle(normal, messages);
    }

    fn end(&mut self, normals: &mut [Box<ScriptedFsm>]) {
        self.events.push(Event::End(normals.iter().map(|fsm| fsm.address).collect()));
    }

    fn pause(&mut self) {
        self.events.push(Event::Pause);
    }
}

/// Creates a batch system for test FSMs, with the given limits. Returns its router and its only poller, which
/// polls one batch of FSMs each time that the test calls it.
pub(super) fn single_poller(
    batch_size_max: usize,
    messages_per_round: usize,
) -> (Router<ScriptedFsm, ScriptedFsm>, SteppedPoller) {
    let config = BatchConfig {
        batch_size_max,
        messages_per_round,
        bytes_per_round: u64::MAX,
        control_capacity: capacity_of(2),
    };
    let (router, _) = create(ScriptedFsm::new(Address::Control), &config);
    let poller = Poller::new(router.clone(), Recorder::default(), config);
    (router, SteppedPoller(poller))
}

/// A poller that takes FSMs from the ready list as a polling thread would, but polls only one batch per call.
pub(super) struct SteppedPoller(pub(super) Poller<ScriptedFsm, ScriptedFsm, Recorder>);

impl SteppedPoller {
    /// Polls one batch of FSMs. Returns the address of each polled FSM, with the test messages that it
    /// received. Each message is represented by the number that the test gave it.
    pub(super) fn step(&mut self) -> Vec<(Address, Vec<u32>)> {
        self.0.refill();
        self.0.round();
        let polled = self.0.handler().take().into_iter().filter_map(|event| match event {
            Event::Polled(address, numbers) => Some((address, numbers)),
            _ => None,
        });
        polled.collect()
    }

    /// Polls one batch of FSMs, and returns their addresses, except that of the control FSM.
    pub(super) fn step_ids(&mut self) -> Vec<u64> {
        let normals = self.step().into_iter().filter_map(|(address, _)| match address {
            Address::Normal(id) => Some(id),
            Address::Control => None,
        });
        normals.collect()
    }
}

pub(super) fn count(counter: &Arc<AtomicUsize>) -> usize {
    counter.load(Ordering::SeqCst)
}
