//! The folders in which cargo builds a tree.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The absolute paths of cargo's folders. They are the same unless `build.build-dir` is set.
#[derive(Clone)]
pub(crate) struct CargoDirs {
    /// The folder of the programs.
    pub target: PathBuf,
    /// The folder of the libraries and caches.
    pub build: PathBuf,
}

impl CargoDirs {
    /// Asks cargo for the folders of the tree at `root`.
    pub fn of(root: &Path) -> CargoDirs {
        let output =
            Command::new("sh").args(["-c", include_str!("../../cargo-dirs")]).current_dir(root).output();
        // The build itself reports a missing shell.
        let output = output.map(|output| output.stdout).unwrap_or_default();
        let mut lines = output.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        let mut next = || lines.next().map_or(root.join("target"), |line| OsStr::from_bytes(line).into());
        CargoDirs { target: next(), build: next() }
    }

    /// Returns the environment variables that make cargo build another tree in these folders.
    pub fn variables(&self) -> impl Iterator<Item = (&str, &PathBuf)> {
        let build = (self.build != self.target).then_some(("CARGO_BUILD_BUILD_DIR", &self.build));
        [("CARGO_TARGET_DIR", &self.target)].into_iter().chain(build)
    }

    /// Prints an error if the disk is full, or if Rust is too old for the tree in the current folder.
    pub fn check_setup(&self) {
        let script = ["-c", include_str!("../../check-setup"), "check-setup"];
        let _ = Command::new("sh").args(script).args([&self.target, &self.build]).status();
    }
}
