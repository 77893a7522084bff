//! The types with which the simulation reports a store's side effects to the checker.

use bytes::Bytes;
use proto::raft_cmdpb::RaftCmdRequest;

/// Virtual time, in microseconds since the start of the run.
pub type Micros = u64;

/// The id of a command. It is unique within a run, and never 0.
pub type CommandId = u64;

/// One of the two databases of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Db {
    /// The store's Raft database (raftdb), which holds each region's Raft log and Raft state.
    Raft,
    /// The data, apply states and region states.
    Kv,
}

impl Db {
    /// Returns the database's name as the book spells it: `raftdb` or `kvdb`.
    pub fn name(self) -> &'static str {
        match self {
            Db::Raft => "raftdb",
            Db::Kv => "kvdb",
        }
    }
}

/// A snapshot file of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotFile {
    /// The id of the snapshot's region.
    pub region_id: u64,
    /// The term of the last log entry that the snapshot covers.
    pub term: u64,
    /// The index of the last log entry that the snapshot covers.
    pub index: u64,
    /// True if the file was received from another store, and false if it was generated here for sending.
    pub received: bool,
}

/// An operation on a snapshot file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileEvent {
    /// The store opens the file to send or install it.
    Opened,
    /// The store closes a snapshot file that it had opened for reading, whether or not reading succeeded.
    Closed,
    /// The store deletes the file.
    Deleted,
}

/// Encodes `id` for the `uuid` field of a command's header, by which the checker recognises the command in
/// the log.
pub fn stamp(id: CommandId) -> Bytes {
    Bytes::copy_from_slice(&id.to_be_bytes())
}

/// Returns the id in a command's header, or `None` if it has none, like the commands that a store proposes on
/// its own.
pub fn stamped(request: &RaftCmdRequest) -> Option<CommandId> {
    let uuid = &request.header.as_ref()?.uuid;
    Some(u64::from_be_bytes(uuid.as_ref().try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use proto::raft_cmdpb::RaftRequestHeader;

    use super::*;

    #[test]
    fn command_id_round_trips_and_is_absent_from_untagged_requests() {
        let mut request = RaftCmdRequest { header: Some(RaftRequestHeader::default()), ..Default::default() };
        assert_eq!(stamped(&request), None);
        request.header.get_or_insert_default().uuid = stamp(258);
        assert_eq!(stamped(&request), Some(258));
        assert_eq!(stamped(&RaftCmdRequest::default()), None);
    }
}
