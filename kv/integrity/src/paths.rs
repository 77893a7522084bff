//! Finds the files of a database, tells an absent file from one that cannot be reached, and names the file that is in
//! the way.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

/// The kind of every error that mounting a disk may cure. That can happen by itself, so a server may be restarted.
pub const UNMOUNTED: ErrorKind = ErrorKind::NotConnected;

/// Returns whether `path` exists. Unlike [`Path::exists`], it returns `false` only if the file is certainly absent.
///
/// # Errors
/// The file system fails, or `path` leads through a link whose target is missing
/// ([`UNMOUNTED`]). The error names the file.
pub fn exists(path: &Path) -> io::Result<bool> {
    let error = match fs::symlink_metadata(path) {
        Ok(file) if !file.is_symlink() || path.try_exists()? => return Ok(true),
        Ok(_) => {
            let message = format!(
                "{} is a link to a missing file: mount its disk, or correct the link",
                path.display()
            );
            return Err(io::Error::new(UNMOUNTED, message));
        }
        Err(error) => error,
    };
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory => {
            path.parent().map(exists).transpose().map(|_| false)
        }
        kind => Err(io::Error::new(kind, format!("cannot access {}: {error}", path.display()))),
    }
}

/// If `error` is a denied permission, adds the name of a file at or below `path` that causes it. fjall's errors name
/// no file.
pub fn name_denied_file(path: &Path, error: io::Error) -> io::Error {
    let kind = error.kind();
    let Some(file) = (kind == ErrorKind::PermissionDenied).then(|| find_denied(path)).flatten() else {
        return error;
    };
    io::Error::new(kind, format!("{error}; correct the owner or the mode of {}", file.display()))
}

fn find_denied(path: &Path) -> Option<PathBuf> {
    if access(path, Access::READ_OK | Access::WRITE_OK) == Err(rustix::io::Errno::ACCESS) {
        return Some(path.to_owned());
    }
    let entries = fs::read_dir(path).ok()?.flatten();
    entries.filter(|entry| entry.file_name() != "lost+found").find_map(|entry| find_denied(&entry.path()))
}

/// Returns the ids and paths of the journals, oldest first.
///
/// Deletes the files such as `._0.jnl`, in which macOS keeps a journal's attributes in archives and on foreign file
/// systems. fjall would take them for damaged journals.
pub(crate) fn list_journals(db: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let id_of = |name: &str| name.strip_suffix(".jnl")?.parse::<u64>().ok();
    let mut journals = Vec::new();
    for entry in fs::read_dir(db)? {
        let entry = entry?;
        let name = entry.file_name().into_string().map_err(|_| unexpected(&entry.path()))?;
        match id_of(&name) {
            Some(id) if entry.file_type()?.is_file() => journals.push((id, entry.path())),
            _ if name.strip_prefix("._").and_then(id_of).is_some() => fs::remove_file(entry.path())?,
            _ if name.to_lowercase().ends_with(".jnl") => return Err(unexpected(&entry.path())),
            _ => {}
        }
    }
    journals.sort();
    Ok(journals)
}

/// Fails if the directory `dir` has an entry whose name `is_expected` rejects.
pub(crate) fn check_names(dir: &Path, is_expected: impl Fn(&str) -> bool) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if !is_expected(&entry.file_name().to_string_lossy()) {
            return Err(unexpected(&entry.path()));
        }
    }
    Ok(())
}

pub(crate) fn unexpected(path: &Path) -> io::Error {
    let message =
        format!("{} does not belong to the database: move it away, and start again", path.display());
    io::Error::new(ErrorKind::InvalidInput, message)
}
