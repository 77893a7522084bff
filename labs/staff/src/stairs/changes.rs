//! The planted bugs and the removable behaviours of a core, from `labs/bugs/cores/NAME.toml`.
//!
//! ```toml
//! [[change]]
//! part = "2ab"
//! task = 4                    # the task that asks for the behaviour; a bug has none
//! title = "appends proposals" # the behaviour or the bug
//! edits = [{ file = "raft/leader.rs", find = "self.append(entries)", replace = "Vec::new()" }]
//! ```
//!
//! `find` is an expression or a statement in a file below `raft/src`, and `after` may give the text before it.
//! It becomes one branch of an `if`, and `replace` the other. Any set of changes can therefore be switched on in
//! one build.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::switchable;

/// A bug, or the removal of a behaviour.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Change {
    pub part: String,
    pub task: Option<usize>,
    pub title: String,
    edits: Vec<Edit>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Edit {
    file: PathBuf,
    #[serde(default)]
    after: String,
    find: String,
    replace: String,
}

#[derive(Deserialize)]
struct File {
    change: Vec<Change>,
}

/// Returns the changes of `core`, which may have none.
pub(super) fn read(root: &Path, core: &str) -> Result<Vec<Change>> {
    let file = root.join(format!("labs/bugs/cores/{core}.toml"));
    if !file.exists() {
        return Ok(Vec::new());
    }
    let parsed: File =
        toml::from_str(&course::read_text(&file)?).with_context(|| format!("in {}", file.display()))?;
    Ok(parsed.change)
}

/// Adds `changes` to the core in the tree at `out`. The gate switches one on if its title is withheld.
pub(super) fn insert(out: &Path, changes: &[Change]) -> Result<()> {
    let mut by_file = BTreeMap::<_, Vec<_>>::new();
    for (change, edit) in
        changes.iter().flat_map(|change| change.edits.iter().map(move |edit| (change, edit)))
    {
        by_file.entry(out.join("raft/src").join(&edit.file)).or_default().push((&change.title, edit));
    }
    for (file, edits) in by_file {
        let (mut text, mut insertions) = (course::read_text(&file)?, Vec::new());
        for (title, Edit { after, find, replace, .. }) in edits {
            let whole =
                switchable::locate(&text, &format!("{after}{find}")).with_context(|| title.clone())?;
            let letters = text[whole.clone()].char_indices().filter(|(_, letter)| !letter.is_whitespace());
            let offset = letters.map(|(at, _)| at).nth(after.split_whitespace().flat_map(str::chars).count());
            let head = format!(" if crate::gate::is_withheld({title:?}) {{ {replace} }} else {{ ");
            insertions.push((whole.start + offset.context("`find` is empty")?, whole.end, head));
            insertions.push((whole.end, whole.end, " }".to_owned()));
        }
        // From the end of the file. Of two edits with the same start, the longer one encloses the other.
        insertions.sort_by_key(|(at, end, _)| (std::cmp::Reverse(*at), *end));
        insertions.iter().for_each(|(at, _, insertion)| text.insert_str(*at, insertion));
        std::fs::write(&file, text)?;
    }
    Ok(())
}
