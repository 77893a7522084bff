//! The temporary folder of the compiler and the test processes.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::submission::folders;

const PREFIX: &str = "tinykv-scratch-";

/// The only folder that student code can write to. It is removed when it is dropped.
pub(crate) struct Scratch {
    path: PathBuf,
    /// Shows other graders that the folder is in use.
    _lock: File,
}

impl Scratch {
    /// Creates a scratch folder in `parent`, and removes those that killed graders have left there.
    pub fn create_in(parent: &Path) -> Result<Scratch> {
        let create = || -> Result<Scratch> {
            // The folder gets its name only after it is locked, or another grader could remove it.
            let unnamed = tempfile::Builder::new().prefix("").tempdir_in(parent)?.keep();
            let lock = File::open(&unnamed)?;
            // On a file system without locks, no other grader gets the lock either.
            let _ = lock.try_lock();
            let name = format!("{PREFIX}{}", unnamed.file_name().unwrap_or_default().display());
            let path = unnamed.with_file_name(name);
            fs::rename(&unnamed, &path)?;
            Ok(Scratch { path, _lock: lock })
        };
        let scratch = create().with_context(|| format!("cannot create a folder in {}", parent.display()))?;
        for entry in fs::read_dir(parent).into_iter().flatten().flatten().filter(is_abandoned) {
            // Another grader may be removing the same folder.
            let _ = folders::remove(&entry.path());
        }
        Ok(scratch)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Runs `work` with the folder empty, and empties it again so that the disk has space for the result.
    pub fn with_empty<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.clear()?;
        let result = work();
        self.clear()?;
        result
    }

    fn clear(&self) -> Result<()> {
        let entries =
            fs::read_dir(&self.path).with_context(|| format!("cannot read {}", self.path.display()));
        entries?.try_for_each(|entry| folders::remove(&entry?.path()))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // If this fails, the next grader tries again.
        let _ = folders::remove(&self.path);
    }
}

/// Returns whether `entry` is a scratch folder of this user that no grader holds.
fn is_abandoned(entry: &fs::DirEntry) -> bool {
    entry.file_name().to_string_lossy().starts_with(PREFIX)
        && entry
            .metadata()
            .is_ok_and(|metadata| metadata.is_dir() && metadata.uid() == rustix::process::geteuid().as_raw())
        && File::open(entry.path()).is_ok_and(|folder| folder.try_lock().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scratch_folder_is_empty_before_and_after_a_failing_job() {
        let parent = tempfile::tempdir().unwrap();
        let scratch = Scratch::create_in(parent.path()).unwrap();
        let count = || fs::read_dir(scratch.path()).unwrap().count();
        let fill =
            || fs::create_dir_all(scratch.path().join("a/b")).and(fs::write(scratch.path().join("c"), ""));
        fill().unwrap();
        let failed = scratch.with_empty(|| -> Result<()> {
            assert_eq!(count(), 0);
            fill().unwrap();
            anyhow::bail!("failed")
        });
        assert_eq!((failed.unwrap_err().to_string(), count()), ("failed".to_owned(), 0));
    }

    #[test]
    fn cleanup_removes_only_the_scratch_folders_of_killed_graders() {
        let parent = tempfile::tempdir().unwrap();
        let in_use = Scratch::create_in(parent.path()).unwrap();
        let [abandoned, unrelated] = [&format!("{PREFIX}a"), "b"].map(|name| parent.path().join(name));
        [&abandoned, &unrelated].iter().for_each(|folder| fs::create_dir_all(folder.join("1")).unwrap());
        let _second = Scratch::create_in(parent.path()).unwrap();
        assert_eq!([in_use.path(), &abandoned, &unrelated].map(Path::exists), [true, false, true]);
    }
}
