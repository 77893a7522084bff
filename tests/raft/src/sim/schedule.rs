//! Replays a run from an explicit schedule: a list of ticks, deliveries, crashes and other steps. Only the
//! listed steps happen, in their order.
//!
//! A run under faults is converted into a schedule by recording its steps
//! ([`Recorder::steps`](harness::record::Recorder)). A message that no step delivers is lost, so a schedule
//! can be shrunk message by message. That reduces a rare failure to a few events that a person can follow.

use harness::links::Report;
use proto::eraftpb::{ConfChangeType, Message};
use verdict::Step;

use super::World;
use super::node::ScheduledCrash;
use super::stop::Stop;

/// The virtual time between two steps when a run is replayed step by step, in microseconds.
const STEP_US: u64 = 1_000;

impl World<'_> {
    /// Replays the run from `plan.schedule`, an explicit list of ticks, deliveries, crashes and other steps.
    /// Only the listed steps happen, in their order.
    pub fn replay_schedule(&mut self) -> Result<(), Stop> {
        let plan = self.plan;
        self.has_slow_disks_and_applies = false;
        for id in 1..=plan.knobs.nodes {
            self.add_node(id);
        }
        for step in &plan.schedule {
            self.now += STEP_US;
            self.cost.events += 1;
            self.check_budget()?;
            self.execute_step(step)?;
        }
        Ok(())
    }

    /// Executes one tick, delivery or other step of a replayed run. Skips a step that is impossible, for
    /// example because its peer is down.
    fn execute_step(&mut self, step: &Step) -> Result<(), Stop> {
        let Some(i) = self.node_of_step(step) else { return Ok(()) };
        let is_up = self.nodes[i].is_up();
        let incarnation = self.nodes[i].incarnation;
        match *step {
            Step::Start { .. } => self.start(i),
            // These steps configure a peer, so they are valid before it has started.
            Step::SlowDisk { after, .. } => {
                self.nodes[i].slow_disk_after = Some(after);
                Ok(())
            }
            Step::SlowApply { after, .. } => {
                self.nodes[i].slow_apply_after = Some(after);
                Ok(())
            }
            Step::CrashAtSeam { calls, keep, .. } => {
                self.nodes[i].scheduled_crash =
                    Some(ScheduledCrash { io_calls_left: calls, down_ms: 0, surviving_writes: Some(keep) });
                Ok(())
            }
            _ if !is_up => Ok(()),
            Step::Tick { times, .. } => {
                for _ in 0..times.min(1_000) {
                    if self.nodes[i].is_up() {
                        self.tick(i)?;
                    }
                }
                Ok(())
            }
            Step::Campaign { .. } => self.campaign(i),
            Step::Deliver { from, to, kind, .. } => {
                match self.net.find_for_replay((from, to, kind), |message| message_distance(message, step)) {
                    Some(in_flight) => self.deliver(i, &in_flight),
                    None => Ok(()),
                }
            }
            Step::Propose { count, .. } => self.propose(i, count.min(1_000)).map(|_| ()),
            Step::Transfer { to, .. } => self.transfer_leader(i, to),
            Step::Change { peer, add: false, .. } => {
                self.propose_conf_change(i, peer, ConfChangeType::RemoveNode)
            }
            Step::Change { peer, learner: true, .. } => {
                self.propose_conf_change(i, peer, ConfChangeType::AddLearnerNode)
            }
            Step::Change { peer, .. } => self.propose_conf_change(i, peer, ConfChangeType::AddNode),
            Step::Synced { .. } => self.on_disk_done(i, incarnation),
            Step::Applied { .. } => self.on_apply_done(i, incarnation),
            Step::Crash { keep, .. } => {
                self.record_step(*step);
                self.crash_keeping_writes(i, usize::try_from(keep).unwrap_or(usize::MAX));
                Ok(())
            }
            Step::Report { to, what: report, .. } => {
                let report = match report {
                    0 => Report::Unreachable,
                    1 => Report::SnapshotArrived,
                    _ => Report::SnapshotLost,
                };
                self.on_transport_report(i, incarnation, to, report)
            }
            Step::Destroy { .. } => self.on_destroy(i),
            Step::Compact { .. } => self.compact_applied(i),
            Step::Busy { busy, .. } => {
                self.set_snapshot_unavailable(i, busy);
                Ok(())
            }
        }
    }

    /// Returns the position in `nodes` of the peer that executes `step`, or `None` if there is no such peer.
    fn node_of_step(&self, step: &Step) -> Option<usize> {
        let node = *step.clone().peers().0;
        (node as usize).checked_sub(1).filter(|i| *i < self.nodes.len())
    }
}

/// Counts down to the fsync or apply operation that must be delayed while a recorded run is replayed. `after`
/// is the number of operations that still complete normally, or `None` if no delay is planned.
///
/// If `after` is 0, this clears it and returns `Some(0)`: the current operation must wait. Otherwise it
/// decrements any count and returns `None`. The returned 0 is only a placeholder, because a later step of the
/// recording ends the wait. Call this once per operation.
pub(super) fn count_down(after: &mut Option<u32>) -> Option<u64> {
    match after.as_mut() {
        Some(0) => {
            *after = None;
            Some(0)
        }
        Some(more) => {
            *more -= 1;
            None
        }
        None => None,
    }
}

/// Scores how much the sent `message` differs from a recorded one, so that a replay can deliver the closest
/// match. `step` is the `Step::Deliver` that holds the recorded message's fields. The score is 0 if they all
/// match. Sender, receiver and type are not compared.
fn message_distance(message: &Message, step: &Step) -> u64 {
    let Step::Deliver { term, index, entries, reject, detail: expected_detail, .. } = *step else {
        return u64::MAX;
    };
    let other_kind = u64::from(message.reject != reject || message.entries.is_empty() != (entries == 0));
    let count = (message.entries.len() as u64).abs_diff(entries);
    let index_distance = message.index.abs_diff(index).min(0xFFFF);
    let age = message.term.abs_diff(term).min(0xFFFF);
    let details = distinguishing_field(message).abs_diff(expected_detail).min(0xFF);
    (other_kind << 56) + (age << 40) + (index_distance << 24) + (count.min(0xFFFF) << 8) + details
}

/// Builds the record of the delivery of `message` from peer `from`. It holds the fields by which a replay of
/// the run finds the message again.
pub fn deliver(from: u64, message: &Message) -> Step {
    Step::Deliver {
        from,
        to: message.to,
        kind: message.msg_type,
        term: message.term,
        index: message.index,
        entries: message.entries.len() as u64,
        reject: message.reject,
        detail: distinguishing_field(message),
    }
}

/// Returns the field that tells apart messages with the same type, term and log position: the commit index,
/// rejection hint or snapshot index, depending on the type.
fn distinguishing_field(message: &Message) -> u64 {
    let meta = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
    message.commit.max(message.reject_hint).max(meta.map_or(0, |meta| meta.index))
}

#[cfg(test)]
mod tests {
    use harness::shrink::compress;
    use raft::Status;
    use verdict::{Layers, Plan};

    use super::super::profile::PROFILES;
    use super::super::swarm::draw_plan;
    use super::*;

    fn final_state(world: &World<'_>) -> Vec<Option<Status>> {
        world.nodes.iter().map(|node| node.status()).collect()
    }

    #[test]
    fn replaying_a_recorded_schedule_reaches_the_same_state() {
        // Reads are not part of a schedule.
        for test in PROFILES.iter().filter(|test| !test.profile.extensions) {
            for seed in 0..6 {
                let plan = draw_plan(test, seed);
                let mut world = World::new(test, &plan, Layers::ALL);
                world.recorder = Some(Box::default());
                world.run().expect("the reference passes");
                let recorder = world.recorder.take().expect("put there above");
                let replay_plan = Plan { schedule: compress(&recorder.steps), ..plan.clone() };
                let mut replayed = World::new(test, &replay_plan, Layers::ALL);
                replayed.run().expect("the reference passes");
                assert_eq!(final_state(&world), final_state(&replayed), "{} seed {seed}", test.name);
            }
        }
    }
}
