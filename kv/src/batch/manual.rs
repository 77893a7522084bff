//! The manual driver, which polls FSMs on the caller's thread and in the order that the caller chooses.

use std::collections::VecDeque;

use super::fsm::{Address, Fsm};
use super::poller::{PollHandler, Polled, Poller};
use super::ready::{Ready, ReadyFsms};
use super::{BatchSystem, Router};

/// A batch system without threads, in which the caller chooses the ready FSMs to poll next. It is
/// deterministic: the same messages and choices produce the same run. Dropping it shuts the batch system
/// down.
///
/// It can have several pollers, like a threaded batch system. A round can be run in two halves, and other
/// pollers can run rounds between them. This lets the caller choose an interleaving of work that threads
/// would do concurrently.
pub struct ManualPoller<N: Fsm, C: Fsm, H: PollHandler<N, C>> {
    router: Router<N, C>,
    pollers: Vec<OnePoller<N, C, H>>,
    control: Option<Ready<C>>,
    /// The FSMs that have work and wait to be polled, apart from the control FSM, in the order in which they
    /// became ready.
    normals: VecDeque<Ready<N>>,
}

struct OnePoller<N: Fsm, C: Fsm, H> {
    poller: Poller<N, C, H>,
    /// The round (one pass over a batch of FSMs) that this poller has begun but not finished, if any.
    open_round: Option<Polled>,
}

impl<N: Fsm, C: Fsm> BatchSystem<N, C> {
    /// Starts the batch system without threads, so that the caller decides which FSMs are polled when. It has
    /// `pollers` pollers, at least one, each with a handler of its own.
    pub fn manual<H: PollHandler<N, C>>(
        self,
        pollers: usize,
        mut handler: impl FnMut() -> H,
    ) -> ManualPoller<N, C, H> {
        let new_poller = |_| {
            let poller = Poller::new(self.router.clone(), handler(), self.config);
            OnePoller { poller, open_round: None }
        };
        ManualPoller {
            pollers: (0..pollers.max(1)).map(new_poller).collect(),
            router: self.router,
            control: None,
            normals: VecDeque::new(),
        }
    }
}

impl<N: Fsm, C: Fsm, H: PollHandler<N, C>> ManualPoller<N, C, H> {
    /// Returns the addresses of the FSMs that can be polled now: the control FSM first, then the others in
    /// the order in which they became ready. An address appears twice if it was closed and registered again
    /// while its old FSM was waiting.
    pub fn ready(&mut self) -> Vec<Address> {
        self.collect();
        let control = self.control.iter().map(|ready| ready.mailbox.address());
        control.chain(self.normals.iter().map(|ready| ready.mailbox.address())).collect()
    }

    /// Returns whether no FSM is ready.
    pub fn is_idle(&mut self) -> bool {
        self.collect();
        self.control.is_none() && self.normals.is_empty()
    }

    /// Polls the FSMs in `choice`, and no others, in that order. Each of them handles its messages once, and
    /// must be listed by [`ManualPoller::ready`]. FSMs that still have work afterwards move to the end of the
    /// ready list.
    ///
    /// # Panics
    /// Panics if every simulated polling thread is still busy with a batch that `begin` has started and
    /// `finish` has not ended.
    pub fn poll(&mut self, choice: &[Address]) {
        let poller = self.begin(choice);
        self.finish(poller);
    }

    /// Returns whether at least one poller can take a new batch of FSMs, because it has no unfinished one.
    pub fn has_free(&self) -> bool {
        self.pollers.iter().any(|poller| poller.open_round.is_none())
    }

    /// Starts polling the FSMs in `choice`, as the first half of [`ManualPoller::poll`]: they handle their
    /// messages, but [`PollHandler::end`] is not called yet. Returns the index of the poller that holds these
    /// FSMs until the caller passes that index to [`ManualPoller::finish`].
    ///
    /// # Panics
    /// If no poller is free.
    pub fn begin(&mut self, choice: &[Address]) -> usize {
        self.collect();
        let mut control = None;
        let mut normals = Vec::with_capacity(choice.len());
        for address in choice {
            match address {
                Address::Control => control = self.control.take(),
                Address::Normal(_) => {
                    let position = self.normals.iter().position(|ready| ready.mailbox.address() == *address);
                    let position = position.unwrap_or_else(|| {
                        panic!(
                            "the FSM at {address:?} is not ready to be polled: it is not waiting for a poller"
                        )
                    });
                    normals.extend(self.normals.remove(position));
                }
            }
        }
        let poller = self
            .pollers
            .iter()
            .position(|entry| entry.open_round.is_none())
            .expect("a new batch needs a free poller: finish the batch of one poller first");
        let entry = &mut self.pollers[poller];
        entry.open_round = Some(entry.poller.begin_once(ReadyFsms { control, normals }));
        poller
    }

    /// Finishes the round (one pass over a batch of FSMs) that [`ManualPoller::begin`] started on `poller`:
    /// calls the handler's `end`, and releases the FSMs. Does nothing if the poller has no unfinished round.
    pub fn finish(&mut self, poller: usize) {
        let entry = &mut self.pollers[poller];
        let Some(polled) = entry.open_round.take() else { return };
        let kept = entry.poller.finish_once(polled);
        self.add(kept);
        if self.is_idle() {
            self.pollers[poller].poller.pause();
        }
    }

    /// Returns the message handler, so that the caller can inspect or change it between two batches of FSMs.
    /// Each simulated polling thread has its own handler. If there are several, this is the handler of thread
    /// 0.
    pub fn handler(&mut self) -> &mut H {
        self.pollers[0].poller.handler()
    }

    fn collect(&mut self) {
        if self.router.ready().is_empty() {
            return;
        }
        if let Some(arrivals) = self.router.ready().take(usize::MAX) {
            self.add(arrivals);
        }
    }

    fn add(&mut self, ReadyFsms { control, normals }: ReadyFsms<N, C>) {
        if control.is_some() {
            self.control = control;
        }
        self.normals.extend(normals);
    }
}

impl<N: Fsm, C: Fsm, H: PollHandler<N, C>> Drop for ManualPoller<N, C, H> {
    fn drop(&mut self) {
        self.router.shutdown();
        self.control.take().into_iter().for_each(Ready::discard);
        self.normals.drain(..).for_each(Ready::discard);
    }
}
