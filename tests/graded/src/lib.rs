//! The test harness that runs the graded tests under `cargo test`, nextest and editors in a student tree.
//!
//! The suites are not linked into it. It starts `lab grade` for each part that the student has begun, and so shares
//! the builds, the limits and the reports of `make`. It depends on no other package of the course, so it names the
//! first function to write before any of that is built.
//!
//! | test target | runs |
//! |---|---|
//! | this library | [`main`]: the student's own tests, because their crates are not default members |
//! | `tests/graded.rs` | all parts; its `#[test]` functions are not compiled, and only give an editor its buttons |
//! | `one_crate.rs`, in each crate that students edit | the parts of that crate, unless all parts run anyway |
//!
//! The stamper adds these targets to the manifests.

mod arguments;
mod events;
mod own_tests;
mod part;
mod parts;
mod screen;
mod selection;

use std::process::ExitCode;

use arguments::Arguments;

/// The exit status of failed tests. For any other, cargo adds an explanation.
const FAILED: u8 = 101;

/// Runs the student's own tests that the command line selects.
pub fn main() -> ExitCode {
    let arguments = Arguments::parse(std::env::args().skip(1));
    let has_passed = own_tests::run(&arguments) && has_valid_filters(&arguments, None);
    if has_passed { ExitCode::SUCCESS } else { FAILED.into() }
}

/// Returns whether each filter of `arguments` selects a test, in `package` or anywhere. Otherwise, says so.
fn has_valid_filters(arguments: &Arguments, package: Option<&str>) -> bool {
    // These come from a program, which asks every test target for the same name.
    let is_for_program = arguments.has("--list") || arguments.format == "json";
    let selects_nothing = |filter: &&String| {
        let arguments = arguments.with_only(filter);
        selection::select(parts_of(package), &arguments).is_empty()
            && !own_tests::has_selected_test(&arguments, package)
    };
    let Some(filter) = arguments.filters.iter().filter(|_| !is_for_program).find(selects_nothing) else {
        return true;
    };
    let place = package.map_or(String::new(), |package| format!(" of {package}"));
    println!("\nerror: no test{place} matches `{filter}`.");
    if let Some(name) = selection::nearest_name(parts::PARTS.iter(), filter) {
        println!("Did you mean `cargo test {name}`{}?\n", package.map_or("", |_| " in the top folder"));
    }
    false
}

/// Returns all parts, or those whose functions are in `package`.
fn parts_of(package: Option<&str>) -> impl Iterator<Item = &'static part::Part> {
    parts::PARTS.iter().filter(move |part| package.is_none_or(|name| part.packages.contains(&name)))
}

/// Runs the graded tests that the command line selects, of all parts or of those in `package`.
pub fn run_graded(package: Option<&str>) -> ExitCode {
    if cfg!(feature = "all-parts") && package.is_some() {
        return ExitCode::SUCCESS;
    }
    let arguments = Arguments::parse(std::env::args().skip(1));
    if arguments.has("--help") || arguments.has("-h") {
        println!(
            "The graded tests accept filters, --exact, --skip, --list, --ignored and --include-ignored."
        );
        return ExitCode::SUCCESS;
    }
    let selection = selection::select(parts_of(package), &arguments);
    let has_passed = if arguments.has("--list") {
        selection
            .iter()
            .flat_map(|selected| &selected.tests)
            .for_each(|test| println!("{}: test", test.path));
        true
    } else if arguments.format == "json" {
        events::run(&selection)
    } else {
        has_valid_filters(&arguments, package)
            && (selection.is_empty() || screen::run(&selection, !arguments.filters.is_empty()))
    };
    if has_passed { ExitCode::SUCCESS } else { FAILED.into() }
}

/// Runs the test `name` of the course part `part`, as `make project<part> TEST=<name>` does.
///
/// # Panics
/// The test does not pass. Its report is printed first.
#[track_caller]
pub fn run(part: &str, name: &str) {
    let output = part::grade(part, Some(name)).output().expect("sh can be started");
    print!("{}", String::from_utf8_lossy(&output.stdout));
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{part}::{name} did not pass: see its report");
}
