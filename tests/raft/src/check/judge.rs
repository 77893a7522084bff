//! Decides whether a violated rule fails the run, is only advice, or is switched off.

use harness::rule::{Rule, Violation};
use verdict::{Layers, Strength};

/// The result of checking a Raft rule. The violation is not boxed, because a run creates at most one.
pub(crate) type Verdict = Result<(), Violation>;

/// The settings that decide which rules can fail a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RuleSettings {
    pub(super) layers: Layers,
    pub(super) election_ticks: u32,
    pub(super) heartbeat_ticks: u32,
    pub(super) check_quorum: bool,
}

impl RuleSettings {
    /// Returns a violation of `rule` by peer `node` if `condition` is false, unless the rule is only a
    /// recommendation or the run has disabled checks of this kind. `describe` builds the description of what
    /// went wrong.
    pub(crate) fn ensure(
        &self,
        condition: bool,
        rule: &'static Rule,
        node: u64,
        describe: impl FnOnce() -> String,
    ) -> Result<(), Violation> {
        if condition || rule.strength == Strength::Should || !self.is_enabled(rule) {
            return Ok(());
        }
        Err(Violation { rule, node, seen: describe() })
    }

    fn is_enabled(&self, rule: &Rule) -> bool {
        match rule.layer {
            "relation" => self.layers.relation,
            _ => self.layers.invariants,
        }
    }
}

/// Records a violation of a `Should` rule, a recommendation that never fails a run. Each rule is recorded at
/// most once per peer.
pub(crate) fn record_advisory(
    findings: &mut Vec<Violation>,
    rule: &'static Rule,
    node: u64,
    describe: impl FnOnce() -> String,
) {
    assert_eq!(rule.strength, Strength::Should);
    if !findings.iter().any(|finding| finding.rule.id == rule.id && finding.node == node) {
        findings.push(Violation { rule, node, seen: describe() });
    }
}
