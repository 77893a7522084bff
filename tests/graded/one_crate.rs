//! Runs the graded tests of one crate. In a student tree, this is a test target of each crate that students edit.

fn main() -> std::process::ExitCode {
    graded_tests::run_graded(Some(env!("CARGO_PKG_NAME")))
}
