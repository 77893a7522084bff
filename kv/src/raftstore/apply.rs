//! The state of an apply FSM, which applies a region's committed entries, and the writes and responses that
//! are collected while a batch of regions is applied. [`super::operation`] implements the apply FSM's
//! behavior.

use std::sync::Arc;

use proto::metapb;
use proto::raft_serverpb::{PeerState, RaftApplyState, RaftTruncatedState, RegionLocalState};

use super::RegionId;
use super::cmd_resp;
use super::context::StoreContext;
use super::error::Error;
use super::meta::keys;
use super::meta::region::{find_peer_by_id, tombstone};
use super::msg::{ApplyRes, Callback, CmdResult, ExecResult, PeerMsg, Registration};
use super::proposals::PendingProposals;
use crate::engine::{self, Cf, Op, WriteBatch};

/// The state of an apply FSM, which applies one region's committed entries to this store's data.
pub struct Apply {
    // ---- identity ----
    /// The region as of the last applied entry. The commands that change it also persist it in kvdb.
    region: Arc<metapb::Region>,
    /// Raft id of the peer that this apply FSM belongs to.
    peer_id: u64,
    /// The prefix that identifies this apply FSM in log messages.
    tag: String,

    // ---- progress ----
    /// Applied index and truncated state. Persisted in kvdb, in the same batch as the data.
    apply_state: RaftApplyState,
    /// Term of the last applied entry. It is not persisted, because it can be read from the Raft log.
    applied_term: u64,
    /// Whether `apply_state` has changed since it was last added to a write batch.
    is_unsaved: bool,
    /// Whether `apply_state` has changed since it was last reported to the peer FSM.
    is_unreported: bool,
    /// Whether the peer is being destroyed or halted. The apply FSM then sends it no further progress reports.
    is_destroyed: bool,
    /// The Raft term that the peer had when it last passed committed entries to this apply FSM.
    term: u64,

    // ---- commands ----
    /// The callbacks of proposed commands whose entries have not been applied yet.
    pub(super) proposals: PendingProposals,

    // ---- since the last report to the peer ----
    /// The results of applied admin commands, such as splits, which the peer FSM must still be told about.
    results: Vec<ExecResult>,
    /// Bytes that were added to write batches since the apply FSM last reported its progress to the peer FSM.
    written_bytes: u64,
    /// Whether the next progress report to the peer FSM must wake that FSM up. Otherwise the peer reads the
    /// report when it is next polled, because waking it after every batch of entries would cost as much as
    /// applying the batch.
    is_urgent: bool,
}

impl Apply {
    /// Creates the state of an apply FSM. `registration` holds the starting values that the peer supplies:
    /// its id, region and term, and how far it has applied its log.
    pub fn new(registration: Registration) -> Apply {
        let Registration { peer_id, region, apply_state, applied_term, term } = registration;
        Apply {
            tag: format!("[region {}] {peer_id} apply", region.id),
            region,
            peer_id,
            apply_state,
            applied_term,
            is_unsaved: false,
            is_unreported: false,
            is_destroyed: false,
            term,
            proposals: PendingProposals::default(),
            results: Vec::new(),
            written_bytes: 0,
            is_urgent: false,
        }
    }

    /// Resets the apply FSM to the region and the applied index in `registration`, but keeps the callbacks of
    /// pending commands.
    pub fn restart(&mut self, registration: Registration) {
        let proposals = std::mem::take(&mut self.proposals);
        *self = Apply { proposals, ..Apply::new(registration) };
    }

    /// Returns the region as of the last applied entry.
    pub fn region(&self) -> &Arc<metapb::Region> {
        &self.region
    }

    /// Returns the id of the region.
    pub fn region_id(&self) -> RegionId {
        self.region.id
    }

    /// Replaces the region's metadata as part of the entry that is being applied. Adds the new
    /// `RegionLocalState` to the write batch in `ctx`. That batch is then fsynced before clients or the peer
    /// FSM learn of the change. If `region` no longer contains this peer, writes a tombstone instead.
    pub fn set_region(&mut self, ctx: &mut ApplyContext, region: Arc<metapb::Region>) {
        let local_peer = find_peer_by_id(&self.region, self.peer_id).copied();
        self.region = region;
        let region = metapb::Region::clone(&self.region);
        let state = if self.is_removed() {
            tombstone(region, local_peer.unwrap_or_default(), None)
        } else {
            RegionLocalState {
                state: PeerState::Normal.into(),
                region: Some(region),
                ..RegionLocalState::default()
            }
        };
        ctx.batch.put_msg(Cf::Raft, keys::region_state_key(self.region_id()), &state);
        ctx.must_sync = true;
    }

    /// Returns whether this peer has been removed from the region. A removed peer does not apply later
    /// entries.
    pub fn is_removed(&self) -> bool {
        !self.region.peers.is_empty() && find_peer_by_id(&self.region, self.peer_id).is_none()
    }

    /// Returns the prefix that identifies this apply FSM in log messages.
    pub fn tag(&self) -> &str {
        &self.tag
    }

    /// Returns the applied index and the truncated state.
    pub fn apply_state(&self) -> &RaftApplyState {
        &self.apply_state
    }

    /// Returns the index of the last applied entry.
    pub fn applied_index(&self) -> u64 {
        self.apply_state.applied_index
    }

    /// Returns the term of the last applied entry.
    pub fn applied_term(&self) -> u64 {
        self.applied_term
    }

    /// Returns the Raft term that the peer had when it last passed committed entries to this apply FSM.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Records the peer's current Raft term. The peer sends its term to the apply FSM with each batch of
    /// committed entries.
    pub fn set_term(&mut self, term: u64) {
        self.term = term;
    }

    /// Builds the result that rejects a command with `error`. Its header carries the current term.
    pub fn refuse(&self, error: &Error) -> CmdResult {
        cmd_resp::new_error(error, self.term).into()
    }

    /// Advances the applied index to the entry at `index` with `term`. The new apply state is later added to
    /// the batch that holds the entry's changes, and is then reported to the peer.
    pub fn set_applied(&mut self, index: u64, term: u64) {
        let applied = self.apply_state.applied_index;
        assert!(
            index > applied,
            "{}: the applied index must increase, but would go from {applied} to {index}; `apply_entry` must \
             call `set_applied` once for each entry",
            self.tag
        );
        assert!(
            !self.is_destroyed(),
            "{}: cannot apply entry {index}, because the peer was destroyed",
            self.tag
        );
        // A new leader may serve reads once it has applied an entry of its own.
        self.is_urgent |= term != self.applied_term;
        self.apply_state.applied_index = index;
        self.applied_term = term;
        (self.is_unsaved, self.is_unreported) = (true, true);
    }

    /// Records that the Raft log is compacted up to and including the entry `truncated`. This truncated state
    /// is persisted in the same write batch as the entry that is being applied.
    pub fn set_truncated(&mut self, truncated: RaftTruncatedState) {
        self.apply_state.truncated_state = Some(truncated);
    }

    /// Queues the `result` of the admin command that is being applied, such as a split. The next progress
    /// report carries it to the peer FSM, and wakes that FSM up.
    pub fn push_exec_result(&mut self, result: ExecResult) {
        self.results.push(result);
        self.is_urgent = true;
    }

    /// Marks the apply FSM's next report of its applied index as urgent, because the peer FSM is waiting for
    /// it. An urgent report wakes the peer FSM. An ordinary one may wait in the peer's mailbox.
    pub fn mark_report_urgent(&mut self) {
        self.is_urgent = true;
    }

    /// Attributes the user data that `ctx` has received since the last call to this region.
    pub(super) fn count_user_bytes(&mut self, ctx: &mut ApplyContext) {
        ctx.count_new_ops();
        self.written_bytes += std::mem::take(&mut ctx.user_bytes);
    }

    /// Returns the bytes that were added to write batches since the last progress report to the peer FSM.
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// Makes the round's batch record how far this region has applied its log. The key is
    /// [`keys::apply_state_key`], in the column family `Cf::Raft`.
    ///
    /// After a power failure, kvdb must have the changes of exactly the entries up to its applied index.
    /// Otherwise the restart would skip entries, or apply them again.
    ///
    /// An apply FSM that has applied nothing since the last call adds nothing. From part 2C on, the peer FSM may
    /// meanwhile have stored the newer apply state of a snapshot. [`Apply::set_applied`] sets the field
    /// `is_unsaved`, for this function to clear.
    pub fn put_apply_state(&mut self, ctx: &mut ApplyContext) {
        if std::mem::take(&mut self.is_unsaved) {
            ctx.batch.put_msg(Cf::Raft, keys::apply_state_key(self.region_id()), &self.apply_state);
        }
    }

    /// Writes the round's batch before the round ends, so that reads from the engine see all applied entries.
    ///
    /// A power failure right afterwards must not leave their changes without their applied index.
    pub fn flush(&mut self, ctx: &mut ApplyContext) {
        self.put_apply_state(ctx);
        ctx.write();
    }

    /// Finishes this region's part of the current write batch: adds its apply state, and queues a progress
    /// report that is sent to the peer FSM after the batch is written.
    pub fn finish_round(&mut self, ctx: &mut ApplyContext) {
        self.put_apply_state(ctx);
        let is_urgent = std::mem::take(&mut self.is_urgent);
        match self.take_report() {
            Some(report) => ctx.report(self.region_id(), report, is_urgent),
            // The previous report may still be unread in the peer's mailbox.
            None if is_urgent => ctx.wake(self.region_id()),
            None => {}
        }
    }

    /// Builds the message that tells the peer FSM the new applied index and the results of admin commands,
    /// and marks them as reported. Returns `None` if no entry has been applied since the last such message.
    fn take_report(&mut self) -> Option<ApplyRes> {
        if !std::mem::take(&mut self.is_unreported) {
            return None;
        }
        Some(ApplyRes::Applied {
            apply_state: self.apply_state,
            applied_term: self.applied_term,
            results: std::mem::take(&mut self.results),
            written_bytes: std::mem::take(&mut self.written_bytes),
        })
    }

    /// Stops the apply FSM. The peer FSM receives a last progress report, followed by `ApplyRes::Destroyed`.
    pub fn end(&mut self, ctx: &mut ApplyContext) {
        self.finish_round(ctx);
        self.is_destroyed = true;
        ctx.report(self.region_id(), ApplyRes::Destroyed, true);
    }

    /// Returns whether the apply FSM has been stopped by [`Apply::end`].
    pub fn is_destroyed(&self) -> bool {
        self.is_destroyed
    }
}

/// The output of one pass of an apply thread over a batch of regions. It consists of one write batch, and of
/// the responses and progress reports that are sent after that batch is written.
pub struct ApplyContext {
    pub(super) store: Arc<StoreContext>,
    /// The pending writes to kvdb, for all regions that are applied together: user data, apply states and
    /// region states.
    pub(super) batch: WriteBatch,
    /// Whether the pending writes to kvdb must be fsynced, because they change a region's metadata. A split
    /// creates peers that must not forget their votes and entries, and a removed peer must not return after a
    /// crash.
    pub(super) must_sync: bool,
    /// The size in bytes of the changes to user data that are not attributed to a region yet.
    user_bytes: u64,
    /// The number of operations at the start of `batch` that have been added to `user_bytes`.
    counted_ops: usize,
    /// The responses that wait for `batch` to be written.
    pending_responses: Vec<(Callback, CmdResult)>,
    reports: Vec<Report>,
}

/// A message from an apply FSM to its peer FSM, which is held back until the write batch is written.
struct Report {
    region_id: RegionId,
    message: PeerMsg,
    /// Whether the message wakes the peer up.
    is_urgent: bool,
}

impl ApplyContext {
    /// Creates a context with an empty batch.
    pub fn new(store: Arc<StoreContext>) -> ApplyContext {
        ApplyContext {
            store,
            batch: WriteBatch::new(),
            must_sync: false,
            user_bytes: 0,
            counted_ops: 0,
            pending_responses: Vec::new(),
            reports: Vec::new(),
        }
    }

    /// Queues the response to a command. It is delivered after the current batch is written.
    pub fn answer(&mut self, callback: Callback, result: CmdResult) {
        self.pending_responses.push((callback, result));
    }

    /// Queues a progress report for the region's peer FSM. It is delivered after the current batch is
    /// written, and wakes the peer up if `is_urgent` is set.
    pub fn report(&mut self, region_id: RegionId, report: ApplyRes, is_urgent: bool) {
        let message = PeerMsg::ApplyRes(Box::new(report));
        self.reports.push(Report { region_id, message, is_urgent });
    }

    /// Arranges for the region's peer to be woken up with an empty message. The message is sent only after
    /// the current write batch has been written.
    pub fn wake(&mut self, region_id: RegionId) {
        self.reports.push(Report { region_id, message: PeerMsg::Noop, is_urgent: true });
    }

    /// Adds the batch's uncounted changes to user data to `user_bytes`.
    fn count_new_ops(&mut self) {
        let ops = self.batch.ops();
        for op in ops.iter().skip(self.counted_ops).filter(|op| op.cf() != Cf::Raft) {
            self.user_bytes += match op {
                Op::Put { key, value, .. } => key.len() + value.len(),
                Op::Delete { key, .. } => key.len(),
            } as u64;
        }
        self.counted_ops = ops.len();
    }

    /// Writes the batch to kvdb in one atomic write, and gives each queued response to its callback.
    ///
    /// Afterwards the batch and the queue are empty. A client that has its response can read its write from
    /// kvdb. An empty batch is not written.
    ///
    /// The batch needs no fsync, because a restart applies lost entries again from the Raft log. The exception is
    /// a batch for which `must_sync` is set: it is durable before any response, and the flag is then cleared.
    ///
    /// # Errors
    /// The write or the fsync has failed. No callback has been called, and the caller stops the store.
    fn write_and_respond(&mut self) -> engine::Result<()> {
        let (batch, kvdb) = (std::mem::take(&mut self.batch), &self.store.engines.kv);
        let must_sync = std::mem::take(&mut self.must_sync);
        if !batch.is_empty() {
            kvdb.write(batch)?;
            if must_sync {
                kvdb.sync()?;
            }
        }
        for (callback, result) in self.pending_responses.drain(..) {
            callback.invoke(result);
        }
        Ok(())
    }

    /// Writes the batch to kvdb, delivers the queued responses, and sends the queued reports to the peers.
    ///
    /// If the write fails, the store stops, and no response or report is delivered. A store that has already
    /// stopped writes nothing, because the batch may hold a partly applied entry.
    pub fn write(&mut self) {
        self.count_new_ops();
        self.counted_ops = 0;
        self.store.disk.on_written(self.batch.bytes() as u64);
        if !self.store.fatal.is_stopped()
            && let Err(error) = self.write_and_respond()
        {
            self.store.fatal.stop(format!("cannot write the applied entries to kvdb: {error}"));
        }
        if self.store.fatal.is_stopped() {
            self.batch = WriteBatch::new();
            self.pending_responses.clear();
            self.reports.clear();
            return;
        }
        let mailboxes = &self.store.mailboxes;
        for Report { region_id, message, is_urgent } in self.reports.drain(..) {
            let sent = if is_urgent {
                mailboxes.force_send_peer(region_id, message)
            } else {
                mailboxes.leave_for_peer(region_id, message)
            };
            if sent.is_err() {
                log::debug!(
                    "[region {region_id}] dropped a report from the apply FSM: the region's peer no longer \
                     exists"
                );
            }
        }
    }
}
