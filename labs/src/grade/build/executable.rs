//! Saves and deletes the test executables that cargo has built.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rustix::process::Pid;

use crate::grade::selection::Effort;

/// Saves a test executable under a unique name and returns its path. A rebuild of this tree, or of another
/// one that shares the target folder, could otherwise replace it while the tests run. Also deletes the saved
/// executables of finished grading runs.
pub(super) fn save_executable(worker: &Path, root: &Path, effort: Effort) -> Result<PathBuf> {
    let mut tree = blake3::Hasher::new();
    let tree = tree.update(root.as_os_str().as_encoded_bytes()).update(&[effort as u8]).finalize().to_hex();
    let name = |pid: &str| worker.with_extension(format!("{}-{pid}", &tree[..8]));
    let (saved_path, prefix) = (name(&std::process::id().to_string()), name(""));
    let prefix = prefix.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let folder = worker.parent().map(std::fs::read_dir);
    for entry in folder.into_iter().flatten().flatten().flatten() {
        let number =
            entry.file_name().to_string_lossy().strip_prefix(&prefix).and_then(|suffix| suffix.parse().ok());
        let process = number.and_then(Pid::from_raw);
        let has_exited =
            |process| rustix::process::test_kill_process(process) == Err(rustix::io::Errno::SRCH);
        if process.is_some_and(has_exited) {
            // Another process may be deleting the same file.
            let _ = std::fs::remove_file(entry.path());
        }
    }
    copy_program(worker, &saved_path)?;
    Ok(saved_path)
}

/// Copies the executable `from` to `to`, through a new file that is then renamed. On Apple silicon, the kernel
/// remembers the signature of a file that has run, and kills a program that was written over it.
pub(crate) fn copy_program(from: &Path, to: &Path) -> Result<()> {
    let new = to.with_added_extension(format!("new-{}", std::process::id()));
    let copied = std::fs::copy(from, &new).and_then(|_| std::fs::rename(&new, to));
    copied.with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
}

/// Deletes an executable that cargo has built, and its original. The next submission could otherwise include the hidden
/// tests in it. The original has the name of the crate, and its folder depends on the course's version of cargo.
pub(super) fn remove_executable(artifact: &Path) -> std::io::Result<()> {
    let crate_name = artifact.file_name().unwrap_or_default().to_string_lossy().replace('-', "_");
    std::fs::remove_file(artifact)?;
    let mut folders = Vec::from_iter(artifact.parent().map(Path::to_owned));
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                folders.push(entry.path());
            } else if entry.file_name().to_string_lossy().starts_with(&crate_name) {
                std::fs::remove_file(entry.path())?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use course::read_text;

    use super::*;

    #[test]
    fn a_copied_program_replaces_the_old_file_instead_of_changing_it() {
        let folder = tempfile::tempdir().unwrap();
        let [from, to, old] = ["from", "to", "old"].map(|name| folder.path().join(name));
        std::fs::write(&from, "new").unwrap();
        std::fs::write(&to, "old").unwrap();
        std::fs::hard_link(&to, &old).unwrap();
        copy_program(&from, &to).unwrap();
        assert_eq!([read_text(to).unwrap(), read_text(old).unwrap()], ["new", "old"]);
    }
}
