//! Rate-limited logging of persistent errors, so that a long outage does not fill the disk with log lines.
//!
//! An error is logged when it first occurs, then every 30 seconds with the number of attempts, and when it
//! ends.

use std::time::{Duration, Instant};

use crate::page::age;

/// The interval between log lines about a persistent error.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// A rate limiter for log lines about an operation that keeps failing. The first failure is logged, and
/// further failures at most every 30 seconds.
#[derive(Debug, Default)]
pub struct ThrottledLog(Option<Outage>);

#[derive(Debug)]
struct Outage {
    started_at: Instant,
    last_logged: Instant,
    attempts: u32,
}

impl ThrottledLog {
    /// Records a failed attempt. `description` says what has failed, and `reason` gives the cause. Returns a
    /// line to log for the first failure, and after that at most every 30 seconds.
    pub fn on_failure(&mut self, now: Instant, description: &str, reason: &str) -> Option<String> {
        let Some(outage) = &mut self.0 else {
            self.0 = Some(Outage { started_at: now, last_logged: now, attempts: 1 });
            return Some(format!("{description}: {reason}"));
        };
        outage.attempts += 1;
        if now.duration_since(outage.last_logged) < LOG_INTERVAL {
            return None;
        }
        outage.last_logged = now;
        let (attempts, time) = (outage.attempts, age(now.duration_since(outage.started_at)));
        Some(format!("{description}, {attempts} attempts in {time}: {reason}"))
    }

    /// Records a successful attempt. If earlier attempts had failed, returns the formatted duration of the
    /// outage.
    pub fn on_success(&mut self, now: Instant) -> Option<String> {
        self.0.take().map(|outage| age(now.duration_since(outage.started_at)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_persistent_error_logs_two_lines_a_minute() {
        let (mut log, started_at) = (ThrottledLog::default(), Instant::now());
        let outage_times = (0..12 * 3600).map(|second| started_at + Duration::from_secs(second));
        let lines: Vec<String> = outage_times
            .filter_map(|now| log.on_failure(now, "store 3 cannot be reached", "no route"))
            .collect();
        assert_eq!(lines.len(), 12 * 60 * 2);
        assert_eq!(lines[0], "store 3 cannot be reached: no route");
        assert_eq!(lines[1], "store 3 cannot be reached, 31 attempts in 30 s: no route");
        let recovered_at = started_at + Duration::from_secs(12 * 3600);
        assert_eq!(log.on_success(recovered_at).as_deref(), Some("12 h 0 min"));
        assert_eq!(log.on_success(recovered_at), None);
        assert!(log.on_failure(recovered_at, "store 3 cannot be reached", "no route").is_some());
    }
}
