//! Tests the threaded batch system under the Shuttle model checker. Run them with `make test-full ONLY=proof`.
//!
//! The checker chooses the next thread at every lock, wait and thread start. A lost wake-up appears as a
//! deadlock, because all threads then wait. The tests count the handled messages, to detect a lost or
//! duplicated one. An FSM cannot have two owners, because it is a single `Box`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use shuttle::scheduler::DfsScheduler;
use shuttle::sync::{Condvar, Mutex};
use shuttle::{Config, Runner, thread};

use super::kit::{ScriptedFsm, TestMsg, capacity_of, count, drop_token};
use crate::batch::mailbox::BasicMailbox;
use crate::batch::{Address, BatchConfig, Fsm, PollHandler, Router, Threads, create};

/// Number of random thread interleavings that each test explores.
const RUNS: usize = 2000;
/// Maximum number of thread interleavings in an exhaustive search.
const EXHAUSTIVE_RUNS: usize = 100_000;

const CONFIG: BatchConfig = BatchConfig {
    batch_size_max: 1,
    messages_per_round: 1,
    bytes_per_round: u64::MAX,
    control_capacity: capacity_of(9),
};

/// A shared record of the handled test messages, each as the receiver's address and the number in the
/// message.
#[derive(Clone)]
struct MessageLog(Arc<(Mutex<Vec<(Address, u32)>>, Condvar)>);

impl MessageLog {
    fn new() -> MessageLog {
        MessageLog(Arc::new((Mutex::new(Vec::new()), Condvar::new())))
    }

    /// Waits until `total` messages have been handled.
    fn wait_for(&self, total: usize) -> Vec<(Address, u32)> {
        let mut entries = self.0.0.lock().unwrap();
        while entries.len() < total {
            entries = self.0.1.wait(entries).unwrap();
        }
        entries.clone()
    }
}

impl PollHandler<ScriptedFsm, ScriptedFsm> for MessageLog {
    fn begin(&mut self, _: usize) {}

    fn handle_control(&mut self, control: &mut ScriptedFsm, messages: &mut Vec<TestMsg>) {
        self.handle_normal(control, messages);
    }

    fn handle_normal(&mut self, fsm: &mut ScriptedFsm, messages: &mut Vec<TestMsg>) {
        for message in messages.drain(..) {
            fsm.hibernation_checks = None;
            match message {
                TestMsg::Number(number) => {
                    self.0.0.lock().unwrap().push((fsm.address, number));
                    self.0.1.notify_all();
                }
                TestMsg::Stop => fsm.stopped = true,
                _ => {}
            }
        }
    }

    fn end(&mut self, _: &mut [Box<ScriptedFsm>]) {}
}

fn start(
    pollers: usize,
    config: BatchConfig,
) -> (Router<ScriptedFsm, ScriptedFsm>, Threads<ScriptedFsm, ScriptedFsm>, MessageLog) {
    let message_log = MessageLog::new();
    let (router, system) = create(ScriptedFsm::new(Address::Control), &config);
    let threads = system.spawn("proof", pollers, || message_log.clone()).unwrap();
    (router, threads, message_log)
}

fn numbers(entries: &[(Address, u32)], address: Address, sender: u32) -> Vec<u32> {
    let from_sender =
        entries.iter().filter(|(receiver, number)| *receiver == address && number / 10 == sender);
    from_sender.map(|(_, number)| number % 10).collect()
}

/// Runs two senders, two normal FSMs, the control FSM and two pollers. Checks that each message is handled
/// exactly once, and in the order in which its sender sent it.
fn check_exactly_once(config: BatchConfig) {
    let (router, threads, message_log) = start(2, config);
    router.register(1, ScriptedFsm::normal(1), capacity_of(9));
    router.register(2, ScriptedFsm::normal(2), capacity_of(9));
    let senders: Vec<_> = (0..2)
        .map(|sender| {
            let router = router.clone();
            thread::spawn(move || {
                for i in 0..2 {
                    router.send(1, TestMsg::Number(10 * sender + i)).unwrap();
                    router.send(2, TestMsg::Number(10 * sender + i)).unwrap();
                }
                router.send_control(TestMsg::Number(10 * sender)).unwrap();
            })
        })
        .collect();
    let entries = message_log.wait_for(10);
    for sender in senders {
        sender.join().unwrap();
    }
    threads.shutdown();
    assert_eq!(message_log.wait_for(10).len(), 10);
    for sender in 0..2 {
        assert_eq!(numbers(&entries, Address::Normal(1), sender), [0, 1]);
        assert_eq!(numbers(&entries, Address::Normal(2), sender), [0, 1]);
        assert_eq!(numbers(&entries, Address::Control, sender), [0]);
    }
}

#[test]
fn every_message_is_handled_exactly_once() {
    shuttle::check_random(|| check_exactly_once(CONFIG), RUNS);
    shuttle::check_pct(|| check_exactly_once(CONFIG), RUNS, 3);
    let config = BatchConfig { batch_size_max: 3, messages_per_round: 3, ..CONFIG };
    shuttle::check_random(move || check_exactly_once(config), RUNS);
}

/// Races a tick, which removes a hibernating FSM from the router's set of awake FSMs, with a message that
/// wakes that FSM. Checks that the FSM still receives the next tick.
#[test]
fn fsm_woken_during_a_tick_receives_the_next_tick() {
    let race = || {
        let (router, threads, message_log) = start(1, CONFIG);
        let mut hibernating_fsm = ScriptedFsm::normal(1);
        hibernating_fsm.hibernation_checks = Some(Arc::default());
        router.register(1, hibernating_fsm, capacity_of(9));
        let clock = router.clone();
        let clock = thread::spawn(move || clock.tick(|| TestMsg::Yield));
        router.send(1, TestMsg::Number(1)).unwrap();
        clock.join().unwrap();
        router.tick(|| TestMsg::Number(2));
        message_log.wait_for(2);
        threads.shutdown();
    };
    shuttle::check_random(race, RUNS);
}

/// Explores every interleaving of two senders and a poller that releases the FSM. The thread that gets the
/// FSM polls it until it is released. In the end, each message must have been handled exactly once.
#[test]
fn message_racing_with_a_release_is_not_lost() {
    let race = || {
        let mailbox = BasicMailbox::new(Address::Normal(1), ScriptedFsm::normal(1), capacity_of(9));
        let read = Arc::new(AtomicUsize::new(0));
        let threads: Vec<_> = (0..2)
            .map(|_| {
                let (mailbox, read) = (mailbox.clone(), read.clone());
                thread::spawn(move || {
                    let mut fsm = mailbox.send(TestMsg::Number(1)).unwrap();
                    while let Some(polled) = fsm {
                        let mut messages = Vec::new();
                        mailbox.take_messages(9, u64::MAX, &mut messages);
                        read.fetch_add(messages.len(), Ordering::SeqCst);
                        fsm = mailbox.release(polled);
                    }
                })
            })
            .collect();
        for thread in threads {
            thread.join().unwrap();
        }
        assert_eq!(count(&read), 2);
        assert!(mailbox.send(TestMsg::Number(2)).unwrap().is_some(), "the FSM is not in its mailbox");
    };
    let exhaustive = DfsScheduler::new(Some(EXHAUSTIVE_RUNS), false);
    let runs = Runner::new(exhaustive, Config::new()).run(race);
    assert!(runs < EXHAUSTIVE_RUNS, "there are more orders than were tried");
}

/// Checks that no message or FSM leaks if an FSM is ended while other threads send to it: each message must
/// be handled, returned to its sender or dropped. The callback `end` ends the FSM, by closing its mailbox,
/// stopping it or shutting the system down.
fn check_no_leaks(end: impl Fn(&Router<ScriptedFsm, ScriptedFsm>) + Send + 'static) {
    let (messages, fsms) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let (router, threads, _) = start(2, CONFIG);
    router.register(1, ScriptedFsm::counted(1, &fsms), capacity_of(9));
    let rejected = Arc::new(AtomicUsize::new(0));
    let senders: Vec<_> = (0..2)
        .map(|_| {
            let (router, messages, rejected) = (router.clone(), messages.clone(), rejected.clone());
            thread::spawn(move || {
                for _ in 0..2 {
                    if let Err(error) = router.send(1, TestMsg::DropToken(drop_token(&messages))) {
                        assert!(matches!(error.into_inner(), TestMsg::DropToken(_)));
                        rejected.fetch_add(1, Ordering::SeqCst);
                    }
                }
            })
        })
        .collect();
    let ending_thread = {
        let router = router.clone();
        thread::spawn(move || end(&router))
    };
    for thread in senders.into_iter().chain([ending_thread]) {
        thread.join().unwrap();
    }
    threads.shutdown();
    assert!(router.send(1, TestMsg::Stop).is_err());
    assert!(count(&rejected) <= 4);
    assert_eq!((count(&messages), count(&fsms)), (4, 1));
}

#[test]
fn closing_a_mailbox_during_concurrent_sends_leaks_nothing() {
    shuttle::check_random(|| check_no_leaks(|router| router.close(1)), RUNS);
}

#[test]
fn stopping_an_fsm_during_concurrent_sends_leaks_nothing() {
    shuttle::check_random(|| check_no_leaks(|router| drop(router.send(1, TestMsg::Stop))), RUNS);
}

#[test]
fn shutdown_during_concurrent_sends_leaks_nothing() {
    shuttle::check_random(|| check_no_leaks(Router::shutdown), RUNS);
}

/// Checks that an FSM stays reachable if it is registered under an address whose previous FSM is still
/// stopping.
#[test]
fn new_fsm_stays_registered_when_the_old_fsm_at_its_address_stops() {
    let reregistration = || {
        let (router, threads, message_log) = start(2, CONFIG);
        router.register(1, ScriptedFsm::normal(1), capacity_of(9));
        router.send(1, TestMsg::Stop).unwrap();
        router.register(1, ScriptedFsm::normal(1), capacity_of(9));
        router.send(1, TestMsg::Number(1)).unwrap();
        message_log.wait_for(1);
        assert_eq!(router.addresses(), [1]);
        threads.shutdown();
    };
    shuttle::check_random(reregistration, RUNS);
}

/// Tests registering an FSM together with an initial message. The FSM must receive that message first, even
/// if another thread sends to the same address at the same time.
#[test]
fn initial_message_is_delivered_before_concurrent_sends() {
    let registration = || {
        let (router, threads, message_log) = start(1, CONFIG);
        let sender_router = router.clone();
        let sender = thread::spawn(move || (0..3).any(|_| sender_router.send(1, TestMsg::Number(1)).is_ok()));
        router.register_with(1, ScriptedFsm::normal(1), capacity_of(9), TestMsg::Number(0));
        let total = 1 + usize::from(sender.join().unwrap());
        assert_eq!(message_log.wait_for(total)[0], (Address::Normal(1), 0));
        threads.shutdown();
    };
    shuttle::check_random(registration, RUNS);
}

/// Tests that two poller threads never work on the same FSM at once. A counter in the FSM tracks how many
/// threads are handling it, and must never reach two.
#[test]
fn an_fsm_has_one_poller_at_a_time() {
    shuttle::check_random(
        || {
            let polled = Arc::new(AtomicUsize::new(0));
            let (router, system) = create(Box::new(PollCountingFsm(polled.clone())), &CONFIG);
            router.register(1, Box::new(PollCountingFsm(polled.clone())), capacity_of(9));
            let progress = Arc::new((Mutex::new(0), Condvar::new()));
            let threads = system.spawn("proof", 2, || YieldingHandler(progress.clone())).unwrap();
            let sender_router = router.clone();
            let sender = thread::spawn(move || sender_router.send(1, ()).unwrap());
            router.send(1, ()).unwrap();
            router.send(1, ()).unwrap();
            sender.join().unwrap();
            let mut handled = progress.0.lock().unwrap();
            while *handled < 3 {
                handled = progress.1.wait(handled).unwrap();
            }
            drop(handled);
            threads.shutdown();
        },
        RUNS,
    );
}

/// An FSM that counts the pollers that are handling it at the same time.
struct PollCountingFsm(Arc<AtomicUsize>);

impl Fsm for PollCountingFsm {
    type Message = ();

    fn bytes_of((): &()) -> u64 {
        1
    }

    fn is_stopped(&self) -> bool {
        false
    }
}

/// A test handler that counts the messages that it handles. It yields to other threads in the middle of
/// handling an FSM, to give a second thread the chance to take the same FSM by mistake.
struct YieldingHandler(Arc<(Mutex<usize>, Condvar)>);

impl PollHandler<PollCountingFsm, PollCountingFsm> for YieldingHandler {
    fn begin(&mut self, _: usize) {}

    fn handle_control(&mut self, _: &mut PollCountingFsm, _: &mut Vec<()>) {}

    fn handle_normal(&mut self, fsm: &mut PollCountingFsm, messages: &mut Vec<()>) {
        assert_eq!(fsm.0.fetch_add(1, Ordering::SeqCst), 0);
        thread::yield_now();
        *self.0.0.lock().unwrap() += messages.drain(..).count();
        self.0.1.notify_all();
        fsm.0.fetch_sub(1, Ordering::SeqCst);
    }

    fn end(&mut self, _: &mut [Box<PollCountingFsm>]) {}
}
