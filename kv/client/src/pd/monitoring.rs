//! Requests to the scheduler's services `controlpb.Monitoring` and `controlpb.Conditions`.

use rpc::controlpb::conditions_client::ConditionsClient;
use rpc::controlpb::monitoring_client::MonitoringClient;
use rpc::controlpb::{
    GetHealthRequest, GetHealthResponse, ReportConditionsRequest, ReportConditionsResponse,
};
use tonic::Code;

use super::{Pd, Result};

/// The maximum size of a response in bytes. It fits about a million unhealthy regions.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

impl Pd {
    /// Reports the problems that only this store can see. An older scheduler ignores them.
    ///
    /// # Errors
    /// See [`Error`](super::Error).
    pub async fn report_conditions(&mut self, report: ReportConditionsRequest) -> Result<()> {
        self.exchange_conditions(report).await.map(drop)
    }

    /// Like [`Pd::report_conditions`], but also returns the problems that the store must act on.
    ///
    /// # Errors
    /// See [`Error`](super::Error).
    pub async fn exchange_conditions(
        &mut self,
        report: ReportConditionsRequest,
    ) -> Result<ReportConditionsResponse> {
        let client = ConditionsClient::new(self.leader.channel().await);
        match client.max_decoding_message_size(RESPONSE_BYTES_MAX).report_conditions(report).await {
            Err(status) if status.code() == Code::Unimplemented => Ok(ReportConditionsResponse::default()),
            response => self.received(response),
        }
    }

    /// Returns the cluster's health, with at most `regions_max` of its unhealthy regions. Returns `None` if
    /// the scheduler's version does not assess health.
    ///
    /// # Errors
    /// See [`Error`](super::Error).
    pub async fn health(&mut self, regions_max: u32) -> Result<Option<GetHealthResponse>> {
        let client = MonitoringClient::new(self.leader.channel().await);
        match client
            .max_decoding_message_size(RESPONSE_BYTES_MAX)
            .get_health(GetHealthRequest { regions_max })
            .await
        {
            Err(status) if status.code() == Code::Unimplemented => Ok(None),
            response => self.received(response).map(Some),
        }
    }
}
