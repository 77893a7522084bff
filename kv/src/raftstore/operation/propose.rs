//! How a command gets into the log.
//!
//! # Propose
//! The command is checked, and if it needs an entry, it becomes an entry of the leader's log. Its callback goes
//! to the apply side together with the place that the entry got, ahead of the entry itself.
//!
//! # Apply
//! [`super::apply_committed`].
//!
//! # After apply
//! The apply side answers; nothing is left to do here.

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
    /// Handles a command: answers it at once if it cannot be proposed or needs no entry, or proposes it. Its callback is
    /// called exactly once, now or when the entry's fate is known.
    pub fn propose_raft_command(&mut self, ctx: &StoreContext, command: RaftCommand) {
        let RaftCommand { command, guard_term, callback } = command;
        if let Err(refusal) = self.pre_propose(ctx, &command, guard_term) {
            return self.refuse(callback, &with_siblings(ctx, command.header.epoch, refusal));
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
            CommandBody::Status(question) => callback.respond(self.answer_status(question)),
        }
    }

    /// Checks a command. A question is only for this store; everything else is for its leader.
    fn pre_propose(&self, ctx: &StoreContext, command: &Command, guard_term: u64) -> Result<()> {
        if let CommandBody::Status(_) = command.body {
            return self.check_store_id(ctx, &command.header);
        }
        if !self.is_alive() {
            return Err(Error::RegionNotFound(self.region_id()));
        }
        self.pre_propose_raft_command(ctx, command)?;
        self.check_not_handing_over()?;
        if guard_term != 0 && guard_term != self.term() {
            return Err(Error::StaleCommand);
        }
        if let CommandBody::Write(_) = command.body {
            self.check_room(ctx)?;
        }
        Ok(())
    }

    /// Whether a quorum's word, or the lease, makes a read safe that has no entry of its own.
    fn may_read_without_entry(&self, ctx: &StoreContext) -> bool {
        match ctx.config.read_mode {
            _ if !self.knows_all() => false,
            ReadMode::Log => false,
            ReadMode::Index | ReadMode::Lease => true,
        }
    }

    /// Proposes `command` as an entry of the log, and keeps `callback` with the place that the entry has got, for the apply
    /// side. If it cannot be proposed, answers it at once: `RaftEntryTooLarge` if its encoding is longer than
    /// `raft_entry_bytes_max`, else what `Peer::proposal_refused` makes of Raft's error.
    pub fn propose_normal(&mut self, config: &RaftStoreConfig, command: &Command, callback: Callback) {
        let data = command.encode();
        let bytes = data.len() as u64;
        if bytes > config.raft_entry_bytes_max {
            let region_id = self.region_id();
            return self.refuse(callback, &Error::RaftEntryTooLarge { region_id, bytes });
        }
        if let Err(error) = self.raft_group.propose(data) {
            let refusal = self.proposal_refused(error);
            return self.refuse(callback, &refusal);
        }
        // Read after the proposal: the entry is the last one now. Its term says later whether it stayed in its place.
        let (index, term) = (self.raft_group.last_index(), self.raft_group.term());
        self.apply_proposals.push(Proposal { index, term, callback });
    }

    /// Proposes a command of the store itself. Whether it comes to anything is for nobody to hear.
    pub fn propose_own(&mut self, ctx: &StoreContext, admin: AdminCommand) {
        let (region_id, peer) = (self.region_id(), Some(self.peer()));
        let region_epoch = self.region().region_epoch;
        let header = RaftRequestHeader { region_id, peer, region_epoch, ..RaftRequestHeader::default() };
        match Command::new(header, CommandBody::Admin(admin)) {
            Ok(command) => self.propose_normal(&ctx.config, &command, Callback::none()),
            Err(error) => log::warn!("{} proposes nothing: {error}", self.tag()),
        }
    }

    /// What a client is told when Raft refuses its proposal.
    pub(super) fn proposal_refused(&self, error: raft::Error) -> Error {
        match error {
            // It is handing over. Clients look again in a moment; some of them give up on whoever says that he is busy.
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

    /// Answers a command with an error, in the current term.
    pub fn refuse(&self, callback: Callback, error: &Error) {
        callback.respond(cmd_resp::new_error(error, self.term()));
    }

    /// Hands the proposals of this round to the apply side. Called before the round's committed entries are, so that a
    /// callback is always there before its entry.
    pub fn send_proposals(&mut self, ctx: &StoreContext) {
        if self.apply_proposals.is_empty() {
            return;
        }
        let proposals = std::mem::take(&mut self.apply_proposals);
        let sent = ctx.mailboxes.force_send_apply(self.region_id(), ApplyMsg::Proposals(proposals));
        if let Err(unsent) = sent
            && let ApplyMsg::Proposals(proposals) = unsent.into_inner()
        {
            // They are in the log, and perhaps in those of others.
            proposals.into_iter().for_each(|proposal| proposal.callback.outcome_unknown());
        }
    }
}

/// A client that knows an old region learns with it what was split off since.
fn with_siblings(ctx: &StoreContext, known: RegionEpoch, refusal: Error) -> Error {
    match refusal {
        Error::EpochNotMatch(regions) => {
            let meta = ctx.lock_meta();
            Error::EpochNotMatch(
                regions.iter().flat_map(|region| meta.regions_since(known, region)).collect(),
            )
        }
        other => other,
    }
}
