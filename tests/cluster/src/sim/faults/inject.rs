//! Starts and ends the faults that are scheduled for a simulated run, such as crashes and network partitions.

use harness::links::across;
use harness::rng::Stream;
use harness::simulation::Wrong;
use verdict::{Fault, StoreFault};

use crate::sim::World;
use crate::sim::read_modes::uses_leases;
use crate::sim::world::event::{End, Event};
use crate::sim::world::scheduler_core::Core;
use crate::sim::world::story::LoggedEvent;

impl World<'_> {
    /// Starts the fault at position `index` in the run's list of scheduled faults.
    pub fn on_fault(&mut self, index: usize) -> Result<(), Wrong> {
        if self.phases.is_healed() {
            return Ok(());
        }
        let fault = self.plan.faults[index].what;
        self.log_event(usize::MAX, LoggedEvent::Fault(&fault));
        let count = self.stores.len();
        let at = |node: u64| (node as usize).checked_sub(1).filter(|i| *i < count);
        match fault {
            Fault::Crash { node, down_ms } => {
                at(node).into_iter().for_each(|i| self.crash_store(i, false, down_ms))
            }
            Fault::CrashAtSeam { node, calls, down_ms } => {
                at(node).into_iter().for_each(|i| self.schedule_power_loss(i, calls, down_ms));
            }
            Fault::CrashLeader { down_ms } => {
                // Half of the leaders lose their power as well.
                let loses_power = self.noise.below(Stream::Fuse, index as u64, 1, 2) == 0;
                self.leader().into_iter().for_each(|i| self.crash_store(i, loses_power, down_ms));
            }
            Fault::Pause { node, for_ms } => {
                if let Some(i) = at(node).filter(|i| self.stores[*i].is_up()) {
                    self.stores[i].pause_count += 1;
                    self.schedule_fault_end(for_ms, End::Pause { store: i });
                }
            }
            Fault::Campaign { node } => {
                // Leases rely on clocks, so do not fast-forward a store in runs that use them.
                let leases = uses_leases(self.plan.knobs.store.read_mode);
                if let Some(i) = at(node).filter(|i| self.stores[*i].pause_count == 0 && !leases) {
                    return self.force_election_timeouts(i);
                }
            }
            Fault::Partition { for_ms, .. }
            | Fault::CutOneWay { for_ms, .. }
            | Fault::IsolateLeader { for_ms }
            | Fault::Store(StoreFault::DeafLeader { for_ms } | StoreFault::Rival { for_ms, .. }) => {
                self.net.links.cut(index, self.links_cut_by(&fault));
                self.schedule_fault_end(for_ms, End::Cut { index });
            }
            Fault::Store(fault) => self.on_store_fault(&fault),
        }
        Ok(())
    }

    fn on_store_fault(&mut self, fault: &StoreFault) {
        let count = self.stores.len();
        let at = |node: u64| (node as usize).checked_sub(1).filter(|i| *i < count);
        match *fault {
            StoreFault::PowerLoss { node, down_ms } => {
                at(node).into_iter().for_each(|i| self.crash_store(i, true, down_ms));
            }
            StoreFault::PowerLossAtWrite { node, calls, down_ms } => {
                let Some(i) = at(node).filter(|i| self.stores[*i].is_up()) else { return };
                self.lock_shared().stores[i].disk_crash_countdown = Some(calls);
                self.stores[i].down_ms = down_ms;
            }
            StoreFault::PowerLossAt { node, point, passes, down_ms } => {
                let Some(i) = at(node).filter(|i| self.stores[*i].is_up()) else { return };
                self.lock_shared().stores[i].crash_fail_point = Some((point, passes));
                self.stores[i].down_ms = down_ms;
            }
            StoreFault::AllDown { power, down_ms } => {
                (0..count).for_each(|i| self.crash_store(i, power, down_ms))
            }
            StoreFault::DiskFailure { node, calls, down_ms } => {
                let Some(i) = at(node).filter(|i| self.stores[*i].is_up()) else { return };
                self.lock_shared().stores[i].disk_failure_countdown = Some(calls);
                self.stores[i].down_ms = down_ms;
            }
            StoreFault::DeafLeader { .. } | StoreFault::Rival { .. } => {}
            StoreFault::Clog { node, for_ms } => {
                let Some(i) = at(node) else { return };
                self.stores[i].hold_fault_count += 1;
                self.schedule_fault_end(for_ms, End::Clog { store: i });
            }
            StoreFault::SlowDisk { node, write_ms, for_ms } => {
                let Some(i) = at(node) else { return };
                self.stores[i].slow_write_us = write_ms * 1_000;
                self.schedule_fault_end(for_ms, End::SlowDisk { store: i });
            }
            StoreFault::SlowApply { node, wait_ms, for_ms } => {
                let Some(i) = at(node) else { return };
                self.stores[i].slow_apply_us = wait_ms * 1_000;
                self.schedule_fault_end(for_ms, End::SlowApply { store: i });
            }
            StoreFault::Strays { ppm, for_ms } => {
                self.old_messages.ppm = ppm;
                self.schedule_fault_end(for_ms, End::Strays);
            }
            StoreFault::FullDisk { node, room_bytes, for_ms } => {
                let Some(i) = at(node) else { return };
                self.lock_shared().stores[i].free_disk_bytes = Some(room_bytes);
                self.schedule_fault_end(for_ms, End::FullDisk { store: i });
            }
            StoreFault::Lost { node } => {
                let Some(i) = at(node) else { return };
                self.stores[i].is_lost = true;
                self.crash_store(i, true, 0);
            }
            StoreFault::SchedulerRestart => {
                self.scheduler.iter_mut().for_each(|scheduler| scheduler.call(Core::restart))
            }
            StoreFault::Restore(fault) => self.on_restore_fault(fault),
        }
    }

    /// Arranges for store `i` to lose power after `calls` more side effects, such as writes and sent
    /// messages, and to stay down for `down_ms` milliseconds.
    pub fn schedule_power_loss(&mut self, i: usize, calls: u64, down_ms: u64) {
        if self.stores[i].is_up() {
            self.lock_shared().stores[i].crash_countdown = Some(calls);
            self.stores[i].down_ms = down_ms;
        }
    }

    /// Ticks store `i` for twice the base election timeout, so that all of its election timers expire.
    fn force_election_timeouts(&mut self, i: usize) -> Result<(), Wrong> {
        for _ in 0..2 * self.plan.knobs.election_ticks {
            self.run_at_store(i, "tick", |process| process.router.tick())?;
        }
        Ok(())
    }

    /// Returns the network links that `fault` cuts, as pairs of the sending and the receiving store's index.
    fn links_cut_by(&self, fault: &Fault) -> Vec<(u64, u64)> {
        let nodes = self.stores.len() as u64;
        match (*fault, self.leader().map(|leader| leader as u64)) {
            (Fault::CutOneWay { from, to, .. }, _) => vec![(from.saturating_sub(1), to.saturating_sub(1))],
            (Fault::IsolateLeader { .. }, Some(leader)) => across(0..nodes, |at| at == leader),
            (Fault::Store(StoreFault::DeafLeader { .. }), Some(leader)) => {
                (0..nodes).map(|from| (from, leader)).collect()
            }
            (Fault::Store(StoreFault::Rival { nth, .. }), Some(leader)) => {
                let challenger = (leader + 1 + nth % (nodes - 1)) % nodes;
                vec![(leader, challenger), (challenger, leader)]
            }
            (Fault::Partition { side, .. }, _) => across(0..nodes, |at| side >> at & 1 == 1),
            _ => Vec::new(),
        }
    }

    fn schedule_fault_end(&mut self, for_ms: u64, fault_end: End) {
        self.queue.push(self.now + for_ms * 1_000, Event::End(fault_end));
    }

    /// Ends a fault.
    pub fn on_fault_end(&mut self, fault_end: End) -> Result<(), Wrong> {
        match fault_end {
            End::Down { store, life } => {
                if self.stores[store].incarnation == life {
                    return self.start(store);
                }
            }
            End::Pause { store } => {
                if self.stores[store].pause_count == 0 {
                    return Ok(());
                }
                self.stores[store].pause_count -= 1;
                if self.stores[store].pause_count == 0 {
                    self.log_event(store, LoggedEvent::Resume);
                    return self.handle_backlog(store);
                }
            }
            End::Cut { index } => {
                if self.net.links.mend(index) {
                    self.log_event(usize::MAX, LoggedEvent::Mended(&self.plan.faults[index].what));
                }
            }
            End::Clog { store } => {
                self.stores[store].hold_fault_count = self.stores[store].hold_fault_count.saturating_sub(1);
                if self.stores[store].hold_fault_count == 0 {
                    self.release_held_messages(store);
                }
            }
            End::SlowDisk { store } => self.stores[store].slow_write_us = 0,
            End::SlowApply { store } => self.stores[store].slow_apply_us = 0,
            End::Strays => self.old_messages.ppm = 0,
            End::FullDisk { store } => self.lock_shared().stores[store].free_disk_bytes = None,
        }
        Ok(())
    }

    /// Delivers all messages that were held back for store `i` at once.
    pub fn release_held_messages(&mut self, i: usize) {
        for slot in std::mem::take(&mut self.stores[i].held_messages) {
            self.queue.push(self.now, Event::Deliver { slot });
        }
    }
}
