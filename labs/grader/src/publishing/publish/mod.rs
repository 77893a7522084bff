//! `make publish`: commits a new release of the course to the repositories that students and graders use.
//!
//! Each release is a commit on top of the previous release. It holds the files as they were generated from
//! the course, without the instructor's edits to them. That commit is then merged into the checked-out
//! branch, so the instructor's own commits in the repository are kept.

mod checks;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use course::handout::{self, Mark};
use course::tree::{self, Files, MARK};
use labs::report::text::say;

use crate::text::plain;

/// The prefix of the subject line of every release commit. Publishing searches for it to find the previous
/// release, which becomes the new commit's parent.
const COMMIT_SUBJECT_PREFIX: &str = "Publish release";

/// The git repository of a generated copy of the course, such as the one that students clone.
pub struct Repository<'a>(&'a Path);

impl<'a> Repository<'a> {
    /// Opens the repository in `folder`. If there is none, it is created with the present files as its first
    /// commit.
    ///
    /// # Errors
    /// The repository has uncommitted changes, or git fails.
    pub fn open(folder: &'a Path) -> Result<Repository<'a>> {
        let repository = Repository(folder);
        if !folder.join(".git").exists() {
            // Every server and every version of git can read SHA-1 repositories.
            run(repository.command().env("GIT_DEFAULT_HASH", "sha1").args([
                "init",
                "-q",
                "--initial-branch=main",
            ]))?;
        }
        if repository.git(&["rev-parse", "--verify", "HEAD"]).is_err() {
            // macOS leaves these files in folders, and changes them later.
            repository.git(&["add", "-A", "--", ".", ":!*.DS_Store", ":(exclude,glob)**/._*"])?;
            repository.git(&["commit", "-q", "-m", "Hand out the course"])?;
        }
        repository.check_committed()?;
        Ok(repository)
    }

    /// Returns the repository in `folder`, which need not exist yet, for checks that change nothing.
    pub(crate) fn at(folder: &'a Path) -> Repository<'a> {
        Repository(folder)
    }

    fn check_committed(&self) -> Result<()> {
        let changes = self.git(&["status", "--porcelain", "--untracked-files=no"])?;
        ensure!(
            changes.is_empty(),
            "{} has uncommitted changes; commit or discard them first:\n{changes}",
            self.0.display()
        );
        Ok(())
    }

    /// Commits `files` as a new release, and merges it.
    pub(crate) fn commit(&self, files: &Files) -> Result<()> {
        let folder = self.0.display();
        let mark = files.get(Path::new(MARK)).and_then(|mark| Mark::parse(&mark.bytes)).unwrap_or_default();
        let subject = format!("{COMMIT_SUBJECT_PREFIX} {}", mark.release.unwrap_or_default());
        let (parent, tree) = (self.previous_release()?, self.write_tree(files)?);
        let changed = self.git(&["diff", "--name-only", &parent, &tree])?;
        // These two files name the release, so they differ after every commit to the course.
        let changed = changed.lines().filter(|file| ![MARK, handout::FILE].contains(file)).count();
        if changed == 0 {
            say(format!("{folder} already has the current release."));
        } else {
            let commit = self.git(&["commit-tree", &tree, "-p", &parent, "-m", &subject])?;
            self.merge(&commit).with_context(|| {
                format!(
                    "the release conflicts with your changes in {folder}: resolve the merge conflict there, \
                     commit, and publish again"
                )
            })?;
            say(format!("{folder}: committed {changed} changed files."));
        }
        Ok(())
    }

    /// Merges `release`. A file that the instructor has deleted stays deleted, even if the release changes it.
    fn merge(&self, release: &str) -> Result<()> {
        let Err(error) = self.git(&["merge", "--ff", "-m", "Merge the new release", release]) else {
            return Ok(());
        };
        let status = self.git(&["status", "--porcelain", "-z", "--untracked-files=no"])?;
        let deleted = Vec::from_iter(status.split('\0').filter_map(|entry| entry.strip_prefix("DU ")));
        for file in &deleted {
            self.git(&["--literal-pathspecs", "rm", "-q", "--", file])?;
            say(format!("{}: {} stays deleted.", self.0.display(), plain(file)));
        }
        if deleted.is_empty() || !self.git(&["ls-files", "--unmerged"])?.is_empty() {
            return Err(error);
        }
        self.git(&["commit", "-q", "-m", "Merge the new release"]).map(drop)
    }

    /// Pushes the branch if it tracks a remote one.
    pub(crate) fn push(&self) -> Result<()> {
        let folder = self.0.display();
        match self.git(&["rev-parse", "--abbrev-ref", "@{upstream}"]) {
            Ok(remote) => {
                self.git(&["push", "-q"])
                    .context("the release is committed but not pushed: publish again to retry")?;
                say(format!("{folder}: pushed to {remote}."));
            }
            Err(_) => say(format!("{folder} tracks no remote branch, so nothing was pushed.")),
        }
        Ok(())
    }

    /// Returns the commit that holds the previously published version of the students' files. That is the
    /// latest commit whose subject starts with "Publish release". If there is none, it is the commit that
    /// first added those files.
    fn previous_release(&self) -> Result<String> {
        let releases =
            self.git(&["rev-list", "--topo-order", &format!("--grep=^{COMMIT_SUBJECT_PREFIX} "), "HEAD"])?;
        let marks = self.git(&["rev-list", "--reverse", "HEAD", "--", MARK])?;
        let commit = releases.lines().chain(marks.lines()).next();
        Ok(commit
            .with_context(|| {
                format!(
                    "cannot find the previous release: the file {MARK} is not committed in the repository {}",
                    self.0.display()
                )
            })?
            .to_owned())
    }

    /// Writes `files` as a git tree object, and returns its id. The tree also keeps the top-level files and
    /// folders that were in the previously published commit but are not part of the course, such as an
    /// instructor's additions.
    fn write_tree(&self, files: &Files) -> Result<String> {
        let temp_dir = tempfile::tempdir()?;
        let (stamped, index) = (temp_dir.path().join("tree"), temp_dir.path().join("index"));
        tree::write(files, &stamped, false)?;
        let git = |arguments: &[&OsStr]| {
            run(self.command().env("GIT_INDEX_FILE", &index).arg("--work-tree").arg(&stamped).args(arguments))
        };
        git(&["read-tree".as_ref(), self.previous_release()?.as_ref()])?;
        let remove = ["rm", "-rqf", "--cached", "--ignore-unmatch", "--"].into_iter().chain(tree::TOP);
        git(&remove.map(OsStr::new).collect::<Vec<_>>())?;
        let entries: BTreeSet<&OsStr> = files.keys().filter_map(|file| file.iter().next()).collect();
        git(&["add", "-A", "-f", "--"].map(OsStr::new).into_iter().chain(entries).collect::<Vec<_>>())?;
        git(&["write-tree".as_ref()])
    }

    fn git(&self, arguments: &[&str]) -> Result<String> {
        run(self.command().args(arguments))
    }

    /// Returns a git command in the repository. It has an author even if the user has not configured one.
    fn command(&self) -> Command {
        let mut git = Command::new("git");
        git.current_dir(self.0);
        for (key, default) in [("user.name", "instructor"), ("user.email", "instructor@example.invalid")] {
            if run(Command::new("git").current_dir(self.0).args(["config", key])).is_err() {
                git.args(["-c", &format!("{key}={default}")]);
            }
        }
        git
    }
}

/// Runs git and returns its output.
fn run(git: &mut Command) -> Result<String> {
    let output = git.output().context("cannot run git")?;
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    ensure!(output.status.success(), "git failed: {}", format!("{stdout}{stderr}").trim_end());
    Ok(stdout.trim_end().to_owned())
}
