//! Validates a command before it is proposed, so that the client gets an error immediately. The epoch and the
//! key range can change afterwards, so they are checked again when the command is applied.

use proto::metapb::Region;

use crate::modify::Modify;
use crate::raftstore::command::{Command, CommandBody, CommandHeader, ReadOp};
use crate::raftstore::context::StoreContext;
use crate::raftstore::error::{Error, Result};
use crate::raftstore::meta::region::{check_end_key_in_region, check_key_in_region, check_region_epoch};
use crate::raftstore::peer::Peer;

impl Peer {
    /// Checks that this peer may propose `command`, and that the command's header matches the current state.
    ///
    /// # Errors
    /// The error tells the client which of its assumptions is wrong. If several are, the highest row wins.
    ///
    /// | error | meaning |
    /// |---|---|
    /// | `StoreNotMatch` | The command is for another store. |
    /// | `NotLeader` | This peer is not the leader. The error names the leader if it is known. |
    /// | `EpochNotMatch` | The command is for another peer. |
    /// | `StaleCommand` | The sender gave a term, and it is more than one behind this peer's. |
    /// | `EpochNotMatch` | The epoch differs from the region's in a part that the command depends on. |
    /// | `KeyNotInRegion` | The command reads or writes a key outside the region. |
    ///
    /// Each `EpochNotMatch` carries the current region.
    pub fn pre_propose_raft_command(&self, ctx: &StoreContext, command: &Command) -> Result<()> {
        let header = &command.header;
        self.check_store_id(ctx, header)?;
        if !self.is_leader() {
            return Err(self.not_leader());
        }
        self.check_peer_id(header)?;
        self.check_term(header)?;
        check_region_epoch(header.epoch, command.body.epoch_parts(), self.region(), true)?;
        check_keys(&command.body, self.region())
    }

    /// Returns a `NotLeader` error, which names the leader if it is known.
    pub fn not_leader(&self) -> Error {
        Error::NotLeader { region_id: self.region_id(), leader: self.get_peer_from_cache(self.leader_id()) }
    }

    /// Checks that the command is for this store.
    ///
    /// # Errors
    /// `StoreNotMatch`.
    pub fn check_store_id(&self, ctx: &StoreContext, header: &CommandHeader) -> Result<()> {
        let (request, actual) = (header.peer.store_id, ctx.store_id);
        if request == actual { Ok(()) } else { Err(Error::StoreNotMatch { request, actual }) }
    }

    /// Checks that the command is addressed to this peer. If it names another peer id, its sender has a
    /// different member list for the region, so the error is `EpochNotMatch`.
    fn check_peer_id(&self, header: &CommandHeader) -> Result<()> {
        if header.peer.id == self.peer_id() {
            return Ok(());
        }
        Err(Error::EpochNotMatch(vec![Region::clone(self.region())]))
    }

    fn check_term(&self, header: &CommandHeader) -> Result<()> {
        if is_term_stale(header.term, self.term()) { Err(Error::StaleCommand) } else { Ok(()) }
    }
}

/// Returns whether a sender whose term is `request_term` is more than one term behind `current`. A sender
/// that is one term behind has only just missed an election, so its command is still accepted. A
/// `request_term` of 0 means that the sender gave no term.
pub fn is_term_stale(request_term: u64, current: u64) -> bool {
    // Subtract instead of adding, because the sender's term could overflow.
    request_term > 0 && current.saturating_sub(request_term) > 1
}

/// Checks that all keys of a command are in `region`. The result depends only on the arguments, so it is the
/// same on every replica.
///
/// # Errors
/// `KeyNotInRegion`.
pub fn check_keys(body: &CommandBody, region: &Region) -> Result<()> {
    match body {
        CommandBody::Read(reads) => check_reads(reads, region),
        CommandBody::Write(writes) => writes.iter().try_for_each(|write| check_write(write, region)),
        CommandBody::Admin(_) | CommandBody::Status(_) => Ok(()),
    }
}

/// Checks that all keys to be read are in `region`.
///
/// # Errors
/// `KeyNotInRegion`.
pub fn check_reads(reads: &[ReadOp], region: &Region) -> Result<()> {
    reads.iter().try_for_each(|read| match read {
        ReadOp::Get { key, .. } => check_key_in_region(key, region),
        ReadOp::Snap => Ok(()),
    })
}

/// Checks that the key or range of `write` is in `region`.
///
/// # Errors
/// `KeyNotInRegion`.
pub fn check_write(write: &Modify, region: &Region) -> Result<()> {
    match write {
        Modify::Put { key, .. } | Modify::Delete { key, .. } => check_key_in_region(key, region),
        Modify::DeleteRange { start, end, .. } => {
            check_key_in_region(start, region)?;
            check_end_key_in_region(end, region)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_term_is_stale_only_if_at_least_two_terms_behind() {
        let stale = [(1, 3), (1, u64::MAX), (u64::MAX - 2, u64::MAX)];
        let not_stale =
            [(0, 9), (2, 3), (3, 3), (9, 3), (u64::MAX, 3), (u64::MAX, u64::MAX), (u64::MAX - 1, u64::MAX)];
        assert!(stale.iter().all(|(request_term, current)| is_term_stale(*request_term, *current)));
        assert!(not_stale.iter().all(|(request_term, current)| !is_term_stale(*request_term, *current)));
    }
}
