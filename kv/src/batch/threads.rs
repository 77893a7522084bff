//! Runs a batch system on a pool of threads, each of which polls FSMs.

use super::fsm::Fsm;
use super::poller::{PollHandler, Poller};
use super::{BatchSystem, Router};
use crate::sync::thread;

/// The poll threads of a batch system. Dropping it shuts the batch system down.
///
/// If a handler panics, its thread exits and the FSMs in its batch are dropped. The panic is passed on only
/// at shutdown, to the thread that shuts the system down. A server should therefore exit as soon as any
/// thread panics, rather than run on without those FSMs.
pub struct Threads<N: Fsm, C: Fsm> {
    router: Router<N, C>,
    threads: Vec<thread::JoinHandle<()>>,
}

impl<N: Fsm, C: Fsm> BatchSystem<N, C> {
    /// Starts the batch system on `threads` threads called `name-0`, `name-1`, …, each with a handler of its
    /// own.
    ///
    /// # Errors
    /// Fails if a thread cannot be spawned. The threads that were already started are then stopped.
    pub fn spawn<H>(
        self,
        name: &str,
        threads: usize,
        mut make_handler: impl FnMut() -> H,
    ) -> std::io::Result<Threads<N, C>>
    where
        H: PollHandler<N, C> + 'static,
    {
        let mut pool = Threads { router: self.router.clone(), threads: Vec::with_capacity(threads) };
        for i in 0..threads {
            let mut poller = Poller::new(self.router.clone(), make_handler(), self.config);
            let thread = thread::Builder::new().name(format!("{name}-{i}")).spawn(move || poller.run())?;
            pool.threads.push(thread);
        }
        Ok(pool)
    }
}

impl<N: Fsm, C: Fsm> Threads<N, C> {
    /// Shuts the batch system down, and blocks until that is complete. Pollers finish their current round.
    /// All mailboxes are closed, and all FSMs and messages are dropped, which runs the callbacks in them.
    /// Must not be called on a poll thread.
    pub fn shutdown(mut self) {
        self.stop();
    }

    fn stop(&mut self) {
        self.router.shutdown();
        for thread in self.threads.drain(..) {
            let result = thread.join();
            if let Err(panic) = result
                && !std::thread::panicking()
            {
                std::panic::resume_unwind(panic);
            }
        }
    }
}

impl<N: Fsm, C: Fsm> Drop for Threads<N, C> {
    fn drop(&mut self) {
        self.stop();
    }
}
