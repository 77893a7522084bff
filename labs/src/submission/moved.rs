//! Follows the given files that have moved since the last release, so that a student's additions to them still count.

use std::path::Path;

use course::tree::Files;

use super::rules::Rules;
use super::sources::Sources;

/// The path of each such file in the last release, and its current one. Each release empties this list.
const MOVED: &[(&str, &str)] = &[
    ("kv/src/raftstore/peer/reads.rs", "kv/src/raftstore/reads.rs"),
    ("kv/src/raftstore/peer/ready_state.rs", "kv/src/raftstore/work.rs"),
];

/// Returns the `submitted` files and those that the student has `received`, under the paths that the course uses.
pub(super) fn to_current_paths(rules: &Rules, submitted: &Sources, received: &Files) -> (Sources, Files) {
    let (mut submitted, mut received) = (submitted.clone(), received.clone());
    for (old, new) in MOVED.iter().map(|(old, new)| (Path::new(old), Path::new(new))) {
        if rules.files.contains_key(new) && submitted.get(new).is_none() {
            submitted.files.remove(old).map(|content| submitted.files.insert(new.into(), content));
            received.remove(old).map(|content| received.insert(new.into(), content));
        }
    }
    (submitted, received)
}
