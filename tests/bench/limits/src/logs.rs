//! Saves the server logs of a scenario if one of its checks fails, since the clusters' directories are
//! deleted.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use tempfile::TempDir;

/// A temporary directory that collects the logs of one scenario. Dropping it deletes them.
pub struct Logs(TempDir);

/// A guard that copies a cluster's server logs to the scenario's log directory when dropped. Drop it after
/// the cluster's processes and before their directory.
pub struct SaveLogsOnDrop {
    from: PathBuf,
    destination: PathBuf,
}

impl Logs {
    /// Creates an empty temporary directory inside `data`, to collect the server logs of `scenario`.
    pub fn begin(data: &Path, scenario: &str) -> Result<Logs> {
        Ok(Logs(tempfile::Builder::new().prefix(&format!("limits-logs-{scenario}-")).tempdir_in(data)?))
    }

    /// Returns a guard that collects the logs in `directory` when it is dropped.
    pub fn save_on_drop(&self, directory: &Path) -> SaveLogsOnDrop {
        let name = directory.file_name().unwrap_or_default();
        SaveLogsOnDrop { from: directory.to_owned(), destination: self.0.path().join(name) }
    }

    /// Keeps the logs permanently, and returns their directory.
    pub fn keep(self) -> PathBuf {
        self.0.keep()
    }
}

impl SaveLogsOnDrop {
    fn copy(&self) -> Result<()> {
        fs::create_dir_all(&self.destination)?;
        for entry in fs::read_dir(&self.from)? {
            let path = entry?.path();
            if let Some(name) =
                path.file_name().filter(|_| path.extension().is_some_and(|kind| kind == "log"))
            {
                fs::copy(&path, self.destination.join(name))?;
            }
        }
        Ok(())
    }
}

impl Drop for SaveLogsOnDrop {
    fn drop(&mut self) {
        if let Err(error) = self.copy() {
            eprintln!("limits: cannot copy the servers' log files out of {}: {error}", self.from.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_outlive_their_cluster_and_are_deleted_unless_kept() {
        let data = tempfile::tempdir().unwrap();
        for is_kept in [false, true] {
            let logs = Logs::begin(data.path(), "scan").unwrap();
            let cluster = tempfile::tempdir_in(data.path()).unwrap();
            fs::write(cluster.path().join("store1.log"), "why").unwrap();
            fs::create_dir(cluster.path().join("store1")).unwrap();
            let name = cluster.path().file_name().unwrap().to_owned();
            drop(logs.save_on_drop(cluster.path()));
            drop(cluster);
            if is_kept {
                let saved = logs.keep().join(name);
                assert_eq!(fs::read_to_string(saved.join("store1.log")).unwrap(), "why");
                assert_eq!(fs::read_dir(saved).unwrap().count(), 1);
            } else {
                drop(logs);
                assert_eq!(fs::read_dir(data.path()).unwrap().count(), 0);
            }
        }
    }
}
