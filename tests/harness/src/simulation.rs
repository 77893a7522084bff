//! The interface between the harness and a simulation: how a seed becomes a plan, which lists the parameters,
//! faults and requests of one run, and how a plan is run.

use verdict::{Cost, Finding, Knobs, Layers, Operation, Plan};

use crate::panics::{self, Panic};
use crate::plan::{self, CALMER, Calmer};
use crate::record::Recorder;
use crate::rule::Violation;

/// A simulation test of any kind. It generates the faults and requests of a run from a seed, and runs them.
pub trait Simulation: Sync {
    /// Returns the test's full name, such as `2aa::elections_of_three`.
    fn name(&self) -> &'static str;
    /// Generates the plan for `seed`: the parameters, faults and requests of one run.
    fn draw_plan(&self, seed: u64) -> Plan;
    /// Runs the simulation that `plan` describes once, with the checks in `layers`. With `record`, also
    /// records all events, and the options of the code under test ([`crate::story::note_options`]). Neither
    /// affects the run.
    fn play(&self, plan: &Plan, layers: Layers, record: bool) -> Played;
    /// Returns the simulation's settings, such as timeouts and message loss rates, for a group of `nodes`
    /// peers that runs without any faults.
    fn calm_knobs(&self, nodes: u64) -> Knobs {
        plan::calm_knobs(nodes)
    }
    /// Returns functions that each reset some run parameters to their fault-free values. The shrinker tries
    /// each function to simplify a failing run. Those for the most disruptive parameters come first.
    fn calmer(&self) -> &'static [Calmer] {
        CALMER
    }
    /// Returns whether this simulation can replay a run from an explicit list of its ticks, deliveries and
    /// other steps.
    fn has_schedules(&self) -> bool {
        false
    }
    /// Returns a simpler replacement for the client `operation`, if there is one, for use in shrinking a
    /// failing run.
    fn simpler(&self, operation: &Operation) -> Option<Operation>;
    /// Returns the sections of the book that a failure report of this simulation recommends for the rule with
    /// the id `rule`. `None` means the sections that the rule itself names.
    fn sections(&self, _rule: &str) -> Option<String> {
        None
    }
}

/// The raw result of one run, before it is formatted as a report.
pub struct Played {
    /// The run's failure, if any.
    pub result: Result<(), Wrong>,
    /// Digest of all events of the run, for comparing two runs.
    pub hash: u64,
    /// The run's resource usage.
    pub cost: Cost,
    /// Virtual time at the end of the run, in microseconds.
    pub now: u64,
    /// The run's violations of `Should` rules, which are recommendations and never fail a run.
    pub should: Vec<Finding>,
    /// The recorded events of the run, if recording was requested.
    pub recorder: Option<Box<Recorder>>,
}

/// The cause of a run's failure.
#[derive(Clone, Debug)]
pub enum Wrong {
    /// A check found a rule violation.
    Broken(Violation),
    /// A panic occurred. The `Place` says which call to the code under test was in progress, and on which
    /// peer.
    Panicked(Panic, Place),
}

/// The call to the code under test that was in progress when a run failed.
#[derive(Clone, Debug, Default)]
pub struct Place {
    /// Id of the peer whose code was running, or 0 if none was.
    pub node: u64,
    /// The call into the code under test that was in progress, formatted for a failure report. An example is
    /// `step(MsgHeartbeat(term 3, commit 7) from n2)`.
    pub call: String,
}

/// The state of one simulation run, including its peers, its network and its virtual time.
pub trait World {
    /// Runs the simulation to its end.
    ///
    /// # Errors
    /// The cause of the run's failure.
    fn run(&mut self) -> Result<(), Wrong>;
    /// Returns the call to the code under test that is in progress, and the peer that executes it.
    fn place(&self) -> Place;
    /// Adds a final entry to the event log of a failed run. The entry names the call into the code under test
    /// that was in progress when the run failed.
    fn tell_last(&mut self);
    /// Ends the run. Returns its `result`, together with the digest of its events, its resource usage and its
    /// recorded events.
    fn close(&mut self, result: Result<(), Wrong>) -> Played;
}

/// Runs the simulation `world` to its end. Catches panics of the code under test during the run, during its
/// inspection afterwards, and when it is dropped.
pub fn play(mut world: impl World) -> Played {
    let caught = panics::catch(|| world.run());
    let result = caught.unwrap_or_else(|panic| Err(Wrong::Panicked(panic, world.place())));
    if result.is_err() {
        // After a violation the code under test may be in any state, so inspecting it may panic again.
        let _ = panics::catch(|| world.tell_last());
    }
    let mut run_result = world.close(result);
    let location = world.place();
    if let Some(recorder) = &mut run_result.recorder {
        recorder.collect_output(run_result.now, location.node);
        recorder.ended_at_us = Some(run_result.now);
    }
    if let Err(panic) = panics::catch(|| drop(world))
        && run_result.result.is_ok()
    {
        run_result.result = Err(Wrong::Panicked(panic, location));
    }
    run_result
}

impl From<Violation> for Wrong {
    fn from(violation: Violation) -> Wrong {
        Wrong::Broken(violation)
    }
}

impl Wrong {
    /// Returns a string that identifies the kind of failure: the id of the violated rule, or `panic at`
    /// followed by the panic's source location.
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
            Wrong::Panicked(_, location) => location.node,
        }
    }
}
