//! Writes the answer sheet, in Markdown.

use course::manifest::{Course, Part};
use labs::report::explain::reading_list;
use stamper::Secrets;
use verdict::{Event, EventKind};

use super::question::Question;
use crate::switchable::Injection;

const FSYNC_FIRST: &str = "the store syncs raftdb before it sends this message. Also accept an earlier message \
    without an fsync, such as a vote request, and then ask which one does harm.";

/// Returns the start of the sheet. Its first sentence makes `make publish` reject the file.
pub fn heading(part: &Part, seed: u64) -> String {
    format!(
        "# Check-off for part {} ({}), seed {seed}\n\n{}.\n\nOpen a page in `questions`, and give the student three \
         minutes. Then ask for the harm, and for the lines of their own code that prevent it. Any correct place in \
         their code counts: in part 5 and at the open level, it has other functions. Accept any harm that the student can \
         derive from the step.\n",
        part.id,
        part.title,
        Secrets::ANSWER_SHEET_MARK
    )
}

/// Returns the answer to question `number`. `bug` is planted in the students' `functions`.
pub fn answer(
    course: &Course,
    number: usize,
    question: &Question,
    bug: &Injection,
    functions: &[String],
) -> String {
    let Question { trace, wrong_at, same_step, correct, finding, .. } = question;
    let step = &trace.events[*wrong_at];
    let mut step_label = (wrong_at + 1).to_string();
    if same_step.len() > 1 {
        step_label += &format!(
            " (steps {} to {} happen together, so accept any of them)",
            same_step.start + 1,
            same_step.end
        );
    }
    // The rule that notices wrong data inside a store may name another harm, such as replicas that differ.
    let harm = if step.text.contains("receives: get ") {
        "a client reads a value that the key does not have"
    } else {
        &finding.why
    };
    let functions_text = Vec::from_iter(functions.iter().map(|path| format!("`{path}`"))).join(", ");
    let correct_step = correct.as_ref().map_or(FSYNC_FIRST.to_owned(), |correct| describe(correct, step));
    // An answer that is copied out of the sheet must be rejected too.
    step_label += &format!(" <!-- {} -->", Secrets::ANSWER_SHEET_MARK);
    let items = [
        ("Wrong step", format!("{step_label}\n  {}", describe(step, correct.as_ref().unwrap_or(step)))),
        ("Correct instead", correct_step),
        ("Rule", format!("{}, {}: {}.", finding.rule, finding.title, finding.promised)),
        ("Harm", format!("{}.\n  In this bug (`{}`), {}. {}", harm, bug.id, bug.title, bug.misconception)),
        ("Ask about", functions_text),
        ("Book", reading_list(&finding.section, &course.handout_of(&functions[0]))),
    ];
    let items = String::from_iter(items.map(|(name, text)| format!("- **{name}:** {text}\n")));
    format!("\n## Question {number}\n\n{items}")
}

/// Formats `event`, with the parts of the state that differ from those after `other`.
fn describe(event: &Event, other: &Event) -> String {
    let others = state(other);
    let differences = state(event).into_iter().filter(|part| !others.contains(part));
    let node_prefix = if event.node == 0 { String::new() } else { format!("n{}: ", event.node) };
    let text = format!("`{node_prefix}{}`", event.text.replace('`', "'"));
    differences.fold(text, |text, part| format!("{text}; then {part}"))
}

fn state(event: &Event) -> Vec<String> {
    let Event { role, term, vote, commit, durable, log, .. } = event;
    if let EventKind::Transaction(request) = &event.kind {
        return request
            .keys
            .iter()
            .map(|records| format!("{} has `{}`", records.key, records.after))
            .collect();
    }
    let durable = durable.unwrap_or_default();
    let log = Vec::from_iter(log.iter().map(|(index, term)| format!("{index}@{term}"))).join(" ");
    vec![
        format!("its role is {role}"),
        format!("its term is {term}"),
        if *vote == 0 { "it has no vote".to_owned() } else { format!("its vote is for n{vote}") },
        format!("its log is `[{log}]`"),
        format!("its log is on disk up to {durable}"),
        format!("its commit index is {commit}"),
    ]
}
