//! Storage that is replicated through Raft: converts requests into raftstore commands, and their results into
//! storage results.

use std::sync::Arc;

use proto::kvrpcpb::Context;
use proto::raft_cmdpb::RaftRequestHeader;
use proto::{errorpb, metapb};

use super::region_reader::RegionReader;
use super::{Callback, Error, KeyRange, Modify, Reader, Result, Storage};
use crate::raftstore;
use crate::raftstore::command::{Command, CommandBody, ReadOp};
use crate::raftstore::context::Commands;
use crate::raftstore::msg::{self, CmdResult, Dropped, RaftCommand};

/// A storage on top of this store's regions. The context of each request selects the region.
pub struct RaftStorage {
    commands: Arc<dyn Commands>,
}

impl RaftStorage {
    /// Creates a storage that sends its commands to the raftstore through `commands`.
    pub fn new(commands: Arc<dyn Commands>) -> RaftStorage {
        RaftStorage { commands }
    }

    fn send(
        &self,
        context: &Context,
        guard_term: u64,
        body: CommandBody,
        on_result: impl FnOnce(Result<CmdResult>) + Send + 'static,
    ) {
        let command = match Command::new(header(context), body) {
            Ok(command) => command,
            Err(error) => return on_result(Err(errorpb::Error::from(&error).into())),
        };
        let callback = msg::Callback::new(move |result| on_result(to_storage_result(result)));
        self.commands.send_command(RaftCommand { command, guard_term, callback });
    }
}

impl Storage for RaftStorage {
    fn async_snapshot(&self, context: &Context, callback: Callback<Box<dyn Reader>>) {
        let snap = CommandBody::Read(vec![ReadOp::Snap]);
        self.send(context, 0, snap, |result| callback(result.and_then(reader)));
    }

    fn unconfirmed_snapshot(&self, context: &Context) -> Option<Box<dyn Reader>> {
        let snapshot = self.commands.unconfirmed_snapshot(context.region_id, context.region_epoch?)?;
        Some(Box::new(RegionReader::new(snapshot)))
    }

    fn async_write(&self, context: &Context, guard_term: u64, modifies: Vec<Modify>, callback: Callback<()>) {
        if modifies.is_empty() {
            return callback(Ok(()));
        }
        self.send(context, guard_term, CommandBody::Write(modifies), |result| callback(result.map(|_| ())));
    }

    fn writable_range(&self, context: &Context) -> Result<KeyRange> {
        let to_storage_error = |error: raftstore::Error| Error::from(errorpb::Error::from(&error));
        let region = self
            .commands
            .writable_region(context.region_id, context.region_epoch)
            .map_err(to_storage_error)?;
        let range = |region: &metapb::Region| KeyRange {
            start: region.start_key.clone(),
            end: region.end_key.clone(),
        };
        Ok(region.as_deref().map(range).unwrap_or_default())
    }
}

/// Converts a command's result into a storage result. If the callback was dropped without a response, the
/// outcome is undetermined.
fn to_storage_result(result: std::result::Result<CmdResult, Dropped>) -> Result<CmdResult> {
    let Ok(result) = result else {
        let reason =
            "the region has no leader, the store stopped, or a snapshot replaced the command's log entry";
        return Err(Error::Undetermined(reason.to_owned()));
    };
    match result.response.header.as_ref().and_then(|header| header.error.clone()) {
        Some(error) => Err(error.into()),
        None => Ok(result),
    }
}

fn reader(result: CmdResult) -> Result<Box<dyn Reader>> {
    let snapshot = result.snapshot.ok_or_else(|| {
        Error::Invalid("the raftstore's response to a read has no snapshot of the region's data".to_owned())
    })?;
    Ok(Box::new(RegionReader::new(snapshot)))
}

fn header(context: &Context) -> RaftRequestHeader {
    RaftRequestHeader {
        region_id: context.region_id,
        peer: context.peer,
        region_epoch: context.region_epoch,
        term: context.term,
        ..RaftRequestHeader::default()
    }
}
