//! Counts the tests in the logs of steps.

use std::collections::BTreeMap;
use std::fmt;

/// The numbers of tests by outcome.
#[derive(Default)]
pub(super) struct Tally {
    /// The number of test programs that have printed a result.
    programs: usize,
    /// Cargo's count, which includes the tests that have skipped themselves.
    passed: usize,
    failed: usize,
    ignored: usize,
    /// The number of tests that have skipped themselves, by reason. A reason says what to install.
    pub skipped: BTreeMap<String, usize>,
}

impl Tally {
    /// Reads cargo's result lines in `log`, and the lines that `launcher::skip` prints.
    pub fn of(log: &str) -> Tally {
        let mut tally = Tally::default();
        for line in log.lines() {
            if let Some((_, reason)) = line.split_once("SKIPPED: ") {
                *tally.skipped.entry(reason.trim_end_matches('.').to_owned()).or_default() += 1;
            } else if line.starts_with("test result: ") {
                let count = |label: &str| line.split_once(label)?.0.rsplit(' ').next()?.parse().ok();
                tally.programs += 1;
                tally.passed += count(" passed;").unwrap_or(0);
                tally.failed += count(" failed;").unwrap_or(0);
                tally.ignored += count(" ignored;").unwrap_or(0);
            }
        }
        tally
    }

    /// Returns whether the log mentions any test.
    pub fn has_tests(&self) -> bool {
        self.programs > 0 || !self.skipped.is_empty()
    }

    /// Returns whether test programs were started, but their filters selected no test.
    pub fn is_empty_selection(&self) -> bool {
        self.programs > 0 && self.passed + self.failed == 0
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (reason, count) in &self.skipped {
            writeln!(f, "  {count} skipped: {reason}")?;
        }
        if self.ignored > 0 {
            writeln!(f, "  {} skipped: marked as ignored, and left to `make test-full`", self.ignored)?;
        }
        let skipped: usize = self.skipped.values().sum();
        let passed = self.passed.saturating_sub(skipped);
        write!(f, "tests: {passed} passed, {} failed, {} skipped", self.failed, skipped + self.ignored)
    }
}
