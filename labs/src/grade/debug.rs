//! `make debug`: prepares one run of one test for a debugger.
//!
//! The executable and the description of the run always have the same paths, so that an editor's launch
//! configuration can name them.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use course::config;
use course::manifest::{Course, Part};
use verdict::{Run, TestKind};

use super::build::copy_program;
use super::build::{self, Build, BuildRequest, CompileErrors};
use super::run::Runner;
use super::{Options, Selection, program};

const FOLDER: &str = "target/debugger";
const WORKER: &str = "target/debugger/worker";
const RUN: &str = "target/debugger/run.json";

/// A run of a test that is ready for a debugger.
#[derive(Debug)]
#[non_exhaustive]
pub struct DebugRun {
    /// The test, and the seed or the saved run that it uses.
    pub title: String,
}

impl DebugRun {
    /// Returns the command that executes the run without a debugger.
    pub fn command(&self) -> String {
        format!("{WORKER} --debug {RUN}")
    }

    /// Replaces this process with `debugger`, `gdb` or `lldb`, in which the run is loaded. Returns only an
    /// error.
    pub fn start(&self, debugger: &str) -> anyhow::Error {
        // Rust's wrapper scripts teach the debugger to print the standard library's types.
        let debugger_args = if debugger == "gdb" { ["--quiet", "--args"].as_slice() } else { &["--"] };
        let error = Command::new(format!("rust-{debugger}"))
            .args(debugger_args)
            .args([WORKER, "--debug", RUN])
            .exec();
        anyhow::Error::from(error).context(format!("cannot start rust-{debugger}, which rustup installs"))
    }
}

/// Builds the test that `options` name without optimisation and with debug information, and describes its
/// run. A simulation uses the given plan or seed, or else its saved failure, or else seed 0.
///
/// # Errors
/// The options do not name exactly one test, or the build fails for another reason than a compile error.
pub fn prepare_debugging(
    root: &Path,
    course: &Course,
    options: &Options,
) -> Result<Result<DebugRun, CompileErrors>> {
    ensure!(options.plan.is_none() || options.seed.is_none(), "give either SEED or PLAN, not both");
    let name = options.plan.as_ref().map(|plan| &plan.test).or(options.test.as_ref());
    let (part, test) = find_test(root, course, name.context("give TEST=name or PLAN=failures/….json")?)?;
    let selection = Selection::of_parts(root, &part.suite, &[part], &[TestKind::Unit]);
    let mut with_debug_info =
        Vec::from_iter(course.student_crates().iter().map(|name| format!("tinykv-{name}")));
    with_debug_info.push(format!("{}-tests", part.suite));
    let worker =
        match build::run_build(root, &BuildRequest { with_debug_info, ..BuildRequest::new(&selection) })? {
            Build::Done { worker, .. } => worker,
            Build::Broken(errors) => return Ok(Err(errors)),
        };
    std::fs::create_dir_all(root.join(FOLDER)).with_context(|| format!("cannot create {FOLDER}"))?;
    copy_program(&worker, &root.join(WORKER))?;

    let runner = Runner::new(program(worker), course, options, &|_, _, _| {});
    let info = runner.list(&part.id)?.into_iter().find(|info| info.name == test);
    let info = info.with_context(|| format!("the suite does not run the test {test}"))?;
    let requested = options.plan_path.clone().zip(options.plan.clone());
    let saved = runner.load_saved_plan(&info)?.filter(|_| options.seed.is_none());
    let (file, plan) = requested.or(saved).unzip();
    let seed = options.seed.unwrap_or(0);
    let title = match file {
        Some(file) => format!("{test}, the run in {}", file.display()),
        None if info.kind == TestKind::Simulation => format!("{test}, seed {seed}"),
        None => test,
    };
    let run = serde_json::to_vec_pretty(&Run { plan, ..runner.new_job(&info, seed, 1) })?;
    std::fs::write(root.join(RUN), run).with_context(|| format!("cannot write {RUN}"))?;
    Ok(Ok(DebugRun { title }))
}

/// Returns the part and the full name of the test called `name`, with or without its part.
fn find_test<'a>(root: &Path, course: &'a Course, name: &str) -> Result<(&'a Part, String)> {
    let mut found = Vec::new();
    for part in &course.parts {
        let names = config::test_names(root, part)?.into_iter();
        found.extend(
            names
                .map(|short| (part, format!("{}::{short}", part.id)))
                .filter(|(_, full)| full.contains(name)),
        );
    }
    let is_exact = |(_, full): &(&Part, String)| full == name || full.ends_with(&format!("::{name}"));
    if found.iter().any(is_exact) {
        found.retain(is_exact);
    }
    let names: Vec<&str> = found.iter().map(|(_, full)| full.as_str()).take(8).collect();
    match found.len() {
        0 => bail!("no test is called `{name}`: grade a part with VERBOSE=1 to see the names of its tests"),
        1 => Ok(found.remove(0)),
        n => bail!("{n} tests match `{name}`: give TEST a full name, such as {}", names.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_must_select_exactly_one_test() {
        let root = &Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let course = Course::load(root).unwrap();
        let find =
            |name| find_test(root, &course, name).map_or_else(|error| error.to_string(), |(_, full)| full);
        assert_eq!(find("replication_of_three"), "2ab::replication_of_three");
        assert_eq!(find("ication_of_fi"), "2ab::replication_of_five");
        assert_eq!(find("3b::splits"), "3b::splits");
        assert!(find("chaos").contains("such as 2b::chaos, 2c-store::chaos"));
        assert!(find("no such").starts_with("no test is called"));
    }
}
