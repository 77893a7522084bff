//! The files on which each step of `make test-full` depends.
//!
//! A step depends on every file of the course, except those of the areas below that it does not read. When
//! you add a step, add it to the readers of the areas that it uses.

use std::path::Path;

use crate::{matrix, mutants};

/// A group of files, and the steps that read it. The reader `open` also matches the step `open-2b`.
struct Area {
    /// Files and folders.
    paths: &'static [&'static str],
    dependent_steps: &'static [&'static str],
}

/// The steps that build the servers.
const SERVERS: &[&str] = &[
    "upgrades",
    "compat",
    "faults",
    "sweep",
    "limits",
    "install-check",
    "guided",
    "sealed",
    "open",
    "guide",
];
/// The steps that run the grader.
const GRADER: &[&str] = &[
    "check-macos",
    "grader-tests",
    "git-histories",
    "submissions",
    "why",
    "class",
    "attacks",
    "sweep",
    "install-check",
    "guide",
];
/// The steps that use the switchable build, or the list of its changes.
const SWITCHABLE: &[&str] = &[
    "holes",
    "judges",
    "bugs",
    "checkpoints",
    "variants",
    "shrinking",
    "kill-matrix",
    "why",
    "feedback",
    "check-off",
    "scenarios",
];

/// The first area that contains a file decides. Markdown files outside all areas are read by no step.
const AREAS: &[Area] = &[
    Area { paths: &["docs/src/installation.md"], dependent_steps: &["install-check"] },
    Area { paths: &["docs/src/security.md"], dependent_steps: &["compat"] },
    Area { paths: &[matrix::FILE], dependent_steps: &["shrinking", "check-off"] },
    Area { paths: &["docs/builder"], dependent_steps: &["guided", "sealed", "open", "guide"] },
    Area { paths: &["docs/src"], dependent_steps: &["guide", "feedback"] },
    Area { paths: &["README.md"], dependent_steps: &["guide"] },
    // The record of a step has its command, so the list of steps is not an input.
    Area { paths: &["labs/staff/src/checks"], dependent_steps: &[] },
    Area { paths: &["docs", mutants::table::FILE, ".ci", ".github"], dependent_steps: &[] },
    Area { paths: &["kv/server/tests/integration"], dependent_steps: &["upgrades", "faults", "sweep"] },
    Area { paths: &["labs/grader/tests/integration"], dependent_steps: &["upgrades", "git-histories"] },
    // CI runs these tests. The rolling upgrade borrows one of their fixtures.
    Area {
        paths: &[
            "raft/tests",
            "kv/tests",
            "scheduler/tests",
            "scheduler/server/tests",
            "labs/tests",
            "tests/tidy",
        ],
        dependent_steps: &["upgrades"],
    },
    Area {
        paths: &["kv/client", "kv/runtime", "kv/server", "kv/tools", "scheduler/server", "proto/rpc"],
        dependent_steps: SERVERS,
    },
    Area { paths: &["labs/grader"], dependent_steps: GRADER },
    Area { paths: &["labs/bugs", "labs/variants"], dependent_steps: SWITCHABLE },
    Area { paths: &["labs/mutants"], dependent_steps: &["mutants"] },
    Area { paths: &["labs/cores"], dependent_steps: &["open"] },
    Area { paths: &["labs/packaging"], dependent_steps: &["install-check"] },
    Area { paths: &["tests/formats"], dependent_steps: &["upgrades", "sweep"] },
    Area { paths: &["tests/tikv-clients"], dependent_steps: &["compat"] },
    Area { paths: &["tests/bench"], dependent_steps: &["limits"] },
    Area { paths: &["tests/raft-rs"], dependent_steps: &["raft-rs"] },
];

/// Returns whether the result of the step `name` can depend on `file`.
pub(super) fn is_input(name: &str, file: &Path) -> bool {
    let is_reader = |reader: &&str| {
        name.strip_prefix(reader).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    };
    match AREAS.iter().find(|area| area.paths.iter().any(|path| file.starts_with(path))) {
        Some(area) => area.dependent_steps.iter().any(is_reader),
        None => file.extension().is_none_or(|extension| extension != "md"),
    }
}
