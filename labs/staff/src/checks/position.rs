//! Reads from the log of a running step how far it is, and which of its tests are running.

use std::fmt;

/// The end of the line with which a test program reports a slow test.
const SLOW: &str = " has been running for over 60 seconds";

/// The state of a running step.
#[derive(Default)]
pub(super) struct Position {
    /// The current build, test program or part of the course. Empty if the log names none.
    activity: String,
    /// The number of tests of `activity`, if it has announced them.
    total: Option<usize>,
    /// The number of tests of `activity` that have finished.
    done: usize,
    /// The tests that have run for over a minute, in a program that runs several at a time.
    slow_tests: Vec<String>,
    /// The current test of a program that runs one at a time.
    current_test: Option<String>,
}

impl Position {
    /// Reads the output of `labs/cargo`, of `cargo test` without `-q`, and of the scorecard.
    pub fn of(log: &str) -> Position {
        let mut position = Position::default();
        log.lines().for_each(|line| position.read(line.trim()));
        position
    }

    /// Returns the running tests that the log names.
    pub fn running_tests(&self) -> Vec<String> {
        self.slow_tests.iter().chain(&self.current_test).cloned().collect()
    }

    fn read(&mut self, line: &str) {
        // The output of another process may precede a result on its line.
        self.slow_tests.retain(|name| !line.contains(&format!("test {name} ")));
        if let Some(units) = line.strip_prefix("building ") {
            self.begin(&format!("building {}", units.split([':', ',']).next().unwrap_or_default()), None);
        } else if let Some(program) = program_name(line) {
            self.begin(program, None);
        } else if let Some(tests) = line.strip_prefix("running ").and_then(count_of_tests) {
            (self.total, self.done) = (Some(tests), 0);
        } else if let Some(test) = line.strip_prefix("test ") {
            self.read_test(test);
        } else if line == "ok" || line == "FAILED" {
            // The only running test has printed something between its name and its result.
            self.done += usize::from(self.current_test.take().is_some());
        } else if line.starts_with(['✔', '✘']) {
            self.done += 1;
        } else if let Some((part, header)) = line.split_once(": ").filter(|_| line.starts_with("project")) {
            self.begin(part, count_of_tests(header));
        }
    }

    /// Reads a line of a test program, without its first word `test`.
    fn read_test(&mut self, line: &str) {
        self.done += usize::from(self.current_test.take().is_some());
        if let Some(name) = line.strip_suffix(SLOW) {
            self.slow_tests.push(name.to_owned());
        } else if let Some((name, result)) = line.split_once(" ...") {
            if ["ok", "FAILED", "ignored"].iter().any(|word| result.trim().starts_with(word)) {
                self.done += 1;
            } else {
                self.current_test = Some(name.to_owned());
            }
        }
    }

    fn begin(&mut self, activity: &str, total: Option<usize>) {
        *self = Position { activity: activity.to_owned(), total, ..Position::default() };
    }
}

/// Returns `kv` for cargo's line `Running unittests src/lib.rs (…/out/kv-0123)`, and for
/// `Doc-tests kv`.
fn program_name(line: &str) -> Option<&str> {
    let test_program = || line.strip_prefix("Running ")?.rsplit('/').next()?.split('-').next();
    line.strip_prefix("Doc-tests ").or_else(test_program)
}

/// Returns the number before the last ` test` in `text`.
fn count_of_tests(text: &str) -> Option<usize> {
    text.rsplit_once(" test")?.0.rsplit(' ').next()?.parse().ok()
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.total {
            Some(total) => write!(f, "{}: {} of {total} tests", self.activity, self.done)?,
            None if self.done > 0 => write!(f, "{} checks done", self.done)?,
            None => f.write_str(&self.activity)?,
        }
        self.running_tests().first().map_or(Ok(()), |test| write!(f, ", running {test}"))
    }
}
