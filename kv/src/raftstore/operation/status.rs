//! Status queries for a region's leader and metadata. A peer responds from its local state, without the Raft
//! log, so the response may be stale.

use proto::metapb::Region;
use proto::raft_cmdpb::{
    RaftCmdResponse, RegionDetailResponse, RegionLeaderResponse, StatusCmdType, StatusResponse,
};

use crate::raftstore::cmd_resp;
use crate::raftstore::command::StatusQuestion;
use crate::raftstore::peer::Peer;

impl Peer {
    /// Builds the response to a status query from this peer's local state.
    pub fn status_response(&self, query: StatusQuestion) -> RaftCmdResponse {
        let leader = self.get_peer_from_cache(self.leader_id());
        let mut status =
            StatusResponse { cmd_type: StatusCmdType::from(query).into(), ..StatusResponse::default() };
        match query {
            StatusQuestion::RegionLeader => status.region_leader = Some(RegionLeaderResponse { leader }),
            StatusQuestion::RegionDetail => {
                let region = Some(Region::clone(self.region()));
                status.region_detail = Some(RegionDetailResponse { region, leader });
            }
        }
        let mut response = cmd_resp::new_response(Vec::new(), self.term());
        response.status_response = Some(status);
        response
    }
}
