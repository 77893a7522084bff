//! The arguments that narrow a check of the course.

use anyhow::Result;
use course::manifest::{Course, Part};

/// The share of a check that runs. The default is all of it.
#[derive(Default, clap::Args)]
pub struct Scope {
    /// Check only these parts.
    pub(crate) parts: Vec<String>,
    /// Check only the bugs, holes, variants, hunts, trees or solutions whose names contain one of these texts.
    #[arg(long, value_name = "TEXTS", value_delimiter = ',')]
    pub(crate) only: Vec<String>,
    /// The number of seeds for each simulation, in place of the check's own.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) seeds: Option<u64>,
}

impl Scope {
    /// Returns the selected parts of `course`.
    pub(crate) fn parts<'a>(&self, course: &'a Course) -> Result<Vec<&'a Part>> {
        if self.parts.is_empty() {
            return Ok(course.parts.iter().collect());
        }
        self.parts.iter().map(|id| course.part(id)).collect()
    }

    /// Returns whether the part `id` is selected.
    pub(crate) fn has_part(&self, id: &str) -> bool {
        self.parts.is_empty() || self.parts.iter().any(|part| part == id)
    }

    /// Returns whether `--only` selects `name`.
    pub(crate) fn selects(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|text| name.contains(text))
    }
}
