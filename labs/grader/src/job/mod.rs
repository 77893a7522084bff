//! The staff's job: collects a class on git after each deadline, grades it, and commits the results.
//!
//! `labs/grader/job/run` builds the grader and starts [`main`]. `docs/src/staff-job.md` describes a run.
//!
//! | file | what it does |
//! |---|---|
//! | `run` | the steps of one run |
//! | `settings` | the paths and the circumstances of a run |
//! | `state` | the work and the problems that a run leaves to the next |
//! | `staff` | pulls and pushes the staff's repository |
//! | `repositories` | the entries about single repositories |
//! | `machine` | checks the key and the sandbox, and grades |
//! | `summary` | writes `class/README.md` |
//!
//! The invariants are:
//!
//! 1. A collection that is due is made and saved first, whatever else is wrong.
//! 2. Work stays in the state until it is done. A problem that two runs in a row have is retried daily, at each
//!    deadline and after each change. Only those runs fail, and none does after a decision about one student.
//! 3. A run that cannot grade saves nothing but a collection that is due.
//! 4. Standard error never names a student. Standard output does, and goes to `class/job/log.txt`.

mod machine;
mod repositories;
mod run;
mod settings;
mod staff;
mod state;
mod summary;

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::sources::collection::Remote;
use machine::ThisMachine;
pub use machine::{Machine, Progress};
pub use run::{Outcome, run};
pub use settings::Settings;
use settings::{announce, variable};
pub use summary::Problem;

/// The exit status that asks `labs/grader/job/run` to build the grader again.
const COURSE_HAS_CHANGED: u8 = 75;
const DEFAULT_TIME_LIMIT: Duration = Duration::from_secs(3000);

/// The command line of `grader job`.
#[derive(clap::Args)]
pub struct Flags {
    /// Grade each part whose deadline has passed.
    #[arg(long)]
    all: bool,
    /// Only collect, because the course's current grader does not compile.
    #[arg(long)]
    build_failed: bool,
}

/// Does one run in the current folder, with the settings of the environment. Returns the exit status.
///
/// # Errors
/// A variable is invalid, or the staff's repository cannot be used.
pub fn main(flags: &Flags) -> Result<u8> {
    let root = std::env::current_dir()?;
    let log = tempfile::NamedTempFile::new()?;
    rustix::stdio::dup2_stdout(File::options().append(true).open(&log)?)?;
    // A mistake in this variable must not prevent a collection either.
    let time_limit = variable("TIME_LIMIT").map(|text| text.parse::<u32>()).transpose();
    let time_limit = time_limit.context("TIME_LIMIT is not a whole number of seconds: correct or remove it");
    let limit = time_limit.as_ref().ok().and_then(|seconds| Some(Duration::from_secs((*seconds)?.into())));
    let build_time = variable("BUILD_SECONDS").and_then(|text| text.parse().ok()).map(Duration::from_secs);
    let server = variable("GITHUB_SERVER_URL").or(variable("CI_SERVER_URL"));
    let settings = Settings {
        branch: variable("CI_DEFAULT_BRANCH"),
        is_on_ci: settings::is_on_ci(),
        grades_all: flags.all,
        feedback: variable("FEEDBACK"),
        remote: Remote::new(server.zip(variable("CLASS_TOKEN")), None),
        stop_at: Instant::now()
            + limit.unwrap_or(DEFAULT_TIME_LIMIT).saturating_sub(build_time.unwrap_or_default()),
        log: Some(log.path().to_owned()),
        root,
    };
    let build_error = "the grader does not compile: correct or revert the last change to the course";
    let error =
        time_limit.err().map(|error| error.to_string()).or(flags.build_failed.then(|| build_error.into()));
    match run(&settings, &ThisMachine::new(&settings.root, error)?)? {
        Outcome::CourseHasChanged => Ok(COURSE_HAS_CHANGED),
        Outcome::Finished { problems, summary } => {
            show_on_github(&settings.root, &summary)?;
            problems.iter().for_each(|problem| announce(&format!("The job has failed: {}.", problem.title)));
            Ok((!problems.is_empty()).into())
        }
    }
}

/// Adds `summary` to the page of the run, if it is on GitHub.
fn show_on_github(root: &Path, summary: &str) -> Result<()> {
    let Some(file) = variable("GITHUB_STEP_SUMMARY") else { return Ok(()) };
    let [server, repository] =
        ["GITHUB_SERVER_URL", "GITHUB_REPOSITORY"].map(|name| variable(name).unwrap_or_default());
    let links =
        format!("href=\"{server}/{repository}/blob/{}/", staff::git(root, &["branch", "--show-current"])?);
    let mut page = File::options().append(true).create(true).open(file)?;
    Ok(page.write_all(summary.replace("href=\"../", &links).as_bytes())?)
}
