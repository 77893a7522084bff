//! The names that earlier releases gave to renamed items. Programs and students' solutions may use them.

use proto::recoverypb::{ReportRequest, ReportResponse};

use crate::change::Change;
use crate::cluster::{Cluster, Uninformed};
use crate::error::Result;
use crate::liveness::{Liveness, Move};
use crate::loads::Loads;
use crate::operator::Operator;
use crate::regions::RegionInfo;
use crate::view::View;

#[doc(hidden)]
pub fn weight(info: &RegionInfo) -> u64 {
    crate::plans::weight(info)
}

#[doc(hidden)]
pub fn are_same(first: &RegionInfo, second: &RegionInfo) -> bool {
    first.leader == second.leader
        && first.region.peers == second.region.peers
        && weight(first) == weight(second)
}

#[doc(hidden)]
impl Loads {
    pub fn add(&mut self, info: &RegionInfo) {
        self.add_region(&info.region, info.leader, info.bytes)
    }

    pub fn remove(&mut self, info: &RegionInfo) {
        self.remove_region(&info.region, info.leader, info.bytes)
    }

    pub fn led(&self) -> usize {
        self.leader_count()
    }
}

#[doc(hidden)]
impl Change {
    pub fn is_of_time(&self) -> bool {
        self.is_timestamp_bound()
    }

    pub fn is_news(&self) -> bool {
        self.is_from_heartbeat()
    }
}

#[doc(hidden)]
impl Cluster {
    pub fn to_change(&self, store_id: u64) -> Vec<u64> {
        self.regions_with_operators(store_id)
    }

    pub fn check_informed(&mut self, now_ms: u64) -> std::result::Result<(), Uninformed> {
        self.check_ready(now_ms)
    }

    pub fn learn_from(&mut self, report: &ReportRequest, now_ms: u64) -> Result<bool> {
        self.on_report(report, now_ms)
    }

    pub fn respond_to(&mut self, report: &ReportRequest, time_ms: u64) -> ReportResponse {
        self.report_response(report, time_ms)
    }

    pub fn check_in_use(&mut self, highest_id: u64, highest_epoch: u64) -> Result<()> {
        self.reserve_ids_in_use(highest_id, highest_epoch)
    }

    pub fn tune(&mut self, name: &str, value: Option<u64>) -> Result<()> {
        self.override_option(name, value)
    }

    pub fn leave(&mut self, store_id: u64) -> Result<()> {
        self.decommission(store_id)
    }

    pub fn stay(&mut self, store_id: u64) -> Result<()> {
        self.cancel_decommission(store_id)
    }
}

#[doc(hidden)]
impl Liveness {
    pub fn heard(&mut self, id: u64, now_ms: u64) {
        self.record_heartbeat(id, now_ms)
    }

    pub fn restarted(&mut self, id: u64, now_ms: u64) {
        self.record_restart(id, now_ms)
    }

    pub fn behind_ms(&self, id: u64) -> u64 {
        self.silent_ms_at_last_contact(id)
    }

    pub fn ask_to_move(&mut self, id: u64, address: &str, now_ms: u64, dead_after_ms: u64) -> Move {
        self.check_address_change(id, address, now_ms, dead_after_ms)
    }
}

#[doc(hidden)]
impl Operator {
    pub fn is_in_time(&self, view: View<'_>) -> bool {
        self.is_within_timeout(view)
    }

    pub fn leads(&self) -> impl Iterator<Item = u64> + '_ {
        self.transfer_targets()
    }
}

#[doc(hidden)]
impl View<'_> {
    pub fn takes_leaders(&self, store_id: u64) -> bool {
        self.accepts_leaders(store_id)
    }

    pub fn takes_regions(&self, store_id: u64) -> bool {
        self.accepts_regions(store_id)
    }

    pub fn has_room(&self, store_id: u64) -> bool {
        self.has_free_space(store_id)
    }

    pub fn is_warm(&self) -> bool {
        self.is_warmed_up()
    }
}
