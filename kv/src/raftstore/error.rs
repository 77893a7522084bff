//! The errors of the raftstore, and their conversion to the region errors that clients receive.

use proto::errorpb;
use proto::metapb;

use super::{RegionId, StoreId};
use crate::engine;

/// Result of raftstore calls.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why a command was rejected or a raftstore operation failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// This peer is not the leader. The client should retry at the leader, if one is known.
    #[error("this peer is not the leader of region {region_id}")]
    NotLeader {
        /// Id of the requested region.
        region_id: RegionId,
        /// The region's leader, if this peer knows it.
        leader: Option<metapb::Peer>,
    },
    /// The region has no peer on this store. The client should refresh its region cache and retry.
    #[error("region {0} is not on this store")]
    RegionNotFound(RegionId),
    /// A key is outside the region's range. The client should refresh its region cache and retry.
    #[error("the key is outside the range of region {}", .region.id)]
    KeyNotInRegion {
        /// The key that is out of range.
        key: Vec<u8>,
        /// The region, with its current range.
        region: Box<metapb::Region>,
    },
    /// The request's region epoch differs from the current one. The client should update its region cache
    /// with the enclosed regions and retry.
    #[error("the request's region epoch does not match the region's current epoch")]
    EpochNotMatch(Vec<metapb::Region>),
    /// Another leader overwrote the command's log entry, or the command was meant for a Raft term that has
    /// ended. The command had no effect, so the client can retry.
    #[error("the command is stale, because the region's leader or term has changed: retry it")]
    StaleCommand,
    /// The command was addressed to a different store.
    #[error("the request is addressed to store {request}, but this is store {actual}")]
    StoreNotMatch {
        /// Store that the request names.
        request: StoreId,
        /// Id of the store that received the request.
        actual: StoreId,
    },
    /// The store or the region is overloaded or temporarily busy. The client should back off and retry.
    #[error("the store is busy: {0}")]
    ServerIsBusy(String),
    /// Too few voters have disk space for a write. Holds the ids of the stores that are almost full. Reads
    /// are still served, and writes succeed again once space is freed.
    #[error(
        "the disks of stores {0:?} are almost full: delete data, or free some space on them. \
         `tinykv-ctl status` shows how much each needs"
    )]
    DiskFull(Vec<StoreId>),
    /// The command exceeds the maximum size of a log entry. The client should send several smaller commands.
    #[error(
        "a command of {bytes} bytes is too large for region {region_id}: split it into commands that are \
         smaller than the option raft_entry_bytes_max"
    )]
    RaftEntryTooLarge {
        /// Id of the requested region.
        region_id: RegionId,
        /// Size of the encoded command, in bytes.
        bytes: u64,
    },
    /// The request is malformed or not allowed.
    #[error("invalid request: {0}")]
    Invalid(String),
    /// The Raft library returned an error.
    #[error("Raft error: {0}")]
    Raft(#[from] raft::Error),
    /// The engine failed: the store must stop.
    #[error("storage engine error: {0}")]
    Engine(#[from] engine::Error),
    /// The state on disk is inconsistent, so the store must not start.
    #[error("{0}")]
    Corrupt(String),
}

/// Converts an error to the region error that the client receives. Variants that have no field of their own
/// in `errorpb::Error` set only its `message`.
impl From<&Error> for errorpb::Error {
    fn from(error: &Error) -> errorpb::Error {
        let mut region_error = errorpb::Error { message: error.to_string(), ..errorpb::Error::default() };
        match error {
            Error::NotLeader { region_id, leader } => {
                region_error.not_leader = Some(errorpb::NotLeader { region_id: *region_id, leader: *leader });
            }
            Error::RegionNotFound(region_id) => {
                region_error.region_not_found = Some(errorpb::RegionNotFound { region_id: *region_id });
            }
            Error::KeyNotInRegion { key, region } => {
                region_error.key_not_in_region = Some(errorpb::KeyNotInRegion {
                    key: key.clone().into(),
                    region_id: region.id,
                    start_key: region.start_key.clone(),
                    end_key: region.end_key.clone(),
                });
            }
            Error::EpochNotMatch(current) => {
                region_error.epoch_not_match =
                    Some(errorpb::EpochNotMatch { current_regions: current.clone() });
            }
            Error::StaleCommand => region_error.stale_command = Some(errorpb::StaleCommand {}),
            Error::StoreNotMatch { request, actual } => {
                region_error.store_not_match =
                    Some(errorpb::StoreNotMatch { request_store_id: *request, actual_store_id: *actual });
            }
            Error::ServerIsBusy(reason) => {
                region_error.server_is_busy = Some(errorpb::ServerIsBusy {
                    reason: reason.clone(),
                    ..errorpb::ServerIsBusy::default()
                });
            }
            Error::DiskFull(store_id) => {
                let (store_id, reason) = (store_id.clone(), error.to_string());
                region_error.disk_full = Some(errorpb::DiskFull { store_id, reason });
            }
            Error::RaftEntryTooLarge { region_id, bytes } => {
                region_error.raft_entry_too_large =
                    Some(errorpb::RaftEntryTooLarge { region_id: *region_id, entry_size: *bytes });
            }
            Error::Invalid(_) | Error::Raft(_) | Error::Engine(_) | Error::Corrupt(_) => {}
        }
        region_error
    }
}
