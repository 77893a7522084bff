//! The names that earlier releases gave to renamed methods. Programs and students' solutions may use them.

use std::sync::Arc;

use proto::disk_usage::DiskUsage;
use proto::eraftpb::Message;
use proto::metapb::{self, Region};
use proto::raft_cmdpb::RaftCmdResponse;
use raft::Ticks;

use crate::batch::{Fsm, Router, SendError};
use crate::client::{Committed, Link};
use crate::clock::Micros;
use crate::modify::Modify;
use crate::raftstore::apply::Apply;
use crate::raftstore::command::StatusQuestion;
use crate::raftstore::disk::{Disk, PeerDiskUsages};
use crate::raftstore::meta::newcomers::UninitializedPeers;
use crate::raftstore::meta::store_meta::{ReadDelegate, StoreMeta};
use crate::raftstore::msg::{ExecResult, SizeFound};
use crate::raftstore::peer::Peer;
use crate::raftstore::peer::apply_progress::ApplyProgress;
use crate::raftstore::peer::catching_up::CatchingUp;
use crate::raftstore::peer::down_peers::DownPeers;
use crate::raftstore::peer::hibernation::Hibernation;
use crate::raftstore::peer::lease::Lease;
use crate::raftstore::peer::lifecycle::{LeaderContact, Lifecycle};
use crate::raftstore::peer::reads::{PendingRead, PendingReads};
use crate::raftstore::peer::region_size::RegionSize;
use crate::raftstore::peer::transfer_targets::TransferTargets;
use crate::raftstore::peer_message::PeerMessage;
use crate::raftstore::peer_storage::{PeerStorage, RoundWrites};
use crate::raftstore::router::RaftRouter;
use crate::raftstore::{Error, RegionId, StoreContext, StoreId};
use crate::service::{BoundedReader, CancelGuard, CommandId, KvService, Latches, MemoryBudget, Reservation};
use crate::snap::{Backoff, SnapManager};
use crate::storage::{self, Storage};

#[doc(hidden)]
impl<N: Fsm, C: Fsm> Router<N, C> {
    pub fn leave(&self, address: u64, message: N::Message) -> Result<(), SendError<N::Message>> {
        self.send_without_waking(address, message)
    }
}

#[doc(hidden)]
impl Apply {
    pub fn hurry(&mut self) {
        self.mark_report_urgent()
    }

    pub fn follow_up(&mut self, result: ExecResult) {
        self.push_exec_result(result)
    }
}

#[doc(hidden)]
impl Disk {
    pub fn look(&self) {
        self.refresh_usage()
    }
}

#[doc(hidden)]
impl PeerDiskUsages {
    pub fn hear(&mut self, peer_id: u64, usage: DiskUsage, now: u64) {
        self.record_usage(peer_id, usage, now)
    }

    pub fn is_any_short(&self, peers: &[u64]) -> bool {
        self.is_any_almost_full(peers)
    }

    pub fn is_short(&self, peer_id: u64) -> bool {
        self.is_almost_full(peer_id)
    }
}

#[doc(hidden)]
impl UninitializedPeers {
    pub fn begin_end(&mut self, region_id: RegionId) -> bool {
        self.try_begin_destroy(region_id)
    }

    pub fn begin_birth(&mut self, region_id: RegionId, peer_id: u64) -> bool {
        self.try_begin_split(region_id, peer_id)
    }

    pub fn is_born(&self, region_id: RegionId) -> bool {
        self.is_initialized_by_split(region_id)
    }

    pub fn keep_vote(&mut self, message: Box<PeerMessage>) {
        self.buffer_vote(message)
    }
}

#[doc(hidden)]
impl StoreMeta {
    pub fn any_reader(&self, region_id: RegionId) -> Option<&ReadDelegate> {
        self.reader_even_if_expired(region_id)
    }
}

#[doc(hidden)]
impl Peer {
    pub fn on_born(&mut self, ctx: &StoreContext, region: &Region) {
        self.initialize_from_split(ctx, region)
    }

    pub fn begin_to_leave(&mut self) {
        self.mark_pending_remove()
    }

    pub fn maybe_leave(&mut self, ctx: &StoreContext) {
        self.destroy_if_removed(ctx)
    }

    pub fn collect_end(&mut self, ctx: &StoreContext, writes: &mut RoundWrites) -> bool {
        self.collect_destroy_writes(ctx, writes)
    }

    pub fn finish_end(&mut self, ctx: &StoreContext) -> bool {
        self.finish_destroy(ctx)
    }

    pub fn on_hand_over(&mut self) {
        self.transfer_leader_for_shutdown()
    }

    pub fn heir(&self) -> Option<metapb::Peer> {
        self.shutdown_transfer_target()
    }

    pub fn check_not_handing_over(&self) -> Result<(), Error> {
        self.check_no_shutdown_transfer()
    }

    pub fn ask_in_sleep(&mut self, ctx: &StoreContext) {
        self.on_hibernation_check(ctx)
    }

    pub fn tell_status(&mut self, ctx: &StoreContext) {
        self.report_changed_status(ctx)
    }

    pub fn leave_full_disk(&mut self, ctx: &StoreContext) {
        self.transfer_leader_if_disk_full(ctx)
    }

    pub fn check_room_for(&self, ctx: &StoreContext, modifies: &[Modify]) -> Result<(), Error> {
        self.check_disk_space_for(ctx, modifies)
    }

    pub fn has_no_room_for(&self, ctx: &StoreContext, message: &Message) -> bool {
        self.lacks_disk_space_for(ctx, message)
    }

    pub fn on_size_found(&mut self, ctx: &StoreContext, found: Option<SizeFound>) {
        self.on_split_check_result(ctx, found)
    }

    pub fn answer_status(&self, query: StatusQuestion) -> RaftCmdResponse {
        self.status_response(query)
    }

    pub fn find_own(region: &metapb::Region, store_id: StoreId) -> Result<metapb::Peer, Error> {
        Self::find_local_peer(region, store_id)
    }
}

#[doc(hidden)]
impl CatchingUp {
    pub fn on_look(&mut self, applied_index: u64) {
        self.on_log_gc_tick(applied_index)
    }
}

#[doc(hidden)]
impl DownPeers {
    pub fn on_heard(&mut self, peer_id: u64) {
        self.on_message_from(peer_id)
    }
}

#[doc(hidden)]
impl Hibernation {
    pub fn on_roll_call(&mut self) {
        self.on_liveness_check()
    }

    pub fn on_asleep(&mut self, peer_id: u64, follower_ids: impl IntoIterator<Item = u64>) -> bool {
        self.on_follower_hibernated(peer_id, follower_ids)
    }

    pub fn is_asking(&self) -> bool {
        self.is_awaiting_confirmations()
    }
}

#[doc(hidden)]
impl Lease {
    pub fn is_overrun(&self, age: Option<Ticks>, now: Micros) -> bool {
        self.has_expired_by_clock(age, now)
    }

    pub fn revoke_unless_promised(&mut self, ctx: &StoreContext, region_id: RegionId, age: Option<Ticks>) {
        self.revoke_if_invalid(ctx, region_id, age)
    }
}

#[doc(hidden)]
impl Lifecycle {
    pub fn leave(&mut self) {
        self.mark_removed()
    }

    pub fn begin_end(&mut self) {
        self.begin_destroy()
    }

    pub fn on_apply_ended(&mut self) {
        self.on_apply_stopped()
    }

    pub fn fade(&mut self) {
        self.on_tombstone_queued()
    }

    pub fn maybe_finish(&mut self) -> bool {
        self.maybe_finish_destroy()
    }

    pub fn is_leaving(self) -> bool {
        self.is_pending_remove()
    }

    pub fn speaks(self) -> bool {
        self.handles_ready()
    }

    pub fn hears_of_its_end(self) -> bool {
        self.accepts_removal_notice()
    }

    pub fn has_begun_to_end(self) -> bool {
        self.has_begun_destroy()
    }

    pub fn may_fade(self) -> bool {
        self.can_write_tombstone()
    }
}

#[doc(hidden)]
impl LeaderContact {
    pub fn silence(&self, now: u64) -> u64 {
        self.ticks_without_leader(now)
    }

    pub fn on_counted(&mut self, conf_ver: u64) {
        self.record_member_conf_ver(conf_ver)
    }

    pub fn counted_at(&self) -> u64 {
        self.member_conf_ver()
    }
}

#[doc(hidden)]
impl PendingReads {
    pub fn expect_answer(&self, now: u64) -> bool {
        self.has_recent_request(now)
    }

    pub fn await_answer(&self) -> bool {
        self.has_request_in_flight()
    }

    pub fn are_to_be_asked(&self, now: u64) -> bool {
        self.needs_read_index(now)
    }

    pub fn ask(&mut self, now: u64) -> Option<u64> {
        self.start_request(now)
    }

    pub fn take_gathered(&mut self) -> Vec<PendingRead> {
        self.take_queued()
    }
}

#[doc(hidden)]
impl ApplyProgress {
    pub fn ask_compaction(&mut self, term: u64, index: u64) {
        self.on_compaction_proposed(term, index)
    }

    pub fn asked_compaction(&self, term: u64) -> u64 {
        self.proposed_compact_index(term)
    }
}

#[doc(hidden)]
impl RegionSize {
    pub fn begin_look(&mut self, threshold: u64) -> bool {
        self.maybe_begin_scan(threshold)
    }

    pub fn end_look(&mut self, found: Option<SizeFound>) {
        self.finish_scan(found)
    }
}

#[doc(hidden)]
impl TransferTargets {
    pub fn ask<R: Ord>(&mut self, voters: &[u64], rank: impl Fn(u64) -> R) -> Option<u64> {
        self.pick_next(voters, rank)
    }

    pub fn was_asked(&self, peer_id: u64) -> bool {
        self.was_tried(peer_id)
    }
}

#[doc(hidden)]
impl PeerStorage {
    pub fn take_unreadable(&self) -> Option<String> {
        self.take_read_error()
    }
}

#[doc(hidden)]
impl RaftRouter {
    pub fn report_gone(&self, region_id: RegionId, peer_id: u64, removal_epoch: metapb::RegionEpoch) {
        self.report_peer_removed(region_id, peer_id, removal_epoch)
    }

    pub fn hand_over(&self) {
        self.transfer_leaders_for_shutdown()
    }
}

#[doc(hidden)]
impl Backoff {
    pub fn maybe_make(&mut self) -> bool {
        self.try_start_attempt()
    }
}

#[doc(hidden)]
impl SnapManager {
    pub fn forget_cut_off(&self, region_id: u64, truncated: u64) {
        self.delete_compacted(region_id, truncated)
    }
}

#[doc(hidden)]
impl Committed {
    pub async fn tidy(self, link: &mut impl Link) {
        self.commit_secondaries(link).await
    }
}

#[doc(hidden)]
impl KvService {
    pub fn by_way_of(&self, storage: Arc<dyn Storage>) -> KvService {
        self.with_storage(storage)
    }

    pub fn with_answer_bytes_max(&self, bytes_max: u64) -> KvService {
        self.with_response_bytes_max(bytes_max)
    }

    pub fn caller(&self) -> CancelGuard {
        self.cancel_guard()
    }

    pub fn for_caller(&self, caller: &CancelGuard) -> KvService {
        self.with_cancel_guard(caller)
    }

    pub fn answers(&self) -> &MemoryBudget {
        self.response_budget()
    }
}

#[doc(hidden)]
impl CancelGuard {
    pub fn answer_charge(&self) -> Arc<Reservation> {
        self.response_reservation()
    }
}

#[doc(hidden)]
impl MemoryBudget {
    pub fn open(&self) -> Reservation {
        self.new_reservation()
    }
}

#[doc(hidden)]
impl BoundedReader {
    pub fn verdict(&self) -> storage::Result<()> {
        self.check_limits()
    }
}

#[doc(hidden)]
impl Latches {
    pub fn give_up(&self, id: CommandId) {
        self.cancel(id)
    }
}
