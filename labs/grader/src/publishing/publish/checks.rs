//! Looks at a repository before a release is committed to it, and changes nothing.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use course::handout;
use course::tree::{self, Files, MARK};
use labs::report::text::say;
use stamper::Secrets;

use super::Repository;
use crate::publishing::book;
use crate::text::plain;

/// The section of the book that explains how to remove a solution from a repository.
const REMEDY: &str = "\"Check what you have published\" in CHANGELOG.md says what to do";

impl Repository<'_> {
    /// Checks that the repository has no uncommitted changes, and that publishing sends none of the `secrets` from
    /// its own files or from commits that are not pushed yet.
    pub(crate) fn check_before_release(&self, secrets: &mut Secrets) -> Result<()> {
        let mut files = tree::files(self.0, &[])?;
        if self.has_commit() {
            self.check_committed()?;
            let tracked = self.files_in("HEAD")?;
            files.retain(|file, _| !tracked.contains(file));
            if let Some(leak) = self.search_commits(&["HEAD", "--not", "--remotes"], secrets)? {
                bail!("nothing was changed, because in a commit of {}, {leak}. {REMEDY}", self.0.display());
            }
        }
        secrets.check(self.0, &files)
    }

    /// Checks that no commit that has been pushed holds one of the `secrets`.
    pub(crate) fn check_pushed_commits(&self, secrets: &mut Secrets) -> Result<()> {
        match self.has_commit().then(|| self.search_commits(&["--remotes"], secrets)).transpose()?.flatten() {
            Some(leak) => bail!("in a pushed commit of {}, {leak}. {REMEDY}", self.0.display()),
            None => Ok(()),
        }
    }

    /// Returns whether publishing `files` may commit or push anything new.
    pub(crate) fn would_send(&self, files: &Files) -> bool {
        let mut release_files =
            files.iter().filter(|(file, _)| ![MARK, handout::FILE].map(Path::new).contains(&&***file));
        release_files
            .any(|(file, content)| std::fs::read(self.0.join(file)).ok().as_ref() != Some(&content.bytes))
            || self.previous_files().is_ok_and(|old| old.iter().any(|file| is_withdrawn(file, files)))
            || self.has_commit() && self.git(&["rev-parse", "--verify", "@{upstream}"]).is_ok()
    }

    /// Prints the names of the files that the release `files` adds and removes.
    pub(crate) fn list_changes(&self, files: &Files) -> Result<()> {
        let (old, name) = (self.previous_files()?, |file: &PathBuf| plain(&file.display().to_string()));
        for file in files.keys().filter(|file| !old.contains(*file)) {
            say(format!("New to students: {}", name(file)));
        }
        for file in old.iter().filter(|file| is_withdrawn(file, files)) {
            say(format!("No longer handed out: {}", name(file)));
        }
        Ok(())
    }

    fn has_commit(&self) -> bool {
        self.0.join(".git").exists() && self.git(&["rev-parse", "--verify", "HEAD"]).is_ok()
    }

    /// Returns the files of the previous release.
    fn previous_files(&self) -> Result<BTreeSet<PathBuf>> {
        if self.has_commit() {
            self.files_in(&self.previous_release()?)
        } else {
            Ok(tree::names(self.0, &[])?.into_iter().collect())
        }
    }

    fn files_in(&self, commit: &str) -> Result<BTreeSet<PathBuf>> {
        let names = self.git(&["ls-tree", "-rz", "--name-only", commit])?;
        Ok(names.split_terminator('\0').map(PathBuf::from).collect())
    }

    /// Describes a file that holds one of the `secrets`, in any of the commits that `revisions` select.
    fn search_commits(&self, revisions: &[&str], secrets: &mut Secrets) -> Result<Option<String>> {
        let (objects, contents) = (tempfile::NamedTempFile::new()?, tempfile::tempfile()?);
        std::fs::write(&objects, self.git(&[&["rev-list", "--objects"], revisions].concat())?)?;
        let mut git = self.command();
        git.args(["cat-file", "--batch=%(objecttype) %(objectsize) %(rest)"]).stdin(objects.reopen()?);
        let status =
            git.stdout(contents.try_clone()?).stderr(Stdio::inherit()).status().context("cannot run git")?;
        ensure!(status.success(), "git cannot read the commits of {}", self.0.display());
        let (mut contents, mut header) = (BufReader::new(contents), Vec::new());
        std::io::Seek::rewind(&mut contents)?;
        let progress = progress::Progress::new("searching the history for solutions", 0);
        while contents.read_until(b'\n', &mut header)? > 0 {
            let line = String::from_utf8_lossy(&std::mem::take(&mut header)).into_owned();
            let [kind, size, name] = line.trim_end_matches('\n').splitn(3, ' ').collect::<Vec<_>>()[..]
            else {
                bail!("git cannot read the object {line} of {}", self.0.display());
            };
            // A line break follows the contents.
            let mut bytes = vec![0; size.parse::<usize>()? + 1];
            contents.read_exact(&mut bytes)?;
            bytes.pop();
            progress.detail(plain(name));
            if let Some(leak) = (kind == "blob").then(|| secrets.find_in(&bytes)).flatten() {
                return Ok(Some(plain(&format!("{name} {leak}"))));
            }
        }
        Ok(None)
    }
}

/// Returns whether the release `files` removes `file` of the previous one. It keeps the book, and what an instructor
/// has added at the top.
fn is_withdrawn(file: &Path, files: &Files) -> bool {
    let top = file.iter().next().unwrap_or_default();
    !files.contains_key(file)
        && top != book::FOLDER
        && (tree::TOP.iter().any(|top_entry| top == *top_entry)
            || files.keys().any(|other| other.starts_with(top)))
}
