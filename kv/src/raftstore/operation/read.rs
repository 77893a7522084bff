//! Executes read commands: getting a key, and taking a snapshot of the region's data.
//!
//! The configuration selects one of two methods. A *log read* is an entry like any other, so it is
//! linearizable like a write. With *read index* or a lease, the leader confirms that it was still the leader
//! after the read arrived. It then reads locally, once it has applied everything that was committed at that
//! time (§6.4 of Ongaro's thesis).
//!
//! # Propose
//! For a log read, see [`super::propose`]. Other reads are collected while the previous read index request is
//! in flight, and then share one request.
//!
//! # Apply
//! [`Apply::exec_read`] executes a log read, which sees the writes of all earlier entries.
//!
//! # After apply
//! A read with a confirmed read index is served by the peer as soon as that index is applied.

use proto::raft_cmdpb::{CmdType, GetResponse, Response, SnapResponse};
use raft::ReadState;

use super::check::check_reads;
use crate::engine::{Read, Snapshot};
use crate::raftstore::apply::{Apply, ApplyContext};
use crate::raftstore::cmd_resp;
use crate::raftstore::command::{Command, CommandBody, CommandHeader, EpochParts, ReadOp};
use crate::raftstore::context::StoreContext;
use crate::raftstore::error::{Error, Result};
use crate::raftstore::meta::region::check_region_epoch;
use crate::raftstore::meta::store_meta::ReadDelegate;
use crate::raftstore::msg::{CmdResult, RaftCommand, RegionSnapshot};
use crate::raftstore::peer::Peer;
use crate::raftstore::reads::PendingRead;

impl Apply {
    /// Executes the reads of a command at its position in the log. They see the writes of all earlier
    /// entries, and of no later ones.
    ///
    /// Returns a response of the matching type for each read, and a snapshot of the data for a `Snap`. The
    /// responses and the snapshot carry `term`, the term of the entry. A caller that computes a write from
    /// what it has read attaches that term to the write. The write is rejected in any other term, because
    /// another leader may have changed the data.
    ///
    /// # Errors
    /// The errors of [`check_reads`] for the current region, or `Engine` if the engine cannot be read.
    pub fn exec_read(&mut self, ctx: &mut ApplyContext, reads: &[ReadOp], term: u64) -> Result<CmdResult> {
        check_reads(reads, self.region())?;
        // The writes of earlier entries in this round are not in the engine yet.
        self.flush(ctx);
        let snapshot = RegionSnapshot {
            snapshot: ctx.store.engines.kv.snapshot(),
            region: self.region().clone(),
            term,
            applied_index: self.applied_index(),
        };
        serve(reads, snapshot)
    }
}

/// Executes `reads` on `snapshot`, and builds the command's result. A get reads the column family that it
/// names, and yields an empty value if the key is missing.
///
/// # Errors
/// `Engine` if the snapshot cannot be read.
pub fn serve(reads: &[ReadOp], snapshot: RegionSnapshot) -> Result<CmdResult> {
    let responses = reads.iter().map(|read| serve_one(read, &*snapshot.snapshot));
    let responses = responses.collect::<Result<Vec<Response>>>()?;
    let response = cmd_resp::new_response(responses, snapshot.term);
    let wants_data = reads.contains(&ReadOp::Snap);
    Ok(CmdResult { response, snapshot: wants_data.then_some(snapshot) })
}

fn serve_one(read: &ReadOp, data: &dyn Read) -> Result<Response> {
    Ok(match read {
        ReadOp::Get { cf, key } => {
            let value = data.get(*cf, key)?.unwrap_or_default();
            Response { get: Some(GetResponse { value }), ..cmd_resp::empty(CmdType::Get) }
        }
        // The response needs no region, because the returned snapshot includes it.
        ReadOp::Snap => Response { snap: Some(SnapResponse::default()), ..cmd_resp::empty(CmdType::Snap) },
    })
}

impl Peer {
    /// Sends Raft a single `ReadIndex` request on behalf of all queued reads, to confirm that this peer is
    /// still the leader. Does nothing if such a request was made in the current tick and is still in flight.
    /// If this peer has lost its leadership, fails all pending reads instead.
    pub fn ask_read_index(&mut self, ctx: &StoreContext) {
        if !self.is_leader() || !self.knows_all() {
            // The reads belong to a leadership that has ended. Raft has dropped them, and would not confirm
            // new ones.
            self.fail_reads();
        } else if self.lease.has_expired_by_clock(self.raft_group.lease_age(), ctx.clock.now()) {
            // Ticks were late, so Raft would confirm the reads with a lease that has really expired.
            self.read_through_log(ctx);
        } else if let Some(number) = self.pending_reads.start_request(self.ticker.now()) {
            self.raft_group.read_index(number.to_be_bytes().to_vec());
        }
    }

    /// Returns whether `command` is a read that would only be queued, because an earlier `ReadIndex` request
    /// is still in flight. The peer need not be woken up for such a read. It wakes up anyway when that
    /// request is confirmed, or at its next tick.
    pub fn gathers_reads(&self, command: &RaftCommand) -> bool {
        matches!(command.command.body, CommandBody::Read(_))
            && self.pending_reads.has_recent_request(self.ticker.now())
    }

    /// Returns whether this peer has applied an entry of the current term. A leader that has done so knows
    /// all committed entries.
    pub fn knows_all(&self) -> bool {
        self.get_store().applied_term() == self.term()
    }

    /// Proposes the queued reads as log entries, instead of serving them through a read index.
    fn read_through_log(&mut self, ctx: &StoreContext) {
        for PendingRead { header, reads, callback } in self.pending_reads.take_queued() {
            let command = Command { header, body: CommandBody::Read(reads) };
            self.propose_normal(&ctx.config, &command, callback);
        }
    }

    /// Records the read indexes that Raft has confirmed, renews the lease, and serves the reads that are
    /// ready.
    pub fn on_read_states(&mut self, ctx: &StoreContext, states: Vec<ReadState>) {
        if !states.is_empty() {
            self.renew_lease(ctx);
        }
        for state in states {
            if let Ok(number) = <[u8; 8]>::try_from(state.context.as_ref()) {
                self.pending_reads.confirm(u64::from_be_bytes(number), state.index);
            }
        }
        self.serve_reads(ctx);
    }

    /// Publishes this leader's lease in the store's shared metadata, so that other threads can serve reads
    /// ([`crate::raftstore::local_reader`]). Does nothing if there is no lease, if the leader has not applied
    /// an entry of its own term yet, or if it has proposed a split that is not applied yet.
    fn renew_lease(&mut self, ctx: &StoreContext) {
        let expiry = self.lease.until(self.raft_group.lease_age());
        let Some(lease_until) = expiry.filter(|_| self.knows_all() && !self.is_splitting()) else { return };
        let delegate = ReadDelegate {
            region: self.region().clone(),
            peer_id: self.peer_id(),
            term: self.term(),
            applied_index: self.get_store().applied_index(),
            lease_until,
        };
        self.lease.publish(ctx, delegate);
    }

    /// Serves all confirmed reads whose read index has been applied, from one engine snapshot.
    pub fn serve_reads(&mut self, ctx: &StoreContext) {
        let applied_index = self.get_store().applied_index();
        let ready = self.pending_reads.take_ready(applied_index);
        if ready.is_empty() {
            return;
        }
        let snapshot = ctx.engines.kv.snapshot();
        for PendingRead { header, reads, callback } in ready {
            match self.serve_read(&header, &reads, snapshot.clone()) {
                Ok(result) => callback.invoke(result),
                Err(Error::Engine(error)) => {
                    ctx.fatal.stop(format!("{} cannot read from the storage engine: {error}", self.tag()));
                    callback.outcome_unknown();
                }
                Err(rejection) => self.refuse(callback, &rejection),
            }
        }
    }

    fn serve_read(&self, header: &CommandHeader, reads: &[ReadOp], snapshot: Snapshot) -> Result<CmdResult> {
        let region = self.region();
        check_region_epoch(header.epoch, EpochParts::RANGE, region, true)?;
        check_reads(reads, region)?;
        let applied_index = self.get_store().applied_index();
        let snapshot = RegionSnapshot { snapshot, region: region.clone(), term: self.term(), applied_index };
        serve(reads, snapshot)
    }

    /// Fails all pending reads with `NotLeader`, because the leadership under which they arrived has ended.
    pub fn fail_reads(&mut self) {
        let error = self.not_leader();
        for read in self.pending_reads.take_all() {
            self.refuse(read.callback, &error);
        }
    }
}
