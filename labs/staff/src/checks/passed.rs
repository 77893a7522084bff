//! Records which steps of `make test-full` have passed. A record is valid only for an unchanged tree.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use course::tree;

use super::runner::Step;

/// The record of the passed steps: one empty file for each, named by a hash of the tree and of the step's command.
pub struct Passed {
    root: PathBuf,
    tree_hash: blake3::Hash,
}

impl Passed {
    /// Opens the record of the repository at `root`, and hashes its files.
    pub fn open(root: &Path) -> Result<Passed> {
        let mut hasher = blake3::Hasher::new();
        for (name, file) in tree::files(root, &[])? {
            hasher.update(name.as_os_str().as_encoded_bytes()).update(b"\0");
            hasher.update(blake3::hash(&file.bytes).as_bytes());
        }
        // `install-check` tests the last commit. An unpacked archive has none.
        let commit = Command::new("git").args(["rev-parse", "HEAD"]).current_dir(root).output();
        hasher.update(&commit.map(|output| output.stdout).unwrap_or_default());
        Ok(Passed { root: root.into(), tree_hash: hasher.finalize() })
    }

    /// Returns whether `step` has passed in this tree.
    pub fn contains(&self, step: &Step) -> bool {
        self.record_path(step).exists()
    }

    /// Records that `step` has passed. Records nothing if the tree was edited since [`Passed::open`], because it is
    /// then unknown which version the step tested.
    pub fn insert(&self, step: &Step) -> Result<()> {
        if Passed::open(&self.root)?.tree_hash != self.tree_hash {
            println!("    The tree has changed during this run, so the next run repeats {}.", step.name);
            return Ok(());
        }
        let file = self.record_path(step);
        fs::write(&file, "").with_context(|| format!("cannot write {}", file.display()))
    }

    fn record_path(&self, step: &Step) -> PathBuf {
        let hash = blake3::keyed_hash(self.tree_hash.as_bytes(), step.command.as_bytes()).to_hex();
        self.root.join(format!("target/test-full/{}-{}.passed", step.name, &hash[..16]))
    }
}
