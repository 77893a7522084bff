//! The checks of `make test-full`, each with a small and a full size.
//!
//! The small size is the cheapest run that goes through the check's own code and can fail. Small sizes use the Raft
//! parts and the programs of `make ci` where they can, so that they share their builds.

use std::path::Path;

use anyhow::{Context, Result};
use course::manifest::Course;

use super::runner::Step;
use super::steps::{CORE_PACKAGES, DEBUG_DIR, OTHER_PACKAGES, TESTED_PACKAGES};
use crate::scope::Scope;
use crate::{
    detection, feedback, hunts, levels, matrix, raft_rs, replay, shrinking, stairs, stories, trees, variants,
};

/// The shell command that builds and runs `lab-staff`.
const STAFF: &str = "sh labs/run --profile=quick staff lab-staff";

/// A check that runs in `lab-staff`. It prints its problems, and returns their number.
type Function = fn(&Path, &Scope) -> Result<usize>;

/// A check, and the shell commands of its sizes.
struct Check {
    name: &'static str,
    function: Option<Function>,
    /// The command, in which `{}` stands for the arguments of a size.
    command: String,
    small: String,
    /// The steps of the full size, each with a suffix for its name and with its arguments.
    full: Vec<(String, String)>,
}

impl Check {
    /// Returns a check whose sizes both run `command` without arguments.
    fn shell(name: &'static str, command: impl Into<String>) -> Check {
        let full = vec![Default::default()];
        Check { name, function: None, command: command.into(), small: String::new(), full }
    }

    /// Returns a check whose arguments are those of [`Scope`].
    fn staff(name: &'static str, function: Function) -> Check {
        Check { function: Some(function), ..Check::shell(name, format!("{STAFF} step {name} {{}}")) }
    }

    /// Returns a check that runs the make target `name`, with variables as its arguments.
    fn make(name: &'static str) -> Check {
        Check::shell(name, format!("make -s {name} {{}}"))
    }

    fn small(self, arguments: impl Into<String>) -> Check {
        Check { small: arguments.into(), ..self }
    }

    fn full(self, arguments: impl Into<String>) -> Check {
        Check { full: vec![(String::new(), arguments.into())], ..self }
    }

    /// Divides the full size into one step for each of `pieces`, which replaces `{}` in `arguments`.
    fn split(self, pieces: &[impl ToString], arguments: &str) -> Check {
        let pieces = pieces.iter().map(ToString::to_string);
        Check {
            full: pieces.map(|piece| (format!("-{piece}"), arguments.replace("{}", &piece))).collect(),
            ..self
        }
    }

    fn steps(&self, is_small: bool) -> Vec<Step> {
        let step = |suffix: &str, arguments: &str| {
            Step::new(format!("{}{suffix}", self.name), self.command.replace("{}", arguments).trim())
        };
        if is_small {
            return vec![step("", &self.small)];
        }
        self.full.iter().map(|(suffix, arguments)| step(suffix, arguments)).collect()
    }
}

/// Returns the steps of `make test-full` in one of the two sizes.
pub(super) fn steps(root: &Path, is_small: bool) -> Result<Vec<Step>> {
    Ok(all(root)?.iter().flat_map(|check| check.steps(is_small)).collect())
}

/// Runs the check `name` in this process, and returns the number of problems.
pub fn run(root: &Path, name: &str, scope: &Scope) -> Result<usize> {
    let functions = Vec::from_iter(all(root)?.iter().filter_map(|check| Some((check.name, check.function?))));
    let names = Vec::from_iter(functions.iter().map(|(name, _)| *name)).join(", ");
    let found = functions.iter().find(|(other, _)| *other == name);
    let (_, function) = found.with_context(|| format!("cannot run `{name}`: choose one of {names}"))?;
    scope.parts(&Course::load(root)?)?;
    function(root, scope)
}

fn all(root: &Path) -> Result<Vec<Check>> {
    Ok(course_checks(root)?
        .into_iter()
        .chain(store_checks())
        .chain(grader_checks())
        .chain(text_checks())
        .collect())
}

/// Returns the command that runs the test program `program` as `make ci` builds it.
fn test(program: &str, arguments: &str) -> String {
    format!("cargo test {TESTED_PACKAGES} --test {program} -- {arguments}")
}

/// Returns the command that builds the programs. With a test, they have the same features as in `make ci`.
fn build_programs() -> String {
    format!("sh labs/cargo build --profile test {TESTED_PACKAGES} --bins --test formats")
}

fn course_checks(root: &Path) -> Result<Vec<Check>> {
    let parts = Vec::from_iter(Course::load(root)?.parts.into_iter().map(|part| part.id));
    let mut with_simulations = Vec::new();
    for part in &parts {
        with_simulations.extend(matrix::caught_by_simulations(root, part)?.first().map(|_| part));
    }
    let adapter = "--manifest-path tests/raft-rs/Cargo.toml";
    let lint = format!("cargo fmt --check {adapter} && cargo clippy --locked {adapter} -- -D warnings");
    Ok(vec![
        Check::shell("course", "make -s {}").small("project2aa SEEDS=1").full("course"),
        Check::make("check-macos"),
        Check::staff("features", trees::check_features),
        // The manifest keeps these tests out of `make ci`, which would compile the whole crate again for them.
        Check::shell("simulator", "cargo test --profile {} -p cluster-tests --lib")
            .small("quick")
            .full("dev"),
        Check::shell("suites", "cargo test {} -- --ignored")
            .small(format!("{TESTED_PACKAGES} --test integration suite::runs_depend"))
            .full("--profile dev -p raft-tests -p cluster-tests -p client-tests"),
        Check::staff("holes", detection::check_holes).small("2ac"),
        Check::staff("bugs", detection::check_bugs).small("2ac"),
        Check::staff("judges", replay::check).small("2aa --seeds 1"),
        Check::staff("variants", variants::check).small("2aa --only loser-waits").split(&parts, "{}"),
        Check::staff("shrinking", shrinking::check)
            .small("2aa --only vote-twice")
            .split(&with_simulations, "{}"),
        Check::staff("feedback", feedback::check).small("2ac"),
        Check::staff("stories", stories::check).small("2aa --only vote-twice").full("2ab 2c-store"),
        Check::staff("checkpoints", trees::grade_checkpoints).small("2aa 2ab"),
        Check::staff("trees", trees::type_check_all)
            .small("--only open-1,guided-2b,sealed-3a")
            .split(&["guided", "sealed", "open"], "--only {}"),
        Check::staff("graded-trees", trees::grade_samples).small("2aa 3a"),
        Check::staff("cores", trees::grade_cores)
            .small("2aa --only second --seeds 1")
            .split(&levels::cores(root)?, "--only {}"),
        Check::staff("stairs", stairs::check).small("2aa --only second"),
        Check::staff("hunts", hunts::check).small("--only reference/two-commands"),
        Check::shell("raft-rs-lints", lint),
        Check::staff("raft-rs", raft_rs::check)
            .small("2ac --seeds 1")
            .full("2aa 2ab 2ac 2c-raft 3a 2b 2c-store 3b"),
        Check::shell("check-off", format!("{{}} {}", test("check_off", "--ignored"))).small("PART=2aa"),
        Check::shell("scenarios", test("integration", "--ignored planted::")),
    ])
}

fn store_checks() -> Vec<Check> {
    let build = build_programs();
    let clients = "tests/tikv-clients/target";
    let rust_client = format!(
        "{build} && sh labs/cargo build --manifest-path tests/tikv-clients/Cargo.toml --target-dir {clients} && \
         {DEBUG_DIR}/tinykv-demo {clients}/debug/tikv-clients"
    );
    let cells = test("integration", "--nocapture faults:: --skip client_faults::");
    vec![
        Check::shell("sick-stores", format!("cargo test {CORE_PACKAGES} --test integration sick_stores::")),
        Check::shell("placement", format!("cargo test {OTHER_PACKAGES} --test placement")),
        Check::shell("proof", "cargo test {} -p tinykv-kv --lib --features shuttle proof")
            .small("--profile quick"),
        Check::shell("faults", format!("{{}} {cells}")).full("CELLS=all"),
        Check::shell("client-faults", format!("{{}} {}", test("integration", "client_faults::")))
            .full("TIMED=1"),
        Check::shell("sweep", "{}")
            .small(format!("{build} && {}", test("formats", "io_errors::")))
            .full("make -s sweep"),
        Check::make("upgrades"),
        Check::shell("compat", "{}").small(rust_client).full("make -s compat"),
        Check::shell("limits", "{}")
            .small(format!("{build} && {DEBUG_DIR}/limits --only scan --scale 0.1"))
            .full("make -s limits SCALE=0.1"),
    ]
}

fn grader_checks() -> Vec<Check> {
    let grading = |filter: &str| test("grading", &format!("--nocapture {filter}"));
    let with_variables = |name, filter| Check::shell(name, format!("{{}} {}", grading(filter)));
    vec![
        Check::shell("git-histories", format!("{{}} {}", test("integration", "--ignored classes::"))).small("PROPTEST_CASES=1"),
        with_variables("why", "blame::").small("BLAMED=1").full("BLAMED=4"),
        with_variables("class", "class:: --skip git_class::").small("CLASS=4 ALONE=1").full("CLASS=8 ALONE=2"),
        Check::shell("attacks", "{}")
            .small(format!("ATTACKS=forged-record,symbol LEVELS=best {}", grading("attacks::cheating")))
            .full("make -s attacks ATTACKS=sample,endless-loop,macro-bomb LEVELS='1 best'"),
        with_variables("submissions", "ordinary::").small("ORDINARY=make-handin").full("ORDINARY=all"),
        Check::shell("grader-tests", grading("{}"))
            .small("additions:: debugging::a_failure git_class::git_assignment isolation:: publishing::the_next update::")
            .full("accidents:: additions:: debugging:: git_class:: isolation:: publishing:: update::"),
        Check::shell("older-trees", grading("{}")).small("term::a_tree_of_the_last").full("term::"),
        // In shards, one wrong command does not repeat all of the manual.
        Check::make("guide").small("SHARD=4/5 ONLY='my-course GIT=1'").split(&[1, 2, 3, 4, 5], "SHARD={}/5"),
        Check::make("install-check").small("QUICK=1"),
    ]
}

fn text_checks() -> Vec<Check> {
    // With an example, the libraries have the same features as for clippy, and are checked only once. `--bins` would
    // also select the programs that have `doc = false`.
    let doc = "env RUSTDOCFLAGS='-D warnings' sh labs/cargo doc --profile test --workspace --no-deps --lib \
               --example hostile --bin 'tiny*' --bin book --bin limits";
    vec![
        Check::shell("doc", doc),
        Check::shell("phone", format!("{} && {DEBUG_DIR}/book --phone", build_programs())),
    ]
}
