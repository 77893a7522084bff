//! The manual driver: tasks are run when the caller says so, on the caller's thread.

use std::sync::Arc;

use super::queue::Tasks;
use super::{Runnable, Scheduler};

/// A worker without a thread. Dropping it drops the tasks that wait; the scheduler gives further ones back.
pub struct ManualWorker<R: Runnable> {
    runnable: R,
    tasks: Arc<Tasks<R::Task>>,
}

impl<R: Runnable> ManualWorker<R> {
    /// A worker with no tasks.
    pub fn new(runnable: R) -> ManualWorker<R> {
        ManualWorker { runnable, tasks: Arc::new(Tasks::new()) }
    }

    /// Hands tasks to this worker.
    pub fn scheduler(&self) -> Scheduler<R::Task> {
        Scheduler::new(self.tasks.clone())
    }

    /// How many tasks wait.
    pub fn pending(&self) -> usize {
        self.tasks.len()
    }

    /// Runs the next batch: the oldest tasks, as many as the runner takes together. False if none waits.
    pub fn run_batch(&mut self) -> bool {
        self.run(R::BATCH_MAX)
    }

    /// Runs only the oldest task. Returns false if none waits.
    pub fn run_one(&mut self) -> bool {
        self.run(1)
    }

    fn run(&mut self, count_max: usize) -> bool {
        let tasks = self.tasks.take(count_max);
        let has_tasks = !tasks.is_empty();
        if has_tasks {
            self.runnable.run(tasks);
        }
        has_tasks
    }
}

impl<R: Runnable> Drop for ManualWorker<R> {
    fn drop(&mut self) {
        self.tasks.close();
    }
}
