//! Records which steps of `make test-full` have passed on the current contents of the tree.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use labs::stamp::tree;

use super::runner::Step;
use crate::{matrix, mutants};

/// The record of which steps of `make test-full` have passed: one file for each, which holds a hash of the
/// source tree and the step's command.
pub struct Passed {
    root: PathBuf,
    digest: String,
}

impl Passed {
    /// Opens the saved list of checks that have already passed in the repository at `root`. A saved pass is
    /// ignored if the repository's files have changed since, so that check runs again.
    pub fn open(root: &Path) -> Result<Passed> {
        Ok(Passed { root: root.into(), digest: digest(root)? })
    }

    /// Returns whether `step`, one command of `make test-full`, has already passed with the current source
    /// files.
    pub fn contains(&self, step: &Step) -> bool {
        fs::read_to_string(self.file(step)).is_ok_and(|text| text == self.record(step))
    }

    /// Records that `step`, one command of `make test-full`, has passed. Records nothing if source files were
    /// edited since [`Passed::open`], because it is then unknown which version the command tested.
    pub fn insert(&self, step: &Step) -> Result<()> {
        if digest(&self.root)? != self.digest {
            println!(
                "    The test step {} passed, but source files changed during this run. The next \
                 `make test-full` will therefore repeat it.",
                step.name
            );
            return Ok(());
        }
        let file = self.file(step);
        fs::write(&file, self.record(step)).with_context(|| format!("cannot write {}", file.display()))
    }

    fn file(&self, step: &Step) -> PathBuf {
        self.root.join(format!("target/test-full/{}.passed", step.name))
    }

    fn record(&self, step: &Step) -> String {
        format!("{}\n{}\n", self.digest, step.command)
    }
}

/// Hashes the names and contents of the course's files. The generated result tables `labs/bugs/matrix.md` and
/// `labs/mutants/table.md` are left out, because the test steps rewrite them.
fn digest(root: &Path) -> Result<String> {
    let mut hasher = blake3::Hasher::new();
    for (name, content) in tree::of_course(root, &[matrix::FILE.into(), mutants::table::FILE.into()])? {
        hasher.update(format!("{}\0{}\0", name.display(), content.bytes.len()).as_bytes());
        hasher.update(&content.bytes);
    }
    Ok(hasher.finalize().to_hex().to_string())
}
