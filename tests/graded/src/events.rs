//! Runs the selected tests for an editor's list of tests, which reads the events of `--format json`.

use crate::part::grade;
use crate::selection::Selected;

/// Runs each test by itself, and returns whether all have passed.
pub fn run(selection: &[Selected]) -> bool {
    let count: usize = selection.iter().map(|selected| selected.tests.len()).sum();
    println!(r#"{{ "type": "suite", "event": "started", "test_count": {count} }}"#);
    let mut events = Vec::new();
    for selected in selection {
        for test in &selected.tests {
            let name = quote(&test.path);
            println!(r#"{{ "type": "test", "event": "started", "name": {name} }}"#);
            let (event, output) = if test.is_ignored {
                ("ignored", String::new())
            } else if selected.is_begun {
                let output = grade(selected.part.id, Some(test.name)).output().expect("sh can be started");
                let text = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
                (if output.status.success() { "ok" } else { "failed" }, text)
            } else {
                ("failed", format!("not implemented yet\n{}\n", selected.part.next_step()))
            };
            println!(
                r#"{{ "type": "test", "name": {name}, "event": "{event}", "stdout": {} }}"#,
                quote(&output)
            );
            events.push(event);
        }
    }
    let [passed, failed, ignored] =
        ["ok", "failed", "ignored"].map(|kind| events.iter().filter(|event| **event == kind).count());
    let event = if failed == 0 { "ok" } else { "failed" };
    println!(
        r#"{{ "type": "suite", "event": "{event}", "passed": {passed}, "failed": {failed}, "ignored": {ignored} }}"#
    );
    failed == 0
}

/// Returns `text` as a JSON string.
fn quote(text: &str) -> String {
    let escape = |c: char| match c {
        '"' | '\\' | ..' ' => format!("\\u{:04x}", u32::from(c)),
        _ => c.into(),
    };
    format!("\"{}\"", String::from_iter(text.chars().map(escape)))
}
