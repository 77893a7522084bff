//! Applies committed entries to the data.
//!
//! # Propose
//! See [`super::propose`].
//!
//! # Apply
//! [`Apply::handle_committed_entries`] executes each entry once and in order. It adds the entry's changes to
//! a write batch, which is shared by all regions that are applied together. The client gets its response
//! after that batch is written.
//!
//! # After apply
//! [`Peer::on_apply_res`] updates the peer's applied index, and handles the results of admin commands.

use prost::Message as _;
use proto::eraftpb::{ConfChange, Entry, EntryType};
use proto::raft_cmdpb::RaftCmdRequest;

use crate::raftstore::apply::{Apply, ApplyContext};
use crate::raftstore::cmd_resp;
use crate::raftstore::command::{AdminCommand, Command, CommandBody};
use crate::raftstore::context::{StoreContext, StoreEvent};
use crate::raftstore::error::{Error, Result};
use crate::raftstore::meta::region::check_region_epoch;
use crate::raftstore::msg::{ApplyMsg, ApplyRes, Callback, CmdResult, ExecResult, Proposal, Registration};
use crate::raftstore::peer::Peer;
use crate::raftstore::ticker::PeerTick;

impl Apply {
    /// Queues the callbacks of newly proposed commands.
    pub fn handle_proposals(&mut self, proposals: Vec<Proposal>) {
        proposals.into_iter().for_each(|proposal| self.proposals.push(proposal));
    }

    /// Applies committed entries in order, and queues the responses to their commands. `term` is the peer's
    /// current Raft term.
    ///
    /// - A new leader's empty entry changes no data.
    /// - Any other entry holds an encoded `RaftCmdRequest`: a write, a read or an admin command
    ///   (`exec_admin`). From part 3B on, an `EntryConfChange` holds a `ConfChange`, whose `context` is that
    ///   request.
    /// - A command is rejected if `Command::parse` or its execution returns an error, or if its epoch does
    ///   not match in the parts that `CommandBody::epoch_parts` names. `EpochNotMatch` carries the current
    ///   region. A rejected command changes only the applied index, and does so on every replica.
    /// - The batch is written before a command that deletes a range, because that deletion reads the engine.
    /// - For a write or a get whose keys are all in the region, the epoch check is a convention.
    /// - The store stops (`ctx.store.fatal`) if the entry is not valid protobuf, or if the execution returns
    ///   `Error::Engine`.
    pub fn handle_committed_entries(&mut self, ctx: &mut ApplyContext, term: u64, entries: Vec<Entry>) {
        self.set_term(term);
        // Only a membership change can remove this peer.
        for entries in entries.split_inclusive(|entry| entry.entry_type() == EntryType::EntryConfChange) {
            if ctx.store.fatal.is_stopped() || self.is_removed() {
                return;
            }
            self.apply_entries(ctx, entries);
        }
    }

    /// Applies committed `entries`, each once and in order.
    ///
    /// Their changes share the round's batch, which is written when the round ends. To bound the memory, the batch
    /// is also written once it has reached the option `apply_batch_bytes_max`. A power failure after any write
    /// must leave exactly the changes of the entries up to the applied index.
    fn apply_entries(&mut self, ctx: &mut ApplyContext, entries: &[Entry]) {
        for entry in entries {
            self.apply_entry(ctx, entry);
            if ctx.batch.bytes() >= ctx.store.config.apply_batch_bytes_max {
                self.flush(ctx);
            }
        }
    }

    /// Executes one entry, and then advances the applied index to it (`set_applied`). The order matters,
    /// because the batch may be written during the execution, and kvdb must never claim an entry whose
    /// changes it lacks. [`Apply::handle_committed_entries`] defines the effect and the result of an entry.
    ///
    /// The command that waits for exactly this entry gets the result, once the batch is written. Commands
    /// that this entry proves to be overwritten get `StaleCommand`.
    fn apply_entry(&mut self, ctx: &mut ApplyContext, entry: &Entry) {
        let expected = self.applied_index() + 1;
        assert_eq!(entry.index, expected, "{}: the entry does not follow the applied index", self.tag());
        let waiting = self.proposals.resolve(entry.index, entry.term);
        for callback in waiting.stale {
            ctx.answer(callback, self.refuse(&Error::StaleCommand));
        }
        let result = self.exec_entry(ctx, entry, waiting.found.is_some());
        self.set_applied(entry.index, entry.term);
        if let Some(callback) = waiting.found {
            ctx.answer(callback, result);
        }
    }

    /// Decodes an entry, checks its epoch, executes it, and returns its result. `has_reader` says whether a
    /// callback waits for that result.
    fn exec_entry(&mut self, ctx: &mut ApplyContext, entry: &Entry, has_reader: bool) -> CmdResult {
        if entry.data.is_empty() || ctx.store.fatal.is_stopped() {
            return cmd_resp::new_response(Vec::new(), self.term()).into();
        }
        let request = match request_of(entry) {
            Ok(request) => request,
            Err(error) => {
                let reason =
                    format!("{}: cannot decode entry {} as a command: {error}", self.tag(), entry.index);
                ctx.store.fatal.stop(reason.clone());
                return self.refuse(&Error::Corrupt(reason));
            }
        };
        let command = Command::parse(request).and_then(|command| check_entry_type(command, entry));
        match command.and_then(|command| self.exec_command(ctx, command, entry.term, has_reader)) {
            Ok(result) => result,
            Err(Error::Engine(error)) => {
                // The other replicas may have succeeded, so continuing would make this one diverge.
                ctx.store.fatal.stop(format!("{} cannot apply entry {}: {error}", self.tag(), entry.index));
                self.refuse(&Error::Engine(error))
            }
            Err(rejection) => self.refuse(&rejection),
        }
    }

    /// Executes a committed command from a log entry of `term`. Rejects it if the region's epoch has changed
    /// since it was proposed. `has_reader` says whether a callback on this store waits for the result. If
    /// not, a read is skipped.
    fn exec_command(
        &mut self,
        ctx: &mut ApplyContext,
        command: Command,
        term: u64,
        has_reader: bool,
    ) -> Result<CmdResult> {
        let Command { header, body } = command;
        check_region_epoch(header.epoch, body.epoch_parts(), self.region(), true)?;
        let responses = match body {
            CommandBody::Read(reads) if has_reader => return self.exec_read(ctx, &reads, term),
            CommandBody::Read(_) => Vec::new(),
            CommandBody::Write(writes) => {
                if writes.iter().any(|write| write.is_range()) {
                    // A range deletion must see the keys that earlier commands of this round have put.
                    self.flush(ctx);
                }
                self.exec_write(ctx, writes)?
            }
            CommandBody::Admin(admin) => {
                let response = self.exec_admin(ctx, admin)?;
                return Ok(cmd_resp::new_admin_response(response, self.term()).into());
            }
            CommandBody::Status(_) => {
                return Err(Error::Invalid("a status request cannot be applied as a log entry".to_owned()));
            }
        };
        Ok(cmd_resp::new_response(responses, self.term()).into())
    }

    /// Restarts the apply FSM from the state of an installed snapshot. Pending commands whose indexes the
    /// snapshot covers get an unknown outcome, because they may have been either applied or overwritten.
    pub fn handle_registration(&mut self, registration: Registration) {
        for callback in self.proposals.take_covered(registration.apply_state.applied_index) {
            callback.outcome_unknown();
        }
        self.restart(registration);
    }

    /// Ends all pending commands with an unknown outcome. Their entries are in the log, so other peers may
    /// still commit them.
    pub fn abandon_proposals(&mut self) {
        self.proposals.take_all().into_iter().for_each(Callback::outcome_unknown);
    }

    /// Shuts down the apply FSM, and abandons its pending commands.
    pub fn handle_destroy(&mut self, ctx: &mut ApplyContext) {
        self.abandon_proposals();
        self.end(ctx);
    }
}

/// Decodes the command in an entry. For a membership change, the command is in the `context` of the
/// `ConfChange`.
fn request_of(entry: &Entry) -> std::result::Result<RaftCmdRequest, prost::DecodeError> {
    match entry.entry_type() {
        EntryType::EntryNormal => RaftCmdRequest::decode(entry.data.clone()),
        EntryType::EntryConfChange => RaftCmdRequest::decode(ConfChange::decode(entry.data.clone())?.context),
    }
}

/// Checks that `entry` has the type `EntryConfChange` if and only if its command is a membership change. Raft
/// relies on the entry type to allow only one change at a time.
fn check_entry_type(command: Command, entry: &Entry) -> Result<Command> {
    let changes_members = matches!(command.body(), CommandBody::Admin(AdminCommand::ChangePeer(_)));
    if changes_members == (entry.entry_type() == EntryType::EntryConfChange) {
        return Ok(command);
    }
    Err(Error::Invalid("the entry must be an EntryConfChange exactly if it changes the members".to_owned()))
}

impl Peer {
    /// Handles a report from the apply FSM, which has either written applied entries or shut down.
    pub fn on_apply_res(&mut self, ctx: &StoreContext, res: ApplyRes) {
        let ApplyRes::Applied { apply_state, applied_term, results, written_bytes } = res else {
            return self.on_apply_destroyed(ctx);
        };
        self.handed.on_report();
        if self.work.is_installing() {
            // No entries are applied during a snapshot installation, so this report predates the snapshot.
            return;
        }
        self.size.on_written(written_bytes);
        // Do this before the log is truncated, because Raft ignores membership changes below its first index.
        let compactions = self.follow_changes(ctx, results);
        let applied = apply_state.applied_index;
        self.mut_store().set_applied(apply_state, applied_term);
        self.raft_group.advance_apply(applied);
        self.ticker.schedule(PeerTick::RaftLogGc, &ctx.config);
        for (first_index, truncated_index) in compactions {
            self.on_ready_compact_log(ctx, first_index, truncated_index);
            self.forget_snapshots(ctx, truncated_index);
        }
        self.serve_reads(ctx);
    }

    /// Handles the results of applied admin commands in order, except for log compactions. Returns the
    /// compactions to the caller, each as the log's previous first index and its new truncated index.
    fn follow_changes(&mut self, ctx: &StoreContext, results: Vec<ExecResult>) -> Vec<(u64, u64)> {
        let mut compactions = Vec::new();
        for result in results {
            match result {
                ExecResult::CompactLog { truncated_index, first_index } => {
                    compactions.push((first_index, truncated_index));
                }
                ExecResult::ChangePeer { index, change, region } => {
                    self.on_ready_change_peer(ctx, index, change, region);
                }
                ExecResult::Split { parts, born } => {
                    self.on_ready_split(ctx, &parts, &born);
                    ctx.observer.on_event(StoreEvent::RegionSplit { region_id: self.region_id(), parts });
                }
                ExecResult::VerifyHash { index, hash } => self.on_verify_hash(ctx, index, hash),
            }
        }
        compactions
    }

    /// Asks the apply FSM to report its applied index immediately, if this peer is waiting for that index to
    /// advance. The apply FSM also sends reports unasked, but those do not wake the peer. They stay in its
    /// mailbox until it has other work.
    pub fn ask_for_report(&mut self, ctx: &StoreContext) {
        if self.pending_reads.wait_for_apply() {
            self.handed.want_report();
        }
        if self.handed.maybe_ask_report(self.get_store().applied_index())
            && ctx.mailboxes.force_send_apply(self.region_id(), ApplyMsg::Report).is_err()
        {
            log::debug!("{} cannot send to its apply FSM, which has stopped", self.tag());
        }
    }
}
