//! Tests the batch system on real threads. No test depends on timing: each waits for a counter or for threads
//! to exit, and only a failing test reaches the timeout.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};

use super::kit::{Recorder, ScriptedFsm, TestMsg, capacity_of, count, drop_token};
use crate::batch::{Address, BatchConfig, Fsm, PollHandler, Router, SendError, create};
use crate::engine::tests::TIMEOUT;

const CONFIG: BatchConfig = BatchConfig {
    batch_size_max: 16,
    messages_per_round: 8,
    bytes_per_round: u64::MAX,
    control_capacity: capacity_of(8),
};

/// Lets tests wait for a number of events.
#[derive(Clone, Default)]
struct EventCounter(Arc<(Mutex<usize>, Condvar)>);

impl EventCounter {
    fn add(&self, events: usize) {
        *self.0.0.lock().unwrap() += events;
        self.0.1.notify_all();
    }

    fn wait_for(&self, total: usize) {
        let mut count = self.0.0.lock().unwrap();
        while *count < total {
            let (changed, wait_result) = self.0.1.wait_timeout(count, TIMEOUT).unwrap();
            count = changed;
            assert!(!wait_result.timed_out(), "{count} of {total} events, and no more for {TIMEOUT:?}");
        }
        assert_eq!(*count, total);
    }
}

/// A handler that blocks its poll thread until the test lets it continue.
struct BlockingHandler {
    recorder: Recorder,
    reached: EventCounter,
    opened: EventCounter,
}

impl PollHandler<ScriptedFsm, ScriptedFsm> for BlockingHandler {
    fn begin(&mut self, batch_size: usize) {
        self.recorder.begin(batch_size);
    }

    fn handle_control(&mut self, control: &mut ScriptedFsm, messages: &mut Vec<TestMsg>) {
        self.recorder.handle_control(control, messages);
    }

    fn handle_normal(&mut self, normal: &mut ScriptedFsm, messages: &mut Vec<TestMsg>) {
        self.reached.add(1);
        self.opened.wait_for(1);
        self.recorder.handle_normal(normal, messages);
    }

    fn end(&mut self, normals: &mut [Box<ScriptedFsm>]) {
        self.recorder.end(normals);
    }
}

#[test]
fn shutdown_finishes_the_current_round_and_drops_queued_messages() {
    let (messages, fsms) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let (reached, opened) = (EventCounter::default(), EventCounter::default());
    let config = BatchConfig {
        batch_size_max: 1,
        messages_per_round: 1,
        bytes_per_round: u64::MAX,
        control_capacity: capacity_of(1),
    };
    let (router, system) = create(ScriptedFsm::new(Address::Control), &config);
    for id in 1..=3 {
        router.register(id, ScriptedFsm::counted(id, &fsms), capacity_of(9));
        for _ in 0..3 {
            router.send(id, TestMsg::DropToken(drop_token(&messages))).unwrap();
        }
    }
    let make_handler = || BlockingHandler {
        recorder: Recorder::default(),
        reached: reached.clone(),
        opened: opened.clone(),
    };
    let threads = system.spawn("test", 1, make_handler).unwrap();
    // The poller is now in its first round, and is unblocked only after the shutdown has begun.
    reached.wait_for(1);
    let (probe_router, gate) = (router.clone(), opened.clone());
    let opener = std::thread::Builder::new().spawn(move || {
        while probe_router.send(3, TestMsg::Number(1)).is_ok() {
            std::thread::yield_now();
        }
        gate.add(1);
    });
    threads.shutdown();
    opener.unwrap().join().unwrap();
    reached.wait_for(1);
    assert_eq!((count(&messages), count(&fsms)), (9, 3));
    assert!(router.addresses().is_empty());
}

/// A handler that counts how often its poller has no work.
struct PauseCounter(EventCounter);

impl PollHandler<ScriptedFsm, ScriptedFsm> for PauseCounter {
    fn begin(&mut self, _: usize) {}

    fn handle_control(&mut self, _: &mut ScriptedFsm, _: &mut Vec<TestMsg>) {}

    fn handle_normal(&mut self, _: &mut ScriptedFsm, messages: &mut Vec<TestMsg>) {
        messages.clear();
    }

    fn end(&mut self, _: &mut [Box<ScriptedFsm>]) {}

    fn pause(&mut self) {
        self.0.add(1);
    }
}

#[test]
fn idle_poller_calls_pause_before_it_blocks() {
    let paused = EventCounter::default();
    let (router, system) = create(ScriptedFsm::new(Address::Control), &CONFIG);
    router.register(1, ScriptedFsm::normal(1), capacity_of(9));
    let threads = system.spawn("test", 1, || PauseCounter(paused.clone())).unwrap();
    for times in 1..=3 {
        paused.wait_for(times);
        router.send(1, TestMsg::Number(1)).unwrap();
    }
    threads.shutdown();
}

/// A handler that panics when it polls an FSM.
struct PanickingHandler;

impl PollHandler<ScriptedFsm, ScriptedFsm> for PanickingHandler {
    fn begin(&mut self, _: usize) {}

    fn handle_control(&mut self, _: &mut ScriptedFsm, _: &mut Vec<TestMsg>) {}

    fn handle_normal(&mut self, _: &mut ScriptedFsm, _: &mut Vec<TestMsg>) {
        panic!("as planned")
    }

    fn end(&mut self, _: &mut [Box<ScriptedFsm>]) {}
}

#[test]
fn poller_panic_propagates_to_the_caller_of_shutdown() {
    let (messages, fsms) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let (router, system) = create(ScriptedFsm::new(Address::Control), &CONFIG);
    router.register(1, ScriptedFsm::counted(1, &fsms), capacity_of(9));
    router.send(1, TestMsg::DropToken(drop_token(&messages))).unwrap();
    let threads = system.spawn("test", 2, || PanickingHandler).unwrap();
    // The panic drops the FSM and closes its mailbox.
    let is_disconnected = || matches!(router.send(1, TestMsg::Number(1)), Err(SendError::Disconnected(_)));
    let mut attempts = 0..10_000_000;
    while !is_disconnected() && attempts.next().is_some() {
        std::thread::yield_now();
    }
    assert!(is_disconnected());
    let panic = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| threads.shutdown())).unwrap_err();
    assert_eq!(panic.downcast_ref(), Some(&"as planned"));
    assert_eq!((count(&messages), count(&fsms)), (1, 1));
}

/// A message that is forwarded from FSM to FSM until it has no steps left.
struct Packet {
    hops_left: u32,
    rng_state: u64,
    /// The address of the FSM that sent this message. The next field, `sequence`, is the message's sequence
    /// number among all messages from that sender to the same receiver.
    from: u64,
    sequence: u64,
    done: EventCounter,
}

/// A test FSM that passes each message on to another FSM. It counts the messages per sender and per receiver,
/// so that the test can detect lost or reordered messages.
struct RelayFsm {
    address: u64,
    handled: u64,
    /// Maps the address of another test FSM to the number of messages that this FSM has sent to it so far.
    sent: BTreeMap<u64, u64>,
    /// The number of messages received from each sender. The next message from that sender must carry this
    /// number as its `sequence`.
    received: BTreeMap<u64, u64>,
}

impl RelayFsm {
    fn new(address: u64) -> Box<RelayFsm> {
        Box::new(RelayFsm { address, handled: 0, sent: BTreeMap::new(), received: BTreeMap::new() })
    }
}

impl Fsm for RelayFsm {
    type Message = Packet;

    fn bytes_of(_: &Packet) -> u64 {
        1
    }

    fn is_stopped(&self) -> bool {
        false
    }
}

const RELAYS: u64 = 4000;

struct ForwardingHandler {
    router: Router<RelayFsm, RelayFsm>,
    handled: Arc<AtomicUsize>,
}

impl ForwardingHandler {
    fn forward(&self, relay: &mut RelayFsm, packets: &mut Vec<Packet>) {
        for mut packet in packets.drain(..) {
            let expected = relay.received.entry(packet.from).or_default();
            assert_eq!(packet.sequence, *expected, "{} to {}: out of order", packet.from, relay.address);
            *expected += 1;
            relay.handled += 1;
            self.handled.fetch_add(1, Ordering::Relaxed);
            if packet.hops_left == 0 {
                packet.done.add(1);
                continue;
            }
            packet.rng_state = packet.rng_state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            // Four FSMs receive many more packets than the others.
            let random = packet.rng_state >> 33;
            let target = if random.is_multiple_of(8) { random / 8 % 4 } else { random / 8 % RELAYS };
            let sequence = relay.sent.entry(target).or_default();
            (packet.from, packet.sequence) = (relay.address, *sequence);
            packet.hops_left -= 1;
            *sequence += 1;
            let sent = self.router.force_send(target, packet);
            assert!(sent.is_ok());
        }
    }
}

impl PollHandler<RelayFsm, RelayFsm> for ForwardingHandler {
    fn begin(&mut self, batch_size: usize) {
        assert!(batch_size <= CONFIG.batch_size_max + 1);
    }

    fn handle_control(&mut self, control: &mut RelayFsm, packets: &mut Vec<Packet>) {
        self.forward(control, packets);
    }

    fn handle_normal(&mut self, relay: &mut RelayFsm, packets: &mut Vec<Packet>) {
        self.forward(relay, packets);
    }

    fn end(&mut self, _: &mut [Box<RelayFsm>]) {}
}

/// Forwards 2,000 messages 100 times each among 4,000 FSMs on two poll threads. Every hop must happen exactly
/// once, messages between any two FSMs must stay in order, and no message may be left over.
#[test]
fn forwarded_messages_make_every_hop_exactly_once() {
    const PACKETS: u64 = 2000;
    const HOPS: u32 = 100;
    let done = EventCounter::default();
    let handled = Arc::new(AtomicUsize::new(0));
    let (router, system) = create(RelayFsm::new(u64::MAX), &CONFIG);
    for address in 0..RELAYS {
        router.register(address, RelayFsm::new(address), capacity_of(16));
    }
    let threads =
        system.spawn("test", 2, || ForwardingHandler { router: router.clone(), handled: handled.clone() });
    for id in 0..PACKETS {
        let done = done.clone();
        // All packets start at the control FSM, which numbers them in order.
        let packet = Packet { hops_left: HOPS, rng_state: id, from: u64::MAX - 1, sequence: id, done };
        assert!(router.force_send_control(packet).is_ok());
    }
    done.wait_for(PACKETS as usize);
    threads.unwrap().shutdown();
    assert_eq!(count(&handled), PACKETS as usize * (HOPS as usize + 1));
    assert_eq!(Arc::strong_count(&done.0), 1, "a walker is left somewhere");
}
