//! A thread that runs a task at a fixed interval.

use std::io;
use std::ops::ControlFlow;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// A periodic thread. Dropping this value stops and joins the thread, which releases all that its task holds.
pub(crate) struct Periodic(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

impl Periodic {
    /// Starts the thread `name`. It waits for `interval` before each call of `task`, until `task` breaks.
    /// A call that blocks for long [stalls](crate::stall) the store.
    pub(crate) fn start(
        name: &str,
        interval: Duration,
        mut task: impl FnMut() -> ControlFlow<()> + Send + 'static,
    ) -> io::Result<Periodic> {
        let (stop, stopped) = mpsc::channel();
        let is_due = move || stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout);
        let mut watched_task = move || {
            let _watched = kv::watchdog::watch();
            task()
        };
        let run = move || while is_due() && watched_task().is_continue() {};
        Ok(Periodic(Some((stop, thread::Builder::new().name(name.to_owned()).spawn(run)?))))
    }
}

impl Drop for Periodic {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            // If the thread panicked, the panic message has already been printed.
            drop(thread.join());
        }
    }
}
