//! The bug hunts of the course, one for each TOML file in `labs/hunts`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use course::manifest::read_folder;
use course::read_text;
use course::tree::{Content, Files};
use serde::Deserialize;
use verdict::{Layers, Plan};

use crate::submission::sources::normalize;

/// The folder with the files `NAME.toml`, which describes a hunt, and `NAME.json`, a short run that shows its harm.
pub(super) const FOLDER: &str = "labs/hunts";

/// A bug in given code, with the texts that guide the student to it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hunt {
    /// The name that `HUNT=` selects, which is that of the file.
    pub name: String,
    /// The id of the part that the student must have finished.
    pub part: String,
    /// The difficulty, which also orders the hunts of a part.
    pub difficulty: Difficulty,
    /// The full names of the simulations whose seeds check a fix.
    pub(super) tests: Vec<String>,
    pub(super) hints: [String; 3],
    pub(super) explanation: Explanation,
    /// The edits that plant the bug.
    pub bug: Vec<Edit>,
    /// Edits to the code with the bug that remove the harm only from some runs. `lab-staff step hunts` checks
    /// that they do not solve the hunt.
    pub wrong_fix: Vec<Edit>,
}

/// How hard a hunt is.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "lowercase")]
pub enum Difficulty {
    /// The cause is one step before the harm.
    Easy,
    /// The cause is on another peer, or long before the harm.
    Medium,
    /// The trace does not show the cause, so the student has to add logging.
    Hard,
}

/// The text that follows a solved hunt.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Explanation {
    pub cause: String,
    pub rule: String,
    pub lesson: String,
    /// A report of a similar bug in a real system.
    #[serde(default)]
    pub report: String,
}

/// A replacement of a text that occurs once in a file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Edit {
    /// The path of the file.
    pub file: PathBuf,
    find: String,
    replace: String,
}

impl Hunt {
    /// Reads all hunts of the tree at `root`, sorted by name.
    pub fn all(root: &Path) -> Result<Vec<Hunt>> {
        read_folder(&root.join(FOLDER))
    }

    /// Reads the short run that shows the harm with our solution.
    pub(super) fn known_run(&self, root: &Path) -> Result<Plan> {
        let file = root.join(FOLDER).join(&self.name).with_extension("json");
        serde_json::from_str(&read_text(&file)?).with_context(|| format!("in {}", file.display()))
    }
}

impl Edit {
    /// Makes this edit in `files`. The error does not say which text or file is missing, which would reveal the bug.
    pub fn apply(&self, files: &mut Files) -> Result<()> {
        let bytes = files.get(&self.file).map(|content| normalize(content.bytes.clone()));
        let text = String::from_utf8(bytes.unwrap_or_default())?;
        let folder = self.file.iter().take(2).collect::<PathBuf>();
        ensure!(
            text.matches(&self.find).count() == 1,
            "this hunt changes given code in {} that you have edited or moved. Undo your changes to given \
             functions, or choose another hunt",
            folder.display()
        );
        files.insert(self.file.clone(), Content::new(text.replace(&self.find, &self.replace)));
        Ok(())
    }
}

/// Returns the checks that report harm in a simulation of `suite`, but not the step that caused it.
pub(super) fn outcome_checks(suite: &str) -> Layers {
    if suite == "raft" { Layers::GROUP_OUTCOMES } else { Layers::CLUSTER_OUTCOMES }
}
