//! The description of a test failure, as students see it in reports.

use serde::{Deserialize, Serialize};

use crate::plan::Plan;

/// A failed test.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failure {
    /// The kind of failure.
    pub kind: FailureKind,
    /// The violated rules, with the root cause first.
    pub findings: Vec<Finding>,
    /// The event log: the last relevant events, oldest first, one line each.
    pub story: Vec<String>,
    /// Seed of the run; `None` for tests without seeds.
    pub seed: Option<u64>,
    /// The parameters, faults and requests of the failing run, from which it can be replayed. `None` for
    /// tests without them.
    pub plan: Option<Plan>,
    /// Number of events in the run up to the failure.
    pub events: u64,
    /// Number of seeds that passed before this one failed.
    pub passed_before: u64,
}

/// Maximum number of event log lines that are kept for a failure. `TEXT_BYTES_MAX` similarly limits the
/// length of each string in the failure. Both limits are several times larger than anything that the tests
/// produce.
const LINES_MAX: usize = 200;
const TEXT_BYTES_MAX: usize = 16 << 10;

impl Failure {
    /// Creates a failure with the one violation `finding`, and without an event log or a run to replay.
    pub fn new(kind: FailureKind, finding: Finding) -> Failure {
        Failure {
            kind,
            findings: vec![finding],
            story: Vec::new(),
            seed: None,
            plan: None,
            events: 0,
            passed_before: 0,
        }
    }

    /// Sanitizes and truncates the failure's texts. They come from a process that runs untrusted code, which
    /// could try to mislead a reader or fill a disk.
    pub fn sanitized(mut self) -> Failure {
        self.findings = sanitize_findings(self.findings);
        self.story.truncate(LINES_MAX);
        self.story.iter_mut().for_each(sanitize);
        self
    }
}

/// Sanitizes and truncates `findings`, which come from a process that runs untrusted code.
pub fn sanitize_findings(mut findings: Vec<Finding>) -> Vec<Finding> {
    findings.truncate(LINES_MAX);
    for finding in &mut findings {
        let Finding { rule, title, layer, section, promised, seen, why, strength: _, node: _ } = finding;
        [rule, title, layer, section, promised, seen, why].into_iter().for_each(sanitize);
    }
    findings
}

/// Removes control characters other than newlines from `text`, and truncates it if it is too long.
pub fn sanitize(text: &mut String) {
    text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    text.retain(|c| c == '\n' || !c.is_control());
}

/// The way in which a test failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailureKind {
    /// The student's code behaved incorrectly: it violated one of the requirements that the test checks, such
    /// as one leader per term.
    Broken,
    /// Student code panicked.
    Panicked,
    /// Two runs of the same seed differed.
    NotDeterministic,
    /// The test harness itself has a bug. This is not the student's fault and should be reported.
    Harness,
}

/// One violation of a rule.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Finding {
    /// The rule's id, such as `R13`. For a unit test, the test's name.
    pub rule: String,
    /// Short name of the rule, as in `leader counts only entries of its own term`.
    pub title: String,
    /// The rule's severity.
    pub strength: Strength,
    /// The kind of check that found the violation: `relation` (the check of a single state transition),
    /// `invariant`, `liveness`, `budget` (a resource limit), `determinism`, `exact` (a unit test) or `panic`.
    pub layer: String,
    /// The section of the Raft paper, the Raft thesis or the course book that states the rule, such as
    /// `§5.4.2`.
    pub section: String,
    /// The behavior that the rule requires.
    pub promised: String,
    /// The behavior that the test observed, which violates the rule.
    pub seen: String,
    /// The consequence of violating the rule.
    pub why: String,
    /// Id of the peer at fault, or 0 if no single peer is.
    pub node: u64,
}

/// The severity of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Strength {
    /// A violation can lose data or elect two leaders. It fails the run.
    Safety,
    /// The rule is part of the documented contract of the code under test, such as what a `Ready` must
    /// contain. A violation fails the run.
    Contract,
    /// A violation means that required progress did not happen. It fails the run.
    Liveness,
    /// A recommendation. A violation never fails a run. It is reported as advice, or as the probable cause of
    /// another failure.
    Should,
}
