//! What operators ask the scheduler: `tinykv-ctl leave`, `stay`, `operators` and `config`.

use proto::metapb::Store;
use proto::pdpb::{ChangePeer, GetOperatorResponse, OperatorStatus, RegionHeartbeatResponse, TransferLeader};
use rpc::controlpb::placement_server::Placement;
use rpc::controlpb::{
    ListOperatorsRequest, ListOperatorsResponse, ListOptionsRequest, ListOptionsResponse, Operator as Told,
    SetLeavingRequest, SetLeavingResponse, SetOptionRequest, SetOptionResponse, Setting,
};
use scheduler::Cluster;
use scheduler::operator::{Instruction, Kind, Operator};
use scheduler::placement::Outcome;
use tonic::{Request, Response, Status};

use crate::service::{Service, log_change, now_ms, rejected};

/// Operators that one answer tells of, of each sort.
const TOLD_MAX: usize = 100;

#[tonic::async_trait]
impl Placement for Service {
    async fn set_leaving(
        &self,
        request: Request<SetLeavingRequest>,
    ) -> Result<Response<SetLeavingResponse>, Status> {
        let SetLeavingRequest { store_id, leaving } = *request.get_ref();
        let change = if leaving { Cluster::leave } else { Cluster::stay };
        self.ask_informed(|cluster, _| change(cluster, store_id)).await?.map_err(rejected)?;
        log_change(&request, format_args!("store {store_id} {}", if leaving { "leaves" } else { "stays" }));
        Ok(Response::new(SetLeavingResponse {}))
    }

    async fn list_operators(
        &self,
        _: Request<ListOperatorsRequest>,
    ) -> Result<Response<ListOperatorsResponse>, Status> {
        Ok(Response::new(self.ask(|cluster| tell_all(cluster)).await?))
    }

    async fn list_options(
        &self,
        _: Request<ListOptionsRequest>,
    ) -> Result<Response<ListOptionsResponse>, Status> {
        let settings = self.ask(|cluster| cluster.settings()).await?.into_iter().map(|setting| Setting {
            name: setting.name.to_owned(),
            value: setting.value,
            what: setting.what.to_owned(),
            is_set: setting.is_set,
        });
        Ok(Response::new(ListOptionsResponse { settings: settings.collect() }))
    }

    async fn set_option(
        &self,
        request: Request<SetOptionRequest>,
    ) -> Result<Response<SetOptionResponse>, Status> {
        let SetOptionRequest { name, value } = request.get_ref();
        self.ask_informed(|cluster, _| cluster.tune(name, *value)).await?.map_err(rejected)?;
        let value = value.map_or("back at its default".to_owned(), |value| value.to_string());
        log_change(&request, format_args!("the option {name} is {value}"));
        Ok(Response::new(SetOptionResponse {}))
    }
}

/// What is being moved, and what was.
pub fn tell_all(cluster: &Cluster) -> ListOperatorsResponse {
    let placement = cluster.placement();
    let under_way = placement.operators().take(TOLD_MAX).map(|operator| tell(operator, None));
    let ended = placement.ended().take(TOLD_MAX);
    ListOperatorsResponse {
        under_way: under_way.collect(),
        ended: ended.map(|(operator, outcome)| tell(operator, Some(*outcome))).collect(),
    }
}

impl Service {
    /// What is being done to a region, in the words of `pdpb`.
    pub(crate) async fn operator_of(&self, region_id: u64) -> Result<GetOperatorResponse, Status> {
        let found = self.ask(|cluster| {
            let placement = cluster.placement();
            let under_way = placement.operator(region_id).map(|operator| (operator, None));
            let mut ended = placement.ended().filter(|(operator, _)| operator.region_id == region_id);
            let found =
                under_way.or_else(|| ended.next().map(|(operator, outcome)| (operator, Some(*outcome))));
            found.map(|(operator, outcome)| (tell(operator, outcome), outcome))
        });
        let found = found.await?;
        let (told, outcome) =
            found.ok_or_else(|| Status::not_found(format!("nothing is done to region {region_id}")))?;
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
            desc: told.steps.into(),
            status: status.into(),
            kind: told.kind.into(),
        })
    }
}

fn tell(operator: &Operator, outcome: Option<Outcome>) -> Told {
    let kind = match operator.kind {
        Kind::BalanceLeader => "balance of leaders",
        Kind::BalanceRegion => "balance of data",
        Kind::Scatter => "scatter",
        Kind::Replica => "replicas",
    };
    let outcome = match outcome {
        None => "",
        Some(Outcome::Finished) => "finished",
        Some(Outcome::Overtaken) => "given up: the region has changed by itself",
        Some(Outcome::TimedOut) => "given up: it took too long",
        Some(Outcome::Replaced) => "given up: something was more urgent",
    };
    Told {
        region_id: operator.region_id,
        kind: kind.to_owned(),
        steps: operator.describe(),
        outcome: outcome.to_owned(),
    }
}

/// Puts what a leader is to do into the answer to its heartbeat.
pub fn instruct(answer: &mut RegionHeartbeatResponse, instruction: Instruction) {
    match instruction {
        Instruction::ChangePeer(kind, peer) => {
            let change_type = kind.into();
            answer.change_peer = Some(ChangePeer { peer: Some(peer), change_type });
        }
        Instruction::TransferLeader(peer) => {
            answer.transfer_leader = Some(TransferLeader { peer: Some(peer) })
        }
    }
}

/// The store, with the moment at which it was heard last. `now` is the time by which silence is measured.
pub fn heard(cluster: &Cluster, store: &Store, now: u64) -> Store {
    heard_at(cluster, store, now, now_ms())
}

/// The same as [`heard`], where the present moment is `time_ms` milliseconds since 1970.
pub(crate) fn heard_at(cluster: &Cluster, store: &Store, now: u64, time_ms: u64) -> Store {
    let heard_ms = time_ms.saturating_sub(cluster.silent_ms(store.id, now));
    Store { last_heartbeat: 1_000_000 * heard_ms as i64, ..store.clone() }
}
