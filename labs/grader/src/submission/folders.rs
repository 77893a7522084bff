//! Copies and removes folders that untrusted processes have written to.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};

/// Makes `copy` equal to `original`, including the modification times, which cargo compares. Links are never
/// followed, and the two share no file.
///
/// A file of `copy` is kept only if it has the size, mode and modification time of its original, and the kernel has
/// recorded no change to it since `untouched_since`. A process cannot set that record.
pub(crate) fn mirror(original: &Path, copy: &Path, untouched_since: SystemTime) -> Result<()> {
    let failed = || format!("cannot copy {} to {}", original.display(), copy.display());
    let original_metadata = original.symlink_metadata().with_context(failed)?;
    let copy_metadata =
        copy.symlink_metadata().ok().filter(|copy_metadata| copy_metadata.mode() == original_metadata.mode());
    if original_metadata.is_dir() {
        if copy_metadata.is_none() {
            remove(copy)?;
            fs::create_dir(copy).with_context(failed)?;
            fs::set_permissions(copy, original_metadata.permissions()).with_context(failed)?;
        }
        for entry in fs::read_dir(copy).with_context(failed)? {
            let name = entry?.file_name();
            if original.join(&name).symlink_metadata().is_err() {
                remove(&copy.join(name))?;
            }
        }
        for entry in fs::read_dir(original).with_context(failed)? {
            let name = entry?.file_name();
            mirror(&original.join(&name), &copy.join(name), untouched_since)?;
        }
    } else if original_metadata.is_symlink() {
        remove(copy)?;
        return fs::read_link(original).and_then(|target| symlink(target, copy)).with_context(failed);
    } else if copy_metadata
        .is_some_and(|copy_metadata| is_unchanged(&copy_metadata, &original_metadata, untouched_since))
    {
        return Ok(());
    } else {
        remove(copy)?;
        fs::copy(original, copy).with_context(failed)?;
    }
    File::open(copy).and_then(|file| file.set_modified(original_metadata.modified()?)).with_context(failed)
}

fn is_unchanged(copy: &Metadata, original: &Metadata, since: SystemTime) -> bool {
    let stamp = |file: &Metadata| (file.len(), file.mtime(), file.mtime_nsec());
    let changed_at = Duration::new(copy.ctime().unsigned_abs(), copy.ctime_nsec() as u32);
    stamp(copy) == stamp(original) && SystemTime::UNIX_EPOCH + changed_at < since
}

/// Removes the file, link or folder at `path`, if there is one.
pub(crate) fn remove(path: &Path) -> Result<()> {
    let removed = match path.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Ok(metadata) if metadata.is_dir() => {
            fs::remove_dir_all(path).or_else(|error| force_removal(path, error))
        }
        _ => fs::remove_file(path),
    };
    removed.with_context(|| format!("cannot remove {}", path.display()))
}

/// Removes a folder that contains folders without permissions, or more levels than a process can have open files.
/// Returns `error` if that fails.
fn force_removal(folder: &Path, error: io::Error) -> io::Result<()> {
    let script = r#"chmod -R u+rwx "$0"; rm -rf "$0""#;
    let output = Command::new("sh").args(["-c", script]).arg(std::path::absolute(folder)?).output()?;
    if output.status.success() { Ok(()) } else { Err(error) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(folder: &Path, script: &str) -> String {
        let output = Command::new("sh").args(["-ec", script]).current_dir(folder).output().unwrap();
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Describes every entry below `path`: its name, mode, modification time and content.
    fn describe(path: &Path) -> String {
        let metadata = path.symlink_metadata().unwrap();
        if metadata.is_symlink() {
            return format!("{:?}", fs::read_link(path).unwrap());
        }
        let mut entries = Vec::from_iter(fs::read_dir(path).into_iter().flatten().map(Result::unwrap));
        entries.sort_by_key(fs::DirEntry::file_name);
        let entries =
            entries.iter().map(|entry| format!("{:?} {}\n", entry.file_name(), describe(&entry.path())));
        let (content, entries) = (fs::read_to_string(path).ok(), String::from_iter(entries));
        format!("{:o} {:?} {content:?} [{entries}]", metadata.mode(), metadata.modified().unwrap())
    }

    #[test]
    fn mirroring_undoes_every_kind_of_change() {
        let changes = [
            "echo new >dir/file",
            "echo new >dir/file; touch -r ../original/dir/file dir/file",
            "chmod -x program",
            "rm -r dir",
            "rm dir/file; mkdir dir/file",
            "rm -r dir; ln -s ../outside dir",
            "rm program; ln -s ../outside/file program",
            "rm link; ln -s program link",
            "mkdir -p dir/target/closed; touch dir/target/closed/file ._file; chmod 0 dir/target/closed dir",
        ];
        for change in changes {
            let temp_dir = tempfile::tempdir().unwrap();
            let [original, copy, outside] =
                ["original", "copy", "outside"].map(|name| temp_dir.path().join(name));
            run(temp_dir.path(), "mkdir -p original/dir outside; echo other >outside/file");
            run(&original, "echo old >dir/file; : >program; chmod +x program; ln -s dir/file link");
            run(&original, "touch -t 202001010000 dir/file dir program");
            let before = [&original, &original, &outside].map(|folder| describe(folder));
            let started = file_system_time(temp_dir.path());
            mirror(&original, &copy, SystemTime::UNIX_EPOCH).unwrap();
            run(&copy, change);
            mirror(&original, &copy, started).unwrap();
            assert_eq!([&original, &copy, &outside].map(|folder| describe(folder)), before, "{change}");
        }
    }

    /// Returns the current time of the file system's clock, which may lag behind the system's.
    fn file_system_time(folder: &Path) -> SystemTime {
        tempfile::tempfile_in(folder).unwrap().metadata().unwrap().modified().unwrap()
    }

    #[test]
    fn mirroring_copies_only_the_files_that_differ() {
        let temp_dir = tempfile::tempdir().unwrap();
        let [original, copy] = ["original", "copy"].map(|name| temp_dir.path().join(name));
        run(
            temp_dir.path(),
            "mkdir original; cd original; echo a | tee kept >changed; touch -t 202001010000 *",
        );
        mirror(&original, &copy, SystemTime::UNIX_EPOCH).unwrap();
        run(&copy, "echo b >changed; ln kept changed ..");
        mirror(&original, &copy, SystemTime::now() + Duration::from_secs(3600)).unwrap();
        assert_eq!(["kept", "changed"].map(|name| copy.join(name).metadata().unwrap().nlink()), [2, 1]);
    }
}
