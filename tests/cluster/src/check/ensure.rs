//! The result of a check, and the assertion that produces it.

use harness::rule::{Rule, Strength, Violation};
use kv::raftstore::StoreId;

/// The result of a check: `Ok`, or the rule violation that it found.
pub(crate) type Verdict = Result<(), Violation>;

/// Returns a violation of `rule` by `store` unless `holds` is true or the rule is only a recommendation.
/// `seen` describes what was observed.
pub(crate) fn ensure(
    holds: bool,
    rule: &'static Rule,
    store: StoreId,
    seen: impl FnOnce() -> String,
) -> Verdict {
    if holds || rule.strength == Strength::Should {
        Ok(())
    } else {
        Err(Violation { rule, node: store, seen: seen() })
    }
}
