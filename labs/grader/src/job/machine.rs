//! The part of a run that needs the key and the sandbox.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tempfile::NamedTempFile;

use super::settings::{GRADES, REPOSITORIES, ROSTER, is_on_ci, variable};
use super::staff;
use crate::class::remembered;
use crate::files;
use crate::submission::grader::Grader;
use crate::submission::key::{Key, Seeds};
use crate::submission::sandbox::{self, Sandbox};

/// The number of lines that a problem quotes from the errors of `grade-all`.
const ERROR_LINES_MAX: usize = 20;

/// The state of an assignment after [`Machine::grade`].
#[derive(PartialEq)]
pub enum Progress {
    /// Each needed commit has a result, or an error in the gradebook.
    Finished,
    /// The grading was stopped, and the next run continues it.
    TimeIsUp,
}

/// The machine on which a run grades.
pub trait Machine {
    /// Returns whether this machine was set up for the job at all. A platform may start the job by itself.
    fn is_set_up(&self) -> bool;

    /// Checks that this machine can grade. Returns the secret of the key.
    ///
    /// # Errors
    /// It cannot. The error names neither a student nor a secret.
    fn check(&self) -> Result<String>;

    /// Checks that the tests of `target` can be built and listed in the sandbox.
    ///
    /// # Errors
    /// They cannot.
    fn rehearse(&self, target: &str) -> Result<()>;

    /// Grades `target` in the collected repositories, until `stop_at`.
    ///
    /// # Errors
    /// The grading has failed as a whole.
    fn grade(&self, target: &str, stop_at: Instant) -> Result<Progress>;
}

/// The machine on which this process runs.
pub struct ThisMachine {
    root: PathBuf,
    /// The file with the text of `COURSE_KEY`, if that is set.
    secret_file: Option<NamedTempFile>,
    /// A known reason why this machine cannot grade.
    error: Option<String>,
}

impl ThisMachine {
    pub fn new(root: &Path, error: Option<String>) -> Result<ThisMachine> {
        let write = |secret: String| {
            let mut file = NamedTempFile::with_prefix_in("course.key", staff::git_folder(root)?)?;
            file.write_all(secret.as_bytes())?;
            anyhow::Ok(file)
        };
        Ok(ThisMachine {
            root: root.to_owned(),
            secret_file: variable("COURSE_KEY").map(write).transpose()?,
            error,
        })
    }

    fn key_file(&self) -> PathBuf {
        self.secret_file.as_ref().map_or(self.root.join("course.key"), |file| file.path().to_owned())
    }

    fn check_key(&self) -> Result<String> {
        let (source, advice) = match self.secret_file.is_some() || is_on_ci() {
            true => ("the secret COURSE_KEY", "set it to the text in the course's file course.key"),
            false => ("course.key", "copy the course's key into the top folder of this clone"),
        };
        ensure!(files::exists(&self.key_file())?, "{source} is missing: {advice}");
        let secret = course::read_text(self.key_file())?.trim().to_owned();
        let key =
            Key::new(&secret).ok().with_context(|| format!("{source} is too short for a key: {advice}"))?;
        // The error of a damaged folder may name students, and the check of the files reports it.
        let used = remembered::used_keys(&self.root.join(GRADES)).unwrap_or_default();
        if used.is_empty() {
            let is_path = secret.contains(['.', '\\', '$', '~']) || Path::new(&secret).exists();
            let is_token = ["github_pat_", "ghp_", "glpat-"].iter().any(|start| secret.starts_with(start));
            ensure!(!is_path && !is_token, "{source} has a path or a token, and not a key: {advice}");
        } else {
            ensure!(
                used.contains(&key.id()),
                "{source} is not the key of the earlier grades: restore that key"
            );
        }
        Ok(secret)
    }
}

impl Machine for ThisMachine {
    fn is_set_up(&self) -> bool {
        !is_on_ci() || self.key_file().exists() || variable("CLASS_TOKEN").is_some()
    }

    fn check(&self) -> Result<String> {
        let landlock = sandbox::check().ok().context(
            "this machine has no Landlock, which the sandbox needs: run the job on GitHub Actions, or with cron or \
             your own GitLab runner on a machine where `grader jail` succeeds",
        );
        let errors =
            [self.check_key().err(), landlock.err()].into_iter().flatten().map(|error| error.to_string());
        let errors = Vec::from_iter(self.error.clone().into_iter().chain(errors));
        ensure!(errors.is_empty(), errors.join("; also, "));
        Sandbox::detect(true)?.check_private(
            &self.root,
            "the class",
            [&*self.root, &std::env::temp_dir()],
        )?;
        self.check_key()
    }

    fn rehearse(&self, target: &str) -> Result<()> {
        let grader = Grader::new(&self.root, target, Seeds::Open(1), true)?;
        ensure!(grader.absent_points() == 0, "this repository lacks a hidden test: commit its file");
        grader.check_course([])
    }

    fn grade(&self, target: &str, stop_at: Instant) -> Result<Progress> {
        let errors = NamedTempFile::new()?;
        let mut grader = Command::new(std::env::current_exe()?);
        // A result is reused only under the same name of its part, and instructors write PART=2aa.
        grader.args(["grade-all", target.trim_start_matches("project"), "--allow-ungraded"]);
        grader
            .args(["--from", REPOSITORIES, "--out", GRADES, "--roster", ROSTER, "--key"])
            .arg(self.key_file());
        grader.current_dir(&self.root).env_remove("COURSE_KEY").env_remove("CLASS_TOKEN");
        let mut child = grader.stderr(errors.reopen()?).spawn().context("cannot start the grader")?;
        let status = loop {
            if let Some(status) = child.try_wait()? {
                break status;
            }
            if Instant::now() >= stop_at {
                child.kill().and_then(|()| child.wait())?;
                return Ok(Progress::TimeIsUp);
            }
            std::thread::sleep(Duration::from_millis(100));
        };
        let errors = String::from_utf8_lossy(&std::fs::read(&errors)?).into_owned();
        labs::report::text::say(&errors);
        if !status.success() {
            let lines = Vec::from_iter(errors.lines());
            bail!("{}\n({status})", lines[lines.len().saturating_sub(ERROR_LINES_MAX)..].join("\n"));
        }
        Ok(Progress::Finished)
    }
}
