//! A linearizability checker (Herlihy and Wing): it searches for one order of all operations that respects
//! their real-time order and explains every response.
//!
//! The checker uses only what clients observed, and knows nothing of logs, leaders or stores. It implements
//! the algorithm of Wing and Gong with Lowe's memoization:
//!
//! 1. **Each key is checked alone.** This is necessary for linearizability, and sufficient if no operation
//!    accesses two keys (Herlihy and Wing's locality). A scan counts as one get for each key in its range.
//! 2. **Keys that a scan saw together are checked as one object.** This finds a torn scan, in which each pair
//!    was current at some moment but never all at once.
//! 3. **Both searches have a step budget.** If it runs out, the result is [`Verdict::Unknown`]. Callers must
//!    count and report that result, and never treat it as a pass.
//!
//! | file | contents |
//! |---|---|
//! | `prepare.rs` | converts operations, including those of unknown outcome, into the search's input |
//! | `search.rs` | the search |
//! | `explain.rs` | explains a violation |
//! | `breakage.rs` | planted bugs that verify the checker's own tests |

mod breakage;
mod explain;
mod prepare;
mod search;

#[cfg(test)]
mod brute;
#[cfg(test)]
mod known_bad;
#[cfg(test)]
mod tests;

#[cfg(test)]
pub(super) use brute::execute;

use super::history::{DataKey, History};
use breakage::{Breakage, broken};
use prepare::Component;
use search::Found;

/// A limit on the steps of the search for a linearization. It suffices for the simulation's histories, which
/// have at most eight clients, and an unknown outcome for at most 1 % of the operations.
pub const BUDGET: u64 = 2_000_000;

/// The result of the linearizability check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The history is linearizable.
    Ok,
    /// The history is not linearizable.
    Illegal(Box<Illegal>),
    /// The step budget ran out before the search finished. Callers must count and report this result.
    Unknown {
        /// The number of search steps taken.
        steps: u64,
    },
}

/// The evidence that a history is not linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Illegal {
    /// The keys involved in the violation: a single key, or a group of keys that were checked together
    /// because scans cover them.
    pub keys: Vec<DataKey>,
    /// The longest sequence of operations that the checker could put into a valid sequential order before it
    /// got stuck. Each element is a position in [`History::operations`].
    pub prefix: Vec<usize>,
    /// The operation that no valid order can include, as a position in [`History::operations`].
    pub stuck: usize,
    /// A human-readable explanation of why the history is not linearizable.
    pub told: String,
}

/// Checks whether `history` is linearizable, with at most `budget` steps per search.
pub fn check(history: &History, budget: u64) -> Verdict {
    let mut undecided = 0;
    for component in prepare::components(history) {
        match judge(history, &component, budget) {
            Verdict::Ok => {}
            Verdict::Unknown { steps } => undecided += steps,
            illegal => return illegal,
        }
    }
    match undecided {
        0 => Verdict::Ok,
        steps => Verdict::Unknown { steps },
    }
}

/// Checks that the operations on one group of keys are linearizable. Keys are grouped if scans read them
/// together. Each key is first checked alone, which is cheap, finds nearly every violation, and shows which
/// key is affected.
fn judge(history: &History, component: &Component, budget: u64) -> Verdict {
    let joined = component.keys.len() > 1;
    let mut undecided = 0;
    for key in &component.keys {
        match run(history, std::slice::from_ref(key), budget) {
            Verdict::Ok => {}
            Verdict::Unknown { steps } => undecided += steps,
            illegal => return illegal,
        }
    }
    if joined && !broken(Breakage::KeysOnly) {
        return run(history, &component.keys, budget);
    }
    match undecided {
        0 => Verdict::Ok,
        steps => Verdict::Unknown { steps },
    }
}

fn run(history: &History, keys: &[DataKey], budget: u64) -> Verdict {
    let task = prepare::task(history, keys);
    match search::search(&task, budget) {
        Found::Order => Verdict::Ok,
        Found::Exhausted { .. } if broken(Breakage::BudgetIsOk) => Verdict::Ok,
        Found::Exhausted { steps } => Verdict::Unknown { steps },
        Found::Stuck { prefix, stuck } => {
            let source = |op: usize| task.ops[op].source;
            let prefix: Vec<usize> = prefix.into_iter().map(source).collect();
            let stuck = source(stuck);
            let told = explain::tell(history, keys, &prefix, stuck);
            Verdict::Illegal(Box::new(Illegal { keys: keys.to_vec(), prefix, stuck, told }))
        }
    }
}
