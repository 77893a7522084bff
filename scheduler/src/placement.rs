//! Decides which regions move. This module asks the following modules for operators, and advances the running
//! ones.
//!
//! | module | goal |
//! |---|---|
//! | [`crate::replicas`] | each region has the configured number of peers, and none on a dead or decommissioned store |
//! | [`crate::space`] | replicas leave a store that is short of disk space |
//! | [`crate::balance`] | data and leaders are spread evenly |
//! | [`crate::scatter`] | one region moves to the least loaded stores on request |
//!
//! All of them use the load that stores will have after the running operators finish ([`crate::plans`]).
//!
//! A region has at most one operator. The repair of a lost replica replaces an operator of another kind. An
//! operator is cancelled when a store that would receive a peer or the leadership stops working.

use proto::disk_usage::DiskUsage;

use crate::operator::{Instruction, Kind, Operator, Progress};
pub use crate::options::Options;
use crate::regions::RegionInfo;
pub use crate::running::{Outcome, Placement};
pub use crate::view::View;
use crate::{balance, replicas, scatter, space};

impl Placement {
    /// Handles a region heartbeat, and returns the next instruction for the leader, if any. `new_id`
    /// allocates ids for new peers.
    pub fn on_heartbeat(
        &mut self,
        view: View<'_>,
        info: &RegionInfo,
        new_id: &mut dyn FnMut() -> u64,
    ) -> Option<Instruction> {
        let region_id = info.region.id;
        if !view.is_warmed_up() {
            return None;
        }
        self.cancel_if_target_failed(view, region_id);
        // A moving region briefly has an extra peer, which must not trigger a repair. Only a lost peer
        // interrupts the move.
        let is_urgent =
            |running: &Operator| running.kind != Kind::Replica && replicas::has_lost_peer(view, info);
        let is_checked = view.options.repairs && !view.options.is_manual;
        if is_checked
            && self.operators.get(&region_id).is_none_or(is_urgent)
            && let Some(steps) = replicas::check(view, self, info, new_id)
        {
            self.end_operator(region_id, Outcome::Replaced);
            self.start_operator(Operator::new(info, Kind::Replica, steps, view.now_ms));
        }
        if is_checked
            && !self.operators.contains_key(&region_id)
            && let Some(old) = self.shortages.peer_to_move(view, info)
            && let Some(steps) = replicas::relocate(view, self, info, old, new_id)
        {
            self.shortages.on_move(old.store_id, info.bytes);
            self.start_operator(Operator::new(info, Kind::Replica, steps, view.now_ms));
        }
        let operator = self.operators.get_mut(&region_id)?;
        let outcome = match operator.advance(info, &|store_id| view.accepts_leaders(store_id)) {
            Progress::Next(_) | Progress::Waits if !operator.is_within_timeout(view) => Outcome::TimedOut,
            Progress::Next(instruction) => return Some(instruction),
            Progress::Waits => return None,
            Progress::Finished => Outcome::Finished,
            Progress::Overtaken => Outcome::Overtaken,
        };
        self.end_operator(region_id, outcome);
        None
    }

    /// Runs the region balancer and the leader balancer, if enough time has passed since their last run.
    /// Starts the replica moves and leader transfers that they propose. The leader of each affected region
    /// receives its first instruction in the response to its next heartbeat. `new_id` allocates ids for new
    /// peers.
    pub fn balance(&mut self, view: View<'_>, new_id: &mut dyn FnMut() -> u64) {
        let is_early = view.now_ms.saturating_sub(self.last_balance_ms) < view.options.balance_ms;
        if view.options.is_manual || is_early || !view.is_warmed_up() {
            return;
        }
        self.last_balance_ms = view.now_ms;
        self.cancel_timed_out(view);
        for region_id in self.operators.keys().copied().collect::<Vec<u64>>() {
            self.cancel_if_target_failed(view, region_id);
        }
        self.shortages.update(view);
        if view.options.balances_regions {
            self.balance_regions(view, new_id);
        }
        if view.options.balances_leaders {
            while let Some(operator) = balance::leader(view, self) {
                self.start_operator(operator);
            }
        }
    }

    /// Repeatedly asks the region balancer for a replica to move, and starts each move. If the target store
    /// lacks the disk space, it is marked as full for the rest of this call, so that the balancer chooses
    /// another.
    ///
    /// Stops early if the proposed region has a peer on a store that is not working. That peer may soon need
    /// a replacement. The replacement could land on the very store that the move takes the region off, which
    /// would undo the move. The next call starts at a different region.
    fn balance_regions(&mut self, view: View<'_>, new_id: &mut dyn FnMut() -> u64) {
        let mut stats = view.stats.clone();
        while let Some(operator) = balance::region(View { stats: &stats, ..view }, self, new_id) {
            let has_working_stores =
                |info: &&RegionInfo| info.region.peers.iter().all(|peer| view.is_working(peer.store_id));
            let Some(info) = view.regions.get(operator.region_id).filter(has_working_stores) else { return };
            let plans = self.plans(view);
            let too_small =
                operator.targets().find(|id| !space::fits_with_margin(view, &plans, *id, info.bytes));
            match too_small.and_then(|id| stats.get_mut(&id)) {
                None => self.start_operator(operator),
                // The balancer has ignored the mark, so asking it again would not end.
                Some(target) if target.disk_usage() != DiskUsage::Normal => return,
                Some(target) => target.set_disk_usage(DiskUsage::AlmostFull),
            }
        }
    }

    /// Moves the region's peers to the least loaded stores. Returns `false` if the region already has an
    /// operator or an unhealthy peer.
    pub fn scatter(&mut self, view: View<'_>, info: &RegionInfo, new_id: &mut dyn FnMut() -> u64) -> bool {
        let is_healthy = info.is_well(view.replicas)
            && info.region.peers.iter().all(|peer| !peer.is_learner() && view.is_alive(peer.store_id));
        if !is_healthy || self.operators.contains_key(&info.region.id) {
            return false;
        }
        let steps = scatter::steps(view, self, info, new_id);
        if !steps.is_empty() {
            self.start_operator(Operator::new(info, Kind::Scatter, steps, view.now_ms));
        }
        true
    }
}
