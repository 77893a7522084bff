//! Checks that the third-party crates that graded code calls are compiled with optimisation.

use std::process::Command;

use crate::tree::{Tree, assert_no_problems};

/// The packages of the programs that run the graded tests, and with them student code.
const WORKERS: [&str; 2] = ["raft-tests", "cluster-tests"];

#[test]
fn no_library_of_a_worker_is_left_unoptimised() {
    let tree = Tree::read();
    let manifest = tree.toml("Cargo.toml");
    let libraries = manifest["profile"]["dev"]["package"]
        .as_table()
        .expect("[profile.dev.package] in Cargo.toml is a table");
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(&tree.root).args(["tree", "--locked", "--edges=normal,no-proc-macro"]);
    cargo.args(["--prefix=none", "--no-dedupe", "--format={p}"]);
    // Simulations use their own disk.
    cargo.args(["--prune=fjall", "--prune=lsm-tree"]);
    let listed =
        cargo.args(WORKERS.map(|worker| format!("--package={worker}"))).output().expect("cargo starts");
    assert!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));
    let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
    // Skip the workspace's packages, which are listed with their folder and use the profile's own
    // optimisation level.
    let linked = listed.lines().filter(|line| !line.is_empty() && !line.contains(" (/"));
    let mut slow: Vec<&str> = linked
        .filter_map(|line| line.split(' ').next())
        .filter(|name| {
            libraries.get(*name).is_none_or(|library| library["opt-level"].as_integer() == Some(0))
        })
        .collect();
    slow.sort_unstable();
    slow.dedup();
    assert_no_problems(slow.into_iter().map(|name| {
        format!(
            "Cargo.toml: add {name} = {{ opt-level = 1 }} to [profile.dev.package], because the programs \
             that run graded tests use that crate"
        )
    }));
}
