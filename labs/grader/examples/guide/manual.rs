//! The contents of `manual.toml`: the pages to check, the trees in which their readers work, and the expected results.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manual {
    /// The script that creates each tree, by the tree's name. It runs in the instructor's tree.
    pub trees: BTreeMap<String, String>,
    /// The same for a dry run, which builds nothing. `$BUILT` is the folder of the programs that are built.
    pub dry_run_trees: BTreeMap<String, String>,
    #[serde(rename = "reading")]
    pub readings: Vec<Reading>,
    #[serde(rename = "rule")]
    rules: Vec<Rule>,
}

/// Pages that one reader follows.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Reading {
    /// The paths of the pages, or their beginnings.
    pages: Vec<String>,
    /// The tree that has the pages, and in which their commands run.
    pub tree: String,
    /// The command to which the pages' tables of variables apply.
    pub variables_of: Option<String>,
    /// Other folders of the workspace whose files the pages name.
    pub also_in: Vec<String>,
    /// The files that only slow commands write.
    pub slow_files: Vec<String>,
    /// The files that the other commands write.
    pub quick_files: Vec<String>,
    /// The names that look like files, but that no command of the manual creates.
    pub absent: Vec<String>,
}

/// The circumstances and the result of some commands. By default, a command must exit with status 0.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Rule {
    /// The rule applies to the commands that contain one of these texts.
    commands: Vec<String>,
    /// The rule applies only on the pages whose path contains this text.
    page: String,
    /// The tree in which the command runs, if not that of its page.
    pub tree: Option<String>,
    /// Other trees that the command or its scripts read.
    pub needs: Vec<String>,
    /// Whether `QUICK=1` leaves the command out.
    pub slow: bool,
    /// A script that does what the page assumes to have happened. The command runs in the same shell.
    pub before: String,
    /// The text that the reader types.
    pub input: String,
    /// Whether the command runs until Ctrl-C, which is sent when it has printed the expected text.
    pub interrupt: bool,
    pub status: i32,
    /// A text that the output must contain.
    pub prints: String,
    /// A script that must succeed afterwards.
    pub after: String,
}

impl Manual {
    pub fn load() -> Result<Manual> {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/guide/manual.toml");
        toml::from_str(&course::read_text(&file)?).with_context(|| format!("in {}", file.display()))
    }

    /// Returns the first rule that applies to `command` on `page`, or the default.
    pub fn rule_for(&self, page: &str, command: &str) -> Rule {
        let applies = |rule: &&Rule| {
            page.contains(&rule.page) && rule.commands.iter().any(|text| command.contains(text))
        };
        self.rules.iter().find(applies).cloned().unwrap_or_default()
    }
}

impl Reading {
    /// Returns the paths of the pages in the folder `tree`.
    pub fn pages_in(&self, tree: &Path) -> Result<Vec<String>> {
        let names = course::tree::names(tree, &[])?;
        let mut pages = Vec::new();
        for start in &self.pages {
            let previous_len = pages.len();
            pages.extend(
                names.iter().map(|name| name.display().to_string()).filter(|name| name.starts_with(start)),
            );
            ensure!(
                pages.len() > previous_len,
                "the tree `{}` has no page {start}: correct manual.toml",
                self.tree
            );
        }
        Ok(pages)
    }
}
