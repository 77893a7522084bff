//! Commands: what is asked of a region.
//!
//! A command is made once, at the edge: of a client's request by [`Command::new`], of the bytes of a log entry by
//! [`Command::parse`]. What has become a [`Command`] has all its parts, and keys that an engine takes. Whether it suits a region,
//! now, is another question: see [`super::operation::check`].
//!
//! In the log, and wherever else it is bytes, a command is kvproto's `RaftCmdRequest`.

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

/// What is asked of a region, and by whom.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// For whom it is meant.
    pub header: CommandHeader,
    /// Checked by [`Command::new`], and made nowhere else.
    pub(in crate::raftstore) body: CommandBody,
}

/// For whom a command is meant, and what its sender believes of the region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommandHeader {
    /// Region. Never 0.
    pub region_id: RegionId,
    /// Its peer that is to take the command.
    pub peer: Peer,
    /// The region as the sender knows it. May be zero in a command that does not depend on it ([`EpochParts::NONE`]).
    pub epoch: RegionEpoch,
    /// Raft term that the sender knows; 0 if it knows none.
    pub term: u64,
    /// Names the command in the log for those who watch it; empty for all others.
    pub uuid: Bytes,
}

/// What is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandBody {
    /// Changes nothing. Never empty.
    Read(Vec<ReadOp>),
    /// Changes data: all of it, in this order, or nothing. Never empty.
    Write(Vec<Modify>),
    /// Changes how the region is kept.
    Admin(AdminCommand),
    /// Is answered by the peer that is asked, leader or not. Never an entry.
    Status(StatusQuestion),
}

/// One question about the data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadOp {
    /// The value of a key.
    Get {
        /// Where.
        cf: Cf,
        /// Key.
        key: Bytes,
    },
    /// A view of all data of the region.
    Snap,
}

/// A question that a peer answers by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusQuestion {
    /// Who leads?
    RegionLeader,
    /// What is the region?
    RegionDetail,
}

impl Command {
    /// A command, if it makes sense for some region.
    ///
    /// # Errors
    /// `RegionNotFound` for region 0. `Invalid` if the header names no peer, or no epoch although the command depends on it; if
    /// nothing is asked; for a key that no engine takes; for a log that is to be compacted up to an entry without a term.
    pub fn new(header: RaftRequestHeader, body: CommandBody) -> Result<Command> {
        check_body(&body)?;
        let RaftRequestHeader { region_id, peer, region_epoch, term, uuid, .. } = header;
        if region_id == 0 {
            return Err(Error::RegionNotFound(0));
        }
        let peer = peer.ok_or_else(|| invalid("the command names no peer"))?;
        let epoch = match region_epoch {
            None if body.epoch_parts() != EpochParts::NONE => {
                return Err(invalid("the request has no region epoch"));
            }
            known => known.unwrap_or_default(),
        };
        Ok(Command { header: CommandHeader { region_id, peer, epoch, term, uuid }, body })
    }

    /// The command that a `RaftCmdRequest` stands for.
    ///
    /// # Errors
    /// As [`Command::new`]; `Invalid` for what is incomplete, mixed, or of no kind that is built.
    pub fn parse(request: RaftCmdRequest) -> Result<Command> {
        let RaftCmdRequest { header, requests, admin_request, status_request } = request;
        let header = header.ok_or_else(|| invalid("the command has no header"))?;
        let body = match (admin_request, status_request) {
            (None, None) => parse_requests(requests)?,
            (Some(admin), None) if requests.is_empty() => CommandBody::Admin(AdminCommand::parse(admin)?),
            (None, Some(status)) if requests.is_empty() => CommandBody::Status(parse_status(&status)?),
            _ => return Err(invalid("an admin request, or a status request, goes alone")),
        };
        Command::new(header, body)
    }

    /// What is asked.
    pub fn body(&self) -> &CommandBody {
        &self.body
    }

    /// The command as it stands in the log.
    pub fn encode(&self) -> Vec<u8> {
        self.to_request().encode_to_vec()
    }

    /// The `RaftCmdRequest` that stands for this command. Keys and values are shared, not copied.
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
            CommandBody::Status(question) => {
                let cmd_type = StatusCmdType::from(*question).into();
                request.status_request = Some(StatusRequest { cmd_type, ..StatusRequest::default() });
            }
        }
        request
    }
}

/// What a command takes in memory beside what it asks for, in bytes: header, and who waits for the answer.
const OVERHEAD_BYTES: u64 = 256;

impl CommandBody {
    /// About how many bytes of its client's data the command holds in memory. 0 for what the store asks itself.
    pub fn bytes(&self) -> u64 {
        match self {
            CommandBody::Read(reads) => OVERHEAD_BYTES * reads.len() as u64,
            CommandBody::Write(writes) => OVERHEAD_BYTES + writes.iter().map(Modify::bytes).sum::<u64>(),
            CommandBody::Admin(_) | CommandBody::Status(_) => 0,
        }
    }

    /// A command may take effect only on the region that its sender meant: reads and writes depend on the range, a membership change
    /// on the members, a leader transfer and a split on both, log compaction, checksums and questions on neither.
    pub fn epoch_parts(&self) -> EpochParts {
        match self {
            CommandBody::Read(_) | CommandBody::Write(_) => EpochParts::RANGE,
            CommandBody::Admin(admin) => admin.epoch_parts(),
            CommandBody::Status(_) => EpochParts::NONE,
        }
    }
}

impl From<StatusQuestion> for StatusCmdType {
    fn from(question: StatusQuestion) -> StatusCmdType {
        match question {
            StatusQuestion::RegionLeader => StatusCmdType::RegionLeader,
            StatusQuestion::RegionDetail => StatusCmdType::RegionDetail,
        }
    }
}

fn check_body(body: &CommandBody) -> Result<()> {
    match body {
        CommandBody::Read(reads) if reads.is_empty() => Err(invalid("an empty command")),
        CommandBody::Write(writes) if writes.is_empty() => Err(invalid("an empty command")),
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

/// The states of regions are no data.
fn check_cf(cf: Cf) -> Result<()> {
    if Cf::DATA.contains(&cf) { Ok(()) } else { Err(no_family(cf.name())) }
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
        (false, false) => Err(invalid("reads and writes cannot go together")),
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
            Op::Read(ReadOp::Get { cf: family(&cf)?, key })
        }
        CmdType::Snap => Op::Read(ReadOp::Snap),
        CmdType::Put => {
            let PutRequest { cf, key, value } = request.put.ok_or_else(missing)?;
            Op::Write(Modify::Put { cf: family(&cf)?, key, value })
        }
        CmdType::Delete => {
            let DeleteRequest { cf, key } = request.delete.ok_or_else(missing)?;
            Op::Write(Modify::Delete { cf: family(&cf)?, key })
        }
        CmdType::DeleteRange => {
            let DeleteRangeRequest { cf, start_key, end_key } = request.delete_range.ok_or_else(missing)?;
            Op::Write(Modify::DeleteRange { cf: family(&cf)?, start: start_key, end: end_key })
        }
        CmdType::Invalid => return Err(invalid("a request of no kind")),
    })
}

fn parse_status(status: &StatusRequest) -> Result<StatusQuestion> {
    match status.cmd_type() {
        StatusCmdType::RegionLeader => Ok(StatusQuestion::RegionLeader),
        StatusCmdType::RegionDetail => Ok(StatusQuestion::RegionDetail),
        StatusCmdType::InvalidStatus => Err(invalid("a status command of no kind")),
    }
}

fn family(name: &str) -> Result<Cf> {
    Cf::of_client(name).ok_or_else(|| no_family(name))
}

fn no_family(name: &str) -> Error {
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
