//! Runs the tests that a student has written, with a second cargo that compiles only the crates that have some.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::arguments::Arguments;
use crate::part::{command, root};
use crate::parts::CRATES;

/// The folder of the scripted tests. Its examples fail until their parts are written, and take minutes to build, so its
/// tests run only if a filter names one.
const SCRIPTED_TESTS: &str = "tests/scenarios/tests";

/// Passes this program's arguments to the student's tests, and returns whether they have passed.
pub fn run(arguments: &Arguments) -> bool {
    let mut commands = cargo_commands(arguments, None).into_iter();
    commands.all(|mut cargo| {
        cargo.args(std::env::args_os().skip(1)).status().expect("cargo can be started").success()
    })
}

/// Returns whether `arguments` select one of the student's tests, in `package` or anywhere.
pub fn has_selected_test(arguments: &Arguments, package: Option<&str>) -> bool {
    cargo_commands(arguments, package).into_iter().any(|mut cargo| {
        cargo
            .args(&arguments.filters)
            .args(["--exact", "--ignored"].iter().filter(|flag| arguments.has(flag)));
        let list = cargo.arg("--list").stderr(Stdio::null()).output().expect("cargo can be started");
        String::from_utf8_lossy(&list.stdout).lines().any(|line| line.ends_with(": test"))
    })
}

/// Returns the commands that run the student's tests, without the tests' arguments. The scripted tests have their own
/// command, to share the documented build.
fn cargo_commands(arguments: &Arguments, package: Option<&str>) -> Vec<Command> {
    let has_attribute = |text: &str| ["test]", "#[test"].iter().any(|part| text.contains(part));
    let has_tests = |folder: &str| {
        ["src", "tests"].iter().any(|name| has_source(&root().join(folder).join(name), &has_attribute))
    };
    let crates =
        CRATES.iter().filter(|(name, folder)| package.is_none_or(|only| only == *name) && has_tests(folder));
    let packages = Vec::from_iter(crates.flat_map(|(name, _)| ["-p", name]));
    let mut selections = Vec::new();
    if !packages.is_empty() {
        selections.push(
            [&["--tests", "--no-fail-fast", "--features=graded-tests/all-parts"], &packages[..]].concat(),
        );
    }
    let names_test = |text: &str| {
        let mut items = text.split("fn ").skip(1).chain(text.split("mod ").skip(1));
        items.any(|item| {
            let name = item.split(['(', '<', ' ', ';']).next().unwrap_or_default();
            arguments
                .filters
                .iter()
                .flat_map(|filter| filter.split("::"))
                .any(|part| !part.is_empty() && name.contains(part))
        })
    };
    if package.is_none() && has_source(&root().join(SCRIPTED_TESTS), &names_test) {
        selections.push(vec!["-p", "scenarios"]);
    }
    let cargo_test = |selection: Vec<&str>| {
        let mut cargo = command(env!("CARGO"));
        cargo.args(["test", "--profile=quick"]).args(selection);
        // An editor's `--format json` needs this variable, which only the test programs may see.
        if std::env::var_os("RUSTC_BOOTSTRAP").is_some() {
            cargo.args(["--config", r#"target.'cfg(all())'.runner = ["env", "RUSTC_BOOTSTRAP=1"]"#]);
        }
        cargo.arg("--");
        cargo
    };
    selections.into_iter().map(cargo_test).collect()
}

/// Returns whether `is_wanted` accepts the text of a Rust file at or below `path`.
fn has_source(path: &Path, is_wanted: &dyn Fn(&str) -> bool) -> bool {
    if let Ok(entries) = std::fs::read_dir(path) {
        return entries.flatten().any(|entry| has_source(&entry.path(), is_wanted));
    }
    path.extension().is_some_and(|extension| extension == "rs")
        && std::fs::read_to_string(path).is_ok_and(|text| is_wanted(&text))
}
