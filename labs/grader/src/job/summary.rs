//! The job's summary, `class/README.md`.

use super::state::State;
use crate::class::actions::Action;
use crate::output::entries::{HEADING, render_list};
use crate::text::plain;

/// The maximum number of lines that the summary shows of one problem.
const LINES_MAX: usize = 40;

const FILES: &str = "\
| file | contents |
|---|---|
| `class/grades/gradebook.csv` | all parts |
| `class/import/` | the import files of each part |
| `class/grades/index.html` | the class page: pull this repository, and open it in a browser |
";

/// A reason why a run fails.
#[derive(Debug)]
pub struct Problem {
    /// A clause that names no student.
    pub title: String,
    /// The errors behind it, which may.
    pub details: String,
}

/// Renders the summary at the time `now`. `trimmed` names the repositories of which only the code is stored, and
/// `entries` is the section "Needs action", which is empty before the first grades. `repositories` adds to it.
pub fn render(
    state: &State,
    problems: &[Problem],
    now: i64,
    trimmed: &[String],
    (repositories, entries): (&[Action], &str),
) -> String {
    let mut paragraphs = vec!["# Grades".to_owned()];
    if !problems.is_empty() {
        paragraphs.push("## The job has failed".into());
        paragraphs.push(
            "The next run tries again. If nothing has changed, the job then tries daily, at each deadline and after each \
             of your pushes. `class/job/log.txt` has the output."
                .into(),
        );
    }
    for Problem { title, details } in problems {
        // In an indented block, Markdown has no meaning.
        let lines = [title.as_str()].into_iter().chain(details.lines().take(LINES_MAX));
        paragraphs
            .push(Vec::from_iter(lines.map(|line| format!("    {}", plain(line).trim_end()))).join("\n"));
    }
    if !state.pending.is_empty() {
        paragraphs.push(format!(
            "The next run continues with {}.",
            Vec::from_iter(state.pending.clone()).join(" ")
        ));
    }
    if !state.feedback.is_empty() {
        let targets = Vec::from_iter(state.feedback.keys().cloned()).join(" ");
        paragraphs.push(format!("The feedback for {targets} remains to be returned."));
    }
    if let Some(next) = state.next_collection(now).and_then(|time| jiff::Timestamp::from_second(time).ok()) {
        paragraphs.push(format!("The next collection is after {}.", next.strftime("%F %R UTC")));
    }
    if !trimmed.is_empty() {
        paragraphs.push(format!(
            "These repositories are too large, so only their code is stored: {}.",
            trimmed.join(", ")
        ));
    }
    let list =
        (!repositories.is_empty()).then(|| render_list("Repositories", repositories.iter().collect(), &[]));
    paragraphs.extend((!entries.is_empty()).then(|| FILES.trim_end().to_owned()));
    let entries = list.unwrap_or_default() + entries.trim_start_matches(HEADING);
    paragraphs.extend((!entries.is_empty()).then(|| format!("{HEADING}{}", entries.trim_end())));
    paragraphs.join("\n\n") + "\n"
}
