//! Finds the distinct causes of failures in the logs of steps.

use std::fmt;

/// The number of lines that are shown of a panic message.
const PANIC_LINES_SHOWN: usize = 8;
/// The number of lines that are shown of a log without a panic.
const LOG_LINES_SHOWN: usize = 60;

/// The causes of a run's failures, in the order of their first occurrence.
#[derive(Default)]
pub(super) struct Causes(Vec<Cause>);

struct Cause {
    /// The text that all occurrences have in common.
    key: String,
    /// The step and the message of the first occurrence.
    step: String,
    message: String,
    count: usize,
}

impl Causes {
    /// Adds the causes in the `log` of the failed `step`. `problem` is the runner's own reason to fail it, such as a hang.
    pub fn add_step(&mut self, step: &str, log: &str, problem: Option<&str>) {
        let panics = panics_by_test(log);
        for (_, panics) in &panics {
            // The first panic has the cause, and the last may have the smallest input of a property test.
            let shown = panics[..1].iter().chain(panics[1..].last());
            self.add(step, key_of(&panics[0]), Vec::from_iter(shown.flatten().copied()).join("\n"));
        }
        // A test program that a signal has killed reports no panic.
        let mut others =
            Vec::from_iter(log.lines().filter(|line| line.contains("` (signal: ")).map(String::from));
        if panics.is_empty() {
            others = Vec::from_iter(last_lines(log));
        }
        for message in others.into_iter().chain(problem.map(String::from)) {
            self.add(step, message.clone(), message);
        }
    }

    fn add(&mut self, step: &str, key: String, message: String) {
        match self.0.iter_mut().find(|cause| cause.key == key) {
            Some(cause) => cause.count += 1,
            None => self.0.push(Cause { key, step: step.to_owned(), message, count: 1 }),
        }
    }
}

impl fmt::Display for Causes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, Cause { step, message, count, .. }) in (1..).zip(&self.0) {
            let repeats = if *count > 1 { format!(" of {count} failures, first") } else { ",".to_owned() };
            writeln!(f, "\nCause {number}{repeats} in the step {step}:\n{message}")?;
        }
        Ok(())
    }
}

/// The first lines of a panic message.
type Panic<'a> = Vec<&'a str>;

/// Returns the panics in `log`, grouped by the test that has printed them. Where the output is not captured, each
/// thread counts as a test.
fn panics_by_test(log: &str) -> Vec<(&str, Vec<Panic<'_>>)> {
    let lines = Vec::from_iter(log.lines());
    let (mut tests, mut section) = (Vec::<(&str, Vec<Panic<'_>>)>::new(), None);
    for (index, line) in lines.iter().copied().enumerate() {
        if line.starts_with("---- ") && line.ends_with(" stdout ----") {
            section = Some(line);
        } else if line.starts_with("test result: ") {
            section = None;
        }
        let Some(thread) = thread_of(line) else { continue };
        let is_message = |line: &&str| {
            !line.is_empty()
                && ["note: run with", "stack backtrace:", "thread '"].iter().all(|end| !line.starts_with(end))
        };
        let rest = lines[index + 1..].iter().copied().take_while(is_message);
        let panic = [line].into_iter().chain(rest).take(PANIC_LINES_SHOWN).collect();
        match (section.unwrap_or(thread), tests.last_mut()) {
            (test, Some((last, panics))) if test == *last => panics.push(panic),
            (test, _) => tests.push((test, vec![panic])),
        }
    }
    tests
}

/// Returns the thread's name and id if `line` begins a panic message.
fn thread_of(line: &str) -> Option<&str> {
    Some(line.strip_prefix("thread '")?.split_once(" panicked at ")?.0)
}

/// Returns the text that identifies the cause of `panic`. An error is the same cause wherever a test unwraps it, and a
/// failed assertion is the same cause in every test that reaches it.
fn key_of(panic: &[&str]) -> String {
    let message = panic[1..].join("\n");
    let os_error = ["Os { code: ", "(os error "].into_iter().find_map(|start| message.split_once(start));
    if let Some((_, code)) = os_error {
        return format!("os error {}", String::from_iter(code.chars().take_while(char::is_ascii_digit)));
    }
    let first_line = panic.get(1).copied().unwrap_or_default();
    match first_line.split_once("on an `Err` value: ") {
        Some((_, error)) => without_varying_words(error),
        None => {
            let (_, place) = panic[0].split_once(" panicked at ").unwrap_or_default();
            format!("{place} {}", without_varying_words(first_line))
        }
    }
}

/// Returns the words of `text` that are neither numbers nor paths, which differ between tests.
fn without_varying_words(text: &str) -> String {
    let words = text.split(|c: char| c.is_whitespace() || "\"()[]{},:".contains(c));
    words.filter(|word| !word.contains('/') && word.parse::<f64>().is_err()).collect()
}

/// Returns the end of `log`, without empty lines and those of passed tests, or `None` if nothing is left.
fn last_lines(log: &str) -> Option<String> {
    let lines =
        Vec::from_iter(log.lines().filter(|line| !line.trim().is_empty() && !line.ends_with(" ... ok")));
    (!lines.is_empty()).then(|| lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn panic(test: &str, line: u32, message: &str) -> String {
        format!("---- {test} stdout ----\n\nthread '{test}' (7) panicked at a.rs:{line}:5:\n{message}\n\n")
    }

    fn counts(log: &str) -> Vec<usize> {
        let mut causes = Causes::default();
        causes.add_step("tests", log, None);
        causes.0.iter().map(|cause| cause.count).collect()
    }

    #[test]
    fn an_error_is_one_cause_wherever_it_is_unwrapped() {
        let unwrapped = |error: &str| format!("called `Result::unwrap()` on an `Err` value: {error}");
        let log = [
            panic(
                "a",
                1,
                &unwrapped(r#"PathError { path: "/t/.tmpAb", err: Os { code: 30, kind: ReadOnly } }"#),
            ),
            panic("b", 2, "cannot create /t/.tmpCd: Read-only file system (os error 30)"),
            panic("c", 3, &unwrapped(r#"Full("/t/.tmpEf")"#)),
            panic("d", 4, &unwrapped(r#"Full("/t/.tmpGh/kv")"#)),
            panic("g", 6, "(os error 30)") + "thread 'parent' (8) panicked at a.rs:7:5:\nthe child failed\n",
            panic("e", 5, &unwrapped("Poisoned")),
            panic("f", 1, &unwrapped("Os { code: 3, kind: Uncategorized }")),
        ];
        assert_eq!(counts(&log.concat()), [3, 2, 1, 1]);
    }

    #[test]
    fn assertions_are_one_cause_only_with_the_same_place_and_words() {
        let log = [
            panic("a", 1, "timed out after 3 rounds"),
            panic("b", 1, "timed out after 40 rounds"),
            panic("c", 2, "timed out after 3 rounds"),
            panic("d", 1, "no leader"),
        ];
        assert_eq!(counts(&log.concat()), [2, 1, 1]);
    }

    #[test]
    fn a_test_that_panics_repeatedly_shows_its_first_and_last_panic_among_later_output() {
        let log = [panic("a", 1, "abc"), panic("a", 1, "ab"), panic("a", 9, "minimal input: a")].concat();
        let mut causes = Causes::default();
        causes.add_step("tests", &(log + &"test result: ok\n".repeat(100)), None);
        let expected = "\nCause 1, in the step tests:\nthread 'a' (7) panicked at a.rs:1:5:\nabc\n\
                        thread 'a' (7) panicked at a.rs:9:5:\nminimal input: a\n";
        assert_eq!(causes.to_string(), expected);
    }

    #[test]
    fn a_panic_hides_neither_a_crash_nor_a_hang_nor_the_failure_of_another_step() {
        let crash = "process didn't exit successfully: `kv-01` (signal: 6, SIGABRT: process abort signal)";
        let mut causes = Causes::default();
        causes.add_step("tests", &(panic("a", 1, "no leader") + crash), Some("The test b hangs"));
        causes.add_step("pages", "a page is stale", None);
        let summary = causes.to_string();
        for cause in ["no leader", "SIGABRT", "b hangs", "is stale"] {
            assert_eq!(summary.matches(cause).count(), 1, "{summary}");
        }
    }
}
