//! Commands, which are the validated requests that a region executes.
//!
//! A command is validated once, when it is built: by [`Command::new`] from a client's request, or by
//! [`Command::parse`] from a log entry. So a [`Command`] has all required fields, and only keys that the
//! storage engine accepts. Whether it matches the region's current epoch and range is checked separately, in
//! [`super::operation::check`].
//!
//! In the Raft log and in any other serialized form, a command is kvproto's `RaftCmdRequest`.

mod admin;
mod check;

use bytes::Bytes;
use prost::Message as _;
use proto::metapb::{Peer, RegionEpoch};
use proto::raft_cmdpb::{
    CmdType, DeleteRangeRequest, DeleteRequest, GetRequest, PutRequest, RaftCmdRequest, RaftRequestHeader,
    Request, SnapRequest, StatusCmdType, StatusRequest,
};

pub use self::admin::{AdminCommand, ChangePeer, Cut, Split};
pub use self::check::EpochParts;
use self::check::{check_key, invalid, missing};
use super::RegionId;
use super::error::{Error, Result};
use crate::engine::Cf;
use crate::modify::Modify;

/// A validated request to a region: a read, a write, an admin command or a status query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The region and the peer that the command is addressed to.
    pub header: CommandHeader,
    /// The requested operation. It is not public, so that [`Command::new`] has always validated it.
    pub(in crate::raftstore) body: CommandBody,
}

/// The target of a command, with the region epoch and the Raft term that its sender knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommandHeader {
    /// Id of the target region. Never 0.
    pub region_id: RegionId,
    /// The peer that should handle the command.
    pub peer: Peer,
    /// The region epoch that the sender knows. It may be zero if the command does not depend on the epoch
    /// ([`EpochParts::NONE`]).
    pub epoch: RegionEpoch,
    /// Raft term that the sender knows; 0 if it knows none.
    pub term: u64,
    /// An optional id by which observers can recognize the command in the log. Usually empty.
    pub uuid: Bytes,
}

/// The operation that a command requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandBody {
    /// One or more reads.
    Read(Vec<ReadOp>),
    /// One or more writes, which are applied atomically and in order.
    Write(Vec<Modify>),
    /// An admin command, such as a split, a membership change or a log compaction.
    Admin(AdminCommand),
    /// A status query. Any peer, leader or not, responds to it directly, without a log entry.
    Status(StatusQuestion),
}

/// A single read within a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadOp {
    /// Reads the value of a key.
    Get {
        /// The column family to read from.
        cf: Cf,
        /// The key to read.
        key: Bytes,
    },
    /// Takes a consistent view (an engine snapshot) of all data of the region.
    Snap,
}

/// A status query, which a peer responds to from its local state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusQuestion {
    /// Asks for the region's leader.
    RegionLeader,
    /// Asks for the region's metadata and its leader.
    RegionDetail,
}

impl Command {
    /// Builds a command, with the checks that do not depend on the state of a region.
    ///
    /// # Errors
    /// `RegionNotFound` if the region id is 0. `Invalid` in these cases:
    /// - The header has no peer, or has no epoch although the command depends on it.
    /// - The command contains no request.
    /// - The storage engine would reject a key, or the column family does not hold user data.
    /// - An admin command has invalid arguments, such as a log compaction with term 0.
    pub fn new(header: RaftRequestHeader, body: CommandBody) -> Result<Command> {
        check_body(&body)?;
        let RaftRequestHeader { region_id, peer, region_epoch, term, uuid, .. } = header;
        if region_id == 0 {
            return Err(Error::RegionNotFound(0));
        }
        let peer = peer.ok_or_else(|| {
            invalid("the command's header has no peer: it must name the replica that the command is sent to")
        })?;
        let epoch = match region_epoch {
            None if body.epoch_parts() != EpochParts::NONE => {
                return Err(invalid("the request has no region epoch"));
            }
            epoch => epoch.unwrap_or_default(),
        };
        Ok(Command { header: CommandHeader { region_id, peer, epoch, term, uuid }, body })
    }

    /// Converts a `RaftCmdRequest` to a command, and validates it.
    ///
    /// # Errors
    /// The errors of [`Command::new`]. Also `Invalid` if the request is incomplete, has an unsupported type,
    /// or mixes reads, writes, admin requests and status requests.
    pub fn parse(request: RaftCmdRequest) -> Result<Command> {
        let RaftCmdRequest { header, requests, admin_request, status_request } = request;
        let header = header.ok_or_else(|| invalid("the command has no header"))?;
        let body = match (admin_request, status_request) {
            (None, None) => parse_requests(requests)?,
            (Some(admin), None) if requests.is_empty() => CommandBody::Admin(AdminCommand::parse(admin)?),
            (None, Some(status)) if requests.is_empty() => CommandBody::Status(parse_status(&status)?),
            _ => {
                return Err(invalid(
                    "an admin request or a status request cannot be combined with other requests in one \
                 command",
                ));
            }
        };
        Command::new(header, body)
    }

    /// Returns the operation that the command requests.
    pub fn body(&self) -> &CommandBody {
        &self.body
    }

    /// Serializes the command as the data of a log entry.
    pub fn encode(&self) -> Vec<u8> {
        self.to_request().encode_to_vec()
    }

    /// Converts the command to a `RaftCmdRequest`. Keys and values are shared, not copied.
    pub fn to_request(&self) -> RaftCmdRequest {
        let CommandHeader { region_id, peer, epoch, term, uuid } = &self.header;
        let needs_epoch = self.body.epoch_parts() != EpochParts::NONE || *epoch != RegionEpoch::default();
        let header = RaftRequestHeader {
            region_id: *region_id,
            peer: Some(*peer),
            region_epoch: needs_epoch.then_some(*epoch),
            term: *term,
            uuid: uuid.clone(),
        };
        let mut request = RaftCmdRequest { header: Some(header), ..RaftCmdRequest::default() };
        match &self.body {
            CommandBody::Read(reads) => request.requests = reads.iter().map(read_request).collect(),
            CommandBody::Write(writes) => request.requests = writes.iter().map(write_request).collect(),
            CommandBody::Admin(admin) => request.admin_request = Some(admin.to_request()),
            CommandBody::Status(query) => {
                let cmd_type = StatusCmdType::from(*query).into();
                request.status_request = Some(StatusRequest { cmd_type, ..StatusRequest::default() });
            }
        }
        request
    }
}

/// The estimated memory use of a command's header and callback, in bytes.
const OVERHEAD_BYTES: u64 = 256;

impl CommandBody {
    /// Returns the approximate memory use of a read or write command in bytes, or 0 for admin and status
    /// commands.
    pub fn bytes(&self) -> u64 {
        match self {
            CommandBody::Read(reads) => OVERHEAD_BYTES * reads.len() as u64,
            CommandBody::Write(writes) => OVERHEAD_BYTES + writes.iter().map(Modify::bytes).sum::<u64>(),
            CommandBody::Admin(_) | CommandBody::Status(_) => 0,
        }
    }

    /// Returns the parts of the region epoch that must match for the command to take effect:
    /// - Reads and writes depend on the range (`version`).
    /// - A membership change depends on the members (`conf_ver`).
    /// - A leader transfer and a split depend on both.
    /// - Log compaction, consistency checks and status queries depend on neither.
    pub fn epoch_parts(&self) -> EpochParts {
        match self {
            CommandBody::Read(_) | CommandBody::Write(_) => EpochParts::RANGE,
            CommandBody::Admin(admin) => admin.epoch_parts(),
            CommandBody::Status(_) => EpochParts::NONE,
        }
    }
}

impl From<StatusQuestion> for StatusCmdType {
    fn from(query: StatusQuestion) -> StatusCmdType {
        match query {
            StatusQuestion::RegionLeader => StatusCmdType::RegionLeader,
            StatusQuestion::RegionDetail => StatusCmdType::RegionDetail,
        }
    }
}

fn check_body(body: &CommandBody) -> Result<()> {
    match body {
        CommandBody::Read(reads) if reads.is_empty() => Err(invalid("the command contains no requests")),
        CommandBody::Write(writes) if writes.is_empty() => Err(invalid("the command contains no requests")),
        CommandBody::Read(reads) => reads.iter().try_for_each(|read| match read {
            ReadOp::Get { cf, key } => check_cf(*cf).and_then(|()| check_key(key)),
            ReadOp::Snap => Ok(()),
        }),
        CommandBody::Write(writes) => writes.iter().try_for_each(|write| match write {
            Modify::Put { cf, key, .. } | Modify::Delete { cf, key } => {
                check_cf(*cf).and_then(|()| check_key(key))
            }
            Modify::DeleteRange { cf, .. } => check_cf(*cf),
        }),
        CommandBody::Admin(admin) => admin.check(),
        CommandBody::Status(_) => Ok(()),
    }
}

/// Checks that `cf` holds user data. Commands must not access the column family that stores region states.
fn check_cf(cf: Cf) -> Result<()> {
    if Cf::DATA.contains(&cf) { Ok(()) } else { Err(unknown_cf(cf.name())) }
}

fn parse_requests(requests: Vec<Request>) -> Result<CommandBody> {
    let (mut reads, mut writes) = (Vec::new(), Vec::new());
    for request in requests {
        match parse_request(request)? {
            Op::Read(read) => reads.push(read),
            Op::Write(write) => writes.push(write),
        }
    }
    match (reads.is_empty(), writes.is_empty()) {
        (_, true) => Ok(CommandBody::Read(reads)),
        (true, false) => Ok(CommandBody::Write(writes)),
        (false, false) => Err(invalid("one command cannot contain both reads and writes")),
    }
}

enum Op {
    Read(ReadOp),
    Write(Modify),
}

fn parse_request(request: Request) -> Result<Op> {
    Ok(match request.cmd_type() {
        CmdType::Get => {
            let GetRequest { cf, key } = request.get.ok_or_else(missing)?;
            Op::Read(ReadOp::Get { cf: parse_cf(&cf)?, key })
        }
        CmdType::Snap => Op::Read(ReadOp::Snap),
        CmdType::Put => {
            let PutRequest { cf, key, value } = request.put.ok_or_else(missing)?;
            Op::Write(Modify::Put { cf: parse_cf(&cf)?, key, value })
        }
        CmdType::Delete => {
            let DeleteRequest { cf, key } = request.delete.ok_or_else(missing)?;
            Op::Write(Modify::Delete { cf: parse_cf(&cf)?, key })
        }
        CmdType::DeleteRange => {
            let DeleteRangeRequest { cf, start_key, end_key } = request.delete_range.ok_or_else(missing)?;
            Op::Write(Modify::DeleteRange { cf: parse_cf(&cf)?, start: start_key, end: end_key })
        }
        CmdType::Invalid => return Err(invalid("a request in the command has no valid cmd_type")),
    })
}

fn parse_status(status: &StatusRequest) -> Result<StatusQuestion> {
    match status.cmd_type() {
        StatusCmdType::RegionLeader => Ok(StatusQuestion::RegionLeader),
        StatusCmdType::RegionDetail => Ok(StatusQuestion::RegionDetail),
        StatusCmdType::InvalidStatus => Err(invalid("the status request has no valid cmd_type")),
    }
}

fn parse_cf(name: &str) -> Result<Cf> {
    Cf::of_client(name).ok_or_else(|| unknown_cf(name))
}

fn unknown_cf(name: &str) -> Error {
    invalid(&format!("there is no column family {name:?}"))
}

fn read_request(read: &ReadOp) -> Request {
    match read {
        ReadOp::Get { cf, key } => Request {
            cmd_type: CmdType::Get.into(),
            get: Some(GetRequest { cf: cf.name().to_owned(), key: key.clone() }),
            ..Request::default()
        },
        ReadOp::Snap => Request {
            cmd_type: CmdType::Snap.into(),
            snap: Some(SnapRequest::default()),
            ..Request::default()
        },
    }
}

fn write_request(write: &Modify) -> Request {
    let mut request = Request::default();
    match write {
        Modify::Put { cf, key, value } => {
            request.cmd_type = CmdType::Put.into();
            let cf = cf.name().to_owned();
            request.put = Some(PutRequest { cf, key: key.clone(), value: value.clone() });
        }
        Modify::Delete { cf, key } => {
            request.cmd_type = CmdType::Delete.into();
            request.delete = Some(DeleteRequest { cf: cf.name().to_owned(), key: key.clone() });
        }
        Modify::DeleteRange { cf, start, end } => {
            request.cmd_type = CmdType::DeleteRange.into();
            let (start_key, end_key) = (start.clone(), end.clone());
            request.delete_range = Some(DeleteRangeRequest { cf: cf.name().to_owned(), start_key, end_key });
        }
    }
    request
}

#[cfg(test)]
mod tests;
