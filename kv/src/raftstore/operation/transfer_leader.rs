//! Leader transfer: moving the leadership of a region to another peer.
//!
//! # Propose
//! A transfer is not a log entry. The leader passes the request to Raft and responds immediately. The
//! transfer may still fail after that, and the caller is not notified.

use proto::metapb;
use proto::raft_cmdpb::AdminCmdType;

use crate::raftstore::cmd_resp;
use crate::raftstore::error::Error;
use crate::raftstore::meta::region::find_peer_by_id;
use crate::raftstore::msg::Callback;
use crate::raftstore::peer::Peer;

impl Peer {
    /// Starts a leader transfer to `target`, without writing a log entry.
    ///
    /// `callback` is called before this function returns:
    /// - If `target` is a voter of the current region, the callback gets an empty `TransferLeader` response
    ///   with the current term. That means only that the transfer has started.
    /// - Otherwise the callback gets the error `Invalid`, and no transfer starts.
    pub fn propose_transfer_leader(&mut self, target: metapb::Peer, callback: Callback) {
        if find_peer_by_id(self.region(), target.id).is_none_or(|member| member.is_learner()) {
            let not_a_voter = Error::Invalid(format!(
                "cannot transfer leadership to peer {}: it is not a voter of region {}",
                target.id,
                self.region_id()
            ));
            return self.refuse(callback, &not_a_voter);
        }
        log::info!("{} transfers leadership to peer {}", self.tag(), target.id);
        self.raft_group.transfer_leader(target.id);
        let response = cmd_resp::empty_admin(AdminCmdType::TransferLeader);
        callback.respond(cmd_resp::new_admin_response(response, self.term()));
    }
}
