//! The store FSM, which creates peers and runs the periodic jobs of the whole store.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::metapb::Region;
use proto::raft_cmdpb::RaftRequestHeader;

use crate::batch::Fsm;
use crate::clock::Micros;
use crate::raftstore::StoreId;
use crate::raftstore::command::{AdminCommand, Command, CommandBody};
use crate::raftstore::context::{SendError, StoreContext};
use crate::raftstore::meta::region::find_peer;
use crate::raftstore::msg::{Birth, Callback, CasualMsg, PeerMsg, RaftCommand, SignificantMsg, StoreMsg};
use crate::raftstore::operation::create::{create_by_message, start_split_peers};
use crate::raftstore::peer_message::PeerMessage;
use crate::raftstore::task::SnapshotTask;
use crate::raftstore::ticker::{StoreTick, Ticker};

/// The FSM for the store as a whole. It runs store-wide timers, and handles messages for regions that have no
/// peer on this store. The threads that poll the peer FSMs poll it too, as their control FSM.
#[derive(Default)]
pub struct StoreFsm {
    ticker: Ticker<StoreTick>,
    /// For each other store, the time when the peers were last notified that it is unreachable.
    last_unreachable: BTreeMap<StoreId, Micros>,
}

impl Fsm for StoreFsm {
    type Message = StoreMsg;

    fn bytes_of(message: &StoreMsg) -> u64 {
        message.bytes()
    }

    fn is_stopped(&self) -> bool {
        false
    }
}

impl StoreFsm {
    /// Handles one message.
    pub fn on_msg(&mut self, ctx: &StoreContext, message: StoreMsg) {
        match message {
            StoreMsg::RaftMessage(message) => StoreFsm::on_raft_message(ctx, message),
            StoreMsg::Births(split_peers) => StoreFsm::on_create_split_peers(ctx, split_peers),
            StoreMsg::Tick => self.on_tick(ctx),
            StoreMsg::StoreUnreachable { store_id } => self.on_store_unreachable(ctx, store_id),
            StoreMsg::Start { store } => {
                log::info!("store {} is starting at address {}", store.id, store.address);
                self.ticker.schedule(StoreTick::SnapGc, &ctx.config);
                self.ticker.schedule(StoreTick::Sleepers, &ctx.config);
            }
        }
    }

    /// Handles a message for a region that had no peer on this store. Forwards it if the peer exists by now,
    /// and otherwise tries to create the peer.
    fn on_raft_message(ctx: &StoreContext, message: Box<PeerMessage>) {
        let region_id = message.region_id;
        let unsent = ctx.mailboxes.send_peer(region_id, PeerMsg::RaftMessage(message));
        if let Err(SendError::Disconnected(PeerMsg::RaftMessage(message))) = unsent
            && let Err(error) = create_by_message(ctx, message)
        {
            ctx.fatal.stop(format!("cannot create a peer of region {region_id}: {error}"));
        }
    }

    fn on_create_split_peers(ctx: &StoreContext, split_peers: Vec<Birth>) {
        if let Err(error) = start_split_peers(ctx, split_peers) {
            ctx.fatal.stop(format!("cannot start the peers that a split created: {error}"));
        }
    }

    fn on_tick(&mut self, ctx: &StoreContext) {
        self.ticker.tick_clock();
        ctx.disk.refresh_usage();
        if self.ticker.is_on_tick(StoreTick::SnapGc) {
            self.ticker.schedule(StoreTick::SnapGc, &ctx.config);
            let (now, keep_ms) = (ctx.clock.now(), ctx.config.snap_keep_ms);
            let task = SnapshotTask::DeleteStale { now, keep_ms };
            if ctx.schedulers.snapshot.schedule(task).is_err() {
                log::debug!("skipped the deletion of unused snapshot files, because the store is stopping");
            }
        }
        if self.ticker.is_on_tick(StoreTick::Sleepers) {
            self.ticker.schedule(StoreTick::Sleepers, &ctx.config);
            if ctx.config.hibernate_ticks > 0 {
                StoreFsm::check_hibernating_peers(ctx);
            }
        }
        if ctx.config.consistency_check_ticks > 0 {
            self.drive_consistency_checks(ctx);
        }
    }

    /// Starts the next queued consistency check if the store's rate limit for checks allows. Each leader
    /// normally queues its own check on a tick, but a hibernating leader gets no ticks. So if hibernation is
    /// enabled, this function queues all regions that the store leads.
    fn drive_consistency_checks(&self, ctx: &StoreContext) {
        let (config, now) = (&ctx.config, ctx.clock.now());
        let mut meta = ctx.lock_meta();
        if config.hibernate_ticks > 0
            && self.ticker.now().is_multiple_of(config.consistency_check_ticks.into())
        {
            let has_local_leader = |id: &u64| meta.local_leader(*id, ctx.store_id).is_some();
            let leader_regions: Vec<u64> =
                meta.regions().map(|region| region.id).filter(has_local_leader).collect();
            leader_regions.into_iter().for_each(|region_id| meta.checks.request(region_id, now));
        }
        let Some(region_id) = meta.checks.start_next(now) else { return };
        let Some(leader) = meta.local_leader(region_id, ctx.store_id) else { return };
        drop(meta);
        let header = RaftRequestHeader { region_id, peer: Some(leader), ..RaftRequestHeader::default() };
        let Ok(command) = Command::new(header, CommandBody::Admin(AdminCommand::ComputeHash)) else { return };
        let command = RaftCommand { command, guard_term: 0, callback: Callback::none() };
        if ctx.mailboxes.send_peer(region_id, PeerMsg::RaftCommand(Box::new(command))).is_err() {
            log::debug!(
                "region {region_id} skips a consistency check, because its peer is busy or was destroyed"
            );
        }
    }

    fn check_hibernating_peers(ctx: &StoreContext) {
        let regions: Vec<u64> = ctx.lock_meta().regions().map(|region| region.id).collect();
        for region_id in regions {
            let message = PeerMsg::CasualMsg(CasualMsg::HibernationCheck);
            if ctx.mailboxes.force_send_peer(region_id, message).is_err() {
                log::debug!(
                    "region {region_id} skips its periodic membership check, because its peer was just \
                     destroyed"
                );
            }
        }
    }

    /// Notifies each peer whose region has a replica on `store_id` that this replica is unreachable. Raft
    /// then sends the replica only one append at a time until it responds.
    ///
    /// The transport triggers a call for every lost message. To avoid flooding the peers, further calls for
    /// the same store are ignored for one election timeout.
    fn on_store_unreachable(&mut self, ctx: &StoreContext, store_id: StoreId) {
        let now = ctx.clock.now();
        let pause = u64::from(ctx.config.raft_election_timeout_ticks) * ctx.config.raft_base_tick_ms;
        let last = self.last_unreachable.get(&store_id);
        if last.is_some_and(|last| now < last.plus_millis(pause)) {
            return;
        }
        self.last_unreachable.insert(store_id, now);
        let remote_peers: Vec<(u64, u64)> = {
            let meta = ctx.lock_meta();
            let remote_peer =
                |region: &Arc<Region>| find_peer(region, store_id).map(|peer| (region.id, peer.id));
            meta.regions().filter_map(remote_peer).collect()
        };
        for (region_id, to_peer_id) in remote_peers {
            let message = PeerMsg::SignificantMsg(SignificantMsg::Unreachable { to_peer_id });
            if ctx.mailboxes.force_send_peer(region_id, message).is_err() {
                log::debug!(
                    "cannot notify this store's peer of region {region_id} that another store is \
                     unreachable: the peer was just destroyed, so it no longer needs to know"
                );
            }
        }
    }
}
