//! The student tree against which the text is checked.

use std::path::Path;

use anyhow::Result;
use course::syntax::Crates;
use course::tree;
use stamper::{Level, Open};

/// A generated student tree.
pub struct Stamped {
    /// The name of the level, for messages.
    pub level: &'static str,
    pub files: tree::Files,
    pub crates: Crates,
}

impl Stamped {
    /// Generates the tree of `level`, which is called `name`, below the `target` folder of `root`. The parts
    /// that `open` selects are unsolved.
    pub fn new(root: &Path, level: Level, name: &'static str, open: &Open) -> Result<Stamped> {
        let (files, _) = level.stamper(root)?.files(open)?;
        let out = root.join("target/stamped/text").join(name);
        tree::write(&files, &out, true)?;
        Ok(Stamped { level: name, files, crates: Crates::find(&out)? })
    }

    /// Returns the contents of `file`, if the tree has it and it is text.
    pub fn text(&self, file: &Path) -> Option<&str> {
        std::str::from_utf8(&self.files.get(file)?.bytes).ok()
    }
}
