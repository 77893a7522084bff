//! Whether all replicas hold the same data.
//!
//! # Propose
//! Now and then, if that is configured, the leader proposes to compute a checksum ([`Peer::on_consistency_check_tick`]); and when it has
//! its own, it proposes that for the others to compare.
//!
//! # Apply
//! At the same entry, each replica takes a view of its data, and has a worker read it ([`Apply::exec_compute_hash`]).
//!
//! # After apply
//! A replica with another checksum than the leader holds wrong data, or the leader does. It stops, with a report, and takes no part any
//! more, after a restart either: nobody may get wrong answers from it, and somebody has to look at it (`Peer::compare_checksums`).

use bytes::Bytes;
use proto::raft_cmdpb::{AdminCmdType, AdminResponse, VerifyHashResponse};
use proto::raft_serverpb::RegionLocalState;

use crate::engine::{Cf, WriteBatch};
use crate::raftstore::apply::{Apply, ApplyContext};
use crate::raftstore::checksums::Compared;
use crate::raftstore::cmd_resp;
use crate::raftstore::command::AdminCommand;
use crate::raftstore::context::{StoreContext, StoreEvent};
use crate::raftstore::error::Result;
use crate::raftstore::meta::{keys, states};
use crate::raftstore::msg::{ApplyMsg, ExecResult};
use crate::raftstore::peer::Peer;
use crate::raftstore::task::SnapshotTask;
use crate::raftstore::ticker::PeerTick;

impl Peer {
    /// The leader has all replicas compute their checksums.
    pub fn on_consistency_check_tick(&mut self, ctx: &StoreContext) {
        self.ticker.schedule(PeerTick::ConsistencyCheck, &ctx.config);
        if self.is_leader() {
            self.propose_own(ctx, AdminCommand::ComputeHash);
        }
    }

    /// The checksum at `index` has been computed here. The leader tells the others its own.
    pub fn on_hash_computed(&mut self, ctx: &StoreContext, index: u64, hash: Bytes) {
        if self.is_leader() {
            self.propose_own(ctx, AdminCommand::VerifyHash { index, hash: hash.clone() });
        }
        let compared = self.checksums.set_own(index, hash);
        self.compare_checksums(ctx, compared);
    }

    /// The leader's checksum at `index` has come.
    pub fn on_verify_hash(&mut self, ctx: &StoreContext, index: u64, hash: Bytes) {
        let compared = self.checksums.set_expected(index, hash);
        self.compare_checksums(ctx, compared);
    }

    fn compare_checksums(&mut self, ctx: &StoreContext, compared: Compared) {
        let Compared::Different { index } = compared else { return };
        if !self.is_alive() {
            // It has halted already, or its data is about to go.
            return;
        }
        log::error!(
            "{} holds other data than its leader as of entry {index}. It takes no part any more. Compare the replicas, and remove the wrong \
             one from the region",
            self.tag()
        );
        let (region_id, peer_id) = (self.region_id(), self.peer_id());
        self.halt(ctx);
        ctx.observer.on_event(StoreEvent::ReplicaDiffers { region_id, peer_id, index });
    }

    /// It takes no part any more. Whoever waits for an answer gets one, and nobody is sent here any more.
    fn halt(&mut self, ctx: &StoreContext) {
        self.life.halt();
        self.fall_silent(ctx);
        ctx.lock_meta().set_leader(self.region_id(), raft::NONE);
        if ctx.mailboxes.force_send_apply(self.region_id(), ApplyMsg::Destroy).is_err() {
            log::debug!("{} has no apply side any more", self.tag());
        }
    }

    /// Nobody else writes its states any more: has the next start find that its data is wrong.
    pub(super) fn remember_difference(&self, ctx: &StoreContext) {
        let kv = &*ctx.engines.kv;
        let marked = states::load_region_state(kv, self.region_id()).and_then(|state| {
            let state = RegionLocalState { differs: true, ..state.unwrap_or_default() };
            let mut batch = WriteBatch::new();
            batch.put_msg(Cf::Raft, keys::region_state_key(self.region_id()), &state);
            kv.write(batch)?;
            kv.sync()
        });
        if let Err(error) = marked {
            ctx.fatal.stop(format!("{} cannot be marked as one with wrong data: {error}", self.tag()));
        }
    }
}

impl Apply {
    /// Has the checksum of the region's data computed, as all entries before this one have left it.
    ///
    /// # Errors
    /// None, but all commands may have some.
    pub fn exec_compute_hash(&mut self, ctx: &mut ApplyContext) -> Result<AdminResponse> {
        self.flush(ctx);
        let (region, index) = (self.region().clone(), self.applied_index() + 1);
        let snapshot = ctx.store.engines.kv.snapshot();
        if ctx
            .store
            .schedulers
            .snapshot
            .schedule(SnapshotTask::ComputeHash { region, index, snapshot })
            .is_err()
        {
            log::debug!("{} computes no checksum: the store stops", self.tag());
        }
        Ok(cmd_resp::empty_admin(AdminCmdType::ComputeHash))
    }

    /// Lets the peer compare.
    ///
    /// # Errors
    /// None, but all commands may have some.
    pub fn exec_verify_hash(&mut self, index: u64, hash: Bytes) -> Result<AdminResponse> {
        self.follow_up(ExecResult::VerifyHash { index, hash });
        let verify_hash = Some(VerifyHashResponse {});
        Ok(AdminResponse { verify_hash, ..cmd_resp::empty_admin(AdminCmdType::VerifyHash) })
    }
}
