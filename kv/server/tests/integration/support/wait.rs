//! Waits for a condition in an asynchronous test.

use std::time::Duration;

use client::pd::Pd;
use proto::metapb::Peer;

/// A generous timeout that only a hanging test reaches.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Calls `probe` until it returns a value. `what` names the awaited condition in the timeout's message.
pub async fn poll<T>(what: &str, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
    let polling = async {
        loop {
            match probe().await {
                Some(found) => return found,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(TIMEOUT, polling).await.unwrap_or_else(|_| panic!("a wait has timed out: {what}"))
}

/// Waits until `holds` returns true.
pub async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    poll(what, async || holds().await.then_some(())).await;
}

/// Waits until the scheduler knows the leader of the region that holds `key`, and returns that leader. A
/// successful request does not imply this: a leader serves requests before its first heartbeat has arrived.
pub async fn leader_at(pd: &mut Pd, key: &[u8]) -> Peer {
    poll("the scheduler knows the leader", async || pd.region_at(key).await.ok()?.leader).await
}
