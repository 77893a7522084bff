//! Checks that each package of the workspace depends only on the packages that it is allowed to use.
//! [`crate::cycles`] checks the dependencies between the modules within a package.

use crate::tree::{Tree, assert_no_problems};

/// Each package of the workspace, and the packages of the workspace that it may use.
const PACKAGES: &[(&str, &[&str])] = &[
    ("proto", &[]),
    ("kv/cli", &[]),
    ("kv/integrity", &[]),
    ("kv/runtime", &["integrity", "rpc"]),
    ("proto/rpc", &["proto"]),
    // The macro that decodes obfuscated functions in student trees.
    ("labs/sealed", &[]),
    ("kv/progress", &[]),
    ("raft", &["proto", "sealed-body"]),
    ("kv", &["proto", "raft", "integrity", "sealed-body"]),
    ("kv/client", &["proto", "rpc", "runtime", "kv"]),
    ("kv/launcher", &[]),
    // Does not use `kv`, whose client would solve the exercise.
    ("kv/percolator", &["proto", "sealed-body"]),
    ("kv/tools", &["proto", "rpc", "runtime", "kv", "client", "launcher", "scheduler", "progress", "cli"]),
    // Needs `tools` only for the programs in `src/bin`.
    ("kv/server", &["proto", "rpc", "runtime", "raft", "kv", "client", "tools", "cli"]),
    ("scheduler", &["proto", "sealed-body"]),
    ("scheduler/server", &["proto", "rpc", "runtime", "integrity", "scheduler", "cli"]),
    ("tests/verdict", &[]),
    // The code that all test suites share. It depends on neither the Raft core nor the store.
    ("tests/harness", &["verdict"]),
    ("tests/raft", &["proto", "raft", "verdict", "harness"]),
    ("tests/cluster", &["proto", "raft", "kv", "scheduler", "verdict", "harness", "raft-tests"]),
    ("tests/client", &["proto", "percolator", "verdict", "harness"]),
    ("tests/graded", &[]),
    ("tests/graded/crates", &["raft", "kv", "scheduler", "percolator"]),
    // Needs `labs` for the layout of reports and traces.
    ("tests/scenarios", &["proto", "raft", "verdict", "harness", "raft-tests", "cluster-tests", "labs"]),
    ("tests/formats", &[]),
    ("tests/tidy", &[]),
    ("tests/bench/chart", &[]),
    // Tests the servers from outside, as separate processes.
    (
        "tests/bench/limits",
        &["proto", "rpc", "runtime", "kv", "client", "launcher", "tools", "progress", "cli"],
    ),
    ("labs/course", &[]),
    ("labs/stamper", &["course"]),
    // Reads source text and runs programs. It shares only the result records with the workers.
    ("labs", &["course", "verdict"]),
    ("labs/grader", &["course", "stamper", "labs", "progress", "cli"]),
    ("labs/staff", &["course", "stamper", "labs", "verdict", "launcher", "progress"]),
    // Uses the stamper only in the tree with the solutions, to complete the pages.
    ("docs/builder", &["course", "stamper"]),
];

/// The dependency names in a `Cargo.toml` that refer to packages of this workspace, and not to third-party
/// crates.
const INTERNAL: &[&str] = &[
    "proto",
    "rpc",
    "raft",
    "kv",
    "cli",
    "client",
    "integrity",
    "launcher",
    "percolator",
    "runtime",
    "server",
    "tools",
    "scheduler",
    "verdict",
    "harness",
    "raft-tests",
    "course",
    "stamper",
    "labs",
    "progress",
    "book",
    "chart",
    "tidy",
    "sealed-body",
    "staff",
    "grader",
    "limits",
    "formats",
];

#[test]
fn packages_depend_only_on_their_allowed_layers() {
    let tree = Tree::read();
    let members = tree.toml("Cargo.toml")["workspace"]["members"].as_array().unwrap().clone();
    assert_no_problems(members.iter().filter_map(|member| member.as_str()).flat_map(|member| {
        let Some((_, allowed)) = PACKAGES.iter().find(|(package, _)| *package == member) else {
            return vec![format!(
                "{member} is missing from the list of packages and their allowed dependencies: add it"
            )];
        };
        let manifest = tree.toml(&format!("{member}/Cargo.toml"));
        let used =
            manifest.get("dependencies").and_then(|table| table.as_table()).cloned().unwrap_or_default();
        let forbidden =
            used.keys().filter(|name| INTERNAL.contains(&name.as_str()) && !allowed.contains(&name.as_str()));
        forbidden.map(|name| format!("{member} must not depend on {name}")).collect()
    }));
}
