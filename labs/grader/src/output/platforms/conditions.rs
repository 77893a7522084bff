//! The conditions of a grading that decide whether its result is fit for grades: the sandbox and the seeds.

use serde::Deserialize;

/// The fields of a JSON result that describe the conditions. The default is a result that records none.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Conditions {
    sandbox: Option<String>,
    jailed: bool,
    base: u64,
}

impl Conditions {
    pub fn read(json: &str) -> Conditions {
        serde_json::from_str(json).unwrap_or_default()
    }

    /// Returns the level of the sandbox. Only the instructor's grader records one.
    pub fn level(&self) -> Option<&str> {
        // A result to convert may come from a student, and no format escapes the level.
        self.sandbox.as_deref().filter(|level| level.chars().all(|c| c.is_ascii_alphanumeric() || c == '-'))
    }

    /// Describes the conditions for the course's staff, in one line without markup.
    pub fn note(&self) -> Option<String> {
        let mut note = format!("Sandbox level: {}.", self.level()?);
        if !self.jailed {
            note += " Without Landlock, this result is not fit for grades.";
        }
        if self.base == 1 {
            note += " The simulations used the same seeds as the students' own runs.";
        }
        Some(note)
    }
}
