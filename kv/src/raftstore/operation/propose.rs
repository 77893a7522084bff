//! Proposes commands to the Raft log.
//!
//! # Propose
//! The leader validates the command, and appends it to its log if it needs an entry. It sends the callback to
//! the apply FSM with the entry's index and term, before the entry itself gets there.
//!
//! # Apply
//! See [`super::apply_committed`].
//!
//! # After apply
//! The apply FSM sends the response, so the peer FSM has nothing more to do.

use proto::metapb::RegionEpoch;
use proto::raft_cmdpb::RaftRequestHeader;

use crate::config::{RaftStoreConfig, ReadMode};
use crate::raftstore::cmd_resp;
use crate::raftstore::command::{AdminCommand, Command, CommandBody};
use crate::raftstore::context::StoreContext;
use crate::raftstore::error::{Error, Result};
use crate::raftstore::msg::{ApplyMsg, Callback, Proposal, RaftCommand};
use crate::raftstore::peer::Peer;
use crate::raftstore::reads::PendingRead;

impl Peer {
    /// Proposes a command, or responds immediately if it is rejected or needs no log entry. Its callback is
    /// called exactly once, either now or when the outcome is known.
    pub fn propose_raft_command(&mut self, ctx: &StoreContext, command: RaftCommand) {
        let RaftCommand { command, guard_term, callback } = command;
        if let Err(rejection) = self.pre_propose(ctx, &command, guard_term) {
            return self.refuse(callback, &with_siblings(ctx, command.header.epoch, rejection));
        }
        match command.body {
            CommandBody::Read(reads) if self.may_read_without_entry(ctx) => {
                self.pending_reads.push(PendingRead { header: command.header, reads, callback });
            }
            CommandBody::Admin(AdminCommand::TransferLeader { to }) => {
                self.propose_transfer_leader(to, callback);
            }
            CommandBody::Admin(AdminCommand::ChangePeer(change)) => {
                self.propose_change_peer(&command, change, callback);
            }
            CommandBody::Admin(AdminCommand::Split(ref split)) => {
                self.propose_split(&ctx.config, &command, split, callback);
                self.size.on_split_proposed(self.raft_group.last_index());
            }
            CommandBody::Read(_) | CommandBody::Write(_) | CommandBody::Admin(_) => {
                self.propose_normal(&ctx.config, &command, callback);
            }
            CommandBody::Status(query) => callback.respond(self.status_response(query)),
        }
    }

    /// Checks that this peer may accept `command` now. A status request only has to reach the right store,
    /// but all other commands must reach the leader. If `guard_term` is not 0, it must equal the current Raft
    /// term. A write also needs enough free disk space.
    fn pre_propose(&self, ctx: &StoreContext, command: &Command, guard_term: u64) -> Result<()> {
        if let CommandBody::Status(_) = command.body {
            return self.check_store_id(ctx, &command.header);
        }
        if !self.is_alive() {
            return Err(Error::RegionNotFound(self.region_id()));
        }
        self.pre_propose_raft_command(ctx, command)?;
        self.check_no_shutdown_transfer()?;
        if guard_term != 0 && guard_term != self.term() {
            return Err(Error::StaleCommand);
        }
        if let CommandBody::Write(modifies) = &command.body {
            self.check_disk_space_for(ctx, modifies)?;
        }
        Ok(())
    }

    /// Returns whether a read may bypass the log, by using read index or the lease.
    fn may_read_without_entry(&self, ctx: &StoreContext) -> bool {
        match ctx.config.read_mode {
            _ if !self.knows_all() => false,
            ReadMode::Log => false,
            ReadMode::Index | ReadMode::Lease => true,
        }
    }

    /// Proposes `command` as a log entry. Records `callback` with the index and term of that entry, for the
    /// apply FSM.
    ///
    /// If the command cannot be proposed, responds immediately with an error. The error is
    /// `RaftEntryTooLarge` if the encoded command is longer than `raft_entry_bytes_max`. If Raft rejects the
    /// proposal, `Peer::proposal_refused` converts its error.
    pub fn propose_normal(&mut self, config: &RaftStoreConfig, command: &Command, callback: Callback) {
        let data = command.encode();
        let bytes = data.len() as u64;
        if bytes > config.raft_entry_bytes_max {
            let region_id = self.region_id();
            return self.refuse(callback, &Error::RaftEntryTooLarge { region_id, bytes });
        }
        self.propose_entry(data, callback);
    }

    /// Proposes an admin command that the store itself has issued. No callback waits for its result.
    pub fn propose_own(&mut self, ctx: &StoreContext, admin: AdminCommand) {
        let (region_id, peer) = (self.region_id(), Some(self.peer()));
        let region_epoch = self.region().region_epoch;
        let header = RaftRequestHeader { region_id, peer, region_epoch, ..RaftRequestHeader::default() };
        match Command::new(header, CommandBody::Admin(admin)) {
            Ok(command) => self.propose_normal(&ctx.config, &command, Callback::none()),
            Err(error) => log::warn!("{} cannot propose an admin command: {error}", self.tag()),
        }
    }

    /// Converts Raft's error for a rejected proposal into the error for the client.
    pub fn proposal_refused(&self, error: raft::Error) -> Error {
        match error {
            // A leader transfer is in progress. Clients retry after `NotLeader`, but some give up after
            // `ServerIsBusy`.
            raft::Error::ProposalDropped if self.is_leader() => {
                Error::NotLeader { region_id: self.region_id(), leader: None }
            }
            raft::Error::ProposalDropped => self.not_leader(),
            raft::Error::TooMuchUncommitted(_) | raft::Error::ConfChangePending(_) => {
                Error::ServerIsBusy(error.to_string())
            }
            other => Error::Raft(other),
        }
    }

    /// Responds to a command with `error` and the current term.
    pub fn refuse(&self, callback: Callback, error: &Error) {
        callback.respond(cmd_resp::new_error(error, self.term()));
    }

    /// Sends the callbacks of newly proposed commands to the apply FSM. This runs before committed entries
    /// are sent to that FSM, so that each callback arrives before its entry.
    pub fn send_proposals(&mut self, ctx: &StoreContext) {
        if self.apply_proposals.is_empty() {
            return;
        }
        let proposals: Vec<Proposal> = std::mem::take(&mut self.apply_proposals);
        let sent = ctx.mailboxes.force_send_apply(self.region_id(), ApplyMsg::Proposals(proposals));
        if let Err(unsent) = sent
            && let ApplyMsg::Proposals(proposals) = unsent.into_inner()
        {
            // The entries are already in the log, and may still be committed by other peers.
            proposals.into_iter().for_each(|proposal| proposal.callback.outcome_unknown());
        }
    }
}

/// If `rejection` is an `EpochNotMatch` error, adds to it the neighboring regions that may have been split
/// off since `request_epoch`, the epoch that the client sent. The client can then update its region cache for
/// all of them. Returns any other error unchanged.
fn with_siblings(ctx: &StoreContext, request_epoch: RegionEpoch, rejection: Error) -> Error {
    match rejection {
        Error::EpochNotMatch(regions) => {
            let meta = ctx.lock_meta();
            Error::EpochNotMatch(
                regions.iter().flat_map(|region| meta.regions_since(request_epoch, region)).collect(),
            )
        }
        other => other,
    }
}
