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
    began: Instant,
    last_logged: Instant,
    attempts: u32,
}

impl ThrottledLog {
    /// Records a failed attempt. `what` says what has failed, and `why` gives the cause. Returns a line to
    /// log for the first failure, and after that at most every 30 seconds.
    pub fn on_failure(&mut self, now: Instant, what: &str, why: &str) -> Option<String> {
        let Some(outage) = &mut self.0 else {
            self.0 = Some(Outage { began: now, last_logged: now, attempts: 1 });
            return Some(format!("{what}: {why}"));
        };
        outage.attempts += 1;
        if now.duration_since(outage.last_logged) < LOG_INTERVAL {
            return None;
        }
        outage.last_logged = now;
        let (attempts, time) = (outage.attempts, age(now.duration_since(outage.began)));
        Some(format!("{what}, {attempts} attempts in {time}: {why}"))
    }

    /// Records a successful attempt. If earlier attempts had failed, returns the formatted duration of the
    /// outage.
    pub fn on_success(&mut self, now: Instant) -> Option<String> {
        self.0.take().map(|outage| age(now.duration_since(outage.began)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_persistent_error_logs_two_lines_a_minute() {
        let (mut log, began) = (ThrottledLog::default(), Instant::now());
        let night = (0..12 * 3600).map(|second| began + Duration::from_secs(second));
        let lines: Vec<String> =
            night.filter_map(|now| log.on_failure(now, "store 3 cannot be reached", "no route")).collect();
        assert_eq!(lines.len(), 12 * 60 * 2);
        assert_eq!(lines[0], "store 3 cannot be reached: no route");
        assert_eq!(lines[1], "store 3 cannot be reached, 31 attempts in 30 s: no route");
        let morning = began + Duration::from_secs(12 * 3600);
        assert_eq!(log.on_success(morning).as_deref(), Some("12 h 0 min"));
        assert_eq!(log.on_success(morning), None);
        assert!(log.on_failure(morning, "store 3 cannot be reached", "no route").is_some());
    }
}
