//! The simulated scheduler after its state was lost or restored from a copy, and its side of the stores' reports.

use proto::recoverypb::{ReportRequest, ReportResponse};
use scheduler::Cluster;

use super::{Saved, Scheduler};

impl Scheduler {
    /// Returns a copy of what it has saved.
    pub fn copy(&mut self) -> Saved {
        self.saved();
        self.disk.clone()
    }

    /// Restarts it from `copy`, or rebuilds it if there is none.
    pub fn restart_from(&mut self, copy: Option<Saved>, now_ms: u64) {
        self.disk = copy.unwrap_or_default();
        let loaded = Cluster::load(self.disk.clone()).expect("it reads what it has written");
        self.core = loaded.unwrap_or_else(|| Cluster::rebuilt(self.core.config()));
        self.core.set_options(self.options);
        self.restored_ms = Some(now_ms);
    }

    /// Returns whether enough stores have reported for it to allocate and decide.
    pub fn is_informed(&mut self, now_ms: u64) -> bool {
        self.restored_ms.is_none_or(|since_ms| self.core.check_informed(now_ms - since_ms).is_ok())
    }

    /// Returns the time for timestamps. A restored scheduler is ahead of the clock, by the limits in the reports.
    pub(super) fn time_ms(&mut self, now_ms: u64) -> u64 {
        let clock_ms = now_ms + self.made_up_ms;
        self.restored_ms.map_or(clock_ms, |since_ms| self.core.time_ms(clock_ms, now_ms - since_ms))
    }

    /// Handles a store's report. Returns `None` while it waits for other stores.
    pub fn on_report(&mut self, report: &ReportRequest, now_ms: u64) -> Option<ReportResponse> {
        let age_ms = now_ms - self.restored_ms.unwrap_or_default();
        let response = if !self.core.learn_from(report, age_ms).expect("stores send valid reports") {
            Some(ReportResponse { needs_decisions: true, ..ReportResponse::default() })
        } else if self.is_informed(now_ms) {
            let time_ms = self.time_ms(now_ms);
            Some(self.core.respond_to(report, time_ms))
        } else {
            None
        };
        self.saved();
        response
    }
}
