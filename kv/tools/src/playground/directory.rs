//! The directory of a playground: its default location, its lock, and the file that records its ports.

use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use runtime::disk::{deny_other_users, exists, is_system_entry, replace_file};
use runtime::mounts::check_mounted;
use serde::{Deserialize, Serialize};

use super::ports::Ports;

/// The name of the file that records a playground's ports, and marks its directory as a playground's.
const STATE_FILE: &str = "playground.json";
/// The name of the temporary file to which the next version of [`STATE_FILE`] is written.
const NEW_STATE_FILE: &str = "playground.json.new";
/// The name of the file that is locked while a playground runs. It holds that playground's process id, and is
/// empty after a clean stop.
const LOCK_FILE: &str = "playground.lock";
/// Entries that a directory may hold and still count as empty.
const IGNORED_FILES: [&str; 2] = [LOCK_FILE, NEW_STATE_FILE];
/// The version of the format of [`STATE_FILE`].
const FORMAT: u64 = 1;

#[derive(Serialize, Deserialize)]
struct State {
    format: u64,
    ports: Ports,
}

/// A playground's directory, locked until this value is dropped.
pub(super) struct Directory {
    /// The absolute path.
    pub(super) path: PathBuf,
    /// Whether the previous playground was killed, so that its servers may still be shutting down.
    pub(super) was_killed: bool,
    lock: File,
}

impl Directory {
    /// Returns `tinykv/playground` in the user's data directory.
    pub(super) fn default_path() -> Result<PathBuf> {
        let data = std::env::var_os("XDG_DATA_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
        let data = data.or_else(|| Some(std::env::home_dir()?.join(".local/share")));
        Ok(data.context("there is no home directory for the data: give --dir")?.join("tinykv/playground"))
    }

    /// Creates the playground's data directory if necessary, and locks it against other playgrounds. Fails if
    /// the directory already contains files but was not set up by a playground.
    pub(super) fn lock(path: &Path) -> Result<Directory> {
        let bad_dir = || format!("cannot use {} as a directory: choose another --dir", path.display());
        if !exists(&path.join(STATE_FILE)).with_context(bad_dir)? {
            check_mounted(path)?;
        }
        fs::create_dir_all(path).with_context(bad_dir)?;
        let path = fs::canonicalize(path).with_context(bad_dir)?;
        let entries: Vec<_> = fs::read_dir(&path).and_then(Iterator::collect).with_context(bad_dir)?;
        let other = entries
            .iter()
            .map(fs::DirEntry::file_name)
            .filter(|name| !is_system_entry(name) && !IGNORED_FILES.iter().any(|ignored| name == ignored))
            .min();
        if let Some(name) = other
            && !exists(&path.join(STATE_FILE))?
        {
            bail!(
                "{} is not a playground's directory, and holds other files such as {name:?}: give --dir a \
                 new or empty directory",
                path.display()
            );
        }
        let lock =
            File::options().create(true).append(true).open(path.join(LOCK_FILE)).with_context(bad_dir)?;
        let locked = lock.try_lock();
        let owner = fs::read_to_string(path.join(LOCK_FILE)).unwrap_or_default();
        match locked {
            Err(TryLockError::WouldBlock) => bail!(
                "another playground (process {}) uses {}: stop it, or choose another --dir",
                owner.trim(),
                path.display()
            ),
            locked => locked.with_context(bad_dir)?,
        }
        deny_other_users(&path);
        lock.set_len(0)?;
        writeln!(&lock, "{}", std::process::id())?;
        Ok(Directory { path, was_killed: !owner.is_empty(), lock })
    }

    /// Returns the ports of the previous run, or `None` for a new playground.
    pub(super) fn load(&self) -> Result<Option<Ports>> {
        let file = self.path.join(STATE_FILE);
        let bytes = match fs::read(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            bytes => bytes.with_context(|| format!("cannot read {}", file.display()))?,
        };
        let damaged = || format!("{} is damaged: repair it, or choose another --dir", file.display());
        let json: serde_json::Value = serde_json::from_slice(&bytes).with_context(damaged)?;
        let format = json["format"].as_u64().with_context(damaged)?;
        ensure!(
            format <= FORMAT,
            "{} has format {format}, and this program reads formats up to {FORMAT}: use a newer tinykv-ctl",
            file.display()
        );
        let State { ports, .. } = serde_json::from_value(json).with_context(damaged)?;
        ensure!(!ports.stores.is_empty() && ports.stores.len() == ports.status.len(), damaged());
        Ok(Some(ports))
    }

    /// Records the ports atomically.
    pub(super) fn save(&self, ports: &Ports) -> Result<()> {
        let text = serde_json::to_string(&State { format: FORMAT, ports: ports.clone() })? + "\n";
        replace_file(&self.path, STATE_FILE, NEW_STATE_FILE, text)
            .with_context(|| format!("cannot write {}", self.path.join(STATE_FILE).display()))
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // If this fails, the next start only takes longer to report a port that is in use.
        drop(self.lock.set_len(0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_is_read_and_newer_or_damaged_files_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let load = |text: &str| {
            fs::write(dir.path().join(STATE_FILE), text).unwrap();
            Directory::lock(dir.path()).unwrap().load().map_err(|error| error.to_string())
        };
        let first = r#"{"format":1,"ports":{"scheduler":1,"stores":[2],"status":[3]}}"#;
        assert_eq!(load(first), Ok(Some(Ports { scheduler: 1, stores: vec![2], status: vec![3] })));
        assert!(load(r#"{"format":2}"#).unwrap_err().contains("use a newer tinykv-ctl"));
        for damaged in ["", "{}", &first.replace("[3]", "[]")] {
            assert!(load(damaged).unwrap_err().contains("is damaged"), "{damaged}");
        }
    }
}
