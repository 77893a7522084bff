//! The HTTP/2 pings that tell a dead connection from a slow request.

use std::time::Duration;

use tonic::transport::Endpoint;

/// The lower limit of both times, so that an ordinary delay closes no connection.
const TIME_MIN: Duration = Duration::from_millis(500);

/// The timing of a connection's pings.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Keepalive {
    /// The time without traffic after which a ping is sent.
    interval: Duration,
    /// The time without a response to that ping after which the connection is closed. This is the longest round
    /// trip that a connection survives, so each step of connecting gets the same time.
    pub timeout: Duration,
}

impl Keepalive {
    pub const STORE: Keepalive =
        Keepalive { interval: Duration::from_secs(2), timeout: Duration::from_secs(5) };
    pub const SCHEDULER: Keepalive = Keepalive { timeout: Duration::from_secs(3), ..Keepalive::STORE };

    /// Shortens the times, so that a dead connection leaves about half of `operation_timeout` for a new one.
    pub fn within(self, operation_timeout: Duration) -> Keepalive {
        Keepalive {
            interval: (operation_timeout / 5).clamp(TIME_MIN, self.interval),
            timeout: (operation_timeout / 3).clamp(TIME_MIN, self.timeout),
        }
    }

    pub fn configure(self, endpoint: Endpoint) -> Endpoint {
        let endpoint = endpoint.connect_timeout(self.timeout);
        endpoint.http2_keep_alive_interval(self.interval).keep_alive_timeout(self.timeout)
    }
}
