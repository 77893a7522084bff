//! A benchmark of simulation speed.

use std::fs;
use std::time::Instant;

use verdict::Layers;

use crate::plan::TICK_US;
use crate::rng;
use crate::simulation::Simulation;

/// All checks disabled.
const NO_CHECKS: Layers = Layers { relation: false, invariants: false, liveness: false, determinism: false };

/// Benchmarks each simulation, with and without its correctness checks. Prints a table of simulated seconds
/// per CPU second, with one column for Raft groups of three and one for groups of five. `members` is the noun
/// in the column titles: `peers` gives "3 peers" and "5 peers".
///
/// Also prints one hash over all runs. An optimization that does not change behavior must leave this hash
/// unchanged.
pub fn print<'a>(
    members: &str,
    simulations: impl Iterator<Item = [Box<dyn Simulation + 'a>; 2]>,
    seeds: u64,
) {
    let mut digest = 0;
    println!("simulated seconds per CPU second by group size: 3 {members:<8}5 {members}");
    for by_group_size in simulations {
        let name = by_group_size[0].name();
        for (layers, label) in [(Layers::ALL, "all checks"), (NO_CHECKS, "no checks")] {
            let speeds = by_group_size
                .each_ref()
                .map(|simulation| measure_speed(&**simulation, layers, seeds, &mut digest));
            println!("{name:<22} {label:<22} {:>9.0} {:>9.0}", speeds[0].0, speeds[1].0);
            if layers == Layers::ALL {
                let unit = "thousand events/CPU s";
                println!("{:<22} {unit:<22} {:>9.0} {:>9.0}", "", speeds[0].1, speeds[1].1);
            }
        }
    }
    println!("digest of all runs     {digest:016x}");
}

/// Runs `seeds` seeds of `simulation`, and returns the virtual seconds and the thousands of events simulated
/// per CPU second. Folds the hash of each run's events into `digest`.
fn measure_speed(simulation: &dyn Simulation, layers: Layers, seeds: u64, digest: &mut u64) -> (f64, f64) {
    let stopwatch = Stopwatch::start();
    let (mut virtual_us, mut events) = (0, 0);
    for seed in 0..seeds {
        let run = simulation.play(&simulation.draw_plan(seed), layers, false);
        virtual_us += run.cost.ticks * TICK_US;
        events += run.cost.events;
        *digest = rng::fold(*digest, run.hash);
    }
    let seconds = stopwatch.elapsed_seconds();
    (virtual_us as f64 / 1e6 / seconds, events as f64 / 1e3 / seconds)
}

/// A stopwatch that measures CPU time, so that a busy machine does not look like slow code. It falls back to
/// wall-clock time if the system does not report CPU time.
struct Stopwatch {
    cpu_start_ns: Option<u64>,
    wall_start: Instant,
}

impl Stopwatch {
    /// Starts measuring.
    fn start() -> Stopwatch {
        Stopwatch { cpu_start_ns: cpu_time_ns(), wall_start: Instant::now() }
    }

    /// Returns the seconds measured since this stopwatch was started.
    fn elapsed_seconds(&self) -> f64 {
        match (self.cpu_start_ns, cpu_time_ns()) {
            (Some(start_ns), Some(now)) => (now - start_ns) as f64 / 1e9,
            _ => self.wall_start.elapsed().as_secs_f64(),
        }
    }
}

fn cpu_time_ns() -> Option<u64> {
    fs::read_to_string("/proc/self/schedstat").ok()?.split(' ').next()?.parse().ok()
}
