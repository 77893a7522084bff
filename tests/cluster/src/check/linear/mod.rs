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
use breakage::{CheckerBug, broken};
use search::SearchResult;

/// A limit on the steps of the search for a linearization. It suffices for the simulation's histories, which
/// have at most eight clients, and an unknown outcome for at most 1 % of the operations.
pub const BUDGET: u64 = 2_000_000;

/// The result of the linearizability check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The history is linearizable.
    Ok,
    /// The history is not linearizable, for the reason that the text explains.
    Illegal(String),
    /// The step budget ran out before the search finished. Callers must count and report this result.
    Unknown {
        /// The number of search steps taken.
        steps: u64,
    },
}

/// Checks whether `history` is linearizable, with at most `budget` steps per search.
pub fn check(history: &History, budget: u64) -> Verdict {
    combine_verdicts(
        prepare::independent_key_groups(history).iter().map(|keys| check_component(history, keys, budget)),
    )
}

/// Returns the first violation among `verdicts`. Without one, the result is `Ok` only if all of them are.
fn combine_verdicts(verdicts: impl Iterator<Item = Verdict>) -> Verdict {
    let mut undecided = 0;
    for verdict in verdicts {
        match verdict {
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
fn check_component(history: &History, keys: &[DataKey], budget: u64) -> Verdict {
    match combine_verdicts(
        keys.iter().map(|key| search_component(history, std::slice::from_ref(key), budget)),
    ) {
        illegal @ Verdict::Illegal(_) => illegal,
        _ if keys.len() > 1 && !broken(CheckerBug::KeysOnly) => search_component(history, keys, budget),
        verdict => verdict,
    }
}

fn search_component(history: &History, keys: &[DataKey], budget: u64) -> Verdict {
    let task = prepare::build_search_input(history, keys);
    match search::search(&task, budget) {
        SearchResult::Order => Verdict::Ok,
        SearchResult::Exhausted { .. } if broken(CheckerBug::BudgetIsOk) => Verdict::Ok,
        SearchResult::Exhausted { steps } => Verdict::Unknown { steps },
        SearchResult::Stuck { prefix, stuck } => {
            let source = |op: usize| task.ops[op].history_index;
            let prefix: Vec<usize> = prefix.into_iter().map(source).collect();
            Verdict::Illegal(explain::explain_violation(history, keys, &prefix, source(stuck)))
        }
    }
}
