//! The service `controlpb.Placement`, behind `tinykv-ctl leave`, `stay`, `operators` and `config`.

use proto::pdpb::{GetOperatorResponse, OperatorStatus};
use rpc::controlpb::placement_server::Placement;
use rpc::controlpb::{
    ListOperatorsRequest, ListOperatorsResponse, ListOptionsRequest, ListOptionsResponse, SetLeavingRequest,
    SetLeavingResponse, SetOptionRequest, SetOptionResponse, Setting,
};
use scheduler::Cluster;
use scheduler::placement::Outcome;
use tonic::{Request, Response, Status};

use super::{Reply, Service, log_change, rejected};
use crate::control::{describe_operator, list_operators};

#[tonic::async_trait]
impl Placement for Service {
    async fn set_leaving(&self, request: Request<SetLeavingRequest>) -> Reply<SetLeavingResponse> {
        let SetLeavingRequest { store_id, leaving } = *request.get_ref();
        let change = if leaving { Cluster::decommission } else { Cluster::cancel_decommission };
        self.with_ready_cluster(|cluster, _| change(cluster, store_id)).await?.map_err(rejected)?;
        let progress = if leaving { "has started" } else { "is cancelled" };
        log_change(&request, format_args!("the decommissioning of store {store_id} {progress}"));
        Ok(Response::new(SetLeavingResponse {}))
    }

    async fn list_operators(&self, _: Request<ListOperatorsRequest>) -> Reply<ListOperatorsResponse> {
        Ok(Response::new(self.with_cluster(|cluster| list_operators(cluster)).await?))
    }

    async fn list_options(&self, _: Request<ListOptionsRequest>) -> Reply<ListOptionsResponse> {
        let settings =
            self.with_cluster(|cluster| cluster.settings()).await?.into_iter().map(|setting| Setting {
                name: setting.name.to_owned(),
                value: setting.value,
                what: setting.what.to_owned(),
                is_set: setting.is_set,
            });
        Ok(Response::new(ListOptionsResponse { settings: settings.collect() }))
    }

    async fn set_option(&self, request: Request<SetOptionRequest>) -> Reply<SetOptionResponse> {
        let SetOptionRequest { name, value } = request.get_ref();
        self.with_ready_cluster(|cluster, _| cluster.override_option(name, *value))
            .await?
            .map_err(rejected)?;
        let value = value.map_or("its default".to_owned(), |value| value.to_string());
        log_change(&request, format_args!("set the option {name} to {value}"));
        Ok(Response::new(SetOptionResponse {}))
    }
}

impl Service {
    /// Returns a region's running or most recent operator as a `pdpb` response.
    pub(super) async fn operator_status(&self, region_id: u64) -> Result<GetOperatorResponse, Status> {
        let found = self.with_cluster(|cluster| {
            let placement = cluster.placement();
            let running = placement.operator(region_id).map(|operator| (operator, None));
            let mut ended = placement.ended().filter(|(operator, _)| operator.region_id == region_id);
            let found =
                running.or_else(|| ended.next().map(|(operator, outcome)| (operator, Some(*outcome))));
            found.map(|(operator, outcome)| (describe_operator(operator, outcome), outcome))
        });
        let found = found.await?;
        let (description, outcome) = found.ok_or_else(|| {
            Status::not_found(format!("region {region_id} has no running or recent operator"))
        })?;
        let status = match outcome {
            None => OperatorStatus::Running,
            Some(Outcome::Finished) => OperatorStatus::Success,
            Some(Outcome::Overtaken) => OperatorStatus::Cancel,
            Some(Outcome::TimedOut) => OperatorStatus::Timeout,
            Some(Outcome::Replaced) => OperatorStatus::Replace,
        };
        Ok(GetOperatorResponse {
            header: self.header(),
            region_id,
            desc: description.steps.into(),
            status: status.into(),
            kind: description.kind.into(),
        })
    }
}
