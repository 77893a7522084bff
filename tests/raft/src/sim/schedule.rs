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
use super::node::Fuse;
use super::stop::Stop;

/// The virtual time between two steps when a run is replayed step by step, in microseconds.
const STEP_US: u64 = 1_000;

impl World<'_> {
    /// Replays the run from `plan.schedule`, an explicit list of ticks, deliveries, crashes and other steps.
    /// Only the listed steps happen, in their order.
    pub fn play_schedule(&mut self) -> Result<(), Stop> {
        let plan = self.plan;
        self.slow_machines = false;
        for id in 1..=plan.knobs.nodes {
            self.add_node(id);
        }
        for step in &plan.schedule {
            self.now += STEP_US;
            self.cost.events += 1;
            self.check_budget()?;
            self.take(step)?;
        }
        Ok(())
    }

    /// Executes one tick, delivery or other step of a replayed run. Skips a step that is impossible, for
    /// example because its peer is down.
    fn take(&mut self, step: &Step) -> Result<(), Stop> {
        let Some(i) = self.runner_of(step) else { return Ok(()) };
        let up = self.nodes[i].is_up();
        let life = self.nodes[i].life;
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
                self.nodes[i].fuse = Some(Fuse { calls, down_ms: 0, keep: Some(keep) });
                Ok(())
            }
            _ if !up => Ok(()),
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
                match self.net.find((from, to, kind), |message| distance(message, step)) {
                    Some(flying) => self.deliver(i, &flying),
                    None => Ok(()),
                }
            }
            Step::Propose { count, .. } => self.propose(i, count.min(1_000)).map(|_| ()),
            Step::Transfer { to, .. } => self.transfer(i, to),
            Step::Change { peer, add: false, .. } => self.change(i, peer, ConfChangeType::RemoveNode),
            Step::Change { peer, learner: true, .. } => self.change(i, peer, ConfChangeType::AddLearnerNode),
            Step::Change { peer, .. } => self.change(i, peer, ConfChangeType::AddNode),
            Step::Synced { .. } => self.on_disk_done(i, life),
            Step::Applied { .. } => self.on_apply_done(i, life),
            Step::Crash { keep, .. } => {
                self.took(*step);
                self.crash_keeping(i, usize::try_from(keep).unwrap_or(usize::MAX));
                Ok(())
            }
            Step::Report { to, what, .. } => {
                let what = match what {
                    0 => Report::Unreachable,
                    1 => Report::SnapshotArrived,
                    _ => Report::SnapshotLost,
                };
                self.on_report(i, life, to, what)
            }
            Step::Destroy { .. } => self.on_destroy(i),
            Step::Compact { .. } => self.compact_applied(i),
            Step::Busy { busy, .. } => {
                self.set_busy(i, busy);
                Ok(())
            }
        }
    }

    /// Returns the position in `nodes` of the peer that executes `step`, or `None` if there is no such peer.
    fn runner_of(&self, step: &Step) -> Option<usize> {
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
fn distance(message: &Message, step: &Step) -> u64 {
    let Step::Deliver { term, index, entries, reject, detail: wanted, .. } = *step else { return u64::MAX };
    let other_kind = u64::from(message.reject != reject || message.entries.is_empty() != (entries == 0));
    let count = (message.entries.len() as u64).abs_diff(entries);
    let place = message.index.abs_diff(index).min(0xFFFF);
    let age = message.term.abs_diff(term).min(0xFFFF);
    let details = detail(message).abs_diff(wanted).min(0xFF);
    (other_kind << 56) + (age << 40) + (place << 24) + (count.min(0xFFFF) << 8) + details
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
        detail: detail(message),
    }
}

/// Returns the field that tells apart messages with the same type, term and log position: the commit index,
/// rejection hint or snapshot index, depending on the type.
fn detail(message: &Message) -> u64 {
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

    fn end_of(world: &World<'_>) -> Vec<Option<Status>> {
        world.nodes.iter().map(|node| node.status()).collect()
    }

    #[test]
    fn a_run_told_step_by_step_is_the_same_run() {
        // Reads are not part of a schedule.
        for test in PROFILES.iter().filter(|test| !test.profile.extensions) {
            for seed in 0..6 {
                let plan = draw_plan(test, seed);
                let mut world = World::new(test, &plan, Layers::ALL);
                world.recorder = Some(Box::default());
                world.run().expect("the reference passes");
                let recorder = world.recorder.take().expect("put there above");
                let told = Plan { schedule: compress(&recorder.steps), ..plan.clone() };
                let mut again = World::new(test, &told, Layers::ALL);
                again.run().expect("the reference passes");
                assert_eq!(end_of(&world), end_of(&again), "{} seed {seed}", test.name);
            }
        }
    }
}
