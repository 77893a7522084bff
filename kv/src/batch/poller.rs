//! The poller, which repeatedly takes a batch of FSMs and lets each handle its messages. One such pass is a
//! *round*. Batch systems with and without threads both use it.

use super::BatchConfig;
use super::fsm::Fsm;
use super::mailbox::BasicMailbox;
use super::ready::{Ready, ReadyFsms};
use super::router::Router;
use crate::watchdog;

/// The number of consecutive rounds for which an FSM may stay in a poller's batch. It then counts as *hot*,
/// and may be moved to the end of the queue so that other FSMs get a turn.
const HOT_ROUNDS: u32 = 3;

/// The callbacks with which a poller processes FSMs and their messages. Each poller has its own handler, so
/// the handler can keep the state of a round, such as write batches and outgoing messages.
///
/// ```text
/// loop {
///     begin
///     handle_control    if the control FSM is ready
///     handle_normal     for each normal FSM in the batch
///     end               here a round is written and synced as a whole
/// }
/// pause                 whenever there is nothing to do
/// ```
pub trait PollHandler<N: Fsm, C: Fsm>: Send {
    /// Starts a round, in which each of `batch_size` FSMs handles its messages once.
    fn begin(&mut self, batch_size: usize);

    /// Handles the messages of the control FSM, as [`PollHandler::handle_normal`] does.
    fn handle_control(&mut self, control: &mut C, messages: &mut Vec<C::Message>);

    /// Lets the FSM `normal` handle its next `messages`, oldest first. Every FSM except the control FSM is
    /// handled here.
    ///
    /// Remove each handled message from the vector. The rest go back to the front of the FSM's mailbox, so
    /// that it is polled again. They are dropped if the FSM has stopped.
    fn handle_normal(&mut self, normal: &mut N, messages: &mut Vec<N::Message>);

    /// Called after each FSM in `normals` has handled its messages, so that the handler can write their
    /// changes together. No other poller can poll these FSMs before this returns.
    fn end(&mut self, normals: &mut [Box<N>]);

    /// Called when the poller has no work and is about to block.
    fn pause(&mut self) {}
}

/// The FSMs that a poller works on. It keeps them over several rounds, until it releases them.
struct Batch<N: Fsm, C: Fsm> {
    control: Option<Ready<C>>,
    /// The FSMs in this batch, except the control FSM. Their mailboxes are kept in a separate vector, so that
    /// these FSMs can be passed to `PollHandler::end` as one slice.
    normals: Vec<Box<N>>,
    /// The bookkeeping for each FSM in the batch: its mailbox, and how often it has been polled since it
    /// joined the batch. `slots[i]` belongs to the FSM `normals[i]`.
    slots: Vec<Slot<N>>,
}

struct Slot<N: Fsm> {
    mailbox: BasicMailbox<N>,
    /// Number of times that the FSM has been polled since it joined the poller's batch.
    rounds: u32,
}

/// The action that the poller takes for an FSM after all FSMs in its batch have handled their messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// Take the FSM out of the poller's batch, and leave it idle until a message wakes it. If its mailbox
    /// holds a message, the FSM stays for the next round instead.
    Release,
    /// Move the FSM to the end of the queue of FSMs that wait for a poller, so that another FSM can take its
    /// place in the batch.
    Reschedule,
    /// Drop the stopped FSM, unless messages are queued for it.
    Retire,
}

/// The poller's decision for each FSM of a round (release, reschedule or drop it). The decisions are
/// made after the messages are handled, and carried out when the round ends.
pub(crate) struct Polled {
    control: Option<Outcome>,
    /// What the poller will do next with each FSM in its batch, for example poll it again or leave it idle.
    /// The order is that of the batch. The control FSM is not included.
    normals: Vec<Outcome>,
}

/// A loop that takes a batch of FSMs with pending messages, and lets a handler process each of them. One such
/// pass is a *round*.
pub(crate) struct Poller<N: Fsm, C: Fsm, H> {
    router: Router<N, C>,
    handler: H,
    config: BatchConfig,
    batch: Batch<N, C>,
    /// A reusable buffer for the messages of the FSM that is being polled. It is empty otherwise.
    normal_messages: Vec<N::Message>,
    control_messages: Vec<C::Message>,
}

impl<N: Fsm, C: Fsm, H: PollHandler<N, C>> Poller<N, C, H> {
    /// Creates a poller with an empty batch.
    pub(crate) fn new(router: Router<N, C>, handler: H, config: BatchConfig) -> Poller<N, C, H> {
        Poller {
            router,
            handler,
            config,
            batch: Batch { control: None, normals: Vec::new(), slots: Vec::new() },
            normal_messages: Vec::new(),
            control_messages: Vec::new(),
        }
    }

    /// Polls batches of FSMs until the router is shut down.
    pub(crate) fn run(&mut self) {
        while self.fetch() {
            let _watched = watchdog::watch();
            self.round();
        }
    }

    /// Starts one polling round in which the caller picks the FSMs: those in `chosen` form the batch and
    /// handle their messages. They stay in this poller's batch until the caller ends the round with
    /// [`Poller::finish_once`].
    pub(crate) fn begin_once(&mut self, chosen: ReadyFsms<N, C>) -> Polled {
        self.batch.extend(chosen);
        self.begin_round()
    }

    /// Ends the polling round that [`Poller::begin_once`] started, whose result is `polled`. The handler
    /// writes its changes, and FSMs without further work return to their mailboxes. Returns the FSMs that
    /// still have work.
    pub(crate) fn finish_once(&mut self, polled: Polled) -> ReadyFsms<N, C> {
        self.end_round(polled);
        let normals = self.batch.normals.drain(..).zip(self.batch.slots.drain(..));
        let normals = normals.map(|(fsm, slot)| Ready { fsm, mailbox: slot.mailbox }).collect();
        ReadyFsms { control: self.batch.control.take(), normals }
    }

    /// Calls `PollHandler::pause`, to tell the code that handles the FSMs' messages that no FSM has work.
    pub(crate) fn pause(&mut self) {
        self.handler.pause();
    }

    /// Returns the poller's handler.
    pub(crate) fn handler(&mut self) -> &mut H {
        &mut self.handler
    }

    /// Refills the batch with FSMs that wait to be polled, and blocks if there is no work at all. Returns
    /// `false` once the router is shut down.
    ///
    /// This runs after every pass over the batch, not only when it is empty. Otherwise the waiting FSMs would
    /// starve behind FSMs that always have more work.
    fn fetch(&mut self) -> bool {
        if !self.refill() {
            return false;
        }
        if self.batch.len() > 0 {
            return true;
        }
        self.handler.pause();
        match self.router.ready().wait(self.config.batch_size_max) {
            Some(ready) => {
                self.batch.extend(ready);
                true
            }
            None => false,
        }
    }

    /// Fills the batch with FSMs that wait to be polled, without blocking. Returns `false` once the router is
    /// shut down.
    pub(crate) fn refill(&mut self) -> bool {
        let free_slots = self.config.batch_size_max.saturating_sub(self.batch.normals.len());
        match self.router.ready().take(free_slots) {
            Some(ready) => {
                self.batch.extend(ready);
                true
            }
            None => false,
        }
    }

    /// Polls each FSM in the batch once, and releases those that have no more work.
    pub(crate) fn round(&mut self) {
        let polled = self.begin_round();
        self.end_round(polled);
    }

    fn begin_round(&mut self) -> Polled {
        self.handler.begin(self.batch.len());
        let control = self.handle_control();
        Polled { control, normals: self.handle_normals() }
    }

    fn end_round(&mut self, Polled { control, normals }: Polled) {
        self.handler.end(&mut self.batch.normals);
        if let Some(outcome) = control {
            self.apply_control_outcome(outcome);
        }
        // Iterate backwards: `swap_remove` moves the last FSM into the gap, and that FSM has then been
        // settled already.
        for (index, outcome) in normals.into_iter().enumerate().rev() {
            self.apply_normal_outcome(index, outcome);
        }
    }

    fn handle_control(&mut self) -> Option<Outcome> {
        let Ready { fsm, mailbox } = self.batch.control.as_mut()?;
        mailbox.take_messages(
            self.config.messages_per_round,
            self.config.bytes_per_round,
            &mut self.control_messages,
        );
        self.handler.handle_control(fsm, &mut self.control_messages);
        Some(decide_outcome(&**fsm, mailbox, &mut self.control_messages))
    }

    /// Lets each FSM except the control FSM handle its messages, and returns what to do with each afterwards.
    ///
    /// Busy FSMs must not keep waiting FSMs from getting a turn. An FSM is called *hot* once it has been
    /// polled several times without leaving the batch. Every second hot FSM is sent to the back of the queue
    /// of waiting FSMs. If all hot FSMs were sent there, they would only meet again in another batch.
    ///
    /// Normally the second, fourth and so on are sent. In a full batch, the first, third and so on are sent,
    /// so that even a single hot FSM frees its place.
    fn handle_normals(&mut self) -> Vec<Outcome> {
        let mut hot_count = usize::from(self.batch.normals.len() >= self.config.batch_size_max);
        let mut outcomes = Vec::with_capacity(self.batch.normals.len());
        for (fsm, slot) in self.batch.normals.iter_mut().zip(&mut self.batch.slots) {
            slot.mailbox.take_messages(
                self.config.messages_per_round,
                self.config.bytes_per_round,
                &mut self.normal_messages,
            );
            self.handler.handle_normal(fsm, &mut self.normal_messages);
            let mut outcome = decide_outcome(&**fsm, &slot.mailbox, &mut self.normal_messages);
            slot.rounds += 1;
            if slot.rounds > HOT_ROUNDS && outcome != Outcome::Retire {
                hot_count += 1;
                if hot_count.is_multiple_of(2) {
                    outcome = Outcome::Reschedule;
                }
            }
            outcomes.push(outcome);
        }
        outcomes
    }

    fn apply_control_outcome(&mut self, outcome: Outcome) {
        let Some(Ready { fsm, mailbox }) = self.batch.control.take() else { return };
        let kept = match outcome {
            Outcome::Reschedule => Some(fsm),
            Outcome::Release => mailbox.release(fsm),
            Outcome::Retire => mailbox.retire(fsm),
        };
        self.batch.control = kept.map(|fsm| Ready { fsm, mailbox });
    }

    fn apply_normal_outcome(&mut self, index: usize, outcome: Outcome) {
        let (fsm, slot) = self.batch.remove(index);
        let mailbox = &slot.mailbox;
        let kept = match outcome {
            Outcome::Release => mailbox.release(fsm),
            Outcome::Retire => mailbox.retire(fsm),
            Outcome::Reschedule => {
                self.router.ready().push_normal(Ready { fsm, mailbox: mailbox.clone() });
                return;
            }
        };
        match kept {
            Some(fsm) => self.batch.put(index, fsm, slot),
            None if outcome == Outcome::Retire => self.router.forget(mailbox),
            None => {}
        }
    }
}

/// Decides what the poller does next with `fsm`, which has just handled its messages.
///
/// `unhandled` holds the messages that the FSM did not handle. They go back into `mailbox`, or are dropped if
/// the FSM has stopped.
fn decide_outcome<F: Fsm>(fsm: &F, mailbox: &BasicMailbox<F>, unhandled: &mut Vec<F::Message>) -> Outcome {
    if fsm.is_stopped() {
        unhandled.clear();
        return Outcome::Retire;
    }
    mailbox.put_back(unhandled);
    Outcome::Release
}

impl<N: Fsm, C: Fsm> Batch<N, C> {
    fn len(&self) -> usize {
        self.normals.len() + usize::from(self.control.is_some())
    }

    fn extend(&mut self, ReadyFsms { control, normals }: ReadyFsms<N, C>) {
        if control.is_some() {
            assert!(
                self.control.is_none(),
                "the control FSM was scheduled twice: this poller's batch already holds it"
            );
            self.control = control;
        }
        for Ready { fsm, mailbox } in normals {
            self.normals.push(fsm);
            self.slots.push(Slot { mailbox, rounds: 0 });
        }
    }

    /// Removes the FSM at `index`, and moves the last FSM to that position.
    fn remove(&mut self, index: usize) -> (Box<N>, Slot<N>) {
        (self.normals.swap_remove(index), self.slots.swap_remove(index))
    }

    /// Puts `fsm` back into the batch at `index`, which undoes [`Batch::remove`].
    fn put(&mut self, index: usize, fsm: Box<N>, slot: Slot<N>) {
        self.normals.push(fsm);
        self.slots.push(slot);
        let last = self.normals.len() - 1;
        self.normals.swap(index, last);
        self.slots.swap(index, last);
    }
}

/// Discards the batch's FSMs when the poller ends through a shutdown or a panic, because they will never be
/// polled again.
impl<N: Fsm, C: Fsm> Drop for Batch<N, C> {
    fn drop(&mut self) {
        self.control.take().into_iter().for_each(Ready::discard);
        for (fsm, slot) in self.normals.drain(..).zip(self.slots.drain(..)) {
            slot.mailbox.discard(fsm);
        }
    }
}
