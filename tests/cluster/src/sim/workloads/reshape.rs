//! Starts the splits, membership changes and leader transfers that are scheduled for a simulated run. A
//! change to a region is sent to the peer that the scheduler believes to be its leader.

use bytes::Bytes;
use harness::simulation::Wrong;
use kv::codec::encode_key;
use kv::raftstore::command::{AdminCommand, ChangePeer, Command, CommandBody};
use kv::raftstore::context::Commands as _;
use kv::raftstore::msg::{Callback, RaftCommand};
use proto::eraftpb::ConfChangeType;
use proto::metapb::{Peer, Region};
use proto::raft_cmdpb::RaftRequestHeader;
use scheduler::regions::RegionInfo;
use verdict::{Operation, RegionAct, RegionChange, SplitPlace};

use super::request::data_key;
use super::transactions::{self, FIRST_TXN_KEY};
use crate::sim::World;
use crate::sim::world::scheduler::Scheduler;
use crate::sim::world::scheduler_core::Core;
use crate::sim::world::story::{LoggedEvent, describe_admin};

impl World<'_> {
    /// Starts the admin operation at position `index` in the run's list of scheduled operations: a leader
    /// transfer, a split or a membership change.
    pub fn on_operation(&mut self, index: usize) -> Result<(), Wrong> {
        if let Operation::Region(action) = self.plan.operations[index].what {
            return self.change_region(action);
        }
        let Operation::Transfer { to } = self.plan.operations[index].what else { return Ok(()) };
        let Some(i) = self.leader().filter(|i| self.stores[*i].pause_count == 0 && !self.phases.is_healed())
        else {
            return Ok(());
        };
        let peer = |at: usize| self.region.peers.get(at).copied();
        let admin = peer(to as usize - 1).map(|to| AdminCommand::TransferLeader { to });
        let Some(command) = admin.and_then(|admin| admin_request_for(&self.region, peer(i), admin)) else {
            return Ok(());
        };
        self.log_event(i, LoggedEvent::Transfer { to });
        self.run_at_store(i, "handles a leader transfer request", |process| {
            process.router.send_command(command)
        })
    }

    /// Sends the region change `action`, such as a split or a membership change, to the region's leader, if the
    /// scheduler knows one. The leader may reject it, because the scheduler's information can be stale.
    pub fn change_region(&mut self, action: RegionAct) -> Result<(), Wrong> {
        // A shrunk plan may name a store that it no longer has. A voter there could never respond.
        let is_absent =
            matches!(action.change, RegionChange::Member { store, .. } if store > self.plan.knobs.nodes);
        if self.phases.is_healed() || is_absent {
            return Ok(());
        }
        let Some(scheduler) = &mut self.scheduler else { return Ok(()) };
        if !scheduler.call(|core| core.has_recovered(self.now / 1_000)) {
            return Ok(());
        }
        let Some(info) = scheduler.call(|core| core.find_region(&stored_key(action.key), false)) else {
            return Ok(());
        };
        let Some((leader, admin)) = info.leader.zip(admin_command_for(scheduler, &info, action)) else {
            return Ok(());
        };
        self.send_admin_to_leader(&info.region, leader, admin)
    }

    /// Sends an admin command to `leader`, unless its store is down or paused.
    pub fn send_admin_to_leader(
        &mut self,
        region: &Region,
        leader: Peer,
        admin: AdminCommand,
    ) -> Result<(), Wrong> {
        let i = leader.store_id as usize - 1;
        if !self.stores[i].is_up() || self.stores[i].pause_count > 0 {
            return Ok(());
        }
        self.log_event(i, LoggedEvent::Change { region: region.id, admin: &admin });
        // A leader transfer has no log entry against which the checker could verify its response.
        let is_watched = !matches!(admin, AdminCommand::TransferLeader { .. });
        let description = self.recorder.is_some().then(|| describe_admin(&admin));
        // Skip commands that are malformed, such as a split at an empty key.
        let Some(command) = admin_request_for(region, Some(leader), admin) else { return Ok(()) };
        if let Some(description) = description.filter(|_| is_watched) {
            self.record_admin_command(i, region.id, description);
        }
        let io_hooks = self.io_hooks(i);
        self.run_at_store(i, "handles an admin command", |process| {
            process.router.send_command(if is_watched { io_hooks.observe_command(command) } else { command });
        })
    }
}

/// Returns the command that asks `peer` of `region` to execute `admin`, or `None` if it is malformed. Its
/// response is ignored.
fn admin_request_for(region: &Region, peer: Option<Peer>, admin: AdminCommand) -> Option<RaftCommand> {
    let header = RaftRequestHeader {
        region_id: region.id,
        peer,
        region_epoch: region.region_epoch,
        ..RaftRequestHeader::default()
    };
    let command = Command::new(header, CommandBody::Admin(admin)).ok()?;
    Some(RaftCommand { command, guard_term: 0, callback: Callback::none() })
}

fn admin_command_for(
    scheduler: &mut Scheduler,
    info: &RegionInfo,
    action: RegionAct,
) -> Option<AdminCommand> {
    let region = &info.region;
    let peer_on = |store: u64| region.peers.iter().find(|peer| peer.store_id == store).copied();
    match action.change {
        RegionChange::Split { place, more, right_derive } => {
            let keys = split_keys(region, action.key, place, more);
            scheduler.call(|core| core.alloc_split_ids(region, keys, right_derive)).map(AdminCommand::Split)
        }
        RegionChange::Member { store, learner } => {
            let (change_type, peer) = match peer_on(store) {
                None if learner => {
                    (ConfChangeType::AddLearnerNode, Peer::learner(scheduler.call(Core::alloc_id), store))
                }
                None => (ConfChangeType::AddNode, Peer::voter(scheduler.call(Core::alloc_id), store)),
                Some(peer) if peer.is_learner() => (ConfChangeType::AddNode, Peer::voter(peer.id, store)),
                Some(peer) => (ConfChangeType::RemoveNode, peer),
            };
            Some(AdminCommand::ChangePeer(ChangePeer { change_type, peer }))
        }
        RegionChange::Transfer { store } => peer_on(store).map(|to| AdminCommand::TransferLeader { to }),
    }
}

/// Returns the keys at which to split `region`. The simulation numbers its keys, and `key` is such a number.
///
/// `place` selects the first split key: that key itself, the position just after it, or the region's start or
/// end. The remaining split keys are the keys numbered `key + 1` to `key + more`.
fn split_keys(region: &Region, key: u64, place: SplitPlace, extra_keys: u64) -> Vec<Bytes> {
    let mut keys = vec![match place {
        SplitPlace::Key => stored_key(key),
        SplitPlace::Behind => [&stored_key(key)[..], &[0]].concat().into(),
        SplitPlace::Start => region.start_key.clone(),
        SplitPlace::End => region.end_key.clone(),
    }];
    keys.extend((key + 1..=key + extra_keys).map(stored_key));
    keys
}

/// Converts a key number, as used in a run's plan, into the key that is stored. Numbers from
/// [`FIRST_TXN_KEY`] on are transactional keys.
fn stored_key(key: u64) -> Bytes {
    key.checked_sub(FIRST_TXN_KEY)
        .map_or_else(|| data_key(key).key, |key| encode_key(&transactions::key(key)).into())
}
