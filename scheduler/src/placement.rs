//! Where regions are to be: who checks them, who balances them, and the operators that are under way.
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

use std::collections::{BTreeMap, VecDeque};

use proto::metapb::{Store, StoreState};
use proto::pdpb::StoreStats;

use crate::balance;
use crate::liveness::Liveness;
use crate::loads::Load;
use crate::operator::{Instruction, Kind, Operator, Progress};
pub use crate::options::Options;
use crate::plans::Plans;
use crate::regions::{RegionInfo, Regions};
use crate::{replicas, scatter};

/// How an operator ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The region is where it should be.
    Finished,
    /// It has changed by itself.
    Overtaken,
    /// It took too long.
    TimedOut,
    /// Something was more urgent.
    Replaced,
}

/// Most ended operators that are remembered.
const RECORDS_MAX: usize = 1000;

/// What is under way, and what was.
#[derive(Debug, Default)]
pub struct Placement {
    operators: BTreeMap<u64, Operator>,
    /// The newest last.
    ended: VecDeque<(Operator, Outcome)>,
    last_balance_ms: u64,
}

/// What decisions rest on.
#[derive(Clone, Copy)]
pub struct View<'a> {
    /// Stores, by id.
    pub stores: &'a BTreeMap<u64, Store>,
    /// What they have told of themselves.
    pub stats: &'a BTreeMap<u64, StoreStats>,
    /// When they were heard.
    pub liveness: &'a Liveness,
    /// Regions.
    pub regions: &'a Regions,
    /// Peers that a region should have.
    pub replicas: usize,
    /// How eager to be.
    pub options: &'a Options,
    /// The time.
    pub now_ms: u64,
}

/// A store whose disk has less than this share free, `1 / SPACE_SHARE`, gets no more regions.
const SPACE_SHARE: u64 = 20;
/// Share of the regions whose leaders must have been heard before anything moves, in percent.
const HEARD_PERCENT: usize = 80;

impl View<'_> {
    /// What a store bears.
    pub fn load(&self, store_id: u64) -> &Load {
        self.regions.loads().of(store_id)
    }

    /// Whether a store may keep what it has: it is up, and was heard not too long ago.
    pub fn is_alive(&self, store_id: u64) -> bool {
        self.is_heard(store_id, self.options.down_ms)
    }

    /// Whether a store may lead a region: it is up, was heard lately, and keeps up.
    pub fn takes_leaders(&self, store_id: u64) -> bool {
        let keeps_up = self.stats.get(&store_id).is_none_or(|stats| !stats.is_busy);
        keeps_up && self.is_heard(store_id, self.options.disconnected_ms)
    }

    /// Whether a store may get a region: it has room as well.
    pub fn takes_regions(&self, store_id: u64) -> bool {
        self.has_room(store_id) && self.takes_leaders(store_id)
    }

    /// Whether a store has room for more than it has.
    pub fn has_room(&self, store_id: u64) -> bool {
        let has_room = |stats: &StoreStats| stats.available >= stats.capacity / SPACE_SHARE;
        self.stats.get(&store_id).is_none_or(has_room)
    }

    /// Whether enough is known to move regions.
    pub fn is_warm(&self) -> bool {
        let (led, all) = (self.regions.loads().led(), self.regions.len());
        100 * led >= HEARD_PERCENT * all || self.now_ms >= self.options.warm_up_ms
    }

    fn is_heard(&self, store_id: u64, within_ms: u64) -> bool {
        let is_up = self.stores.get(&store_id).is_some_and(|store| store.state() == StoreState::Up);
        is_up && self.liveness.silent_ms(store_id, self.now_ms) < within_ms
    }
}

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

    /// The operator of a region, if it has one.
    pub fn operator(&self, region_id: u64) -> Option<&Operator> {
        self.operators.get(&region_id)
    }

    /// All that are under way.
    pub fn operators(&self) -> impl Iterator<Item = &Operator> {
        self.operators.values()
    }

    /// Those that have ended, the newest first.
    pub fn ended(&self) -> impl Iterator<Item = &(Operator, Outcome)> {
        self.ended.iter().rev()
    }

    /// What the stores will bear once all is done that is under way.
    pub fn plans(&self, view: View<'_>) -> Plans {
        Plans::new(view, self.operators())
    }

    /// Ends what takes too long: of a region that is gone, or has no leader, nobody may ever tell.
    fn give_up(&mut self, view: View<'_>) {
        let is_late = |operator: &&Operator| !operator.is_in_time(view);
        let late: Vec<u64> = self.operators().filter(is_late).map(|operator| operator.region_id).collect();
        for region_id in late {
            self.end(region_id, Outcome::TimedOut);
        }
    }

    fn begin(&mut self, operator: Operator) {
        self.operators.insert(operator.region_id, operator);
    }

    fn end(&mut self, region_id: u64, outcome: Outcome) {
        let Some(operator) = self.operators.remove(&region_id) else { return };
        if self.ended.len() == RECORDS_MAX {
            self.ended.pop_front();
        }
        self.ended.push_back((operator, outcome));
    }
}
