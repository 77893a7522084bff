//! Converts the result of one submission to the formats of grading platforms and CI systems.
//!
//! Each format is computed from the grader's JSON result (`docs/src/result.schema.json`):
//!
//! | format | used by |
//! |---|---|
//! | `gradescope` | Gradescope: `results/results.json` of an autograder |
//! | `classroom50` | Classroom 50: `result.json` of an autograder |
//! | `summary` | GitHub Actions: the page of a job, `$GITHUB_STEP_SUMMARY` |
//! | `annotations` | GitHub Actions: annotations beside the code, printed to standard output |
//! | `junit` | GitLab, Jenkins and others: JUnit's XML |
//!
//! Much of a result is text from student code. [`Report`] removes terminal control sequences from it, and
//! each format escapes its own special characters. Each also says if the result is not fit for a grade.

pub(crate) mod annotations;
mod classroom50;
mod gradescope;
mod junit;
pub(crate) mod summary;

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::{Context, Result};
use clap::ValueEnum;

use crate::files::put;
use crate::results::report::Report;

/// An output format for results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// The `results.json` of a Gradescope autograder.
    Gradescope,
    /// The `result.json` of a Classroom 50 autograder.
    Classroom50,
    /// Markdown for the job summary in GitHub Actions.
    Summary,
    /// Annotations beside the code in GitHub Actions.
    Annotations,
    /// JUnit XML, for GitLab, Jenkins and other CI systems.
    Junit,
}

impl Format {
    /// Converts the grader's result `json` to this format. `environment` looks up the environment variables
    /// that the platform has set.
    ///
    /// # Errors
    /// `json` is not a valid result, or a variable that the format needs is missing.
    pub fn render(self, json: &str, environment: &dyn Fn(&str) -> Option<String>) -> Result<String> {
        let report = Report::read(json)?;
        Ok(match self {
            Format::Gradescope => gradescope::render(&report),
            Format::Classroom50 => classroom50::render(&report, environment)?,
            Format::Summary => summary::render(&report),
            Format::Annotations => annotations::render(&report),
            Format::Junit => junit::render(&report),
        })
    }
}

/// A requested output, such as `gradescope=results.json`. The file name `-` means standard output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Output {
    /// The format to write.
    pub format: Format,
    /// The file to write to.
    pub file: PathBuf,
}

impl FromStr for Output {
    type Err = String;

    fn from_str(text: &str) -> Result<Output, String> {
        let (name, file) =
            text.split_once('=').ok_or("expected FORMAT=FILE, as in gradescope=results.json")?;
        let format = Format::from_str(name, false).map_err(|_| {
            let formats = Format::value_variants().iter().filter_map(ValueEnum::to_possible_value);
            let names: Vec<String> = formats.map(|format| format.get_name().to_owned()).collect();
            format!("unknown format `{name}`: choose one of {}", names.join(", "))
        })?;
        Ok(Output { format, file: file.into() })
    }
}

impl Output {
    /// Returns whether this output goes to standard output.
    pub(crate) fn is_printed(&self) -> bool {
        self.file == Path::new("-")
    }

    /// Converts the grader's result `json` to this output's format, and writes it.
    ///
    /// # Errors
    /// [`Format::render`] fails, or the file cannot be written.
    pub fn write(&self, json: &str) -> Result<()> {
        let text = self.format.render(json, &|name| std::env::var(name).ok())?;
        if self.is_printed() {
            return std::io::stdout().write_all(text.as_bytes()).context("cannot write to standard output");
        }
        put(&self.file, &text)
    }
}
