//! The result of a check, and the assertion that produces it.

use harness::rule::{Rule, Violation};
use kv::raftstore::StoreId;

/// Whether all is well; if not, which rule is broken.
pub(crate) type Verdict = Result<(), Violation>;

/// Accuses `store` of breaking `rule`, unless `holds`.
pub(crate) fn ensure(
    holds: bool,
    rule: &'static Rule,
    store: StoreId,
    seen: impl FnOnce() -> String,
) -> Verdict {
    if holds { Ok(()) } else { Err(Violation { rule, node: store, seen: seen() }) }
}
