//! GitHub Actions annotations, which appear beside the code. Each is a one-line workflow command that the
//! runner executes when it is printed.

use std::cmp::Reverse;
use std::io::Write as _;

use anyhow::{Context, Result};

use crate::results::report::{Report, Status, cut};

/// Maximum number of error annotations that GitHub shows for one step.
const ANNOTATIONS_MAX: usize = 10;

/// Renders the result as annotations, with the failures that cost the most points first. If there are more
/// than GitHub shows, the last annotation summarises the rest.
pub(super) fn render(report: &Report) -> String {
    let mut remarks = Vec::new();
    for error in &report.errors {
        let (file, line) = error.at.rsplit_once(':').unwrap_or((&error.at, ""));
        let is_line = !line.is_empty() && line.bytes().all(|byte| byte.is_ascii_digit());
        let (file, line) = if is_line { (file, line) } else { (error.at.as_str(), "") };
        remarks.push(annotation(
            &[("file", file), ("line", line), ("title", "the submission cannot be graded")],
            &error.message,
        ));
    }
    let mut failed: Vec<_> = report.tests.iter().filter(|test| test.status != Status::Passed).collect();
    failed.sort_by_key(|test| Reverse(test.max - test.points.min(test.max)));
    for test in failed {
        let title = format!("{}, {}/{} points", test.name, test.points, test.max);
        remarks.push(annotation(
            &[("title", &title)],
            &format!("{}\n{}", test.reason(), test.replay(report.base)),
        ));
    }
    if remarks.len() > ANNOTATIONS_MAX {
        let omitted_count = remarks.split_off(ANNOTATIONS_MAX - 1).len();
        remarks.push(annotation(
            &[],
            &format!("{omitted_count} more annotations are not shown: see the summary of this job"),
        ));
    }
    remarks.extend(report.conditions().map(|note| format!("::notice::{note}\n")));
    remarks.concat()
}

fn annotation(properties: &[(&str, &str)], message: &str) -> String {
    let present_properties = properties.iter().filter(|(_, value)| !value.is_empty());
    let present_properties: Vec<String> =
        present_properties.map(|(name, value)| format!("{name}={}", escape_property(value))).collect();
    let space = if present_properties.is_empty() { "" } else { " " };
    format!("::error{space}{}::{}\n", present_properties.join(","), escape_data(&cut(message, 500)))
}

/// Escapes text for a GitHub Actions workflow command, in which a line break would start a new command.
fn escape_data(text: &str) -> String {
    text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A")
}

fn escape_property(text: &str) -> String {
    escape_data(text).replace(':', "%3A").replace(',', "%2C")
}

/// A guard that disables GitHub's workflow commands while it is held. Otherwise the runner would execute
/// commands that student code puts into a report. Outside GitHub Actions, the guard does nothing.
pub struct WorkflowCommandsGuard(Option<String>);

impl WorkflowCommandsGuard {
    /// Stops GitHub Actions from interpreting printed lines as workflow commands, until the returned guard is
    /// dropped. Does nothing outside GitHub Actions.
    ///
    /// # Errors
    /// The operating system provides no random bytes. They are needed because printing a secret token enables
    /// commands again, and student code must not be able to guess that token.
    pub fn begin() -> Result<WorkflowCommandsGuard> {
        if std::env::var_os("GITHUB_ACTIONS").is_none() {
            return Ok(WorkflowCommandsGuard(None));
        }
        let word =
            crate::submission::key::random().context("cannot get random bytes from the operating system")?;
        print_command(&format!("::stop-commands::{word}"));
        Ok(WorkflowCommandsGuard(Some(word)))
    }
}

impl Drop for WorkflowCommandsGuard {
    fn drop(&mut self) {
        if let Some(word) = &self.0 {
            print_command(&format!("::{word}::"));
        }
    }
}

fn print_command(command: &str) {
    // If standard output is closed, the runner receives no commands anyway.
    let _ = writeln!(std::io::stdout(), "{command}");
}
