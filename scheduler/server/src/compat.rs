//! The names that earlier releases gave to renamed items. Programs may use them.

use proto::metapb::Store;
use scheduler::Cluster;

use crate::clock::now_ms;
use crate::control::store_with_last_heartbeat;
use crate::leadership::Decided;
#[doc(hidden)]
pub use crate::service::mark_connection_busy as take_seat;

#[doc(hidden)]
pub fn heard(cluster: &Cluster, store: &Store, now: u64) -> Store {
    store_with_last_heartbeat(cluster, store, now, now_ms())
}

#[doc(hidden)]
impl<T> Decided<T> {
    pub async fn settle(self) -> Result<T, String> {
        self.wait_durable().await
    }
}
