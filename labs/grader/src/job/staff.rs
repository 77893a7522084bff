//! The staff's repository, through which runs share their results.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use super::settings::{CLASS, STATE, announce};
use crate::sources::collection::{Anonymous, git as bounded, identity};

/// The number of pushes after which a save gives up, because others keep pushing.
const PUSHES_MAX: usize = 3;

/// A clone of the staff's repository, which no other run uses at the same time.
pub struct Staff {
    root: PathBuf,
    branch: String,
    _lock: File,
}

impl Staff {
    /// Waits until no other run uses the clone at `root`. `branch` is the default branch, or else it is checked out.
    pub fn lock(root: &Path, branch: Option<String>) -> Result<Staff> {
        let lock = File::create(git_folder(root)?.join("grading-job.lock"))?;
        if lock.try_lock().is_err() {
            announce("Waiting for another run.");
            lock.lock().context("cannot lock the repository")?;
        }
        let branch = branch.map_or_else(|| git(root, &["branch", "--show-current"]), Ok)?;
        ensure!(!branch.is_empty(), "no branch is checked out: switch to the default branch");
        Ok(Staff { root: root.to_owned(), branch, _lock: lock })
    }

    /// Fails if the server shows the repository to a client without credentials.
    pub fn check_is_private(&self) -> Result<()> {
        let origin = self.git(&["remote", "get-url", "origin"])?;
        // An overloaded server must not prevent a collection.
        ensure!(
            !Anonymous::default().can_read(&origin).unwrap_or(false),
            "anyone can read {}: push your clone to a new private repository, and run the job there",
            identity(&origin)
        );
        Ok(())
    }

    pub fn head(&self) -> Result<String> {
        self.git(&["rev-parse", "HEAD"])
    }

    /// Returns the first parent of the last commit. A shallow clone lacks that commit, but has its id.
    pub fn parent(&self) -> Result<Option<String>> {
        let commit = self.git(&["cat-file", "commit", "HEAD"])?;
        Ok(commit.lines().nth(1).and_then(|line| line.strip_prefix("parent ")).map(str::to_owned))
    }

    /// Stages the folder `class`, and returns whether it differs from the last commit.
    pub fn stage(&self) -> Result<bool> {
        if self.root.join(CLASS).exists() {
            self.git(&["add", "--all", "--force", "--", CLASS, ":!*.fresh", ":!*.lock"])?;
        }
        Ok(!self.git(&["diff", "--cached", "--name-only", "--", CLASS])?.is_empty())
    }

    pub fn commit(&self, message: &str) -> Result<()> {
        if self.stage()? {
            self.git(&["commit", "--quiet", "--no-verify", "--no-gpg-sign", "-m", message, "--", CLASS])?;
        }
        Ok(())
    }

    /// Undoes the changes in `class` since the last commit.
    pub fn discard(&self) -> Result<()> {
        if self.stage()? {
            self.git(&["restore", "--source=HEAD", "--staged", "--worktree", "--", CLASS])?;
        }
        Ok(())
    }

    /// Brings in the commits that others have pushed. The results of two runs are never merged.
    pub fn pull(&self) -> Result<()> {
        let tip = format!("refs/remotes/origin/{}", self.branch);
        self.git(&["fetch", "--quiet", "origin", &format!("+refs/heads/{}:{tip}", self.branch)])?;
        let has_saved =
            |base: &str, commit| self.git(&["diff", "--quiet", base, commit, "--", STATE]).is_err();
        let base = self.git(&["merge-base", "HEAD", &tip]);
        if base.is_ok_and(|base| !has_saved(&base, "HEAD") || !has_saved(&base, &tip)) {
            if self.git(&["rebase", "--quiet", "--autostash", "--no-gpg-sign", &tip]).is_ok() {
                return Ok(());
            }
            // The rebase may not have started.
            let _ = self.git(&["rebase", "--abort"]);
        }
        self.git(&["branch", "--force", "unsaved-grades", "HEAD"])?;
        self.git(&["reset", "--quiet", "--keep", &tip])?;
        bail!(Conflict)
    }

    /// Returns the commit that the server had at the last pull or push.
    pub fn server_tip(&self) -> Option<String> {
        self.git(&["rev-parse", "--verify", &format!("refs/remotes/origin/{}", self.branch)]).ok()
    }

    /// Returns whether this clone has changes of `old_tip` that a forced push has since removed from the server.
    pub fn has_removed_commits(&self, old_tip: &str) -> bool {
        self.server_tip().is_some_and(|tip| {
            self.git(&["merge-base", "--is-ancestor", old_tip, &tip]).is_err()
                && self.head().is_ok_and(|head| head != tip)
        })
    }

    /// Pushes the commits that the server lacks.
    pub fn push(&self) -> Result<()> {
        let push = || self.git(&["push", "--quiet", "origin", &format!("HEAD:refs/heads/{}", self.branch)]);
        for _ in 1..PUSHES_MAX {
            if push().is_ok() {
                return Ok(());
            }
            self.pull()?;
        }
        push().map(drop)
    }

    fn git(&self, arguments: &[&str]) -> Result<String> {
        git(&self.root, arguments)
    }
}

/// The error of a pull that has replaced this run's commits with those of another.
#[derive(Debug)]
pub struct Conflict;

impl std::fmt::Display for Conflict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(
            "another run or a commit has changed the results meanwhile, and the next run continues from those. \
             The work of this run is on the local branch unsaved-grades",
        )
    }
}

/// Returns a text that changes with each committed file outside `class`.
pub fn course_version(root: &Path) -> Result<String> {
    let entries = git(root, &["ls-tree", "HEAD"])?;
    let entries = entries.lines().filter(|entry| entry.split('\t').nth(1) != Some(CLASS));
    Ok(blake3::hash(String::from_iter(entries).as_bytes()).to_hex()[..16].to_owned())
}

pub fn git_folder(root: &Path) -> Result<PathBuf> {
    Ok(git(root, &["rev-parse", "--absolute-git-dir"])?.into())
}

/// Returns the id that `git hash-object` gives to `text`.
pub fn hash(root: &Path, text: &str) -> Result<String> {
    bounded::text(command(root).args(["hash-object", "--stdin"]), text)
}

pub fn git(root: &Path, arguments: &[&str]) -> Result<String> {
    bounded::text(command(root).args(arguments), "")
}

fn command(root: &Path) -> Command {
    let mut git = Command::new("git");
    git.current_dir(root).env("GIT_TERMINAL_PROMPT", "0").env_remove("COURSE_KEY").env_remove("CLASS_TOKEN");
    for role in ["AUTHOR", "COMMITTER"] {
        git.env(format!("GIT_{role}_NAME"), "grading job")
            .env(format!("GIT_{role}_EMAIL"), "job@example.invalid");
    }
    git
}
