//! Limits the number of concurrent test processes, and their total memory.
//!
//! All processes together get the memory that one process may use. A process that exceeds its share is
//! stopped and repeated alone, so a test's result does not depend on the number of processes.

use std::sync::{Condvar, Mutex, PoisonError, RwLock};

use anyhow::Result;
use verdict::{Job, Record};

use crate::grade::worker::{self, Limits, Outcome, Program};
use crate::parallel::lock;

/// The memory is divided into at most this many shares. A machine with more CPUs also has more memory.
const SHARES_MAX: u64 = 8;

/// A semaphore that limits the number of concurrent test processes.
pub(super) struct Permits {
    count: usize,
    free: Mutex<usize>,
    released: Condvar,
    /// Held for reading by a process that has a share of the memory, and for writing by one that has all.
    memory: RwLock<()>,
}

/// The right to run one test process.
pub(super) struct Permit<'a>(&'a Permits);

impl Permits {
    pub fn new(count: usize) -> Permits {
        let count = count.max(1);
        Permits { count, free: Mutex::new(count), released: Condvar::new(), memory: RwLock::new(()) }
    }

    pub fn acquire(&self) -> Permit<'_> {
        let free = lock(&self.free);
        let mut free =
            self.released.wait_while(free, |free| *free == 0).unwrap_or_else(PoisonError::into_inner);
        *free -= 1;
        Permit(self)
    }
}

impl Permit<'_> {
    /// Runs a test process like [`worker::run`]. If it has to be repeated, `on_record` receives the records
    /// of all runs.
    pub fn run(
        &self,
        program: &Program,
        job: &Job,
        limits: Limits,
        cancelled: &dyn Fn() -> bool,
        mut on_record: impl FnMut(Record),
    ) -> Result<Outcome> {
        let Permits { count, memory, .. } = self.0;
        if *count > 1 {
            let _shared = memory.read();
            let share = limits.memory / SHARES_MAX.min(*count as u64);
            if let Some(outcome) =
                worker::run_within_share(program, job, limits, share, cancelled, &mut on_record)?
            {
                return Ok(outcome);
            }
        }
        let _exclusive = memory.write();
        worker::run(program, job, limits, cancelled, on_record)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        *lock(&self.0.free) += 1;
        self.0.released.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::grade::worker::Ending;

    /// Runs a process that holds 64 MiB for a second, where 256 MiB are allowed in total. Returns how often
    /// it was started. It then exits early, which is repeated once.
    fn count_process_starts(jobs: usize) -> usize {
        let log = tempfile::NamedTempFile::new().unwrap();
        let awk = "BEGIN { s = \"x\"; for (i = 0; i < 26; i++) s = s s; system(\"sleep 1\"); exit 7 }";
        let script = format!("echo >>'{}'; exec awk '{awk}'", log.path().display());
        let program = Program { path: "/bin/sh".into(), args: vec!["-c".into(), script], env: vec![] };
        let limits = Limits { memory: 256 << 20, ..Limits::lasting(Duration::from_secs(20)) };
        let job = Job::List { part: "1".into() };
        let outcome = Permits::new(jobs).acquire().run(&program, &job, limits, &|| false, drop).unwrap();
        assert_eq!(outcome.ending, Ending::Died("exited early with status 7".into()));
        std::fs::read(log.path()).unwrap().len()
    }

    #[test]
    fn a_process_that_exceeds_its_memory_share_is_rerun_with_all_memory() {
        assert_eq!((count_process_starts(1), count_process_starts(8)), (2, 3));
    }
}
