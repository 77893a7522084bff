//! The program that runs this package's tests. The test runner starts it as a child process, sends it a job,
//! and reads the results back. `harness::worker` implements that exchange.

use std::process::ExitCode;

#[cfg(feature = "added")]
include!("../../../target/added-tests/cluster.rs");

fn main() -> ExitCode {
    // The store's errors advise an administrator to replace it. In a test, the student's code is the cause.
    let cause = "unless the test has damaged the disk, an earlier write was wrong, missing or not synced";
    harness::rewording::replace(kv::engine::AFTER_DAMAGE, cause);
    let suites = &cluster_tests::suite::SUITES;
    #[cfg(feature = "added")]
    let suites = raft_tests::added::extend(suites, ADDED);
    harness::worker::main(suites)
}
