//! Liveness checks during faults: a faulty minority neither stops nor starves the majority, and a store that
//! returns catches up under load.

use harness::rule::Violation;
use harness::simulation::Wrong;
use verdict::{Demand, StoreFault};

use crate::check::history::Outcome;
use crate::sim::World;
use crate::sim::workloads::request;
use crate::sim::world::laws;

impl World<'_> {
    /// Checks the run's liveness requirement number `index`, such as that clients are still served during a
    /// fault. It is called at the time for which the requirement is scheduled.
    pub fn check_liveness_demand(&mut self, index: usize) -> Result<(), Wrong> {
        if self.phases.is_healed() || !self.layers.liveness {
            return Ok(());
        }
        match self.plan.knobs.store.extra.demands[index].what {
            Demand::CaughtUp { node, since_ms, lag_entries, snapshots_max } => {
                self.check_caught_up(node, since_ms, (lag_entries, snapshots_max))
            }
            Demand::Served { since_ms, gap_ms, reads } => self.check_served(since_ms, gap_ms, reads),
            Demand::Running { since_ms } => self.check_running(since_ms),
        }
    }

    fn check_caught_up(
        &self,
        node: u64,
        since_ms: u64,
        (lag_entries, snapshots_max): (u64, u64),
    ) -> Result<(), Wrong> {
        let i = node as usize - 1;
        let committed = self.all_peer_statuses().map(|peer| peer.raft.commit).max().unwrap_or(0);
        let missing_entries = committed.saturating_sub(self.applied_index_sum(i));
        let sent = self.snapshots_sent_to(i, since_ms);
        let elapsed_ms = (self.now / 1_000).saturating_sub(since_ms);
        let is_unavailable = self.peer_status(i, self.region.id).is_none_or(|peer| peer.applying_snapshot);
        let seen = if missing_entries > lag_entries || is_unavailable {
            format!(
                "n{node} has been back for {elapsed_ms} virtual ms under a write load, and still lacks \
                 {missing_entries} of the {committed} committed entries; it was sent {sent} snapshots"
            )
        } else if sent > snapshots_max {
            format!(
                "n{node} was sent {sent} snapshots within {elapsed_ms} virtual ms; the limit is \
                 {snapshots_max}"
            )
        } else {
            return Ok(());
        };
        Err(Violation { rule: &laws::CATCHES_UP_UNDER_LOAD, node, seen }.into())
    }

    fn check_served(&self, since_ms: u64, gap_ms: u64, reads: bool) -> Result<(), Wrong> {
        let since = since_ms * 1_000;
        let succeeded = self.clients.history.operations.iter();
        let succeeded = succeeded.filter(|operation| request::is_write(&operation.call) != reads);
        let succeeded = succeeded.filter(|operation| matches!(operation.outcome, Outcome::Ok(_)));
        let mut times: Vec<u64> =
            succeeded.map(|operation| operation.returned).filter(|at| *at >= since).collect();
        times.push(self.now);
        let mut last = since;
        for at in times {
            if at - last > gap_ms * 1_000 {
                let kind = if reads { "read" } else { "write" };
                let seen = format!(
                    "no {kind} succeeded from {} to {} virtual ms, although a majority of stores was healthy",
                    last / 1_000,
                    at / 1_000
                );
                return Err(Violation { rule: &laws::SERVES, node: 0, seen }.into());
            }
            last = at;
        }
        Ok(())
    }

    fn check_running(&self, since_ms: u64) -> Result<(), Wrong> {
        let stopped =
            self.stores.iter().find(|store| store.stopped_at.is_some_and(|at| at >= since_ms * 1_000));
        let Some(store) = stopped else { return Ok(()) };
        let had_full_disk = self.plan.faults.iter().any(|fault| {
            matches!(fault.what, verdict::Fault::Store(StoreFault::FullDisk { node, .. }) if node == store.id)
        });
        let cause = if had_full_disk { "its disk was full" } else { "nothing had failed" };
        let seen =
            format!("n{} stopped at {} virtual ms; {cause}", store.id, store.stopped_at.unwrap_or(0) / 1_000);
        Err(Violation { rule: &laws::STAYS_UP, node: store.id, seen }.into())
    }

    /// Returns the number of snapshots sent to store `i` since `since_ms`.
    fn snapshots_sent_to(&self, i: usize, since_ms: u64) -> u64 {
        let since = since_ms * 1_000;
        self.stores[i].snapshot_send_times.iter().filter(|at| **at >= since).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use harness::simulation::{Simulation as _, Wrong};
    use verdict::{Fault, Layers, Plan, StoreFault, Timed};

    use crate::sim::scenarios::profile::{AWAY, FLOOD, FULL_DISK, SLOW_STORE, StoreTest};

    fn violated_rule(plan: &Plan, test: StoreTest) -> Option<&'static str> {
        match test.play(plan, Layers::ALL, false).result {
            Ok(()) => None,
            Err(Wrong::Broken(violation)) => Some(violation.rule.id),
            Err(Wrong::Panicked(panic, _)) => panic!("{panic:?}"),
        }
    }

    #[test]
    fn slow_majority_violates_the_liveness_requirement() {
        for seed in 0..4 {
            let mut plan = SLOW_STORE.draw_plan(seed);
            assert_eq!(violated_rule(&plan, SLOW_STORE), None, "seed {seed}: one is slow");
            let slow_apply = |node| StoreFault::SlowApply { node, wait_ms: 5_000, for_ms: 5_000 };
            plan.faults =
                (1..=3).map(|node| Timed { at_us: 500_000, what: Fault::Store(slow_apply(node)) }).collect();
            assert_eq!(violated_rule(&plan, SLOW_STORE), Some("SL6"), "seed {seed}: all are slow");
        }
    }

    #[test]
    fn catch_up_check_passes_without_faults_and_fails_for_a_partitioned_store() {
        let mut plan = AWAY.draw_plan(0);
        plan.faults.clear();
        assert_eq!(violated_rule(&plan, AWAY), None);
        let for_ms = plan.knobs.chaos_ms;
        plan.faults = vec![Timed { at_us: 1_000_000, what: Fault::Partition { side: 1, for_ms } }];
        assert_eq!(violated_rule(&plan, AWAY), Some("SL5"));
    }

    #[test]
    fn store_stopped_by_a_full_disk_is_a_violation() {
        let mut plan = FULL_DISK.draw_plan(0);
        let full_disk = plan.faults[0];
        plan.faults.clear();
        assert_eq!(violated_rule(&plan, FULL_DISK), None);
        let Fault::Store(StoreFault::FullDisk { node, for_ms, .. }) = full_disk.what else {
            panic!("{full_disk:?}")
        };
        let full_disk = StoreFault::FullDisk { node, room_bytes: 10, for_ms };
        plan.faults = vec![Timed { at_us: 800_000, what: Fault::Store(full_disk) }];
        assert_eq!(violated_rule(&plan, FULL_DISK), Some("SC5"), "nothing at all can be written");
    }

    #[test]
    fn exceeding_the_memory_budget_is_a_violation() {
        let mut plan = FLOOD.draw_plan(0);
        plan.knobs.store.extra.held_bytes_max = 10_000;
        assert_eq!(violated_rule(&plan, FLOOD), Some("SB4"));
    }

    #[test]
    fn flood_and_full_disk_runs_fail_without_their_limits() {
        for (test, limit, rule) in
            [(FLOOD, "raft_unapplied_bytes_max", "SB4"), (FULL_DISK, "disk_reserve_bytes", "SC5")]
        {
            let breaks_without = |seed| {
                let mut plan = test.draw_plan(seed);
                assert_eq!(violated_rule(&plan, test), None, "seed {seed}, with {limit}");
                plan.knobs.store.extra.limits.remove(limit);
                violated_rule(&plan, test) == Some(rule)
            };
            assert!((0..8).any(breaks_without), "{limit} is never needed");
        }
    }

    #[test]
    fn store_cannot_catch_up_under_writes_if_the_log_limit_is_too_small() {
        let mut plan = AWAY.draw_plan(0);
        let small_log_limits =
            ["raft_log_gc_bytes_limit", "raft_log_bytes_max"].map(|name| (name.to_owned(), 10_000));
        plan.knobs.store.extra.limits.extend(small_log_limits);
        assert_eq!(violated_rule(&plan, AWAY), Some("SL5"));
    }
}
