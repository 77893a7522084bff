//! Tests that a student can debug with `println!`, `eprintln!`, `dbg!` and the `log` crate.

use course::manifest::ALLOW_UNUSED;
use course::tree;
use stamper::{Open, Stamper};

use crate::ordinary::solution;
use crate::shell::Shell;

/// Makes a candidate win without votes, and print in every way when it campaigns.
const EDIT: &str = r#"
change raft/src/election.rs 'if result == VoteResult::Won {' 'if result != VoteResult::Lost {'
change raft/src/election.rs 'self.become_candidate();' '
    let id = self.config.id;
    println!("stdout of {id}"); eprintln!("stderr of {id}"); dbg!(id);
    log::debug!("debug of {id}"); log::error!("error of {id}");
    self.become_candidate();'
"#;

#[test]
fn a_failure_report_shows_what_the_code_has_printed_and_logged() {
    let shell = Shell::new();
    tree::write(&solution(), &shell.path("tinykv"), true).unwrap();
    shell.run("tinykv", EDIT, "");
    let report = |variables: &str| shell.try_run("tinykv", &format!("make project2aa {variables}"), &[]).1;

    let simulation = report("TEST=elections_of_three TRACE=1");
    assert!(simulation.contains("(open it in a browser)"), "{simulation}");
    let trace = shell.read("tinykv/target/trace/2aa-elections_of_three.html");
    for text in ["stdout of ", "stderr of ", "[ERROR raft::election] error of "] {
        let line = simulation.lines().find(|line| line.contains(text)).expect(&simulation);
        let peer = &line[line.len() - 1..];
        assert!(line.ends_with(&format!(" ms  n{peer}  │ {text}{peer}")), "{simulation}");
        assert!(trace.contains(text), "the trace lacks `{text}`");
    }
    assert!(simulation.contains("] id = ") && !simulation.contains("debug of"), "{simulation}");

    let filtered = report("TEST=elections_of_three RUST_LOG=raft::election=debug");
    assert!(filtered.contains("[DEBUG raft::election] debug of "), "{filtered}");
    let filtered = report("TEST=elections_of_three RUST_LOG=raft::log=debug");
    assert!(filtered.contains("stdout of ") && !filtered.contains("raft::election]"), "{filtered}");

    let unit = report("TEST=majority_wins TRACE=1");
    assert!(unit.contains("│ stdout of ") && unit.contains("none, because a unit test"), "{unit}");
}

/// Prints each kind of value that holds megabytes of data or thousands of keys in some test.
const PRINT_LARGE_VALUES: &str = r#"
show() { change "$1" "$2" "dbg!($3); $2"; }
change kv/src/service/raw.rs 'reader.get_cf(cf, &request.key)?' 'dbg!(reader.get_cf(cf, &request.key)?)'
show kv/src/service/raw.rs 'check_ttl(request.ttl)?;' request
show kv/src/service/raw.rs 'Ok(RawScanResponse { kvs,' '&kvs'
show kv/src/storage/standalone.rs 'for modify in modifies {' '&modifies'
show kv/src/storage/standalone.rs 'self.engine.write(batch)?;' '&batch'
show kv/src/raftstore/operation/propose.rs 'let data = command.encode();' command
show kv/src/raftstore/operation/ready.rs 'self.handed.push(&entries);' '&entries'
"#;

#[test]
fn printing_large_values_costs_no_points() {
    let shell = Shell::new();
    crate::solve(&shell.path("tinykv"));
    shell.run("tinykv", PRINT_LARGE_VALUES, "");
    shell.run("tinykv", "make project1", "project1: 60/60 points");
    shell.run("tinykv", "make project2b", "project2b: 200/200 points");
    let edit =
        "change raft/src/raft.rs 'let handled = if is_local(' 'dbg!(&message); let handled = if is_local('";
    shell.run("tinykv", edit, "");
    shell.run("tinykv", "make project3a", "project3a: 60/60 points");
}

#[test]
fn a_call_that_prints_for_seconds_is_blamed_on_the_printing() {
    let shell = Shell::new();
    crate::solve(&shell.path("tinykv"));
    let edit = "change kv/src/service/raw.rs 'check_ttl(request.ttl)?;' 'dbg!(request.value.to_vec());'";
    shell.run("tinykv", edit, "");
    shell.expect_failure(
        "tinykv",
        "make project1 TEST=keys_and_values_are_any_bytes",
        "Your code was printing.",
    );
}

#[test]
fn the_first_edit_shows_its_warning_and_needs_no_optimised_build() {
    let shell = Shell::new();
    let stamper = Stamper::new(&crate::root()).unwrap();
    stamper.stamp(&Open::From("2aa".into()), &shell.path("tinykv"), false).unwrap();
    let edit = r#"change raft/src/raft.rs 'todo!("2aa: raft::raft::Raft::reset")' 'self.log.term(term);'"#;
    shell.run("tinykv", edit, "");
    shell.run("tinykv", &format!("change raft/src/raft.rs '{ALLOW_UNUSED}\n    fn reset(' 'fn reset('"), "");
    // With this setting, an optimised build fails.
    let (_, output) = shell.try_run("tinykv", "CARGO_PROFILE_DEV_OPT_LEVEL=9 make project2aa", &[]);
    assert!(output.contains("/90 points") && output.contains("Result` that must be used"), "{output}");
    assert_eq!(output.matches("warning:").count(), 1, "{output}");
}
