//! The names that earlier releases gave to renamed methods.

use proto::pdpb::{RegionHeartbeatRequest, RegionHeartbeatResponse};

use crate::pd::{Heartbeats, Result};

#[doc(hidden)]
impl Heartbeats {
    pub async fn tell(
        &mut self,
        heartbeats: Vec<RegionHeartbeatRequest>,
    ) -> Result<Vec<RegionHeartbeatResponse>> {
        self.exchange(heartbeats).await
    }
}
