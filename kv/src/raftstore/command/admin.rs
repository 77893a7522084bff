//! Admin commands: their validated arguments, and their conversion from and to kvproto's `AdminRequest`.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::eraftpb::ConfChangeType;
use proto::metapb::Peer;
use proto::raft_cmdpb::{
    AdminCmdType, AdminRequest, BatchSplitRequest, ChangePeerRequest, CompactLogRequest, ComputeHashRequest,
    SplitRequest, TransferLeaderRequest, VerifyHashRequest,
};
use raft::LogId;

use super::check::{EpochParts, check_key, invalid, missing};
use crate::raftstore::RegionId;
use crate::raftstore::error::Result;

/// A command that manages a region instead of reading or writing its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminCommand {
    /// Compacts the log up to and including the given entry, whose term is never 0.
    CompactLog(LogId),
    /// Transfers leadership to another peer. This command is never written to the log.
    TransferLeader {
        /// The peer that should become the leader.
        to: Peer,
    },
    /// Adds a peer, removes a peer, or promotes a learner. It is logged as a Raft configuration change.
    ChangePeer(ChangePeer),
    /// Splits the region into two or more regions.
    Split(Split),
    /// Asks the leader to start a consistency check. In it, the replicas compare checksums of their data.
    ComputeHash,
    /// A log entry of a consistency check, which only the leader proposes. It either starts the check, or
    /// announces the checksum on which a majority of the voters agrees.
    VerifyHash {
        /// Says which of the two log entries of a consistency check this is:
        ///
        /// - `u64::MAX`: the entry starts a check.
        /// - Any other value: the entry announces a checksum of the region's data, which was computed at this
        ///   applied index.
        index: u64,
        /// The checksum of the region's data on which a majority of the voters agrees. Empty in an entry that
        /// starts a consistency check.
        hash: Bytes,
    },
}

/// A membership change that affects a single peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangePeer {
    /// Whether the peer becomes a voter, becomes a learner, or is removed.
    pub change_type: ConfChangeType,
    /// The affected peer. Neither its peer id nor its store id is 0.
    pub peer: Peer,
}

/// The arguments of a split: the split keys, and the ids of the new regions and their peers.
///
/// One of the resulting regions keeps the original id, peers and log: the last one if `right_derive` is set,
/// and otherwise the first one. Each of the other regions takes its ids from one [`Cut`], in key order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Split {
    /// The split points, at least one, in ascending key order. All ids in them are distinct and not 0.
    pub cuts: Vec<Cut>,
    /// Whether the rightmost resulting region keeps the original id, instead of the leftmost.
    pub right_derive: bool,
}

/// One split key, with the ids for the new region that it creates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The split key, which becomes the start key of the region on its right.
    pub key: Bytes,
    /// Id of the new region.
    pub region_id: RegionId,
    /// Ids of the new region's peers, in the same order as the peers of the original region.
    pub peer_ids: Vec<u64>,
}

impl AdminCommand {
    /// Returns the parts of the region epoch that must match for this command to take effect.
    pub(super) fn epoch_parts(&self) -> EpochParts {
        match self {
            AdminCommand::TransferLeader { .. } | AdminCommand::Split(_) => EpochParts::BOTH,
            AdminCommand::ChangePeer(_) => EpochParts::MEMBERS,
            AdminCommand::CompactLog(_) | AdminCommand::ComputeHash | AdminCommand::VerifyHash { .. } => {
                EpochParts::NONE
            }
        }
    }

    /// Validates the command's arguments, as far as that is possible without knowing the region.
    ///
    /// # Errors
    /// `Invalid` if an argument is missing or out of range.
    pub(super) fn check(&self) -> Result<()> {
        match self {
            AdminCommand::CompactLog(LogId { term: 0, index }) => Err(invalid(&format!(
                "cannot compact the log up to index {index}: compact_term must not be 0, because it is the \
                 term of the entry at that index"
            ))),
            AdminCommand::ChangePeer(ChangePeer { peer, .. }) if peer.id == 0 || peer.store_id == 0 => {
                Err(invalid("a membership change needs a nonzero peer id and store id"))
            }
            AdminCommand::Split(split) => split.check(),
            AdminCommand::VerifyHash { index: 0, .. } => Err(invalid(
                "the log index in a VerifyHash request (a step of a consistency check) must not be 0",
            )),
            AdminCommand::CompactLog(_)
            | AdminCommand::TransferLeader { .. }
            | AdminCommand::ChangePeer(_)
            | AdminCommand::ComputeHash
            | AdminCommand::VerifyHash { .. } => Ok(()),
        }
    }

    /// Converts an `AdminRequest` to an admin command.
    pub(super) fn parse(admin: AdminRequest) -> Result<AdminCommand> {
        match admin.cmd_type() {
            AdminCmdType::CompactLog => {
                let CompactLogRequest { compact_index, compact_term } =
                    admin.compact_log.ok_or_else(missing)?;
                Ok(AdminCommand::CompactLog(LogId { term: compact_term, index: compact_index }))
            }
            AdminCmdType::TransferLeader => {
                let to = admin.transfer_leader.and_then(|transfer| transfer.peer).ok_or_else(missing)?;
                Ok(AdminCommand::TransferLeader { to })
            }
            AdminCmdType::ChangePeer => {
                let change = admin.change_peer.ok_or_else(missing)?;
                let change_type = ConfChangeType::try_from(change.change_type)
                    .map_err(|_| invalid("the membership change has no valid change_type"))?;
                let peer = change.peer.ok_or_else(missing)?;
                Ok(AdminCommand::ChangePeer(ChangePeer { change_type, peer }))
            }
            AdminCmdType::Split => {
                let request = admin.split.ok_or_else(missing)?;
                let right_derive = request.right_derive;
                Ok(AdminCommand::Split(Split { cuts: vec![request.into()], right_derive }))
            }
            AdminCmdType::BatchSplit => {
                let BatchSplitRequest { requests, right_derive } = admin.splits.ok_or_else(missing)?;
                let cuts = requests.into_iter().map(Cut::from).collect();
                Ok(AdminCommand::Split(Split { cuts, right_derive }))
            }
            AdminCmdType::ComputeHash => Ok(AdminCommand::ComputeHash),
            AdminCmdType::VerifyHash => {
                let VerifyHashRequest { index, hash } = admin.verify_hash.ok_or_else(missing)?;
                Ok(AdminCommand::VerifyHash { index, hash })
            }
            AdminCmdType::InvalidAdmin => Err(invalid("the admin request has no valid cmd_type")),
        }
    }

    /// Converts the command to an `AdminRequest`.
    pub(super) fn to_request(&self) -> AdminRequest {
        let mut request = AdminRequest { cmd_type: self.cmd_type().into(), ..AdminRequest::default() };
        match self {
            AdminCommand::CompactLog(LogId { term, index }) => {
                request.compact_log = Some(CompactLogRequest { compact_index: *index, compact_term: *term });
            }
            AdminCommand::TransferLeader { to } => {
                request.transfer_leader = Some(TransferLeaderRequest { peer: Some(*to) });
            }
            AdminCommand::ChangePeer(ChangePeer { change_type, peer }) => {
                let change_type = (*change_type).into();
                request.change_peer = Some(ChangePeerRequest { change_type, peer: Some(*peer) });
            }
            AdminCommand::Split(Split { cuts, right_derive }) => {
                let requests = cuts.iter().map(SplitRequest::from).collect();
                request.splits = Some(BatchSplitRequest { requests, right_derive: *right_derive });
            }
            AdminCommand::ComputeHash => request.compute_hash = Some(ComputeHashRequest {}),
            AdminCommand::VerifyHash { index, hash } => {
                request.verify_hash = Some(VerifyHashRequest { index: *index, hash: hash.clone() });
            }
        }
        request
    }

    /// Returns the command's type in kvproto.
    pub fn cmd_type(&self) -> AdminCmdType {
        match self {
            AdminCommand::CompactLog(_) => AdminCmdType::CompactLog,
            AdminCommand::TransferLeader { .. } => AdminCmdType::TransferLeader,
            AdminCommand::ChangePeer(_) => AdminCmdType::ChangePeer,
            AdminCommand::Split(_) => AdminCmdType::BatchSplit,
            AdminCommand::ComputeHash => AdminCmdType::ComputeHash,
            AdminCommand::VerifyHash { .. } => AdminCmdType::VerifyHash,
        }
    }
}

impl Split {
    fn check(&self) -> Result<()> {
        if self.cuts.is_empty() {
            return Err(invalid("a split needs at least one split key"));
        }
        self.cuts.iter().try_for_each(|cut| check_key(&cut.key))?;
        if !self.cuts.is_sorted_by(|a, b| a.key < b.key) {
            return Err(invalid("split keys must be in strictly ascending order"));
        }
        let ids = || self.cuts.iter().flat_map(|cut| cut.peer_ids.iter().chain([&cut.region_id]));
        let distinct_ids: BTreeSet<&u64> = ids().filter(|id| **id != 0).collect();
        if distinct_ids.len() != ids().count() {
            return Err(invalid("the ids of a split's new regions and peers must be nonzero and distinct"));
        }
        Ok(())
    }
}

impl From<SplitRequest> for Cut {
    fn from(request: SplitRequest) -> Cut {
        Cut { key: request.split_key, region_id: request.new_region_id, peer_ids: request.new_peer_ids }
    }
}

impl From<&Cut> for SplitRequest {
    fn from(cut: &Cut) -> SplitRequest {
        SplitRequest {
            split_key: cut.key.clone(),
            new_region_id: cut.region_id,
            new_peer_ids: cut.peer_ids.clone(),
            ..SplitRequest::default()
        }
    }
}
