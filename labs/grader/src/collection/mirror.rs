//! The local copy of a student's repository.
//!
//! The copy is a bare repository that the grader has created, so it has none of the student's configuration or
//! hooks. Nothing is ever checked out, and an address is only ever one argument of git.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::record::Sighting;
use crate::time::Time;

/// The time after which a git command is stopped.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The maximum size of a git command's output, such as the files of a commit.
const OUTPUT_BYTES_MAX: u64 = 512 << 20;
/// The maximum number of commits that one collection adds to a record. The newest are kept.
const NEW_COMMITS_MAX: &str = "--max-count=10000";
/// The reference that receives the default branch of the student's repository.
const DEFAULT_BRANCH: &str = "refs/default";

/// The path of a mirror.
pub struct Mirror(PathBuf);

/// The state of a repository at one collection.
pub struct Fetched {
    pub sighting: Sighting,
    /// The branches with commits that the default branch lacks.
    pub other_branches: Vec<String>,
}

impl Mirror {
    /// Returns the mirror of the repository `name` in the collection `folder`.
    pub fn of(folder: &Path, name: &str) -> Mirror {
        Mirror(folder.join(format!("{name}.git")))
    }

    /// Fetches the repository at `address`. `earlier` are the previous collections.
    pub fn fetch(&self, address: &str, earlier: &[Sighting]) -> Result<Fetched> {
        let (time, head) = (Time::now(), self.fetch_default_branch(address)?);
        let mut seen = Vec::from_iter(earlier.iter().filter_map(|sighting| sighting.head.as_ref()));
        seen.dedup();
        let previous = earlier.last().and_then(|sighting| sighting.head.as_ref());
        let mut sighting =
            Sighting { time, head: head.clone(), is_rewritten: previous.is_some(), new_commits: Vec::new() };
        let Some(head) = head else { return Ok(Fetched { sighting, other_branches: Vec::new() }) };
        // This reference keeps the commits if the student later rewrites the history.
        self.git(&["update-ref", &format!("refs/collected/{head}"), &head])?;
        if let Some(previous) = previous {
            sighting.is_rewritten = self.git(&["rev-list", "--count", previous, "--not", &head])? != "0";
        }
        let mut list =
            vec!["rev-list", "--timestamp", "--first-parent", "--reverse", NEW_COMMITS_MAX, &head, "--not"];
        list.extend(seen.iter().map(|commit| commit.as_str()));
        let mut new = self.git(&list)?;
        if new.is_empty() && previous != Some(&head) {
            // The student has returned to an earlier commit.
            new = self.git(&["rev-list", "--timestamp", "--max-count=1", &head])?;
        }
        for (seconds, id) in new.lines().filter_map(|line| line.split_once(' ')) {
            let date = seconds.parse().ok().and_then(Time::from_unix_seconds);
            sighting.new_commits.push((id.to_owned(), date.unwrap_or(time)));
        }
        let unmerged = format!("--no-merged={head}");
        let others = self.git(&["for-each-ref", "--format=%(refname:strip=2)", &unmerged, "refs/heads"])?;
        Ok(Fetched { sighting, other_branches: others.lines().map(str::to_owned).collect() })
    }

    /// Fetches all branches from `address`. Returns the head of the default branch, or `None` if there is no branch.
    fn fetch_default_branch(&self, address: &str) -> Result<Option<String>> {
        self.git(&["init", "--quiet", "--bare", "--template="])?;
        let fetch = |branches: &[&str]| {
            let options =
                ["fetch", "--quiet", "--no-tags", "--prune", "--no-recurse-submodules", "--", address];
            self.git(&[&options, branches].concat())
        };
        let all = "+refs/heads/*:refs/heads/*";
        let error = match fetch(&[all, &format!("+HEAD:{DEFAULT_BRANCH}")]) {
            Ok(_) => return self.git(&["rev-parse", &format!("{DEFAULT_BRANCH}^{{commit}}")]).map(Some),
            Err(error) => error,
        };
        // A new bare repository may name a default branch that was never pushed.
        if !error.to_string().contains("remote ref HEAD") {
            return Err(error);
        }
        fetch(&[all])?;
        let branches =
            self.git(&["for-each-ref", "--format=%(objectname) %(refname:strip=2)", "refs/heads"])?;
        let branches = Vec::from_iter(branches.lines().filter_map(|line| line.split_once(' ')));
        let usual = branches.iter().find(|(_, name)| ["main", "master"].contains(name));
        ensure!(usual.is_some() || branches.len() < 2, "it has several branches, and none is the default");
        Ok(usual.or(branches.first()).map(|(head, _)| (*head).to_owned()))
    }

    /// Writes the files of `commit` to the tar archive `file`, exactly as they were committed.
    pub fn export(&self, commit: &str, file: &Path) -> Result<()> {
        // Only the mirror's objects are used. The attributes here overrule those in the commit, which could
        // otherwise omit files, or pass them through a filter that the instructor has configured.
        let empty = tempfile::tempdir()?;
        Mirror(empty.path().to_owned()).git(&["init", "--quiet", "--bare", "--template="])?;
        std::fs::create_dir_all(empty.path().join("info"))?;
        let attributes = "* -export-ignore -export-subst -filter -ident -text -working-tree-encoding\n";
        std::fs::write(empty.path().join("info/attributes"), attributes)?;
        let mut git = command(empty.path());
        git.env("GIT_OBJECT_DIRECTORY", self.0.join("objects"));
        git.args([
            "archive",
            "--format=tar",
            "--end-of-options",
            commit,
            ":(exclude)target",
            ":(exclude)book",
        ]);
        run(git, &File::create(file)?)
    }

    /// Runs git in this mirror, and returns its output.
    fn git(&self, arguments: &[&str]) -> Result<String> {
        let (mut git, output) = (command(&self.0), tempfile::NamedTempFile::new()?);
        git.args(arguments);
        run(git, output.as_file())?;
        Ok(String::from_utf8_lossy(&std::fs::read(&output)?).trim_end().to_owned())
    }
}

/// Returns a git command for the bare `repository`. It keeps the instructor's credentials, and never asks for any.
fn command(repository: &Path) -> Command {
    let mut git = Command::new("git");
    git.arg("--git-dir").arg(repository).args(["-c", "core.hooksPath=/dev/null", "-c", "gc.auto=0"]);
    // Other protocols, such as `ext::`, start the program that the address names.
    git.env("GIT_ALLOW_PROTOCOL", "file:git:http:https:ssh").env("GIT_TERMINAL_PROMPT", "0");
    // A local partial clone would otherwise fetch its missing objects, as its own configuration says.
    git.env("GIT_NO_LAZY_FETCH", "1").env("GIT_NO_REPLACE_OBJECTS", "1").env("LC_ALL", "C");
    git
}

/// Runs `git` within the limits, and writes its output to `output`.
fn run(mut git: Command, output: &File) -> Result<()> {
    let errors = tempfile::NamedTempFile::new()?;
    git.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(errors.as_file().try_clone()?);
    let (mut child, began) = (git.spawn().context("cannot run git")?, Instant::now());
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if began.elapsed() > TIMEOUT || output.metadata()?.len() > OUTPUT_BYTES_MAX {
            child.kill().and_then(|()| child.wait())?;
            bail!(
                "git took more than {} s, or wrote more than {} MiB",
                TIMEOUT.as_secs(),
                OUTPUT_BYTES_MAX >> 20
            );
        }
        std::thread::sleep(
            (began.elapsed() / 10).clamp(Duration::from_millis(1), Duration::from_millis(100)),
        );
    };
    let errors = String::from_utf8_lossy(&std::fs::read(&errors)?).into_owned();
    let is_cause =
        |line: &&str| !line.is_empty() && !line.starts_with("warning:") && !line.starts_with("Warning:");
    ensure!(status.success(), "{}", errors.lines().find(is_cause).unwrap_or("git failed without a message"));
    Ok(())
}
