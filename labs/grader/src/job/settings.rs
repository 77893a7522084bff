//! The paths and the circumstances of a run.

use std::path::PathBuf;
use std::time::Instant;

use crate::sources::collection::Remote;

/// The paths in the staff's repository.
pub const CLASS: &str = "class";
pub const ROSTER: &str = "class/roster.csv";
pub const GRADES: &str = "class/grades";
pub const REPOSITORIES: &str = "class/repos";
pub const STATE: &str = "class/job";

/// The circumstances of one run.
pub struct Settings {
    /// The top folder of the staff's repository, which is also that of the course.
    pub root: PathBuf,
    /// The default branch, if it may not be checked out.
    pub branch: Option<String>,
    /// Whether the clone is that of a CI platform, which discards it after the run.
    pub is_on_ci: bool,
    /// Whether to grade each part whose deadline has passed.
    pub grades_all: bool,
    /// The part whose feedback the instructor asks for.
    pub feedback: Option<String>,
    /// The way to the students' repositories, and the clock.
    pub remote: Remote,
    /// The time at which grading stops.
    pub stop_at: Instant,
    /// The file that receives this run's standard output.
    pub log: Option<PathBuf>,
}

/// Returns the value of an environment variable, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    Some(std::env::var(name).ok()?.trim().to_owned()).filter(|value| !value.is_empty())
}

pub fn is_on_ci() -> bool {
    variable("GITHUB_ACTIONS").or(variable("GITLAB_CI")).is_some()
}

/// Prints a `line` that names no student to the platform's log.
pub fn announce(line: &str) {
    anstream::eprintln!("{line}");
}
