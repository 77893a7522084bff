//! The program that runs this package's tests. The test runner starts it as a child process, sends it a job,
//! and reads the results back. `harness::worker` implements that exchange.

use std::process::ExitCode;

fn main() -> ExitCode {
    let bench = |_| println!("The tests of part 5 have no benchmark.");
    harness::worker::main(&client_tests::suite::SUITES, bench)
}
