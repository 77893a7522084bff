//! The program that runs this package's tests. The test runner starts it as a child process, sends it a job,
//! and reads the results back. `harness::worker` implements that exchange.

use std::process::ExitCode;

fn main() -> ExitCode {
    harness::worker::main(&client_tests::suite::SUITES)
}
