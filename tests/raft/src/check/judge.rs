//! Decides whether a violated rule fails the run, is only advice, or is switched off.

use harness::rule::{Rule, Violation};
use verdict::{Layers, Strength};

/// Whether all is well; if not, which rule is broken. Boxed by nobody: it is made at most once in a run.
pub(crate) type Verdict = Result<(), Violation>;

/// Decides which rules may accuse.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Judge {
    pub(super) layers: Layers,
    pub(super) election_ticks: u32,
    pub(super) heartbeat_ticks: u32,
    pub(super) check_quorum: bool,
}

impl Judge {
    /// Accuses `node` of breaking `rule`, unless `holds`, or the layer of the rule is switched off.
    pub(crate) fn ensure(
        &self,
        holds: bool,
        rule: &'static Rule,
        node: u64,
        seen: impl FnOnce() -> String,
    ) -> Result<(), Violation> {
        if holds || !self.hears(rule) {
            return Ok(());
        }
        Err(Violation { rule, node, seen: seen() })
    }

    fn hears(&self, rule: &Rule) -> bool {
        match rule.layer {
            "relation" => self.layers.relation,
            _ => self.layers.invariants,
        }
    }
}

/// Remembers a broken `Should` rule, once for each peer.
pub(crate) fn advise(
    findings: &mut Vec<Violation>,
    rule: &'static Rule,
    node: u64,
    seen: impl FnOnce() -> String,
) {
    assert_eq!(rule.strength, Strength::Should);
    if !findings.iter().any(|finding| finding.rule.id == rule.id && finding.node == node) {
        findings.push(Violation { rule, node, seen: seen() });
    }
}
