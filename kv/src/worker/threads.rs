//! Workers that run their tasks on a thread of their own.

use std::sync::Arc;

use super::queue::Tasks;
use super::{Runnable, Scheduler};
use crate::sync::thread;
use crate::watchdog;

/// A thread that runs tasks in the order in which they were scheduled. Dropping the worker stops the thread.
pub struct Worker {
    /// A function that closes the worker's task queue, so that its thread exits.
    close: Box<dyn Fn() + Send + Sync>,
    thread: Option<thread::JoinHandle<()>>,
}

impl Worker {
    /// Starts a worker thread called `name`. Returns the worker, and the handle that queues tasks for it.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn start<R>(name: &str, mut runnable: R) -> std::io::Result<(Worker, Scheduler<R::Task>)>
    where
        R: Runnable + 'static,
    {
        let tasks = Arc::new(Tasks::new());
        let queue = tasks.clone();
        let thread = thread::Builder::new().name(name.to_owned()).spawn(move || {
            loop {
                let tasks = queue.wait(R::BATCH_MAX);
                if tasks.is_empty() {
                    return;
                }
                let _watched = watchdog::watch();
                runnable.run(tasks);
            }
        })?;
        let closing = tasks.clone();
        let worker = Worker { close: Box::new(move || closing.close()), thread: Some(thread) };
        Ok((worker, Scheduler::new(tasks)))
    }

    /// Stops the worker, and blocks until its thread has exited. The current batch is finished, queued tasks
    /// are dropped, and new tasks are rejected. If the runner panicked, the panic resumes here. Must not be
    /// called by the runner.
    pub fn stop(mut self) {
        self.end();
    }

    fn end(&mut self) {
        (self.close)();
        if let Some(thread) = self.thread.take()
            && let Err(panic) = thread.join()
            && !std::thread::panicking()
        {
            std::panic::resume_unwind(panic);
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.end();
    }
}
