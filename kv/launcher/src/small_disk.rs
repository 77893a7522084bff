//! A small tmpfs, for tests of a full disk.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// A mounted tmpfs. Dropping it unmounts it.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Creates the directory `path` and mounts a tmpfs of `mib` MiB on it.
    pub fn mount(path: &Path, mib: u64) -> Result<SmallDisk> {
        std::fs::create_dir(path)?;
        run("mount", &["-t", "tmpfs", "-o", &format!("size={mib}m"), "tinykv-test"], path)
            .context("cannot mount a tmpfs, which needs root on Linux")?;
        Ok(SmallDisk(path.to_owned()))
    }

    /// Changes the size to `mib` MiB. Fails if more than that is in use.
    pub fn resize(&self, mib: u64) -> Result<()> {
        run("mount", &["-o", &format!("remount,size={mib}m")], &self.0)
            .with_context(|| format!("cannot resize the tmpfs to {mib} MiB; more than that may be in use"))
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = run("umount", &["-l"], &self.0);
    }
}

fn run(program: &str, args: &[&str], path: &Path) -> Result<()> {
    let output = Command::new(program).args(args).arg(path).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}
