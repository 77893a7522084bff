//! Measures the time that a test process uses by itself, without the time for which the machine holds it up.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::process::Pid;

/// The time between two samples.
const INTERVAL: Duration = Duration::from_millis(100);
/// The unit of the CPU times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// The time that a process has used, as of the last sample.
pub struct Usage {
    folder: PathBuf,
    sampled_at: Instant,
    cpu: Duration,
    /// The time in which all threads slept or waited for each other. A thread that is stopped, or that waits for a CPU
    /// or a disk, is not asleep. Systems other than Linux do not say, so all time counts there.
    pub asleep: Duration,
}

impl Usage {
    pub fn of(pid: Pid) -> Usage {
        let folder = format!("/proc/{}", pid.as_raw_nonzero()).into();
        Usage { folder, sampled_at: Instant::now(), cpu: Duration::ZERO, asleep: Duration::ZERO }
    }

    pub fn total(&self) -> Duration {
        self.cpu + self.asleep
    }

    /// Takes a sample, if one is due.
    pub fn update(&mut self) {
        let interval = self.sampled_at.elapsed();
        if interval < INTERVAL {
            return;
        }
        self.sampled_at = Instant::now();
        let threads = fs::read_dir(self.folder.join("task")).into_iter().flatten().flatten();
        let states = Vec::from_iter(threads.filter_map(|thread| fields(&thread.path()).into_iter().next()));
        if !cfg!(target_os = "linux") || !states.is_empty() && states.iter().all(|state| state == "S") {
            // One sample says nothing about a long time in which the machine has held up this process too.
            self.asleep += interval.min(5 * INTERVAL);
        }
        let ticks: u32 =
            fields(&self.folder).iter().skip(11).take(2).filter_map(|ticks| ticks.parse::<u32>().ok()).sum();
        self.cpu = self.cpu.max(TICK * ticks);
    }
}

/// Returns the fields of `stat` in `folder` after the program's name. The first is the state, and the 12th and 13th are
/// the CPU times.
fn fields(folder: &Path) -> Vec<String> {
    let stat = fs::read_to_string(folder.join("stat")).unwrap_or_default();
    stat.rsplit(')').next().unwrap_or_default().split_whitespace().map(str::to_owned).collect()
}
