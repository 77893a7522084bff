//! Watches the thread that runs a test, and finds a call into the code under test that does not return.
//!
//! Elapsed time alone proves nothing, because a loaded machine can keep a correct call waiting for the CPU or
//! the disk. A call hangs if it uses too much CPU time, or if all threads are found asleep too often during
//! it.

use std::fs;
use std::process::Command;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use verdict::{Hang, Watchdog};

use crate::{backtrace, calls, output};

/// The time between two checks.
const INTERVAL: Duration = Duration::from_millis(50);

/// The resources that one call has used, or may use.
#[derive(Clone, Copy)]
struct Usage {
    cpu: Duration,
    /// The number of checks that have found all threads asleep.
    blocked_checks: u32,
}

/// The limits at which a call fails its test. `reading-a-failure.md` states them.
const HANG_LIMITS: Usage = Usage { cpu: Duration::from_secs(5), blocked_checks: 60 };
/// The limits at which a call counts as the reason why a run has not finished.
const SUSPECT_LIMITS: Usage = Usage { cpu: Duration::from_millis(500), blocked_checks: 15 };

/// Watches `thread` until the sender of `finished` is dropped, or until a call hangs. It must be called on
/// the main thread.
pub(crate) fn watch<T>(task: Watchdog, thread: &JoinHandle<T>, finished: &Receiver<()>) -> Option<Hang> {
    let limit = if task == Watchdog::Limit { HANG_LIMITS } else { SUSPECT_LIMITS };
    let (mut watched_call, mut call_start_cpu, mut blocked_checks) = (None, Duration::ZERO, 0);
    while finished.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let call = calls::current_call_number();
        if watched_call.replace(call) != Some(call) {
            (call_start_cpu, blocked_checks) = (cpu_time(), 0);
            continue;
        }
        let is_in_call = call % 2 == 1;
        if task == Watchdog::Locate && is_in_call {
            // A loop that prints would reach the limit on output before it is located.
            output::mute_all_threads();
        }
        // Between calls the checkers may compute for long. They never wait, but a `Drop` of the code may.
        blocked_checks += u32::from(are_all_threads_blocked());
        let is_blocked = blocked_checks >= limit.blocked_checks;
        if (is_blocked || is_in_call && cpu_time() - call_start_cpu >= limit.cpu)
            && calls::current_call_number() == call
        {
            let mut hang = Hang::default();
            (hang.call, hang.is_blocked) = (call, is_blocked);
            if task == Watchdog::Locate {
                hang.frames = backtrace::stuck_frames(thread);
            }
            return Some(hang);
        }
    }
    None
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

/// Returns whether all threads but the main one are asleep. A thread that waits for a CPU or for the disk is
/// not asleep.
fn are_all_threads_blocked() -> bool {
    let process = std::process::id().to_string();
    let Ok(threads) = fs::read_dir("/proc/self/task") else {
        // macOS reports the state of the most active thread, and this one sleeps while `ps` runs.
        let ps = Command::new("/bin/ps").args(["-o", "state=", "-p", &process]).output();
        return ps.is_ok_and(|ps| matches!(ps.stdout.trim_ascii_start().first(), Some(b'S' | b'I')));
    };
    threads.flatten().filter(|thread| thread.file_name() != *process).all(|thread| {
        // The state follows the thread's name, which is in parentheses.
        let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with('S'))
    })
}
