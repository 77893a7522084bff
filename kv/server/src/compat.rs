//! The names that earlier releases gave to renamed methods.

use std::time::Duration;

use proto::pdpb::RegionHeartbeatResponse;

use crate::backend::Backend;
use crate::control::Control;
use crate::node::Node;
use crate::resolver::Resolver;
use crate::service::{InFlightRequests, LongReads};
use crate::status::Board;

#[doc(hidden)]
impl Control {
    pub fn carry_out(&self, step: RegionHeartbeatResponse) {
        self.execute_operator_step(step)
    }
}

#[doc(hidden)]
impl Node {
    pub async fn hand_over(&self, timeout: Duration) -> bool {
        self.transfer_leaders(timeout).await
    }
}

#[doc(hidden)]
impl Backend {
    pub async fn hand_over(&self, timeout: Duration) -> bool {
        self.transfer_leaders(timeout).await
    }
}

#[doc(hidden)]
impl Resolver {
    pub fn doubt(&self, store_id: u64) {
        self.mark_stale(store_id)
    }
}

#[doc(hidden)]
impl Board {
    pub fn tell(&self, text: String) {
        self.log_event(text)
    }

    pub fn leads_others(&self) -> bool {
        self.leads_replicated_region()
    }
}

#[doc(hidden)]
impl InFlightRequests {
    pub fn begun(&self) -> u64 {
        self.started()
    }

    pub fn is_open(&self) -> bool {
        self.any_in_flight()
    }
}

#[doc(hidden)]
impl LongReads {
    pub fn without_rest(self) -> LongReads {
        self.without_throttling()
    }
}
