//! The interface between the harness and a simulated world: how a seed becomes a plan, and how a plan is run.

use verdict::{Cost, Finding, Knobs, Layers, Operation, Plan};

use crate::panics::{self, Panic};
use crate::record::Recorder;
use crate::rule::Violation;

/// A test that runs plans in a simulated world of any kind.
pub trait Simulation: Sync {
    /// Returns the test's full name, such as `2aa::elections_of_three`.
    fn name(&self) -> &'static str;
    /// Generates the plan for `seed`.
    fn draw_plan(&self, seed: u64) -> Plan;
    /// Runs a plan once. With `record`, also records all events, which does not affect the run.
    fn play(&self, plan: &Plan, layers: Layers, record: bool) -> Played;
    /// Returns fault-free knobs for a group of `nodes` members.
    fn calm_knobs(&self, nodes: u64) -> Knobs;
    /// Returns the knob simplifications that the shrinker tries, starting with the most disruptive knobs.
    fn calmer(&self) -> &'static [Calmer];
    /// Returns whether a run can be converted into an explicit schedule.
    fn has_schedules(&self) -> bool;
    /// Returns a simpler replacement for `operation`, if there is one.
    fn simpler(&self, operation: &Operation) -> Option<Operation>;
}

/// A function that resets some knobs (first argument) to their fault-free values (second argument).
pub type Calmer = fn(&mut Knobs, &Knobs);

/// The raw result of one run, before it is formatted as a report.
pub struct Played {
    /// The run's failure, if any.
    pub result: Result<(), Wrong>,
    /// Digest of every event.
    pub hash: u64,
    /// The run's resource usage.
    pub cost: Cost,
    /// Virtual time at the end of the run, in microseconds.
    pub now: u64,
    /// Violations of `Should` rules during the run.
    pub should: Vec<Finding>,
    /// The recording of the run, if one was requested.
    pub recorder: Option<Box<Recorder>>,
}

/// The cause of a run's failure.
#[derive(Clone, Debug)]
pub enum Wrong {
    /// A check found a rule violation.
    Broken(Violation),
    /// Code panicked during the given call.
    Panicked(Panic, Place),
}

/// The call that was in progress when a run failed.
#[derive(Clone, Debug, Default)]
pub struct Place {
    /// Id of the peer whose code was running, or 0 if none was.
    pub node: u64,
    /// The call, as in `step(MsgHeartbeat(term 3, commit 7) from n2)`.
    pub call: String,
}

/// A simulated world that runs one plan.
pub trait World {
    /// Runs the plan to its end.
    ///
    /// # Errors
    /// The cause of the run's failure.
    fn run(&mut self) -> Result<(), Wrong>;
    /// Returns the call that is in progress.
    fn place(&self) -> Place;
    /// Records the call that was in progress when the run failed.
    fn tell_last(&mut self);
    /// Ends the run with `result`, and returns that together with the run's hash, cost and recording.
    fn close(&mut self, result: Result<(), Wrong>) -> Played;
}

/// Runs a world's plan. Catches panics of the code under test during the run, during its inspection
/// afterwards, and when it is dropped.
pub fn play(mut world: impl World) -> Played {
    let caught = panics::catch(|| world.run());
    let result = caught.unwrap_or_else(|panic| Err(Wrong::Panicked(panic, world.place())));
    if result.is_err() {
        // After a violation the code under test may be in any state, so inspecting it may panic again.
        let _ = panics::catch(|| world.tell_last());
    }
    let mut played = world.close(result);
    let place = world.place();
    if let Err(panic) = panics::catch(|| drop(world))
        && played.result.is_ok()
    {
        played.result = Err(Wrong::Panicked(panic, place));
    }
    played
}

impl Wrong {
    /// Returns the id of the violated rule. A panic is identified by its source location.
    pub fn rule(&self) -> String {
        match self {
            Wrong::Broken(violation) => violation.rule.id.to_owned(),
            Wrong::Panicked(panic, _) => format!("panic at {}", panic.place),
        }
    }

    /// Returns the id of the peer at fault, or 0 if no single peer is.
    pub fn node(&self) -> u64 {
        match self {
            Wrong::Broken(violation) => violation.node,
            Wrong::Panicked(_, place) => place.node,
        }
    }
}
