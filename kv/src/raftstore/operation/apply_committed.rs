//! Committed entries: from the log to the data.
//!
//! # Propose
//! [`super::propose`].
//!
//! # Apply
//! [`Apply::handle_committed_entries`]: each entry is carried out once, in order, in the batch of the round; its answer waits
//! until that is written.
//!
//! # After apply
//! [`Peer::on_apply_res`]: the peer learns how far the data is, and follows up.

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
    /// Takes commands that were proposed.
    pub fn handle_proposals(&mut self, proposals: Vec<Proposal>) {
        proposals.into_iter().for_each(|proposal| self.proposals.push(proposal));
    }

    /// Applies committed entries, in order, and tells the commands that wait for them. `term` is the peer's Raft term.
    pub fn handle_committed_entries(&mut self, ctx: &mut ApplyContext, term: u64, entries: Vec<Entry>) {
        self.set_term(term);
        for entry in entries {
            if ctx.store.fatal.is_stopped() || self.is_removed() {
                return;
            }
            self.apply_entry(ctx, &entry);
            if ctx.batch.bytes() >= ctx.store.config.apply_batch_bytes_max {
                self.flush(ctx);
            }
        }
    }

    /// Applies one entry, and then moves the apply state to it (`set_applied`). Not before: what the entry does may have the
    /// batch written, which must not say yet that it is done. The command that waits for exactly this entry gets the result, once
    /// the batch is written; commands that this entry proves overwritten get `StaleCommand`.
    ///
    /// An entry without data, as each new leader appends it, changes nothing. A command that cannot be carried out changes
    /// nothing but the applied index, on every replica alike.
    fn apply_entry(&mut self, ctx: &mut ApplyContext, entry: &Entry) {
        let expected = self.applied_index() + 1;
        assert_eq!(entry.index, expected, "{} applies entries with a gap", self.tag());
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

    /// What an entry comes to. `has_reader`: somebody waits for the result.
    fn exec_entry(&mut self, ctx: &mut ApplyContext, entry: &Entry, has_reader: bool) -> CmdResult {
        if entry.data.is_empty() {
            return cmd_resp::new_response(Vec::new(), self.term()).into();
        }
        let request = match request_of(entry) {
            Ok(request) => request,
            Err(error) => {
                let reason = format!("{}: entry {} is no command: {error}", self.tag(), entry.index);
                ctx.store.fatal.stop(reason.clone());
                return self.refuse(&Error::Corrupt(reason));
            }
        };
        let command = Command::parse(request).and_then(|command| check_entry_type(command, entry));
        match command.and_then(|command| self.exec_command(ctx, command, entry.term, has_reader)) {
            Ok(result) => result,
            Err(Error::Engine(error)) => {
                // The other replicas may have succeeded: to go on would make this one differ.
                ctx.store.fatal.stop(format!("{} cannot apply entry {}: {error}", self.tag(), entry.index));
                self.refuse(&Error::Engine(error))
            }
            Err(refusal) => self.refuse(&refusal),
        }
    }

    /// Carries out a command if it still suits the region: the epoch may have moved on since it was proposed. A read that nobody
    /// waits for is passed over.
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
            CommandBody::Write(writes) => self.exec_write(ctx, writes)?,
            CommandBody::Admin(admin) => {
                let response = self.exec_admin(ctx, admin)?;
                return Ok(cmd_resp::new_admin_response(response, self.term()).into());
            }
            CommandBody::Status(_) => {
                return Err(Error::Invalid("a question is no entry of the log".to_owned()));
            }
        };
        Ok(cmd_resp::new_response(responses, self.term()).into())
    }

    /// Starts from another place: the peer has installed a snapshot. Commands whose entries it covers were applied, or
    /// overwritten, by others: nobody here can tell which.
    pub fn handle_registration(&mut self, registration: Registration) {
        for callback in self.proposals.take_covered(registration.apply_state.applied_index) {
            callback.outcome_unknown();
        }
        self.restart(registration);
    }

    /// Nobody waits any longer for the commands that were proposed. They are in the log, here and perhaps elsewhere: others may still commit
    /// them, or not.
    pub fn abandon_proposals(&mut self) {
        self.proposals.take_all().into_iter().for_each(Callback::outcome_unknown);
    }

    /// Ends the apply side.
    pub fn handle_destroy(&mut self, ctx: &mut ApplyContext) {
        self.abandon_proposals();
        self.end(ctx);
    }
}

/// The command in an entry. That of a membership change is inside what Raft has to know of it.
fn request_of(entry: &Entry) -> std::result::Result<RaftCmdRequest, prost::DecodeError> {
    match entry.entry_type() {
        EntryType::EntryNormal => RaftCmdRequest::decode(entry.data.clone()),
        EntryType::EntryConfChange => RaftCmdRequest::decode(ConfChange::decode(entry.data.clone())?.context),
    }
}

/// Raft lets only one membership change through at a time, and knows it by its entry.
fn check_entry_type(command: Command, entry: &Entry) -> Result<Command> {
    let changes_members = matches!(command.body(), CommandBody::Admin(AdminCommand::ChangePeer(_)));
    if changes_members == (entry.entry_type() == EntryType::EntryConfChange) {
        return Ok(command);
    }
    Err(Error::Invalid("a membership change has entries of its own".to_owned()))
}

impl Peer {
    /// The apply side has written entries.
    pub fn on_apply_res(&mut self, ctx: &StoreContext, res: ApplyRes) {
        let ApplyRes::Applied { apply_state, applied_term, results, written_bytes } = res else {
            return self.on_apply_destroyed(ctx);
        };
        self.handed.on_report();
        if self.work.is_installing() {
            // Nothing is handed over before a snapshot is in place, so this speaks of a time before it.
            return;
        }
        self.size.on_written(written_bytes);
        // Before the log moves on: Raft takes a change that stands before its first entry for known.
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

    /// Follows up what has changed the region, in order, and returns how the log was compacted: where it began before, and its last
    /// entry that may go.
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

    /// If something waits until more is applied, has the apply side tell at once what has been; otherwise its reports are read
    /// when there is something else to do.
    pub fn ask_for_report(&mut self, ctx: &StoreContext) {
        if self.pending_reads.wait_for_apply() {
            self.handed.want_report();
        }
        if self.handed.maybe_ask_report(self.get_store().applied_index())
            && ctx.mailboxes.force_send_apply(self.region_id(), ApplyMsg::Report).is_err()
        {
            log::debug!("{} has no apply side any more", self.tag());
        }
    }
}
