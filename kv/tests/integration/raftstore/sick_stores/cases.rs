//! The test cases: each action of the scheduler, combined with each fault of a store.

/// The scheduling action that a test case makes the scheduler carry out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The test case in which the scheduler transfers leaders. All regions start with their leader on store
    /// 1, and the scheduler must spread the leaders out.
    Transfer,
    /// Add a fourth replica to each region.
    Add,
    /// Remove one of each region's four replicas.
    Remove,
    /// The test case that decommissions a store (always store 3), so that the scheduler must move all
    /// replicas off it.
    Drain,
    /// The scheduler must spread the replicas, which start on three stores, over five stores.
    Balance,
}

/// The fault that a test case injects into one store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The process is killed, and its connections are refused.
    Dead,
    /// The process stops running, and messages to it are lost without notice.
    Frozen,
    /// The store shuts down gracefully, and does not return.
    Stopping,
    /// The process is killed, and starts again at once.
    JustRestarted,
    /// The store is restarted, and cannot apply its log for a while.
    CatchingUp,
    /// Messages to the store take half an election timeout.
    Slow,
    /// The store's free disk space is below its reserve (`disk_reserve_bytes`).
    NearlyFull,
    /// The store's free disk space is below half of its reserve (`disk_reserve_bytes`).
    Full,
}

/// The time at which the store's fault begins, relative to the moment when the test makes the scheduler move
/// leaders or replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Onset {
    /// The test injects the fault into the store well before it tells the scheduler to move leaders or
    /// replicas. The scheduler therefore already knows of the fault when it plans the moves.
    LongBefore,
    /// The test injects the fault into the store just before it tells the scheduler to move leaders or
    /// replicas. The scheduler therefore plans the moves without knowing of the fault.
    JustBefore,
    /// The fault begins once the scheduler has started its first operators, which move leaders or replicas.
    During,
}

/// One test case: what the scheduler must do (such as spreading the leaders), a fault, the store that has the
/// fault, and the time at which the fault begins.
#[derive(Clone, Copy, Debug)]
pub struct Case {
    pub decision: Decision,
    pub condition: Condition,
    /// The id of the store into which the fault is injected.
    pub faulty_store: u64,
    pub onset: Onset,
}

impl Condition {
    /// Returns whether the replicas on a store with this fault never work again, so that they must be
    /// replaced.
    pub fn is_permanent(self) -> bool {
        !matches!(self, Condition::JustRestarted | Condition::CatchingUp | Condition::Slow)
    }
}

/// Returns the test cases for one scheduling action: every combination of fault, affected store and start
/// time.
pub fn cases(decision: Decision) -> Vec<Case> {
    use Condition::*;
    // Stores 1 to 3 have all regions at first, and store 4 is the first choice for a new replica.
    let stores: &[u64] = match decision {
        Decision::Transfer | Decision::Remove => &[1, 2],
        Decision::Add | Decision::Balance => &[2, 4],
        Decision::Drain => &[2, 3, 4],
    };
    let mut cases = Vec::new();
    for condition in [Dead, Frozen, Stopping, JustRestarted, CatchingUp, Slow, NearlyFull, Full] {
        for &faulty_store in stores {
            let onsets = [Onset::LongBefore, Onset::JustBefore, Onset::During];
            cases.extend(onsets.map(|onset| Case { decision, condition, faulty_store, onset }));
        }
    }
    cases
}
