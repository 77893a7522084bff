//! The worker process in which `lab grade` runs the Raft tests; see `harness::worker`.

use std::process::ExitCode;

#[cfg(feature = "added")]
include!("../../../target/added-tests/raft.rs");

fn main() -> ExitCode {
    let suites = &raft_tests::suite::SUITES;
    #[cfg(feature = "added")]
    let suites = raft_tests::added::extend(suites, ADDED);
    harness::worker::main(suites)
}
