//! `labs/stamp.toml`: which of the course's files are only for the staff, and which only for some parts.

use std::path::Path;

use anyhow::{Context, Result};
use course::syntax::Crates;
use course::{links, read_text};
use serde::Deserialize;

const FILE: &str = "labs/stamp.toml";
const SUMMARY: &str = "docs/src/SUMMARY.md";
/// The only folder of a package's tests that students get. They write their own tests there.
const STUDENT_TESTS: &str = "tests/scenarios/tests/";

/// The contents of the file, whose comments document the keys.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    pub parts: Vec<String>,
    /// The files, and folders with a slash at the end, that no student gets. [`Settings::load`] adds the packages' tests
    /// and the pages of the staff's sections.
    pub leave_out: Vec<String>,
    staff_sections: Vec<String>,
    student_pages: Vec<String>,
    pub only_for: Vec<Group>,
}

/// Files and folders that a tree has only for the sake of one of the `parts`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Group {
    pub parts: Vec<String>,
    pub paths: Vec<String>,
}

impl Settings {
    /// Reads the settings of the course at `root`.
    pub fn load(root: &Path) -> Result<Settings> {
        let text = std::fs::read_to_string(root.join(FILE)).unwrap_or_default();
        let mut settings: Settings = toml::from_str(&text).with_context(|| format!("in {FILE}"))?;
        let crates = Crates::find(root)?;
        let tests = crates.folders().map(|source| format!("{}/", source.with_file_name("tests").display()));
        settings.leave_out.extend(tests.filter(|folder| folder != STUDENT_TESTS));
        if !settings.staff_sections.is_empty() {
            settings.leave_out.extend(settings.staff_pages(&read_text(root.join(SUMMARY))?)?);
        }
        Ok(settings)
    }

    /// Returns the pages that `summary` lists in the staff's sections, except those that are named for students.
    fn staff_pages(&self, summary: &str) -> Result<Vec<String>> {
        let mut pages = Vec::new();
        for name in &self.staff_sections {
            // A heading may be a link.
            let has_name = |section: &&str| section.trim_start_matches('[').starts_with(name);
            let section = summary.split("\n# ").find(has_name).with_context(|| {
                format!(
                    "{SUMMARY} has no section `{name}`: correct its name under `staff_sections` in {FILE}"
                )
            })?;
            let targets = links::links(section).into_iter().map(|link| links::resolve(SUMMARY, &link.target));
            pages.extend(targets.map(|page| page.display().to_string()));
        }
        let for_parts = self.only_for.iter().flat_map(|group| &group.paths);
        pages
            .retain(|page| !self.student_pages.contains(page) && !for_parts.clone().any(|path| path == page));
        Ok(pages)
    }
}
