//! Commands that change how a region is kept: their arguments, checked, and the way from and to kvproto's `AdminRequest`.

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

/// A change of how the region is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminCommand {
    /// The log is needed no longer, up to and including this entry. Its term is never 0.
    CompactLog(LogId),
    /// Another peer is to lead. Never an entry.
    TransferLeader {
        /// That peer.
        to: Peer,
    },
    /// A peer comes, goes, or gets to vote. Its entry is one that Raft knows as a membership change.
    ChangePeer(ChangePeer),
    /// The region becomes several.
    Split(Split),
    /// Asks the leader to start a consistency check.
    ComputeHash,
    /// An entry of a consistency check, which only the leader proposes: its start, or the majority's
    /// checksum.
    VerifyHash {
        /// Entry that was applied last when it was computed.
        index: u64,
        /// The checksum.
        hash: Bytes,
    },
}

/// One step of a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangePeer {
    /// What happens to the peer.
    pub change_type: ConfChangeType,
    /// Which. Neither of its ids is 0.
    pub peer: Peer,
}

/// Where a region is cut, and who its parts are.
///
/// One part keeps the region's id, peers and log: the last one with `right_derive`, otherwise the first. For each of the others there
/// is a [`Cut`], in the order of their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Split {
    /// Never empty; keys rise, and ids are not 0 and all different.
    pub cuts: Vec<Cut>,
    /// Whether the old region is the rightmost part.
    pub right_derive: bool,
}

/// A cut through a region, and the region that comes into being by it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    /// First key behind the cut.
    pub key: Bytes,
    /// The new region.
    pub region_id: RegionId,
    /// Its peers, in the order of those of the old region.
    pub peer_ids: Vec<u64>,
}

impl AdminCommand {
    /// What of the region's epoch it depends on.
    pub(super) fn epoch_parts(&self) -> EpochParts {
        match self {
            AdminCommand::TransferLeader { .. } | AdminCommand::Split(_) => EpochParts::BOTH,
            AdminCommand::ChangePeer(_) => EpochParts::MEMBERS,
            AdminCommand::CompactLog(_) | AdminCommand::ComputeHash | AdminCommand::VerifyHash { .. } => {
                EpochParts::NONE
            }
        }
    }

    /// Checks what its type cannot say.
    ///
    /// # Errors
    /// `Invalid`.
    pub(super) fn check(&self) -> Result<()> {
        match self {
            AdminCommand::CompactLog(LogId { term: 0, index }) => {
                Err(invalid(&format!("compact {index}@0: no entry has this term")))
            }
            AdminCommand::ChangePeer(ChangePeer { peer, .. }) if peer.id == 0 || peer.store_id == 0 => {
                Err(invalid("a membership change of nobody: peer and store need ids"))
            }
            AdminCommand::Split(split) => split.check(),
            AdminCommand::VerifyHash { index: 0, .. } => Err(invalid("nothing was applied at index 0")),
            AdminCommand::CompactLog(_)
            | AdminCommand::TransferLeader { .. }
            | AdminCommand::ChangePeer(_)
            | AdminCommand::ComputeHash
            | AdminCommand::VerifyHash { .. } => Ok(()),
        }
    }

    /// The command that an `AdminRequest` stands for.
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
                    .map_err(|_| invalid("a membership change of no kind"))?;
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
            AdminCmdType::InvalidAdmin => Err(invalid("an admin command of no kind")),
        }
    }

    /// The `AdminRequest` that stands for it.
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

    /// How kvproto names it.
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
            return Err(invalid("a split without a key"));
        }
        self.cuts.iter().try_for_each(|cut| check_key(&cut.key))?;
        if !self.cuts.is_sorted_by(|a, b| a.key < b.key) {
            return Err(invalid("split keys must rise"));
        }
        let ids = || self.cuts.iter().flat_map(|cut| cut.peer_ids.iter().chain([&cut.region_id]));
        let different: BTreeSet<&u64> = ids().filter(|id| **id != 0).collect();
        if different.len() != ids().count() {
            return Err(invalid("new regions and peers need ids that are not 0 and all different"));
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
