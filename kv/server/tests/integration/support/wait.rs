//! Waits for a condition in an asynchronous test.

use std::time::Duration;

use client::Options;
use client::pd::Pd;
pub use launcher::TIMEOUT;
use proto::metapb::Peer;

/// Returns the options of a client whose operations wait for [`TIMEOUT`].
pub fn client_options() -> Options {
    Options { timeout: TIMEOUT, ..Options::default() }
}

/// Returns [`TIMEOUT`] as a value for `tinykv-ctl --timeout`.
pub fn ctl_timeout() -> String {
    TIMEOUT.as_secs().to_string()
}

/// Calls `probe` until it returns a value. `description` names the awaited condition in the timeout's
/// message.
pub async fn poll<T>(description: &str, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
    let polling = async {
        loop {
            match probe().await {
                Some(value) => return value,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(TIMEOUT, polling)
        .await
        .unwrap_or_else(|_| panic!("a wait has timed out: {description}"))
}

/// Waits until `condition` returns true.
pub async fn until(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    poll(description, async || condition().await.then_some(())).await;
}

/// Waits until the scheduler knows the leader of the region that holds `key`, and returns that leader. A
/// successful request does not imply this: a leader serves requests before its first heartbeat has arrived.
pub async fn leader_at(pd: &mut Pd, key: &[u8]) -> Peer {
    poll("the scheduler knows the leader", async || pd.region_at(key).await.ok()?.leader).await
}
