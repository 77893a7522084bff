//! Records which steps of `make test-full` have passed with the current contents of their inputs.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use labs::stamp::tree;

use super::inputs::is_input;
use super::runner::Step;

/// The record of which steps of `make test-full` have passed: one file for each, which holds a hash of the
/// step's inputs, and its command.
pub struct Passed {
    root: PathBuf,
    /// The hash of each file of the course.
    file_hashes: BTreeMap<PathBuf, blake3::Hash>,
}

impl Passed {
    /// Opens the record of the repository at `root`, and hashes its files.
    pub fn open(root: &Path) -> Result<Passed> {
        let files =
            tree::of_course(root, &[])?.into_iter().map(|(name, file)| (name, blake3::hash(&file.bytes)));
        Ok(Passed { root: root.into(), file_hashes: files.collect() })
    }

    /// Returns whether `step` has passed with the current contents of its inputs.
    pub fn contains(&self, step: &Step) -> bool {
        fs::read_to_string(self.record_path(step)).is_ok_and(|text| text == self.input_hash(step))
    }

    /// Records that `step` has passed. Records nothing if its inputs were edited since [`Passed::open`],
    /// because it is then unknown which version the step tested.
    pub fn insert(&self, step: &Step) -> Result<()> {
        if Passed::open(&self.root)?.input_hash(step) != self.input_hash(step) {
            println!(
                "    The test step {} passed, but its inputs changed during this run. The next \
                 `make test-full` will therefore repeat it.",
                step.name
            );
            return Ok(());
        }
        let file = self.record_path(step);
        fs::write(&file, self.input_hash(step)).with_context(|| format!("cannot write {}", file.display()))
    }

    fn record_path(&self, step: &Step) -> PathBuf {
        self.root.join(format!("target/test-full/{}.passed", step.name))
    }

    fn input_hash(&self, step: &Step) -> String {
        let mut hasher = blake3::Hasher::new();
        for (name, hash) in self.file_hashes.iter().filter(|(name, _)| is_input(&step.name, name)) {
            hasher.update(name.as_os_str().as_encoded_bytes()).update(b"\0").update(hash.as_bytes());
        }
        format!("{}\n{}\n", hasher.finalize(), step.command)
    }
}
