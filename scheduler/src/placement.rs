//! Decides which regions move: asks the checkers and balancers below for operators, and advances the running ones.
//!
//! | file | what it wants |
//! |---|---|
//! | [`crate::replicas`] | as many peers as there should be, none on a store that is dead or leaves |
//! | [`crate::balance`] | data and leaders spread evenly |
//! | [`crate::scatter`] | one region where least is, because somebody has asked for it |
//!
//! All see what stores will bear ([`crate::plans`]).
//!
//! A region has one operator at most. A more urgent one takes the place of another.

use crate::operator::{Instruction, Kind, Operator, Progress};
pub use crate::options::Options;
use crate::regions::RegionInfo;
pub use crate::running::{Outcome, Placement};
pub use crate::view::View;
use crate::{balance, replicas, scatter};

impl Placement {
    /// What the leader of a region is to do, as it has just told of itself. `new_id` gives ids for new peers.
    pub fn on_heartbeat(
        &mut self,
        view: View<'_>,
        info: &RegionInfo,
        new_id: &mut dyn FnMut() -> u64,
    ) -> Option<Instruction> {
        let region_id = info.region.id;
        if !view.is_warm() {
            return None;
        }
        // A region that moves has one peer more for a moment; only the loss of one is more urgent.
        let is_urgent =
            |under_way: &Operator| under_way.kind != Kind::Replica && replicas::has_lost(view, info);
        let is_checked = view.options.repairs && !view.options.is_manual;
        if is_checked
            && self.operators.get(&region_id).is_none_or(is_urgent)
            && let Some(steps) = replicas::check(view, self, info, new_id)
        {
            self.end(region_id, Outcome::Replaced);
            self.begin(Operator::new(info, Kind::Replica, steps, view.now_ms));
        }
        let operator = self.operators.get_mut(&region_id)?;
        let outcome = match operator.advance(info, &|store_id| view.takes_leaders(store_id)) {
            Progress::Next(_) | Progress::Waits if !operator.is_in_time(view) => Outcome::TimedOut,
            Progress::Next(instruction) => return Some(instruction),
            Progress::Waits => return None,
            Progress::Finished => Outcome::Finished,
            Progress::Overtaken => Outcome::Overtaken,
        };
        self.end(region_id, outcome);
        None
    }

    /// Looks at the balance, if it is time: begins operators that improve it. Leaders hear of them when they tell of themselves next.
    pub fn balance(&mut self, view: View<'_>, new_id: &mut dyn FnMut() -> u64) {
        let is_early = view.now_ms.saturating_sub(self.last_balance_ms) < view.options.balance_ms;
        if view.options.is_manual || is_early || !view.is_warm() {
            return;
        }
        self.last_balance_ms = view.now_ms;
        self.give_up(view);
        if view.options.balances_regions {
            while let Some(operator) = balance::region(view, self, new_id) {
                self.begin(operator);
            }
        }
        if view.options.balances_leaders {
            while let Some(operator) = balance::leader(view, self) {
                self.begin(operator);
            }
        }
    }

    /// Brings a region to where least is. Returns whether it can be moved: nobody else does, and all its peers are well.
    pub fn scatter(&mut self, view: View<'_>, info: &RegionInfo, new_id: &mut dyn FnMut() -> u64) -> bool {
        let is_well = info.is_well(view.replicas)
            && info.region.peers.iter().all(|peer| !peer.is_learner() && view.is_alive(peer.store_id));
        if !is_well || self.operators.contains_key(&info.region.id) {
            return false;
        }
        let steps = scatter::steps(view, self, info, new_id);
        if !steps.is_empty() {
            self.begin(Operator::new(info, Kind::Scatter, steps, view.now_ms));
        }
        true
    }
}
