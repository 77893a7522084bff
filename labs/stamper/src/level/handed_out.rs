//! The code that a published student tree already has. An update turns none of it into a hole.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result};
use course::syntax::{Crates, is_rust};
use course::{handout, seal};

use super::items::{self, Share};
use crate::lints::is_unwritten;

/// The items of a published tree, by their paths. The default is a tree that is new.
#[derive(Clone, Debug, Default)]
pub struct HandedOut {
    /// All items, including the holes.
    pub items: BTreeSet<String>,
    /// The functions that have a readable body.
    pub functions: BTreeSet<String>,
}

impl HandedOut {
    /// Reads the items of `crates` from the handout of the tree in `folder`, which has none of its owner's edits.
    /// A folder without a handout has no items.
    pub fn read(folder: &Path, crates: &Crates) -> Result<HandedOut> {
        let (archive, mut handed_out) = (folder.join(handout::FILE), HandedOut::default());
        if !archive.exists() {
            return Ok(handed_out);
        }
        let files = std::fs::read(&archive).map_err(Into::into).and_then(|bytes| handout::unpack(&bytes));
        let files =
            files.with_context(|| format!("cannot read {}: restore it from git", archive.display()))?;
        for (file, content) in files.iter().filter(|(file, _)| is_rust(file)) {
            let Some(module) = crates.module_of(file) else { continue };
            let text = std::str::from_utf8(&content.bytes)?;
            for item in items::read(file, &module, text, Share::Given)? {
                let is_readable = |body: &str| !is_unwritten(body) && seal::find(body).is_empty();
                let functions =
                    item.functions.into_iter().filter(|(_, body)| is_readable(&text[body.clone()]));
                handed_out.functions.extend(functions.map(|(path, _)| path));
                handed_out.items.insert(item.path);
            }
        }
        Ok(handed_out)
    }
}
