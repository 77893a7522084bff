//! The checks that a simulated Raft group must pass after its faults have ended and it has applied a new
//! command. In order, they test a read, an idle period and a leader transfer.
//!
//! The group has converged by then and every message arrives, so any long delay indicates a bug.

use harness::plan::TICK_US;
use harness::rule::{Rule, Violation};
use verdict::Rate;

use super::World;
use super::laws;
use super::stop::Stop;
use crate::core::CoreApi;

/// Number of election timeouts within which a read must be confirmed.
const READ_ELECTION_TIMEOUTS_MAX: u64 = 5;
/// The number of heartbeat intervals for which a group is left idle while its messages are counted.
const IDLE_INTERVALS: u64 = 8;

/// The check that is in progress after a run's faults have ended: a read, an idle period or a leader
/// transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultFreeCheck {
    /// The check that the leader serves reads. The simulation keeps requesting reads, and the leader must
    /// confirm one by the virtual time `until`. `confirmed` is the count of confirmed reads when the check
    /// began, so a higher count means success.
    Read { until: u64, confirmed: u64 },
    /// The group is left idle until the virtual time `until`, and its messages are counted. `sent` is
    /// the number of messages sent before the idle period.
    Quiet { until: u64, sent: u64 },
    /// Leadership is being transferred to peer `to`, which must be the leader by the virtual time `until`, in
    /// microseconds.
    HandOver { until: u64, to: u64 },
}

impl World<'_> {
    /// Starts three checks on the fault-free group: reads are confirmed, idle traffic is measured,
    /// and a leader transfer succeeds. It is called once the group has shown that it has recovered from the
    /// faults, by applying a new command on every member.
    pub fn begin_fault_free_checks(&mut self) -> Result<(), Stop> {
        // A removed peer that does not know of its removal may still campaign.
        let has_removed_peers =
            self.nodes.iter().any(|node| !node.is_destroyed && !self.phases.members().contains(&node.id));
        if has_removed_peers || !self.layers.liveness {
            return self.begin_next_check(None);
        }
        if self.test.face == CoreApi::Bare || !raft::Config::EXTENSIONS {
            return self.begin_idle_check();
        }
        let until = self.now + READ_ELECTION_TIMEOUTS_MAX * self.phases.election_us();
        self.begin_next_check(Some(FaultFreeCheck::Read { until, confirmed: self.clients.read_count }))
    }

    fn begin_idle_check(&mut self) -> Result<(), Stop> {
        let until = self.now + IDLE_INTERVALS * self.heartbeat_us();
        self.begin_next_check(Some(FaultFreeCheck::Quiet { until, sent: self.net.sent_count }))
    }

    /// Evaluates the check that is currently running on the fault-free group, which is passed as `check`. If
    /// the check has passed, the next one starts. If it has missed its deadline, the run fails.
    ///
    /// There are three such checks: reads are confirmed, idle traffic is measured, and a leader
    /// transfer succeeds.
    pub fn drive_fault_free_check(&mut self, check: FaultFreeCheck) -> Result<(), Stop> {
        // Each of these checks has its own deadline, which replaces the progress timeout.
        self.phases.restart_progress_timeout(self.now);
        match check {
            FaultFreeCheck::Read { confirmed, .. } if self.clients.read_count > confirmed => {
                self.begin_idle_check()
            }
            FaultFreeCheck::Read { until, .. } if self.now < until => self.send_read_index(),
            FaultFreeCheck::Read { .. } => self.fail_if_overdue(&laws::READS, "no read was confirmed"),
            FaultFreeCheck::Quiet { until, .. } if self.now < until => Ok(()),
            FaultFreeCheck::Quiet { sent, .. } => {
                self.record_idle_traffic(self.net.sent_count - sent, IDLE_INTERVALS * self.heartbeat_us());
                self.begin_transfer_check()
            }
            FaultFreeCheck::HandOver { to, .. } if self.leader() == Some(to as usize - 1) => {
                self.begin_next_check(None)
            }
            FaultFreeCheck::HandOver { until, .. } if self.now < until => Ok(()),
            FaultFreeCheck::HandOver { to, .. } => self.fail_if_overdue(
                &laws::HAND_OVER,
                &format!("the transfer target n{to} did not become leader"),
            ),
        }
    }

    /// Sends one read index request to the leader. Does nothing if the group has no leader. A leader may
    /// ignore the request, so the simulation keeps calling this function until a read is confirmed.
    fn send_read_index(&mut self) -> Result<(), Stop> {
        let Some(leader) = self.leader() else { return Ok(()) };
        self.read_index(leader, self.now)
    }

    fn heartbeat_us(&self) -> u64 {
        u64::from(self.plan.knobs.heartbeat_ticks) * TICK_US
    }

    /// Adds `sent`, the number of messages that an idle group sent in `time_us` microseconds, to the costs.
    pub fn record_idle_traffic(&mut self, sent: u64, time_us: u64) {
        let others = self.phases.members().len() as u64 - 1;
        self.cost.calm += Rate { spent: sent, units: others * time_us / TICK_US };
    }

    /// Starts a leader transfer to another voter, if the test includes transfers.
    fn begin_transfer_check(&mut self) -> Result<(), Stop> {
        let leader = self.leader().filter(|_| self.test.profile.transfers);
        let voters = leader.and_then(|i| self.nodes[i].host.as_ref()).map(|host| host.conf_state().voters);
        let to = voters.into_iter().flatten().find(|voter| Some(*voter as usize - 1) != leader);
        let (Some(leader), Some(to)) = (leader, to) else { return self.begin_next_check(None) };
        // A transfer takes three messages. The deadline also allows for one that is already in flight, but is
        // shorter than any election timeout.
        let until = self.now + self.phases.election_us() / 2;
        self.begin_next_check(Some(FaultFreeCheck::HandOver { until, to }))?;
        self.transfer_leader(leader, to)
    }

    fn fail_if_overdue(&self, rule: &'static Rule, problem: &str) -> Result<(), Stop> {
        let leader = self.leader().map_or(0, |leader| leader as u64 + 1);
        let seen = format!(
            "all peers followed the leader and every message arrived, but {problem}; the leader is n{leader}"
        );
        Err(Violation { rule, node: leader, seen }.into())
    }
}
