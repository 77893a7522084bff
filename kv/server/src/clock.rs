//! The system's monotonic clock.

use kv::clock::{Clock, Micros};

/// A monotonic clock in microseconds, which is unaffected by changes of the system date.
///
/// On Linux and macOS, the clock keeps running while the machine is suspended. Other peers may elect
/// a new leader during that time, so a leader lease must have expired when the machine resumes. If the
/// machine is paused without its knowledge, for example by a hypervisor, a leader may serve stale reads for
/// the rest of its lease.
#[derive(Clone, Copy, Debug)]
pub struct SystemClock {
    start: u64,
}

impl SystemClock {
    /// Creates a clock that counts from the current moment.
    pub fn new() -> SystemClock {
        SystemClock { start: now_micros() }
    }
}

impl Default for SystemClock {
    fn default() -> SystemClock {
        SystemClock::new()
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Micros {
        Micros(now_micros() - self.start)
    }
}

fn now_micros() -> u64 {
    use rustix::time::{ClockId, clock_gettime};

    #[cfg(target_os = "linux")]
    let now = clock_gettime(ClockId::Boottime);
    // On macOS, `CLOCK_MONOTONIC` counts suspended time, unlike `CLOCK_UPTIME_RAW`, which `Instant` uses.
    #[cfg(not(target_os = "linux"))]
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec.unsigned_abs() * 1_000_000 + now.tv_nsec.unsigned_abs() / 1_000
}
