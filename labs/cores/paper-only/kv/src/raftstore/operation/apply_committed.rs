//! Applies committed entries to the data.
//!
//! # Propose
//! See `super::propose`.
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

    /// Executes one entry, and then advances the applied index to it (`set_applied`). The order matters,
    /// because executing the entry may flush the batch, which must not yet mark the entry as applied.
    ///
    /// The command that waits for exactly this entry gets the result, once the batch is written
    /// (`ApplyContext::answer`). Commands that this entry proves to be overwritten get `StaleCommand`.
    ///
    /// - A new leader's empty entry changes no data.
    /// - Any other entry holds an encoded `RaftCmdRequest`. From part 3B on, an `EntryConfChange` holds a
    ///   `ConfChange`, whose `context` is that request.
    /// - `exec_write`, `exec_read` and `exec_admin` execute the three kinds of commands.
    /// - A command is rejected if `Command::parse` or its execution returns an error, or if its epoch does
    ///   not match in the parts that `CommandBody::epoch_parts` names. `EpochNotMatch` carries the current
    ///   region. A rejected command changes only the applied index, and does so on every replica.
    /// - The store stops (`ctx.store.fatal`) if the entry is not valid protobuf, or if the execution returns
    ///   `Error::Engine`.
    fn apply_entry(&mut self, ctx: &mut ApplyContext, entry: &Entry) {
        let request = match decode_request(entry) {
            Ok(request) => request,
            Err(error) => {
                return ctx.store.fatal.stop(format!(
                    "{} cannot decode entry {}: {error}",
                    self.tag(),
                    entry.index
                ));
            }
        };
        let outcome = match request {
            Some(request) => self.exec_request(ctx, request, entry.term),
            None => Ok(cmd_resp::new_response(Vec::new(), self.term()).into()),
        };
        let result = match outcome {
            Ok(result) => result,
            Err(Error::Engine(error)) => {
                return ctx.store.fatal.stop(format!(
                    "{} cannot apply entry {}: {error}",
                    self.tag(),
                    entry.index
                ));
            }
            Err(refusal) => self.refuse(&refusal),
        };
        self.set_applied(entry.index, entry.term);
        let resolved = self.proposals.resolve(entry.index, entry.term);
        for callback in resolved.stale {
            ctx.answer(callback, self.refuse(&Error::StaleCommand));
        }
        if let Some(callback) = resolved.found {
            ctx.answer(callback, result);
        }
    }

    /// Validates and executes the `request` in an entry of `entry_term`.
    fn exec_request(
        &mut self,
        ctx: &mut ApplyContext,
        request: RaftCmdRequest,
        entry_term: u64,
    ) -> Result<CmdResult> {
        let Command { header, body } = Command::parse(request)?;
        check_region_epoch(header.epoch, body.epoch_parts(), self.region(), true)?;
        match body {
            CommandBody::Read(reads) => self.exec_read(ctx, &reads, entry_term),
            CommandBody::Write(writes) => {
                let responses = self.exec_write(ctx, writes)?;
                Ok(cmd_resp::new_response(responses, self.term()).into())
            }
            CommandBody::Admin(admin) => {
                let response = self.exec_admin(ctx, admin)?;
                Ok(cmd_resp::new_admin_response(response, self.term()).into())
            }
            CommandBody::Status(_) => Err(Error::Invalid("a status query cannot be applied".to_owned())),
        }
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

/// Decodes the request in `entry`. Returns `None` for a new leader's empty entry.
fn decode_request(entry: &Entry) -> std::result::Result<Option<RaftCmdRequest>, prost::DecodeError> {
    let data = match entry.entry_type() {
        EntryType::EntryNormal if entry.data.is_empty() => return Ok(None),
        EntryType::EntryNormal => entry.data.clone(),
        EntryType::EntryConfChange => ConfChange::decode(entry.data.clone())?.context,
    };
    RaftCmdRequest::decode(data).map(Some)
}
