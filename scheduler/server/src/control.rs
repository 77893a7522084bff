//! Converts the scheduler's internal types into protobuf messages: operators (planned changes to a region),
//! their instructions for region leaders, and stores.

use proto::metapb::Store;
use proto::pdpb::{ChangePeer, RegionHeartbeatResponse, TransferLeader};
use rpc::controlpb::{ListOperatorsResponse, Operator as OperatorMessage};
use scheduler::Cluster;
use scheduler::operator::{Instruction, Kind, Operator};
use scheduler::placement::Outcome;

/// The maximum number of running operators (planned changes to a region) that one response lists. The same
/// limit applies separately to ended operators.
const OPERATORS_LISTED_MAX: usize = 100;

/// The version that the scheduler reports for every store. It is a version number of TiKV and not of TinyKV,
/// because TiKV's clients use it to decide which requests a store supports.
pub(crate) const STORE_VERSION: &str = "6.5.0";

/// Lists the running and the recently ended operators.
pub fn list_operators(cluster: &Cluster) -> ListOperatorsResponse {
    let placement = cluster.placement();
    let running =
        placement.operators().take(OPERATORS_LISTED_MAX).map(|operator| describe_operator(operator, None));
    let ended = placement.ended().take(OPERATORS_LISTED_MAX);
    ListOperatorsResponse {
        under_way: running.collect(),
        ended: ended.map(|(operator, outcome)| describe_operator(operator, Some(*outcome))).collect(),
    }
}

/// Converts `operator`, a planned change to a region, into its protobuf description. `outcome` says how the
/// operator ended, and is `None` while it is running.
pub(crate) fn describe_operator(operator: &Operator, outcome: Option<Outcome>) -> OperatorMessage {
    let kind = match operator.kind {
        Kind::BalanceLeader => "balance of leaders",
        Kind::BalanceRegion => "balance of data",
        Kind::Scatter => "scatter",
        Kind::Replica => "replicas",
    };
    let outcome = match outcome {
        None => "",
        Some(Outcome::Finished) => "finished",
        Some(Outcome::Overtaken) => "given up: the region changed, or a target store stopped working",
        Some(Outcome::TimedOut) => "given up: timed out",
        Some(Outcome::Replaced) => "given up: replaced by a more urgent operator",
    };
    OperatorMessage {
        region_id: operator.region_id,
        kind: kind.to_owned(),
        steps: operator.describe(),
        outcome: outcome.to_owned(),
    }
}

/// Adds a membership change or a leader transfer, which a region's leader should execute, to the response to
/// that leader's heartbeat.
pub fn instruct(response: &mut RegionHeartbeatResponse, instruction: Instruction) {
    match instruction {
        Instruction::ChangePeer(kind, peer) => {
            let change_type = kind.into();
            response.change_peer = Some(ChangePeer { peer: Some(peer), change_type });
        }
        Instruction::TransferLeader(peer) => {
            response.transfer_leader = Some(TransferLeader { peer: Some(peer) })
        }
    }
}

/// Returns a copy of `store` for a response, with its version and the wall-clock time of its last heartbeat
/// filled in. `now` is the current time on the scheduler's monotonic clock, in milliseconds. `time_ms` is the
/// current wall-clock time, in milliseconds since 1970.
pub(crate) fn store_with_last_heartbeat(cluster: &Cluster, store: &Store, now: u64, time_ms: u64) -> Store {
    let last_heartbeat_ms = time_ms.saturating_sub(cluster.silent_ms(store.id, now));
    Store {
        last_heartbeat: 1_000_000 * last_heartbeat_ms as i64,
        version: STORE_VERSION.to_owned(),
        ..store.clone()
    }
}
