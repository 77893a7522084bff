//! The program that runs this package's tests. The test runner starts it as a child process, sends it a job,
//! and reads the results back. `harness::worker` implements that exchange.

use std::process::ExitCode;

fn main() -> ExitCode {
    harness::worker::main(&cluster_tests::suite::SUITES, cluster_tests::sim::scenarios::profile::bench)
}
