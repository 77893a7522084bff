//! Requests to the scheduler's services `controlpb.Monitoring` and `controlpb.Conditions`.

use rpc::controlpb::conditions_client::ConditionsClient;
use rpc::controlpb::monitoring_client::MonitoringClient;
use rpc::controlpb::{
    GetHealthRequest, GetHealthResponse, ReportConditionsRequest, ReportConditionsResponse,
};

use super::{Pd, Result};

/// The maximum size of a response in bytes. It fits about a million unhealthy regions.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

impl Pd {
    /// Reports the problems that only this store can see, and returns those that it must act on.
    ///
    /// # Errors
    /// See [`Error`](super::Error).
    pub async fn exchange_conditions(
        &mut self,
        report: ReportConditionsRequest,
    ) -> Result<ReportConditionsResponse> {
        let client = ConditionsClient::new(self.leader.channel().await);
        self.received(client.max_decoding_message_size(RESPONSE_BYTES_MAX).report_conditions(report).await)
    }

    /// Returns the cluster's health, with at most `regions_max` of its unhealthy regions.
    ///
    /// # Errors
    /// See [`Error`](super::Error).
    pub async fn health(&mut self, regions_max: u32) -> Result<GetHealthResponse> {
        let client = MonitoringClient::new(self.leader.channel().await);
        let request = GetHealthRequest { regions_max };
        self.received(client.max_decoding_message_size(RESPONSE_BYTES_MAX).get_health(request).await)
    }
}
